//! TLS, plain connections beside it, and client certificates.

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;

use kimberlite_wire::ErrorCode;
use rcgen::{CertificateParams, CertifiedIssuer, KeyPair};

use super::common::tls::{self, Identity, Tls, create_authority};
use super::common::{RawClient, assert_error, hello, read};
use super::{Stub, TOKEN, pattern, small, stream};
use crate::TlsConfig;

/// A certificate authority and the certificates that it signed, as files in a folder.
pub(super) struct Authority {
    folder: tempfile::TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    pub(super) fn new() -> Authority {
        let issuer = create_authority();
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("ca.pem"), issuer.pem()).unwrap();
        let authority = Authority { folder, issuer };
        authority.renew();
        authority
    }

    /// Signs a certificate and returns it with its key.
    fn sign(&self, name: &str) -> Identity {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![name.to_string()]).unwrap();
        Identity { certificate: params.signed_by(&key, &self.issuer).unwrap(), key }
    }

    /// Writes a new certificate for the server.
    fn renew(&self) {
        let Identity { certificate, key } = self.sign("localhost");
        std::fs::write(self.path("server.pem"), certificate.pem()).unwrap();
        std::fs::write(self.path("server.key"), key.serialize_pem()).unwrap();
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn config(&self) -> TlsConfig {
        TlsConfig {
            certificate_file: self.path("server.pem"),
            key_file: self.path("server.key"),
            client_ca_file: None,
        }
    }

    /// Connects with or without a client certificate.
    fn connect(&self, address: SocketAddr, client: Option<Identity>) -> Tls {
        tls::connect(address, "localhost", self.issuer.der(), client.as_ref())
    }

    fn open(&self, address: SocketAddr) -> RawClient<Tls> {
        let mut raw = RawClient::over(self.connect(address, None));
        raw.hello(1, TOKEN).unwrap();
        raw
    }
}

/// Small requests, large responses and errors work over TLS.
#[test]
fn tls_carries_the_protocol() {
    let authority = Authority::new();
    let (server, _) = Stub::server(|config| config.tls = Some(authority.config()));
    let mut raw = authority.open(server.local_addr());
    raw.call(&small(1)).unwrap();
    let (_, payload) = raw.call(&read(stream::BYTES, 0, 5_000_000)).unwrap();
    assert!(payload == pattern(0, 5_000_000));
    let mut wrong = RawClient::over(authority.connect(server.local_addr(), None));
    assert_error(
        wrong.hello(1, "wrong"),
        ErrorCode::AuthFailed,
        "not in this server's configuration",
    );
}

/// With TLS configured, plain connections get an error that says so, unless they are allowed.
#[test]
fn plain_is_refused_beside_tls() {
    let authority = Authority::new();
    let (server, _) = Stub::server(|config| config.tls = Some(authority.config()));
    let mut raw = RawClient::connect(server.local_addr());
    raw.send(&hello(1, TOKEN), &[]);
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::Protocol, "tls://");
    let (server, _) = Stub::server(|config| {
        config.tls = Some(authority.config());
        config.allow_plaintext = true;
    });
    RawClient::open(server.local_addr(), 1, TOKEN).call(&small(1)).unwrap();
    authority.open(server.local_addr()).call(&small(1)).unwrap();
}

/// If client certificates are required, clients without one or with one from another authority are
/// refused. With a valid one they still need a token.
#[test]
fn client_certificates_are_checked() {
    let (authority, stranger) = (Authority::new(), Authority::new());
    let (server, _) = Stub::server(|config| {
        let client_ca_file = Some(authority.path("ca.pem"));
        config.tls = Some(TlsConfig { client_ca_file, ..authority.config() });
    });
    let address = server.local_addr();
    let fails = |client| {
        let mut tls = authority.connect(address, client);
        // The server's refusal may only show at the first read.
        tls.write_all(b"KMB\x01").and_then(|()| tls.flush()).is_err() || {
            let mut byte = [0];
            std::io::Read::read(&mut tls, &mut byte).is_err()
        }
    };
    assert!(fails(None) && fails(Some(stranger.sign("client"))));
    let mut raw = RawClient::over(authority.connect(address, Some(authority.sign("client"))));
    assert!(raw.hello(1, "wrong").is_err());
    let mut raw = RawClient::over(authority.connect(address, Some(authority.sign("client"))));
    raw.hello(1, TOKEN).unwrap();
    raw.call(&small(1)).unwrap();
}

/// A reload uses new certificates for new connections and leaves open ones alone. If the files are
/// unusable, everything stays as it was.
#[test]
fn reload_applies_new_certificates() {
    let authority = Authority::new();
    let mut used = None;
    let (server, _) = Stub::server(|config| {
        config.tls = Some(authority.config());
        used = Some(config.clone());
    });
    let config = used.unwrap();
    let peer = |raw: &RawClient<Tls>| raw.stream.conn.peer_certificates().unwrap()[0].to_vec();
    let mut before = authority.open(server.local_addr());
    authority.renew();
    server.reload(&config).unwrap();
    let after = authority.open(server.local_addr());
    assert_ne!(peer(&before), peer(&after));
    before.call(&small(1)).unwrap();
    std::fs::write(authority.path("server.key"), "no key").unwrap();
    assert_error(server.reload(&config), ErrorCode::InvalidArgument, "tls.key_file");
    authority.open(server.local_addr()).call(&small(1)).unwrap();
}

/// Certificates and keys are read as Notepad and PowerShell write them: with a byte order mark, or
/// in UTF-16. The first certificate of a chain is not lost.
#[test]
fn files_are_read_in_every_encoding() {
    let authority = Authority::new();
    let text = |name: &str| std::fs::read_to_string(authority.path(name)).unwrap();
    let chain = format!("\u{feff}{}{}", text("server.pem"), text("ca.pem"));
    let key = format!("\u{feff}{}", text("server.key"));
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    for (chain, key) in [(chain.clone().into_bytes(), wide(&key)), (wide(&chain), key.into_bytes())]
    {
        std::fs::write(authority.path("server.pem"), chain).unwrap();
        std::fs::write(authority.path("server.key"), key).unwrap();
        let (server, _) = Stub::server(|config| config.tls = Some(authority.config()));
        authority.open(server.local_addr()).call(&small(1)).unwrap();
    }
}

/// Errors about unusable files name option and path, and never repeat their content.
#[test]
fn unusable_files_are_named() {
    let authority = Authority::new();
    std::fs::write(authority.path("empty.pem"), "hush").unwrap();
    let encrypted =
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nhush\n-----END ENCRYPTED PRIVATE KEY-----";
    std::fs::write(authority.path("encrypted.key"), encrypted).unwrap();
    let with = |change: fn(&mut TlsConfig, &Path)| {
        let mut tls = authority.config();
        change(&mut tls, authority.folder.path());
        crate::config::tls::load(&tls).map(drop).unwrap_err()
    };
    let cases = [
        (with(|tls, folder| tls.certificate_file = folder.join("none")), "certificate_file"),
        (with(|tls, folder| tls.certificate_file = folder.join("empty.pem")), "no certificate"),
        (with(|tls, folder| tls.key_file = folder.join("empty.pem")), "tls.key_file"),
        (with(|tls, folder| tls.key_file = folder.join("encrypted.key")), "openssl pkey -in"),
        (with(|tls, folder| tls.client_ca_file = Some(folder.join("none"))), "client_ca_file"),
        (with(|tls, folder| tls.certificate_file = folder.join("ca.pem")), "do not match"),
    ];
    for (error, words) in cases {
        assert!(error.detail.contains(words) && !error.detail.contains("hush"), "{error}");
    }
}
