//! The commands `tenants` and `restore --tenant`.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::{AppendOptions, Config, DataClass, ErrorCode};
use kimberlite_server::{Tenants, TokenConfig};
use kimberlite_testbed::{Cluster, OutputLines, wait_until};

use crate::common::{BINARY, Home, TOKEN, exists, failed, has_residue, words};

const MOVE: &str = "tenants move 7 --to db7.example:5432 --new-signing-key-file new.key";

fn with_keys() -> Home {
    let home = Home::new();
    for name in ["old", "new"] {
        home.write(
            &format!("{name}.pub"),
            home.ok(&words(&format!("key new --signing {name} {name}.key"))),
        );
    }
    home
}

/// The commands guide an operator through a cancelled move and a complete one, here of an encrypted
/// embedded database.
#[test] // slow
fn a_move_is_guided() {
    let mut home = with_keys();
    home.address =
        "embedded:db?signing_key_file=old.key&allow_removal=true&key_file=db.keys".into();
    let run = |line: &str| home.run(&words(line));
    for line in ["key new db.keys", "key new new.keys", "append notes stays --create phi"] {
        assert_eq!(run(line).code, 0, "{line}");
    }
    home.ok(&words("append visits check-up --create phi --tenant 7"));
    home.ok(&words("sign --tenant 7 --output before"));
    failed(&run(&format!("{MOVE} new --tenant 7 --yes")), 2, &["--tenant"]);
    failed(&run("tenants move 7 new --to a --yes"), 2, &["--new-signing-key-file"]);
    failed(&run(&format!("{MOVE} new")), 2, &["--yes"]);
    failed(&run(&format!("{MOVE} new --yes")), 2, &["encrypted"]);

    let keyed = format!("{MOVE} new --new-data-key-file new.keys");
    assert!(run(&format!("{keyed} --stop-after copy")).out.contains("without --stop-after"));
    assert_eq!(run("tenants status 7").out, "tenant 7 is in use\n");
    let stopped = run(&format!("{keyed} --stop-after verify --yes"));
    assert!(stopped.code == 0 && stopped.err.contains("cancel-move 7"), "{stopped:?}");
    failed(&run("append visits lost --tenant 7"), 3, &["db7.example:5432", "TENANT_MOVED"]);
    let cancelled = run("tenants cancel-move 7");
    assert!(cancelled.out.starts_with("cancelled the move") && cancelled.err.contains("new#"));
    home.ok(&words("append visits fracture --tenant 7"));
    failed(&run(&format!("{keyed} --yes")), 6, &["cancelled move"]);
    let copy = cancelled.err.lines().last().unwrap().trim();
    failed(&home.run(&["tenants", "forget-copy", "7", copy]), 6, &["still has its events"]);
    std::fs::remove_dir_all(home.path("new")).unwrap();
    assert!(home.ok(&["tenants", "forget-copy", "7", copy]).starts_with("forgot the copy"));
    failed(&home.run(&["tenants", "forget-copy", "7", copy]), 3, &["tenants status 7"]);

    home.ok(&words("backup backup --plaintext"));
    let moved = home.ok(&words(&format!("{keyed} --yes")));
    let steps = Vec::from_iter(moved.lines().flat_map(|line| line.split(' ').next()));
    assert_eq!(steps.join(" "), "copied froze verified released activated next: kept next:");
    let finish = "tenants finish-move 7 --yes --new-address";
    failed(&run(&format!("{finish} localhost:1")), 2, &["--new-token-file"]);
    let finished =
        run(&format!("{finish} embedded:new?key_file=new.keys&signing_key_file=new.key"));
    assert!(finished.code == 0 && finished.out.contains("have left"), "{finished:?}");
    assert!(run("tenants status 7").out.starts_with("tenant 7 has moved to db7.example:5432"));
    failed(&run("tenants cancel-move 7"), 3, &["cannot be cancelled"]);
    failed(&run("read visits --tenant 7"), 3, &["has moved to db7.example:5432"]);
    assert!(!has_residue(&home.path("new"), "check-up") && !exists(home.path("new.restoring")));

    home.ok(&words("restore backup seven --tenant 7"));
    assert!(!has_residue(&home.path("seven"), "stays"));
    for address in ["embedded:new?key_file=new.keys", "embedded:seven"] {
        let ok = |line: &str| home.ok(&words(&format!("{line} --tenant 7 --address {address}")));
        assert_eq!(ok("read visits -f raw"), "check-upfracture");
        ok("verify --public-key old.pub --signed-checkpoint before");
    }
}

