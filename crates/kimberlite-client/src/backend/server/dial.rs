//! Opens a transport to a server: TCP, and TLS if the address asks for it.

use std::io;

use kimberlite_wire::Error;
use rustls::{AlertDescription, ClientConnection};
use tokio::net::TcpStream;

use super::foreign_server::{POSTGRES, is_postgres};
use super::tcp::{failed, open_tcp};
use super::tls::TlsSetup;
use crate::address::ServerAddress;

/// An open transport.
pub(super) struct Transport {
    pub(super) tcp: TcpStream,
    pub(super) tls: Option<ClientConnection>,
}

/// Opens a transport. CONNECTION_FAILED names the cause. The session limits the time.
pub(super) async fn dial(
    address: &ServerAddress,
    tls: Option<&TlsSetup>,
) -> Result<Transport, Error> {
    let tcp = open_tcp(address).await?;
    // Small frames must not wait until earlier ones are acknowledged.
    if let Err(e) = tcp.set_nodelay(true) {
        tracing::debug!(%address, error = %e, "TCP_NODELAY could not be set");
    }
    let Some(tls) = tls else {
        return Ok(Transport { tcp, tls: None });
    };
    let name = tls.name_for(&address.host)?;
    let handshake = tls.connector().await.connect(name, tcp).await;
    let (tcp, connection) = match handshake.inspect_err(|_| tls.handshake_failed()) {
        Ok(stream) => stream.into_inner(),
        Err(e) if is_disconnect(&e) && is_postgres(address).await => {
            return Err(failed(POSTGRES.to_string()));
        }
        Err(e) => return Err(tls_failed(&e)),
    };
    Ok(Transport { tcp, tls: Some(connection) })
}

/// Whether the other side closed the connection without a message.
fn is_disconnect(e: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, UnexpectedEof};
    // Windows reports a reset that answers this side's own bytes as an abort.
    matches!(e.kind(), UnexpectedEof | ConnectionReset)
        || (cfg!(windows) && e.kind() == ConnectionAborted)
}

/// CONNECTION_FAILED: why the TLS handshake failed, and what to do.
fn tls_failed(e: &io::Error) -> Error {
    let inner = e.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    let advice = match inner {
        Some(rustls::Error::InvalidCertificate(_))
            if e.to_string().contains("CaUsedAsEndEntity") =>
        {
            "; the server uses a CA certificate; give it a server certificate with \
             basicConstraints=CA:FALSE"
        }
        Some(rustls::Error::InvalidCertificate(_)) => {
            " (tls_ca_file names the authorities to trust, tls_server_name the name to expect)"
        }
        // A server that speaks TLS never answers the first message with one of these.
        Some(
            rustls::Error::AlertReceived(AlertDescription::UnexpectedMessage)
            | rustls::Error::InvalidMessage(_),
        ) => {
            "; the server does not speak TLS at this address: configure a certificate on the \
             server, or write tcp://host:port to connect without encryption"
        }
        Some(rustls::Error::AlertReceived(_)) => {
            " (the server refused; it may require a client certificate)"
        }
        None if is_disconnect(e) => {
            " (the server closed the connection; if it has no TLS, write tcp://host:port)"
        }
        _ => "",
    };
    failed(format!("TLS failed: {e}{advice}"))
}
