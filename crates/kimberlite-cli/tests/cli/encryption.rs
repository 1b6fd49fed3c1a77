//! Encryption at rest as users set it up: embedded, on a server, and with `kimberlite key`.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::PathBuf;

use kimberlite::blocking::Client;
use kimberlite::{Config, DataClass, Error, ErrorCode, NewEvent};
use kimberlite_log::{KeyRing, open_directory, segment_file};
use kimberlite_server::{Purpose, Server, ServerConfig};
use kimberlite_testbed::wait_until;
use memchr::memmem;

use crate::common::{Home, TOKEN, failed, json_lines};

const MARKERS: [&str; 4] = ["marked_stream", "marked data", "marked.type", "marked/subject"];

/// Writes a key for each digit; `p` stands for the line `plaintext`.
fn write_keys(home: &Home, file: &str, names: &str) {
    let line =
        |name: char| if name == 'p' { "plaintext".into() } else { name.to_string().repeat(64) };
    home.write(file, names.chars().map(line).collect::<Vec<String>>().join("\r\n"));
}

fn connect(home: &Home, key_file: Option<&str>) -> Result<Client, Error> {
    let parameter = key_file.map(|file| format!("?key_file={}", home.path(file).display()));
    let address =
        format!("embedded:{}{}", home.path("db").display(), parameter.unwrap_or_default());
    Client::connect(Config::new([address]))
}

/// Fills more than one segment, so that there are footers and checkpoints.
fn plant_markers(client: Client) {
    let stream = client.create_stream(MARKERS[0], DataClass::Phi).unwrap();
    let event = NewEvent::new(MARKERS[1].repeat(40_000)).event_type(MARKERS[2]).subject(MARKERS[3]);
    for _ in 0..3 {
        client.append(stream, [event.clone()]).unwrap();
    }
    client.close().unwrap();
}

fn files(home: &Home) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(home.path("db")).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

fn residue(home: &Home) -> [bool; 4] {
    let files = files(home);
    MARKERS
        .map(|marker| files.values().any(|bytes| memmem::find(bytes, marker.as_bytes()).is_some()))
}

fn states(home: &Home, key_file: &str) -> Vec<serde_json::Value> {
    let rows =
        json_lines(&home.ok(&["key", "status", "db", "--data-key-file", key_file, "-f", "ndjson"]));
    rows.iter().map(|row| row["state"].clone()).collect()
}

/// The markers are found without a key, and neither after a conversion nor in a new database.
#[test]
fn no_file_has_residue() {
    let home = Home::new();
    plant_markers(connect(&home, None).unwrap());
    assert_eq!(residue(&home), [true; 4]);
    write_keys(&home, "keys", "1");
    assert_eq!(states(&home, "keys"), ["current", "missing"]);
    failed(&home.run(&["key", "convert", "db", "--data-key-file=keys"]), 4, &["line `plaintext`"]);
    write_keys(&home, "keys", "1p");
    home.ok(&["key", "convert", "db", "--data-key-file=keys"]);
    assert_eq!(states(&home, "keys"), ["current", "unused"]);
    assert_eq!(residue(&home), [false; 4]);
    fs::remove_dir_all(home.path("db")).unwrap();
    plant_markers(connect(&home, Some("keys")).unwrap());
    assert_eq!(residue(&home), [false; 4]);
}

/// A sort's files have no names, so they are read through this process's descriptors.
#[cfg(target_os = "linux")]
#[test]
fn spilled_sorts_have_no_residue() {
    let sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2500) \
               SELECT i, ? || i FROM n ORDER BY -i";
    for key_file in [None, Some("keys")] {
        let (home, text) = (Home::new(), MARKERS[1].repeat(1000));
        write_keys(&home, "keys", "1");
        let client = connect(&home, key_file).unwrap();
        let mut cursor = client.query_cursor(sql, (text.as_str(),)).unwrap();
        let batch = cursor.next().unwrap().unwrap();
        assert_eq!(batch.rows().next().unwrap().get(1), Ok(format!("{text}2500")));
        let directory = home.path("db").canonicalize().unwrap();
        let is_nameless = |target: PathBuf| target.starts_with(&directory) && !target.exists();
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().map(|entry| entry.unwrap().path());
        let spills = descriptors.filter(|path| fs::read_link(path).is_ok_and(is_nameless));
        let spilled = spills.map(|path| fs::read(path).unwrap()).collect::<Vec<_>>().concat();
        assert!(spilled.len() > 1 << 20, "the sort has spilled {} bytes", spilled.len());
        assert_eq!(memmem::find(&spilled, MARKERS[1].as_bytes()).is_some(), key_file.is_none());
    }
}

