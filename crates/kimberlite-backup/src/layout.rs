//! The names of a backup's objects.
//!
//! ```text
//! kimberlite-backup                     the format's version and the log's id
//! LOG_ID/large/FIRST-LAST               about 16 MiB of entries each, from the first on
//! LOG_ID/medium/START/FIRST-LAST        what follows, up to an index that is a multiple of 256
//! LOG_ID/small/START/FIRST-LAST         what follows those
//! LOG_ID/sizes/FIRST-LAST-BYTES         empty; records the size of a large object
//! LOG_ID/erasures/FIRST-LAST            the removal records at these positions
//! LOG_ID/clean/POSITION                 empty; no event that was removed by then was copied
//! LOG_ID/generations/N/                 a later generation: `header`, and the directories above
//! ```
//! A backup that follows the log writes a small object every second, and may delete nothing. It
//! therefore writes entries again in a larger object as soon as they fill one. START is the first
//! entry after the larger objects, so that a reader lists one folder of each size and never sees
//! the objects that larger ones have replaced. Where larger objects end depends on the entries
//! alone, so two writers of the same log agree on these folders.

use kimberlite_wire::{Error, ErrorCode};

/// The format of the marker and of generation 0.
const FORMAT_VERSION: u16 = 1;
/// The format of all other generations.
pub(crate) const GENERATION_FORMAT: u16 = 2;
/// The size limit of the marker and of generation headers.
pub(crate) const MAX_MARKER_BYTES: u64 = 4096;
/// The highest position that releases without generations accept in a name.
const GUARD_POSITION: u64 = u64::MAX - 1;
/// The object that says whose backup this is. It is written first.
pub(crate) const MARKER: &str = "kimberlite-backup";
/// Medium objects end at multiples of this index.
pub(crate) const MEDIUM_ENTRIES: u64 = 256;

pub(crate) type LogId = [u8; 16];

/// A self-contained copy of the log, from its first entry on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Generation {
    pub log_id: LogId,
    pub number: u64,
}

impl Generation {
    /// The directory of all generations except 0.
    pub(crate) fn parent(log_id: &LogId) -> String {
        format!("{}/generations", hex(log_id))
    }

    /// `None` for any other name in that directory.
    pub(crate) fn parse(log_id: LogId, name: &str) -> Option<Generation> {
        let number = name.parse::<u32>().ok()?.into();
        (number > 0 && format!("{number:010}") == name).then_some(Generation { log_id, number })
    }

    pub(crate) fn next(self) -> Generation {
        Generation { number: self.number + 1, ..self }
    }

    pub(crate) fn is_format_1(self) -> bool {
        self.number == 0
    }

    pub(crate) fn format(self) -> u16 {
        if self.is_format_1() { FORMAT_VERSION } else { GENERATION_FORMAT }
    }

    pub(crate) fn root(self) -> String {
        match self.number {
            0 => hex(&self.log_id),
            number => format!("{}/{number:010}", Generation::parent(&self.log_id)),
        }
    }

    pub(crate) fn header_path(self) -> String {
        format!("{}/header", self.root())
    }

    /// The directory of size records. They let a listing reveal a truncated object.
    pub(crate) fn sizes_folder(self) -> String {
        format!("{}/sizes", self.root())
    }

    pub(crate) fn clean_folder(self) -> String {
        format!("{}/clean", self.root())
    }

    pub(crate) fn erasures_folder(self) -> String {
        format!("{}/erasures", self.root())
    }

    /// The directories that contain this generation and nothing of the others.
    pub(crate) fn directories(self) -> Vec<String> {
        if !self.is_format_1() {
            return vec![self.root()];
        }
        let [medium, small] = Tier::parents(self);
        vec![Tier::Large.folder(self), medium, small, self.sizes_folder(), self.erasures_folder()]
    }
}

/// A folder of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Tier {
    Large,
    Medium { start: u64 },
    Small { start: u64 },
}

impl Tier {
    /// The folders that hold those of medium and small objects.
    pub(crate) fn parents(generation: Generation) -> [String; 2] {
        ["medium", "small"].map(|size| format!("{}/{size}", generation.root()))
    }

    pub(crate) fn folder(self, generation: Generation) -> String {
        let root = generation.root();
        match self {
            Tier::Large => format!("{root}/large"),
            Tier::Medium { start } => format!("{root}/medium/{start:020}"),
            Tier::Small { start } => format!("{root}/small/{start:020}"),
        }
    }
}

/// An object with the entries from `first` to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ObjectName {
    pub generation: Generation,
    pub tier: Tier,
    pub first: u64,
    pub last: u64,
}

impl ObjectName {
    /// The object with this name in a tier's folder; `None` for any other file.
    pub(crate) fn parse(generation: Generation, tier: Tier, name: &str) -> Option<ObjectName> {
        parse_range(name).map(|(first, last)| ObjectName { generation, tier, first, last })
    }

    /// A name that covers every position, so that releases without generations read nothing else.
    pub(crate) fn guard(log_id: LogId) -> ObjectName {
        let generation = Generation { log_id, number: 0 };
        ObjectName { generation, tier: Tier::Large, first: 1, last: GUARD_POSITION }
    }

    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.tier.folder(self.generation), range(self.first, self.last))
    }

    /// The name of the object's size record, up to the size.
    pub(crate) fn size_record_prefix(&self) -> String {
        format!("{}-", range(self.first, self.last))
    }
}

pub(crate) fn parse_range(name: &str) -> Option<(u64, u64)> {
    let (first, last) = name.split_once('-')?;
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    let is_ours =
        (1..=last).contains(&first) && last < GUARD_POSITION && range(first, last) == name;
    is_ours.then_some((first, last))
}

pub(crate) fn range(first: u64, last: u64) -> String {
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
        check_version(version, FORMAT_VERSION, place)?;
    }
    let log_id = field("log ").and_then(|id| u128::from_str_radix(id, 16).ok());
    log_id.map(u128::to_be_bytes).filter(|id| encode_marker(id) == text).ok_or_else(|| {
        let detail = format!(
            "the file {MARKER} in {place} is damaged; it must have the three lines `Kimberlite \
             backup`, `format {FORMAT_VERSION}` and `log ID`, with the name of the adjacent \
             directory"
        );
        Error::new(ErrorCode::Corruption, detail)
    })
}

pub(crate) fn check_version(version: u16, expected: u16, place: &str) -> Result<(), Error> {
    if version == expected {
        return Ok(());
    }
    let detail = format!(
        "{place} has format {version}, but this version supports only format {expected} there; \
         use the version that wrote it or a newer one"
    );
    Err(Error::new(ErrorCode::VersionMismatch, detail))
}
