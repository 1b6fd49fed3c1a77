//! Checks a configuration. Every error names the option, its value, the bounds and what to do.

use kimberlite_wire::{Error, Role};

use super::problems::Problems;
use super::{ServerConfig, TokenConfig, bounds, data_dir, oidc};
use crate::token::Tenants;

const MAX_TOKENS: usize = 4_096;
const MAX_TENANTS: usize = 65_536;
const MAX_LISTEN: usize = 64;
const MAX_TOKEN_NAME_BYTES: usize = 255;

impl ServerConfig {
    /// Checks every value. INVALID_ARGUMENT names each wrong option, its value and the bounds.
    pub fn check(&self) -> Result<(), Error> {
        let mut problems = Problems::default();
        self.find_problems(&mut problems);
        problems.into_result()
    }

    /// Describes valid access rules that may allow more or less than was intended.
    pub fn access_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let tokens = self.tokens.iter().filter_map(|token| token.grants.as_ref());
        let mut grants: Vec<String> = tokens.flat_map(|grants| grants.to_strings()).collect();
        for (name, provider) in self.providers() {
            if !provider.revoked.is_empty() && !provider.fallback_name_claims.is_empty() {
                let section = oidc::section(name);
                warnings.push(format!("{section}.revoked must list each user's fallback name too"));
            }
            grants.extend(provider.rules.iter().filter_map(|rule| rule.grants.clone()).flatten());
        }
        for grant in grants {
            if matches!(grant.as_bytes(), [.., b'0'..=b'9', b'*']) {
                warnings.push(format!("{grant:?} also matches longer numbers; add a separator"));
            }
        }
        warnings
    }

    /// Collects everything that is wrong.
    pub(crate) fn find_problems(&self, problems: &mut Problems) {
        // First, because a server with a provider needs no static token.
        oidc::find_problems(self, problems);
        self.find_top_level_problems(problems);
        self.console.find_problems(self.oidc.is_on(), problems);
        self.http.find_problems(problems);
        self.resources.find_problems(problems);
        self.cache.find_problems(problems);
        self.removal.find_problems(problems);
        self.successors.iter().for_each(|successor| successor.find_problems(problems));
        self.encryption.find_problems(self, problems);
        problems.note(self.signing.source());
    }

    fn find_top_level_problems(&self, problems: &mut Problems) {
        let count = self.listen.len();
        if !(1..=MAX_LISTEN).contains(&count) {
            problems.add(format!(
                "listen has {count} addresses; give 1 to {MAX_LISTEN}, or omit it for localhost"
            ));
        }
        let count = self.admin.listen.len();
        if count > MAX_LISTEN {
            problems.add(format!("admin.listen has {count} addresses; give at most {MAX_LISTEN}"));
        }
        find_repeated("listen", &self.listen, problems);
        find_repeated("cluster.members", &self.cluster.members, problems);
        find_repeated("admin.listen", &self.admin.listen, problems);
        let count = self.tenants.len();
        if count > MAX_TENANTS {
            problems.add(format!(
                "tenants lists {count} tenants; at most {MAX_TENANTS} can be created at startup; \
                 create the others with create_tenant"
            ));
        }
        if self.tenants.contains(&0) {
            problems.add("tenants contains 0; tenants are numbered from 1; remove the 0");
        }
        if self.allow_plaintext && self.tls.is_none() {
            problems.add(
                "allow_plaintext is true but there is no [tls]; without TLS every connection is \
                 plain, so remove allow_plaintext",
            );
        }
        self.cluster.find_problems(self.memory, problems);
        bounds::check(self, problems);
        let count = self.tokens.len();
        if count == 0 && !problems.about_tokens {
            problems.add(
                "no token is configured, so nobody could connect; create one with \
                 `kimberlite-server token --name NAME --role ROLE --tenants LIST`",
            );
        }
        if count > MAX_TOKENS {
            problems.add(format!("there are {count} tokens; the limit is {MAX_TOKENS}"));
        }
        for (at, token) in self.tokens.iter().enumerate() {
            problems.note(token.check());
            if let Some(other) = self.tokens.iter().take(at).find(|t| t.hash == token.hash) {
                problems.add(format!(
                    "the tokens {:?} and {:?} have the same hash; replace one of them, so that \
                     each action is attributed to its holder",
                    other.name, token.name
                ));
            }
        }
        if self.cluster.is_on() && self.read_only {
            problems
                .add("read_only is true, but a cluster member must be writable; remove [cluster]");
        }
        if self.memory && self.read_only {
            problems.add("memory and read_only are both true, so nothing could ever be read");
        }
        if !self.memory && self.data_dir.as_os_str().is_empty() {
            problems.add("data_dir is empty; give a directory, or omit it for ./kimberlite-data");
        }
        if let Some(why) = data_dir::misread(&self.data_dir).filter(|_| !self.memory) {
            problems.add(why);
        }
    }
}

/// Reports an address that is listed twice, unless it asks for a free port each time.
fn find_repeated(option: &str, addresses: &[String], problems: &mut Problems) {
    for (at, address) in addresses.iter().enumerate() {
        let before = addresses.iter().take(at).filter(|other| *other == address).count();
        if before == 1 && !address.ends_with(":0") {
            problems.add(format!("{option} lists {address:?} more than once; keep one"));
        }
    }
}

impl TokenConfig {
    /// Checks the name, role, tenants and grants. INVALID_ARGUMENT names what is wrong.
    pub fn check(&self) -> Result<(), Error> {
        let name = &self.name;
        let mut problems = Problems::default();
        if name.is_empty()
            || name.len() > MAX_TOKEN_NAME_BYTES
            || name.chars().any(char::is_control)
        {
            problems.add(format!(
                "a token's name is {name:?}; it must be 1 to {MAX_TOKEN_NAME_BYTES} bytes without \
                 control characters"
            ));
        }
        if let Some(Err(error)) = self.grants.as_ref().map(|grants| grants.check(self.role)) {
            problems.add(format!("token {name:?}: {}", error.detail));
        }
        if self.allow_removal && self.role != Role::Admin {
            problems.add(format!("token {name:?} has allow_removal, which needs the role admin"));
        }
        if self.allow_removal && self.grants.is_some() {
            problems.add(format!("token {name:?} cannot have both allow_removal and grants"));
        }
        if self.role == Role::None {
            problems
                .add(format!("token {name:?} has no role; use reader, writer, auditor or admin"));
        }
        if matches!(&self.tenants, Tenants::Some(list) if list.is_empty() || list.contains(&0)) {
            problems.add(format!(
                "token {name:?} lists no tenant or tenant 0; give numbers from 1, or \"*\""
            ));
        }
        problems.into_result()
    }
}