/// A mistake in the new server's configuration stops the move before it has copied anything.
#[test]
fn the_new_configuration_is_checked() {
    let mut home = with_keys();
    home.address = "embedded:db?signing_key_file=old.key&allow_removal=true".into();
    home.ok(&words("append notes stays --create phi"));
    home.ok(&words("append visits check-up --create phi --tenant 7"));
    home.ok(&words("key new new.keys"));
    let hash = TokenConfig::new("app", kimberlite::Role::Writer, Tenants::All, TOKEN).unwrap().hash;
    let valid = format!(
        "data_dir = 'new'\n[signing]\nkey_file = 'new.key'\n[encryption]\nkey_file = 'new.keys'\n\
         [removal]\nenabled = true\n[[token]]\nname = 'app'\nrole = 'writer'\ntenants = [7]\n\
         hash = '{hash}'"
    );
    let command = words("tenants move 7 new --to db7.example:5432 --new-config new.toml --yes");
    for (right, wrong, problem) in [
        ("enabled = true", "", "[removal]"),
        ("key_file = 'new.key'", "", "[signing]"),
        ("data_dir = 'new'", "data_dir = 'other'", "data_dir"),
        ("tenants = [7]", "tenants = [8]", "no token"),
        ("[signing]", "[singing]", "singing"),
    ] {
        home.write("new.toml", valid.replace(right, wrong));
        failed(&home.run(&command), 2, &["--new-config", problem]);
        assert!(!exists(home.path("new.restoring")) && !exists(home.path("new")));
    }
    home.write("new.toml", valid);
    assert_eq!(home.run(&command).code, 0);
    let read = "read visits -f raw --tenant 7 --address embedded:new?key_file=new.keys";
    assert_eq!(home.ok(&words(read)), "check-up");
}

/// Three server processes with this signing key.
fn cluster(home: &Home, name: &str, tenants: &str) -> Cluster {
    let program = Path::new(BINARY).with_file_name("kimberlite-server");
    assert!(program.exists(), "run `cargo xtask build` first");
    let mut cluster = Cluster::new(&program, &home.path(name)).unwrap();
    let hash =
        TokenConfig::new("admin", kimberlite::Role::Admin, Tenants::All, TOKEN).unwrap().hash;
    cluster.configuration = format!(
        "tenants = {tenants}\n[signing]\nkey_file = {:?}\n[removal]\nenabled = true\n[[token]]\n\
         name = \"admin\"\nrole = \"admin\"\ntenants = \"*\"\nallow_removal = true\nhash = \"{hash}\"",
        home.path(&format!("{name}.key"))
    );
    cluster
}

fn addresses(cluster: &Cluster) -> String {
    cluster.members.each_ref().map(|member| member.clients.to_string()).join(",")
}

fn connect(addresses: &str) -> Client {
    Client::connect(Config::new([addresses]).tenant(7).token(TOKEN)).unwrap()
}

/// What the writers share.
#[derive(Default)]
struct Load {
    new_addresses: OnceLock<String>,
    acknowledged: AtomicU64,
    is_stopped: AtomicBool,
}

impl Load {
    /// Appends `NAME-0`, `NAME-1` and so on, as an application would. Returns their number.
    fn write(&self, name: &str, mut client: Client) -> usize {
        let stream = client.create_stream("visits", DataClass::Phi).unwrap();
        let (mut count, mut unsettled) = (0, None);
        while unsettled.is_some() || !self.is_stopped.load(Ordering::SeqCst) {
            let events = [format!("{name}-{count}")];
            let result = match unsettled {
                Some(key) => client.append_with(stream, events, &AppendOptions::default().key(key)),
                None => client.append(stream, events),
            };
            if let Err(error) = result {
                unsettled = unsettled.or(error.outcome_unknown);
                if let (ErrorCode::TenantMoved, Some(new)) = (error.code, self.new_addresses.get())
                {
                    client = connect(new);
                }
                assert!(unsettled.is_none() || !self.is_stopped.load(Ordering::SeqCst), "{error}");
            } else {
                (count, unsettled) = (count + 1, None);
                self.acknowledged.fetch_add(1, Ordering::SeqCst);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        count
    }

    fn wait_for_appends(&self) {
        let goal = self.acknowledged.load(Ordering::SeqCst) + 30;
        wait_until("more appends", || self.acknowledged.load(Ordering::SeqCst) >= goal);
    }
}

/// Stops the writers even if the test fails.
struct Stop<'a>(&'a Load);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::SeqCst);
    }
}

