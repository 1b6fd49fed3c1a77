//! The command `kimberlite transact`: appends to several streams, all or nothing.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use kimberlite::{
    AppendOptions, AsEvent, Client, Error, ErrorCode, EventBatch, NewEvent, StreamId, Transacted,
    Transaction, limit,
};

use super::append::refuse_file_name;
use super::appender::{Class, open_stream};
use super::attribute_options::{AttributeOptions, check_count};
use crate::connect::{ConnectionOptions, DatabaseMode, check_stream_name};
use crate::failure::{CliResult, Failure};
use crate::output::events::json_string;
use crate::output::{Output, escape, note};
use crate::signals::Signals;
use crate::time;
use crate::transfer::attributes;
use crate::transfer::check::in_background;
use crate::transfer::source::Source;
use crate::transfer::transaction::{self, NamedAppend, NamedTransaction, NextOffset};

/// Appends to several streams atomically
///
/// Takes events from --append, or from one JSON object in --file or on standard input. In JSON,
/// each event has its own attributes. If a stream's next offset differs from the expected one,
/// nothing is appended and the exit code is 6.
#[derive(Debug, clap::Args)]
#[command(after_help = r#"Examples:
  kimberlite transact --append stock '{"taken": 1}' --expected-offset stock=4 \
      --append orders '{"order": 17}' --unchanged frozen=0
  echo '{"appends": [
      {"stream": "stock", "expected_offset": 4, "events": [{"data": "taken"}]},
      {"stream": "orders", "events": [{"type": "placed", "data": {"id": 17}}]}],
    "unchanged": [{"stream": "frozen", "offset": 0}]}' | kimberlite transact"#)]
pub(crate) struct Args {
    /// Appends an event to a stream; may be repeated for the same or other streams
    #[arg(long, num_args = 2, value_names = ["STREAM", "EVENT"], allow_negative_numbers = true)]
    append: Vec<String>,

    /// Treats - and file names as literal event data
    #[arg(long)]
    text: bool,

    /// A file with the transaction in JSON; - is standard input, the default without --append
    #[arg(short = 'F', long, value_name = "FILE", conflicts_with = "append")]
    file: Option<PathBuf>,

    /// Commits only if the first event appended to the stream gets this offset; may be repeated
    #[arg(long, value_name = "STREAM=OFFSET", value_parser = parse_next_offset)]
    expected_offset: Vec<NextOffset>,

    /// Commits only if the stream still has this next offset; may be repeated
    #[arg(long, value_name = "STREAM=OFFSET", value_parser = parse_next_offset)]
    unchanged: Vec<NextOffset>,

    /// Creates missing target streams with this data class first. They remain if the transaction
    /// fails
    #[arg(long, value_enum, value_name = "CLASS")]
    create: Option<Class>,

    /// The format of the result
    #[arg(short, long, value_enum, default_value_t = ResultFormat::Text)]
    format: ResultFormat,

    /// Does not print the result
    #[arg(short, long)]
    quiet: bool,

    /// When the events happened, such as 2026-03-01T12:00:00Z (RFC 3339)
    #[arg(long, value_name = "TIME", help_heading = "Attributes")]
    time: Option<String>,

    #[command(flatten)]
    attributes: AttributeOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// The last `=` separates, because a stream's name may have one.
fn parse_next_offset(text: &str) -> Result<NextOffset, &'static str> {
    let parsed = text.rsplit_once('=').and_then(|(stream, offset)| {
        Some(NextOffset { stream: stream.to_string(), offset: offset.parse().ok()? })
    });
    parsed.ok_or("give a stream's name, = and its next offset, such as stock=4")
}

/// Commits the transaction and reports the result.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let template = args.attributes.template(args.time.as_deref())?;
    let mut named = match args.append.is_empty() {
        true => signals.interruptible(from_json(args, &template)).await?,
        false => from_arguments(args, &template)?,
    };
    add_conditions(args, &mut named)?;
    // Before a stream or a database is created: whatever is written stays forever.
    check(&named)?;
    let database =
        if args.create.is_some() { DatabaseMode::CreateIfMissing } else { DatabaseMode::MustExist };
    let work = async |client: Client| {
        let (transaction, names) = signals.interruptible(resolve(args, &named, &client)).await?;
        // A signal does not interrupt this, so that the report is correct.
        let done = commit(&client, transaction).await.map_err(|e| explain(e, &names))?;
        if args.quiet { Ok(()) } else { report(args.format, &named, &done) }
    };
    args.connection.with_client(database, signals, work).await
}

async fn from_json(args: &Args, template: &NewEvent) -> CliResult<NamedTransaction> {
    if *template != NewEvent::default() {
        return Err(Failure::usage("attributes as options apply only to the events of --append")
            .hint("set them on each event in the JSON"));
    }
    let source = args.file.as_deref().map_or_else(Source::stdin, Source::of);
    if matches!(source, Source::Stdin) && io::stdin().is_terminal() {
        note("type the transaction in JSON; Ctrl-D ends the input");
    }
    in_background(move || transaction::read(&source)).await
}

fn from_arguments(args: &Args, template: &NewEvent) -> CliResult<NamedTransaction> {
    let (pairs, _) = args.append.as_chunks::<2>();
    check_count(template, pairs.len() as u64)?;
    let mut named = NamedTransaction::default();
    for [stream, data] in pairs {
        if !args.text {
            let hint = "--file takes a transaction in JSON; --text accepts the events as text";
            refuse_file_name(data).map_err(|failure| failure.hint(hint))?;
        }
        let mut event = NewEvent::new(data.clone());
        attributes::set(&mut event, template.event_attributes());
        match append_to(&mut named, stream) {
            Some(append) => append.events.push(event),
            None => {
                let (stream, events) = (stream.clone(), vec![event]);
                named.appends.push(NamedAppend { stream, expected_offset: None, events });
            }
        }
    }
    Ok(named)
}

