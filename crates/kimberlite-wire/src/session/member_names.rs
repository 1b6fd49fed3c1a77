//! Which of the addresses that a server names may be dialled, and how. Hello carries the token, so
//! a named address is never less safe than the one that named it.

use std::net::IpAddr;

/// The longest name of a host, with a port.
const MAX_NAME_BYTES: usize = 253 + ":65535".len();

/// An address in its parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint<'a> {
    is_tls: bool,
    /// `host:port`.
    name: &'a str,
}

impl<'a> Endpoint<'a> {
    pub(super) fn of(address: &'a str) -> Endpoint<'a> {
        match address.split_once("://") {
            Some((scheme, name)) => Endpoint { is_tls: scheme.eq_ignore_ascii_case("tls"), name },
            None => Endpoint { is_tls: false, name: address },
        }
    }

    /// The address that the server at `self` means by `address`: with TLS if either has it.
    pub(super) fn resolve<'b>(self, address: &'b str) -> Endpoint<'b> {
        let named = Endpoint::of(address);
        Endpoint { is_tls: named.is_tls || self.is_tls, ..named }
    }

    /// Whether this address reaches `wanted`, at least as safely.
    pub(super) fn serves_for(self, wanted: Endpoint<'_>) -> bool {
        self.name.eq_ignore_ascii_case(wanted.name) && (self.is_tls || !wanted.is_tls)
    }

    /// Why an address that `named_by` named must not be dialled, if so.
    pub(super) fn objection(self, named_by: Endpoint<'_>) -> Option<&'static str> {
        // Anything else could change the meaning of a WebSocket's URL.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]%".contains(&byte);
        if !(1..=MAX_NAME_BYTES).contains(&self.name.len()) || !self.name.bytes().all(is_plain) {
            return Some("it is not host:port");
        }
        match (self.is_tls, named_by.is_local(), self.is_local()) {
            (false, true, false) => Some("the token would leave this machine without TLS"),
            (false, false, true) => Some("the token would go to another program on this machine"),
            _ => None,
        }
    }

    /// Whether it names this machine, whichever that is.
    fn is_local(self) -> bool {
        let host = match self.name.strip_prefix('[') {
            Some(rest) => rest.split([']', '%']).next(),
            None => self.name.split(':').next(),
        };
        let host = host.unwrap_or_default().trim_end_matches('.');
        match host.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
            Ok(ip) => ip.is_loopback() || ip.is_unspecified(),
            Err(_) => host.eq_ignore_ascii_case("localhost"),
        }
    }
}

impl std::fmt::Display for Endpoint<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", if self.is_tls { "tls://" } else { "" }, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A named address keeps or gains TLS. Without TLS the token neither leaves this machine nor
    /// goes to a port on it.
    #[test]
    fn named_addresses_are_as_safe() {
        let long = format!("{}:1", "a".repeat(300));
        for (named_by, name, expected) in [
            ("db1:1", "db2:1", Some("db2:1")),
            ("db1:1", "tls://db2:1", Some("tls://db2:1")),
            ("tls://db1:1", "db2:1", Some("tls://db2:1")),
            ("tls://db1:1", "tcp://db2:1", Some("tls://db2:1")),
            ("tls://db1:1", "ws://db2:1", Some("tls://db2:1")),
            ("tls://localhost:1", "db2:1", Some("tls://db2:1")),
            ("localhost:1", "127.0.0.2:1", Some("127.0.0.2:1")),
            ("127.0.0.1:1", "[::1]:2", Some("[::1]:2")),
            ("localhost:1", "db2:1", None),
            ("[::1]:1", "10.0.0.2:1", None),
            ("db1:1", "LOCALHOST.:1", None),
            ("db1:1", "0.0.0.0:1", None),
            ("db1:1", "[::ffff:127.0.0.1]:1", None),
            ("db1:1", "db2:1/path", None),
            ("db1:1", "db2@db3:1", None),
            ("db1:1", "tls://", None),
            ("db1:1", &long, None),
        ] {
            let named_by = Endpoint::of(named_by);
            let named = named_by.resolve(name);
            let dialled = named.objection(named_by).is_none().then(|| named.to_string());
            assert_eq!(dialled.as_deref(), expected, "{name} named by {named_by}");
        }
    }
}
