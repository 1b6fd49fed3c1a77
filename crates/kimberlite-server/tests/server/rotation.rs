//! The binary reloads its files when they change.

use std::os::unix::fs::symlink;
use std::path::Path;

use kimberlite_proof::Signer;
use kimberlite_server::{Tenants, TokenConfig};
use kimberlite_testbed::wait_until;
use kimberlite_wire::rows::RowBatch;
use kimberlite_wire::{ErrorCode, QueryRequest, Request, Role, Value};
use rustls_pki_types::CertificateDer;

use crate::binary::ServerProcess;
use crate::common::{RawClient, tls};

/// Updates a directory as the kubelet updates a secret: each file is a link through `..data`, and
/// only that link changes. Returns the new certificate and public signing key.
fn project(directory: &Path, version: u8, config: &str) -> (CertificateDer<'static>, String) {
    let identity = rcgen::generate_simple_self_signed(["localhost".to_string()]).unwrap();
    let signing = Signer::key_file("clinic", &[version; 32]).unwrap();
    let contents = directory.join(format!("..{version}"));
    std::fs::create_dir(&contents).unwrap();
    for (name, text) in [
        ("k.toml", config),
        ("tls.crt", &identity.cert.pem()),
        ("tls.key", &identity.signing_key.serialize_pem()),
        ("sign.key", &signing),
    ] {
        std::fs::write(contents.join(name), text).unwrap();
        if !directory.join(name).exists() {
            symlink(Path::new("..data").join(name), directory.join(name)).unwrap();
        }
    }
    symlink(contents, directory.join("..next")).unwrap();
    std::fs::rename(directory.join("..next"), directory.join("..data")).unwrap();
    (identity.cert.der().clone(), Signer::parse_list(&signing).unwrap()[0].public_key().to_string())
}

/// A rotated secret replaces certificates and keys without closing connections, and revokes tokens.
/// While the configuration is invalid, the files of the last valid one are still reloaded.
#[test]
fn a_rotated_secret_needs_no_signal() {
    let config = |token| {
        let entry = TokenConfig::new("app", Role::Admin, Tenants::All, token).unwrap();
        format!(
            "memory = true\nsigning.key_file = 'sign.key'\n\
             tls = {{ certificate_file = 'tls.crt', key_file = 'tls.key' }}\n[[token]]\n{}",
            toml::to_string(&entry).unwrap()
        )
    };
    let (directory, first) = (tempfile::tempdir().unwrap(), config("old"));
    let (certificate, _) = project(directory.path(), 1, &first);
    let server = ServerProcess::start(directory.path(), &["--config", "k.toml"]);
    let login = |certificate, token| {
        let mut client =
            RawClient::over(tls::connect(server.address, "localhost", &certificate, None));
        client.hello(1, token).unwrap();
        client
    };
    let rotate = |version, config: &str| {
        let (certificate, public_key) = project(directory.path(), version, config);
        server.wait_for_log(&public_key);
        certificate
    };
    let mut client = login(certificate, "old");
    login(rotate(2, &first), "old");
    client.create_stream("visits");
    login(rotate(3, &config("new")), "new");
    assert_eq!(client.last_error().code, ErrorCode::AuthFailed);

    login(rotate(4, "[[token"), "new");
    server.wait_for_log("reload failed; the previous configuration stays in force");
    let mut client = login(rotate(5, "[[token"), "new");
    let mut count = |event: &str| {
        let sql = format!("SELECT count(*) FROM _audit WHERE event = '{event}'");
        let query = Request::Query(QueryRequest { sql, ..QueryRequest::default() });
        let (_, rows) = client.call(&query).unwrap();
        RowBatch::parse(&rows).unwrap().unwrap().0.cell(0, 0).unwrap().to_value()
    };
    wait_until("both rejections are audited", || count("reload_failed") == Value::Int64(2));
    assert_eq!(count("config_reloaded"), Value::Int64(2));
}
