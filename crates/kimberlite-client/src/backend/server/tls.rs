//! TLS: which servers a client trusts, and its own certificate.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use kimberlite_crypto::{MAX_PEM_BYTES, read_small_file, shown_path};
use kimberlite_wire::{ClientOptions, Error, ErrorCode, pem};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;

use crate::process::PerProcess;
use crate::sync::lock;

/// The system's certificate authorities. Reading them takes many milliseconds, so it happens once.
static SYSTEM_ROOTS: PerProcess<OnceLock<Result<Arc<RootCertStore>, Error>>> = PerProcess::new();

/// What a client needs to speak TLS.
pub(super) struct TlsSetup {
    connector: Mutex<TlsConnector>,
    options: ClientOptions,
    /// Whether the next dial rereads the files.
    is_stale: AtomicBool,
    /// The name to expect instead of the address's host.
    server_name: Option<ServerName<'static>>,
}

impl TlsSetup {
    /// Reads the files that the options name. INVALID_ARGUMENT names the option that is wrong;
    /// CONNECTION_FAILED means that the system has no certificate authorities.
    pub(super) fn new(options: &ClientOptions) -> Result<TlsSetup, Error> {
        let connector = Mutex::new(load(options)?);
        let mut options = options.clone();
        // A later change of the working directory must not change whom the client trusts.
        for path in files(&mut options) {
            if let Some(absolute) =
                std::path::absolute(&*path).ok().as_deref().and_then(Path::to_str)
            {
                *path = absolute.to_string();
            }
        }
        let server_name = match options.tls_server_name.as_str() {
            "" => None,
            name => Some(server_name(name).map_err(|e| {
                Error::invalid(format!("tls_server_name {name:?} is not a valid server name: {e}"))
            })?),
        };
        Ok(TlsSetup { connector, options, is_stale: AtomicBool::new(false), server_name })
    }

    /// The connector for a new connection. If stale files cannot be reloaded, for example because
    /// they are being replaced, their previous contents stay in use.
    pub(super) async fn connector(&self) -> TlsConnector {
        if self.is_stale.swap(false, Ordering::Relaxed) {
            let options = self.options.clone();
            if let Ok(Some(connector)) = tokio::task::spawn_blocking(|| reload(options)).await {
                *lock(&self.connector) = connector;
            }
        }
        lock(&self.connector).clone()
    }

    pub(super) fn handshake_failed(&self) {
        self.is_stale.store(true, Ordering::Relaxed);
    }

    /// In TLS 1.3, a server rejects a client certificate after the client has completed its
    /// handshake, so the rejection may look like any other lost connection.
    pub(super) fn connection_lost(&self) {
        if !self.options.tls_client_cert_file.is_empty() {
            self.handshake_failed();
        }
    }

    /// The name that the certificate of the server at `host` must carry.
    pub(super) fn name_for(&self, host: &str) -> Result<ServerName<'static>, Error> {
        match &self.server_name {
            Some(name) => Ok(name.clone()),
            None => server_name(host).map_err(|e| {
                let detail = format!("{host} is not a valid TLS server name: {e}");
                Error::new(ErrorCode::ConnectionFailed, detail)
            }),
        }
    }
}

fn load(options: &ClientOptions) -> Result<TlsConnector, Error> {
    let roots = match options.tls_ca_file.as_str() {
        "" => SYSTEM_ROOTS.get_or_init(system_roots).clone()?,
        path => Arc::new(roots_of_file(path)?),
    };
    #[expect(deprecated, reason = "aws-lc, the alternative, is larger and harder to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| Error::new(ErrorCode::Internal, format!("TLS cannot be set up: {e}")))?
        .with_root_certificates(roots);
    let config = match (&*options.tls_client_cert_file, &*options.tls_client_key_file) {
        ("", "") => builder.with_no_client_auth(),
        (cert, key) => {
            let chain = read("tls_client_cert_file", cert, pem::certificates)?;
            let key = read("tls_client_key_file", key, pem::private_key)?;
            builder.with_client_auth_cert(chain, key).map_err(|e| {
                let what = "tls_client_cert_file and tls_client_key_file do not match";
                Error::invalid(format!("{what}: {e}"))
            })?
        }
    };
    Ok(TlsConnector::from(Arc::new(config)))
}

fn reload(mut options: ClientOptions) -> Option<TlsConnector> {
    // Reading a pipe a second time could block forever.
    if !files(&mut options).all(|path| Path::new(path).is_file()) {
        return None;
    }
    load(&options).inspect_err(|error| tracing::debug!(%error, "cannot reload the TLS files")).ok()
}

/// The file options that are set.
fn files(options: &mut ClientOptions) -> impl Iterator<Item = &mut String> {
    let ClientOptions { tls_ca_file, tls_client_cert_file, tls_client_key_file, .. } = options;
    [tls_ca_file, tls_client_cert_file, tls_client_key_file]
        .into_iter()
        .filter(|path| !path.is_empty())
}

fn server_name(name: &str) -> Result<ServerName<'static>, rustls_pki_types::InvalidDnsNameError> {
    ServerName::try_from(name.to_string())
}

fn read<T>(option: &str, path: &str, parse: fn(&[u8]) -> Result<T, String>) -> Result<T, Error> {
    let file =
        read_small_file(path.as_ref(), MAX_PEM_BYTES).map_err(|e| bad_file(option, path, &e))?;
    parse(&file).map_err(|e| bad_file(option, path, &e))
}

fn roots_of_file(path: &str) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for certificate in read("tls_ca_file", path, pem::certificates)? {
        roots.add(certificate).map_err(|e| bad_file("tls_ca_file", path, &e))?;
    }
    Ok(roots)
}

fn system_roots() -> Result<Arc<RootCertStore>, Error> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (_, unusable) = roots.add_parsable_certificates(found.certs);
    if unusable > 0 {
        tracing::debug!(unusable, "some of the system's certificate authorities are unusable");
    }
    if roots.is_empty() {
        let causes: Vec<String> = found.errors.iter().map(ToString::to_string).collect();
        let detail = format!(
            "the system has no certificate authorities ({}); set tls_ca_file, or write \
             tcp://host:port if the server has no TLS",
            causes.join("; ")
        );
        return Err(Error::new(ErrorCode::ConnectionFailed, detail));
    }
    Ok(Arc::new(roots))
}

fn bad_file(option: &str, path: &str, why: &dyn std::fmt::Display) -> Error {
    let path = shown_path(path.as_ref());
    Error::invalid(format!("{option} {path:?} cannot be used: {why}"))
}
