//! The command `audit`.

use kimberlite_proof::Signer;
use kimberlite_server::{Server, ServerConfig, TokenHash};

use crate::common::{Home, TOKEN, failed, json_lines, words};

/// Reads and exports are reported across streams, and the rest of an imported block separately.
#[test]
fn accesses_are_reported_by_subject() {
    for (home, _server) in Home::backends() {
        let run = |command: &str| home.ok(&Vec::from_iter(command.split(' ')));
        let event = |n| {
            format!(
                r#"{{"specversion":"1.0","id":"{n}","source":"/","type":"t","subject":"{n}","data":1}}"#
            )
        };
        home.write("in.json", format!("[{}]", Vec::from_iter((0..20).map(event)).join(",")));
        run("import visits in.json --format cloudevents --create phi");
        run("append labs result --subject 7 --create phi");
        run("read visits --from 7 --limit 2 --acting-for nurse");
        run("export labs --acting-for clerk");
        let report = |options: &str| -> Vec<String> {
            let rows = json_lines(&run(&format!("audit --format ndjson {options}")));
            assert!(rows.iter().all(|row| row["recorded"].as_str().unwrap().starts_with("20")));
            let columns = ["subject", "seen", "acting_for", "stream"];
            rows.iter()
                .map(|row| columns.map(|name| row[name].as_str().unwrap()).join(" "))
                .collect()
        };
        let expected = ["7 certain nurse visits", "8 certain nurse visits", "7 certain clerk labs"];
        assert_eq!(report("--subject 8 --subject 7"), expected);
        assert_eq!(report("--subject 8 --since 7d"), [expected[1]]);
        assert_eq!(report("--subject 7 --since 2200-01-01"), [""; 0]);
        assert_eq!(report("--subject 7 --until 2000-01-01"), [""; 0]);
        run("audit --subject 7 --output report.csv");
        assert_eq!(std::fs::read_to_string(home.path("report.csv")).unwrap().lines().count(), 3);
        failed(&home.run(&["audit", "--subject", ""]), 2, &["--subject"]);
    }
}

/// An auditor, who cannot read events, must confirm a subject that matches nothing, and is warned
/// of one that no report could cover.
#[test]
fn a_subject_without_audited_events_gets_a_warning() {
    let (_server, home) = crate::subject_request::signing_server("auditor", "");
    home.ok(&words("append visits seen --subject p7 --create phi"));
    home.ok(&words("append rooms booked --subject guest --create non-phi"));
    home.ok(&words("audit --subject p7 --token own"));
    let subjects = ["p7 ", "p7", "guest"].map(|subject| ["--subject", subject]);
    let command = [&["audit", "--token", "own", "-o", "report"], subjects.as_flattened()].concat();
    failed(&home.run(&command), 2, &["\"p7 \" has no event and no access", "--accept-unmatched"]);
    assert!(!home.path("report").exists());
    let report = home.run(&[&command[..], &["--accept-unmatched"]].concat());
    failed(&report, 0, &["no event has the subject \"p7 \"", "\"guest\" has no events in PHI"]);
    assert_eq!(report.err.lines().count(), 2);
    home.ok(&words("append rooms booked --subject p7"));
    failed(&home.run(&words("audit --subject p7 --token own")), 0, &["not audited: rooms\n"]);
}

