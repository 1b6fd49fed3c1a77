//! Parses the addresses of a configuration: servers, or a database in this process.
//!
//! [`parse`] takes them all and names the one that is wrong. No error or log shows a password.

mod embedded;
mod parameters;
mod text;

use std::net::Ipv6Addr;

pub(crate) use kimberlite_local::{EmbeddedAddress, EmbeddedParameters};
use kimberlite_wire::endpoint::Endpoint;
use kimberlite_wire::secrets::may_be_secret;
use kimberlite_wire::{DEFAULT_PORT, Error, limit};

use self::embedded::parse_embedded;
pub(crate) use self::text::redacted;
use self::text::{invalid, trimmed};

/// Where a client's database is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// Members of one database, in the order of the configuration.
    Servers(Vec<ServerAddress>),
    /// A database in this process.
    Embedded(EmbeddedAddress, EmbeddedParameters),
}

/// A server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerAddress {
    pub(crate) tls: bool,
    /// A host name or an IP address, the latter without the brackets of IPv6.
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl std::fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (open, close) = if self.host.contains(':') { ("[", "]") } else { ("", "") };
        let name = format!("{open}{}{close}:{}", self.host, self.port);
        Endpoint { is_tls: self.tls, name: &name }.fmt(f)
    }
}

/// The form of a server's address, for errors.
const FORMS: &str = "write host:port, tls://host:port, or tcp://host:port for a server without TLS";

/// Parses the addresses of a configuration. INVALID_ARGUMENT names the one that is wrong, and the
/// right form.
pub(crate) fn parse(addresses: &[String]) -> Result<Target, Error> {
    if addresses.is_empty() {
        return Err(Error::invalid("addresses is empty; specify at least one"));
    }
    check_count(addresses.len())?;
    let mut servers = Vec::new();
    for address in addresses {
        match parse_embedded(address)? {
            None => parse_list(address, &mut servers)?,
            Some((database, parameters)) if addresses.len() == 1 => {
                return Ok(Target::Embedded(database, parameters));
            }
            Some(_) => {
                return Err(invalid(address, "is in this process; it must be the only address"));
            }
        }
    }
    check_count(servers.len())?;
    Ok(Target::Servers(servers))
}

/// Whether the text is a valid address of a database in this process.
pub fn is_embedded_address(address: &str) -> bool {
    matches!(parse_embedded(address), Ok(Some(_)))
}

fn check_count(count: usize) -> Result<(), Error> {
    if count as u64 > limit::ADDRESSES {
        return Err(Error::limit("the number of addresses", count as u64, limit::ADDRESSES));
    }
    Ok(())
}

/// Parses one text, which may name several members separated by commas. Those without a scheme take
/// that of the first: whoever writes `tls://a,b` wants TLS for both.
fn parse_list(text: &str, servers: &mut Vec<ServerAddress>) -> Result<(), Error> {
    let whole = trimmed(text);
    // A password may contain commas, so no part of such a text can be shown by itself.
    if whole.contains('@') {
        return parse_server(whole).map(drop);
    }
    let named = whole.split(',').map(str::trim).filter(|part| !part.is_empty());
    let parts: Vec<&str> = named.collect();
    let Some(first) = parts.first() else {
        return Err(invalid(text, &format!("is empty; {FORMS}")));
    };
    let scheme = first.split_once("://").map_or("", |(scheme, _)| scheme);
    for part in &parts {
        if scheme.is_empty() || part.contains("://") {
            servers.push(parse_server(part)?);
        } else {
            servers.push(parse_server(&format!("{scheme}://{part}"))?);
        }
    }
    Ok(())
}

/// Parses `host`, `host:port` and `[v6]:port`, with `tls://`, `tcp://` or no scheme.
pub(crate) fn parse_server(address: &str) -> Result<ServerAddress, Error> {
    let is_known = |scheme: &str| ["tls", "tcp"].iter().any(|it| it.eq_ignore_ascii_case(scheme));
    let rest = match address.split_once("://") {
        None => address,
        Some((scheme, rest)) if is_known(scheme) => rest,
        Some(_) => return Err(invalid(address, &format!("has an unknown scheme; {FORMS}"))),
    };
    if rest.contains('@') {
        let why = "names a user; pass the token as the option auth_token, and";
        return Err(invalid(address, &format!("{why} {FORMS}")));
    }
    // A URL with an empty path ends with a slash.
    let rest = rest.trim_end_matches('/');
    if let Some((scheme, after)) = rest.split_once(':')
        && after.starts_with(['.', '/', '~', '\\'])
    {
        let why = format!("begins with {scheme}:; use embedded: for a directory, or {FORMS}");
        return Err(invalid(address, &why));
    }
    if rest.contains(['/', '?', '#']) {
        let why = "continues after the port; pass tenant, token and so on as options, and";
        return Err(invalid(address, &format!("{why} {FORMS}")));
    }
    let (host, port) = split_port(address, rest)?;
    let plain = |c: char| c.is_ascii_alphanumeric() || ".-_:%".contains(c);
    if host.is_empty() || !host.chars().all(plain) {
        return Err(invalid(address, &format!("has no valid host; {FORMS}")));
    }
    // Resolving a token would send it to a name server. A JSON Web Token begins with `eyJ`.
    if host == address && may_be_secret(host) && (!host.contains('.') || host.starts_with("eyJ")) {
        let why = "looks like a token; pass it as the option auth_token, or add the host's port";
        return Err(invalid(address, why));
    }
    let tls = Endpoint::of(address.trim_end_matches('/')).is_tls;
    Ok(ServerAddress { tls, host: host.to_string(), port })
}

