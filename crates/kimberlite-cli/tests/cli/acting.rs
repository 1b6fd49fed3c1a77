//! The person behind a token, and who counts as the writer of what is imported.

use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};
use kimberlite_testbed::wait_until;
use kimberlite_wire::Role;
use serde_json::json;

use crate::common::{Home, TOKEN, failed, json_lines, ran};

/// Options and variables name the person of what is written and read; options take precedence.
#[test]
fn the_person_is_recorded() {
    for (home, _server) in Home::backends() {
        let run = |args: &[&str]| {
            let mut command = home.command(args);
            command.env("KIMBERLITE_ACTING_FOR", "ann").env("KIMBERLITE_PURPOSE", "billing");
            let ran = ran(command.output().expect("it runs"));
            assert_eq!(ran.code, 0, "{ran:?}");
        };
        home.ok(&["append", "s", "--create", "phi", "plain"]);
        run(&["append", "s", "a"]);
        run(&["transact", "--append", "s", "b", "--acting-for", "bo", "--purpose", ""]);
        run(&["read", "s", "--acting-for", "cy"]);
        let events = json_lines(&home.ok(&["follow", "-l", "3", "-f", "ndjson"]));
        let people: Vec<_> =
            events.iter().map(|e| json!([e["acting_for"], e["purpose"]])).collect();
        assert_eq!(people, [json!([null, null]), json!(["ann", "billing"]), json!(["bo", null])]);
        let sql = "SELECT DISTINCT text ->> '$.purpose' AS purpose FROM _audit \
                   WHERE text ->> '$.acting_for' = 'cy'";
        assert_eq!(home.ok(&["query", sql, "-f", "csv"]), "purpose\r\nbilling\r\n");
    }
}

/// A token that demands a person shows that no command drops it.
#[test]
fn every_command_names_the_person() {
    let mut config = ServerConfig::development(TOKEN);
    config.tokens[0].require_actor = true;
    let server = Server::start(config).expect("a server starts");
    let home = Home::of(&server);
    home.ok(&["streams", "create", "s", "--class", "phi"]);
    home.write("in.ndjson", crate::common::ndjson(0..2));
    for args in [
        &["append", "s", "e", "--type", "t"][..],
        &["transact", "--append", "s", "e"],
        &["import", "s", "in.ndjson"],
        &["read", "s"],
        &["tail", "s", "--type", "t"],
        &["follow", "-l", "1"],
        &["follow", "-l", "1", "--reader", "r"],
        &["query", "SELECT count(*) FROM s"],
        &["export", "s"],
        &["verify", "s", "--local"],
        &["backup", "copy"],
    ] {
        let refused = home.run(args);
        failed(&refused, 4, &["require_actor"]);
        assert!(refused.err.contains("--acting-for"), "{args:?}: {refused:?}");
        let ran = home.run(&[args, &["--acting-for", "ann"]].concat());
        assert_eq!(ran.code, 0, "{args:?}: {ran:?}");
    }
}

/// Whoever imports is the writer, and nothing in the copy names the earlier one.
#[test]
fn an_import_is_written_by_whoever_imports() {
    let home = Home::new();
    home.ok(&["append", "s", "e", "--create", "phi", "--acting-for", "ann", "--purpose", "care"]);
    for (name, format, args) in [
        ("copy-1", "ndjson", &["export", "s"][..]),
        ("copy-2", "cloudevents", &["export", "s"]),
        ("copy-3", "cloudevents", &["follow", "-l", "1"]),
    ] {
        home.write(name, home.ok(&[args, &["--format", format]].concat()));
        home.ok(&["import", name, name, "-f", format, "--create", "phi", "--acting-for", "bo"]);
        let copy = home.ok(&["follow", "--prefix", name, "-l", "1", "-f", "ndjson"]);
        assert_eq!(json_lines(&copy)[0]["acting_for"], "bo");
        assert!(!copy.contains("ann") && !copy.contains("care"), "{copy}");
        assert!(!copy.contains("kimberlitewrittenby"), "{copy}");
    }
}

