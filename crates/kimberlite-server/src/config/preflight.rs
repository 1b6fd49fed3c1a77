//! Opens everything that a server opens at startup, so that a check finds what would prevent it.

use std::io::ErrorKind;
use std::path::Path;

use kimberlite_crypto::KeyRing;
use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::{LogOptions, open_directory};
use kimberlite_wire::Error;

use super::problems::Problems;
use super::{ServerConfig, addresses, tls};

/// What a configuration is checked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Starting a server: addresses are resolved and certificates are read.
    Start,
    /// Reloading, which ignores addresses, and reports an unusable file when it applies that part.
    Reload,
    /// Finding out whether a server would start: the data directory is checked too. Nothing is
    /// changed, and a server may be running with it.
    Check,
}

/// Reports addresses, certificates and folders that the configuration names but cannot be used.
pub(super) fn check(config: &mut ServerConfig, purpose: Purpose, problems: &mut Problems) {
    let client_id = &config.console.client_id;
    let warnings: Vec<_> =
        config.providers().flat_map(|(name, oidc)| oidc.warnings(name, client_id)).collect();
    config.notes.extend(warnings);
    if purpose == Purpose::Reload {
        return;
    }
    problems.note(config.check_unambiguous());
    addresses::resolve(config, problems);
    addresses::resolve_admin(config, problems);
    let tls = config.tls.as_ref().and_then(|tls| problems.note(tls::load(tls)));
    let mut files = tls.map(|tls| tls.files).unwrap_or_default();
    if config.cluster.is_complete()
        && let Some(Some((_, of_links))) = problems.note(config.cluster.load_tls())
    {
        files.extend(of_links);
    }
    // A running server logs these warnings instead.
    if purpose == Purpose::Check {
        config.notes.extend(files.into_iter().filter_map(|file| file.validity?.warning()));
    }
    // A start or reload reads the keys itself, so that their command runs only once.
    if purpose == Purpose::Check && config.signing.source().is_ok() {
        problems.note(config.signing.load(config));
    }
    for (name, oidc) in config.providers().filter(|_| purpose == Purpose::Check) {
        if problems.note(oidc.load_jwks(name)) == Some(None) {
            problems.note(oidc.load_roots(name));
        }
    }
    // At startup the server opens the database itself, which finds more.
    if purpose == Purpose::Check
        && !config.memory
        && !config.data_dir.as_os_str().is_empty()
        && config.encryption.source().is_ok()
        && let Some(keys) = problems.note(config.encryption.load(config))
    {
        check_data_dir(config, keys.as_ref(), problems);
        // A missing database is only a note, so that the file can be checked before `init`.
        if problems.note(config.founding()).is_some() {
            let missing = config.check_database().err();
            config.notes.extend(missing.map(|error| error.detail));
        }
    }
}

fn check_data_dir(config: &ServerConfig, keys: Option<&KeyRing>, problems: &mut Problems) {
    let mut folder = std::path::absolute(&config.data_dir).unwrap_or(config.data_dir.clone());
    if config.read_only {
        let options = EngineOptions { read_only: true, ..EngineOptions::folder(folder) };
        if let Err(error) = options.with_keys(keys).and_then(Engine::open) {
            problems.add(format!("data_dir: {}", error.detail));
        }
        return;
    }
    let named = folder.clone();
    loop {
        let why = match folder.metadata() {
            Ok(found) if !found.is_dir() => "it is not a directory".to_string(),
            Ok(_) => match kimberlite_log::os::check_writable(&folder) {
                Ok(()) if folder != named => return,
                Ok(()) => match check_folder(config, &folder, keys) {
                    Ok(()) => return,
                    Err(error) => error.detail,
                },
                Err(error) => format!("{error}; run the check as the server's user"),
            },
            Err(error) if error.kind() == ErrorKind::NotFound && !config.create => {
                "it does not exist, and create is false: its disk may not be mounted".to_string()
            }
            // The server would create it together with its missing parents.
            Err(error) if error.kind() == ErrorKind::NotFound && folder.pop() => continue,
            Err(error) => error.to_string(),
        };
        let above =
            if folder == named { String::new() } else { format!(" ({})", folder.display()) };
        return problems.add(format!("data_dir {}{above}: {why}", named.display()));
    }
}

fn check_folder(config: &ServerConfig, folder: &Path, keys: Option<&KeyRing>) -> Result<(), Error> {
    if !config.cluster.is_on() {
        let options = LogOptions { create: config.create, ..LogOptions::DEFAULT };
        return kimberlite_log::check_folder(&*open_directory(folder, keys)?, &options);
    }
    let options = EngineOptions { create: config.create, ..EngineOptions::folder(folder) };
    kimberlite_cluster::check_folder(&options.with_keys(keys)?, &config.cluster.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A folder that is empty or can be created is accepted; a file in its place, other files in
    /// it, and a missing database that may not be created, are reported. Nothing is created.
    #[test]
    fn data_dirs_are_checked() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, "").unwrap();
        let problem = |data_dir: &Path, create: bool| {
            let data_dir = data_dir.to_path_buf();
            let config = ServerConfig { data_dir, create, ..ServerConfig::default() };
            let mut problems = Problems::default();
            check_data_dir(&config, None, &mut problems);
            problems.into_result().err().map(|error| error.detail)
        };
        let missing = folder.path().join("a/b");
        let empty = tempfile::tempdir().unwrap();
        assert_eq!(problem(empty.path(), true), None);
        assert!(problem(empty.path(), false).unwrap().contains("there is no database"));
        assert_eq!(problem(&missing, true), None);
        assert!(problem(folder.path(), true).unwrap().contains("other files (\"file\")"));
        assert!(problem(&missing, false).unwrap().contains("may not be mounted"));
        assert!(problem(&file, true).unwrap().contains("it is not a directory"));
        assert!(problem(&file.join("data"), true).unwrap().contains("data_dir"));
        assert!(!missing.exists());
        assert_eq!(empty.path().read_dir().unwrap().count(), 0);
    }
}
