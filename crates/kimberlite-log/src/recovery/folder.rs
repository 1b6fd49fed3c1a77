//! Checks whether a folder may be used for a database, before anything is written to it.

use std::io;

use kimberlite_wire::{Error, ErrorCode};

use crate::disk::Disk;
use crate::errors::storage;
use crate::format::file_names;
use crate::options::LogOptions;

/// The most files that an error names.
const MAX_NAMED_FILES: usize = 3;

/// What a folder holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderKind {
    /// Nothing yet.
    Empty,
    /// The database of a single node.
    Database,
    /// The log of a member.
    Member,
    /// Small files of a database whose data is gone. A member may join its cluster there, but no
    /// database is created.
    Remains,
}

/// What a folder with these files holds. A database may be too damaged to open.
pub(crate) fn kind(listed: &[String]) -> FolderKind {
    if has_vote(listed) {
        FolderKind::Member
    } else if listed.iter().any(|name| file_names::is_data(name)) {
        FolderKind::Database
    } else if listed.iter().any(|name| file_names::is_evidence(name)) {
        FolderKind::Remains
    } else {
        FolderKind::Empty
    }
}

/// Refuses to create a database in a folder that has had one.
pub(crate) fn check_unused(folder: &str, listed: &[String]) -> Result<(), Error> {
    if kind(listed) == FolderKind::Empty {
        return Ok(());
    }
    let detail = format!(
        "{folder} has the remains of a database ({}), but its segment files are gone; put them \
         back or restore a backup, or delete the directory with its hidden files to begin with an \
         empty database",
        some_of(listed.iter().filter(|name| file_names::is_evidence(name)).collect())
    );
    Err(Error::new(ErrorCode::Storage, detail))
}

/// The first few names, and the number of the others.
fn some_of(mut names: Vec<&String>) -> String {
    names.sort();
    let named = Vec::from_iter(names.iter().take(MAX_NAMED_FILES).map(|name| format!("{name:?}")));
    match names.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Refuses to create a database among unrelated files, or if the options forbid it. `folder`
/// describes the folder, and `listed` are its files.
pub(crate) fn check(
    folder: &str,
    options: &LogOptions,
    listed: &io::Result<Vec<String>>,
) -> Result<(), Error> {
    let listed = match listed {
        Ok(listed) => &listed[..],
        Err(e) if e.kind() == io::ErrorKind::NotFound => &[],
        // Locking the folder reports what is wrong with it.
        Err(_) => return Ok(()),
    };
    check_sealed(folder, listed)?;
    check_alone(folder, listed)?;
    if kind(listed) == FolderKind::Database {
        return Ok(());
    }
    let unrelated = Vec::from_iter(listed.iter().filter(|name| !file_names::is_harmless(name)));
    if !unrelated.is_empty() {
        let detail = format!(
            "{folder} is not a database and has other files ({}); a new database needs a new or \
             empty directory",
            some_of(unrelated)
        );
        return Err(Error::new(ErrorCode::Storage, detail));
    }
    if !options.create {
        let detail = format!(
            "there is no database in {folder}, and create = false forbids creating one; if its \
             disk is not mounted, mount it and start again, or set create = true to begin with an \
             empty database"
        );
        return Err(Error::new(ErrorCode::Storage, detail));
    }
    Ok(())
}

/// Refuses a folder in which a migration is still building the database.
fn check_sealed(folder: &str, listed: &[String]) -> Result<(), Error> {
    if !listed.iter().any(|name| file_names::is_migration(name)) {
        return Ok(());
    }
    let detail = format!(
        "{folder} has a migration that is not sealed, so its history may be incomplete; import the \
         last events, then run `kimberlite migrate seal`"
    );
    Err(Error::new(ErrorCode::Storage, detail))
}

/// Refuses a member's folder to a single node.
pub(super) fn check_alone(folder: &str, listed: &[String]) -> Result<(), Error> {
    if !has_vote(listed) {
        return Ok(());
    }
    let detail = format!(
        "{folder} belongs to a cluster member (it has the vote file); opened standalone, it would \
         diverge from the other members, so connect to the cluster instead"
    );
    Err(Error::new(ErrorCode::Storage, detail))
}

/// Refuses any other folder to a member, which would have forgotten its vote there.
pub(crate) fn check_member(disk: &dyn Disk) -> Result<(), Error> {
    let folder = disk.description();
    if has_vote(&disk.list().map_err(|e| storage(format_args!("list {folder}"), &e))?) {
        return Ok(());
    }
    let detail = format!(
        "{folder} does not belong to a cluster member (it lacks the vote file); check the path, \
         and that its disk is mounted"
    );
    Err(Error::new(ErrorCode::Storage, detail))
}

/// The files of a folder that must have a database, because none may be created.
pub(crate) fn list_existing(disk: &dyn Disk) -> Result<Vec<String>, Error> {
    let folder = disk.description();
    let listed = disk.list().map_err(|e| storage(format_args!("list {folder}"), &e))?;
    check_sealed(&folder, &listed)?;
    if listed.iter().any(|name| file_names::is_data(name)) {
        return Ok(listed);
    }
    let detail =
        format!("there is no database in {folder}; check the path, and that its disk is mounted");
    Err(Error::new(ErrorCode::Storage, detail))
}

pub(crate) fn has_vote(listed: &[String]) -> bool {
    listed.iter().any(|name| name == file_names::VOTE)
}
