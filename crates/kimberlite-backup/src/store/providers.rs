//! Connects to the buckets of each provider.
//!
//! Without credentials object_store asks the machine's metadata service, which takes long to fail
//! and uses an identity that nobody has chosen. That happens here only on request.

use std::str::FromStr;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use super::errors::with_cause;
use super::transport::{Connector, client_options};
use super::variables::validate;

/// Where Azure App Service and Container Apps issue tokens. It lacks the provider's prefix.
const AZURE_IDENTITY_ENDPOINT: &str = "IDENTITY_ENDPOINT";
/// The TLS library's message for an empty trust store.
const NO_CA_CERTIFICATES: &str = "No CA certificates";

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
    /// The settings whose names have this prefix. Values are trimmed, because secrets that come
    /// from files often end with a newline. An empty variable counts as unset.
    fn settings<K: FromStr>(&self, prefix: &str) -> Result<Vec<(K, &str)>, Error> {
        let mut settings = Vec::new();
        for (name, value) in self.variables.iter().filter(|(name, _)| name.starts_with(prefix)) {
            let value = value.trim();
            if !value.is_empty()
                && let Ok(key) = name.to_lowercase().parse()
            {
                validate(name, value)?;
                settings.push((key, value));
            }
        }
        Ok(settings)
    }

    /// The server or account within which a bucket's name is unique; empty if the name is global.
    pub(super) fn service(&self, scheme: &str) -> String {
        let names: &[&str] = match scheme {
            "s3" => &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"],
            "az" => &["AZURE_STORAGE_ACCOUNT_NAME"],
            _ => &[],
        };
        let values = names
            .iter()
            .filter_map(|wanted| self.variables.iter().find(|(name, _)| name == wanted));
        let value = values.map(|(_, value)| value.trim()).find(|value| !value.is_empty());
        // Only the host and port of a URL are certain not to be secret.
        value.map_or("", |value| value.split('/').nth(2).unwrap_or(value)).to_string()
    }

    fn has_http_endpoint(&self, prefix: &str) -> bool {
        self.variables.iter().any(|(name, value)| {
            let is_endpoint = name.contains("ENDPOINT") || name.ends_with("BASE_URL");
            name.starts_with(prefix) && is_endpoint && value.starts_with("http://")
        })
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
    #[expect(deprecated, reason = "aws-lc, the alternative, is larger and harder to build")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    match scheme {
        "s3" => s3(bucket, options),
        "az" => azure(bucket, options),
        "gs" => google(bucket, options),
        _ => Err(Error::invalid(format!(
            "backups do not support {scheme}://; use a directory, s3://BUCKET/PATH, \
             az://CONTAINER/PATH or gs://BUCKET/PATH"
        ))),
    }
}

fn s3(bucket: &str, options: &StoreOptions) -> Result<Arc<dyn ObjectStore>, Error> {
    use AmazonS3ConfigKey::{AccessKeyId, RoleArn, SecretAccessKey, WebIdentityTokenFile};
    let settings = options.settings("AWS_")?;
    options.check_credentials(
        &settings,
        &[&[AccessKeyId, SecretAccessKey], &[WebIdentityTokenFile, RoleArn]],
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    )?;
    // A bucket with object lock refuses objects without a checksum.
    let builder =
        AmazonS3Builder::new().with_checksum_algorithm(Checksum::SHA256).with_retry(no_retries());
    build(options.has_http_endpoint("AWS_"), |client| {
        let builder = builder.clone().with_client_options(client).with_http_connector(Connector);
        let builder = settings.iter().fold(builder, |b, (key, value)| b.with_config(*key, *value));
        builder.with_bucket_name(bucket).build()
    })
}

fn azure(container: &str, options: &StoreOptions) -> Result<Arc<dyn ObjectStore>, Error> {
    use AzureConfigKey::{
        AccessKey, AuthorityId, ClientId, ClientSecret, CredentialType, FederatedTokenFile, SasKey,
        Token,
    };
    let mut settings = Vec::new();
    if options.instance_credentials {
        settings = options.settings(AZURE_IDENTITY_ENDPOINT)?;
    }
    settings.extend(options.settings("AZURE_")?);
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
    let builder = MicrosoftAzureBuilder::new().with_retry(no_retries());
    build(options.has_http_endpoint("AZURE_"), |client| {
        let builder = builder.clone().with_client_options(client).with_http_connector(Connector);
        let builder = settings.iter().fold(builder, |b, (key, value)| b.with_config(*key, *value));
        builder.with_container_name(container).build()
    })
}

fn google(bucket: &str, options: &StoreOptions) -> Result<Arc<dyn ObjectStore>, Error> {
    use GoogleConfigKey::{ApplicationCredentials, ServiceAccount, ServiceAccountKey};
    let settings = options.settings("GOOGLE_")?;
    options.check_credentials(
        &settings,
        &[&[ApplicationCredentials], &[ServiceAccount], &[ServiceAccountKey]],
        "GOOGLE_APPLICATION_CREDENTIALS to a key file",
    )?;
    let builder = GoogleCloudStorageBuilder::new().with_retry(no_retries());
    build(options.has_http_endpoint("GOOGLE_"), |client| {
        let builder = builder.clone().with_client_options(client).with_http_connector(Connector);
        let builder = settings.iter().fold(builder, |b, (key, value)| b.with_config(*key, *value));
        builder.with_bucket_name(bucket).build()
    })
}

/// The `retry` module retries instead.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

fn build<S: ObjectStore>(
    has_http_endpoint: bool,
    with_client: impl Fn(ClientOptions) -> object_store::Result<S>,
) -> Result<Arc<dyn ObjectStore>, Error> {
    let client = client_options();
    let mut store = with_client(client.clone());
    if store.is_err() && has_http_endpoint {
        // The HTTP client requires CA certificates even if it never uses TLS.
        store = with_client(client.with_no_system_certificates(true));
    }
    match store.map_err(|error| with_cause(&error)) {
        Ok(store) => Ok(Arc::new(store)),
        Err(cause) if cause.contains(NO_CA_CERTIFICATES) => Err(Error::invalid(
            "cannot use TLS for the bucket: no CA certificates were found. Install the \
             ca-certificates package, or set SSL_CERT_FILE to a PEM bundle",
        )),
        Err(cause) => {
            let problem = without_credentials(&cause);
            Err(Error::invalid(format!("the bucket's settings are invalid: {problem}")))
        }
    }
}

/// The parsers of a provider's credentials quote what they reject: a line of a private key, a JSON
/// string, or a whole key that was given as a path.
fn without_credentials(cause: &str) -> String {
    let has = |words: &[&str]| words.iter().any(|word| cause.contains(word));
    if has(&["Unable to open service account file"]) {
        "cannot open the service account file; its variable must contain a path".to_string()
    } else if has(&["Unable to decode service account file"]) {
        "cannot decode the service account file; it must be the key's JSON in UTF-8".to_string()
    } else if has(&["pem", "PEM", "RSA"]) {
        "the service account's private_key is not an RSA key in PEM".to_string()
    } else {
        kimberlite_wire::secrets::mask(cause)
    }
}
