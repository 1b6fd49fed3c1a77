//! How each setting is audited. A test fails until a new one is listed here, where a section stands
//! for all of its settings.

use std::collections::BTreeMap;

use kimberlite_engine::AuditedOption;
use serde_json::{Value, json};

use crate::config::{ServerConfig, TlsConfig};
use crate::state::SharedState;

/// Recorded with their values. They change only at a restart.
const BY_VALUE: &[&str] = &[
    "admin.exposed",
    "allow_plaintext",
    "audit",
    "cluster.behind_balancer",
    "console",
    "http",
    "insecure_listen",
    "limits.auth_failures_burst",
    "limits.auth_failures_per_minute",
    "log.level",
    "removal.within_hours",
];

/// Recorded with the fingerprints of the certificates in use, because a renewal keeps the path.
const CERTIFICATE_FILES: &[&str] = &[
    "cluster.ca_file",
    "cluster.certificate_file",
    "oidc.ca_file",
    "oidc.jwks_file",
    "tls.certificate_file",
    "tls.client_ca_file",
];

/// The options in force in a server that started with this configuration.
pub(super) fn in_force(shared: &SharedState, started_with: &ServerConfig) -> Vec<AuditedOption> {
    let (mut options, mut defaults) =
        (shared.engine.audited_options(), flatten(&ServerConfig::default()));
    for (name, value) in flatten(started_with) {
        if is_listed(BY_VALUE, &name) {
            let default = defaults.remove(&name).unwrap_or_default();
            options.push(AuditedOption { name, value, default });
        }
    }
    let files = shared.certificate_files();
    options.extend(CERTIFICATE_FILES.iter().map(|name| {
        AuditedOption {
            name: name.to_string(),
            value: files
                .iter()
                .filter(|f| f.option == *name)
                .flat_map(|f| f.fingerprints.clone())
                .collect(),
            default: json!([]),
        }
    }));
    options
}

fn is_listed(list: &[&str], name: &str) -> bool {
    list.contains(&name) || name.split_once('.').is_some_and(|(section, _)| list.contains(&section))
}

/// Every setting by its name, with its section.
fn flatten(config: &ServerConfig) -> BTreeMap<String, Value> {
    let mut settings = BTreeMap::new();
    // A flag can name a path that is not UTF-8, and cannot be serialized.
    let mut config = config.clone();
    config.data_dir.clear();
    config.tls = config.tls.map(|_| TlsConfig::default());
    let Ok(Value::Object(options)) = serde_json::to_value(config) else { return settings };
    for (name, value) in options {
        if let Value::Object(section) = value {
            settings
                .extend(section.into_iter().map(|(key, value)| (format!("{name}.{key}"), value)));
        } else {
            settings.insert(name, value);
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Described for each tenant by `AccessRules`.
    const ACCESS_RULES: &str = "allow_delete_tenant oidc token";
    /// Described by the engine's options, or by the certificate that belongs to a key.
    const BY_EFFECT: &str = "cluster.key_file encryption.key_command encryption.key_file \
        removal.enabled signing.key_command signing.key_file successor tls.key_file";
    /// Locations and capacity. A read-only server cannot record, and members have other records.
    const NOT_AUDITED: &str = "admin.listen create data_dir io_threads listen log.format memory \
        database_marker require_init \
        read_only shutdown_grace_ms tenants storage.segment_bytes cache compression index resources \
        encryption.bytes_per_second removal.bytes_per_second \
        cluster.address cluster.client_address cluster.election_timeout_ms \
        cluster.form_timeout_ms cluster.listen cluster.members \
        limits.connection_queue_bytes limits.handshake_timeout_ms limits.idle_timeout_ms \
        limits.inflight_requests limits.max_connections limits.max_handshakes \
        limits.max_request_timeout_ms limits.max_streams_per_tenant limits.stall_timeout_ms \
        limits.tenant_queue_bytes limits.total_buffer_bytes limits.total_inflight_requests \
        limits.total_queue_bytes query.memory_bytes query.rows query.slow_threads \
        query.temporary_bytes query.tenant_memory_bytes query.threads query.timeout_ms \
        query.total_memory_bytes";

    /// Every setting is classified, and every listed name is a setting.
    #[test]
    fn every_setting_is_classified() {
        let mut config = ServerConfig { tls: Some(Default::default()), ..ServerConfig::default() };
        config.oidc.jwks_file = "keys.json".into();
        config.encryption.key_file = "keys".into();
        let (settings, mut listed) = (flatten(&config), [BY_VALUE, CERTIFICATE_FILES].concat());
        listed
            .extend([ACCESS_RULES, BY_EFFECT, NOT_AUDITED].iter().flat_map(|list| list.split(' ')));
        for name in settings.keys() {
            assert!(is_listed(&listed, name), "decide how {name} is audited");
        }
        for entry in listed {
            assert!(settings.keys().any(|name| is_listed(&[entry], name)), "{entry} is no setting");
        }
    }
}
