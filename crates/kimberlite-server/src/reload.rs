//! Applies the parts of a valid configuration independently. A part that fails keeps its previous
//! state, and never prevents another.
//!
//! Tokens come first, because a revocation is the most urgent change. Keys are read on other
//! threads and without a lock, so that a hanging key command does not delay a later reload either.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use kimberlite_cluster::MemberThread;
use kimberlite_crypto::KeyRing;
use kimberlite_engine::{AdminAct, Engine};
use kimberlite_proof::Signer;
use kimberlite_wire::{Error, ErrorCode};

use crate::auth::oidc::provider::Provider;
use crate::config::{ClusterConfig, OidcConfig, ServerConfig, tls};
use crate::config_audit::ConfigAudit;
use crate::state::SharedState;

/// A section's name, and whether it was applied.
type PartResult = (&'static str, Result<(), Error>);

/// What a reload applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReloadScope {
    Everything,
    /// Only the files that the previous configuration names, because the new one is invalid. That
    /// is not reported as a successful reload, since a revocation may be among what was rejected.
    Files,
}

/// What the reloads of a server share.
#[derive(Debug)]
pub(crate) struct Reloader {
    shared: Arc<SharedState>,
    started_with: ServerConfig,
    audit: ConfigAudit,
    /// The number of the newest reload, and the access rules in force.
    newest: Mutex<(u64, ServerConfig)>,
    /// The numbers of the reloads whose keys are in use.
    signing: Mutex<u64>,
    encryption: Mutex<u64>,
}

/// A reload of which everything but the keys is applied.
pub(crate) struct PendingReload {
    reloader: Arc<Reloader>,
    number: u64,
    scope: ReloadScope,
    config: ServerConfig,
    results: Vec<PartResult>,
}

impl Reloader {
    pub(crate) fn new(
        shared: &Arc<SharedState>,
        config: &ServerConfig,
        audit: ConfigAudit,
    ) -> Arc<Reloader> {
        Arc::new(Reloader {
            shared: shared.clone(),
            started_with: config.clone(),
            audit,
            newest: Mutex::new((0, config.clone())),
            signing: Mutex::default(),
            encryption: Mutex::default(),
        })
    }

    /// The configuration of the last reload, without the parts that it has rejected.
    pub(crate) fn in_force(&self) -> ServerConfig {
        lock(&self.newest).1.clone()
    }

    /// Counts and audits a reload that could not be attempted.
    pub(crate) fn note_failure(&self, part: &'static str) {
        let newest = lock(&self.newest);
        self.shared.reloads.record(newest.0, part, true);
        drop(self.publish(&newest.1, Some(AdminAct::ReloadFailed(vec![part]))));
        self.shared.metrics.failed_reloads.add(1);
    }

    /// Applies everything but the keys.
    pub(crate) fn begin(
        self: &Arc<Reloader>,
        config: &ServerConfig,
        scope: ReloadScope,
        member: Option<&MemberThread>,
        create_tenants: impl FnOnce() -> Result<(), Error>,
    ) -> PendingReload {
        let mut newest = lock(&self.newest);
        let (number, old_tls) = (newest.0 + 1, newest.1.tls.take());
        *newest = (number, config.clone());
        self.shared.engine.set_successors(Some(config.listed_successors()));
        let mut results = vec![
            // This is the thread that reads the keys, which may yet fail to start.
            ("keys", Ok(())),
            ("oidc", self.replace_tokens(&mut newest.1)),
            ("tls", self.replace_tls(config).inspect_err(|_| newest.1.tls = old_tls)),
            ("cluster", member.map_or(Ok(()), |member| self.replace_link_tls(config, member))),
            ("tenants", create_tenants()),
        ];
        results.extend((scope == ReloadScope::Everything).then_some(("configuration", Ok(()))));
        self.record(number, &results);
        let occasion = (scope == ReloadScope::Everything).then_some(AdminAct::Reloaded);
        drop(self.publish(&newest.1, occasion));
        PendingReload { reloader: self.clone(), number, scope, config: config.clone(), results }
    }

    fn record(&self, number: u64, results: &[PartResult]) {
        for (part, result) in results {
            self.shared.reloads.record(number, part, result.is_err());
        }
    }

    /// Tokens, rules and revocations apply even if a provider's files are unusable. A new provider
    /// cannot be verified then, so it is removed from `config`.
    fn replace_tokens(&self, config: &mut ServerConfig) -> Result<(), Error> {
        let old = self.shared.tokens();
        let (providers, result) = Provider::load_all(config, &old.providers);
        let is_loaded = |name: &str| providers.iter().any(|provider| provider.name == name);
        config.oidc_providers.retain(|name, _| is_loaded(name));
        if !is_loaded("") {
            config.oidc = OidcConfig::default();
        }
        self.shared.credentials_mut().tokens = Arc::new(old.replaced_by(config, providers));
        for cache in old.providers.iter().filter_map(Provider::cache) {
            cache.wanted.notify_one();
        }
        self.shared.recheck_tokens();
        result
    }

