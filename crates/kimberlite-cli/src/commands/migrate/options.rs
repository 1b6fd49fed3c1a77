//! The options of `kimberlite migrate`.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use kimberlite::DataClass;

use crate::commands::appender::Class;
use crate::commands::attribute_options::AttributeOptions;
use crate::commands::import::FileFormat;
use crate::failure::{CliResult, Failure};
use crate::time;
use crate::transfer::mapping::MappedAttribute;
use crate::transfer::options::FileOptions;
use crate::transfer::settings::{EventFileFormat, ReadSettings};
use crate::transfer::template::Template;

#[derive(Debug, clap::Args)]
pub(super) struct Target {
    /// The configuration of the server that will open the database: its data_dir, keys and limits
    #[arg(long, value_name = "FILE")]
    pub(super) config: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(mut_arg("dry_run", |arg| arg.help("Validates the file's new rows without writing them")))]
pub(super) struct ImportArgs {
    /// The file, whose rows are in time order
    pub(super) file: PathBuf,

    #[command(flatten)]
    pub(super) target: Target,

    /// The tenant that gets the events [default: that of the earlier files, otherwise 1]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) tenant: Option<u64>,

    /// The file format [default: detected from the name and first bytes, otherwise ndjson]
    #[arg(short, long, value_enum)]
    format: Option<FileFormat>,

    /// The data class of the streams: phi, non-phi or deidentified. STREAMS is a name, or a prefix
    /// followed by *. May be repeated; the most specific one applies
    #[arg(long, value_name = "[STREAMS=]CLASS", required = true)]
    #[arg(value_parser = StreamRule::<Class>::parse)]
    create: Vec<StreamRule<Class>>,

    /// The stream of every event
    #[arg(long, value_name = "NAME", required_unless_present = "stream_from")]
    stream: Option<String>,

    /// Takes each event's stream from a field or a template
    #[arg(long, value_name = "FIELD", value_parser = Template::parse, conflicts_with = "stream")]
    stream_from: Vec<Template>,

    /// Takes each event's original commit time from a field or a template
    #[arg(long, value_name = "FIELD", value_parser = Template::parse, required = true)]
    #[arg(groups = ["mappings", "nullable", "times", "zoned"])]
    commit_time_from: Vec<Template>,

    /// Moves a commit time that goes backwards forward by at most this much, such as 500ms or 5s
    #[arg(long, value_name = "DURATION", value_parser = parse_tolerance)]
    pub(super) time_tolerance: Option<Duration>,

    /// Takes the id of the request that wrote each event from a field or a template, so that a
    /// retry of that request is a repeat
    #[arg(long, value_name = "FIELD", value_parser = Template::parse)]
    request_id_from: Vec<Template>,

    /// What a command loads, which decides where it looks for its request id: subject or stream.
    /// Rows with a subject and a request id need it. May be repeated, like --create
    #[arg(long, value_name = "[STREAMS=]UNIT", value_parser = StreamRule::<Unit>::parse)]
    #[arg(requires = "request_id_from")]
    aggregate: Vec<StreamRule<Unit>>,

    /// Continues although the import of the previous file did not reach its end
    #[arg(long)]
    pub(super) allow_unfinished: bool,

    /// The type of every event, such as visit.created
    #[arg(long = "type", value_name = "TYPE", help_heading = "Attributes")]
    event_type: Option<String>,

    /// The subject of every event; use a pseudonym such as patient/7, never a name
    #[arg(long, value_name = "SUBJECT", help_heading = "Attributes")]
    subject: Option<String>,

    #[command(flatten)]
    pub(super) files: FileOptions,
}

impl ImportArgs {
    pub(super) fn read_settings(&self) -> CliResult<ReadSettings> {
        let constants =
            AttributeOptions::new(self.event_type.clone(), self.subject.clone()).template(None)?;
        let format = self.format.map(EventFileFormat::from);
        let mut settings = self.files.settings(format, EventFileFormat::Exported, constants);
        settings.mapping.set(MappedAttribute::Stream, self.stream_from.clone());
        settings.mapping.set(MappedAttribute::CommitTime, self.commit_time_from.clone());
        settings.mapping.set(MappedAttribute::RequestId, self.request_id_from.clone());
        Ok(settings)
    }

    /// The stream of a row that names none.
    pub(super) fn constant_stream(&self) -> Option<String> {
        self.stream.clone()
    }

    pub(super) fn class_of(&self, stream: &str) -> CliResult<DataClass> {
        let class = StreamRule::select(&self.create, "--create", stream)?.ok_or_else(|| {
            Failure::usage(format!("the stream {stream:?} has no data class"))
                .hint("add --create STREAMS=CLASS, or --create CLASS for all other streams")
        })?;
        Ok(DataClass::from(class))
    }

    /// There is no default, because a wrong one would let a retry run a second time.
    pub(super) fn unit_of(&self, stream: &str) -> CliResult<Unit> {
        StreamRule::select(&self.aggregate, "--aggregate", stream)?.ok_or_else(|| {
            Failure::usage("its request id needs --aggregate, because the row has a subject").hint(
                "use --aggregate subject if commands load one subject's events, or --aggregate \
                 stream if they load the whole stream",
            )
        })
    }
}

/// The events that make up one aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Unit {
    Subject,
    Stream,
}

/// An option's value for some streams.
#[derive(Clone, Debug)]
struct StreamRule<T> {
    /// A name, or a prefix followed by `*`.
    streams: String,
    value: T,
}

impl<T: ValueEnum + Copy + PartialEq> StreamRule<T> {
    fn parse(text: &str) -> Result<StreamRule<T>, String> {
        let (streams, value) = text.rsplit_once('=').unwrap_or(("*", text));
        let Ok(value) = T::from_str(value, false) else {
            let values = T::value_variants().iter().filter_map(T::to_possible_value);
            let names = Vec::from_iter(values.map(|value| value.get_name().to_string()));
            return Err(format!("the possible values are {}", names.join(", ")));
        };
        Ok(StreamRule { streams: streams.to_string(), value })
    }

    /// Names ignore ASCII case.
    fn includes(&self, name: &str) -> bool {
        let Some(prefix) = self.streams.strip_suffix('*') else {
            return self.streams.eq_ignore_ascii_case(name);
        };
        name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    }

    /// A name is more specific than any prefix.
    fn specificity(&self) -> (bool, usize) {
        (!self.streams.ends_with('*'), self.streams.len())
    }

    /// The value of the most specific rule that includes a stream.
    fn select(rules: &[StreamRule<T>], option: &str, stream: &str) -> CliResult<Option<T>> {
        let mut rules = rules.iter().filter(|rule| rule.includes(stream));
        let Some(chosen) = rules.clone().max_by_key(|rule| rule.specificity()) else {
            return Ok(None);
        };
        if rules.any(|it| it.specificity() == chosen.specificity() && it.value != chosen.value) {
            return Err(Failure::usage(format!("{option} has two values for {stream:?}")));
        }
        Ok(Some(chosen.value))
    }
}

fn parse_tolerance(text: &str) -> Result<Duration, String> {
    match text.strip_suffix("ms").and_then(|count| count.parse().ok()) {
        Some(milliseconds) => Ok(Duration::from_millis(milliseconds)),
        None => time::parse_duration(text),
    }
}
