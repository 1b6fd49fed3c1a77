//! Objects in a bucket of S3, Azure or Google.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::{Error, ErrorCode};
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStore, ObjectStoreExt, PutMode};

use super::providers::{StoreOptions, connect};

#[derive(Clone)]
pub(super) struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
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
                "after {scheme}:// comes the bucket's name, of letters, digits, dots, dashes and \
                 underscores; credentials and the server's address are environment variables"
            )));
        }
        let prefix = Path::parse(prefix)
            .map_err(|e| Error::invalid(format!("the path in the bucket is invalid: {e}")))?;
        Ok(Bucket { store: connect(scheme, name, options)?, prefix })
    }

    fn path(&self, path: &str) -> Path {
        self.prefix.parts().chain(Path::from(path).parts()).collect()
    }

    pub(super) async fn list(&self, path: &str, place: &str) -> Result<Vec<String>, Error> {
        let listed = self.store.list_with_delimiter(Some(&self.path(path))).await;
        let listed = listed.map_err(|e| failed("list", place, &e))?;
        let paths = listed.objects.into_iter().map(|o| o.location).chain(listed.common_prefixes);
        Ok(paths.filter_map(|path| path.filename().map(str::to_owned)).collect())
    }

    pub(super) async fn get(
        &self,
        path: &str,
        place: &str,
        check_len: impl FnOnce(u64) -> Result<(), Error>,
    ) -> Result<Option<Bytes>, Error> {
        let response = match self.store.get(&self.path(path)).await {
            Err(StoreError::NotFound { .. }) => return Ok(None),
            response => response.map_err(|e| failed("read", place, &e))?,
        };
        check_len(response.meta.size)?;
        response.bytes().await.map(Some).map_err(|e| failed("read", place, &e))
    }

    /// Returns `false` if the object exists.
    pub(super) async fn create(
        &self,
        path: &str,
        place: &str,
        bytes: Bytes,
    ) -> Result<bool, Error> {
        let path = self.path(path);
        let create = self.store.put_opts(&path, bytes.clone().into(), PutMode::Create.into());
        let written = match create.await {
            // Conditional writes are switched off, for a server that lacks them.
            Err(StoreError::NotImplemented { .. }) => match self.store.head(&path).await {
                Ok(_) => return Ok(false),
                Err(StoreError::NotFound { .. }) => self.store.put(&path, bytes.into()).await,
                Err(error) => Err(error),
            },
            written => written,
        };
        match written {
            Ok(_) => Ok(true),
            Err(StoreError::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(failed("write", place, &error)),
        }
    }
}

fn failed(what: &str, place: &str, error: &StoreError) -> Error {
    let code = match error {
        StoreError::PermissionDenied { .. } => ErrorCode::PermissionDenied,
        StoreError::Unauthenticated { .. } => ErrorCode::AuthFailed,
        _ => ErrorCode::Storage,
    };
    let mut detail = format!("cannot {what} {place}: {error}");
    // The innermost cause, such as a refused connection, is not part of the text.
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    if let Some(cause) = causes.last().map(ToString::to_string).filter(|c| !detail.contains(c)) {
        detail += &format!(": {cause}");
    }
    Error::new(code, detail)
}
