//! The validity periods of certificate files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::ring;
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

const WARNING_PERIOD_SECONDS: u64 = 14 * 86_400;
/// Later than any certificate expires.
const FAR_FUTURE_SECONDS: u64 = 1 << 40;

/// The period in which all certificates of a file are valid, in seconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CertificateValidity {
    /// The option that names the file.
    pub(crate) option: &'static str,
    file: PathBuf,
    not_before: u64,
    pub(crate) not_after: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CertificateState {
    NotYetValid,
    Valid,
    ExpiresSoon,
    Expired,
}

impl CertificateValidity {
    /// Skips certificates that rustls cannot parse, such as X.509 v1 roots; `None` if none is left.
    pub(super) fn of(
        option: &'static str,
        file: &Path,
        certificates: &[CertificateDer<'static>],
    ) -> Option<CertificateValidity> {
        let periods = certificates.iter().filter_map(period);
        let (not_before, not_after) = periods.reduce(|a, b| (a.0.max(b.0), a.1.min(b.1)))?;
        Some(CertificateValidity { option, file: file.into(), not_before, not_after })
    }

    pub(crate) fn warning(&self) -> Option<String> {
        let problem = match self.state() {
            CertificateState::Valid => return None,
            CertificateState::NotYetValid => "is not valid yet; check the clock",
            CertificateState::ExpiresSoon => "expires soon; replace it and reload",
            CertificateState::Expired => "has expired; replace it and reload",
        };
        Some(format!("{} {}: a certificate {problem}", self.option, self.file.display()))
    }

    pub(crate) fn state(&self) -> CertificateState {
        match UnixTime::now().as_secs() {
            now if now > self.not_after => CertificateState::Expired,
            now if now < self.not_before => CertificateState::NotYetValid,
            now if self.not_after - now < WARNING_PERIOD_SECONDS => CertificateState::ExpiresSoon,
            _ => CertificateState::Valid,
        }
    }
}

/// The first and last second of a certificate's validity. rustls exposes them only in its errors,
/// and checks them before the issuer, the name and the purpose.
fn period(certificate: &CertificateDer<'static>) -> Option<(u64, u64)> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).ok()?;
    #[expect(deprecated, reason = "aws-lc, the alternative, is larger and harder to build")]
    let provider = Arc::new(ring::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
    let (verifier, name) = (verifier.build().ok()?, ServerName::try_from("localhost").ok()?);
    let error_at = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        match verifier.verify_server_cert(certificate, &[], &name, &[], time) {
            Err(rustls::Error::InvalidCertificate(error)) => Some(error),
            _ => None,
        }
    };
    let not_before = match error_at(0) {
        Some(CertificateError::NotValidYetContext { not_before, .. }) => not_before.as_secs(),
        _ => 0,
    };
    match error_at(FAR_FUTURE_SECONDS)? {
        CertificateError::ExpiredContext { not_after, .. } => {
            Some((not_before, not_after.as_secs()))
        }
        // The period ends before it begins.
        CertificateError::Expired => Some((0, 0)),
        _ => None,
    }
}
