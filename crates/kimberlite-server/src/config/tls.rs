//! Loads TLS certificates, keys and the CA certificates for clients.

use std::path::Path;
use std::sync::Arc;

use kimberlite_crypto::{MAX_PEM_BYTES, read_small_file, shown_path};
use kimberlite_wire::block::content_hash;
use kimberlite_wire::{Error, pem};
use rustls::crypto::ring;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig as Rustls};
use rustls_pki_types::CertificateDer;

use super::TlsConfig;
use super::validity::{CertificateState, CertificateValidity};

/// The option for the certificate chain that clients verify.
const CHAIN_OPTION: &str = "tls.certificate_file";

/// The settings that TLS connections use.
pub(crate) struct TlsSettings {
    pub(crate) rustls: Arc<Rustls>,
    pub(crate) files: Vec<CertificateFile>,
}

impl TlsSettings {
    /// Why clients reject the certificate chain now, if they do.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        let chain = self.files.iter().find(|file| file.option == CHAIN_OPTION)?;
        match chain.validity.as_ref()?.state() {
            CertificateState::Expired => Some("a certificate in tls.certificate_file has expired"),
            CertificateState::NotYetValid => {
                Some("a certificate in tls.certificate_file is not valid yet")
            }
            CertificateState::Valid | CertificateState::ExpiresSoon => None,
        }
    }
}

/// Describes a file of certificates as it was loaded.
#[derive(Clone, Debug)]
pub(crate) struct CertificateFile {
    pub(crate) option: &'static str,
    /// The SHA-256 of each certificate, in hexadecimal.
    pub(crate) fingerprints: Vec<String>,
    pub(crate) validity: Option<CertificateValidity>,
}

impl CertificateFile {
    pub(super) fn of(option: &'static str, path: &Path, chain: &[CertificateDer<'static>]) -> Self {
        let fingerprints = chain.iter().map(|der| fingerprint(der)).collect();
        Self { option, fingerprints, validity: CertificateValidity::of(option, path, chain) }
    }
}

/// Reads certificates, and adds their description to `files`.
pub(super) fn read_certificates(
    option: &'static str,
    path: &Path,
    files: &mut Vec<CertificateFile>,
) -> Result<Vec<CertificateDer<'static>>, Error> {
    let certificates = read(option, path, pem::certificates)?;
    files.push(CertificateFile::of(option, path, &certificates));
    Ok(certificates)
}

pub(crate) fn fingerprint(bytes: &[u8]) -> String {
    content_hash(bytes).map(|byte| format!("{byte:02x}")).concat()
}

/// Reads the files. INVALID_ARGUMENT names the file and the problem, never its content.
pub(crate) fn load(config: &TlsConfig) -> Result<TlsSettings, Error> {
    let mut files = Vec::new();
    let chain = read_certificates(CHAIN_OPTION, &config.certificate_file, &mut files)?;
    let key = read("tls.key_file", &config.key_file, pem::private_key)?;
    #[expect(deprecated, reason = "aws-lc, the alternative, is larger and harder to build")]
    let provider = Arc::new(ring::default_provider());
    let builder = Rustls::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| Error::invalid(format!("tls: {e}")))?;
    let builder = match &config.client_ca_file {
        None => builder.with_no_client_auth(),
        Some(path) => {
            const OPTION: &str = "tls.client_ca_file";
            let mut roots = RootCertStore::empty();
            for certificate in read_certificates(OPTION, path, &mut files)? {
                roots.add(certificate).map_err(|e| unusable(OPTION, path, &e))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                .build()
                .map_err(|e| unusable(OPTION, path, &e))?;
            builder.with_client_cert_verifier(verifier)
        }
    };
    let rustls = builder.with_single_cert(chain, key).map_err(|e| {
        Error::invalid(format!("tls.certificate_file and tls.key_file do not match: {e}"))
    })?;
    Ok(TlsSettings { rustls: Arc::new(rustls), files })
}

pub(super) fn read<T>(
    option: &str,
    path: &Path,
    parse: fn(&[u8]) -> Result<T, String>,
) -> Result<T, Error> {
    let file = read_small_file(path, MAX_PEM_BYTES).map_err(|e| unusable(option, path, &e))?;
    parse(&file).map_err(|e| unusable(option, path, &e))
}

fn unusable(option: &str, path: &Path, why: &dyn std::fmt::Display) -> Error {
    Error::invalid(format!("{option} {}: {why}", shown_path(path)))
}