/// A missing or wrong key gives KEY_UNAVAILABLE and changes no byte. Keys are never overwritten.
#[test]
fn mistakes_change_nothing() {
    let home = Home { address: "embedded:db?key_file=keys".into(), ..Home::new() };
    let append = ["append", "visits", "first", "--create", "phi"];
    failed(&home.run(&append), 4, &["key file keys"]);
    failed(&home.run(&["key", "status", "db"]), 3, &["db"]);
    home.ok(&["key", "new", "keys"]);
    home.ok(&append);
    failed(&home.run(&["key", "new", "keys"]), 6, &["already exists"]);
    home.write("other", home.ok(&["key", "new", "-"]));
    let before = files(&home);
    for address in ["embedded:db", "embedded:db?key_file=other", "embedded:db?read_only"] {
        let words = ["KEY_UNAVAILABLE", "is encrypted with key"];
        failed(&home.run(&["read", "visits", "--address", address]), 4, &words);
    }
    failed(&home.run(&["repair", "db"]), 4, &["KEY_UNAVAILABLE"]);
    assert_eq!(states(&home, "other"), ["current", "missing", "unused"]);
    let read = home.run(&["read", "visits", "--read-only"]);
    assert!(read.code == 0 && read.out.contains("first"), "{read:?}");
    assert!(files(&home) == before);
    home.write("db/keys", home.file("keys"));
    failed(&home.run(&["verify", "--address=embedded:db?key_file=db/keys"]), 2, &["is inside"]);
}

/// Clients of one directory need the same keys. A new client reloads a key file that has changed.
#[test]
fn clients_of_a_directory_agree() {
    let home = Home::new();
    let code = |key_file| connect(&home, key_file).and_then(|c| c.close()).map_err(|e| e.code);
    for (file, names) in [("keys", "1p"), ("copy", "1p"), ("other", "21p")] {
        write_keys(&home, file, names);
    }
    let first = connect(&home, None).unwrap();
    assert_eq!(code(Some("keys")), Err(ErrorCode::KeyUnavailable));
    first.close().unwrap();
    let first = connect(&home, Some("keys")).unwrap();
    assert_eq!([None, Some("other")].map(code), [Err(ErrorCode::KeyUnavailable); 2]);
    assert_eq!(code(Some("copy")), Ok(()));
    failed(&home.run(&["key", "convert", "db", "--data-key-file=other"]), 1, &["is open"]);
    write_keys(&home, "keys", "2");
    assert_eq!(code(Some("keys")), Err(ErrorCode::KeyUnavailable));
    write_keys(&home, "keys", "21p");
    assert_eq!(code(Some("keys")), Ok(()));
    wait_until("the rotation", || states(&home, "keys") == ["current", "unused", "unused"]);
    first.close().unwrap();
}

fn settings(home: &Home, encryption: &str, purpose: Purpose) -> Result<ServerConfig, Error> {
    let general = "listen = '127.0.0.1:0'\ndata_dir = 'db'\n[admin]\nlisten = ['127.0.0.1:0']";
    let section = if encryption.is_empty() { "" } else { "[encryption]" };
    home.write("server.toml", format!("{general}\n{section}\n{encryption}"));
    ServerConfig::assemble(Some(&home.path("server.toml")), purpose, |settings| {
        (settings.tokens, settings.tenants) = (ServerConfig::development(TOKEN).tokens, vec![1]);
        Vec::new()
    })
}

fn is_pending(server: &Server, state: &str) -> bool {
    let mut socket = TcpStream::connect(server.admin_addrs()[0]).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
    let line = format!("\nkimberlite_encryption_pending_bytes{{state=\"{state}\"}} 0\n");
    !std::io::read_to_string(socket).unwrap().contains(&line)
}

/// A rotation compacts pending erasures first, whether the server reloads, restarts or is stopped.
#[test] // slow
fn a_rotation_leaves_no_erased_events() {
    for way in ["reload", "restart", "offline"] {
        let mut home = Home::new();
        let settings = |home: &Home| {
            let mut settings = settings(home, "key_file = 'keys'", Purpose::Check).unwrap();
            settings.require_init = false;
            settings.removal.enabled = true;
            for token in &mut settings.tokens {
                token.allow_removal = true;
            }
            settings
        };
        let is_stored = |home: &Home| {
            let keys = KeyRing::parse(&fs::read_to_string(home.path("keys")).unwrap()).unwrap();
            let disk = open_directory(&home.path("db"), Some(&keys)).unwrap();
            let mut content = vec![0; 1 << 20];
            disk.open(&segment_file(1)).unwrap().read_at(0, &mut content).unwrap();
            memmem::find(&content, MARKERS[1].as_bytes()).is_some()
        };
        write_keys(&home, "keys", "1");
        let mut server = Some(Server::start(settings(&home)).unwrap());
        home.address = server.as_ref().unwrap().local_addr().to_string();
        home.ok(&["append", "visits", MARKERS[1], "--create=phi", "--subject=patient/7"]);
        home.ok(&["erase", "--subject=patient/7", "--reference=r1", "--yes"]);
        server.take_if(|_| way != "reload");
        assert!(is_stored(&home), "{way}");
        write_keys(&home, "keys", "21");
        match &server {
            Some(server) => drop(server.reload(&settings(&home)).unwrap()),
            None if way == "restart" => server = Some(Server::start(settings(&home)).unwrap()),
            None => drop(home.ok(&["key", "convert", "db", "--data-key-file=keys"])),
        }
        wait_until("the rotation", || states(&home, "keys") == ["current", "unused", "unused"]);
        assert!(!is_stored(&home), "{way}");
        drop(server);
    }
}