/// The address for a connection of its own to a member that the cluster calls `named`. Connecting
/// sends the token, so it inherits TLS, and does without TLS only if its host is configured so.
pub(crate) fn member_address(configured: &[String], named: &str) -> Result<String, Error> {
    let Target::Servers(configured) = parse(configured)? else {
        return Err(Error::invalid("an embedded database has no members"));
    };
    let mut member = parse_server(named)?;
    if Endpoint::states_tls(named) || configured.iter().any(|server| server.tls) {
        member.tls = true;
    } else if configured.iter().any(|server| server.host == member.host) {
        member.tls = false;
    } else if !member.tls {
        return Err(invalid(named, "neither uses TLS nor is configured"));
    }
    Ok(member.to_string())
}

fn split_port<'a>(address: &str, rest: &'a str) -> Result<(&'a str, u16), Error> {
    if let Some(inner) = rest.strip_prefix('[') {
        let (host, after) =
            inner.split_once(']').ok_or_else(|| invalid(address, "has a [ without a ]"))?;
        // The resolver judges a zone, as in fe80::1%eth0.
        let number = host.split('%').next().unwrap_or(host);
        if number.parse::<Ipv6Addr>().is_err() {
            return Err(invalid(address, "has no IPv6 address between [ and ]"));
        }
        return match after.strip_prefix(':') {
            None if after.is_empty() => Ok((host, DEFAULT_PORT)),
            None => Err(invalid(address, "continues after the ]; only :port may follow")),
            Some(port) => Ok((host, parse_port(address, port)?)),
        };
    }
    match rest.split_once(':') {
        // A resolver would read the number as an IPv4 address in 0.0.0.0/16.
        None if parse_port(address, rest).is_ok() => {
            Err(invalid(address, "is a port without a host; write host:port"))
        }
        None => Ok((rest, DEFAULT_PORT)),
        Some((_, port)) if port.contains(':') => {
            // Its last group could be part of the address or a port.
            let why = "has several colons; write an IPv6 address as [address] or [address]:port";
            Err(invalid(address, why))
        }
        Some((host, port)) => Ok((host, parse_port(address, port)?)),
    }
}

