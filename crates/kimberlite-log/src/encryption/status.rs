//! Which keys the files of a data directory need.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use kimberlite_crypto::Fingerprint;
use kimberlite_wire::Error;

use super::probe::{Layout, apparent_layout};
use crate::disk::Disk;
use crate::errors::storage;
use crate::format::file_names;

/// The files that use one key, or none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyUsage {
    /// The number of files.
    pub files: u64,
    /// Their total size.
    pub bytes: u64,
}

/// The files of a data directory, grouped by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyStatus {
    /// The encrypted files.
    pub keys: BTreeMap<Fingerprint, KeyUsage>,
    /// The unencrypted files that can contain events or stream names.
    pub plaintext: KeyUsage,
    /// The names of files that do not belong to the database, and are therefore never encrypted.
    pub foreign: Vec<String>,
}

impl KeyStatus {
    /// Reads the header of every file on the underlying disk. It needs no key, and the database may
    /// be open. STORAGE if there is no database, or if a file cannot be read.
    pub fn read(disk: &dyn Disk) -> Result<KeyStatus, Error> {
        let inventory = Inventory::take(disk, |name| {
            let file = disk.open_for_reading(name)?;
            Ok((apparent_layout(disk, name, &*file)?, file.len()?))
        })?;
        inventory.completeness?;
        if !inventory.files.iter().any(|file| file_names::is_data(&file.name)) {
            let why = io::Error::other("it has no database; check the path");
            return Err(storage(format_args!("inspect {}", disk.description()), &why));
        }
        let mut status = KeyStatus::default();
        for file in inventory.files {
            let usage = match file.layout {
                Layout::Plaintext => &mut status.plaintext,
                Layout::Encrypted(header) => status.keys.entry(header.key()).or_default(),
                Layout::Headerless => continue,
            };
            *usage = KeyUsage { files: usage.files + 1, bytes: usage.bytes + file.bytes };
        }
        let listed = disk.list();
        status.foreign = listed.map_err(|e| storage(format!("list {}", disk.description()), &e))?;
        status.foreign.retain(|name| {
            let records = [file_names::VOTE, file_names::INTEGRITY, file_names::LINEAGE];
            let is_record = records.contains(&name.as_str());
            !(is_record || file_names::is_encrypted(name) || file_names::is_harmless(name))
        });
        status.foreign.sort();
        Ok(status)
    }
}

#[derive(Clone, Debug)]
pub(super) struct StoredFile {
    pub name: String,
    pub layout: Layout,
    pub bytes: u64,
}

/// The files to which encryption applies.
pub(super) struct Inventory {
    /// Sorted by name.
    pub files: Vec<StoredFile>,
    /// The error of a file that is omitted because it is unreadable.
    pub completeness: Result<(), Error>,
}

impl Inventory {
    /// No file escapes by being renamed meanwhile: temporary names are examined before final ones,
    /// and then the directory is listed again.
    pub(super) fn take(
        disk: &dyn Disk,
        examine: impl Fn(&str) -> io::Result<(Layout, u64)>,
    ) -> Result<Inventory, Error> {
        let (mut files, mut completeness, mut seen) = (Vec::new(), Ok(()), BTreeSet::new());
        let directory = disk.description();
        for _ in 0..2 {
            let mut names = match disk.list() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
                listed => listed.map_err(|e| storage(format_args!("list {directory}"), &e))?,
            };
            names.retain(|name| file_names::is_encrypted(name) && seen.insert(name.clone()));
            names.sort_by_key(|name| file_names::is_data(name));
            for name in names {
                match examine(&name) {
                    Ok((layout, bytes)) => files.push(StoredFile { name, layout, bytes }),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => {
                        completeness = Err(storage(format!("read {name} in {directory}"), &error));
                    }
                }
            }
        }
        files.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Inventory { files, completeness })
    }
}
