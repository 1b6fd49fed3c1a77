//! Takes the revocations from a file that is invalid as a whole, so that a mistake elsewhere in it
//! does not keep a token valid.
//!
//! Such a file never grants anything: its mistake may be a token's restriction in the wrong place.

use std::path::Path;
use std::time::UNIX_EPOCH;

use toml::de::DeTable;

use super::text::ConfigText;
use super::{ServerConfig, TokenConfig};

impl ServerConfig {
    /// Lets the tokens expire that an invalid file has removed or changed, withdraws the providers
    /// that it has removed, and adds the names that it revokes for single sign-on. Returns the
    /// holders who lose access. `from_flag` is a token that does not come from the file.
    #[doc(hidden)]
    pub fn apply_revocations(
        &mut self,
        file: &Path,
        from_flag: Option<&TokenConfig>,
    ) -> Vec<String> {
        // A pipe cannot be read twice.
        let Some(Ok(ConfigText { text, .. })) = file.is_file().then(|| ConfigText::read(file))
        else {
            return Vec::new();
        };
        let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
        let uncommented = String::from_iter(lines).to_lowercase();
        let is_mentioned = |token: &TokenConfig| uncommented.contains(&token.hash.to_string());
        let listed = read_sections(&text, &["token"]).unwrap_or_default();
        let providers = read_sections(&text, &["oidc", "oidc_provider"]).unwrap_or_default();
        // Such a file was probably truncated, unless it still gives somebody access.
        if (text.trim().is_empty() || DeTable::parse(&text).is_err())
            && listed.tokens.is_empty()
            && providers.providers().next().is_none()
            && !self.tokens.iter().any(is_mentioned)
        {
            return Vec::new();
        }
        let mut holders = self.add_revoked_names(&providers);
        holders.extend(self.withdraw_providers(&uncommented));
        for token in self.tokens.iter_mut().filter(|token| Some(&**token) != from_flag) {
            let is_unchanged = match listed.tokens.iter().find(|new| new.hash == token.hash) {
                Some(new) => new == token,
                // A mistake among the tokens, such as a misspelled header, locks nobody out.
                None => is_mentioned(token),
            };
            // The entry stays, because a configuration without any is invalid.
            if !is_unchanged && token.expires.replace(UNIX_EPOCH) != Some(UNIX_EPOCH) {
                holders.push(token.name.clone());
            }
        }
        holders
    }

    /// Withdraws the providers whose issuers the file no longer mentions, and returns those.
    fn withdraw_providers(&mut self, uncommented: &str) -> Vec<String> {
        let mut issuers = Vec::new();
        for own in self.oidc_providers.values_mut().chain([&mut self.oidc]) {
            if !own.is_withdrawn && !uncommented.contains(&own.issuer.to_lowercase()) {
                own.is_withdrawn = true;
                issuers.push(own.issuer.clone());
            }
        }
        issuers
    }

    fn add_revoked_names(&mut self, listed: &ServerConfig) -> Vec<String> {
        let mut added = Vec::new();
        for own in self.oidc_providers.values_mut().chain([&mut self.oidc]) {
            let Some((_, new)) = listed.providers().find(|(_, new)| new.issuer == own.issuer)
            else {
                continue;
            };
            for name in &new.revoked {
                if !own.revoked.contains(name) {
                    own.revoked.push(name.clone());
                    added.push(name.clone());
                }
            }
        }
        added
    }
}

/// Only the sections with these names; `None` if one of them has a mistake.
fn read_sections(text: &str, names: &[&str]) -> Option<ServerConfig> {
    // After a syntax error, the other sections are dropped line by line.
    let mut is_wanted = false;
    let excerpt = String::from_iter(text.split_inclusive('\n').filter(|line| {
        if let Some(header) = line.trim_start().strip_prefix('[') {
            let name = header.trim_start_matches('[').split(['.', ']']).next().unwrap_or_default();
            is_wanted = names.contains(&name.trim().trim_matches(['"', '\'']));
        }
        is_wanted
    }));
    let mut table = DeTable::parse(text).or_else(|_| DeTable::parse(&excerpt)).ok()?;
    let keys = table.get_ref().keys().map(|key| key.get_ref().to_string());
    for key in Vec::from_iter(keys.filter(|key| !names.contains(&key.as_str()))) {
        table.get_mut().remove(key.as_str());
    }
    ServerConfig::from_table(table).ok()
}
