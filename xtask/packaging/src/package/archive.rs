//! Archives whose bytes depend only on the names and contents of their files, and on which of them
//! are programs: not on the clock, the user, the umask or the order of a folder.

use std::fs::{File, Metadata};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use flate2::{Compression, write::GzEncoder};
use xtask::files::{self, named};
use zip::write::SimpleFileOptions;

/// The time of every file: the start of 2024. Some tools take a time near 1970 for damage.
pub const TIME_SECONDS: u64 = 1_704_067_200;

/// A file, folder or symbolic link, and its name in an archive.
pub struct Entry {
    pub name: String,
    pub path: PathBuf,
    pub metadata: Metadata,
}

impl Entry {
    /// The permissions that it has in an archive.
    pub fn mode(&self) -> u32 {
        #[cfg(unix)]
        let program = std::os::unix::fs::MetadataExt::mode(&self.metadata) & 0o100 != 0;
        #[cfg(not(unix))]
        let program = self.name.contains("/bin/") || self.name.ends_with(".sh");
        if program || self.metadata.is_dir() { 0o755 } else { 0o644 }
    }
}

/// Everything below a folder, sorted, each folder before its contents. Names begin with `prefix`,
/// and those of folders end with a slash.
pub fn entries(folder: &Path, prefix: &str) -> Result<Vec<Entry>, String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(named(folder))? {
        let path = entry.map_err(named(folder))?.path();
        let metadata = path.symlink_metadata().map_err(named(&path))?;
        let mut name = format!("{prefix}{}", file_name(&path)?);
        if metadata.is_dir() {
            name.push('/');
            found.extend(entries(&path, &name)?);
        }
        found.push(Entry { name, path, metadata });
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

/// The last part of a path.
pub fn file_name(path: &Path) -> Result<&str, String> {
    let name = path.file_name().and_then(|name| name.to_str());
    name.ok_or_else(|| format!("{} must end with a name in UTF-8", path.display()))
}

/// A folder under its own name, and everything below it.
fn whole(folder: &Path) -> Result<Vec<Entry>, String> {
    let name = format!("{}/", file_name(folder)?);
    let mut all = entries(folder, &name)?;
    let metadata = folder.metadata().map_err(named(folder))?;
    all.insert(0, Entry { name, path: folder.to_path_buf(), metadata });
    Ok(all)
}

/// Writes a .tar.gz that holds the one folder under its own name.
pub fn tar_gz(folder: &Path, to: &Path, level: Compression) -> Result<(), String> {
    let entries = whole(folder)?;
    let mut gzip = GzEncoder::new(create(to)?, level);
    tar(&entries, |_| 0, &mut gzip)?;
    gzip.finish().and_then(|mut file| file.flush()).map_err(named(to))
}

/// Writes a tar archive; `owner` gives the number of the user and the group of each name.
pub fn tar(entries: &[Entry], owner: impl Fn(&str) -> u64, to: impl Write) -> Result<(), String> {
    let mut archive = tar::Builder::new(to);
    for entry in entries {
        append(&mut archive, entry, owner(&entry.name)).map_err(named(&entry.path))?;
    }
    archive.finish().map_err(|e| format!("the end of an archive was not written: {e}"))
}

fn append(archive: &mut tar::Builder<impl Write>, entry: &Entry, owner: u64) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_mtime(TIME_SECONDS);
    header.set_uid(owner);
    header.set_gid(owner);
    header.set_mode(entry.mode());
    header.set_size(0);
    if entry.metadata.is_dir() {
        header.set_entry_type(tar::EntryType::Directory);
        archive.append_data(&mut header, &entry.name, io::empty())
    } else if entry.metadata.is_symlink() {
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_mode(0o777);
        archive.append_link(&mut header, &entry.name, entry.path.read_link()?)
    } else {
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(entry.metadata.len());
        archive.append_data(&mut header, &entry.name, File::open(&entry.path)?)
    }
}

