//! The commands `kimberlite completions` and `kimberlite man`.

use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap_complete::Shell;

use crate::failure::{CliResult, Failure};
use crate::output::Output;

/// Prints completions for a shell
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite completions bash \\
      >~/.local/share/bash-completion/completions/kimberlite
  kimberlite completions zsh >~/.zfunc/_kimberlite")]
pub(crate) struct Completions {
    /// The shell
    #[arg(value_enum)]
    shell: Shell,
}

/// Prints the manual page, or writes all manual pages to a directory
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite man | man -l -
  kimberlite man --output ~/.local/share/man/man1")]
pub(crate) struct Man {
    /// Writes pages for every subcommand and for kimberlite-server to this directory
    #[arg(short, long, value_name = "DIRECTORY")]
    output: Option<PathBuf>,
}

/// Prints the completions for `command`.
pub(crate) fn completions(args: &Completions, mut command: clap::Command) -> CliResult<()> {
    let mut text = Vec::new();
    clap_complete::generate(args.shell, &mut command, "kimberlite", &mut text);
    let mut out = Output::stdout();
    out.bytes(&text)?;
    out.flush()
}

/// Prints or writes the pages of `command`.
pub(crate) fn man(args: &Man, command: clap::Command) -> CliResult<()> {
    let [command, server] = [command, kimberlite_server::command_line()].map(prepare);
    if let Some(folder) = &args.output {
        std::fs::create_dir_all(folder).map_err(|e| Failure::file(folder, &e))?;
        write_pages(&command, folder)?;
        return write_pages(&server, folder);
    }
    let mut out = Output::stdout();
    out.bytes(&page(command)?)?;
    out.flush()
}

fn prepare(command: clap::Command) -> clap::Command {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    command
}

/// Writes a page for the command and one for each subcommand.
fn write_pages(command: &clap::Command, folder: &Path) -> CliResult<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand, folder)?;
    }
    let name = command.get_display_name().unwrap_or(command.get_name());
    let path = folder.join(format!("{name}.1"));
    std::fs::write(&path, page(command.clone())?).map_err(|e| Failure::file(&path, &e))
}

fn page(command: clap::Command) -> CliResult<Vec<u8>> {
    let behind = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let mut text = Vec::new();
    let made = clap_mangen::Man::new(command.after_help(Resettable::Reset)).render(&mut text);
    made.map_err(|e| Failure::failed(format!("cannot create the manual page: {e}")))?;
    text.extend_from_slice(section(&behind).as_bytes());
    Ok(text)
}

/// Converts the text after a command's help, a heading and lines, to a section that keeps its
/// lines.
fn section(text: &str) -> String {
    let Some((heading, lines)) = text.split_once('\n') else { return String::new() };
    let mut section = format!(".SH {:?}\n.nf\n", heading.trim_end_matches(':').to_uppercase());
    for line in lines.lines() {
        // A line that starts with a dot or a quote would be a formatter command.
        section.push_str("\\&");
        section.push_str(&line.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq"));
        section.push('\n');
    }
    section + ".fi\n"
}
