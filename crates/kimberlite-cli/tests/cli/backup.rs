//! `backup`, `restore` and `repair --from` with folders, and with processes that are killed.

use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

use kimberlite::DataClass;
use kimberlite_server::{ClusterConfig, Server, ServerConfig};
use kimberlite_testbed::{reserve_address, wait_until, wait_until_free};
use rustix::process::Signal;

use crate::common::{
    BINARY, Home, TOKEN, client, exists, failed, has_residue, server, signal, words,
};

fn kill_after(mut child: Child, ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
    child.kill().unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(matches!(output.status.code(), None | Some(0)), "{output:?}");
}

/// Offsets, times and data of the stream `visits`.
pub fn visits(home: &Home, address: &str) -> String {
    home.ok(&["read", "visits", "--format", "ndjson", "--address", address])
}

/// Followers of a busy server and restores are killed at many moments; the next run finishes.
#[test] // slow
fn killed_backups_and_restores_go_on() {
    let server = server();
    let (home, client) = (Home::of(&server), client(&server));
    let stream = client.create_stream("visits", DataClass::NonPhi).unwrap();
    let follow = ["backup", "backup", "--follow", "--every", "1ms"];
    std::thread::scope(|scope| {
        let killer = scope.spawn(|| (0..20).for_each(|n| kill_after(home.spawn(&follow), n * 7)));
        while !killer.is_finished() {
            client.append(stream, ["event"]).unwrap();
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    let follower = home.spawn(&follow);
    let last = client.append(stream, ["last"]).unwrap().position;
    wait_until("the backup catches up", || {
        server.engine().backup_progress().is_some_and(|backup| backup.position >= last)
    });
    signal(&follower, Signal::TERM);
    assert_eq!(follower.wait_with_output().unwrap().status.code(), Some(143));
    let expected = visits(&home, &home.address);
    for ms in [5, 15, 30, 60, 120] {
        let folder = format!("restored-{ms}");
        kill_after(home.spawn(&["restore", "backup", &folder]), ms);
        if !home.path(&folder).exists() {
            assert!(home.ok(&["restore", "backup", &folder]).contains("verified"));
        }
        assert!(visits(&home, &format!("embedded:{folder}")) == expected);
    }
}

/// Short commands and restores leave a parity file for every complete segment.
#[test]
fn short_commands_and_restores_write_parity_files() {
    let home = Home::new();
    home.write("scan", "x".repeat(600_000));
    for _ in 0..7 {
        home.ok(&words("append scans --file scan --format lines --create non-phi --quiet"));
    }
    home.ok(&words("backup offsite"));
    home.ok(&words("restore offsite restored"));
    for directory in ["db", "restored"] {
        let count = |prefix: &str| {
            let files = home.path(directory).read_dir().unwrap().map(|it| it.unwrap().file_name());
            files.filter(|name| name.to_string_lossy().starts_with(prefix)).count()
        };
        assert!(count("segment-") > 2, "{directory}");
        assert_eq!(count("parity-"), count("segment-") - 1, "{directory}");
    }
}

/// A backup into a data directory is rejected, however its path is written.
#[test]
fn a_backup_into_the_database_is_rejected() {
    let home = Home::new();
    home.ok(&["append", "visits", "first", "--create", "non-phi", "--quiet"]);
    std::os::unix::fs::symlink("db", home.path("link")).unwrap();
    for to in ["db/a/b", "link/c", "missing/../db/e"] {
        failed(&home.run(&["backup", to]), 6, &["inside the data directory"]);
        assert!(!exists(home.path(to)));
    }
    for to in ["db/../d", "db2"] {
        home.ok(&["backup", to]);
    }
    let restored = home.run(&["restore", "db2", "db/restored"]);
    assert!(restored.code == 0 && restored.err.contains("inside the data"), "{restored:?}");
}

/// Nobody but the owner can read a backup or a restored directory, whatever the umask.
#[test]
fn backups_and_restored_directories_are_private() {
    use std::os::unix::fs::PermissionsExt;

    let home = Home::new();
    home.ok(&["append", "visits", "first", "--create", "non-phi", "--quiet"]);
    let script = "umask 0 && mkdir empty && \"$0\" backup out/backup --address embedded:db && \
                  \"$0\" restore out/backup out/new/restored && \"$0\" restore out/backup empty";
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script, BINARY]).current_dir(home.path(""));
    assert!(shell.output().unwrap().status.success());
    let mut pending = vec![home.path("out"), home.path("empty")];
    while let Some(path) = pending.pop() {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
        pending.extend(path.read_dir().into_iter().flatten().map(|child| child.unwrap().path()));
    }
}

/// A folder is repaired from a backup and from another folder, and mistakes have their exit codes.
#[test]
fn repairs_and_exit_codes() {
    let home = Home::new();
    home.ok(&["append", "visits", "first", "--create", "non-phi", "--quiet"]);
    assert!(home.ok(&["backup", "backup"]).contains("backed up to position"));
    let expected = visits(&home, &home.address);
    std::fs::rename(home.path("db"), home.path("copy")).unwrap();
    for from in ["backup", "embedded:copy"] {
        // A repair adds an audit record that the copies lack, so each starts from the original.
        _ = std::fs::remove_dir_all(home.path("db"));
        let paths = ["copy", "db"].map(|name| home.path(name));
        assert!(std::process::Command::new("cp").arg("-r").args(paths).status().unwrap().success());
        std::fs::remove_file(home.path("db/segment-00000000000000000001")).unwrap();
        assert!(home.ok(&["repair", "db", "--from", from]).contains("repaired segment 1"));
        assert_eq!(visits(&home, &home.address), expected);
    }
    let other = server();
    let other = other.local_addr().to_string();
    let rows: [(&[&str], i32, &str); 11] = [
        (&["backup", "db"], 6, "inside the data directory"),
        (&["backup", "backup", "--address", &other], 6, "contains a backup of"),
        (&["backup", "backup", "--address", &other, "--token", "wrong"], 4, "token"),
        (&["backup", "backup", "--follow", "--every", "30000ms"], 2, "--timeout-ms"),
        (&["backup", "ftp://host/path"], 2, "s3://"),
        (&["restore", "nothing", "new"], 3, "there is no backup"),
        (&["restore", "backup", "db"], 6, "not empty"),
        (&["restore", "backup", "new", "--at-time", "2001-01-01"], 3, "before the backup's"),
        (&["repair", "db", "--read-only"], 2, "--dry-run"),
        (&["repair", "db", "--address", &other], 2, "--from"),
        (&["repair", "db", "--from", &other], 6, "the copy is of"),
    ];
    for (args, code, words) in rows {
        let ran = home.run(args);
        assert!(ran.code == code && ran.err.contains(words), "{args:?}: {ran:?}");
    }
}

/// A verification finds damage that keeps an object's size, and a restore states its target in UTC.
#[test]
fn verification_and_restore_targets() {
    let home = Home::new();
    for event in ["first", "second"] {
        home.ok(&["append", "visits", event, "--create", "non-phi", "--quiet"]);
        assert!(home.ok(&["backup", "backup", "--verify"]).contains("verified the backup"));
    }
    for (folder, time) in [("a", "2400-03-01T12:00"), ("b", "2400-03-01T13:00:00+01:00")] {
        let ran = home.run(&["restore", "backup", folder, "--at-time", time]);
        let target = "2400-03-01T12:00:00.000000000Z (UTC)";
        failed(&ran, 3, &[target, "before the requested time", "--at-position"]);
    }
    let is_auxiliary = |path: &PathBuf| ["copy-ids", "header"].iter().any(|it| path.ends_with(it));
    let mut oldest = home.path("backup");
    while let Ok(children) = oldest.read_dir() {
        let paths = children.map(|child| child.unwrap().path());
        oldest = paths.filter(|path| !is_auxiliary(path)).min().unwrap();
    }
    let mut bytes = std::fs::read(&oldest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&oldest, bytes).unwrap();
    failed(&home.run(&["backup", "backup", "--verify"]), 7, &["/small/", "is damaged"]);
    failed(&home.run(&["restore", "backup", "--verify"]), 7, &["/small/", "is damaged"]);
    failed(&home.run(&["restore", "backup", "new", "--verify"]), 2, &["--verify"]);
    failed(&home.run(&["restore", "backup"]), 2, &["<DIRECTORY>"]);
}

/// Runs a backup into a directory, and returns the position that it prints and the files it adds.
pub fn backup_adding(home: &Home, to: &str) -> (String, Vec<PathBuf>) {
    fn files(path: PathBuf) -> Vec<PathBuf> {
        let Ok(children) = path.read_dir() else { return vec![path] };
        children.flat_map(|child| files(child.unwrap().path())).collect()
    }
    let (before, out) = (files(home.path(to)), home.ok(&["backup", to]));
    let added = files(home.path(to)).into_iter().filter(|file| !before.contains(file));
    (words(&out)[4].to_string(), added.collect())
}

/// A backup without its newest objects would restore one event of three, which was erased. A
/// position or a checkpoint stops that, and the next backup reports the loss once.
#[test] // slow
fn a_lost_end_is_detected() {
    let address = "embedded:db?signing_key_file=sign.key&allow_removal=true".to_string();
    let home = Home { address, ..Home::new() };
    let run = |line: &str| home.run(&words(line));
    home.write("sign.pub", run("key new --signing clinic.example sign.key").out);
    home.write("other.pub", run("key new --signing clinic.example other.key").out);
    run("append visits first --create phi --subject p7");
    home.ok(&words("backup bk"));
    for line in ["append visits b c", "erase --subject p7 --reference r --yes", "sign --output cp"]
    {
        assert_eq!(run(line).code, 0, "{line}");
    }
    let (position, newest) = backup_adding(&home, "bk");
    newest.iter().for_each(|object| std::fs::remove_file(object).unwrap());
    let checks = [
        format!("--expect-position {position}"),
        "--signed-checkpoint cp --public-key sign.pub".to_string(),
    ];
    for target in ["unchecked", "--verify"] {
        assert!(home.ok(&["restore", "bk", target]).contains("end of the backup was NOT checked"));
    }
    for (check, target) in checks.iter().flat_map(|check| [(check, "new"), (check, "--verify")]) {
        failed(&run(&format!("restore bk {target} {check}")), 7, &["does not reach", "deleted"]);
        assert!(!exists(home.path("new")) && !exists(home.path("new.restoring")));
    }
    let loss =
        format!("warning: the backup in bk has lost objects: it had reached position {position}");
    failed(&run("backup bk --follow"), 7, &[&loss, "has refilled it"]);
    home.ok(&words("backup bk"));
    for target in ["new", "--verify"] {
        let out = home.ok(&words(&format!("restore bk {target} {}", checks.join(" "))));
        assert!(out.contains(&format!("reaches position {position} and the checkpoint")), "{out}");
    }
    assert!(!has_residue(&home.path("new"), "first"));
    for (options, code, message) in [
        ("--signed-checkpoint cp --public-key other.pub", 7, "cp: the checkpoint is not signed"),
        ("--signed-checkpoint missing --public-key sign.pub", 3, "missing"),
        ("--signed-checkpoint cp", 2, "--public-key"),
        ("--public-key sign.pub", 2, "--signed-checkpoint"),
        ("--expect-position 0", 2, "--expect-position"),
    ] {
        failed(&run(&format!("restore bk --verify {options}")), code, &[message]);
    }
}

/// Changes one byte of an event in place, because a server may be writing to the file.
fn corrupt(path: &std::path::Path, event: &str) {
    let bytes = std::fs::read(path).unwrap();
    let at = bytes.windows(event.len()).position(|found| found == event.as_bytes()).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"?", at as u64).unwrap();
}