fn append_to<'a>(named: &'a mut NamedTransaction, stream: &str) -> Option<&'a mut NamedAppend> {
    named.appends.iter_mut().find(|append| append.stream == stream)
}

fn add_conditions(args: &Args, named: &mut NamedTransaction) -> CliResult<()> {
    for NextOffset { stream, offset } in &args.expected_offset {
        let append = append_to(named, stream).ok_or_else(|| {
            Failure::usage(format!("--expected-offset names {stream:?}, which gets no events"))
                .hint("check the name, or use --unchanged")
        })?;
        if append.expected_offset.replace(*offset).is_some() {
            return Err(Failure::usage(format!("stream {stream:?} has two expected offsets")));
        }
    }
    named.unchanged.extend_from_slice(&args.unchanged);
    Ok(())
}

/// Refuses what the database would refuse in any state, with the names of streams for their ids.
fn check(named: &NamedTransaction) -> CliResult<()> {
    let NamedTransaction { appends, unchanged } = named;
    let parts = (appends.len() + unchanged.len()) as u64;
    if parts > limit::TRANSACTION_STREAMS {
        let what = "the number of appends and conditions";
        return Err(Error::limit(what, parts, limit::TRANSACTION_STREAMS).into());
    }
    if appends.is_empty() {
        return Err(Failure::usage("appends is empty; a transaction needs at least one"));
    }
    for (index, NamedAppend { stream, events, .. }) in appends.iter().enumerate() {
        check_stream_name(stream)?;
        if events.is_empty() {
            return Err(Failure::usage(format!("the append to {stream:?} has no events"))
                .hint("give at least one, or make it a condition in unchanged"));
        }
        if appends[..index].iter().any(|earlier| earlier.stream == *stream) {
            let message = format!("stream {stream:?} has two appends; merge them");
            return Err(Failure::usage(message));
        }
    }
    EventBatch::from_events(appends.iter().flat_map(|append| &append.events))?;
    Ok(())
}

/// The transaction with the ids of its streams, and the name of each id.
async fn resolve<'a>(
    args: &Args,
    named: &'a NamedTransaction,
    client: &Client,
) -> CliResult<(Transaction, Vec<(StreamId, &'a str)>)> {
    let (mut transaction, mut names) = (Transaction::new(), Vec::new());
    // These are never created: a condition on a misspelt name would hold.
    for NextOffset { stream, offset } in &named.unchanged {
        let id = open_stream(client, stream, None).await?;
        names.push((id, stream.as_str()));
        transaction = transaction.unchanged(id, *offset);
    }
    for NamedAppend { stream, expected_offset, events } in &named.appends {
        let id = open_stream(client, stream, args.create).await?;
        names.push((id, stream.as_str()));
        transaction = match expected_offset {
            Some(offset) => transaction.append_at(id, *offset, events),
            None => transaction.append(id, events),
        };
    }
    Ok((transaction, names))
}

/// If the deadline passes, the transaction is settled by another attempt with the same key.
async fn commit(client: &Client, transaction: Transaction) -> Result<Transacted, Error> {
    let result = client.transact(transaction.clone()).await;
    match result.as_ref().err().and_then(|e| e.outcome_unknown) {
        // If that fails too, the outcome remains unknown.
        Some(key) => {
            client.transact_with(transaction, &AppendOptions::default().key(key)).await.or(result)
        }
        None => result,
    }
}

fn explain(mut error: Error, names: &[(StreamId, &str)]) -> Failure {
    if error.outcome_unknown.is_some() {
        return Failure::from(error)
            .during("it is unknown whether the transaction was committed")
            .hint("read the end of one of its streams to find out");
    }
    if error.code != ErrorCode::OffsetMismatch {
        return error.into();
    }
    if let Some((_, name)) = names.iter().find(|(id, _)| error.stream_id() == Some(id.0)) {
        error = error.with_context(format_args!("conflict in stream {name:?}"));
    }
    Failure::from(error).during("nothing was appended")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum ResultFormat {
    /// Human-readable text
    Text,
    /// One JSON object
    #[value(alias = "json")]
    Ndjson,
}

fn report(format: ResultFormat, named: &NamedTransaction, done: &Transacted) -> CliResult<()> {
    let appends = named.appends.iter().zip(&done.first_offsets);
    let appends =
        appends.map(|(append, first)| (&append.stream, first, append.events.len() as u64));
    let committed = format!("committed at position {}", done.position);
    let text = match format {
        ResultFormat::Text => {
            let lines = appends.map(|(stream, first, count)| {
                let (stream, last) = (escape::text(stream), first + count - 1);
                match count {
                    1 => format!("{stream}: 1 event at offset {first}\n"),
                    _ => format!("{stream}: {count} events, offsets {first} to {last}\n"),
                }
            });
            lines.collect::<String>() + &committed
        }
        ResultFormat::Ndjson => {
            let objects = appends.map(|(stream, first, count)| {
                let stream = json_string(stream);
                format!("{{\"stream\":{stream},\"first_offset\":{first},\"count\":{count}}}")
            });
            format!(
                "{{\"position\":{},\"timestamp\":\"{}\",\"appends\":[{}]}}",
                done.position,
                time::rfc3339(done.timestamp_ns),
                objects.collect::<Vec<_>>().join(",")
            )
        }
    };
    let mut out = Output::stdout();
    let printed = out.line(&text).and_then(|()| out.flush());
    // Otherwise the transaction might be mistaken for a failed one and repeated.
    printed.map_err(|e| e.during(format!("{committed}, but this could not be printed")))
}