/// A metadata name with a lone surrogate is exported as valid JSON and imported unchanged, and
/// does not shield a false writer.
#[test]
fn metadata_names_may_have_lone_surrogates() {
    let home = Home::new();
    let metadata = r#"{ "\ud800" : 1 , "a\"\n":[{}],"kimberliteactingfor":"ann","source":"/web"}"#;
    home.ok(&["append", "s", "1", "--create", "phi", "--metadata", metadata]);
    let line = home.ok(&["export", "s", "-f", "cloudevents"]);
    assert!(!line.contains("ann") && json_lines(&line)[0]["source"] == "/web", "{line}");
    home.write("copy", line);
    home.ok(&["import", "t", "copy", "-f", "cloudevents", "--create", "phi"]);
    let copy = json_lines(&home.ok(&["export", "t", "-f", "ndjson"]));
    assert_eq!(copy[0]["metadata"], r#"{"source":"/web","\ud800":1,"a\"\n":[{}]}"#);
}

/// Metadata cannot pass for the writer in a CloudEvent.
#[test]
fn metadata_names_no_writer() {
    let home = Home::new();
    let metadata = r#"{"kimberliteactingfor":"ann","\u006bimberlitestream":"ann","trace":"7"}"#;
    home.ok(&["append", "s", "1", "--create", "phi", "--metadata", metadata]);
    for args in [&["read", "s"][..], &["export", "s"], &["follow", "-l", "1"]] {
        let line = home.ok(&[args, &["-f", "cloudevents"]].concat());
        assert!(!line.contains("ann") && json_lines(&line)[0]["trace"] == "7", "{line}");
    }
}

/// "Who tried to write?" has an answer for each person, although no producer was ever opened.
#[test]
fn a_refused_write_is_recorded_with_its_person() {
    let (server, [reader]) = server_with_roles([Role::Reader]);
    let home = Home::of(&server);
    home.ok(&["streams", "create", "s", "--class", "phi"]);
    for (user, args) in [
        ("ann", &["append", "s", "e"][..]),
        ("bo", &["append", "s", "e"]),
        ("cy", &["transact", "--append", "s", "e"]),
    ] {
        let refused = home.run(&[args, &["--token", reader, "--acting-for", user]].concat());
        failed(&refused, 4, &[&format!("{} needs the role Writer", args[0])]);
    }
    let sql = "SELECT group_concat(acting_for || ' ' || operation || ' ' || (stream_id > 0 IS 1)) \
               FROM _audit WHERE event = 'access_refused' AND acting_for IS NOT NULL";
    wait_until("the audit records", || {
        home.ok(&["query", sql]).contains("ann append 1,bo append 1,cy transact 1")
    });
}

#[test]
fn an_auditor_verifies_the_trail_of_a_deleted_tenant() {
    let (server, [auditor]) = server_with_roles([Role::Auditor]);
    let home = Home::of(&server);
    home.ok(&["streams", "create", "s", "--class", "phi"]);
    crate::common::client(&server).delete_tenant(1).expect("deleted");
    let verified = home.ok(&["verify", "--token", auditor]);
    assert!(verified.starts_with("ok   _audit") && verified.lines().count() == 1, "{verified}");
}

#[test]
fn an_empty_variable_names_nobody() {
    let home = Home::new();
    let mut command = home.command(&["append", "s", "e", "--create", "non-phi"]);
    let ran = command.env("KIMBERLITE_ACTING_FOR", "").output().expect("runs");
    assert_eq!(ran.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&ran.stderr).contains("KIMBERLITE_ACTING_FOR is empty"));
}

/// A server with a token for each role on tenant 1; a token is its role's name.
fn server_with_roles<const N: usize>(roles: [Role; N]) -> (Server, [&'static str; N]) {
    let mut config = ServerConfig::development(TOKEN);
    config.tokens[0].allow_removal = true;
    let tokens = roles.map(|role| {
        let token = TokenConfig::new(role.name(), role, Tenants::Some(vec![1]), role.name());
        config.tokens.push(token.expect("valid"));
        role.name()
    });
    (Server::start(config).expect("a server starts"), tokens)
}
