//! The name under which a backup reports. A report replaces the previous one of the same name, so
//! two copies must not share a name, even if they take turns at one location.
//!
//! No content can tell a directory from its copy. Its id is therefore stored with attributes that
//! the file system assigns, and replaced when those have changed.

use std::fs::Metadata;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::time::UNIX_EPOCH;

use kimberlite_wire::{Error, ErrorCode};

use crate::blocking::blocking;
use crate::layout::{LogId, MARKER, MAX_MARKER_BYTES, hex};
use crate::store::Store;

/// What a copy does not inherit. Zero stands for a value that the platform lacks.
#[derive(Clone, Copy)]
struct Attributes {
    created_ns: u64,
    inode: u64,
    /// When the status of the marker last changed.
    changed_ns: u64,
}

impl Attributes {
    async fn read(store: &Store, log_id: &LogId) -> Result<Attributes, Error> {
        let (directory, marker) = (store.place(&hex(log_id)), store.place(MARKER));
        let metadata = |path: &str| {
            let failed = |e| Error::new(ErrorCode::Storage, format!("cannot read {path}: {e}"));
            std::fs::metadata(path).map_err(failed)
        };
        blocking(move || Ok(Attributes::of(&metadata(&directory)?, &metadata(&marker)?))).await
    }

    fn of(directory: &Metadata, marker: &Metadata) -> Attributes {
        Attributes {
            created_ns: created_ns(directory),
            inode: inode_status(directory).0,
            changed_ns: inode_status(marker).1,
        }
    }

    /// FAT and FUSE can renumber inodes at each mount, and `chown` changes the status time, so
    /// neither shows a copy by itself.
    fn matches(self, other: Attributes) -> bool {
        (self.created_ns == other.created_ns || self.created_ns.min(other.created_ns) == 0)
            && (self.inode == other.inode || self.changed_ns == other.changed_ns)
    }

    fn with_new_id(self) -> String {
        let id = RandomState::new().hash_one(()) >> 32;
        format!("{id:08x} {:x} {:x} {:x}\n", self.created_ns, self.inode, self.changed_ns)
    }

    /// The id in a record, unless that is damaged or belongs to another directory.
    fn id_in(self, record: &[u8]) -> Option<u64> {
        let mut words = std::str::from_utf8(record).ok()?.split_whitespace();
        let mut next = || u64::from_str_radix(words.next()?, 16).ok();
        let id = next()?;
        let recorded = Attributes { created_ns: next()?, inode: next()?, changed_ns: next()? };
        self.matches(recorded).then_some(id)
    }
}

fn created_ns(metadata: &Metadata) -> u64 {
    let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    created.map_or(0, |since| since.as_nanos() as u64)
}

/// Tells a directory from its file-level copies. It survives a rename and a remount, wherever the
/// file system records creation times.
pub(crate) fn directory_instance(path: &Path) -> Result<String, Error> {
    let failed = |e| Error::new(ErrorCode::Storage, format!("cannot read {path:?}: {e}"));
    let metadata = std::fs::metadata(path).map_err(failed)?;
    Ok(match created_ns(&metadata) {
        0 => format!("inode-{:x}", inode_status(&metadata).0),
        created_ns => format!("created-{created_ns:x}"),
    })
}

/// The inode number and the time of the last status change.
#[cfg(unix)]
fn inode_status(metadata: &Metadata) -> (u64, u64) {
    use std::os::unix::fs::MetadataExt;

    let ns = metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec());
    (metadata.ino(), ns.cast_unsigned())
}

#[cfg(not(unix))]
fn inode_status(_: &Metadata) -> (u64, u64) {
    (0, 0)
}

fn records_folder(log_id: &LogId) -> String {
    format!("{}/copy-ids", hex(log_id))
}

/// A backup's name; `None` for a directory that has no id of its own yet.
pub(crate) async fn find_name(store: &Store, log_id: &LogId) -> Result<Option<String>, Error> {
    let location = full_location(store.location());
    match store.service() {
        Some("") => Ok(Some(location)),
        Some(service) => Ok(Some(format!("{location}#{service}"))),
        None => name_in(store, log_id, store.highest_number(&records_folder(log_id)).await?).await,
    }
}