/// A server converts existing data and rotates keys on reload, but keeps every key that it needs.
#[test]
fn a_server_converts_and_rotates() {
    let (mut home, fast) = (Home::new(), "key_file = 'keys'");
    let slow = "key_file = 'keys'\nbytes_per_second = 100000";
    plant_markers(connect(&home, None).unwrap());
    write_keys(&home, "keys", "1p");
    let server = Server::start(settings(&home, slow, Purpose::Check).unwrap()).unwrap();
    home.address = server.local_addr().to_string();
    let reload = |names: &str, encryption: &str| {
        write_keys(&home, "keys", names);
        server.reload(&settings(&home, encryption, Purpose::Reload)?)
    };
    assert_eq!(reload("1p", fast), Ok(Vec::new()));
    wait_until("the conversion", || !is_pending(&server, "plaintext"));
    // At this rate, the reserve alone takes minutes.
    reload("21", slow).unwrap();
    assert!(is_pending(&server, "old_key"));
    assert_eq!(reload("2", fast).unwrap_err().code, ErrorCode::KeyUnavailable);
    assert!(reload("21", "").unwrap_err().detail.contains("was removed"));
    reload("21", fast).unwrap();
    wait_until("the rotation", || !is_pending(&server, "old_key"));
    reload("2", fast).unwrap();
    assert!(home.ok(&["verify"]).contains("marked_stream: 3 events"));
    drop(server);
    assert_eq!(residue(&home), [false; 4]);
    write_keys(&home, "old", "1");
    for (encryption, cause) in [
        ("", "no key was given"),
        ("key_file = 'old'", "add that key"),
        ("key_file = 'keys'\nkey_command = ['true']", "both set"),
        ("key_command = ['./missing']", "did not start"),
        ("key_file = 'keys'\nbytes_per_second = 99999", "at least 100000"),
        ("keyfile = 'keys'", "unknown field"),
    ] {
        let error = settings(&home, encryption, Purpose::Check).unwrap_err();
        assert!(error.detail.contains(cause), "{error}");
    }
}

/// A mistaken request for encryption fails instead of writing plaintext.
#[test]
fn mistaken_key_settings_are_rejected() {
    let home = Home::new();
    for section in ["# no options", "key_file = ''", "key_command = []"] {
        let error = settings(&home, section, Purpose::Check).unwrap_err();
        assert!(error.detail.contains("[encryption] has no key"), "{error}");
    }
    let create = |name: &str| {
        home.run(&["streams", "create", "v", "--class=phi", "-a", &format!("embedded:{name}")])
    };
    for name in ["db?key_file:k", "db?data.keys", "db&key-file=k", "db;Key=k"] {
        failed(&create(name), 2, &["?key_file=FILE"]);
    }
    assert_eq!((create("lock&key").code, create("db").code), (0, 0));
    failed(&home.run(&["backup", "copy?key_file=k"]), 2, &["--key-file"]);
    home.ok(&["backup", "copy"]);
    failed(&home.run(&["restore", "copy", "new?key_file=k"]), 2, &["--data-key-file"]);
    home.write("db/segment.bak", "a copy");
    assert!(home.run(&["key", "status", "db"]).err.contains("segment.bak"));
}

/// The guide's commands succeed, and leave the events readable with only the new key.
#[cfg(unix)]
#[test]
fn the_guide_runs() {
    let (home, mut command) = (Home::new(), std::process::Command::new("sh"));
    home.environment(&mut command);
    let bin = std::path::Path::new(crate::common::BINARY).parent().unwrap().display();
    command.env("PATH", format!("{bin}:{}", std::env::var("PATH").unwrap()));
    command.args(["-eu", concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/cli/encryption.sh")]);
    let ran = crate::common::ran(command.output().unwrap());
    assert!(ran.code == 0 && ran.out.contains("check-up") && ran.out.contains("x-ray"), "{ran:?}");
}
