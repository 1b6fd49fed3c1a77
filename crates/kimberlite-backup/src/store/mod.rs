//! Where a backup is kept: a folder or a bucket, in which objects are created, listed and read.

mod bucket;
mod errors;
mod folder;
mod providers;
mod retry;
mod transport;
mod variables;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_crypto::{Fingerprint, KeyRing};
use kimberlite_wire::{Error, ErrorCode};

use self::bucket::Bucket;
pub use self::providers::StoreOptions;
pub use self::retry::RetryOptions;
use crate::blocking::blocking;
use crate::encryption::Encryption;

/// A folder or a place in a bucket, for the backup of one database. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Store {
    location: Arc<str>,
    /// `None` for a folder.
    bucket: Option<Bucket>,
    pub(crate) encryption: Encryption,
    pub(crate) renewal: Option<Duration>,
    pub(crate) generation: Option<u64>,
}

impl Store {
    /// The store at a folder's path, `s3://BUCKET/PATH`, `az://CONTAINER/PATH` or
    /// `gs://BUCKET/PATH`; nothing is read or created yet. INVALID_ARGUMENT for any other location,
    /// AUTH_FAILED for a bucket without credentials.
    pub fn open(location: &str, options: &StoreOptions) -> Result<Store, Error> {
        if location.is_empty() {
            return Err(Error::invalid(
                "the backup location is empty; specify a directory or a bucket",
            ));
        }
        let url = location.split_once("://");
        // Libraries that join paths make one slash of two.
        let scheme = location.split_once(':').map_or("", |(scheme, _)| scheme);
        if url.is_none()
            && ["s3", "az", "gs", "embedded"].iter().any(|s| s.eq_ignore_ascii_case(scheme))
        {
            return Err(Error::invalid(format!(
                "the backup location begins with {scheme}:; write a bucket as s3://BUCKET/PATH, \
                 with two slashes, or put ./ before a directory of this name"
            )));
        }
        let bucket = url.map(|(scheme, rest)| Bucket::open(scheme, rest, options)).transpose()?;
        let encryption = Encryption::Unspecified;
        Ok(Store { location: location.into(), bucket, encryption, renewal: None, generation: None })
    }

    /// Sets the backup's keys, or permits a plaintext backup of an encrypted source. Either choice
    /// compresses a new backup. A backup run starts a new generation when the first key changes.
    #[must_use]
    pub fn with_encryption(self, encryption: Encryption) -> Store {
        Store { encryption, ..self }
    }

    /// Makes backup runs start a new generation when the newest one is at least this old. With
    /// zero, [`back_up`](crate::back_up) always does so, and [`follow`](crate::follow) never.
    #[must_use]
    pub fn with_renewal(self, period: Duration) -> Store {
        Store { renewal: Some(period), ..self }
    }

    /// Restores, verifies and repairs from this generation, instead of the one that ends last.
    #[must_use]
    pub fn with_generation(self, number: u64) -> Store {
        Store { generation: Some(number), ..self }
    }

    /// The key for new objects.
    pub(crate) fn current_key(&self) -> Option<Fingerprint> {
        self.encryption.keys().map(KeyRing::current)
    }

    /// Replaces the default retry options. They have no effect on a directory.
    #[must_use]
    pub fn with_retry(mut self, options: RetryOptions) -> Store {
        if let Some(bucket) = &mut self.bucket {
            bucket.retrier.options = options;
        }
        self
    }

    /// Whether a request has failed permanently since the previous call. The error code does not
    /// tell: both an outage and a deleted bucket are STORAGE.
    pub(crate) fn take_permanent_failure(&self) -> bool {
        self.bucket.as_ref().is_some_and(|bucket| bucket.retrier.take_permanent_failure())
    }

    /// Where it is, as it was given.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// What distinguishes a bucket from others of its name; `None` for a directory.
    pub(crate) fn service(&self) -> Option<&str> {
        self.bucket.as_ref().map(|bucket| &*bucket.service)
    }

    /// What errors call an object, which for a folder is also its path.
    pub(crate) fn place(&self, path: &str) -> String {
        format!("{}/{path}", self.location.trim_end_matches('/'))
    }

    /// The names and sizes in a directory; none if it does not exist.
    pub(crate) async fn list(&self, path: &str) -> Result<BTreeMap<String, u64>, Error> {
        let place = self.place(path);
        match &self.bucket {
            Some(bucket) => bucket.list(path, &place).await,
            None => blocking(move || folder::list(place.as_ref())).await,
        }
    }

    /// Whether a directory has a subdirectory with this number or a higher one. A bucket returns
    /// none of the lower ones.
    pub(crate) async fn has_folder_from(&self, path: &str, first: &str) -> Result<bool, Error> {
        let place = self.place(path);
        match &self.bucket {
            Some(bucket) => bucket.has_object_after(path, first, &place).await,
            None => {
                let first = first.to_owned();
                blocking(move || folder::has_number_from(place.as_ref(), &first)).await
            }
        }
    }

    /// The highest number among the names in a directory, or 0.
    pub(crate) async fn highest_number(&self, path: &str) -> Result<u64, Error> {
        let names = self.list(path).await?;
        Ok(names.keys().filter_map(|name| name.parse::<u64>().ok()).max().unwrap_or(0))
    }

    /// An object; `None` if it does not exist. CORRUPTION if it is longer than `max_bytes`.
    pub(crate) async fn get(&self, path: &str, max_bytes: u64) -> Result<Option<Bytes>, Error> {
        let place = self.place(path);
        let name = place.clone();
        let check_len = move |len: u64| {
            let detail = || format!("{name} has {len} bytes; a backup writes at most {max_bytes}");
            if len > max_bytes { Err(Error::new(ErrorCode::Corruption, detail())) } else { Ok(()) }
        };
        match &self.bucket {
            Some(bucket) => bucket.get(path, &place, check_len).await,
            None => blocking(move || folder::get(place.as_ref(), check_len)).await,
        }
    }

    /// Creates an object, durably and whole or not at all. It may exist already with these bytes,
    /// if a response was lost or another backup of the same log was faster.
    pub(crate) async fn create(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        match self.create_or_get(path, bytes.clone(), bytes.len() as u64).await? {
            Some(existing) if existing != bytes => Err(self.conflict(path)),
            _ => Ok(()),
        }
    }

    /// Creates an object, or else returns the existing one.
    pub(crate) async fn create_or_get(
        &self,
        path: &str,
        bytes: Bytes,
        max_bytes: u64,
    ) -> Result<Option<Bytes>, Error> {
        let place = self.place(path);
        let is_new = match &self.bucket {
            Some(bucket) => bucket.create(path, &place, bytes).await?,
            None => blocking(move || folder::create(place.as_ref(), &bytes)).await?,
        };
        if is_new {
            return Ok(None);
        }
        self.get(path, max_bytes).await?.map(Some).ok_or_else(|| {
            let place = self.place(path);
            let detail = format!("{place} is being written by another process; try again");
            Error::new(ErrorCode::Storage, detail)
        })
    }

    /// The error for an existing object that differs from the intended one.
    pub(crate) fn conflict(&self, path: &str) -> Error {
        let detail = format!(
            "{} exists with different content: another database is backed up to the same location; \
             use one location per database",
            self.place(path)
        );
        Error::new(ErrorCode::OffsetMismatch, detail)
    }
}