/// No command succeeds on a copy that ends at damage, although it shows what precedes that.
#[test]
fn a_copy_that_ends_early_is_no_success() {
    let home = Home::new();
    for event in ["first", "second"] {
        home.ok(&["append", "visits", event, "--create", "non-phi", "--quiet"]);
    }
    home.ok(&["verify", "--read-only"]);
    for file in home.path("db").read_dir().unwrap().map(|file| file.unwrap().path()) {
        if file.file_name().unwrap().to_str().unwrap().starts_with("state-") {
            std::fs::remove_file(file).unwrap();
        }
    }
    let segment = home.path("db/segment-00000000000000000001");
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(6).position(|found| found == b"second").unwrap();
    bytes[at] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    for (args, shown) in [
        (&["verify", "visits", "--local"][..], "1 events"),
        (&["read", "visits"], "first"),
        (&["export", "visits"], "first"),
    ] {
        let ran = home.run(&[args, &["--read-only"]].concat());
        assert!(ran.code == 7 && ran.err.contains("can be read only up to position"), "{ran:?}");
        assert!(ran.out.contains(shown), "{ran:?}");
    }
    let ran = home.run(&["query", "SELECT text FROM visits", "--read-only"]);
    assert!(ran.code == 7 && ran.err.contains("can be read only up to position"), "{ran:?}");
    assert!(!ran.out.contains("first"), "{ran:?}");
    let (data_dir, development) = (home.path("db"), ServerConfig::development(TOKEN));
    let mut config = development.with_data_dir(data_dir);
    config.read_only = true;
    let server = Server::start(config).unwrap();
    let ran = Home::of(&server).run(&["backup", "backup"]);
    assert!(ran.code == 7 && ran.err.contains("can be read only up to position"), "{ran:?}");
    let remote = Home::of(&server);
    for format in ["ndjson", "raw"] {
        let ran = remote.run(&["export", "visits", format, "--format", format]);
        failed(&ran, 7, &["can be read only up to position"]);
        assert!(ran.out.is_empty() && remote.file(format).windows(5).any(|data| data == b"first"));
    }
    remote.ok(&["export", "visits", "--to", "1"]);
    for ran in [Home::of(&server).run(&["verify"]), home.run(&["verify", "--read-only"])] {
        let line = "BAD  visits: the first 1 events are intact, but the database can be read only";
        assert!(ran.code == 7 && ran.out.contains(line), "{ran:?}");
    }
}

