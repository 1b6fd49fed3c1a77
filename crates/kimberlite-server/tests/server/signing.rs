//! The `[signing]` section.

use std::path::Path;

use kimberlite_proof::{Signer, origin, verify_checkpoint};
use kimberlite_server::{Purpose, Server, ServerConfig};
use kimberlite_wire::{Error, ErrorCode, Request, Response, SignLedgerRequest};

use crate::common::{RawClient, assert_error};

const TOKEN: &str = "the-development-token";

fn key(seed: u8) -> String {
    Signer::key_file("clinic", &[seed; 32]).unwrap()
}

/// Reads a configuration file with this section.
fn settings(directory: &Path, section: &str, purpose: Purpose) -> Result<ServerConfig, Error> {
    let file = directory.join("kimberlite.toml");
    std::fs::write(&file, format!("[signing]\n{section}")).unwrap();
    ServerConfig::assemble(Some(&file), purpose, |settings| {
        let development = ServerConfig::development(TOKEN);
        settings.listen = development.listen;
        settings.tokens = development.tokens;
        settings.data_dir = directory.join("data");
        settings.require_init = false;
        Vec::new()
    })
}

/// The seeds of the keys that verify a new checkpoint.
fn signers(server: &Server) -> Result<Vec<u8>, Error> {
    let request = Request::SignLedger(SignLedgerRequest::default());
    let (response, _) = RawClient::open(server.local_addr(), 1, TOKEN).call(&request)?;
    let Response::SignLedger(signed) = response else { panic!("{response:?}") };
    let origin = origin("clinic", &server.engine().log_id(), 1);
    let has_signed = |seed: &u8| {
        let public_key = Signer::parse_list(&key(*seed)).unwrap()[0].public_key().to_string();
        verify_checkpoint(&signed.checkpoint, &public_key, &origin).is_ok()
    };
    Ok((1..=2).filter(has_signed).collect())
}

/// A reload rotates, removes and adds keys. One that fails keeps the previous keys.
#[test]
fn keys_are_reloaded() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("sign.key");
    let write = |text: &str| std::fs::write(&file, text).unwrap();
    let with = |section: &str| settings(directory.path(), section, Purpose::Start).unwrap();
    write(&key(1));
    let config = with("key_file = 'sign.key'");
    let server = Server::start(config.clone()).unwrap();
    assert_eq!(signers(&server), Ok(vec![1]));
    write(&(key(2) + &key(1)));
    assert_eq!(server.reload(&config), Ok(vec![]));
    write("");
    assert_error(server.reload(&config), ErrorCode::KeyUnavailable, "[signing]");
    assert_eq!(signers(&server), Ok(vec![1, 2]));
    assert_eq!(server.reload(&with("")), Ok(vec![]));
    assert_error(signers(&server), ErrorCode::KeyUnavailable, "signing.key_file");
    if cfg!(unix) {
        write(&key(2));
        server.reload(&with(&format!("key_command = ['cat', '{}']", file.display()))).unwrap();
        assert_eq!(signers(&server), Ok(vec![2]));
    }
}

/// Both a check and a start reject unusable keys, without creating a database or quoting a key.
#[test]
fn unusable_keys_prevent_a_start() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join(".key"), key(1)).unwrap();
    std::fs::write(directory.path().join("short.key"), &key(1)[..key(1).len() - 5]).unwrap();
    let pasted = format!("key_file = '{}'", key(1).lines().last().unwrap());
    for (section, words) in [
        ("key_file = 'missing.key'", "missing.key"),
        ("key_file = 'short.key'", "damaged"),
        ("key_file = 'data/.key'", "inside"),
        ("key_file = 'a'\nkey_command = ['b']", "both"),
        (pasted.as_str(), "looks like a key"),
    ] {
        let read = |purpose| settings(directory.path(), section, purpose);
        let started = read(Purpose::Start).and_then(Server::start);
        for Error { detail, .. } in [read(Purpose::Check).unwrap_err(), started.unwrap_err()] {
            assert!(detail.contains(words) && !detail.contains("AQEBAQEB"), "{detail}");
        }
    }
    assert_eq!(data.read_dir().unwrap().count(), 1);
}
