//! The command line: one subcommand per task.

use std::ffi::OsString;

use clap::{Parser, Subcommand};

use crate::commands::{
    append, audit, backup, bench, clock, cluster, compress, dev, erase, expire, export, follow,
    give_up, holds, import, indexes, key, migrate, pages, policies, prove, query, quotas, read,
    readers, removals, repair, restore, rules, sign, streams, subject_request, tail, tenants,
    transact, verify, views,
};
use crate::failure::Failure;
use crate::mcp;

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
    Mcp(mcp::Args),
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
    Migrate(migrate::Args),
    Cluster(cluster::Args),
    Tenants(tenants::Args),
    Backup(backup::Args),
    Restore(restore::Args),
    Repair(repair::Args),
    GiveUp(give_up::Args),
    Compress(compress::Args),
    Key(key::Args),
    Bench(bench::Args),
    Completions(pages::Completions),
    Man(pages::Man),
}

/// Commands that users know from other programs, and ours for the same task.
const GUESSES: [(&str, &[&str]); 11] = [
    ("sql select shell repl psql", &["query"]),
    ("serve server start run up console", &["dev"]),
    ("status health ping info", &["cluster status", "streams list", "verify"]),
    ("list ls show tables topics", &["streams list", "views list"]),
    ("create init", &["streams create"]),
    ("write insert put publish produce", &["append"]),
    ("get cat events log", &["read"]),
    ("subscribe watch consume", &["follow", "tail --follow"]),
    ("delete drop rm forget", &["erase", "streams delete"]),
    ("load", &["import"]),
    ("dump", &["export", "backup"]),
];

/// The first argument that is not an option. No option before the subcommand takes a value.
fn subcommand(arguments: &[OsString]) -> Option<&OsString> {
    arguments.iter().skip(1).find(|argument| !is_option(argument))
}

fn is_option(argument: &OsString) -> bool {
    argument.as_encoded_bytes().starts_with(b"-")
}

/// The error for a subcommand in [`GUESSES`]. Clap suggests only similar spellings.
pub(crate) fn correct_guess(arguments: &[OsString]) -> Option<Failure> {
    let word = subcommand(arguments)?.to_str()?;
    let is_guessed = |guesses: &str| guesses.split(' ').any(|it| it.eq_ignore_ascii_case(word));
    let (_, commands) = GUESSES.iter().find(|(guesses, _)| is_guessed(guesses))?;
    let mut hint = format!("try `kimberlite {}`", commands.join("` or `kimberlite "));
    if *commands == ["dev"] {
        hint += ", or `kimberlite-server` in production";
    }
    Some(Failure::usage(format!("there is no command {word:?}")).hint(hint))
}

/// The arguments of the process. A statement of `query` may begin with a comment, which looks like
/// an option: a space before it tells them apart.
pub(crate) fn command_line() -> Vec<OsString> {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if subcommand(&arguments).is_none_or(|a| a != "query") {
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
    use std::collections::{BTreeMap, BTreeSet};

    use clap::{CommandFactory, ValueEnum};

    use super::*;
    use crate::rows::RowFormat;

    /// Every command, with the words that select it.
    fn all_commands() -> Vec<(String, clap::Command)> {
        let mut top = Arguments::command().disable_help_subcommand(true);
        top.build();
        let (mut pending, mut all) = (vec![("kimberlite".to_string(), top)], Vec::new());
        while let Some((path, command)) = pending.pop() {
            let below = command.get_subcommands();
            pending.extend(below.map(|it| (format!("{path} {}", it.get_name()), it.clone())));
            all.push((path, command));
        }
        all
    }

    /// Two flags name the same concept if they differ only by a plural, have the same description
    /// or letter, or if one is an alias of the other somewhere, or a synonym.
    #[test]
    fn a_concept_has_one_spelling() {
        let synonyms = [
            "limit count lines max-events",
            "every interval interval-ms",
            "output out dir output-file",
            "yes force no-confirm",
            "dry-run preview check-only",
            "at-time as-of at",
            "class data-class",
            "type event-type",
        ];
        let mut spellings: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (path, command) in all_commands() {
            for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
                let Some(long) = arg.get_long() else { continue };
                assert!(arg.get_visible_aliases().is_none_or(|it| it.is_empty()), "{path} {long}");
                let help = arg.get_help().map(ToString::to_string).expect(long);
                let mut concepts = vec![long.trim_end_matches('s').to_string(), help.clone()];
                // -f is also --follow, as for tail(1).
                concepts.extend(arg.get_short().filter(|_| long != "follow").map(String::from));
                let is_synonym = |list: &&str| list.split(' ').any(|it| it == long);
                concepts.extend(synonyms.into_iter().filter(is_synonym).map(String::from));
                // Where --key-file is visible, it names the keys of a backup.
                if long.starts_with("key-") {
                    assert!(help.contains("backup's keys"), "{path} --{long}");
                }
                for concept in concepts {
                    spellings.entry(concept).or_default().insert(long.to_string());
                }
            }
        }
        spellings.retain(|_, flags| flags.len() > 1);
        assert_eq!(spellings, BTreeMap::new());
    }

    /// Whatever lists or shows rows accepts every format of `query`.
    #[test]
    fn listings_have_all_formats() {
        let others = "read,tail,follow,query,audit,backup,streams info,cluster status,key status";
        let mut listings = 0;
        for (path, command) in all_commands() {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let is_other = others.split(',').any(|name| path == format!("kimberlite {name}"));
            if !is_other && !about.starts_with("Lists") && !path.ends_with(" list") {
                continue;
            }
            let format = command.get_arguments().find(|arg| arg.get_long() == Some("format"));
            let values = format.expect(&path).get_possible_values();
            let wanted = RowFormat::value_variants().iter().filter_map(|it| it.to_possible_value());
            for name in wanted.map(|it| it.get_name().to_string()).chain(["text".to_string()]) {
                assert!(values.iter().any(|value| value.matches(&name, false)), "{path}: {name}");
            }
            listings += 1;
        }
        assert!(listings > 25, "{listings}");
    }

    /// A guess hides no command, and leads to one that exists.
    #[test]
    fn guesses_lead_to_commands() {
        let paths: Vec<String> = all_commands().into_iter().map(|(path, _)| path).collect();
        let exists = |words: &str| paths.contains(&format!("kimberlite {words}"));
        for (guesses, commands) in GUESSES {
            assert!(!guesses.split(' ').any(exists), "{guesses}");
            let names = commands.iter().filter_map(|command| command.split(" --").next());
            assert!(names.clone().all(exists), "{commands:?}");
        }
    }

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
