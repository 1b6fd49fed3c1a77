//! The task that keeps the OIDC provider's keys current.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::state::SharedState;

/// The minimum time between two fetches, however many tokens name unknown keys. Handshakes wait for
/// the next fetch, so this must be well below a client's patience.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) async fn refresh_keys(shared: Arc<SharedState>) {
    let (cache, mut last_failure) = (&shared.oidc_keys, None);
    loop {
        let (began, tokens) = (Instant::now(), shared.tokens());
        let Some(provider) = &tokens.provider else {
            cache.store(began, None);
            cache.wanted.notified().await;
            continue;
        };
        let (fetched, issuer) = (provider.fetch_keys().await, provider.config.issuer.as_str());
        let failure = fetched.as_ref().err().cloned();
        match failure.as_deref() {
            _ if failure == last_failure => {}
            Some(error) => warn!(issuer, error, "cannot fetch the OIDC provider's keys"),
            None => info!(issuer, "the OIDC provider's keys are available again"),
        }
        if cache.store(began, fetched.ok()) {
            shared.recheck_tokens();
        }
        let mut interval = Duration::from_millis(provider.config.key_refresh_ms);
        if failure.is_some() {
            shared.metrics.failed_key_fetches.add(1);
            interval = interval.min(RETRY_INTERVAL);
        }
        last_failure = failure;
        sleep(MIN_INTERVAL).await;
        let _ = timeout(interval.saturating_sub(MIN_INTERVAL), cache.wanted.notified()).await;
    }
}