/// Between real clusters, with killed leaders and a killed command, every acknowledged append
/// arrives exactly once. The old cluster keeps these held events until the new one has confirmed.
#[test] // slow
fn a_busy_tenant_moves_between_clusters() {
    let mut home = with_keys();
    let (mut old, mut new) = (cluster(&home, "old", "[1, 7]"), cluster(&home, "new", "[7]"));
    let (to, key) = (addresses(&new), std::fs::read_to_string(home.path("new.pub")).unwrap());
    old.configuration += &format!(
        "\n[[successor]]\ntenant = 7\naddresses = {:?}\npublic_keys = [{:?}]",
        Vec::from_iter(to.split(',')),
        key.trim()
    );
    old.start_all().unwrap();
    home.address = addresses(&old);
    home.write("new.token", TOKEN);
    connect(&home.address).place_hold("case", &Default::default()).unwrap();
    let (load, directory) = (&Load::default(), "new/member-0/data");
    let command =
        format!("tenants move 7 {directory} --to {to} --new-signing-key-file new.key --yes");
    let succeeds = |line: &str| {
        let ran = home.run(&words(line));
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.out
    };
    let mut kill_leader = || {
        let leader = old.start_all().unwrap();
        old.members[leader].kill().unwrap();
    };
    let counts = std::thread::scope(|scope| {
        let stop = Stop(load);
        let writers = ["secret-a", "secret-b", "secret-c"].map(|name| {
            let client = connect(&home.address);
            scope.spawn(move || (name, load.write(name, client)))
        });
        load.wait_for_appends();
        succeeds(&format!("{command} --stop-after copy"));
        kill_leader();
        succeeds(&format!("{command} --stop-after verify"));
        kill_leader();
        assert!(succeeds("tenants status 7").contains("is frozen"));
        succeeds("tenants cancel-move 7");
        std::fs::remove_dir_all(home.path(directory)).unwrap();
        load.wait_for_appends();
        for step in ["froze", "released"] {
            let mut child = home.spawn(&words(&command));
            // The previous command may have come further before it was killed.
            OutputLines::new("the move", &mut child).find(|line| line.starts_with(step));
            child.kill().unwrap();
            child.wait().unwrap();
            kill_leader();
        }
        assert!(succeeds(&command).contains("kept the events of tenant 7"));
        new.start_all().unwrap();
        load.new_addresses.set(addresses(&new)).unwrap();
        load.wait_for_appends();
        drop(stop);
        writers.map(|writer| writer.join().unwrap())
    });

    let stored: Vec<(String,)> =
        connect(&addresses(&new)).query_as("SELECT text FROM visits", ()).unwrap();
    for (name, count) in counts {
        let own = stored.iter().map(|(text,)| text.clone()).filter(|text| text.starts_with(name));
        assert_eq!(Vec::from_iter(own), Vec::from_iter((0..count).map(|n| format!("{name}-{n}"))));
    }
    // The directory is in use by now.
    old.start_all().unwrap();
    assert!(succeeds(&command).ends_with("finish-move 7`\n"));
    assert!(old.members.iter().all(|member| has_residue(&member.folder.join("data"), "secret-")));
    let copies = || home.run(&words(&format!("tenants status 7 --tenant 7 --address {to}"))).err;
    assert!(copies().contains("old-database#"));
    for cluster in [&mut old, &mut new] {
        let leader = cluster.start_all().unwrap();
        cluster.members[leader].kill().unwrap();
    }
    // The command waits for the compaction of the member that is down.
    let finish = "tenants finish-move 7 --new-token-file new.token --yes";
    let mut waiting = home.spawn(&words(finish));
    wait_until("the deletion", || succeeds("tenants status 7").contains("is deleted here"));
    assert!(copies().contains("old-database#"));
    old.start_all().unwrap();
    assert!(waiting.wait().unwrap().success());
    assert!(!copies().contains("old-database#") && succeeds(finish).contains("have left"));
    assert!(old.members.iter().all(|member| !has_residue(&member.folder.join("data"), "secret-")));
}
