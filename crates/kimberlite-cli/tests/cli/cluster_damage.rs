//! What the CLI reports about a cluster with stopped, damaged or differently configured members.

use std::sync::Arc;

use kimberlite::Role;
use kimberlite_log::{
    EntryDraft, EntryKind, FsDisk, LogEntry, LogIntegrity, LogOptions, MemberLog, segment_file,
};
use kimberlite_server::{ClusterConfig, Server, ServerConfig, Tenants, TokenConfig};
use kimberlite_testbed::{reserve_address, wait_for, wait_until, wait_until_free};

use crate::common::{Home, TOKEN};

/// Three members with the directories `m0` to `m2`. Commands go to the first.
struct Cluster {
    servers: [Option<Server>; 3],
    configs: [ServerConfig; 3],
    home: Home,
}

impl Cluster {
    fn new() -> Cluster {
        let mut home = Home::new();
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).unwrap();
        home.write("member.pem", identity.cert.pem());
        home.write("member.key", identity.signing_key.serialize_pem());
        let members = [(); 3].map(|()| reserve_address().unwrap());
        let token =
            |name, role, secret| TokenConfig::new(name, role, Tenants::All, secret).unwrap();
        let configs = [0, 1, 2].map(|number| {
            let mut config =
                ServerConfig::development(TOKEN).with_data_dir(home.path(&format!("m{number}")));
            config.listen = vec![reserve_address().unwrap()];
            config.tokens =
                vec![token("admin", Role::Admin, TOKEN), token("ann", Role::Auditor, "ann")];
            config.cluster = ClusterConfig {
                members: members.to_vec(),
                address: members[number].clone(),
                certificate_file: home.path("member.pem"),
                key_file: home.path("member.key"),
                ca_file: home.path("member.pem"),
                ..ClusterConfig::default()
            };
            config
        });
        home.address = configs[0].listen[0].clone();
        let mut cluster = Cluster { servers: [None, None, None], configs, home };
        cluster.start(&[0, 1, 2]);
        cluster.wait_until_settled();
        cluster.home.ok(&["append", "s", "--create", "non-phi", "first"]);
        cluster
    }

    fn start(&mut self, numbers: &[usize]) {
        std::thread::scope(|scope| {
            let members = self.servers.iter_mut().zip(&self.configs).enumerate();
            for (_, (server, config)) in members.filter(|(number, _)| numbers.contains(number)) {
                wait_until_free(&config.cluster.address).unwrap();
                wait_until_free(&config.listen[0]).unwrap();
                scope.spawn(|| *server = Some(Server::start(config.clone()).unwrap()));
            }
        });
    }

    fn wait_until_settled(&self) {
        let servers = || self.servers.iter().flatten();
        let positions = || servers().map(|server| server.engine().position());
        wait_until("all members are current", || {
            servers().all(Server::is_ready) && positions().min() == positions().max()
        });
    }
}

/// A missing member fails the command, also for an auditor, who may not ask for the status.
#[test] // slow
fn verify_names_skipped_members() {
    let mut cluster = Cluster::new();
    let verify = ["verify", "--token", "ann"];
    let all_members = [&verify[..], &["--all-members"]].concat();
    wait_until("a complete verification", || cluster.home.run(&all_members).code == 0);
    cluster.servers[2] = None;
    let ran = cluster.home.run(&verify);
    let error = format!("could not verify the copy at {}: ", cluster.configs[2].cluster.address);
    assert!(ran.code == 5 && ran.out.contains("PART s") && ran.err.contains(&error), "{ran:?}");
}

