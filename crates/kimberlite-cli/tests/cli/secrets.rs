//! No output contains a key or a token, however it is damaged and wherever it is given by mistake.

use kimberlite_testbed::secrets::{assert_hidden, damaged};

use crate::common::*;

const RANDOM_TOKEN: &str = "q7Zr2LwX9fKd-4TnB8vYc1HsM6pJ3aGe5UoN0xRiWtE";

/// A TLS key, a data key, a signing key and a token. The certificate is in `cert.pem`.
fn secrets(home: &Home) -> [String; 4] {
    let made = rcgen::generate_simple_self_signed(["localhost".to_string()]).unwrap();
    home.write("cert.pem", made.cert.pem());
    home.ok(&["key", "new", "data.key"]);
    home.ok(&["key", "new", "--signing", "clinic.example", "sign.key"]);
    let last_line = |name| {
        let text = String::from_utf8(home.file(name)).unwrap();
        // Comments have only the public fingerprint.
        let line = text.lines().rfind(|line| !line.starts_with('#')).unwrap();
        line.split_whitespace().next().unwrap().to_string()
    };
    let tls = made.signing_key.serialize_pem();
    [tls, last_line("data.key"), last_line("sign.key"), RANDOM_TOKEN.to_string()]
}

/// Runs each line with `value` in place of `@`.
fn check(home: &Home, lines: &[String], value: &str, secret: &str) {
    for line in lines {
        let args = Vec::from_iter(line.split(' ').map(|word| word.replace('@', value)));
        let ran = home.run(&Vec::from_iter(args.iter().map(String::as_str)));
        assert_hidden(secret, &(ran.out + &ran.err), line);
    }
}

/// The commands that read a file of secrets, against a server without TLS.
fn readers(server: &kimberlite_server::Server) -> Vec<String> {
    let address = server.local_addr();
    let tls = format!("-vv streams list --timeout-ms 200 -a tls://{address}");
    vec![
        format!("{tls} --tls-ca cert.pem --tls-cert cert.pem --tls-key=@"),
        format!("{tls} --tls-ca=@"),
        format!("-vv streams list -a {address} --token-file=@"),
        "-vv streams list --data-key-file=@".to_string(),
        "-vv streams list -a embedded:db?signing_key_file=@".to_string(),
        "-vv backup backup --key-file=@".to_string(),
    ]
}

#[test] // slow
fn damaged_files_are_not_quoted() {
    let (home, server) = (Home::new(), server());
    home.ok(&["append", "s", "x", "--create", "non-phi"]);
    for secret in secrets(&home) {
        for content in damaged(&secret) {
            home.write("secret", content);
            check(&home, &readers(&server), "secret", &secret);
            #[cfg(unix)]
            for script in ["cat secret", "cat secret >&2; exit 1"] {
                let line = "-vv streams list --data-key-command=@".to_string();
                check(&home, &[line], &format!("sh -c '{script}'"), &secret);
            }
        }
    }
}

#[test] // slow
fn misplaced_secrets_are_not_quoted() {
    let (home, server) = (Home::new(), server());
    home.ok(&["append", "s", "x", "--create", "non-phi"]);
    let mut lines = readers(&server);
    let others = ["streams list @", "streams list --tenant=@", "streams list --data-key-command=@"];
    lines.extend(others.map(String::from));
    for secret in secrets(&home) {
        for value in [secret.clone(), secret.replace('\n', " ")] {
            check(&home, &lines, &value, &secret);
            // With a CA file that is missing, even an accepted address is never dialled.
            let line = "streams list --tls-ca missing.pem --address=@".to_string();
            check(&home, &[line], &value, &secret);
        }
    }
}