/// Writes a .zip that holds the one folder under its own name. A symbolic link becomes a copy of
/// its file, because Windows unpacks no links.
pub fn zip(folder: &Path, to: &Path, level: Compression) -> Result<(), String> {
    let entries = whole(folder)?;
    let failed = |error: zip::result::ZipError| format!("{}: {error}", to.display());
    let mut archive = zip::ZipWriter::new(create(to)?);
    for entry in entries {
        let options = SimpleFileOptions::DEFAULT.system(zip::System::Unix);
        let options = options.unix_permissions(entry.mode());
        if entry.metadata.is_dir() {
            archive.add_directory(entry.name, options).map_err(failed)?;
        } else {
            let options = options.compression_level(Some(level.level().into()));
            archive.start_file(entry.name, options).map_err(failed)?;
            let copied = File::open(&entry.path).and_then(|mut f| io::copy(&mut f, &mut archive));
            copied.map_err(named(&entry.path))?;
        }
    }
    archive.finish().map_err(failed)?.flush().map_err(named(to))
}

fn create(path: &Path) -> Result<BufWriter<File>, String> {
    path.parent().map_or(Ok(()), files::create)?;
    File::create(path).map(BufWriter::new).map_err(named(path))
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;
    use std::time::{Duration, SystemTime};

    use super::*;
    use xtask::process::{cmd, quiet};

    /// A tree as a user with this umask makes it, at a time that depends on the umask too.
    fn tree(parent: &Path, umask: u32) -> PathBuf {
        let folder = parent.join(format!("{umask}/tree"));
        let long = format!("share/{}/page", "long".repeat(40));
        let mut files = [("bin/program", 0o777), (".hidden", 0o666), (long.as_str(), 0o666)];
        files.rotate_left(umask as usize % 2);
        for (name, mode) in files {
            files::write(&folder.join(name), name).unwrap();
            let file = File::open(folder.join(name)).unwrap();
            file.set_permissions(Permissions::from_mode(mode & !umask)).unwrap();
            file.set_modified(SystemTime::now() - Duration::from_secs(umask.into())).unwrap();
        }
        std::os::unix::fs::symlink("program", folder.join("bin/link")).unwrap();
        folder
    }

    /// Times, permissions and the order of creation leave no trace, and contents do.
    #[test]
    fn the_same_files_give_the_same_bytes() {
        for pack in [tar_gz, zip] {
            let work = tempfile::tempdir().unwrap();
            let bytes = |tree: &Path| {
                pack(tree, &work.path().join("archive"), Compression::fast()).unwrap();
                std::fs::read(work.path().join("archive")).unwrap()
            };
            let (one, other) = (tree(work.path(), 0o002), tree(work.path(), 0o077));
            assert_eq!(bytes(&one), bytes(&other));
            files::write(&other.join(".hidden"), "changed").unwrap();
            assert_ne!(bytes(&one), bytes(&other));
        }
    }

    /// The system's tar restores names, contents, links and programs.
    #[test]
    fn tar_unpacks_what_was_packed() {
        let temporary = tempfile::tempdir().unwrap();
        let work = temporary.path();
        let tree = tree(work, 0o077);
        tar_gz(&tree, &work.join("tree.tar.gz"), Compression::fast()).unwrap();
        quiet(cmd!("tar -xpzf {work}/tree.tar.gz -C {work}")).unwrap();
        quiet(cmd!("diff -r {tree} {work}/tree")).unwrap();
        let mode = |name: &str| work.join(name).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode("tree/bin/program"), mode("tree/.hidden")), (0o755, 0o644));
        assert!(work.join("tree/bin/link").is_symlink());
    }

    /// A zip file is compressed, and has the file in place of a link to it.
    #[test]
    fn a_zip_file_has_no_links() {
        let work = tempfile::tempdir().unwrap();
        let path = work.path().join("tree.zip");
        zip(&tree(work.path(), 0o022), &path, Compression::fast()).unwrap();
        let mut archive = zip::ZipArchive::new(File::open(path).unwrap()).unwrap();
        let link = archive.by_name("tree/bin/link").unwrap();
        assert_eq!(link.compression(), zip::CompressionMethod::Deflated);
        assert_eq!(io::read_to_string(link).unwrap(), "bin/program");
    }
}