/// A principal, a token and a person each select the subjects that they accessed in a period.
#[test]
fn accesses_are_reported_by_caller() {
    let (_server, home) = crate::subject_request::signing_server("reader", "");
    for subject in ["p7", "p8", "p9"] {
        home.ok(&words(&format!("append visits seen --subject {subject} --create phi")));
    }
    home.ok(&words("read visits --subject p7 --token own --acting-for nurse"));
    home.ok(&words("read visits --subject p8 --token own"));
    home.ok(&words("read visits --subject p9 --acting-for nurse"));
    let rows = |options: &str| json_lines(&home.ok(&words(&format!("audit -f ndjson {options}"))));
    let subjects = |options: &str| {
        Vec::from_iter(rows(options).iter().map(|row| row["subject"].as_str().unwrap())).join(" ")
    };
    assert_eq!(subjects("--principal own"), "p7 p8");
    assert_eq!(subjects("--person nurse"), "p7 p9");
    let first = rows("--principal own --details").remove(0);
    assert!(first["peer"].as_str().unwrap().contains("127.0.0.1"), "{first}");
    let (fingerprint, recorded) = (&first["fingerprint"], first["recorded"].as_str().unwrap());
    assert_eq!(subjects(&format!("--fingerprint {}", fingerprint.as_str().unwrap())), "p7 p8");
    for until in [recorded, &recorded[..10]] {
        assert!(subjects(&format!("--principal own --until {until}")).starts_with("p7"));
    }
    for period in ["--until 2000-01-01", "--since 2200-01-01"] {
        assert_eq!(subjects(&format!("--principal own {period}")), "");
    }
    home.ok(&words("append visits seen --subject p7 --acting-for clerk"));
    assert_eq!(subjects("--person clerk --reads-only"), "");
    for misspelled in ["--principal Own", "--person nurses", "--fingerprint 00"] {
        let report = home.run(&words(&format!("audit {misspelled} -o report")));
        failed(&report, 2, &["no access or write has", "--accept-unmatched"]);
        assert!(!home.path("report").exists());
        assert_eq!(subjects(&format!("{misspelled} --accept-unmatched")), "");
    }
    failed(&home.run(&words("audit --principal own --since 1h --until 2h")), 2, &["--until"]);
    failed(&home.run(&words("audit --principal own --subject p7")), 2, &["--subject"]);
}

/// A caller's writes are listed next to its reads, as exactly as the log knows their writer.
#[test]
fn writes_are_reported_by_caller() {
    let (_server, home) = crate::subject_request::signing_server("writer", "");
    home.ok(&words("append visits seen --subject p7 --create phi"));
    home.ok(&words("append visits forged --subject p8 --token own --acting-for nurse"));
    home.ok(&words("query --token own")
        .into_iter()
        .chain(["SELECT text FROM visits"])
        .collect::<Vec<_>>());
    let rows = |options: &str| json_lines(&home.ok(&words(&format!("audit -f ndjson {options}"))));
    let report = |options: &str| {
        let row =
            |it: &serde_json::Value| format!("{} {} {}", it["subject"], it["seen"], it["records"]);
        Vec::from_iter(rows(options).iter().map(row)).join(", ").replace('"', "")
    };
    let reads = "p7 possible 1, p8 possible 1";
    assert_eq!(report("--principal own"), format!("{reads}, p8 written 0"));
    assert_eq!(report("--principal own --reads-only"), reads);
    assert_eq!(report("--person nurse"), "p8 written 0");
    let details = rows("--principal own --details");
    let options = format!("--fingerprint {}", details[0]["fingerprint"].as_str().unwrap());
    assert_eq!(report(&options), format!("{reads}, p8 possibly_written 0"));
}

/// A read that an earlier record covers is reported for a period that starts after that record.
#[test]
fn a_period_includes_repeats() {
    let (_server, home) = crate::subject_request::signing_server("reader", "");
    home.ok(&words("append visits seen --subject p7 --create phi"));
    home.ok(&words("read visits --token own"));
    let sql = "SELECT max(timestamp_ns) + 1 AS next FROM _audit WHERE principal = 'own'";
    let next = json_lines(&home.ok(&["query", sql, "-f", "ndjson"]))[0]["next"].as_u64().unwrap();
    home.ok(&words("read visits --token own"));
    let since = format!("{}.{:09}", next / 1_000_000_000, next % 1_000_000_000);
    for about in ["--subject p7", "--principal own"] {
        assert!(home.ok(&words(&format!("audit {about} --since {since}"))).contains("certain"));
    }
}

/// After an erasure, both the saved report and a warning say that it is incomplete.
#[test]
fn an_incomplete_report_says_so() {
    let mut home = Home::new();
    home.address += "?allow_removal=true";
    home.ok(&words("append labs result --subject 7 --create phi"));
    home.ok(&words("export labs"));
    assert_eq!(home.run(&words("audit --subject 7")).err, "");
    home.ok(&words("erase --subject 7 --reference case --yes"));
    let saved = home.run(&words("audit --subject 7 --output report.csv --accept-unmatched"));
    assert!(saved.code == 0 && saved.err.contains("may be incomplete"), "{saved:?}");
    assert!(String::from_utf8_lossy(&home.file("report.csv")).contains(",7,incomplete,"));
    // The marker is later than this period, but hides accesses within it.
    for about in ["--subject 7 --accept-unmatched", "--principal local"] {
        let report = home.run(&words(&format!("audit {about} --until 2000-01-01")));
        failed(&report, 0, &["may be incomplete"]);
    }
}

