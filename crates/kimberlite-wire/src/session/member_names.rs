//! Which of the addresses that a server names may be dialled, and how. Hello carries the token, so
//! a named address is never less safe than the one that named it.

use crate::endpoint::Endpoint;

/// The longest name of a host, with a port.
const MAX_NAME_BYTES: usize = 253 + ":65535".len();

/// Whether the `known` address reaches the member that the server at `named_by` calls `address`.
/// A known `tcp://` address is the user's choice, and stands for a name without a scheme.
pub(super) fn serves_for(known: Endpoint<'_>, address: &str, named_by: Endpoint<'_>) -> bool {
    let needs_tls = named_by.is_tls || Endpoint::states_tls(address);
    known.name.eq_ignore_ascii_case(Endpoint::of(address).name) && (known.is_tls || !needs_tls)
}

/// How to dial a new `address` that the server at `named_by` names, or why it must not be dialled.
/// It uses TLS if either of them does.
pub(super) fn resolve<'a>(
    address: &'a str,
    named_by: Endpoint<'_>,
) -> Result<Endpoint<'a>, &'static str> {
    let mut named = Endpoint::of(address);
    named.is_tls |= named_by.is_tls;
    // Anything else could change the meaning of a WebSocket's URL.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]%".contains(&byte);
    if !(1..=MAX_NAME_BYTES).contains(&named.name.len()) || !named.name.bytes().all(is_plain) {
        return Err("it is not host:port");
    }
    match (named.is_tls, named_by.is_loopback(), named.is_loopback()) {
        (false, true, false) => Err("the token would leave this machine without TLS"),
        (false, false, true) => Err("the token would go to another program on this machine"),
        _ => Ok(named),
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
            ("db1:1", "db2:1", Some("tls://db2:1")),
            ("db1:1", "tcp://db2:1", Some("tls://db2:1")),
            ("db1:1", "localhost:1", Some("tls://localhost:1")),
            ("tcp://db1:1", "db2:1", Some("tls://db2:1")),
            ("tcp://db1:1", "tcp://db2:1", Some("tcp://db2:1")),
            ("tcp://db1:1", "tls://db2:1", Some("tls://db2:1")),
            ("tls://db1:1", "db2:1", Some("tls://db2:1")),
            ("tls://db1:1", "tcp://db2:1", Some("tls://db2:1")),
            ("tls://db1:1", "ws://db2:1", Some("tls://db2:1")),
            ("tls://localhost:1", "db2:1", Some("tls://db2:1")),
            ("localhost:1", "127.0.0.2:1", Some("127.0.0.2:1")),
            ("127.0.0.1:1", "[::1]:2", Some("[::1]:2")),
            ("localhost:1", "db2:1", Some("tls://db2:1")),
            ("localhost:1", "tcp://db2:1", None),
            ("[::1]:1", "tcp://10.0.0.2:1", None),
            ("tcp://db1:1", "LOCALHOST.:1", None),
            ("tcp://db1:1", "0.0.0.0:1", None),
            ("tcp://db1:1", "[::ffff:127.0.0.1]:1", None),
            ("db1:1", "db2:1/path", None),
            ("db1:1", "db2@db3:1", None),
            ("db1:1", "tls://", None),
            ("db1:1", &long, None),
        ] {
            let dialled = resolve(name, Endpoint::of(named_by)).ok().map(|it| it.to_string());
            assert_eq!(dialled.as_deref(), expected, "{name} named by {named_by}");
        }
    }

    /// A configured `tcp://` address is used for a member unless that would be a downgrade.
    #[test]
    fn known_addresses_never_downgrade() {
        for (known, name, named_by, expected) in [
            ("tcp://db2:1", "db2:1", "tcp://db1:1", true),
            ("tcp://db2:1", "tcp://DB2:1", "localhost:1", true),
            ("tcp://db2:1", "tls://db2:1", "tcp://db1:1", false),
            ("tcp://db2:1", "tcp://db2:1", "db1:1", false),
            ("tls://db2:1", "tcp://db2:1", "tcp://db1:1", true),
            ("tls://db2:2", "db2:1", "db1:1", false),
        ] {
            let serves = serves_for(Endpoint::of(known), name, Endpoint::of(named_by));
            assert_eq!(serves, expected, "{known} for {name} named by {named_by}");
        }
    }
}
