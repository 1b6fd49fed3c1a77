//! The commands `cluster` and `dev --members`.

use std::process::Child;
use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::{Config, DataClass, Offset, Role};
use kimberlite_server::{ClusterConfig, Server, ServerConfig, Tenants, TokenConfig};
use kimberlite_testbed::{poll, wait_for, wait_until};
use serde_json::Value;

use crate::common::{CommandResult, Home, TOKEN, has_residue, signal, words};

/// `kimberlite dev --members 3` with the folder `db`. It is killed if the test fails.
pub struct DevCluster(Child);

impl DevCluster {
    /// Starts it, and makes its first member the home's address.
    fn start(home: &mut Home, listen: &str) -> DevCluster {
        DevCluster::start_with(home, listen, &[])
    }

    pub fn start_with(home: &mut Home, listen: &str, options: &[&str]) -> DevCluster {
        home.write("token.txt", TOKEN);
        let args =
            format!("dev --members 3 --listen {listen} --data-dir db --token-file token.txt");
        let mut command = home.command(&[&words(&args), options].concat());
        let mut dev = DevCluster(command.stdout(std::process::Stdio::piped()).spawn().unwrap());
        let mut lines = kimberlite_testbed::OutputLines::new("kimberlite dev", &mut dev.0);
        let line = lines.find(|line| line.contains("address  ")).expect("it greets");
        let addresses: Vec<&str> = line.split_whitespace().nth(1).unwrap().split(',').collect();
        assert_eq!(addresses.len(), 3);
        home.address = addresses[0].to_string();
        dev
    }

    fn stop(mut self) {
        signal(&self.0, rustix::process::Signal::INT);
        assert_eq!(self.0.wait().unwrap().code(), Some(0));
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        // Both fail if it has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Asks for the status until there is a leader and the members are as wanted.
fn members_when(home: &Home, is_wanted: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let status = || home.run(&["cluster", "status", "--format", "json"]);
    let members = poll(|| {
        let ran = status();
        let members: Vec<Value> = serde_json::from_str(&ran.out).unwrap_or_default();
        (ran.code == 0 && is_wanted(&members)).then_some(members)
    });
    members.unwrap_or_else(|| panic!("unexpected members: {:?}", status()))
}

fn voters(home: &Home, count: usize) -> Vec<Value> {
    let votes = |member: &Value| member["role"] != "learner" && member["reachable"] == true;
    members_when(home, |members| members.len() == count && members.iter().all(votes))
}

fn text<'a>(member: &'a Value, column: &str) -> &'a str {
    member[column].as_str().expect(column)
}

/// Repeats a change that a loaded machine makes the cluster refuse, because a member lags. Returns
/// the last result, and whether an earlier attempt may have taken effect.
fn try_change(home: &Home, args: &[&str]) -> (CommandResult, bool) {
    let mut was_open = false;
    wait_for(&format!("a definite result of {args:?}"), || {
        let ran = home.run(&[&["cluster"], args].concat());
        let is_open = ran.err.contains("whether it has happened");
        if ran.code == 0 || !(is_open || ran.err.contains("respon")) {
            return Some((ran, was_open));
        }
        was_open |= is_open;
        None
    })
}

pub fn change(home: &Home, args: &[&str]) -> String {
    let (ran, _) = try_change(home, args);
    assert_eq!(ran.code, 0, "{ran:?}");
    ran.out
}

fn leads(members: &[Value], member: &Value) -> bool {
    members.iter().any(|now| now["member"] == member["member"] && now["role"] == "leader")
}

fn term(members: &[Value]) -> u64 {
    members[0]["term"].as_u64().expect("a term")
}

