//! Certificate validity in readiness, metrics and the log.

use kimberlite_server::{Purpose, Server, ServerConfig, TlsConfig};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

use crate::process::ServerProcess;

fn certificate(key: &KeyPair, is_ca: bool, (from_year, to_year): (i32, i32)) -> String {
    let mut params = CertificateParams::new(["localhost".to_string()]).unwrap();
    params.not_before = date_time_ymd(from_year, 1, 1);
    params.not_after = date_time_ymd(to_year, 1, 1);
    if is_ca {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params.self_signed(key).unwrap().pem()
}

/// An invalid certificate anywhere in the chain makes a server unready, but not unhealthy.
#[test]
fn an_invalid_chain_is_not_ready() {
    let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
    let file = directory.path().join("server.pem");
    let (valid, past, future) = ((2000, 4000), (2000, 2010), (3000, 4000));
    for (leaf, issuer, problem) in [
        (past, valid, "has expired"),
        (valid, past, "has expired"),
        ((4000, 3000), valid, "has expired"),
        (future, valid, "is not valid yet"),
        (valid, future, "is not valid yet"),
    ] {
        let chain = certificate(&key, false, leaf) + &certificate(&key, true, issuer);
        std::fs::write(&file, chain + &key.serialize_pem()).unwrap();
        let config = format!("[tls]\ncertificate_file = {file:?}\nkey_file = {file:?}\n");
        let server = ServerProcess::start(&config);
        let response = server.get("/readyz");
        assert!(response.contains(" 503 ") && response.contains("certificate"), "{response}");
        assert!(server.get("/healthz").contains(" 200 "));
        server.wait_for_log(problem);
        let path = directory.path().join("server.toml");
        std::fs::write(&path, format!("memory = true\n{config}")).unwrap();
        let checked = ServerConfig::assemble(Some(&path), Purpose::Check, |config| {
            config.tokens = ServerConfig::development("secret").tokens;
            Vec::new()
        });
        assert!(checked.unwrap().notes.concat().contains(problem));
    }
}

/// Every certificate in every file is monitored. An expired CA does not affect readiness.
#[test]
fn every_file_is_monitored() {
    let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
    let own = certificate(&key, false, (2000, 4000)) + &key.serialize_pem();
    let expiries = [
        ("tls.certificate_file", 3001),
        ("tls.client_ca_file", 2010),
        ("cluster.certificate_file", 3002),
        ("cluster.ca_file", 3003),
    ];
    let mut config = String::from("cluster.members = ['localhost:1']\n");
    config += "cluster.address = 'localhost:1'\ncluster.listen = '127.0.0.1:0'\n";
    for (option, year) in expiries {
        let file = directory.path().join(option);
        std::fs::write(&file, own.clone() + &certificate(&key, true, (2000, year))).unwrap();
        config += &format!("{option} = {file:?}\n");
        if let Some(section) = option.strip_suffix(".certificate_file") {
            config += &format!("{section}.key_file = {file:?}\n");
        }
    }
    let server = ServerProcess::start_on_disk(&config);
    let (metrics, start_of) = (server.metrics(), |year| date_time_ymd(year, 1, 1).unix_timestamp());
    for (option, year) in expiries {
        let name =
            format!("kimberlite_certificate_file_expiry_timestamp_seconds{{option={option:?}}}");
        assert_eq!(metrics[&name] as i64, start_of(year), "{option}");
    }
    assert_eq!(metrics["kimberlite_certificate_expiry_timestamp_seconds"] as i64, start_of(2010));
    server.wait_for_log("tls.client_ca_file");
    kimberlite_testbed::wait_until("readiness", || server.get("/readyz").contains(" 200 "));
}

/// For clients and for members, a reload keeps a valid certificate instead of an invalid one, and
/// reports that until the file is fixed.
#[test]
fn an_invalid_certificate_replaces_no_valid_one() {
    let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
    let write = |section, years| {
        let text = certificate(&key, false, years) + &key.serialize_pem();
        std::fs::write(directory.path().join(section), text).unwrap();
    };
    let [tls, links] = ["tls", "cluster"].map(|section| {
        write(section, (2000, 4000));
        directory.path().join(section)
    });
    let server = ServerProcess::start_on_disk(&format!(
        "[tls]\ncertificate_file = {tls:?}\nkey_file = {tls:?}\n\
         [cluster]\ncertificate_file = {links:?}\nkey_file = {links:?}\nca_file = {links:?}\n\
         members = ['localhost:1']\naddress = 'localhost:1'\nlisten = '127.0.0.1:0'\n"
    ));
    for section in ["tls", "cluster"] {
        for years in [(2000, 2010), (3000, 3500)] {
            write(section, years);
            server.signal("HUP");
            server.wait_for_metrics("it fails", |now| now["kimberlite_reload_failing"] == 1.0);
            assert!(server.get("/healthz").contains(&format!("failed ({section})")));
            let expiry = server.metrics()["kimberlite_certificate_expiry_timestamp_seconds"];
            assert_eq!(expiry as i64, date_time_ymd(4000, 1, 1).unix_timestamp());
            write(section, (2000, 4000));
            server.signal("HUP");
            server.wait_for_metrics("it recovers", |now| now["kimberlite_reload_failing"] == 0.0);
        }
    }
}

/// Each TLS file is rejected if it never ends.
#[test]
fn endless_files_are_rejected() {
    let (file, key) = (tempfile::NamedTempFile::new().unwrap(), KeyPair::generate().unwrap());
    std::fs::write(&file, certificate(&key, false, (2000, 4000)) + &key.serialize_pem()).unwrap();
    for option in ["certificate_file", "key_file", "client_ca_file"] {
        let path = |name| if name == option { "/dev/zero".into() } else { file.path().into() };
        let tls = Some(TlsConfig {
            certificate_file: path("certificate_file"),
            key_file: path("key_file"),
            client_ca_file: Some(path("client_ca_file")),
        });
        let mut config = ServerConfig::development("a");
        config.tls = tls;
        let error = Server::start(config);
        let expected = format!("tls.{option} /dev/zero: it exceeds the limit of 4194304 bytes");
        assert_eq!(error.unwrap_err().detail, expected);
    }
}
