//! Discovers and downloads a provider's keys. No URL comes from a token.

use std::error::Error as StdError;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::Error;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;

use super::keys::KeySet;
use crate::config::OidcConfig;
use crate::config::oidc::{is_loopback, is_secure, listed_keys};
use crate::truncate::truncated;

/// For each request, including its body.
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_DOCUMENT_BYTES: usize = 1 << 20;

/// An HTTP client that trusts one provider's CAs.
#[derive(Clone)]
pub(super) struct KeyFetcher {
    client: Client,
}

impl KeyFetcher {
    pub(super) fn new(config: &OidcConfig, roots: RootCertStore) -> Result<KeyFetcher, Error> {
        let invalid = |error: &dyn StdError| Error::invalid(format!("oidc: {}", causes(error)));
        #[expect(deprecated, reason = "aws-lc, the alternative, is larger and harder to build")]
        let ring = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(ring)
            .with_safe_default_protocol_versions()
            .map_err(|e| invalid(&e))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .user_agent(concat!("kimberlite-server/", env!("CARGO_PKG_VERSION")))
            .redirect(Policy::none())
            .pool_max_idle_per_host(0)
            .timeout(TIMEOUT);
        let builder = match Url::parse(config.first_url()).is_ok_and(|url| is_loopback(&url)) {
            true => builder.no_proxy(),
            false => builder.https_only(true),
        };
        Ok(KeyFetcher { client: builder.build().map_err(|e| invalid(&e))? })
    }

    pub(super) async fn fetch(&self, config: &OidcConfig) -> Result<KeySet, String> {
        let url = match config.jwks_url.is_empty() {
            true => self.discover(&config.issuer).await?,
            false => config.jwks_url.clone(),
        };
        let document = self.get(&url).await?;
        listed_keys(&document).map(KeySet::new).map_err(|why| format!("the response {why}"))
    }

    /// Returns the URL of the keys.
    async fn discover(&self, issuer: &str) -> Result<String, String> {
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let discovery = self.get(&url).await?;
        let stated = discovery["issuer"].as_str().unwrap_or_default();
        if stated != issuer {
            let stated = truncated(stated, 300);
            return Err(format!("its issuer is {stated:?}; oidc.issuer must be exactly the same"));
        }
        Ok(discovery["jwks_uri"].as_str().unwrap_or_default().to_string())
    }

    async fn get(&self, url: &str) -> Result<Value, String> {
        let url = Url::parse(url).ok().filter(is_secure).ok_or("jwks_uri is not an HTTPS URL")?;
        let mut response = self.client.get(url.clone()).send().await.map_err(|e| causes(&e))?;
        if response.status() != StatusCode::OK {
            return Err(format!("{url} returned {}", response.status()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|e| causes(&e))? {
            if body.len() + chunk.len() > MAX_DOCUMENT_BYTES {
                return Err(format!("{url} returned more than {MAX_DOCUMENT_BYTES} bytes"));
            }
            body.extend_from_slice(&chunk);
        }
        serde_json::from_slice(&body).map_err(|e| format!("{url} returned invalid JSON: {e}"))
    }
}

fn causes(error: &dyn StdError) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {}", causes(cause)))
}