/// Three members serve as one database. The lead moves on request while a client that knows one
/// address appends, and a later start has the same members and events.
#[test] // slow
fn three_members_in_one_command() {
    let mut home = Home::new();
    // Ports that the system chose could be given to others before the second start.
    let listen = kimberlite_testbed::reserve_address().unwrap();
    let dev = DevCluster::start(&mut home, &listen);
    let members = voters(&home, 3);
    let table = home.run(&["cluster", "status"]).out;
    assert!(table.starts_with("member ") && table.contains(text(&members[2], "member")), "{table}");

    let client = Client::connect(Config::new([&home.address]).token(TOKEN)).unwrap();
    let stream = client.create_stream("s", DataClass::NonPhi).unwrap();
    let subscription = client.subscribe(stream, Offset::START).unwrap();
    let mut appended = 0;
    for (member, name) in members.iter().zip(["member", "address", "member"]) {
        let before = members_when(&home, |_| true);
        let its_term = term(&before) + u64::from(!leads(&before, member));
        std::thread::scope(|scope| {
            let transfer = scope.spawn(|| change(&home, &["transfer", text(member, name)]));
            let mut is_last = false;
            while !is_last {
                is_last = transfer.is_finished();
                client.append_at(stream, Offset(appended), ["event"]).unwrap();
                appended += 1;
            }
        });
        // Only a further election may have taken the lead from it again.
        members_when(&home, |now| leads(now, member) || term(now) > its_term);
    }
    assert!(change(&home, &["transfer"]).starts_with("another member is the leader"));
    while subscription.next_offset() < appended {
        subscription.next(Some(Duration::from_secs(120))).unwrap().expect("a page");
    }
    client.close().unwrap();
    dev.stop();

    for args in [&["dev", "--members", "5"][..], &["dev"]] {
        let ran = home.run(&[args, &["--listen", "127.0.0.1:0", "--data-dir", "db"]].concat());
        assert!(ran.code == 6 && ran.err.contains("original --members"), "{ran:?}");
    }
    let dev = DevCluster::start(&mut home, &listen);
    let ids = |members: &[Value]| members.iter().map(|m| m["member"].clone()).collect::<Vec<_>>();
    assert_eq!(ids(&voters(&home, 3)), ids(&members));
    assert_eq!(home.ok(&["read", "s", "--format", "lines"]).lines().count() as u64, appended);
    dev.stop();
}

/// A fourth server is added, catches up, is reported for its other configuration, leads, and is
/// removed.
#[test] // slow
fn a_member_is_added_and_removed() {
    let mut home = Home::new();
    let dev = DevCluster::start(&mut home, "127.0.0.1:0");
    home.ok(&["append", "s", "--create", "non-phi", "before"]);
    let address = kimberlite_testbed::reserve_address().unwrap();
    let (ran, _) = try_change(&home, &["add", &address]);
    assert!(ran.code == 2 && ran.err.contains("start it first"), "{ran:?}");
    let ran = home.run(&["cluster", "remove", &address]);
    assert!(ran.code == 3 && ran.err.contains("is not a member"), "{ran:?}");

    let cluster = ClusterConfig {
        members: voters(&home, 3).iter().map(|member| text(member, "address").into()).collect(),
        address: address.clone(),
        certificate_file: home.path("db/member-1/member.pem"),
        key_file: home.path("db/member-1/member.key"),
        ca_file: home.path("db/ca.pem"),
        ..ClusterConfig::default()
    };
    let mut config = ServerConfig::default().with_data_dir(home.path("fourth"));
    config.listen = vec!["127.0.0.1:0".to_string()];
    config.tokens = vec![TokenConfig::new("other", Role::Admin, Tenants::All, TOKEN).unwrap()];
    config.cluster = cluster;
    let fourth = Server::start(config).unwrap();
    assert!(change(&home, &["add", &address]).contains("is a member"));
    members_when(&home, |members| {
        members.iter().any(|member| member["address"] == *address && member["role"] == "follower")
    });
    wait_until("the difference is reported", || {
        home.run(&["cluster", "status"]).err.contains("has other tokens or tenants")
    });
    change(&home, &["transfer", &address]);
    assert_eq!(Home::of(&fourth).ok(&["read", "s", "--format", "lines"]), "before\n");

    let (ran, was_open) = try_change(&home, &["remove", &address]);
    let is_removed = ran.code == 0 && ran.out.contains("is no longer a member");
    assert!(is_removed || (was_open && ran.err.contains("is not a member")), "{ran:?}");
    assert!(voters(&home, 3).iter().all(|member| member["address"] != *address));
    home.ok(&["append", "s", "after"]);
    drop(fourth);
    dev.stop();
}

/// Members stay on loopback, and out of a folder that holds something else.
#[test]
fn members_are_refused() {
    let home = Home::new();
    home.ok(&["streams", "create", "s", "--class", "non-phi"]);
    for (args, code, words) in [
        ("--members 0", 2, "1..=9"),
        ("--members 3 --listen 0.0.0.0:0", 2, "reachable from other machines"),
        ("--members 3 --listen nonsense", 2, "host:port"),
        ("--members 3 --listen 127.0.0.1:0 --data-dir db", 6, "db is not empty"),
    ] {
        let ran = home.run(&["dev"].into_iter().chain(args.split(' ')).collect::<Vec<&str>>());
        assert!(ran.code == code && ran.err.contains(words), "{ran:?}");
    }
}