    fn replace_tls(&self, config: &ServerConfig) -> Result<(), Error> {
        if config.tls.is_some() != self.started_with.tls.is_some() {
            return Err(Error::invalid(
                "[tls] was added or removed; restart the server to apply this",
            ));
        }
        let loaded = config.tls.as_ref().map(tls::load).transpose()?;
        if let Some(problem) = loaded.as_ref().and_then(tls::TlsSettings::problem)
            && self.shared.certificate_problem().is_none()
        {
            return Err(Error::invalid(format!("{problem}, so the previous one stays in use")));
        }
        self.shared.credentials_mut().tls = loaded;
        Ok(())
    }

    fn replace_link_tls(&self, config: &ServerConfig, member: &MemberThread) -> Result<(), Error> {
        // The address stays as it was started, so the certificate must still name that.
        let address = self.started_with.cluster.address.clone();
        let links = ClusterConfig { address, ..config.cluster.clone() };
        if let Some((tls, files)) = links.load_tls()? {
            member.set_tls(tls);
            self.shared.credentials_mut().link_files = files;
        }
        Ok(())
    }

    /// Tells the other members and the audit trail what is in force. The caller holds `newest`,
    /// which keeps the records in order. Returns a function that waits for them.
    fn publish(&self, config: &ServerConfig, occasion: Option<AdminAct>) -> impl FnOnce() + use<> {
        if let Some(cluster) = &self.shared.cluster {
            cluster.configure(config);
            cluster.member.set_reload_failed(!self.shared.reloads.failing_parts().is_empty());
        }
        self.audit.record(config, occasion)
    }
}

impl PendingReload {
    /// Reads and applies the keys, which blocks. Returns the changed options that need a restart,
    /// or an error with the causes of all parts that failed.
    pub(crate) fn finish(mut self) -> Result<Vec<String>, Error> {
        let of_keys = thread::scope(|scope| {
            let signing = thread::Builder::new().spawn_scoped(scope, || self.reload_signing());
            let encryption = self.reload_encryption();
            let failed = || Err(Error::new(ErrorCode::Internal, "[signing]: the reload failed"));
            let signing = signing.ok().and_then(|thread| thread.join().ok()).unwrap_or_else(failed);
            [("signing", signing), ("encryption", encryption)]
        });
        self.reloader.record(self.number, &of_keys);
        self.results.extend(of_keys);
        let failures =
            self.results.into_iter().filter_map(|(part, result)| Some((part, result.err()?)));
        let (parts, errors): (Vec<_>, Vec<_>) = failures.unzip();
        let Reloader { shared, started_with, newest, .. } = &*self.reloader;
        let failure = (!parts.is_empty()).then_some(AdminAct::ReloadFailed(parts));
        let wait = self.reloader.publish(&lock(newest).1, failure);
        wait();
        let join = |first: Error, next: Error| {
            let detail = format!("{}; {}", first.detail, next.detail);
            first.with_detail(detail)
        };
        if let Some(error) = errors.into_iter().reduce(join) {
            shared.metrics.failed_reloads.add(1);
            return Err(error);
        }
        if self.scope == ReloadScope::Everything {
            shared.metrics.reloads.add(1);
        }
        Ok(self.config.differences(started_with))
    }

    fn reload_signing(&self) -> Result<(), Error> {
        let keys = self.config.signing.load(&self.reloader.started_with)?;
        self.apply_keys(&self.reloader.signing, |engine| {
            set_signing_keys(engine, keys);
            Ok(())
        })
    }

    fn reload_encryption(&self) -> Result<(), Error> {
        let config = &self.config.encryption;
        let keys = config.load(&self.reloader.started_with)?;
        let apply = |engine: &Engine| set_encryption_keys(engine, keys, config.bytes_per_second);
        self.apply_keys(&self.reloader.encryption, apply)
    }

    /// A slow command must not replace the keys of a later reload.
    fn apply_keys(
        &self,
        in_use: &Mutex<u64>,
        apply: impl FnOnce(&Engine) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (Reloader { shared, newest, .. }, mut in_use) = (&*self.reloader, lock(in_use));
        if shared.is_shutting_down() {
            return Err(Error::new(ErrorCode::Closed, "the server is shutting down"));
        }
        if *in_use < self.number {
            apply(&shared.engine)?;
            *in_use = self.number;
            drop(self.reloader.publish(&lock(newest).1, None));
        }
        Ok(())
    }
}

pub(crate) fn set_signing_keys(engine: &Engine, keys: Vec<Signer>) {
    for key in &keys {
        tracing::info!(public_key = %key.public_key(), "checkpoints are signed");
    }
    engine.set_signing_keys(keys);
}

fn set_encryption_keys(
    engine: &Engine,
    keys: Option<KeyRing>,
    bytes_per_second: u64,
) -> Result<(), Error> {
    match (engine.encrypted_disk(), keys) {
        (None, None) => Ok(()),
        (Some(disk), Some(keys)) => {
            disk.check_keys(&keys)?;
            disk.set_rate(bytes_per_second);
            disk.set_keys(keys)?;
            disk.start_conversion();
            Ok(())
        }
        (None, Some(_)) => {
            Err(Error::invalid("[encryption] was added; restart the server to apply this"))
        }
        (Some(_), None) => Err(Error::invalid(
            "[encryption] was removed, but the data directory is encrypted; add it again",
        )),
    }
}

/// The values are only replaced as a whole, so a poisoned lock still holds a valid one.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