/// The name under which the backup in a store has last reported. A directory that was copied back
/// to its path has no other name until its next run, and still has the same events.
pub(crate) async fn recorded_name(store: &Store, log_id: &LogId) -> Result<Option<String>, Error> {
    if store.service().is_some() {
        return find_name(store, log_id).await;
    }
    let folder = records_folder(log_id);
    let path = format!("{folder}/{}", store.highest_number(&folder).await?);
    let record = store.get(&path, MAX_MARKER_BYTES).await?.unwrap_or_default();
    let record = String::from_utf8_lossy(&record);
    let location = full_location(store.location());
    Ok(record.split_whitespace().next().map(|id| format!("{location}#{id}")))
}

async fn name_in(store: &Store, log_id: &LogId, number: u64) -> Result<Option<String>, Error> {
    let path = format!("{}/{number}", records_folder(log_id));
    let Some(record) = store.get(&path, MAX_MARKER_BYTES).await? else { return Ok(None) };
    let id = Attributes::read(store, log_id).await?.id_in(&record);
    Ok(id.map(|id| format!("{}#{id:08x}", full_location(store.location()))))
}

/// A backup's name. A new or copied directory gets an id, on which concurrent runs agree.
pub(crate) async fn assign_name(store: &Store, log_id: &LogId) -> Result<String, Error> {
    if let Some(name) = find_name(store, log_id).await? {
        return Ok(name);
    }
    let folder = records_folder(log_id);
    // This creates the directory whose attributes are recorded.
    store.create(&format!("{folder}/0"), Default::default()).await?;
    let mut number = store.highest_number(&folder).await?;
    if name_in(store, log_id, number).await?.is_none() {
        number = number.saturating_add(1);
        let record = Attributes::read(store, log_id).await?.with_new_id();
        store.create_or_get(&format!("{folder}/{number}"), record.into(), MAX_MARKER_BYTES).await?;
    }
    name_in(store, log_id, number).await?.ok_or_else(|| {
        let detail = format!("the file attributes of {} keep changing", store.location());
        Error::new(ErrorCode::Storage, detail)
    })
}

/// Makes a location independent of the working directory. It need not exist anymore.
pub(crate) fn full_location(location: &str) -> String {
    let Some(path) = std::path::absolute(location).ok().filter(|_| !location.contains("://"))
    else {
        return location.trim_end_matches('/').to_string();
    };
    let resolve = |existing: &Path| {
        let mut full = existing.canonicalize().ok()?;
        full.extend(path.strip_prefix(existing).ok()?);
        Some(full)
    };
    path.ancestors().find_map(resolve).unwrap_or(path).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoreOptions;

    /// Buckets of one name on two servers are different backups.
    #[tokio::test]
    async fn a_bucket_is_named_with_its_server() {
        let variables = [
            ("AWS_ENDPOINT", "http://127.0.0.1:9000/path"),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        let variables =
            variables.map(|(name, value)| (name.to_string(), value.to_string())).to_vec();
        let options = StoreOptions { variables, instance_credentials: false };
        let store = Store::open("s3://backups/db/", &options).unwrap();
        assert_eq!(assign_name(&store, &[0; 16]).await.unwrap(), "s3://backups/db#127.0.0.1:9000");
    }

    /// A directory keeps its id when it is mounted again or changes its owner. A copy does not.
    #[test]
    fn only_a_copy_loses_the_id() {
        let record = Attributes { created_ns: 1, inode: 1, changed_ns: 1 }.with_new_id();
        for (case, [created_ns, inode, changed_ns], keeps_id) in [
            ("new inode numbers", [1, 2, 1], true),
            ("a new owner", [1, 1, 2], true),
            ("no creation times", [0, 1, 1], true),
            ("a copy with the same inode number", [2, 1, 2], false),
            ("a copy with the same creation time", [1, 2, 2], false),
            ("a copy without creation times", [0, 2, 2], false),
        ] {
            let found = Attributes { created_ns, inode, changed_ns };
            assert_eq!(found.id_in(record.as_bytes()).is_some(), keeps_id, "{case}");
            assert_eq!(found.id_in(&record.as_bytes()[..10]), None);
        }
    }
}
