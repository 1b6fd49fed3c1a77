//! What experiments share: folders, programs, and the amount of work.

use std::path::PathBuf;

use kimberlite_client::{Config, blocking};

use crate::server::{Server, TOKEN};
use crate::{Arguments, Failure, stats};

/// The context of an experiment.
pub struct BenchContext {
    /// The command line.
    pub arguments: Arguments,
    /// The machine's load average at the start of the experiment.
    pub load_before: String,
}

impl BenchContext {
    /// Records the load and keeps the arguments.
    pub fn new(arguments: Arguments) -> BenchContext {
        BenchContext { arguments, load_before: stats::load() }
    }

    /// Returns `full`, or `quick` with --quick.
    pub fn amount<T>(&self, full: T, quick: T) -> T {
        if self.arguments.quick { quick } else { full }
    }

    /// Iterates over the rounds and reports each on standard error.
    pub fn rounds(&self) -> impl Iterator<Item = usize> {
        let rounds = self.arguments.rounds;
        (0..rounds).inspect(move |round| {
            eprintln!("  round {} of {rounds}, load {}", round + 1, stats::load());
        })
    }

    /// A path in the measured folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.arguments.folder.join(name)
    }

    /// Starts a server with an empty database.
    pub fn server(&self) -> Result<Server, Failure> {
        self.server_in("server", true)
    }

    /// Starts a server on a folder, which is emptied first if `fresh` is true.
    pub fn server_in(&self, name: &str, fresh: bool) -> Result<Server, Failure> {
        let folder = self.path(name);
        if fresh {
            remove(&folder)?;
        }
        Server::start(&self.arguments.built, &folder, &[])
    }

    /// Connects a client to a server.
    pub fn client(&self, server: &Server) -> Result<blocking::Client, Failure> {
        Ok(blocking::Client::connect(config(server))?)
    }
}

/// The configuration of a server's clients.
pub fn config(server: &Server) -> Config {
    Config::new([&server.address]).tenant(1).token(TOKEN)
}

/// Removes a folder if it exists.
pub fn remove(folder: &std::path::Path) -> Result<(), Failure> {
    match std::fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("{}: {error}", folder.display()).into())
        }
        _ => Ok(()),
    }
}
