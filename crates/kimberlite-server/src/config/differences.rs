//! Finds changed options that a reload does not apply.

use toml::{Table, Value};

use super::ServerConfig;

/// The sections that a reload applies.
const RELOADABLE: [&str; 8] =
    ["token", "oidc", "oidc_provider", "tls", "tenants", "encryption", "signing", "successor"];

impl ServerConfig {
    /// The options that differ from another configuration, each with its section, except for those
    /// that a reload applies.
    pub(crate) fn differences(&self, other: &ServerConfig) -> Vec<String> {
        // Every configuration can be serialized.
        let serialized = |config: &ServerConfig| Table::try_from(config).unwrap_or_default();
        let mut new = serialized(self);
        let mut old = serialized(other);
        for section in RELOADABLE {
            new.remove(section);
            old.remove(section);
        }
        let mut found = Vec::new();
        compare(&new, &old, "", &mut found);
        found.retain(|option| !self.cluster.files().iter().any(|(file, _)| file == option));
        // The order of a table depends on the features of the toml crate.
        found.sort_unstable();
        found
    }
}

fn compare(new: &Table, old: &Table, section: &str, found: &mut Vec<String>) {
    for (key, value) in new {
        let option = format!("{section}{key}");
        match (value, old.get(key)) {
            (Value::Table(new), Some(Value::Table(old))) => {
                compare(new, old, &format!("{option}."), found);
            }
            (new, old) if Some(new) == old => {}
            _ => found.push(option),
        }
    }
    let removed = old.keys().filter(|key| !new.contains_key(*key));
    found.extend(removed.map(|key| format!("{section}{key}")));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changed options are listed with their sections; tokens, certificates and tenants are
    /// reloadable and left out.
    #[test]
    fn differences_are_named() {
        let config = ServerConfig::development("one");
        let mut other = ServerConfig::development("two");
        other.tenants = vec![1, 2];
        assert!(other.differences(&config).is_empty());
        other.limits.max_connections = 7;
        other.data_dir = "elsewhere".into();
        other.admin.exposed = true;
        let found = other.differences(&config);
        assert_eq!(found, ["admin.exposed", "data_dir", "limits.max_connections"]);
        let (mut found, table) = (Vec::new(), toml::toml! { name = "one" });
        compare(&Table::new(), &table, "admin.", &mut found);
        assert_eq!(found, ["admin.name"]);
    }
}
