//! Loads TLS certificates, keys and the CA certificates for clients.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::{Error, pem};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, RootCertStore, ServerConfig as Rustls};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::TlsConfig;

/// Certificates that expire this soon cause a warning.
const WARN_BEFORE: Duration = Duration::from_secs(14 * 86_400);
/// Later than any certificate expires.
const FAR_FUTURE: Duration = Duration::from_secs(1 << 40);

/// The settings that TLS connections use.
pub(crate) struct TlsSettings {
    pub(crate) rustls: Arc<Rustls>,
    /// When the server's certificate expires, in seconds since the Unix epoch.
    pub(crate) valid_until: Option<u64>,
}

/// Reads the files. INVALID_ARGUMENT names the file and the problem, never its content.
pub(crate) fn load(config: &TlsConfig) -> Result<TlsSettings, Error> {
    let chain = read("tls.certificate_file", &config.certificate_file, pem::certificates)?;
    let key = read("tls.key_file", &config.key_file, pem::private_key)?;
    let provider = Arc::new(ring::default_provider());
    let valid_until = note_validity(&chain, &config.certificate_file);
    let builder = Rustls::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| Error::invalid(format!("tls: {e}")))?;
    let builder = match &config.client_ca_file {
        None => builder.with_no_client_auth(),
        Some(path) => {
            const OPTION: &str = "tls.client_ca_file";
            let mut roots = RootCertStore::empty();
            for certificate in read(OPTION, path, pem::certificates)? {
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
    Ok(TlsSettings { rustls: Arc::new(rustls), valid_until })
}

/// Warns of a certificate that is not valid or expires soon, and returns when it does.
pub(super) fn note_validity(chain: &[CertificateDer<'static>], file: &Path) -> Option<u64> {
    let (provider, now, file) =
        (Arc::new(ring::default_provider()), UnixTime::now(), file.display());
    let valid_until = valid_until(chain, &provider);
    let days_left = valid_until.map(|end| end.saturating_sub(now.as_secs()) / 86_400);
    if let Some(problem) = validity_problem(chain, &provider, now) {
        // Only a warning: clients may choose to accept it, and the clock may be wrong.
        tracing::warn!(%file, "the server's certificate {problem}; clients will refuse it");
    } else if let Some(days) = days_left.filter(|days| *days < WARN_BEFORE.as_secs() / 86_400) {
        tracing::warn!(%file, days, "the server's certificate expires soon");
    }
    valid_until
}

/// When the server's certificate expires, in seconds since the Unix epoch.
fn valid_until(chain: &[CertificateDer<'static>], provider: &Arc<CryptoProvider>) -> Option<u64> {
    match verify_at(chain, provider, UnixTime::since_unix_epoch(FAR_FUTURE))? {
        CertificateError::ExpiredContext { not_after, .. } => Some(not_after.as_secs()),
        _ => None,
    }
}

/// The problem with the certificate's validity period, if any.
fn validity_problem(
    chain: &[CertificateDer<'static>],
    provider: &Arc<CryptoProvider>,
    now: UnixTime,
) -> Option<&'static str> {
    match verify_at(chain, provider, now)? {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => Some("has expired"),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            Some("is not valid yet")
        }
        _ => None,
    }
}

/// The error that a client would report for the certificate at a given time, if any. Verifiers
/// check the time before the issuer, so any CA will do here.
fn verify_at(
    chain: &[CertificateDer<'static>],
    provider: &Arc<CryptoProvider>,
    now: UnixTime,
) -> Option<CertificateError> {
    let (first, rest) = chain.split_first()?;
    let mut roots = RootCertStore::empty();
    roots.add(chain.last()?.clone()).ok()?;
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let name = ServerName::try_from("localhost").ok()?;
    match verifier.build().ok()?.verify_server_cert(first, rest, &name, &[], now) {
        Err(rustls::Error::InvalidCertificate(error)) => Some(error),
        _ => None,
    }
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

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// The validity period is checked for self-signed certificates and for signed ones with and
    /// without their issuer.
    #[test]
    fn invalid_periods_are_detected() {
        let provider = Arc::new(ring::default_provider());
        let mut params = CertificateParams::new(vec!["db.example".to_string()]).unwrap();
        params.not_before = date_time_ymd(2010, 1, 1);
        params.not_after = date_time_ymd(2020, 1, 1);
        let key = KeyPair::generate().unwrap();
        let own = params.self_signed(&key).unwrap().der().clone();
        let issuer_key = KeyPair::generate().unwrap();
        let issuer_params = CertificateParams::new(vec!["ca.example".to_string()]).unwrap();
        let authority = issuer_params.self_signed(&issuer_key).unwrap().der().clone();
        let issuer = Issuer::new(issuer_params, issuer_key);
        let signed = params.signed_by(&key, &issuer).unwrap().der().clone();
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        for chain in [vec![own], vec![signed.clone(), authority], vec![signed]] {
            let problem = |seconds| validity_problem(&chain, &provider, at(seconds));
            assert_eq!(problem(1_000_000_000), Some("is not valid yet"));
            assert_eq!(problem(1_400_000_000), None);
            assert_eq!(problem(1_700_000_000), Some("has expired"));
            assert_eq!(valid_until(&chain, &provider), Some(1_577_836_800));
        }
    }
}
