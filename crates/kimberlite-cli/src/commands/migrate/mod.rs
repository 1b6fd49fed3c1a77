//! The command `kimberlite migrate`: builds a new database from the history of another system.

mod directory;
mod import;
mod options;
mod progress;
mod rows;

use kimberlite_engine::MigrationStatus;

use self::directory::MigrationDirectory;
use self::options::{ImportArgs, Target};
use self::progress::MigrationProgress;
use crate::failure::{CliResult, Failure, exit};
use crate::output::Output;
use crate::signals::Signals;
use crate::time;

/// Builds a new database from a history, with its original commit times
///
/// Import the history in time order, from one file or several, and then seal it. No server or SDK
/// opens the database before that, and it accepts no commit time afterwards. Proofs and
/// verification show that the times were supplied.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite migrate import events.csv --config kimberlite.toml --create phi \\
      --stream-from stream --subject-from id --type-from type \\
      --data-from data --commit-time-from created
  kimberlite migrate seal --config kimberlite.toml")]
pub(crate) struct Args {
    #[command(subcommand)]
    step: Step,
}

#[derive(Debug, clap::Subcommand)]
enum Step {
    /// Adds the events of a file that are not in the migration yet
    ///
    /// Run the same command again after an interruption, after correcting a row, or when the file
    /// has grown. A further file must continue the history.
    Import(Box<ImportArgs>),
    /// Prints the number of migrated events and the range of their times
    Status(Target),
    /// Ends the migration, so that a server can open the database
    Seal(SealArgs),
}

#[derive(Debug, clap::Args)]
struct SealArgs {
    #[command(flatten)]
    target: Target,

    /// Continues although the import of the previous file did not reach its end
    #[arg(long)]
    allow_unfinished: bool,
}

pub(crate) fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let mut out = Output::stdout();
    match &args.step {
        Step::Import(args) => {
            let (events, status) = import::run(args, signals)?;
            if args.files.dry_run {
                out.line(&format!("new events: {events}; nothing was written"))?;
            } else {
                out.line(&format!("new events: {events}"))?;
                out.line(&describe(&status))?;
            }
        }
        Step::Status(target) => {
            let directory = MigrationDirectory::existing(&target.config)?;
            let writer = directory.open(None)?;
            let status = writer.status();
            writer.close()?;
            out.line(&describe(&status))?;
            let progress = MigrationProgress::load(&directory.progress_path(), status.events)?;
            if let Some(file) = progress.unfinished() {
                out.line(&format!("the import of {:?} is unfinished", file.name))?;
            }
        }
        Step::Seal(args) => seal(args, &mut out)?,
    }
    out.finish()
}

fn seal(args: &SealArgs, out: &mut Output) -> CliResult<()> {
    let directory = MigrationDirectory::existing(&args.target.config)?;
    if directory.is_sealing() {
        directory.publish()?;
        return out.line("sealed");
    }
    let mut writer = directory.open(None)?;
    let status = writer.status();
    if !status.is_sealed && !args.allow_unfinished {
        let progress = MigrationProgress::load(&directory.progress_path(), status.events)?;
        if let Some(file) = progress.unfinished() {
            let message = format!("the import of {:?} did not reach the file's end", file.name);
            return Err(Failure::new(exit::CONFLICT, message)
                .hint("import that file again; --allow-unfinished seals without its other rows"));
        }
    }
    writer.seal()?;
    writer.close()?;
    directory.publish()?;
    out.line(&describe(&status))?;
    out.line("sealed")
}

fn describe(status: &MigrationStatus) -> String {
    let MigrationStatus { events, streams, first_ns, last_ns, .. } = *status;
    if events == 0 {
        return "migrated events: 0".to_string();
    }
    let [first, last] = [first_ns, last_ns].map(time::short);
    format!("migrated events: {events} (streams: {streams}), from {first} to {last}")
}
