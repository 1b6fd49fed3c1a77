//! What an invalid configuration file revokes, and how its failure stays visible.

use kimberlite_server::{ServerConfig, Tenants, TokenConfig};
use kimberlite_testbed::wait_until;
use kimberlite_wire::{ErrorCode, Role};

use crate::common::RawClient;
use crate::process::{ServerProcess, TOKEN};

const TYPO: &str = "[limits]\nmax_conections = 5\n";
const NOT_TOML: &str = "[query]\ntimeout_ms = 30s\n";

/// The section of a token that equals its holder's name.
fn section(name: &str) -> String {
    let entry = TokenConfig::new(name, Role::Writer, Tenants::All, name).unwrap();
    format!("[[token]]\n{}", toml::to_string(&entry).unwrap())
}

/// An invalid file revokes what it has removed or changed, and grants nothing. A mistake among the
/// tokens revokes none that was meant to stay.
#[test]
fn invalid_files_only_revoke() {
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(section);
    let bob = bob + "grants = ['read@PHI:visits']\n";
    let oidc = "[oidc]\nissuer = 'https://id.example'\naudience = 'db'\n";
    let valid = ServerConfig::from_toml(&format!("{ann}{bob}{oidc}")).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, revoked) in [
        (format!("{ann}{bob}{TYPO}"), ""),
        (format!("{ann}{TYPO}"), "bob"),
        (format!("{NOT_TOML}{ann}{NOT_TOML}"), "bob"),
        (format!("{ann}#{}\n{TYPO}", bob.replace('\n', "\n#")), "bob"),
        (format!("{ann}oops\n"), "bob"),
        (format!("{eve}{TYPO}"), "ann bob"),
        (format!("{ann}expires = 2001-01-01\n{bob}{NOT_TOML}"), "ann"),
        (format!("{}{bob}{TYPO}", ann.replace("writer", "reader")), "ann"),
        (format!("{ann}{}", bob.replace("grants", "[limits]\ngrants")), "bob"),
        (format!("{ann}{}", bob.replace("[[token]]", "[[tokn]]")), ""),
        (format!("{ann}{}", bob.replace("role", "rol")), ""),
        (format!("{ann}{bob}{oidc}revoked = ['joe']\n{NOT_TOML}"), "joe"),
        (TYPO.to_string(), "ann bob"),
        (String::new(), "ann bob"),
    ] {
        let text = if text.contains("[oidc]") { text } else { text + oidc };
        std::fs::write(&file, &text).unwrap();
        let mut settings = valid.clone();
        assert_eq!(settings.apply_revocations(file.path(), None).join(" "), revoked, "{text}");
        let expired = settings.tokens.iter().filter(|token| token.expires.is_some());
        let names = expired.map(|token| token.name.clone()).chain(settings.oidc.revoked.clone());
        assert_eq!(Vec::from_iter(names).join(" "), revoked, "{text}");
        assert_eq!(settings.tokens.len(), 2, "{text}");
    }
}

/// A file without any token or provider revokes them all, unless it is empty or not TOML.
#[test]
fn the_last_token_and_provider_can_be_deleted() {
    let oidc = "[oidc]\nissuer = 'https://id.example'\naudience = 'db'\n\
                [[oidc.rule]]\nclaims = {}\nrole = 'reader'\ntenants = [1]\n";
    let valid = ServerConfig::from_toml(&(section("ann") + oidc)).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let all = "https://id.example ann";
    for (text, revoked) in
        [("tenants = [1]", all), ("# [[token]]", all), (TYPO, all), (NOT_TOML, ""), (" \n", "")]
    {
        std::fs::write(&file, text).unwrap();
        let mut settings = valid.clone();
        assert_eq!(settings.apply_revocations(file.path(), None).join(" "), revoked, "{text}");
        // Only a valid configuration can be applied.
        settings.check().unwrap();
    }
}

/// A revocation next to a typo closes the token's connections. The server stays healthy and ready,
/// but warns until a reload succeeds.
#[test]
fn a_failed_reload_revokes_and_stays_visible() {
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(section);
    let server = ServerProcess::start(&format!("{ann}{bob}"));
    let accepted = || {
        [TOKEN, "ann", "bob", "eve"]
            .map(|it| RawClient::connect(server.address).hello(1, it).is_ok())
    };
    let is_failing = || server.metrics()["kimberlite_reload_failing"] == 1.0;
    assert!(!is_failing());
    let mut leaver = RawClient::open(server.address, 1, "bob");
    server.reload(&format!("{ann}{eve}{TYPO}"));
    assert_eq!(leaver.last_error().code, ErrorCode::AuthFailed);
    assert_eq!(accepted(), [true, true, false, false]);
    let health = server.get("/healthz");
    assert!(health.contains(" 200 ") && health.contains("failed (configuration)"), "{health}");
    assert!(is_failing() && server.get("/readyz").contains(" 200 "));

    server.reload(&format!("{ann}{eve}[signing]\nkey_file = 'missing'\n"));
    wait_until("only the key fails", || server.get("/healthz").contains("failed (signing)"));
    assert_eq!(accepted(), [true, true, false, true]);
    server.reload(&format!("{ann}{eve}"));
    wait_until("the failure ends", || !is_failing());
    assert!(server.get("/healthz").ends_with("\r\n\r\nok\n"));
}