/// A follower ends when its address serves another database, as after a restore.
#[test]
fn a_follower_ends_with_its_database() {
    let listen = vec![reserve_address().unwrap()];
    let mut config = ServerConfig::development(TOKEN);
    config.listen = listen;
    let first = Server::start(config.clone()).unwrap();
    let home = Home::of(&first);
    // Connecting, which must succeed, gets only a third of the timeout.
    let args = "backup backup --follow --every 50ms --timeout-ms 7500";
    let mut command = home.command(&args.split(' ').collect::<Vec<_>>());
    let mut follower = command.stdout(std::process::Stdio::piped()).spawn().unwrap();
    std::io::Read::read_exact(follower.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    drop(first);
    wait_until_free(&home.address).unwrap();
    let _second = Server::start(config).unwrap();
    wait_until("the backup exits", || follower.try_wait().unwrap().is_some());
    assert_eq!(follower.wait().unwrap().code(), Some(6));
}

/// A folder that is whole but shorter than the copy is not called whole without a word, and one
/// of another user is left alone.
#[test]
fn a_repair_says_what_it_cannot_do() {
    let home = Home::new();
    home.ok(&["append", "visits", "first", "--create", "non-phi", "--quiet"]);
    std::fs::create_dir(home.path("older")).unwrap();
    for file in home.path("db").read_dir().unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), home.path("older").join(file.file_name())).unwrap();
    }
    home.ok(&["append", "visits", "second", "--quiet"]);
    home.ok(&["backup", "backup"]);
    let repair = |folder| home.run(&["repair", folder, "--from", "backup"]);
    let short = repair("older");
    assert!(short.code == 7 && short.err.contains("the directory ends at position"), "{short:?}");
    assert_eq!(repair("db").out, "every segment is intact; nothing was changed\n");
    if !rustix::process::geteuid().is_root() {
        // Written past the test runner's capture, so that it is seen.
        let note = b"not tested, because it needs root: a repair of another user's folder\n";
        return std::io::Write::write_all(&mut std::io::stderr(), note).unwrap();
    }
    std::os::unix::fs::chown(home.path("db"), Some(65_534), None).unwrap();
    let ran = repair("db");
    assert!(ran.code == 2 && ran.err.contains("sudo -u '#65534'"), "{ran:?}");
}