/// A database that is not in a cluster says so, and an empty name is refused before connecting.
#[test]
fn without_a_cluster() {
    for (home, _server) in Home::backends() {
        home.ok(&["streams", "create", "s", "--class", "non-phi"]);
        for action in
            [&["status"][..], &["add", "db2:5433"], &["remove", "db2:5433"], &["transfer"]]
        {
            let ran = home.run(&[&["cluster"], action].concat());
            assert!(ran.code == 2 && ran.err.contains("not in a cluster"), "{ran:?}");
        }
    }
    let ran = Home::new().run(&["cluster", "transfer", ""]);
    assert!(ran.code == 2 && ran.err.contains("it is empty"), "{ran:?}");
}

/// When `--now` returns, the events have left the files of all three members.
#[test] // slow
fn removals_reach_every_member() {
    let mut home = Home::new();
    let dev = DevCluster::start_with(&mut home, "127.0.0.1:0", &["--allow-removal"]);
    let run = |line: &str| {
        let result = home.run(&words(line));
        assert_eq!(result.code, 0, "{line}: {result:?}");
        result.out
    };
    let copies =
        |text| [1, 2, 3].map(|n| has_residue(&home.path(&format!("db/member-{n}/data")), text));
    run("append carts abandoned --create non-phi");
    run("append visits fracture --create phi --subject p7");
    run("append visits check-up --subject p9");
    wait_until("the events are replicated", || copies("fracture") == [true; 3]);
    run("erase --subject p7 --reference r1 --yes --now");
    assert_eq!(copies("fracture"), [false; 3]);
    assert_eq!(run("removals status r1").matches(": removed").count(), 3);

    change(&home, &["transfer"]);
    run("policies set --stream carts --expire-after 1s --delete-empty --yes");
    wait_until("the event is due", || run("expire --dry-run").contains("expire: 1"));
    run("expire --yes --now");
    assert_eq!(copies("abandoned"), [false; 3]);
    assert!(!run("streams list").contains("carts"));
    run("verify");
    run("backup copy");
    run("restore copy restored");
    assert_eq!(run("read visits -f lines --address embedded:restored"), "\ncheck-up\n");
    dev.stop();
}

/// A new leader enforces a quota, and a restore that reapplies an erasure frees the same usage.
#[test] // slow
fn quotas_outlast_the_leader_and_a_restore() {
    let mut home = Home::new();
    let dev = DevCluster::start_with(&mut home, "127.0.0.1:0", &["--allow-removal"]);
    voters(&home, 3);
    let run = |line: &str| {
        let result = home.run(&words(line));
        assert_eq!(result.code, 0, "{line}: {result:?}");
        result.out
    };
    let large = format!("append visits {} --create phi --subject p7", "x".repeat(2_000));
    run(&large);
    run("quotas set 1 4KB");
    run("append visits small --subject p9");
    let backup = run("backup copy");
    let before = backup.rsplit("position ").next().unwrap().split(|c: char| !c.is_numeric()).next();
    change(&home, &["transfer"]);
    assert!(home.run(&words(&large)).err.contains("quota of 4000"));
    run("erase --subject p7 --reference r1 --yes");
    let usage = run("quotas -f csv");
    run("backup copy");
    run(&format!("restore copy restored --at-position {}", before.unwrap()));
    assert_eq!(run("quotas -f csv --address embedded:restored"), usage);
    run(&large);
    dev.stop();
}

