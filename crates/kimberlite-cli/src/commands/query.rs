//! The command `kimberlite query`: runs statements, or the shell.

use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use kimberlite::{At, Client, Value, limit};

use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure};
use crate::output::{self, Output};
use crate::rows::RowFormat;
use crate::signals::Signals;
use crate::statements::{self, QueryStyle, statement_rows};
use crate::time;

/// Runs SQL, or a SQL shell if no statement is given
///
/// Every stream is a table with id (the offset), timestamp (Unix seconds) and data, and the hidden
/// columns timestamp_ns and text (data as text). _streams lists the streams. Statements are
/// read-only.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite query \"SELECT id, data ->> '$.reason' AS reason FROM visits\"
  kimberlite query 'SELECT count(*) FROM visits WHERE id > ?' --param 100
  kimberlite query 'SELECT * FROM visits WHERE subject = :s' --bind s=patient/7
  kimberlite query 'SELECT * FROM visits' --at-time 2026-03-01T00:00:00Z
  kimberlite query 'SELECT id, text FROM visits' --output visits.parquet
  kimberlite query <report.sql")]
pub(crate) struct Args {
    /// The statement [default: statements from standard input, or the shell]
    #[arg(value_name = "SQL")]
    statement: Option<String>,

    /// Binds the next ? in the statement. Values such as 7 and -1.5 are numbers. Any that a number
    /// would respell are strings, such as 007, 250.10 and 1e3. To set the type, prefix the value
    /// with int:, float:, text:, bool: or base64:, or pass null
    #[arg(short, long, value_name = "VALUE", value_parser = parameter,
          allow_negative_numbers = true)]
    param: Vec<Value>,

    /// Binds :NAME, @NAME or $NAME in every statement that has it. Values are as for --param
    #[arg(long, value_name = "NAME=VALUE", value_parser = binding, conflicts_with = "param")]
    bind: Vec<(String, Value)>,

    /// Queries the data as of a position reported by an append or a query
    #[arg(long, value_name = "POSITION", conflicts_with = "at_time")]
    at_position: Option<u64>,

    /// Queries the data as of a time: RFC 3339 or Unix seconds
    #[arg(long, value_name = "TIME", value_parser = time::parse_inclusive)]
    at_time: Option<u64>,

    /// The output format [default: inferred from the --output extension, otherwise table]
    #[arg(short, long, value_enum)]
    format: Option<RowFormat>,

    /// Writes to this file, which must not exist yet and appears only when complete
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Does not escape control characters in the data
    #[arg(long)]
    raw: bool,

    #[command(flatten)]
    pub(crate) connection: ConnectionOptions,
}

impl Args {
    /// Whether to run the interactive shell.
    pub(crate) fn is_shell(&self) -> bool {
        self.statement.is_none() && io::stdin().is_terminal()
    }

    fn format(&self) -> RowFormat {
        output_format(self.format, self.output.as_deref()).for_data()
    }

    /// The settings from the options.
    pub(crate) fn style(&self) -> QueryStyle {
        let at = match (self.at_position, self.at_time) {
            (Some(position), _) => At::Position(position),
            (None, Some(timestamp_ns)) => At::TimestampNs(timestamp_ns),
            (None, None) => At::Now,
        };
        let (params, named_params) = (self.param.clone(), self.bind.clone());
        QueryStyle { at, format: self.format(), raw: self.raw, params, named_params }
    }
}

/// Runs the statement of the arguments, or those of standard input.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let format = args.format();
    check_destination(format, args.output.as_deref())?;
    let text = match &args.statement {
        Some(text) => text.clone(),
        None => script()?,
    };
    let statements = statements::split(&text);
    if statements.is_empty() {
        return Err(Failure::usage("no statement was given").hint("see kimberlite query --help"));
    }
    let names = kimberlite::core::param_names(&text);
    if let Some((name, _)) = args.bind.iter().find(|(name, _)| !names.contains(name.as_str())) {
        return Err(Failure::usage(format!("--bind: no statement has a parameter named {name:?}")));
    }
    if let Some(name) = format.binary_name().filter(|_| statements.len() > 1) {
        return Err(Failure::usage(format!(
            "--format {name} accepts only one statement, because the file has one table"
        )));
    }
    let style = args.style();
    let work = async |client: Client| {
        let mut out = match &args.output {
            None => Output::stdout(),
            Some(path) => Output::create(path)?,
        };
        for statement in statements {
            signals.interruptible(statement_rows(&client, statement, &style, &mut out)).await?;
        }
        out.finish()
    };
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

/// The output format, by option or by the extension of the output file before any `.gz`.
pub(super) fn output_format(option: Option<RowFormat>, file: Option<&Path>) -> RowFormat {
    let file = match file {
        Some(path) if output::is_compressed(path) => path.file_stem().map(Path::new),
        other => other,
    };
    let named = || RowFormat::of_extension(&file?.extension()?.to_str()?.to_ascii_lowercase());
    option.or_else(named).unwrap_or(RowFormat::Table)
}

/// Rejects binary output to a terminal, and files that their readers could not open.
pub(super) fn check_destination(format: RowFormat, file: Option<&Path>) -> CliResult<()> {
    if let Some(path) = file.filter(|path| is_workbook_name(path)) {
        return Err(Failure::usage(format!("cannot write the workbook {path:?}"))
            .hint("for a spreadsheet, use --format excel and a name that ends with .csv"));
    }
    if format == RowFormat::Parquet && file.is_some_and(output::is_compressed) {
        return Err(Failure::usage("a Parquet file is already compressed")
            .hint("remove .gz from the file name"));
    }
    if let Some(name) = format.binary_name()
        && file.is_none()
        && io::stdout().is_terminal()
    {
        return Err(Failure::usage(format!("--format {name} needs a file or a pipe"))
            .hint("add --output FILE, or pipe it to a program"));
    }
    Ok(())
}