/// Where each member listens for members and for clients. No other test gets these ports while it
/// is down.
type Addresses = [[String; 2]; 3];

fn prepare_members(home: &Home) -> Addresses {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).unwrap();
    home.write("member.pem", made.cert.pem());
    home.write("member.key", made.signing_key.serialize_pem());
    [(); 3].map(|()| [(); 2].map(|()| reserve_address().unwrap()))
}

/// Starts one of the members, which share a certificate.
fn member(home: &Home, members: &Addresses, number: usize) -> Server {
    members[number].iter().for_each(|address| wait_until_free(address).unwrap());
    let [address, clients] = members[number].clone();
    let cluster = ClusterConfig {
        members: members.iter().map(|[address, _]| address.clone()).collect(),
        address,
        certificate_file: home.path("member.pem"),
        key_file: home.path("member.key"),
        ca_file: home.path("member.pem"),
        ..ClusterConfig::default()
    };
    let (data_dir, development) =
        (home.path(&format!("member-{number}")), ServerConfig::development(TOKEN));
    let listen = vec![clients];
    let mut config = development.with_data_dir(data_dir);
    config.listen = listen;
    config.cluster = cluster;
    Server::start(config).unwrap()
}

/// Starts all three, and makes them the home's address.
fn start_members(home: &mut Home, members: &Addresses) -> [Server; 3] {
    let servers = std::thread::scope(|scope| {
        let home = &*home;
        [0, 1, 2].map(|n| scope.spawn(move || member(home, members, n))).map(|t| t.join().unwrap())
    });
    wait_until("all members are ready", || servers.iter().all(Server::is_ready));
    home.address = servers.each_ref().map(|server| server.local_addr().to_string()).join(",");
    servers
}