/// An embedded database records a new key and the first use of `allow_removal`, each only once.
#[test]
fn embedded_options_are_recorded_when_they_change() {
    let (home, key) = (Home::new(), |number| format!("{number}123456789abcdef").repeat(4) + "\n");
    home.write("keys", key(1));
    home.ok(&words("append labs result --create phi -a embedded:db?key_file=keys"));
    let recorded = |parameters: &str| {
        let sql = "SELECT concat(group_concat(data ->> 'option')) AS options FROM _audit";
        let address = format!("embedded:db?key_file=keys{parameters}");
        json_lines(&home.ok(&["query", sql, "-f", "ndjson", "-a", &address]))[0]["options"].clone()
    };
    assert_eq!(recorded(""), "");
    home.write("keys", key(2) + &key(1));
    for parameters in ["&allow_removal=true", "", "&allow_removal=true"] {
        assert_eq!(recorded(parameters), "encryption.keys,removal.enabled");
    }
    // Without its last values, as after an upgrade, it must not claim that encryption was off.
    std::fs::remove_file(home.path("db/.audited-options")).unwrap();
    let sql = "SELECT data -> 'before' FROM _audit WHERE event = 'option_changed' ORDER BY id";
    let before = home.ok(&["query", sql, "-f", "csv", "-a", "embedded:db?key_file=keys"]);
    assert_eq!((before.lines().count(), before.lines().last()), (4, Some("null")));
}

/// Commands that succeed leave no denial in the trail, whatever restricts the token.
#[test] // slow
fn successful_commands_are_never_denied() {
    let tokens = [
        ("reader", "", "inbox orders _ledger"),
        ("auditor", "", "inbox orders _audit _ledger"),
        ("reader", "require_actor = true", "inbox orders _ledger"),
        ("writer", "grants = ['append:inbox', 'read:orders']", "orders"),
        ("admin", "grants = ['read:orders']", "orders"),
        ("auditor", "grants = ['read:_audit']", "_audit _ledger"),
        ("admin", "grants = ['read:_audit', 'append:inbox']", "_audit _ledger"),
    ];
    for (role, options, expected) in tokens {
        let hash = TokenHash::of("own").unwrap();
        let entry = format!("name = 'own'\nrole = '{role}'\ntenants = [1]\nhash = '{hash}'");
        let own = ServerConfig::from_toml(&format!("[[token]]\n{entry}\n{options}")).unwrap();
        let mut config = ServerConfig::development(TOKEN);
        config.tokens.extend(own.tokens);
        let server = Server::start(config).unwrap();
        let key = Signer::key_file("clinic", &[1; 32]).unwrap();
        server.engine().set_signing_keys(Signer::parse_list(&key).unwrap());
        let home = Home::of(&server);
        let run = |command: &str| home.ok(&words(command));
        run("append inbox letter --create phi");
        run("append orders gloves --create phi");
        run("streams list --token own");
        let verify = || home.run(&words("verify --token own"));
        // An append grant lists a stream that the token cannot verify.
        assert_eq!(verify().code, if options.contains("append:") { 4 } else { 0 }, "{options}");
        home.write("signed", run("sign"));
        let allowed = kimberlite::core::block_on(async {
            let config = kimberlite::Config::new([home.address.clone()]).token("own");
            kimberlite::Client::connect(config).await?.as_core().describe_permissions().await
        });
        assert_eq!(allowed.unwrap().may_read_audit, expected.contains("_audit"));
        let verified = verify().out;
        let names =
            verified.lines().filter_map(|line| line.strip_prefix("ok   ")?.split(':').next());
        assert_eq!(Vec::from_iter(names).join(" "), expected);
        if options.is_empty() || options.contains("_audit") {
            home.write("sign.pub", server.engine().public_keys().concat());
            let history = "verify --signed-checkpoint signed --public-key sign.pub --token own";
            let report = home.run(&words(history));
            assert!(report.out.contains("UNVERIFIABLE"), "{report:?}");
        }
        let sql = "SELECT detail FROM _audit WHERE event = 'access_refused'";
        assert_eq!(home.ok(&["query", sql, "-f", "ndjson"]), "", "{role} {options}");
    }
}
