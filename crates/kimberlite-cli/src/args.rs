//! The command line: one subcommand per task.

use std::ffi::OsString;

use clap::{Parser, Subcommand};

use crate::commands::{
    append, audit, backup, bench, clock, cluster, compress, dev, erase, expire, export, follow,
    holds, import, indexes, key, pages, policies, prove, query, quotas, read, readers, removals,
    repair, restore, rules, sign, streams, subject_request, tail, tenants, transact, verify, views,
};

/// Kimberlite, a database of immutable events.
#[derive(Debug, Parser)]
#[command(name = "kimberlite", version, arg_required_else_help = true, after_help = EXIT_CODES,
          max_term_width = 80)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,

    /// Increases logging to standard error; may be given up to three times
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub(crate) verbose: u8,
}

/// Shown at the end of the help and of the manual page.
const EXIT_CODES: &str = "Exit codes:
    0  success
    1  failure
    2  invalid arguments, SQL or input
    3  not found, expired or erased
    4  authentication failed, permission denied, or a missing or wrong key
    5  unavailable or timed out; try again
    6  conflict with existing data
    7  verification failed: damaged data or an invalid proof
    8  the outcome of an append or a transaction is unknown
  130  interrupted by Ctrl-C (143: SIGTERM)";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Dev(dev::Args),
    Append(append::Args),
    Transact(transact::Args),
    Read(read::Args),
    Tail(tail::Args),
    Follow(follow::Args),
    Readers(readers::Args),
    Query(query::Args),
    Views(views::Args),
    Indexes(indexes::Args),
    Rules(rules::Args),
    Streams(streams::Args),
    Verify(verify::Args),
    Sign(sign::Args),
    Prove(prove::Args),
    Audit(audit::Args),
    SubjectRequest(subject_request::Args),
    Holds(holds::Args),
    Policies(policies::Args),
    Quotas(quotas::Args),
    Erase(erase::Args),
    Expire(expire::Args),
    Removals(removals::Args),
    Clock(clock::Args),
    Import(import::Args),
    Export(export::Args),
    Cluster(cluster::Args),
    Tenants(tenants::Args),
    Backup(backup::Args),
    Restore(restore::Args),
    Repair(repair::Args),
    Compress(compress::Args),
    Key(key::Args),
    Bench(bench::Args),
    Completions(pages::Completions),
    Man(pages::Man),
}

/// The arguments of the process. A statement of `query` may begin with a comment, which looks like
/// an option: a space before it tells them apart.
pub(crate) fn command_line() -> Vec<OsString> {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    let is_option = |argument: &OsString| argument.as_encoded_bytes().starts_with(b"-");
    if arguments.iter().skip(1).find(|argument| !is_option(argument)).is_none_or(|a| a != "query") {
        return arguments;
    }
    for at in 2..arguments.len() {
        let text = arguments[at].to_string_lossy();
        let name = text.split('=').next().unwrap_or_default();
        let is_comment = name.starts_with("--") && name.contains(char::is_whitespace);
        // After an option it may be the option's value.
        if is_comment && !is_option(&arguments[at - 1]) {
            arguments[at] = format!(" {text}").into();
        }
    }
    arguments
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    /// The rows below the options fit into 80 columns; longer ones would be wrapped in the middle.
    #[test]
    fn rows_of_the_help_are_short() {
        let top = Arguments::command();
        for command in top.get_subcommands().chain([&top]) {
            let rows = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            for row in rows.lines() {
                assert!(row.len() <= 80, "{}: {row}", command.get_name());
            }
        }
    }
}
