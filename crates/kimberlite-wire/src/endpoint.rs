//! The rule that decides whether a server's address uses TLS.
//!
//! `tls://` and `tcp://` state it. An address without a scheme uses TLS unless its host is on
//! loopback, because the first message contains the token.

use std::fmt;
use std::net::IpAddr;

/// A server's address and its transport. `Display` writes an address with the same meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint<'a> {
    /// Whether connections use TLS.
    pub is_tls: bool,
    /// `host:port`, or only the host. An IPv6 address is in brackets.
    pub name: &'a str,
}

impl<'a> Endpoint<'a> {
    /// Applies the rule without validating the address. An unknown scheme counts as TLS.
    pub fn of(address: &'a str) -> Endpoint<'a> {
        match address.split_once("://") {
            Some((scheme, name)) => Endpoint { is_tls: !scheme.eq_ignore_ascii_case("tcp"), name },
            None => Endpoint { is_tls: !is_loopback(address), name: address },
        }
    }

    /// Whether the address asks for TLS with a scheme, and not only by default.
    pub fn states_tls(address: &str) -> bool {
        address.contains("://") && Endpoint::of(address).is_tls
    }

    /// Whether the host is the machine that connects to it.
    pub fn is_loopback(self) -> bool {
        is_loopback(self.name)
    }
}

/// Only the text decides. Trusting a resolver would let whoever controls DNS turn TLS off.
fn is_loopback(name: &str) -> bool {
    let host = match name.strip_prefix('[') {
        Some(rest) => rest.split([']', '%']).next(),
        None => name.split(':').next(),
    };
    let host = host.unwrap_or_default().trim_end_matches('.');
    match host.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
        // A connection to the unspecified address goes to loopback.
        Ok(ip) => ip.is_loopback() || ip.is_unspecified(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

impl fmt::Display for Endpoint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match (self.is_tls, self.is_loopback()) {
            (true, _) => "tls://",
            (false, true) => "",
            (false, false) => "tcp://",
        };
        write!(f, "{scheme}{}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only `tcp://` and loopback hosts do without TLS, and the displayed form keeps the meaning.
    #[test]
    fn tls_is_the_default() {
        let plain = "localhost LOCALHOST.:1 127.0.0.1:1 127.9.9.9 [::1]:1 [::ffff:127.0.0.1]:1 \
                     0.0.0.0:1 tcp://db.example:1 TCP://192.0.2.1";
        let secure = "db db.example:1 192.0.2.1:1 10.0.0.1 [2001:db8::1]:1 [fe80::1%eth0] \
                      localhost.example:1 db.localhost 127.0.0.1.example 127.1 tls://localhost \
                      ws://db:1";
        for (addresses, is_tls) in [(plain, false), (secure, true)] {
            for address in addresses.split(' ') {
                let endpoint = Endpoint::of(address);
                assert_eq!(endpoint.is_tls, is_tls, "{address}");
                assert_eq!(Endpoint::of(&endpoint.to_string()), endpoint, "{address}");
            }
        }
    }
}
