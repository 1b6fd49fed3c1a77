//! Objects in a bucket of S3, Azure or Google.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::Error;
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStore, ObjectStoreExt, PutMode};

use super::errors::{FailureKind, classify};
use super::providers::{StoreOptions, connect};
use super::retry::Retrier;

#[derive(Clone)]
pub(super) struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    pub service: Arc<str>,
    pub retrier: Retrier,
}

impl std::fmt::Debug for Bucket {
    // By hand, so that no log shows secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Bucket({})", self.prefix)
    }
}

impl Bucket {
    /// `rest` is the bucket's name and a path in it.
    pub(super) fn open(scheme: &str, rest: &str, options: &StoreOptions) -> Result<Bucket, Error> {
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        // The location is not quoted, because a URL may hold a password.
        if name.is_empty() || !name.chars().all(is_plain) {
            return Err(Error::invalid(format!(
                "{scheme}:// requires a bucket name of letters, digits, dots, dashes and \
                 underscores; credentials and the server's address are environment variables"
            )));
        }
        // A signed URL would otherwise become a path, which every message shows.
        let query = prefix.split_once('?').map_or("", |(_, query)| query).to_ascii_lowercase();
        if ["sig=", "signature=", "secret", "token="].iter().any(|word| query.contains(word)) {
            let detail = "a bucket's location takes no credentials; set environment variables";
            return Err(Error::invalid(detail));
        }
        let prefix = Path::parse(prefix)
            .map_err(|e| Error::invalid(format!("the path in the bucket is invalid: {e}")))?;
        let (store, service) = (connect(scheme, name, options)?, options.service(scheme).into());
        Ok(Bucket { store, prefix, service, retrier: Retrier::default() })
    }

    fn path(&self, path: &str) -> Path {
        self.prefix.parts().chain(Path::from(path).parts()).collect()
    }

    pub(super) async fn list(
        &self,
        path: &str,
        place: &str,
    ) -> Result<BTreeMap<String, u64>, Error> {
        let path = &self.path(path);
        let request = || self.store.list_with_delimiter(Some(path));
        let listed = self.retrier.run(&format!("list {place}"), request).await?;
        let objects = listed.objects.into_iter().map(|object| (object.location, object.size));
        let children = listed.common_prefixes.into_iter().map(|prefix| (prefix, 0)).chain(objects);
        // Web consoles represent a directory by an empty object with the directory's own path.
        let children = children.filter(|(child, _)| child != path);
        Ok(children.filter_map(|(child, len)| Some((child.filename()?.to_owned(), len))).collect())
    }

    /// Whether any object under a directory sorts after a name in it.
    pub(super) async fn has_object_after(
        &self,
        path: &str,
        name: &str,
        place: &str,
    ) -> Result<bool, Error> {
        let offset = self.path(&format!("{path}/{name}"));
        let path = self.path(path);
        let request = || async {
            let mut objects = self.store.list_with_offset(Some(&path), &offset);
            let first = poll_fn(|context| objects.as_mut().poll_next(context)).await;
            first.transpose().map(|object| object.is_some())
        };
        self.retrier.run(&format!("list {place}"), request).await
    }

    pub(super) async fn get(
        &self,
        path: &str,
        place: &str,
        check_len: impl Fn(u64) -> Result<(), Error>,
    ) -> Result<Option<Bytes>, Error> {
        let path = self.path(path);
        let request = || async {
            let response = match self.store.get(&path).await {
                Err(StoreError::NotFound { .. }) => return Ok(None),
                response => response?,
            };
            match check_len(response.meta.size) {
                Ok(()) => Ok(Some(Ok(response.bytes().await?))),
                Err(too_long) => Ok(Some(Err(too_long))),
            }
        };
        self.retrier.run(&format!("read {place}"), request).await?.transpose()
    }

    /// Returns `false` if the object exists.
    pub(super) async fn create(
        &self,
        path: &str,
        place: &str,
        bytes: Bytes,
    ) -> Result<bool, Error> {
        let path = self.path(path);
        self.retrier.run(&format!("write {place}"), || self.create_once(&path, bytes.clone())).await
    }

    async fn create_once(&self, path: &Path, bytes: Bytes) -> object_store::Result<bool> {
        let is_permanent = |error: &StoreError| classify(error) == FailureKind::Permanent;
        match self.store.put_opts(path, bytes.clone().into(), PutMode::Create.into()).await {
            Ok(_) => Ok(true),
            // This variant covers every 409, including a conflict with a write still in progress.
            Err(error @ StoreError::AlreadyExists { .. }) if is_permanent(&error) => Ok(false),
            // Azure checks the permission to overwrite before it checks the condition.
            Err(denied @ StoreError::PermissionDenied { .. }) => {
                match self.store.head(path).await {
                    Ok(_) => Ok(false),
                    Err(error) => Err(if is_permanent(&error) { denied } else { error }),
                }
            }
            // Conditional writes are switched off, for a server that lacks them.
            Err(StoreError::NotImplemented { .. }) => match self.store.head(path).await {
                Err(StoreError::NotFound { .. }) => {
                    self.store.put(path, bytes.into()).await.map(|_| true)
                }
                found => found.map(|_| false),
            },
            Err(error) => Err(error),
        }
    }
}
