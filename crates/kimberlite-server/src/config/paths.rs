//! Resolves the relative paths of a configuration file against the file's own folder, wherever the
//! server was started.

use std::path::{Path, PathBuf};

use kimberlite_engine::has_database_files;
use kimberlite_wire::Error;

use super::ServerConfig;

/// Replaces the default `data_dir` of a configuration file. The container image sets it, because
/// its configuration is mounted read-only.
const DEFAULT_DATA_DIR_VARIABLE: &str = "KIMBERLITE_DEFAULT_DATA_DIR";

/// A relative `data_dir` that also names a database in the working directory.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AmbiguousDataDir {
    beside_file: PathBuf,
    in_working_directory: PathBuf,
}

impl ServerConfig {
    /// Releases up to 0.1.1 preferred the working directory. Serving its database may expose
    /// another server's data, and ignoring it would switch databases during an upgrade.
    pub(crate) fn check_unambiguous(&self) -> Result<(), Error> {
        match &self.ambiguous_data_dir {
            Some(paths) if !self.memory && paths.beside_file == self.data_dir => {
                Err(Error::invalid(format!(
                    "data_dir is relative to the configuration file, which gives {}, but the \
                     working directory has a database at {}; set data_dir to the full path of the \
                     right one",
                    paths.beside_file.display(),
                    paths.in_working_directory.display()
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Makes the paths absolute.
pub(super) fn resolve(config: &mut ServerConfig, file: &Path) {
    if config.data_dir == ServerConfig::default().data_dir {
        let given = std::env::var_os(DEFAULT_DATA_DIR_VARIABLE).filter(|path| !path.is_empty());
        config.data_dir = given.map_or_else(|| "kimberlite-data".into(), PathBuf::from);
    }
    let Some(folder) = folder_of(file) else { return };
    let as_written = config.data_dir.clone();
    let mut paths = vec![
        &mut config.data_dir,
        &mut config.database_marker,
        &mut config.cluster.certificate_file,
        &mut config.cluster.key_file,
        &mut config.cluster.ca_file,
        &mut config.console.directory,
        &mut config.encryption.key_file,
        &mut config.signing.key_file,
    ];
    if let Some(tls) = &mut config.tls {
        paths.extend([&mut tls.certificate_file, &mut tls.key_file]);
        paths.extend(&mut tls.client_ca_file);
    }
    for provider in config.oidc_providers.values_mut().chain([&mut config.oidc]) {
        paths.extend([&mut provider.ca_file, &mut provider.jwks_file]);
    }
    let resolved = |path: &Path| expand_home(path).unwrap_or_else(|| folder.join(path));
    for path in paths.into_iter().filter(|path| !path.as_os_str().is_empty()) {
        *path = resolved(path);
    }
    for command in [&mut config.encryption.key_command, &mut config.signing.key_command] {
        // A program without a directory is found in `PATH`.
        if let Some(program) = command.first_mut().filter(|p| p.contains(std::path::is_separator)) {
            *program = resolved(Path::new(program)).to_string_lossy().into_owned();
        }
    }
    config.ambiguous_data_dir = find_ambiguity(&as_written, &config.data_dir);
}

/// `None` for a pipe or an open descriptor, whose paths stay relative to the working directory.
fn folder_of(file: &Path) -> Option<PathBuf> {
    let descriptors = ["/dev/stdin", "/dev/fd", "/proc/self/fd"];
    if !file.is_file() || descriptors.iter().any(|path| file.starts_with(path)) {
        return None;
    }
    // This only fails without a working directory.
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_path_buf());
    file.parent().map(Path::to_path_buf)
}

fn find_ambiguity(as_written: &Path, resolved: &Path) -> Option<AmbiguousDataDir> {
    let in_working_directory = as_written.canonicalize().ok()?;
    let is_same = resolved.canonicalize().is_ok_and(|path| path == in_working_directory);
    (!is_same && has_database_files(&in_working_directory))
        .then(|| AmbiguousDataDir { beside_file: resolved.to_path_buf(), in_working_directory })
}

/// Expands `~/`, which shells do on a command line but nobody does in a file.
fn expand_home(path: &Path) -> Option<PathBuf> {
    let rest = path.strip_prefix("~").ok()?;
    Some(std::env::home_dir().filter(|home| home.is_absolute())?.join(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Relative paths and the default are relative to the configuration's folder, even if the
    /// working directory has a folder of that name. Absolute paths stay unchanged.
    #[test]
    fn paths_are_relative_to_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("kimberlite.toml");
        std::fs::write(&file, "").unwrap();
        let resolved = |data_dir: &str| {
            let mut config = ServerConfig::default().with_data_dir(data_dir);
            resolve(&mut config, &file);
            config.check_unambiguous().unwrap();
            config.data_dir
        };
        // Tests run in the package's folder, which contains `src`.
        for name in ["data", "src", "./kimberlite-data"] {
            assert_eq!(resolved(name), folder.path().join(name));
        }
        assert_eq!(resolved("/srv/data"), Path::new("/srv/data"));
        if let Some(home) = std::env::home_dir() {
            assert_eq!(resolved("~/data"), home.join("data"));
        }
    }
}
