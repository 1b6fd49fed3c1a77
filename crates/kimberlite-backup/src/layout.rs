//! The names of a backup's objects.
//!
//! ```text
//! kimberlite-backup                     the format's version and the log's id
//! LOG_ID/large/FIRST-LAST               about 16 MiB of entries each, from the first on
//! LOG_ID/medium/START/FIRST-LAST        what follows, up to an index that is a multiple of 256
//! LOG_ID/small/START/FIRST-LAST         what follows those
//! LOG_ID/sizes/FIRST-LAST-BYTES         empty; records the size of a large object
//! ```
//! A backup that follows the log writes a small object every second, and may delete nothing. It
//! therefore writes entries again in a larger object as soon as they fill one. START is the first
//! entry after the larger objects, so that a reader lists one folder of each size and never sees
//! the objects that larger ones have replaced. Where larger objects end depends on the entries
//! alone, so two writers of the same log agree on these folders.

use kimberlite_wire::{Error, ErrorCode};

/// The version of names and objects that this code writes and reads.
pub(crate) const FORMAT_VERSION: u16 = 1;
/// The object that says whose backup this is. It is written first.
pub(crate) const MARKER: &str = "kimberlite-backup";
/// Medium objects end at multiples of this index.
pub(crate) const MEDIUM_ENTRIES: u64 = 256;

pub(crate) type LogId = [u8; 16];

/// A folder of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Tier {
    Large,
    Medium { start: u64 },
    Small { start: u64 },
}

impl Tier {
    /// The folders that hold those of medium and small objects.
    pub(crate) fn parents(log_id: &LogId) -> [String; 2] {
        ["medium", "small"].map(|size| format!("{}/{size}", hex(log_id)))
    }

    pub(crate) fn folder(self, log_id: &LogId) -> String {
        let log_id = hex(log_id);
        match self {
            Tier::Large => format!("{log_id}/large"),
            Tier::Medium { start } => format!("{log_id}/medium/{start:020}"),
            Tier::Small { start } => format!("{log_id}/small/{start:020}"),
        }
    }
}

/// An object with the entries from `first` to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ObjectName {
    pub log_id: LogId,
    pub tier: Tier,
    pub first: u64,
    pub last: u64,
}

impl ObjectName {
    /// The object with this name in a tier's folder; `None` for any other file.
    pub(crate) fn parse(log_id: LogId, tier: Tier, name: &str) -> Option<ObjectName> {
        let (first, last) = name.split_once('-')?;
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        let is_ours = (1..=last).contains(&first) && last < u64::MAX && range(first, last) == name;
        is_ours.then_some(ObjectName { log_id, tier, first, last })
    }

    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.tier.folder(&self.log_id), range(self.first, self.last))
    }

    /// The name of the object's size record, up to the size.
    pub(crate) fn size_record_prefix(&self) -> String {
        format!("{}-", range(self.first, self.last))
    }
}

/// The directory of size records. They let a listing reveal a truncated object.
pub(crate) fn sizes_folder(log_id: &LogId) -> String {
    format!("{}/sizes", hex(log_id))
}

fn range(first: u64, last: u64) -> String {
    format!("{first:020}-{last:020}")
}

pub(crate) fn hex(log_id: &LogId) -> String {
    format!("{:032x}", u128::from_be_bytes(*log_id))
}

pub(crate) fn encode_marker(log_id: &LogId) -> String {
    format!("Kimberlite backup\nformat {FORMAT_VERSION}\nlog {}\n", hex(log_id))
}

/// The log's id. `place` names the backup.
pub(crate) fn decode_marker(bytes: &[u8], place: &str) -> Result<LogId, Error> {
    let text = String::from_utf8_lossy(bytes);
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
    if let Some(version) = field("format ").and_then(|version| version.parse().ok()) {
        check_version(version, place)?;
    }
    let log_id = field("log ").and_then(|id| u128::from_str_radix(id, 16).ok());
    log_id.map(u128::to_be_bytes).filter(|id| encode_marker(id) == text).ok_or_else(|| {
        let detail = format!(
            "the file {MARKER} in {place} is damaged; it must have the three lines `Kimberlite \
             backup`, `format {FORMAT_VERSION}` and `log ID`, with the name of the folder beside it"
        );
        Error::new(ErrorCode::Corruption, detail)
    })
}

pub(crate) fn check_version(version: u16, place: &str) -> Result<(), Error> {
    if version == FORMAT_VERSION {
        return Ok(());
    }
    let detail = format!(
        "{place} has format {version}, but this version supports only format {FORMAT_VERSION}; \
         use the version that wrote it or a newer one"
    );
    Err(Error::new(ErrorCode::VersionMismatch, detail))
}
