//! The file of `--database-marker`, which tells an unmounted disk from a first start.

use std::io;
use std::path::Path;

use kimberlite_engine::has_database_files;
use kimberlite_server::{Server, ServerSettings};
use kimberlite_wire::{Error, ErrorCode};

/// The marker's text. A file with other content is never overwritten, in case of a mistyped path.
const CONTENT: &[u8] = b"A Kimberlite server has had a database. See --database-marker.\n";

/// Starts the server, and then creates the marker. STORAGE if the marker already exists, but the
/// data directory has no database.
pub(super) fn start_server(
    marker: Option<&Path>,
    config: &ServerSettings,
) -> Result<Server, Error> {
    // A member with an empty directory gets the database from the others.
    let is_single_node = config.cluster.members.is_empty() && !config.memory && !config.read_only;
    let Some(marker) = marker.filter(|_| is_single_node) else {
        return Server::start_with(config.clone());
    };
    let (file, directory) = (marker.display(), config.data_dir.display());
    let failed = |e: io::Error| {
        Error::new(ErrorCode::Storage, format!("cannot use --database-marker {file}: {e}"))
    };
    let resolved = |path: &Path| std::path::absolute(path).map_err(failed);
    if resolved(marker)?.starts_with(resolved(&config.data_dir)?) {
        return Err(Error::invalid("--database-marker must be outside the data directory"));
    }
    // A crash may have left the marker empty.
    let is_marked = match std::fs::read(marker) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        content => match &content.map_err(failed)?[..] {
            [] => false,
            CONTENT => true,
            _ => return Err(Error::invalid(format!("{file} is not a database marker"))),
        },
    };
    if is_marked && !has_database_files(&config.data_dir) {
        let detail = format!(
            "the database in {directory} is gone. If its disk is not mounted, mount it and start \
             again; to begin with an empty database, delete {file}"
        );
        return Err(Error::new(ErrorCode::Storage, detail));
    }
    let server = Server::start_with(config.clone())?;
    if !is_marked && let Err(error) = std::fs::write(marker, CONTENT) {
        tracing::warn!(%error, "cannot write --database-marker, so a missing disk goes unnoticed");
    }
    Ok(server)
}
