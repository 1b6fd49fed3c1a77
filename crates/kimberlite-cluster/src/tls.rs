//! The real network: TCP with TLS, in which both sides show a certificate of the cluster's CA.

use std::io;
use std::sync::{Arc, Mutex, Weak, mpsc};
use std::time::Duration;

use kimberlite_engine::BoxFuture;
use kimberlite_wire::Error;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::ring;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::environment::{Connection, Environment, lock};
use crate::options::check_address;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Beyond this many handshakes, all that are under way are given up for the newest.
const MAX_HANDSHAKES: usize = 256;
/// The pause after a failed accept, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A member's certificate, and whom it trusts.
#[derive(Clone, Debug)]
pub struct LinkTls {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl LinkTls {
    /// INVALID_ARGUMENT if the key is not the certificate's, or if a member that trusts `authority`
    /// would refuse the certificate: as that of a client, or of a server at `address`.
    pub fn new(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authority: Vec<CertificateDer<'static>>,
        address: &str,
    ) -> Result<LinkTls, Error> {
        #[expect(deprecated, reason = "aws-lc, the alternative, is larger and harder to build")]
        let provider = Arc::new(ring::default_provider());
        let mut roots = RootCertStore::empty();
        let wrong_ca = |e: &dyn std::fmt::Display| Error::invalid(format!("cluster.ca_file: {e}"));
        authority.into_iter().try_for_each(|ca| roots.add(ca)).map_err(|e| wrong_ca(&e))?;
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let clients = clients.build().map_err(|e| wrong_ca(&e))?;
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider.clone());
        let servers = servers.build().map_err(|e| wrong_ca(&e))?;
        let (name, now) = (server_name(address)?, UnixTime::now());
        let checked = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented).and_then(
            |(own, rest)| {
                servers.verify_server_cert(own, rest, &name, &[], now)?;
                clients.verify_client_cert(own, rest, now)
            },
        );
        checked.map_err(|e| {
            Error::invalid(format!(
                "other members would reject cluster.certificate_file: {e}; it must be signed by \
                 cluster.ca_file, name the host of {address}, and allow serverAuth and clientAuth"
            ))
        })?;
        let build = || {
            let server = ServerConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(&[&TLS13])?
                .with_client_cert_verifier(clients)
                .with_single_cert(chain.clone(), key.clone_key())?;
            let mut client = ClientConfig::builder_with_provider(provider)
                .with_protocol_versions(&[&TLS13])?
                .with_webpki_verifier(servers)
                .with_client_auth_cert(chain, key)?;
            // Every connection shows the certificates of the moment.
            client.resumption = Resumption::disabled();
            Ok(LinkTls { server: Arc::new(server), client: Arc::new(client) })
        };
        build().map_err(|e: rustls::Error| {
            Error::invalid(format!(
                "cluster.certificate_file and cluster.key_file do not match: {e}"
            ))
        })
    }
}

fn server_name(address: &str) -> Result<ServerName<'static>, Error> {
    let name = ServerName::try_from(check_address(address)?.to_string());
    name.map_err(|e| Error::invalid(format!("the host of {address}: {e}")))
}

/// Passes work to the thread that writes the log.
pub(crate) type LogSteps = mpsc::Sender<Box<dyn FnOnce() + Send>>;

/// The network and the threads of the operating system.
#[derive(Debug)]
pub(crate) struct SystemEnvironment {
    pub tls: Mutex<LinkTls>,
    /// The member's thread owns it, so that the port is free once that has ended.
    listener: Weak<TcpListener>,
    /// The member's thread owns it too, so that the log's thread ends with that one.
    log_steps: Weak<LogSteps>,
    handshakes: tokio::sync::Mutex<JoinSet<io::Result<Box<dyn Connection>>>>,
}

impl SystemEnvironment {
    pub(crate) fn new(
        listener: Weak<TcpListener>,
        log_steps: Weak<LogSteps>,
        tls: LinkTls,
    ) -> SystemEnvironment {
        SystemEnvironment {
            tls: Mutex::new(tls),
            listener,
            log_steps,
            handshakes: Default::default(),
        }
    }
}

async fn handshake(acceptor: TlsAcceptor, tcp: TcpStream) -> io::Result<Box<dyn Connection>> {
    tcp.set_nodelay(true)?;
    Ok(Box::new(timeout(HANDSHAKE_TIMEOUT, acceptor.accept(tcp)).await??))
}

impl Environment for SystemEnvironment {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let connector = TlsConnector::from(lock(&self.tls).client.clone());
        let address = address.to_string();
        Box::pin(async move {
            let name = server_name(&address).map_err(io::Error::other)?;
            let tcp = TcpStream::connect(&address).await?;
            tcp.set_nodelay(true)?;
            Ok(Box::new(connector.connect(name, tcp).await?) as Box<dyn Connection>)
        })
    }

    fn accept(&self) -> BoxFuture<'_, Option<Box<dyn Connection>>> {
        Box::pin(async {
            let listener = self.listener.upgrade()?;
            let mut handshakes = self.handshakes.lock().await;
            loop {
                tokio::select! {
                    biased;
                    Some(done) = handshakes.join_next() => match done {
                        Ok(Ok(connection)) => return Some(connection),
                        // The member that was refused logs why.
                        Ok(Err(error)) => tracing::debug!(%error, "a link was rejected"),
                        Err(_) => {}
                    },
                    accepted = listener.accept() => match accepted {
                        Ok((tcp, _)) => {
                            if handshakes.len() >= MAX_HANDSHAKES {
                                *handshakes = JoinSet::new();
                            }
                            let acceptor = TlsAcceptor::from(lock(&self.tls).server.clone());
                            handshakes.spawn(handshake(acceptor, tcp));
                        }
                        Err(_) => sleep(ACCEPT_PAUSE).await,
                    },
                }
            }
        })
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }

    fn spawn_log_step(&self, work: Box<dyn FnOnce() + Send>) {
        if let Some(log_steps) = self.log_steps.upgrade() {
            // If the thread has panicked, the work is dropped, which fails the writer.
            let _ = log_steps.send(work);
        }
    }
}