fn parse_port(address: &str, port: &str) -> Result<u16, Error> {
    let digits = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    match port.parse::<u16>() {
        Ok(number) if digits && number > 0 => Ok(number),
        _ => Err(invalid(address, "has no valid port; ports are from 1 to 65535")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_one(address: &str) -> Result<Target, Error> {
        parse(&[address.to_string()])
    }

    fn server(tls: bool, host: &str, port: u16) -> ServerAddress {
        ServerAddress { tls, host: host.to_string(), port }
    }

    /// Each form of a server's address gives its parts, with the default port if none is named. So
    /// does an address with the spaces and quotes that copying leaves.
    #[test]
    fn parses_servers() {
        for (address, tls, host, port) in [
            ("db.example:7000", true, "db.example", 7000),
            ("db.example", true, "db.example", DEFAULT_PORT),
            ("localhost/", false, "localhost", DEFAULT_PORT),
            ("127.0.0.1:1", false, "127.0.0.1", 1),
            ("[::1]:5432", false, "::1", 5432),
            ("[fe80::1%eth0]", true, "fe80::1%eth0", DEFAULT_PORT),
            ("tls://db.example", true, "db.example", DEFAULT_PORT),
            ("tls://[::1]:65535", true, "::1", 65535),
            ("TLS://db.example:7000/", true, "db.example", 7000),
            ("tcp://db.example:7000", false, "db.example", 7000),
            ("db.example:7000/", true, "db.example", 7000),
            (" db.example:7000\r\n", true, "db.example", 7000),
            ("\"db.example:7000\"", true, "db.example", 7000),
            ("'tls://db.example:7000' ", true, "db.example", 7000),
            ("db.example:7000,", true, "db.example", 7000),
        ] {
            let expected = Target::Servers(vec![server(tls, host, port)]);
            assert_eq!(parse_one(address), Ok(expected), "{address}");
        }
    }

    /// One text may name several members; all of them get the TLS of the first.
    #[test]
    fn parses_lists() {
        let both = |tls| Target::Servers(vec![server(tls, "a", 5432), server(tls, "b", 7000)]);
        assert_eq!(parse_one("a:5432,b:7000"), Ok(both(true)));
        assert_eq!(parse_one("tcp://a:5432,b:7000"), Ok(both(false)));
        let local = Target::Servers(vec![server(false, "::1", 5432), server(true, "b", 5432)]);
        assert_eq!(parse_one("[::1],b"), Ok(local));
        assert_eq!(parse_one("tls://a, b:7000"), Ok(both(true)));
        assert_eq!(parse_one("tls://a:5432,tls://b:7000"), Ok(both(true)));
        let mixed = Target::Servers(vec![server(false, "a", 5432), server(true, "b", 5432)]);
        assert_eq!(parse_one("tcp://a,tls://b"), Ok(mixed));
        let many = vec!["a"; limit::ADDRESSES as usize + 1].join(",");
        assert!(
            parse_one(&many).is_err_and(|e| e.code == kimberlite_wire::ErrorCode::LimitExceeded)
        );
    }

    /// A member is reached without TLS only at a host that is configured without it.
    #[test]
    fn members_never_downgrade() {
        for (configured, named, expected) in [
            ("a", "tcp://b:1", Some("tls://b:1")),
            ("tcp://a", "b:1", Some("tls://b:1")),
            ("tcp://a,b", "b:1", Some("tcp://b:1")),
            ("tcp://a,b", "tls://b:1", Some("tls://b:1")),
            ("127.0.0.1:2", "127.0.0.1:1", Some("127.0.0.1:1")),
            ("tcp://a", "tcp://b:1", None),
            ("tcp://a", "localhost:1", None),
            ("a", "b,c:1", None),
        ] {
            let address = member_address(&[configured.to_string()], named).ok();
            assert_eq!(address.as_deref(), expected, "{named} with {configured}");
        }
    }

    /// A token in place of an address is neither resolved nor shown.
    #[test]
    fn tokens_are_no_hosts() {
        let random = "q7Zr2LwX9fKd-4TnB8vYc1HsM6pJ3aGe5UoN0xRiWtE";
        for token in [random.to_string(), format!("eyJhbGciOiJub25lIn0.{random}.{random}")] {
            let error = parse_one(&token).unwrap_err();
            assert!(error.detail.contains("auth_token"), "{error}");
            assert!(!error.detail.contains(&random[..8]), "{error}");
        }
        assert!(parse_one(&format!("{random}:5432")).is_ok());
        assert!(parse_one(&format!("{random}.example")).is_ok());
    }

    /// The error names a bad address, and a mixture of servers and embedded databases is refused.
    #[test]
    fn names_the_bad_address() {
        for address in [
            "",
            ",",
            ":5432",
            "5432",
            "host:",
            "host:0",
            "host:65536",
            "host:+1",
            "host:5x",
            "::1",
            "[::1",
            "[::1]x",
            "[nope]:1",
            "http://host",
            "tls://",
            "tls://host/path",
            "embeded:./clinic",
            "file:/clinic",
            "ho st",
            "embedded:",
            "höst",
        ] {
            let error = parse_one(address).err().map(|e| (e.code, e.detail.clone()));
            let Some((code, detail)) = error else { panic!("{address:?} was accepted") };
            assert_eq!(code, kimberlite_wire::ErrorCode::InvalidArgument);
            assert!(detail.contains(&format!("{address:?}")), "{detail}");
        }
        let mixed = parse(&["host".to_string(), "memory:".to_string()]);
        assert!(mixed.is_err_and(|e| e.detail.contains("memory:")));
        assert!(parse(&[]).is_err());
        let many = vec!["host".to_string(); limit::ADDRESSES as usize + 1];
        assert!(parse(&many).is_err_and(|e| e.code == kimberlite_wire::ErrorCode::LimitExceeded));
    }

    /// Addresses of other databases are refused with the right form and without their password.
    #[test]
    fn passwords_are_in_no_error() {
        for address in [
            "postgres://admin:hunter2@host:5432/clinic",
            "tls://admin:hunter2@host:5432",
            "admin:hunter2@host",
            "tls://admin:hun/ter2@hunter2@host",
            "tls://host:5432/?password=hunter2",
            "postgres://admin:hunter2,x@host",
            "tls://host/?password=x@hunter2",
            "tls://host#hunter2",
            "Host=db;Password=hunter2",
            "host=db password=hunter2",
            "mongodb://u:hunter2@a,u:hunter2@b",
        ] {
            let error = parse_one(address).expect_err(address);
            assert!(!error.detail.contains("ter2"), "{error}");
            assert!(error.detail.contains("tls://host:port"), "{error}");
        }
        assert_eq!(redacted("embedded:./a b"), "embedded:./a b");
    }
}