/// Whether a spreadsheet expects a workbook under this name, which it then refuses to open.
fn is_workbook_name(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or("");
    ["xls", "xlsx", "ods"].iter().any(|name| extension.eq_ignore_ascii_case(name))
}

/// Reads statements from standard input, up to the size limit.
pub(super) fn script() -> CliResult<String> {
    let mut text = Vec::new();
    let read = io::stdin().take(limit::SQL_BYTES + 1).read_to_end(&mut text);
    // The limit applies before decoding too, because UTF-16 that was cut off may become shorter.
    let bytes = read.map_err(|e| Failure::usage(format!("standard input: {e}")))?;
    let text = kimberlite_wire::text::decode(&text);
    let text = text.map_err(|e| Failure::usage(format!("standard input: {e}")))?;
    if bytes.max(text.len()) as u64 > limit::SQL_BYTES {
        let bound = limit::SQL_BYTES;
        return Err(Failure::usage(format!("standard input is larger than {bound} bytes")));
    }
    Ok(text)
}

/// Parses `NAME=VALUE`.
fn binding(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, as in patient=7")?;
    Ok((name.strip_prefix([':', '@', '$']).unwrap_or(name).to_string(), parameter(value)?))
}

/// Parses a parameter, by its prefix or its form. Without a prefix, it is a number only if SQL
/// converts that number back to the same text, because it may be a key such as the code 250.10.
/// SQL still compares the string with a number as the number that it spells.
pub(crate) fn parameter(text: &str) -> Result<Value, String> {
    let wrong = |what: &str| format!("{text:?} is not {what}");
    if let Some(rest) = text.strip_prefix("text:") {
        return Ok(Value::String(rest.to_string()));
    }
    if let Some(rest) = text.strip_prefix("int:") {
        return rest.parse().map(Value::Int64).map_err(|_| wrong("a 64-bit integer"));
    }
    if let Some(rest) = text.strip_prefix("float:") {
        // SQL would bind NaN as NULL.
        let number = rest.parse().ok().filter(|number: &f64| !number.is_nan());
        return number.map(Value::Float64).ok_or_else(|| wrong("a number"));
    }
    if let Some(rest) = text.strip_prefix("bool:") {
        return rest.parse().map(Value::Bool).map_err(|_| wrong("bool:true or bool:false"));
    }
    if let Some(rest) = text.strip_prefix("base64:") {
        use base64::Engine;
        let decoded = base64::engine::general_purpose::STANDARD.decode(rest);
        return decoded.map(Value::Bytes).map_err(|_| wrong("base64"));
    }
    if text == "null" {
        return Ok(Value::Null);
    }
    // A comparison with a number would round it, and a long number is more likely a key.
    let digits = text.strip_prefix('-').unwrap_or(text);
    let is_integer = digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_integer && !digits.is_empty() && !digits.starts_with('0') && text.parse::<i64>().is_err()
    {
        return Err(format!(
            "{text} does not fit in 64 bits; use text:{text}, or float:{text} for an approximation"
        ));
    }
    Ok(same_number(text).unwrap_or_else(|| Value::String(text.to_string())))
}

/// Returns the number that SQL writes as exactly this text.
fn same_number(text: &str) -> Option<Value> {
    if let Ok(integer) = text.parse::<i64>() {
        return (integer.to_string() == text).then_some(Value::Int64(integer));
    }
    let real: f64 = text.parse().ok()?;
    // SQLite may write a longer or smaller real with 17 digits, as in 0.00099900000000000011.
    let digit_count = text.bytes().filter(u8::is_ascii_digit).count();
    let is_plain = digit_count <= 9 && (1e-3..1e9).contains(&real.abs());
    (text == "0.0" || (is_plain && format!("{real:?}") == text)).then_some(Value::Float64(real))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A parameter's type is determined by its prefix, or else by its form.
    #[test]
    fn parameters_have_types() {
        let string = |text: &str| Ok(Value::String(text.to_string()));
        assert_eq!(parameter("7"), Ok(Value::Int64(7)));
        assert_eq!(parameter("-1.5"), Ok(Value::Float64(-1.5)));
        for (text, number) in [("1.0", 1.0), ("0.0", 0.0), ("0.001", 1e-3), ("2.5", 2.5)] {
            assert_eq!(parameter(text), Ok(Value::Float64(number)), "{text}");
        }
        assert_eq!(parameter("float:1.50"), Ok(Value::Float64(1.5)));
        assert!(parameter("float:nan").is_err());
        assert_eq!(parameter("9223372036854775807"), Ok(Value::Int64(i64::MAX)));
        for text in ["250.10", ".5", "-0", "-0.0", "0.00001", "1234567.123456789", "true"] {
            assert_eq!(parameter(text), string(text), "{text}");
        }
        for text in ["007", "00.5", "inf", "nan", "+1", "1e3", "1.", ".", "-", "", "1.2.3", "1,5"] {
            assert_eq!(parameter(text), string(text), "{text}");
        }
        assert!(parameter("9223372036854775809").unwrap_err().contains("text:9223372036854775809"));
        assert_eq!(parameter("text:7"), string("7"));
        assert_eq!(parameter("int:-7"), Ok(Value::Int64(-7)));
        assert_eq!(parameter("bool:true"), Ok(Value::Bool(true)));
        assert_eq!(parameter("base64:AP8="), Ok(Value::Bytes(vec![0, 255])));
        assert_eq!(parameter("null"), Ok(Value::Null));
        assert!(parameter("int:x").is_err() && parameter("bool:1").is_err());
    }
}
