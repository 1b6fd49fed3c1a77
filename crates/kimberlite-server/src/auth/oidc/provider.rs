//! A configured provider and its keys, which verify no other provider's tokens.

use std::sync::Arc;
use std::time::Instant;

use kimberlite_wire::Error;

use super::fetch::KeyFetcher;
use super::keys::{KeyCache, KeySet};
use super::signatures;
use crate::config::tls::{CertificateFile, fingerprint};
use crate::config::{OidcConfig, ServerConfig};

#[derive(Clone)]
pub(crate) struct Provider {
    /// Empty for `[oidc]`.
    pub(crate) name: String,
    pub(crate) config: OidcConfig,
    /// Its CAs or its key file, for the audit trail.
    pub(crate) files: Vec<CertificateFile>,
    keys: ProviderKeys,
}

#[derive(Clone)]
enum ProviderKeys {
    File(Arc<KeySet>),
    Fetched(KeyFetcher, Arc<KeyCache>),
}

impl Provider {
    /// Contacts no provider, so that an outage cannot prevent a start. One whose files are unusable
    /// keeps those of its predecessor in `old`, or is omitted; the result has the first such error.
    pub(crate) fn load_all(
        config: &ServerConfig,
        old: &[Provider],
    ) -> (Vec<Provider>, Result<(), Error>) {
        let (mut providers, mut result) = (Vec::new(), Ok(()));
        for (name, config) in config.providers() {
            let old = old.iter().find(|old| {
                (old.name.as_str(), &old.config.issuer, &old.config.jwks_url)
                    == (name, &config.issuer, &config.jwks_url)
            });
            match Provider::load(name, config, old.and_then(Provider::cache)) {
                Ok(provider) => providers.push(provider),
                Err(error) => {
                    providers.extend(old.map(|p| Provider { config: config.clone(), ..p.clone() }));
                    result = result.and(Err(error));
                }
            }
        }
        (providers, result)
    }

    fn load(
        name: &str,
        config: &OidcConfig,
        cache: Option<&Arc<KeyCache>>,
    ) -> Result<Provider, Error> {
        signatures::install();
        let (keys, files) = match config.load_jwks(name)? {
            Some(keys) => {
                let fingerprints =
                    keys.iter().map(|key| fingerprint(key.to_string().as_bytes())).collect();
                let file =
                    CertificateFile { option: "oidc.jwks_file", fingerprints, validity: None };
                (ProviderKeys::File(Arc::new(KeySet::new(&keys))), vec![file])
            }
            None => {
                let (roots, files) = config.load_roots(name)?;
                let fetcher = KeyFetcher::new(config, roots)?;
                (ProviderKeys::Fetched(fetcher, cache.cloned().unwrap_or_default()), files)
            }
        };
        Ok(Provider { name: name.to_string(), config: config.clone(), files, keys })
    }

    /// `None` if the keys come from a file.
    pub(crate) fn cache(&self) -> Option<&Arc<KeyCache>> {
        match &self.keys {
            ProviderKeys::File(_) => None,
            ProviderKeys::Fetched(_, cache) => Some(cache),
        }
    }

    pub(super) fn current_keys(&self) -> Option<Arc<KeySet>> {
        match &self.keys {
            ProviderKeys::File(keys) => Some(keys.clone()),
            ProviderKeys::Fetched(_, cache) => cache.current(&self.config),
        }
    }

    /// Updates the cache. Returns whether the provider has withdrawn a key.
    pub(crate) async fn fetch_keys(&self) -> Result<bool, String> {
        let ProviderKeys::Fetched(fetcher, cache) = &self.keys else { return Ok(false) };
        let began = Instant::now();
        let keys = fetcher.fetch(&self.config).await.inspect_err(|_| {
            cache.store(began, None);
        })?;
        Ok(cache.store(began, Some(keys)))
    }
}
