//! Loads TLS certificates, keys and the CA certificates for clients.

use std::path::Path;
use std::sync::Arc;

use kimberlite_wire::{Error, pem};
use rustls::crypto::ring;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig as Rustls};

use super::TlsConfig;
use super::validity::CertificateValidity;

/// The option for the certificate chain that clients verify.
pub(crate) const CHAIN_OPTION: &str = "tls.certificate_file";

/// The settings that TLS connections use.
pub(crate) struct TlsSettings {
    pub(crate) rustls: Arc<Rustls>,
    pub(crate) validities: Vec<CertificateValidity>,
}

/// Reads the files. INVALID_ARGUMENT names the file and the problem, never its content.
pub(crate) fn load(config: &TlsConfig) -> Result<TlsSettings, Error> {
    let chain = read(CHAIN_OPTION, &config.certificate_file, pem::certificates)?;
    let key = read("tls.key_file", &config.key_file, pem::private_key)?;
    let provider = Arc::new(ring::default_provider());
    let mut validities =
        Vec::from_iter(CertificateValidity::of(CHAIN_OPTION, &config.certificate_file, &chain));
    let builder = Rustls::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| Error::invalid(format!("tls: {e}")))?;
    let builder = match &config.client_ca_file {
        None => builder.with_no_client_auth(),
        Some(path) => {
            const OPTION: &str = "tls.client_ca_file";
            let mut roots = RootCertStore::empty();
            let authorities = read(OPTION, path, pem::certificates)?;
            validities.extend(CertificateValidity::of(OPTION, path, &authorities));
            for certificate in authorities {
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
    Ok(TlsSettings { rustls: Arc::new(rustls), validities })
}

pub(super) fn read<T>(
    option: &str,
    path: &Path,
    parse: fn(&[u8]) -> Result<T, String>,
) -> Result<T, Error> {
    let file = std::fs::read(path).map_err(|e| unusable(option, path, &e))?;
    parse(&file).map_err(|e| unusable(option, path, &e))
}

fn unusable(option: &str, path: &Path, why: &dyn std::fmt::Display) -> Error {
    Error::invalid(format!("{option} {}: {why}", path.display()))
}
