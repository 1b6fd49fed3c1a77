//! Resolves the relative paths of a configuration file against the file's own folder, wherever the
//! server was started.

use std::path::{Path, PathBuf};

use super::ServerConfig;

/// Makes the paths absolute. A path that only exists in the working directory is taken from there,
/// with a warning, so that an existing data directory is not replaced by an empty one.
pub(super) fn resolve(config: &mut ServerConfig, file: &Path) {
    // A pipe has no folder.
    if !file.is_file() {
        return;
    }
    let folder = match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    // This only fails for an empty path or without a working directory.
    let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_path_buf());
    let mut notes = Vec::new();
    let mut resolve_option = |option: &str, path: &mut PathBuf| {
        if let Some(note) = resolve_path(option, path, &folder) {
            notes.push(note);
        }
    };
    // The default stays relative to the working directory, as without a file.
    if config.data_dir != ServerConfig::default().data_dir {
        resolve_option("data_dir", &mut config.data_dir);
    }
    if let Some(tls) = &mut config.tls {
        resolve_option("tls.certificate_file", &mut tls.certificate_file);
        resolve_option("tls.key_file", &mut tls.key_file);
        if let Some(authorities) = &mut tls.client_ca_file {
            resolve_option("tls.client_ca_file", authorities);
        }
    }
    resolve_option("cluster.certificate_file", &mut config.cluster.certificate_file);
    resolve_option("cluster.key_file", &mut config.cluster.key_file);
    resolve_option("cluster.ca_file", &mut config.cluster.ca_file);
    resolve_option("oidc.ca_file", &mut config.oidc.ca_file);
    resolve_option("console.directory", &mut config.console.directory);
    config.notes.extend(notes);
    resolve_keys(&mut config.database_marker, &mut [], &folder);
    resolve_keys(&mut config.oidc.jwks_file, &mut [], &folder);
    for provider in config.oidc_providers.values_mut() {
        resolve_keys(&mut provider.ca_file, &mut [], &folder);
        resolve_keys(&mut provider.jwks_file, &mut [], &folder);
    }
    resolve_keys(&mut config.encryption.key_file, &mut config.encryption.key_command, &folder);
    resolve_keys(&mut config.signing.key_file, &mut config.signing.key_command, &folder);
}

/// Keys and markers never come from the working directory. A program without a directory is found
/// in `PATH`.
fn resolve_keys(file: &mut PathBuf, command: &mut [String], folder: &Path) {
    let resolved = |path: &Path| expand_home(path).unwrap_or_else(|| folder.join(path));
    if !file.as_os_str().is_empty() {
        *file = resolved(file);
    }
    if let Some(program) = command.first_mut().filter(|p| p.contains(std::path::is_separator)) {
        *program = resolved(Path::new(program)).to_string_lossy().into_owned();
    }
}

fn resolve_path(option: &str, path: &mut PathBuf, folder: &Path) -> Option<String> {
    if path.is_absolute() || path.as_os_str().is_empty() {
        return None;
    }
    let (old, new) = (std::path::absolute(&*path).ok()?, folder.join(&*path));
    if old == new || !path.exists() {
        *path = expand_home(path).unwrap_or(new);
        return None;
    }
    let note = format!(
        "{option} {:?} was found in the working directory ({}); relative paths are relative to the \
         configuration's directory, which would give {}: use the full path",
        path.display(),
        old.display(),
        new.display()
    );
    *path = old;
    Some(note)
}

/// Expands `~/`, which shells do on a command line but nobody does in a file.
fn expand_home(path: &Path) -> Option<PathBuf> {
    let rest = path.strip_prefix("~").ok()?;
    Some(std::env::home_dir().filter(|home| home.is_absolute())?.join(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Relative paths are relative to the configuration's folder; one that is found in the working
    /// tokens is taken from there with a warning. Absolute paths and the default stay unchanged.
    #[test]
    fn paths_are_relative_to_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("kimberlite.toml");
        std::fs::write(&file, "").unwrap();
        let resolved = |data_dir: &str| {
            let mut config = ServerConfig::default().with_data_dir(data_dir);
            resolve(&mut config, &file);
            (config.data_dir, config.notes)
        };
        assert_eq!(resolved("data"), (folder.path().join("data"), vec![]));
        assert_eq!(resolved("/srv/data"), ("/srv/data".into(), vec![]));
        let default = ServerConfig::default().data_dir;
        assert_eq!(resolved(&default.display().to_string()), (default, vec![]));
        // Tests run in the package's folder, which contains `src`.
        let (path, notes) = resolved("src");
        assert_eq!(path, std::path::absolute("src").unwrap());
        assert!(notes[0].contains("data_dir \"src\"") && notes[0].contains("full path"));
        if let Some(home) = std::env::home_dir() {
            assert_eq!(resolved("~/data").0, home.join("data"));
        }
    }
}
