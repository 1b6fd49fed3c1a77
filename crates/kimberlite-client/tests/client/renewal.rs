//! Static tokens with grants and an expiry, and replacing a client's token.

use std::time::{Duration, UNIX_EPOCH};

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::{
    At, Config, ConnectOptions, ErrorCode, EventFilter, ExpectedOffset, StreamId,
};
use kimberlite_server::{Server, ServerConfig, TokenConfig, TokenHash};

use crate::common::cluster::Cluster;
use crate::common::{NONE, TOKEN, config, connect, events, expected, stream, texts};

fn section(token: &str, options: &str) -> String {
    let hash = TokenHash::of(token).unwrap();
    format!(
        "[[token]]\nname = 'device'\nrole = 'writer'\ntenants = [1]\nhash = '{hash}'\n{options}"
    )
}

pub fn entry(token: &str, options: &str) -> TokenConfig {
    ServerConfig::from_toml(&section(token, options)).unwrap().tokens[0].clone()
}

fn expiring_in(span: Duration) -> String {
    format!("expires = {:?}", chrono::DateTime::UNIX_EPOCH + UNIX_EPOCH.elapsed().unwrap() + span)
}

fn start(tokens: &[&str]) -> (Server, ServerConfig) {
    let mut settings = ServerConfig::development(TOKEN);
    settings.tokens.extend(tokens.iter().map(|token| entry(token, "")));
    (Server::start(settings.clone()).unwrap(), settings)
}

pub fn append(client: &Client, stream: StreamId, number: u64) -> Result<u64, ErrorCode> {
    let appended = client.append(stream, ExpectedOffset::Any, events(number..number + 1), &NONE);
    appended.map(|appended| appended.first_offset).map_err(|error| error.code)
}

pub fn receive(subscription: &Subscription, count: u64) -> Vec<String> {
    let mut all = Vec::new();
    while (all.len() as u64) < count {
        all.extend(texts(&subscription.next(None).unwrap().unwrap()));
    }
    all
}

pub fn text(client: &Client, sql: &str) -> String {
    client.query(sql, &[], At::Now, &NONE).unwrap().row(0).unwrap().get(0).unwrap()
}

/// Expiry ends an idle subscription. The client works again with another holder's token.
#[test]
fn an_expired_token_ends_subscriptions() {
    let (server, mut settings) = start(&["old"]);
    let client = Client::connect(config(&server).token("old")).unwrap();
    let id = stream(&client, "vitals");
    assert_eq!(append(&client, id, 0), Ok(0));
    let subscription = client.subscribe(id, 1, &NONE).unwrap();
    settings.tokens[1] = entry("old", &expiring_in(Duration::from_secs(1)));
    server.reload(&settings).unwrap();
    let error = subscription.next(None).unwrap_err();
    assert_eq!((error.code, &*error.detail), (ErrorCode::AuthFailed, "the token has expired"));
    assert_eq!(append(&client, id, 1), Err(ErrorCode::AuthFailed));
    assert_eq!(client.set_token(TOKEN, &NONE).unwrap().principal, "development");
    assert_eq!(append(&client, id, 1), Ok(1));
}

/// Tokens are replaced and revoked during appends, alternately through the file and the setter.
#[test]
fn renewal_loses_and_repeats_nothing() {
    let tokens = ["0", "1", "2", "3", "4", "5", "6"];
    let ((server, mut settings), folder) = (start(&tokens), tempfile::tempdir().unwrap());
    let file = folder.path().join("token");
    std::fs::write(&file, "\u{feff}0\r\n").unwrap();
    let address = Config::new([server.local_addr().to_string()]);
    let client =
        Client::connect_with(address, ConnectOptions::default().token_file(&file)).unwrap();
    let (id, mut count) = (stream(&client, "vitals"), 0);
    let subscriptions = [
        client.subscribe(id, 0, &NONE).unwrap(),
        client.reader("worker", 0, EventFilter::default(), &NONE).unwrap(),
    ];
    for (round, token) in tokens.iter().enumerate().skip(1) {
        let first = count;
        std::thread::scope(|scope| {
            let rotation = scope.spawn(|| {
                match round % 2 {
                    0 => drop(client.set_token(token, &NONE).unwrap()),
                    _ => std::fs::write(&file, token).unwrap(),
                }
                settings.tokens.remove(1);
                server.reload(&settings).unwrap();
            });
            while count < first + 20 || !rotation.is_finished() {
                assert_eq!(append(&client, id, count), Ok(count));
                count += 1;
            }
        });
        assert_eq!(append(&client, id, count), Ok(count));
        count += 1;
        for subscription in &subscriptions {
            assert_eq!(receive(subscription, count - first), expected(first..count));
        }
    }
}