/// A backup goes on while a member is stopped, repaired from the others and started again; it
/// restores to a single node with the cluster's events and audit trail, which founds a new cluster.
#[test] // slow
fn a_cluster_is_backed_up_and_repairs_its_member() {
    let mut home = Home::new();
    let members = prepare_members(&home);
    let [first, second, third] = start_members(&mut home, &members);
    home.ok(&["append", "visits", "before", "--create", "phi", "--quiet"]);
    assert!(home.ok(&["backup", "backup"]).contains("backed up"));
    let position = [&first, &second, &third].map(|s| s.engine().position()).into_iter().max();
    wait_until("the member catches up", || Some(first.engine().position()) >= position);
    first.shutdown(Duration::from_secs(1)).unwrap();
    home.ok(&["append", "visits", "meanwhile", "--quiet"]);
    let segment = "member-0/segment-00000000000000000001";
    let mut bytes = home.file(segment);
    let at = bytes.windows(6).position(|event| event == b"before").unwrap();
    bytes[at] ^= 1;
    home.write(segment, bytes);
    let repaired = home.ok(&["repair", "member-0", "--from", &home.address]);
    assert!(repaired.contains("repaired segment 1"), "{repaired}");
    let first = member(&home, &members, 0);
    let position = second.engine().position().max(third.engine().position());
    wait_until("the member catches up", || first.engine().position() >= position);
    let expected = visits(&home, &home.address);
    home.ok(&["backup", "backup"]);
    home.ok(&["restore", "backup", "alone"]);
    assert_eq!(visits(&home, "embedded:alone"), expected);
    let audit = home.ok(&["query", "SELECT text FROM _audit", "--address", "embedded:alone"]);
    assert!(expected.contains("meanwhile") && audit.contains("log_read"), "{audit}");

    drop((first, second, third));
    (0..3).for_each(|n| std::fs::remove_dir_all(home.path(&format!("member-{n}"))).unwrap());
    std::fs::rename(home.path("alone"), home.path("member-2")).unwrap();
    let [first, _second, founder] = start_members(&mut home, &members);
    // An append waits until the last change of members is committed.
    home.ok(&["append", "later", "event", "--create", "non-phi", "--quiet"]);
    drop(founder);
    assert_eq!(visits(&home, &first.local_addr().to_string()), expected);
}

/// A backup succeeds although each event is intact on only one member. A time before the cluster's
/// first stream has nothing to restore.
#[test] // slow
fn a_backup_combines_the_intact_entries_of_all_members() {
    let mut home = Home::new();
    let members = prepare_members(&home);
    let servers = start_members(&mut home, &members);
    let events = ["intact on 0", "intact on 1", "intact on 2"];
    for event in events {
        home.ok(&["append", "visits", event, "--create", "non-phi", "--quiet"]);
    }
    let expected = visits(&home, &home.address);
    let position = servers.iter().map(|server| server.engine().position()).max().unwrap();
    for (number, server) in servers.iter().enumerate() {
        wait_until("the member catches up", || server.engine().position() >= position);
        let segment = home.path(&format!("member-{number}/segment-00000000000000000001"));
        (1..3).for_each(|step| corrupt(&segment, events[(number + step) % 3]));
    }
    home.ok(&["backup", "backup"]);
    let early = home.run(&["restore", "backup", "new", "--at-time", "2001-01-01"]);
    failed(&early, 3, &["nothing to restore"]);
    home.ok(&["restore", "backup", "new"]);
    assert_eq!(visits(&home, "embedded:new"), expected);
}

/// A backup of a member's directory names the stored entries that it omits.
#[test]
fn a_backup_of_a_member_warns_of_omitted_entries() {
    use kimberlite_log::{EntryDraft, EntryKind, LogEntry};
    let home = Home::new();
    home.ok(&["append", "visits", "first", "--create", "non-phi", "--quiet"]);
    let options = kimberlite_engine::EngineOptions::folder(home.path("db"));
    kimberlite_engine::member::found(&options).unwrap();
    let mut log = kimberlite_engine::member::open(&options).unwrap().log;
    let (index, segment) = (log.last_index() + 1, log.open_segment());
    let draft = EntryDraft { timestamp_ns: u64::MAX, ..EntryDraft::of_kind(EntryKind::Blank) };
    log.commit_upto(index - 1).unwrap();
    log.append(&[LogEntry { term: 2, index, segment, draft: draft.into() }]).unwrap();
    let ran = home.run(&["backup", "backup"]);
    let warning = format!("later entries up to position {index} are not marked as committed");
    assert!(ran.code == 0 && ran.err.contains(&warning), "{ran:?}");
}
