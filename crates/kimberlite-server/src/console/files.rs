//! The console's files. They are read once, so that no request reaches the file system, and an
//! upgrade on disk cannot mix two versions.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use hyper::StatusCode;
use kimberlite_crypto::read_small_file;
use kimberlite_wire::Error;

use super::response::Response;

pub(super) const REMEDY: &str = "Install the package's share directory next to bin, or run \
    `cargo xtask console` in a source checkout. Then restart the server.";

const MEDIA_TYPES: [(&str, &str); 5] = [
    ("index.html", "text/html; charset=utf-8"),
    ("console.js", "text/javascript; charset=utf-8"),
    ("console.css", "text/css; charset=utf-8"),
    ("icon.svg", "image/svg+xml"),
    ("kimberlite.wasm", "application/wasm"),
];
const MAX_FILE_BYTES: usize = 256 << 20;

struct File {
    name: &'static str,
    media_type: &'static str,
    etag: String,
    content: Bytes,
}

pub(super) struct Files(Vec<File>);

impl Files {
    pub(super) fn load(configured: &Path) -> Result<Files, Error> {
        let directory = directory(configured).map_err(|error| {
            Error::invalid(format!("cannot locate this program: {error}; set console.directory"))
        })?;
        let mut files = Vec::new();
        for (name, media_type) in MEDIA_TYPES {
            let path = directory.join(name);
            let mut content = read_small_file(&path, MAX_FILE_BYTES).map_err(|error| {
                Error::invalid(format!("cannot read {}: {error}. {REMEDY}", path.display()))
            })?;
            let etag = format!("\"{:x}-{:08x}\"", content.len(), crc32c::crc32c(&content));
            files.push(File {
                name,
                media_type,
                etag,
                content: std::mem::take(&mut *content).into(),
            });
        }
        Ok(Files(files))
    }

    pub(super) fn get(&self, name: &str, cached_etags: &str) -> Response {
        let name = if name.is_empty() { "index.html" } else { name };
        let Some(file) = self.0.iter().find(|file| file.name == name) else {
            return Response::status(StatusCode::NOT_FOUND);
        };
        let response = Response::new(StatusCode::OK, file.media_type, file.content.clone());
        // The page's URL can contain an authorization code, so it must stay out of caches.
        if name == "index.html" { response } else { response.cacheable(&file.etag, cached_etags) }
    }
}

fn directory(configured: &Path) -> io::Result<PathBuf> {
    if !configured.as_os_str().is_empty() {
        return Ok(configured.into());
    }
    let program = std::env::current_exe()?.canonicalize()?;
    let prefix = program.ancestors().take(3).last().unwrap_or(&program);
    Ok(prefix.join("share").join("kimberlite").join("console"))
}
