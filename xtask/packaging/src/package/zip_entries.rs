//! Reads and writes the files of a jar, a wheel or a NuGet package, in their order and without times.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use flate2::Compression;
use zip::result::ZipError;
use zip::write::SimpleFileOptions;

/// The name and the bytes of each file; the name of a folder ends with a slash.
pub type Entries = Vec<(String, Vec<u8>)>;

pub fn read(path: &Path) -> Result<Entries, String> {
    let read = || {
        let mut archive = zip::ZipArchive::new(File::open(path)?)?;
        let count = archive.len();
        let entry = |at| {
            let (mut file, mut bytes) = (archive.by_index(at)?, Vec::new());
            file.read_to_end(&mut bytes)?;
            Ok((String::from_utf8_lossy(file.name_raw()).into_owned(), bytes))
        };
        (0..count).map(entry).collect::<Result<Entries, ZipError>>()
    };
    read().map_err(|error: ZipError| format!("{}: {error}", path.display()))
}

pub fn write<'a>(
    path: &Path,
    entries: impl IntoIterator<Item = &'a (String, Vec<u8>)>,
) -> Result<(), String> {
    write_at(Compression::default(), path, entries)
}

/// The same at another compression level.
pub fn write_at<'a>(
    level: Compression,
    path: &Path,
    entries: impl IntoIterator<Item = &'a (String, Vec<u8>)>,
) -> Result<(), String> {
    let write = || {
        let mut archive = zip::ZipWriter::new(File::create(path)?);
        let options = SimpleFileOptions::DEFAULT.system(zip::System::Unix);
        for (name, bytes) in entries {
            if name.ends_with('/') {
                archive.add_directory(name.as_str(), options)?;
            } else if name.ends_with(".so") || name.ends_with(".class") {
                // Java reads these at every start, and inflating them would double the cold start.
                let options = options.compression_method(zip::CompressionMethod::Stored);
                archive.start_file(name.as_str(), options)?;
                archive.write_all(bytes)?;
            } else {
                let options = options.compression_level(Some(level.level().into()));
                archive.start_file(name.as_str(), options)?;
                archive.write_all(bytes)?;
            }
        }
        archive.finish().map(drop)
    };
    write().map_err(|error: ZipError| format!("{}: {error}", path.display()))
}
