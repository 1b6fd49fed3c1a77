//! A file whose token another program replaces, as Kubernetes does.

use std::io;
use std::path::{Path, PathBuf};

use kimberlite_crypto::{read_small_file, shown_path};
use kimberlite_wire::text::{MAX_TOKEN_FILE_BYTES, decode_token};
use kimberlite_wire::{Error, limit};
use tokio::sync::Mutex;

pub(super) struct TokenFile {
    path: PathBuf,
    /// The last content, or why there was none. It is locked during a read, so that an older token
    /// never replaces a newer one.
    last: Mutex<Result<String, Error>>,
}

impl TokenFile {
    /// Also returns the current token.
    pub(super) fn open(path: &Path) -> Result<(TokenFile, String), Error> {
        // Links stay unresolved, because replacing one is how Kubernetes rotates a token.
        let path = std::path::absolute(path).map_err(|e| unusable(path, &e))?;
        let token = read(&path).map_err(|e| unusable(&path, &e))?;
        Ok((TokenFile { path, last: Mutex::new(Ok(token.clone())) }, token))
    }

    /// Calls `renew` if the token has changed. An unusable file may be in the middle of an update,
    /// so the previous token stays in use.
    pub(super) async fn check(&self, renew: impl FnOnce(&str)) {
        let (mut last, path) = (self.last.lock().await, self.path.clone());
        let Ok(found) = tokio::task::spawn_blocking(move || read(&path)).await else { return };
        let found = found.map_err(|e| unusable(&self.path, &e));
        match &found {
            _ if found == *last => {}
            Ok(token) => renew(token),
            Err(error) => tracing::warn!(%error, "the previous token stays in use"),
        }
        *last = found;
    }
}

fn read(path: &Path) -> io::Result<String> {
    // Opening a pipe could block forever.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let bytes = read_small_file(path, MAX_TOKEN_FILE_BYTES)?;
    let token = decode_token(&bytes).map_err(io::Error::other)?;
    if !(1..=limit::TOKEN_BYTES).contains(&(token.len() as u64)) {
        let bound = limit::TOKEN_BYTES;
        return Err(io::Error::other(format!("it must contain a token of 1 to {bound} bytes")));
    }
    Ok(token)
}

fn unusable(path: &Path, why: &io::Error) -> Error {
    Error::invalid(format!("token_file {}: {why}", shown_path(path)))
}
