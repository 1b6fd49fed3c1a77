//! The command `kimberlite compress`: compresses the cold segments of a closed database.

use std::time::Duration;

use kimberlite_engine::{CompressionSettings, Engine, EngineOptions, has_database_files};

use crate::failure::{CliResult, Failure};
use crate::key_options::DataDirectory;
use crate::output::{Output, progress};
use crate::signals::Signals;

/// Turns compression on for a closed database, and compresses its cold segments
///
/// An open database compresses them in the background. If the command is interrupted, run it again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite compress ./clinic
  kimberlite compress ./clinic --after-hours 0 --data-key-file data.keys")]
pub(crate) struct Args {
    #[command(flatten)]
    target: DataDirectory,

    /// Compresses the complete segments whose newest entry is at least this old
    #[arg(long, value_name = "HOURS", default_value_t = default_hours())]
    after_hours: u64,
}

fn default_hours() -> u64 {
    CompressionSettings::default().after.as_secs() / 3_600
}

/// Compresses the directory, and reports how much smaller it is.
pub(crate) fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let directory = &args.target.directory;
    if !has_database_files(directory) {
        return Err(Failure::usage(format!("{} has no database", directory.display())));
    }
    let options = EngineOptions { create: false, ..EngineOptions::folder(directory) };
    let engine = Engine::open(options.with_keys(args.target.keys()?.as_ref())?)?;
    // As in any other open, an index without copies of events gets them.
    engine.configure_index_copies(None)?;
    let size = || {
        let files = std::fs::read_dir(directory).map_err(|e| Failure::file(directory, &e))?;
        let segments = files.flatten().filter(|file| {
            file.file_name().to_str().is_some_and(|name| name.starts_with("segment-"))
        });
        Ok::<u64, Failure>(segments.filter_map(|file| Some(file.metadata().ok()?.len())).sum())
    };
    let before = size()?;
    engine.compactor().set_compression_enabled(true)?;
    let age = Duration::from_secs(args.after_hours.saturating_mul(3_600));
    let bar = progress::bytes_bar("compressing", Some(0));
    let result = engine.compress_now(age, &mut |bytes, pending| {
        bar.inc(bytes);
        bar.set_length(bar.position() + pending);
        signals.received().is_none()
    });
    progress::end(&bar);
    result?;
    signals.received().map_or(Ok(()), |signal| Err(Failure::Signal(signal)))?;
    if let Some(place) = engine.damage().places().first() {
        return Err(Failure::from(kimberlite::Error::new(
            kimberlite::ErrorCode::Corruption,
            format!("{} is damaged and was not compressed", place.file),
        )));
    }
    let mut out = Output::stdout();
    out.line(&format!(
        "compression is on, and the complete segments older than {} hours are compressed: all \
         segments took {before} bytes, and now take {}",
        args.after_hours,
        size()?
    ))?;
    out.finish()
}