/// Member 0 has a damaged entry, member 1 lacks it, and member 2 is gone. Every command names the
/// missing member, and the advised repair restores service.
#[test] // slow
fn a_stalled_cluster_is_repaired_from_a_backup() {
    let mut cluster = Cluster::new();
    cluster.wait_until_settled();
    cluster.servers[1] = None;
    cluster.home.ok(&["append", "s", "fragile"]);
    cluster.home.ok(&["append", "s", "last"]);
    cluster.home.ok(&["backup", "backup"]);
    // Without a checkpoint after the entry, the member would truncate its log instead.
    wait_until("a checkpoint", || {
        cluster.start(if cluster.servers[0].is_none() { &[0] } else { &[] });
        cluster.wait_until_settled();
        cluster.servers[0] = None;
        let mut files = cluster.home.path("m0").read_dir().unwrap().flatten();
        files.any(|file| file.file_name().to_string_lossy().starts_with("state-"))
    });
    cluster.servers[2] = None;
    let segment = format!("m0/{}", segment_file(1));
    let mut bytes = cluster.home.file(&segment);
    let at = bytes.windows(7).position(|window| window == b"fragile").unwrap();
    bytes[at] ^= 1;
    cluster.home.write(&segment, bytes);
    cluster.start(&[0, 1]);

    let awaited = format!("waiting for {}, which", cluster.configs[2].cluster.address);
    let append = ["append", "s", "rejected", "--timeout-ms", "4000"];
    for args in [&["cluster", "status"][..], &append, &["cluster", "accept-loss"]] {
        let ran = wait_for(&format!("the explanation from {args:?}"), || {
            Some(cluster.home.run(args)).filter(|ran| ran.code != 0 && ran.err.contains(&awaited))
        });
        assert!(ran.err.contains("kimberlite repair DIRECTORY --from BACKUP"), "{ran:?}");
    }
    cluster.servers[0] = None;
    cluster.home.ok(&["repair", "m0", "--from", "backup"]);
    cluster.start(&[0]);
    cluster.wait_until_settled();
    cluster.home.ok(&["append", "s", "after"]);
    let events = cluster.home.ok(&["read", "s", "--format", "lines"]);
    assert_eq!(events, "first\nfragile\nlast\nafter\n");
}

/// A member's directory is not silently shown without its last entries.
#[test]
fn read_only_reports_entries_without_a_recorded_commit() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "first"]);
    let disk = Arc::new(FsDisk::new(home.path("db")));
    let (writer, _) = kimberlite_log::open(disk, LogOptions::DEFAULT, &mut |_, _| Ok(())).unwrap();
    let mut log = MemberLog::adopt(writer).unwrap();
    let read = || home.run(&["read", "s", "--read-only"]);
    assert_eq!(read().err, "");
    let (committed, timestamp_ns) = (log.last_index(), log.last_timestamp_ns());
    let draft = Arc::new(EntryDraft { timestamp_ns, ..EntryDraft::of_kind(EntryKind::Blank) });
    log.append(&[LogEntry { term: 2, index: committed + 1, segment: 1, draft }]).unwrap();
    for (is_diverged, words) in [(false, "shown up to"), (true, "is shown, and appends after")] {
        log.save_integrity(LogIntegrity { is_diverged, ..LogIntegrity::default() }).unwrap();
        let (ran, warning) = (read(), format!("{words} position {committed}"));
        assert!(
            ran.code == 0 && ran.out.contains("first") && ran.err.contains(&warning),
            "{ran:?}"
        );
    }
}

/// Each differing setting is named, and a plaintext leader does not permit a plaintext backup,
/// even while the encrypted member is down.
#[test] // slow
fn differing_security_settings_are_reported() {
    let mut cluster = Cluster::new();
    let warnings = |home: &Home| home.run(&["cluster", "status"]).err;
    assert!(!warnings(&cluster.home).contains("security settings"));
    cluster.servers[2] = None;
    cluster.home.ok(&["key", "new", "keys"]);
    let mut settings = cluster.configs[2].clone();
    settings.data_dir = cluster.home.path("replacement");
    settings.encryption.key_file = cluster.home.path("keys");
    settings.removal.enabled = true;
    settings.audit.window_ms = 5;
    settings.tokens.pop();
    wait_until_free(&settings.cluster.address).unwrap();
    wait_until_free(&settings.listen[0]).unwrap();
    let replacement = Server::start(settings).unwrap();
    let expected = ["encryption is on", "removal.enabled is on", "window_ms is 5", "token is"];
    wait_until("the differences are reported", || {
        let found = warnings(&cluster.home);
        expected.iter().all(|difference| found.contains(difference))
    });
    drop(replacement);
    let ran = cluster.home.run(&["backup", "copy"]);
    assert!(ran.code == 2 && ran.err.contains("--plaintext"), "{ran:?}");
    cluster.home.ok(&["backup", "copy", "--plaintext"]);
}