/// Appends an event, which the named reader must receive and commit.
fn check_reader(client: &Client, reader: &Subscription, id: StreamId, number: u64) {
    assert_eq!(append(client, id, number), Ok(number));
    assert_eq!(receive(reader, 1), expected(number..number + 1));
    reader.commit(reader.place()).unwrap();
}

/// Each of several concurrent calls gets its own token's outcome, and a rejection changes nothing.
#[test]
fn a_rejected_token_affects_only_its_call() {
    let (server, mut settings) = start(&["old", "new"]);
    let client = Client::connect(config(&server).token("old")).unwrap();
    let id = stream(&client, "vitals");
    let reader = client.reader("worker", 0, EventFilter::default(), &NONE).unwrap();
    let reject = || {
        assert_eq!(client.set_token("wrong", &NONE).unwrap_err().code, ErrorCode::AuthFailed);
    };
    reject();
    check_reader(&client, &reader, id, 0);
    std::thread::scope(|scope| {
        scope.spawn(|| (0..5).for_each(|_| reject()));
        scope.spawn(|| ["new", "old", "new"].map(|token| client.set_token(token, &NONE).unwrap()));
        (1..10).for_each(|number| check_reader(&client, &reader, id, number));
    });
    reject();
    settings.tokens.remove(1);
    server.reload(&settings).unwrap();
    check_reader(&client, &reader, id, 10);
}

/// A file may get its token before the server does. Until then, reconnects use the old token.
#[test]
fn a_token_file_may_change_before_the_server() {
    let ((server, mut settings), folder) = (start(&["old"]), tempfile::tempdir().unwrap());
    let file = folder.path().join("token");
    std::fs::write(&file, "old").unwrap();
    let address = Config::new([server.local_addr().to_string()]);
    let client =
        Client::connect_with(address, ConnectOptions::default().token_file(&file)).unwrap();
    let id = stream(&client, "vitals");
    let reader = client.reader("worker", 0, EventFilter::default(), &NONE).unwrap();
    std::fs::write(&file, "new").unwrap();
    // Any change to a token closes its connections.
    for (number, token) in (0..).zip([entry("old", "expires = 2200-01-01"), entry("new", "")]) {
        settings.tokens[1] = token;
        server.reload(&settings).unwrap();
        check_reader(&client, &reader, id, number);
    }
}

/// During a rolling reload, a token that only the followers know does not replace a working one.
#[test]
fn the_leader_decides_about_a_token() {
    let cluster = Cluster::start();
    let leader = cluster.leader();
    let client = cluster.client((leader + 1) % 3);
    let id = stream(&client, "vitals");
    for step in 1..=3 {
        assert_eq!(client.set_token("new", &NONE).unwrap_err().code, ErrorCode::AuthFailed);
        append(&client, id, 0).unwrap();
        let mut config = cluster.configs[(leader + step) % 3].clone();
        config.tokens.push(entry("new", ""));
        cluster.servers[(leader + step) % 3].as_ref().unwrap().reload(&config).unwrap();
    }
    assert_eq!(client.set_token("new", &NONE).unwrap().principal, "device");
    assert_eq!(append(&client, id, 3), Ok(3));
}