/// Members and backup generations keep a request open, also after a leader change and a restart.
#[test] // slow
fn open_erasures_outlast_the_leader() {
    let (mut home, listen) = (Home::new(), kimberlite_testbed::reserve_address().unwrap());
    let dev = DevCluster::start_with(&mut home, &listen, &["--allow-removal"]);
    voters(&home, 3);
    let run = |home: &Home, line: &str| {
        let result = home.run(&words(line));
        assert_eq!(result.code, 0, "{line}: {result:?}");
        result.out
    };
    let blockers = |home: &Home| {
        let rows = run(home, "removals open -f csv");
        [",member,", ",backup,"].map(|kind| rows.matches(kind).count())
    };
    run(&home, "append visits check-up --create phi --subject p7");
    run(&home, "backup kept --plaintext");
    run(&home, "backup retired");
    run(&home, "erase --subject p7 --reference r1 --yes");
    change(&home, &["transfer"]);
    assert_eq!(blockers(&home), [3, 2]);
    run(&home, "removals status r1 --now");
    run(&home, "backup kept --plaintext --renew now");
    dev.stop();

    let dev = DevCluster::start_with(&mut home, &listen, &["--allow-removal"]);
    voters(&home, 3);
    assert!(run(&home, "removals status r1 --now").contains("backup: has the removal's"));
    wait_until("every member responds", || blockers(&home) == [0, 2]);
    let mut entries = std::fs::read_dir(home.path("kept")).unwrap().map(|e| e.unwrap().path());
    let database = entries.find(|path| path.is_dir()).unwrap();
    std::fs::remove_dir_all(database.join("generations/0000000001")).unwrap();
    run(&home, "backup kept --plaintext");
    assert_eq!(blockers(&home)[1], 1);
    let retired = home.path("retired").canonicalize().unwrap();
    std::fs::remove_dir_all(&retired).unwrap();
    let forget = || home.run(&["removals", "forget-backup", retired.to_str().unwrap()]).code;
    assert_eq!((forget(), forget(), blockers(&home)[1]), (0, 1, 0));
    dev.stop();
}

/// A new leader knows how far a backup has come, whether its reports are in the log or in files.
#[test] // slow
fn a_gap_outlasts_the_leader() {
    for options in [&["--allow-removal"][..], &[]] {
        let (mut home, listen) = (Home::new(), kimberlite_testbed::reserve_address().unwrap());
        let dev = DevCluster::start_with(&mut home, &listen, options);
        voters(&home, 3);
        let mut newest = Vec::new();
        for _ in 0..2 {
            home.ok(&words("append visits check-up --create phi --quiet"));
            newest = crate::backup::backup_adding(&home, "bk").1;
            change(&home, &["transfer"]);
        }
        newest.iter().for_each(|object| std::fs::remove_file(object).unwrap());
        let result = home.run(&words("backup bk"));
        assert!(result.code == 7 && result.err.contains("has lost objects"), "{result:?}");
        home.ok(&words("backup bk"));
        dev.stop();
    }
}

/// A backup of any member's directory blocks requests at once, and can be forgotten.
#[test] // slow
fn backups_of_member_directories_block_requests() {
    let (mut home, listen) = (Home::new(), kimberlite_testbed::reserve_address().unwrap());
    let dev = DevCluster::start_with(&mut home, &listen, &["--allow-removal"]);
    voters(&home, 3);
    let run = |line: &str| {
        let result = home.run(&words(line));
        assert_eq!(result.code, 0, "{line}: {result:?}");
        result.out
    };
    run("append visits check-up --create phi --subject p7");
    for n in 1..=3 {
        let backup = format!("backup copy-{n} --address embedded:db/member-{n}/data");
        wait_until("the member is backed up", || home.run(&words(&backup)).code == 0);
    }
    run("erase --subject p7 --reference r1 --yes --now");
    let backups = || {
        wait_for("a response from every member", || {
            let open = run("removals open -f csv");
            (!open.contains(",member,")).then(|| open.matches(",backup,").count())
        })
    };
    assert_eq!(backups(), 3);
    for n in 1..=3 {
        std::fs::remove_dir_all(home.path(&format!("copy-{n}"))).unwrap();
        wait_until("the backup is forgotten", || {
            home.run(&words(&format!("removals forget-backup copy-{n}")));
            backups() == 3 - n
        });
    }
    dev.stop();
}

/// Every member, also a follower, returns the id of the attestation that it was asked for.
#[test]
fn every_member_attests() {
    let mut home = Home::new();
    let dev = DevCluster::start(&mut home, "127.0.0.1:0");
    for (number, member) in voters(&home, 3).iter().enumerate() {
        let (address, hash) = (text(member, "client_address"), format!("{number:064}"));
        let sql = format!("SELECT id FROM _attestations WHERE manifest = '{hash}'");
        let attested = wait_for("an attestation", || {
            let result = home.run(&["query", &sql, "-f", "csv", "-a", address]);
            assert!(matches!(result.code, 0 | 5), "{result:?}");
            (result.code == 0).then_some(result.out)
        });
        let id = attested.lines().last().unwrap();
        let record =
            home.ok(&["query", &format!("SELECT text FROM _audit WHERE id = {id}"), "-f", "csv"]);
        assert!(record.contains(&hash) && !record.contains("peer"), "{record}");
    }
    dev.stop();
}
