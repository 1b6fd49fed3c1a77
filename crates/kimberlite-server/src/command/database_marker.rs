//! The file of `--database-marker`, which tells an unmounted disk from a first start.

use std::path::Path;

use kimberlite_engine::has_database_files;
use kimberlite_server::{Server, ServerSettings};
use kimberlite_wire::{Error, ErrorCode};

/// Starts the server, and records its data directory in the marker. STORAGE if the marker already
/// names that directory, but the database is gone.
pub(super) fn start_server(
    marker: Option<&Path>,
    config: &ServerSettings,
) -> Result<Server, Error> {
    // A member with an empty directory gets the database from the others.
    let is_single_node = config.cluster.members.is_empty() && !config.memory && !config.read_only;
    let Some(marker) = marker.filter(|_| is_single_node) else {
        return Server::start_with(config.clone());
    };
    let directory = config.data_dir.as_os_str().as_encoded_bytes();
    let is_recorded = std::fs::read(marker).is_ok_and(|recorded| recorded == directory);
    if is_recorded && !has_database_files(&config.data_dir) {
        let detail = format!(
            "the database in {} is gone. If its disk is not mounted, mount it and start again; to \
             begin with an empty database, delete {}",
            config.data_dir.display(),
            marker.display()
        );
        return Err(Error::new(ErrorCode::Storage, detail));
    }
    let server = Server::start_with(config.clone())?;
    if !is_recorded && let Err(error) = std::fs::write(marker, directory) {
        tracing::warn!(%error, "cannot write --database-marker, so a missing disk goes unnoticed");
    }
    Ok(server)
}
