//! Connects to the buckets of each provider.
//!
//! Without credentials object_store asks the machine's metadata service, which takes long to fail
//! and uses an identity that nobody has chosen. That happens here only on request.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientOptions, ObjectStore, RetryConfig};

/// How long one request may take: a large object at 55 KB/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// How often a request is repeated, with growing pauses of some seconds in all.
const MAX_RETRIES: usize = 6;

/// How to reach a bucket.
#[derive(Clone, Default)]
pub struct StoreOptions {
    /// Settings under the names of their environment variables, such as `AWS_ACCESS_KEY_ID`. Those
    /// that do not concern the bucket's provider are ignored.
    pub variables: Vec<(String, String)>,
    /// Whether to ask the machine's metadata service for credentials if `variables` has none.
    pub instance_credentials: bool,
}

impl std::fmt::Debug for StoreOptions {
    // By hand, so that no log shows secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreOptions").finish_non_exhaustive()
    }
}

impl StoreOptions {
    /// The provider's settings; an empty variable counts as unset.
    fn settings<K: FromStr>(&self, prefix: &str) -> Vec<(K, &str)> {
        let set = self.variables.iter().filter(|(n, v)| n.starts_with(prefix) && !v.is_empty());
        set.filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, &value[..])))
            .collect()
    }

    /// Fails unless the settings have one of these sets of keys. `usual` names the common ones.
    fn check_credentials<K: PartialEq>(
        &self,
        settings: &[(K, &str)],
        alternatives: &[&[K]],
        usual: &str,
    ) -> Result<(), Error> {
        let is_set = |key: &K| settings.iter().any(|(set, _)| set == key);
        if self.instance_credentials || alternatives.iter().any(|keys| keys.iter().all(is_set)) {
            return Ok(());
        }
        let detail = format!(
            "there are no credentials for the bucket; set {usual}, or use this machine's own \
             identity with --instance-credentials"
        );
        Err(Error::new(ErrorCode::AuthFailed, detail))
    }
}

/// Checks the settings; nothing is sent yet.
pub(super) fn connect(
    scheme: &str,
    bucket: &str,
    options: &StoreOptions,
) -> Result<Arc<dyn ObjectStore>, Error> {
    // The HTTP client takes the process's provider; this fails only if there is one already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    match scheme {
        "s3" => s3(bucket, options),
        "az" => azure(bucket, options),
        "gs" => google(bucket, options),
        _ => Err(Error::invalid(format!(
            "a backup cannot be kept at {scheme}://; name a folder, s3://BUCKET/PATH, \
             az://CONTAINER/PATH or gs://BUCKET/PATH"
        ))),
    }
}

fn s3(bucket: &str, options: &StoreOptions) -> Result<Arc<dyn ObjectStore>, Error> {
    use AmazonS3ConfigKey::{AccessKeyId, RoleArn, SecretAccessKey, WebIdentityTokenFile};
    let settings = options.settings("AWS_");
    options.check_credentials(
        &settings,
        &[&[AccessKeyId, SecretAccessKey], &[WebIdentityTokenFile, RoleArn]],
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    )?;
    // A bucket with object lock refuses objects without a checksum.
    let builder = AmazonS3Builder::new().with_checksum_algorithm(Checksum::SHA256);
    let builder = builder.with_client_options(client_options()).with_retry(retries());
    let builder = settings.into_iter().fold(builder, |b, (key, value)| b.with_config(key, value));
    built(builder.with_bucket_name(bucket).build())
}

fn azure(container: &str, options: &StoreOptions) -> Result<Arc<dyn ObjectStore>, Error> {
    use AzureConfigKey::{
        AccessKey, AuthorityId, ClientId, ClientSecret, CredentialType, FederatedTokenFile, SasKey,
        Token,
    };
    let mut settings = options.settings("AZURE_");
    // This setting could choose the metadata service in spite of other credentials.
    settings.retain(|(key, _)| *key != CredentialType || options.instance_credentials);
    options.check_credentials(
        &settings,
        &[
            &[AccessKey],
            &[SasKey],
            &[Token],
            &[ClientId, AuthorityId, ClientSecret],
            &[ClientId, AuthorityId, FederatedTokenFile],
        ],
        "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
    )?;
    let builder = MicrosoftAzureBuilder::new();
    let builder = builder.with_client_options(client_options()).with_retry(retries());
    let builder = settings.into_iter().fold(builder, |b, (key, value)| b.with_config(key, value));
    built(builder.with_container_name(container).build())
}

fn google(bucket: &str, options: &StoreOptions) -> Result<Arc<dyn ObjectStore>, Error> {
    use GoogleConfigKey::{ApplicationCredentials, ServiceAccount, ServiceAccountKey};
    let settings = options.settings("GOOGLE_");
    options.check_credentials(
        &settings,
        &[&[ApplicationCredentials], &[ServiceAccount], &[ServiceAccountKey]],
        "GOOGLE_APPLICATION_CREDENTIALS to a key file",
    )?;
    let builder = GoogleCloudStorageBuilder::new();
    let builder = builder.with_client_options(client_options()).with_retry(retries());
    let builder = settings.into_iter().fold(builder, |b, (key, value)| b.with_config(key, value));
    built(builder.with_bucket_name(bucket).build())
}

fn client_options() -> ClientOptions {
    ClientOptions::new().with_timeout(REQUEST_TIMEOUT)
}

fn retries() -> RetryConfig {
    RetryConfig { max_retries: MAX_RETRIES, ..RetryConfig::default() }
}

fn built(store: object_store::Result<impl ObjectStore>) -> Result<Arc<dyn ObjectStore>, Error> {
    match store {
        Ok(store) => Ok(Arc::new(store)),
        Err(error) => Err(Error::invalid(format!("the bucket's settings are invalid: {error}"))),
    }
}
