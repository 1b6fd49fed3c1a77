//! Reloads the configuration file and the files that it names, and logs the outcome.

use std::sync::atomic::Ordering;

use kimberlite_server::{Server, ServerConfig, TokenConfig};
use kimberlite_wire::Error;
use tracing::{error, info, warn};

use super::file_watch::{FileSnapshot, FileWatch, sync_key_file};

pub(super) struct Reloads<'a> {
    pub(super) files: FileWatch,
    pub(super) read_config: &'a dyn Fn() -> Result<ServerConfig, Error>,
    /// The last valid configuration, with the revocations of the invalid ones since.
    pub(super) last_valid: ServerConfig,
    /// The development token, which no file lists.
    pub(super) flag_token: Option<TokenConfig>,
}

impl Reloads<'_> {
    /// Reloads after a signal or because the files have `changed`. If the configuration is invalid,
    /// the server keeps the previous one, apart from the revocations that it can understand, and
    /// reads its certificates and keys again.
    pub(super) fn run(&mut self, server: &Server, changed: Option<FileSnapshot>) {
        let (files, before) = (&self.files, self.files.snapshot());
        let config = (self.read_config)();
        if let Some(changed) = changed {
            sync_key_file(&config.as_ref().unwrap_or(&self.last_valid).encryption.key_file);
            // Another write has begun, and a later poll reports its result.
            if changed != before || changed != before.reread() {
                return;
            }
            if files.has_failed.load(Ordering::Relaxed) {
                info!("reloading again after a failure");
            } else {
                info!("files have changed; reloading");
            }
        }
        files.mark_loaded(before, config.as_ref().ok());
        let (has_failed, is_valid) = (files.has_failed.clone(), config.is_ok());
        let done = move |reloaded: Result<Vec<String>, Error>| {
            has_failed.fetch_or(reloaded.is_err(), Ordering::Relaxed);
            log_outcome(reloaded, is_valid);
        };
        let started = match config {
            Ok(config) => {
                self.last_valid = config;
                server.start_reload(&self.last_valid, done)
            }
            Err(error) => {
                server.note_failed_reload();
                log_rejection(error);
                let (file, flag_token) = (files.config_file.as_deref(), self.flag_token.as_ref());
                let holders = file.map(|file| self.last_valid.apply_revocations(file, flag_token));
                if let Some(holders) = holders.filter(|holders| !holders.is_empty()) {
                    warn!(
                        ?holders,
                        "rejecting the tokens that the invalid file revokes or changes"
                    );
                }
                server.start_file_reload(&self.last_valid, done)
            }
        };
        started.unwrap_or_else(log_rejection);
    }
}

fn log_rejection(error: Error) {
    error!(detail = error.detail, "reload failed; the previous configuration stays in force");
}

fn log_outcome(reloaded: Result<Vec<String>, Error>, is_valid: bool) {
    match reloaded {
        Ok(left_out) if is_valid => {
            info!("reloaded tokens and certificates");
            if !left_out.is_empty() {
                let options = left_out.join(", ");
                warn!(
                    options,
                    "other options have changed as well; restart the server to apply them"
                );
            }
        }
        Err(e) if is_valid => {
            error!(detail = e.detail, "reload failed in part; everything else was applied")
        }
        Ok(_) => info!("reloaded the certificates and keys of the previous configuration"),
        Err(e) => error!(detail = e.detail, "cannot reload a file of the previous configuration"),
    }
}
