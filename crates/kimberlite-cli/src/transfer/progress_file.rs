//! The progress of an import, in a file next to the imported one.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use kimberlite_log::os;
use kimberlite_wire::sha256::Sha256;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::reader::EventReader;
use super::settings::ReadSettings;
use super::source::Source;
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure, exit};
use crate::output::private_files;

/// The progress of an import. It only says where to look; the events in the stream are decisive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImportProgress {
    /// The database.
    pub(crate) log_id: String,
    /// The tenant.
    pub(crate) tenant_id: u64,
    /// The stream.
    pub(crate) stream_id: u64,
    /// The stream's offset of the file's first event. After other people's events it is that of the
    /// next one less `events`.
    pub(crate) base_offset: u64,
    /// Number of events that are certainly in the stream.
    pub(crate) events: u64,
    /// The position of the next event in the file.
    pub(crate) position: u64,
    /// The position of the last imported event.
    pub(crate) last_start: u64,
    /// The number of lines before the last imported event.
    #[serde(default)]
    pub(crate) last_line: Option<u64>,
    /// Whether the whole file is in the stream.
    pub(crate) finished: bool,
    /// Whether the last run stopped because somebody else had appended; the next one continues.
    #[serde(default)]
    pub(crate) met_others: bool,
    /// Where the next event belongs if other people's events follow the last one.
    #[serde(default)]
    pub(crate) resume_offset: Option<u64>,
    /// Whether other people's events are between those of the file.
    #[serde(default)]
    pub(crate) is_divided: bool,
    /// The options for reading the file.
    #[serde(default)]
    pub(crate) options: Option<String>,
    /// The [`PrefixDigest`] at `position`, in hexadecimal. Earlier releases did not record it.
    #[serde(default)]
    pub(crate) digest: Option<String>,
    /// The file's end when its last event was about to be appended. After a kill, this shows
    /// whether the stream has the beginning of a row that has grown since.
    #[serde(default)]
    pub(crate) last_file_end: Option<u64>,
}

/// The SHA-256 of a file's imported part, after decompression and decoding. It has its own input,
/// because the import's reader seeks and reads ahead.
pub(crate) struct PrefixDigest {
    input: PreparedInput,
    hash: Sha256,
}

impl PrefixDigest {
    /// Starts after any header. Open the import's reader first, because the file may be growing.
    pub(crate) fn open(source: &Source, settings: &ReadSettings) -> CliResult<PrefixDigest> {
        Ok(PrefixDigest { input: EventReader::open(source, settings)?.input, hash: Sha256::new() })
    }

    /// Returns the digest up to `position`. Only the bytes since the previous call are read.
    pub(crate) fn up_to(&mut self, position: u64) -> CliResult<[u8; 32]> {
        self.input.end_at(position);
        while self.input.position < position
            && let bytes @ [_, ..] = self.input.fill()?
        {
            let count = bytes.len();
            self.hash.update(bytes);
            self.input.advance(count);
        }
        Ok(self.hash.clone().finish())
    }
}

/// Makes the file's directory entry durable: without it the import would seem never to have
/// started.
fn sync_folder_of(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    os::sync_folder(folder.unwrap_or(Path::new(".")))
}

/// Loads a progress file, if it exists. `hint` says what to do about an invalid one.
pub(crate) fn load<T: DeserializeOwned>(path: &Path, hint: &str) -> CliResult<Option<T>> {
    let text = match kimberlite_crypto::read_small_file(path, 16 << 20) {
        Ok(text) => text,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(Failure::file(path, &e)),
    };
    serde_json::from_slice(&text).map(Some).map_err(|e| {
        Failure::usage(format!("{} is not a progress file: {e}", path.display())).hint(hint)
    })
}

/// Writes to a temporary file and renames it, so that a kill leaves the old or the new progress.
pub(crate) fn save(progress: &impl Serialize, path: &Path) -> CliResult<()> {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".partial");
    let partial = PathBuf::from(partial);
    let write = || {
        let mut text = serde_json::to_vec(progress)?;
        text.push(b'\n');
        let mut file = private_files::replace(&partial)?;
        file.write_all(&text)?;
        os::sync_all(&file)?;
        os::rename(&partial, path)?;
        sync_folder_of(path)
    };
    write().map_err(|e| Failure::file(path, &e))
}

impl ImportProgress {
    /// The offset from which the stream may have events that are not counted here.
    pub(crate) fn next_offset(&self) -> u64 {
        self.resume_offset.unwrap_or(self.base_offset + self.events)
    }

    /// The default progress file for an imported file.
    pub(crate) fn path_for(file: &Path) -> PathBuf {
        let mut name = file.as_os_str().to_owned();
        name.push(".progress");
        PathBuf::from(name)
    }

    /// Loads the progress of an earlier run, if any.
    pub(crate) fn load(path: &Path) -> CliResult<Option<ImportProgress>> {
        load(path, "choose another file with --progress")
    }

    pub(crate) fn save(&self, path: &Path) -> CliResult<()> {
        save(self, path)
    }

    /// A conflict if the progress belongs to another import.
    pub(crate) fn check(
        &self,
        log_id: &str,
        tenant_id: u64,
        stream_id: u64,
        path: &Path,
    ) -> CliResult<()> {
        let what = if self.log_id != log_id {
            "database"
        } else if self.tenant_id != tenant_id {
            "tenant"
        } else if self.stream_id != stream_id {
            "stream"
        } else {
            return Ok(());
        };
        let message =
            format!("{} is the progress of an import into another {what}", path.display());
        let mut hint =
            "use --progress FILE to keep the progress of this import separately".to_string();
        if self.log_id != log_id {
            hint += "\n  that imports the whole file again; after a restore, put only the missing \
                     events in a new file";
        }
        Err(Failure::new(exit::CONFLICT, message).hint(hint))
    }
}
