//! Resolves the addresses to listen on. Beyond loopback they need TLS, unless the configuration
//! says otherwise.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

use kimberlite_wire::{DEFAULT_PORT, Error, ErrorReason};

use super::ServerConfig;
use super::problems::Problems;

/// The default port for admin addresses.
const ADMIN_PORT: u16 = 9432;

/// A resolved address of the configuration.
pub(crate) struct Endpoint {
    pub(crate) option: &'static str,
    pub(crate) text: String,
    /// The first one must be bindable; of the others as many as possible are bound.
    pub(crate) addresses: Vec<SocketAddr>,
}

impl Endpoint {
    /// An address that was bound before, with its actual port.
    pub(crate) fn bound(option: &'static str, address: SocketAddr) -> Endpoint {
        Endpoint { option, text: address.to_string(), addresses: vec![address] }
    }

    fn is_exposed(&self) -> bool {
        self.addresses.iter().any(|at| !at.ip().to_canonical().is_loopback())
    }
}

/// Resolves every address and reports unsafe ones. Each problem names the address and what to do.
pub(crate) fn resolve(config: &ServerConfig, problems: &mut Problems) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for text in &config.listen {
        let resolved = endpoint("listen", text, DEFAULT_PORT).and_then(|endpoint| {
            if endpoint.is_exposed() && !config.insecure_listen {
                check_safe(config, text)?;
            }
            Ok(endpoint)
        });
        endpoints.extend(problems.note(resolved));
    }
    endpoints
}

/// Does the same for the admin port, which has no TLS.
pub(crate) fn resolve_admin(config: &ServerConfig, problems: &mut Problems) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for text in &config.admin.listen {
        let resolved = endpoint("admin.listen", text, ADMIN_PORT);
        let Some(endpoint) = problems.note(resolved) else { continue };
        if endpoint.is_exposed() && !config.admin.exposed {
            problems.add(format!(
                "admin.listen {text:?} is reachable from other machines, but the admin port has \
                 neither encryption nor authentication; listen on localhost, or set \
                 exposed = true in [admin] (--admin-exposed)"
            ));
        }
        endpoints.push(endpoint);
    }
    endpoints
}

/// Beyond loopback every connection needs TLS; tokens are needed everywhere.
fn check_safe(config: &ServerConfig, text: &str) -> Result<(), Error> {
    let problem = if config.tls.is_none() {
        "there is no [tls]"
    } else if config.allow_plaintext {
        "allow_plaintext is true"
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!(
        "listen {text:?} is reachable from other machines, but {problem}, so anybody on the \
         network could read tokens and data; configure TLS, listen on localhost, or set \
         insecure_listen = true (--insecure-listen)"
    ))
    .with_reason(ErrorReason::InsecureListener))
}

fn endpoint(option: &'static str, text: &str, default_port: u16) -> Result<Endpoint, Error> {
    let shown = kimberlite_wire::secrets::mask(text.rsplit('@').next().unwrap_or(text));
    let wrong = |why: &str| Error::invalid(format!("{option} {shown:?}: {why}"));
    let why = "it must be host:port or host, with a port from 0 to 65535";
    let (host, port) = split(text, default_port).ok_or_else(|| wrong(why))?;
    let addresses = if host.eq_ignore_ascii_case("localhost") {
        // Not resolved by the system: the name must always mean both loopback addresses.
        vec![
            SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            SocketAddr::from((Ipv6Addr::LOCALHOST, port)),
        ]
    } else if let Ok(ip) = host.parse::<IpAddr>() {
        vec![SocketAddr::from((ip, port))]
    } else {
        (host, port).to_socket_addrs().map_err(|e| wrong(&e.to_string()))?.collect()
    };
    if addresses.is_empty() {
        return Err(wrong("the name does not resolve to any address"));
    }
    Ok(Endpoint { option, text: text.to_string(), addresses })
}

/// Splits `host`, `host:port`, `[v6]` and `[v6]:port`.
fn split(text: &str, default_port: u16) -> Option<(&str, u16)> {
    let (host, port) = if let Some(rest) = text.strip_prefix('[') {
        let (host, port) = rest.split_once(']')?;
        (host, if port.is_empty() { None } else { Some(port.strip_prefix(':')?) })
    } else {
        match text.rsplit_once(':') {
            Some((host, _)) if host.contains(':') => (text, None),
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        }
    };
    let port = port.map_or(Some(default_port), |port| port.parse().ok())?;
    (!host.is_empty()).then_some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{AdminConfig, TlsConfig};

    /// Addresses are parsed with and without a port, as names and as both kinds of numbers.
    #[test]
    fn splits_addresses() {
        let cases = [
            ("localhost", Some(("localhost", 5432))),
            ("localhost:0", Some(("localhost", 0))),
            ("127.0.0.1:99", Some(("127.0.0.1", 99))),
            ("[::1]", Some(("::1", 5432))),
            ("[::1]:7", Some(("::1", 7))),
            ("::1", Some(("::1", 5432))),
            ("[::1", None),
            ("[::1]7", None),
            (":80", None),
            ("", None),
            ("a:port", None),
            ("a:65536", None),
        ];
        for (text, wanted) in cases {
            assert_eq!(split(text, DEFAULT_PORT), wanted, "{text:?}");
        }
        assert_eq!(endpoint("listen", "localhost:1", 1).map(|e| e.addresses.len()).unwrap(), 2);
    }

    /// Nothing listens beyond loopback without TLS unless the configuration allows it explicitly.
    #[test]
    fn refuses_unsafe_addresses() {
        let mut config =
            ServerConfig { listen: vec!["0.0.0.0:0".to_string()], ..ServerConfig::default() };
        let refused = |config: &ServerConfig| {
            let mut problems = Problems::default();
            resolve(config, &mut problems);
            resolve_admin(config, &mut problems);
            problems.into_result().err().map(|e| e.detail)
        };
        assert!(refused(&config).unwrap().contains("insecure_listen = true"));
        config.tls = Some(TlsConfig::default());
        assert_eq!(refused(&config), None);
        config.allow_plaintext = true;
        assert!(refused(&config).unwrap().contains("allow_plaintext"));
        config.insecure_listen = true;
        assert_eq!(refused(&config), None);
        for text in ["127.0.0.1:0", "[::1]:0", "localhost:0", "127.8.8.8:0"] {
            let loopback =
                ServerConfig { listen: vec![text.to_string()], ..ServerConfig::default() };
            assert_eq!(refused(&loopback), None, "{text}");
        }
        let listen = vec!["0.0.0.0:0".to_string(), "127.0.0.1:0".to_string()];
        let mut admin = ServerConfig { admin: AdminConfig { listen, exposed: false }, ..config };
        let detail = refused(&admin).unwrap();
        assert!(detail.contains("admin.listen \"0.0.0.0:0\" is reachable"), "{detail}");
        admin.admin.exposed = true;
        assert_eq!(refused(&admin), None);
    }
}