/// A token file must be usable at the start. Later, the last token outlives it.
#[test]
fn unusable_token_files() {
    let ((server, mut settings), folder) = (start(&["a"]), tempfile::tempdir().unwrap());
    let file = folder.path().join("token");
    let open = |content: &[u8]| {
        std::fs::write(&file, content).unwrap();
        let config = Config::new([server.local_addr().to_string()]);
        Client::connect_with(config, ConnectOptions::default().token_file(&file))
    };
    for content in [&b" \n"[..], b"a\xfc", b"a\0", &[b'a'; 32_769]] {
        assert_eq!(open(content).unwrap_err().code, ErrorCode::InvalidArgument);
    }
    assert_eq!(open(&[b'a'; 32_768]).unwrap_err().code, ErrorCode::AuthFailed);
    let client = open(b"\xff\xfea\0").unwrap();
    std::fs::remove_file(&file).unwrap();
    settings.tokens[1] = entry("a", "");
    server.reload(&settings).unwrap();
    client.list_streams(&NONE).unwrap();
}

/// A reload that narrows a token reaches its open subscriptions, and is audited.
#[test]
fn changed_grants_apply_at_once() {
    let (server, mut settings) = start(&[]);
    let section = section("a", "");
    let mut reload = |options: &str| {
        settings.tokens.truncate(1);
        let parsed = ServerConfig::from_toml(&format!("{section}{options}")).unwrap();
        settings.tokens.extend(parsed.tokens);
        server.reload(&settings).unwrap();
    };
    reload("");
    let client = Client::connect(config(&server).token("a")).unwrap();
    let subscription = client.subscribe(stream(&client, "vitals"), 0, &NONE).unwrap();
    reload("grants = ['read:other']");
    assert_eq!(subscription.next(None).unwrap_err().code, ErrorCode::StreamNotFound);
    reload("");
    let sql = "SELECT group_concat(data -> 'grants') FROM _audit \
               WHERE data ->> 'event' = 'token_restrictions_changed'";
    assert_eq!(text(&connect(&server), sql), r#"["read:other"],null"#);
}

/// Mistakes are reported, and the parser of earlier releases rejects the options it would drop.
#[test]
fn invalid_restrictions_are_rejected() {
    for (options, words) in [
        ("grants = ['write:a']", "line 6, key grants: grant 1 has an unknown action"),
        ("grants = ['read:_audit']", "exceeds the role Writer"),
        ("expires = 2030-01-31T12:00:00", "line 6, key expires: expires must be"),
    ] {
        let text = section("a", options);
        let error = ServerConfig::from_toml(&text).and_then(|s| s.check()).unwrap_err();
        assert!(error.detail.contains(words), "{error}");
    }
    for time in ["1970-01-02", "'1970-01-02T02:00:00+02:00'"] {
        let expires = entry("a", &format!("expires = {time}")).expires;
        assert_eq!(expires, Some(UNIX_EPOCH + Duration::from_secs(86_400)));
    }
}

/// The leader enforces the grants of relayed writes, even for two tokens of one holder.
#[test]
fn relayed_writes_keep_their_grants() {
    let mut cluster = Cluster::prepare();
    let tokens =
        [entry("all", ""), entry("one", "grants = ['append:a']"), entry("none", "grants = []")];
    for config in &mut cluster.configs {
        config.cluster.behind_balancer = true;
        config.tokens.extend(tokens.clone());
    }
    cluster.start_all();
    let client = cluster.client((cluster.leader() + 1) % 3);
    let (ids, hidden) =
        (["a", "b"].map(|name| stream(&client, name)), Err(ErrorCode::StreamNotFound));
    for (token, results) in [("all", [Ok(0); 2]), ("one", [Ok(1), hidden]), ("none", [hidden; 2])] {
        client.set_token(token, &NONE).unwrap();
        assert_eq!(ids.map(|id| append(&client, id, 0)), results, "{token}");
    }
}
