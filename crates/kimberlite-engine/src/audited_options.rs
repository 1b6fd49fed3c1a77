//! Records changes of security-relevant options in every tenant's `_audit`. Servers and embedded
//! databases share the file of recorded values, because both may open the same directory.
//!
//! Invariant: a value is stored only after its records are durable, so a crash may repeat records
//! but loses none.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use kimberlite_crypto::read_small_file;
use kimberlite_log::os;
use kimberlite_wire::{Error, ErrorCode};
use serde_json::{Value, json};

use crate::audit::AdminAct;
use crate::engine::Engine;
use crate::sync::lock;
use crate::wait::block_on;

const FILE: &str = ".audited-options";
/// A larger file counts as damaged, and is replaced.
const MAX_FILE_BYTES: usize = 16 << 20;
/// The file's entry for the database whose trails have the records. A restored one has another id.
const LOG_ID: &str = "log_id";
/// How many records are queued before they are awaited.
const RECORDS_AT_ONCE: usize = 256;

/// A security-relevant option. Its values must not contain secrets.
#[derive(Clone, Debug, PartialEq)]
pub struct AuditedOption {
    /// Its name, with its section.
    pub name: String,
    /// The value in force.
    pub value: Value,
    /// The value that needs no first record.
    pub default: Value,
}

impl Engine {
    /// The keys in use, and whether removal is enabled.
    pub fn audited_options(&self) -> Vec<AuditedOption> {
        let keys = self.encrypted_disk().map(|disk| disk.keys());
        let fingerprints = keys.iter().flat_map(|keys| keys.fingerprints());
        let mut key_list: Vec<String> = fingerprints.map(|key| key.to_string()).collect();
        if keys.is_some_and(|keys| keys.allows_plaintext()) {
            key_list.push(kimberlite_crypto::PLAINTEXT_LINE.to_string());
        }
        let option =
            |name: &str, value, default| AuditedOption { name: name.into(), value, default };
        vec![
            option("encryption.keys", json!(key_list), json!([])),
            option("signing.keys", json!(self.public_keys()), json!([])),
            option("successors", json!(self.successors()), json!([])),
            option("removal.enabled", json!(self.is_removal_enabled()), json!(false)),
        ]
    }

    /// Records the options that differ from their last recorded values, which the data `directory`
    /// keeps. `server` is as for [`Engine::record_act`]. Blocks until the records are durable.
    pub fn record_options(
        &self,
        directory: Option<&Path>,
        server: &str,
        options: &[AuditedOption],
    ) -> Result<(), Error> {
        self.update_options(directory, options, |change| self.record_in_all(server, change))
    }

    /// [`Engine::record_options`] for a client that has opened an embedded database. A client
    /// without a signing key or `allow_removal` disables neither, and the options with which a
    /// database is created are not changes. A failure is logged, and the next client tries again.
    pub fn record_embedded_options(&self, directory: &Path) {
        let mut options = self.audited_options();
        options.retain(|option| option.value != option.default);
        let is_creator = self.is_new() && lock(&self.read_paths().0.audit.options).is_none();
        let record = |change: &_| if is_creator { Ok(()) } else { self.record_in_all("", change) };
        if let Err(error) = self.update_options(Some(directory), &options, record) {
            tracing::warn!(%error, "cannot record the changed options in _audit");
        }
    }

    fn update_options(
        &self,
        directory: Option<&Path>,
        options: &[AuditedOption],
        record: impl Fn(&AdminAct) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (reads, _) = self.read_paths();
        let mut recorded = lock(&reads.audit.options);
        let recorded = recorded.get_or_insert_with(|| load(directory, self.log_id()));
        let mut has_changed = false;
        let result = options.iter().try_for_each(|AuditedOption { name, value, default }| {
            // An earlier release, or the original of a restored database, may have had any value.
            let before = recorded.get(name).cloned().unwrap_or(Value::Null);
            let is_default = before.is_null() && value == default;
            has_changed |= is_default && recorded.insert(name.clone(), value.clone()).is_none();
            if before != *value && !is_default {
                record(&AdminAct::OptionChanged {
                    option: name.clone(),
                    before,
                    value: value.clone(),
                })?;
                recorded.insert(name.clone(), value.clone());
                has_changed = true;
            }
            Ok(())
        });
        if let Some(directory) = directory.filter(|_| has_changed)
            && let Err(error) = store(directory, recorded)
        {
            tracing::warn!(%error, "cannot write {FILE}; the next start repeats its audit records");
        }
        result
    }

    fn record_in_all(&self, server: &str, change: &AdminAct) -> Result<(), Error> {
        for tenant_ids in self.tenant_ids().chunks(RECORDS_AT_ONCE) {
            let queue = |tenant_id: &u64| self.record_act(*tenant_id, None, server, change);
            for record in Vec::from_iter(tenant_ids.iter().map(queue)) {
                match block_on(record) {
                    Err(error) if error.code != ErrorCode::TenantNotFound => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// Without a valid file, no previous value is known.
fn load(directory: Option<&Path>, log_id: [u8; 16]) -> BTreeMap<String, Value> {
    let log_id = json!(format!("{:032x}", u128::from_be_bytes(log_id)));
    let text = directory.and_then(|it| read_small_file(&it.join(FILE), MAX_FILE_BYTES).ok());
    text.and_then(|text| serde_json::from_slice::<BTreeMap<String, Value>>(&text).ok())
        .filter(|values| values.get(LOG_ID) == Some(&log_id))
        .unwrap_or_else(|| BTreeMap::from([(LOG_ID.to_string(), log_id)]))
}

fn store(directory: &Path, values: &BTreeMap<String, Value>) -> io::Result<()> {
    let mut file = tempfile::Builder::new().prefix(FILE).tempfile_in(directory)?;
    file.write_all(json!(values).to_string().as_bytes())?;
    os::sync_all(file.as_file())?;
    file.persist(directory.join(FILE))?;
    os::sync_folder(directory)
}
