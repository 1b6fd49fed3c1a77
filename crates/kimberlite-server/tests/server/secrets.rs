//! The server's output contains no key or token that is damaged or in the wrong place.

use std::path::Path;
use std::process::Command;

use kimberlite_testbed::secrets::{assert_hidden, damaged};

/// Each has `@` in place of a file's path.
const FILE_OPTIONS: [&str; 7] = [
    "[tls]\ncertificate_file = 'cert.pem'\nkey_file = @",
    "[tls]\ncertificate_file = @\nkey_file = 'key.pem'",
    "[encryption]\nkey_file = @",
    "[signing]\nkey_file = @",
    "[cluster]\nmembers = ['localhost:1']\naddress = 'localhost:1'\nca_file = 'cert.pem'\n\
     certificate_file = 'cert.pem'\nkey_file = @",
    "[oidc]\nissuer = 'http://localhost:1'\naudience = 'a'\njwks_file = @",
    "[oidc]\nissuer = 'http://localhost:1'\naudience = 'a'\nca_file = @",
];

/// A TLS key, a data key, a signing key and a token.
fn secrets(directory: &Path) -> [String; 4] {
    let made = rcgen::generate_simple_self_signed(["localhost".to_string()]).unwrap();
    let key = made.signing_key.serialize_pem();
    std::fs::write(directory.join("cert.pem"), made.cert.pem()).unwrap();
    std::fs::write(directory.join("key.pem"), &key).unwrap();
    let random = "q7Zr2LwX9fKd4TnB8vYc1HsM6pJ3aGe5UoN0xRiWtEk";
    [key, format!("{random}="), format!("PRIVATE+KEY+a.example+0a1b2c3d+A{random}"), random.into()]
}

fn run(directory: &Path, args: &[&str], secret: &str, context: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kimberlite-server"));
    let output = command.args(args).current_dir(directory).output().unwrap();
    assert!(!output.status.success(), "{context} was accepted");
    let text = [output.stdout, output.stderr].concat();
    assert_hidden(secret, &String::from_utf8_lossy(&text), context);
}

fn check(directory: &Path, config: impl AsRef<[u8]>, secret: &str) {
    std::fs::write(directory.join("server.toml"), &config).unwrap();
    let context = String::from_utf8_lossy(config.as_ref());
    run(directory, &["config", "--check", "server.toml"], secret, &context);
}

#[test] // slow
fn damaged_files_are_not_quoted() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for secret in secrets(directory) {
        for content in damaged(&secret) {
            check(directory, &content, &secret);
            std::fs::write(directory.join("secret"), content).unwrap();
            for option in FILE_OPTIONS {
                check(directory, option.replace('@', "'secret'"), &secret);
            }
        }
    }
}

#[test] // slow
fn misplaced_secrets_are_not_quoted() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let others = [
        "[[token]]\nname = 'a'\nrole = 'admin'\ntenants = [1]\nhash = @",
        "[[token]]\nname = 'a'\nrole = @",
        "[[token]]\nname = 'a'\ntenants = @",
        "[[token]]\nname = 'a'\nexpires = @",
        "[[token]]\nname = 'a'\ntoken = @",
        "[oidc]\nissuer = @",
        "[console]\nclient_secret = @",
        "[encryption]\nkey_command = [@]",
        "[encryption]\nkey_command = @",
        "[cluster]\nmembers = [@]\nclient_address = @",
        "[[successor]]\ntenant = 1\naddresses = ['a']\npublic_keys = [@]",
        "io_threads = @",
        "@ = 1",
    ];
    for secret in secrets(directory) {
        for option in FILE_OPTIONS.into_iter().chain(others) {
            for value in [format!("{secret:?}"), secret.clone()] {
                check(directory, option.replace('@', &value), &secret);
            }
        }
        run(directory, &[&secret], &secret, "an argument");
        run(directory, &[&format!("--config={secret}")], &secret, "--config");
    }
}
