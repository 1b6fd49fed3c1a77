//! The SQL shell: multi-line statements with history and completion. `run` is the only way in; an
//! error never ends the shell.

mod helper;
mod history;
mod words;

use std::time::Instant;

use clap::ValueEnum;
use kimberlite::{At, Client, StreamId};
use rustyline::error::ReadlineError;
use rustyline::{ColorMode, CompletionType, Config};
use tokio::runtime::Runtime;

use crate::commands::read::count_expired;
use crate::commands::views::{self, find_view};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure, Signal};
use crate::output::{Output, escape, print_error, terminal};
use crate::rows::RowFormat;
use crate::signals::{SignalMode, Signals};
use crate::statements::{self, QueryStyle, statement_rows};
use crate::time;

use self::helper::{Helper, LineEditor};

const PROMPT: &str = "kimberlite> ";
/// The prompt for further lines of an incomplete statement.
const MORE_PROMPT: &str = "       ...> ";
const HISTORY_LINES: usize = 10_000;

const HELP: &str = "\
A statement ends with ; and can span several lines. Tab completes, the arrow
keys recall previous lines, Ctrl-R searches them. Ctrl-C cancels the line or the
running statement; Ctrl-D exits.

  .streams              lists the streams
  .views                lists the views
  .schema NAME          shows the columns of a stream or a view
  .at position NUMBER   shows the data as of a position
  .at time TIME         shows the data as of a time: RFC 3339 or Unix seconds
  .at now               shows the current data again
  .format FORMAT        table, json, ndjson, csv, excel or excel-comma
  .timing               turns the display of execution times on or off
  .help                 shows this help
  .quit                 exits
";

/// Runs the shell until the user exits.
pub(crate) fn run(
    connection: &ConnectionOptions,
    style: QueryStyle,
    runtime: &Runtime,
    signals: &Signals,
) -> CliResult<()> {
    if let Some(name) = style.format.binary_name() {
        return Err(Failure::usage(format!("--format {name} needs a statement")));
    }
    let work = async |client: Client| {
        let shell = Shell { client, style, timing: false };
        shell.run(signals).await
    };
    runtime.block_on(connection.with_client(DatabaseMode::MustExist, signals, work))
}

struct Shell {
    client: Client,
    style: QueryStyle,
    timing: bool,
}

/// What to do after a line.
enum AfterLine {
    Continue,
    Exit,
}

impl Shell {
    async fn run(mut self, signals: &Signals) -> CliResult<()> {
        terminal::save();
        let mut lines = self.editor()?;
        let history = history::open(&mut lines);
        let mut out = Output::stdout();
        out.line("Statements end with ; and .help shows the commands. Ctrl-D exits.")?;
        out.flush()?;
        signals.set_mode(SignalMode::Shell);
        loop {
            // Ctrl-C is a key while the editor reads and a signal afterwards. Listening starts
            // before the editor returns, so that no signal is missed in between.
            let stopped = signals.next();
            // This blocks the thread, which has nothing else to do meanwhile.
            let text = match read_statement(&mut lines) {
                Ok(text) => text,
                Err(ReadlineError::Interrupted) => continue,
                Err(ReadlineError::Eof) => break,
                Err(e) => {
                    return Err(Failure::failed(format!("cannot read from the terminal: {e}")));
                }
            };
            if text.trim().is_empty() {
                continue;
            }
            history.add(&mut lines, &text);
            match self.text(&text, &mut out, stopped).await {
                Ok(AfterLine::Continue) => {}
                Ok(AfterLine::Exit) => break,
                Err(Failure::OutputClosed) => return Err(Failure::OutputClosed),
                Err(failure) => print_error(&failure),
            }
            out.flush()?;
        }
        signals.set_mode(SignalMode::Command);
        Ok(())
    }

    fn editor(&self) -> CliResult<LineEditor> {
        let colours = terminal::stdout_colours();
        let config = Config::builder()
            .completion_type(CompletionType::List)
            .color_mode(if colours { ColorMode::Enabled } else { ColorMode::Disabled })
            .history_ignore_space(true)
            .max_history_size(HISTORY_LINES)
            .map_err(|e| Failure::failed(format!("cannot set up the history: {e}")))?
            .build();
        let mut lines = LineEditor::with_config(config)
            .map_err(|e| Failure::failed(format!("the terminal: {e}")))?;
        lines.set_helper(Some(Helper::new(&self.client)));
        Ok(lines)
    }

    /// Runs typed or pasted text until it is done or `stopped` resolves.
    async fn text(
        &mut self,
        text: &str,
        out: &mut Output,
        stopped: impl Future<Output = Signal>,
    ) -> CliResult<AfterLine> {
        let work = async {
            let mut rest = text.trim_start();
            // Each command has its own line, even between pasted statements.
            while !rest.is_empty() {
                let (part, behind) = rest.split_at(next_part(rest));
                let words: Vec<&str> =
                    part.trim().trim_end_matches(';').split_whitespace().collect();
                if matches!(words.as_slice(), [".quit" | ".exit" | "quit" | "exit" | "\\q"]) {
                    return Ok(AfterLine::Exit);
                }
                if is_command(part) {
                    self.command(&words, out).await?;
                } else {
                    self.statements(part, out).await?;
                }
                rest = behind.trim_start();
            }
            Ok::<AfterLine, Failure>(AfterLine::Continue)
        };
        tokio::select! {
            outcome = work => outcome,
            _ = stopped => Err(Failure::failed("stopped")),
        }
    }

    async fn statements(&self, text: &str, out: &mut Output) -> CliResult<()> {
        for statement in statements::split(text) {
            let start = Instant::now();
            statement_rows(&self.client, statement, &self.style, out).await?;
            if self.timing {
                let ms = start.elapsed().as_secs_f64() * 1e3;
                out.line(&out.styled("2", &format!("({ms:.1} ms)")))?;
            }
        }
        Ok(())
    }

    async fn command(&mut self, words: &[&str], out: &mut Output) -> CliResult<()> {
        match words {
            [".help" | "help"] => out.text(HELP),
            [".streams"] => {
                let sql = "SELECT id, name, data_class, next_offset, data_bytes, \
                           hex(head) AS head FROM _streams";
                statement_rows(&self.client, sql, &self.style, out).await
            }
            [".views"] => {
                let sql = views::list_sql(self.style.format);
                statement_rows(&self.client, &sql, &self.style, out).await
            }
            [".schema", name] => self.schema(name.trim_matches('"'), out).await,
            [".format", name] => {
                let format = RowFormat::from_str(name, true).ok().map(RowFormat::for_data);
                let format = format.filter(|format| format.binary_name().is_none());
                self.style.format = format.ok_or_else(|| {
                    Failure::usage(format!("{name:?} is not supported in the shell"))
                        .hint("use table, json, ndjson, csv, excel or excel-comma")
                })?;
                Ok(())
            }
            [".timing"] => {
                self.timing = !self.timing;
                out.line(if self.timing { "timing is on" } else { "timing is off" })
            }
            [".at", rest @ ..] => self.at(rest),
            _ => Err(Failure::usage(format!("{:?} is not a command", words.join(" ")))
                .hint(".help lists them")),
        }
    }

    fn at(&mut self, words: &[&str]) -> CliResult<()> {
        let wrong = || {
            Failure::usage("invalid time").hint("use .at now, .at position NUMBER or .at time TIME")
        };
        self.style.at = match words {
            ["now"] => At::Now,
            ["position", number] => At::Position(number.parse().map_err(|_| wrong())?),
            ["time", rest @ ..] if !rest.is_empty() => {
                At::TimestampNs(time::parse_inclusive(&rest.join(" ")).map_err(Failure::usage)?)
            }
            _ => return Err(wrong()),
        };
        Ok(())
    }

    async fn schema(&self, name: &str, out: &mut Output) -> CliResult<()> {
        // Earlier servers have no views.
        if let Ok(Some(view)) = find_view(&self.client, name).await {
            let sql = format!("DESCRIBE SELECT * FROM \"{}\"", view.name.replace('"', "\"\""));
            return statement_rows(&self.client, &sql, &self.style, out).await;
        }
        let info = find_stream(&self.client, name).await?;
        let info = self.client.stream_info(StreamId(info.stream_id)).await?;
        let events = info.next_offset - count_expired(&self.client, &info).await?;
        out.text(&format!(
            "{}: {} events\n\
             \x20 id            INTEGER  the offset\n\
             \x20 timestamp     INTEGER  Unix seconds\n\
             \x20 data          BLOB\n\
             \x20 timestamp_ns  INTEGER  hidden; nanoseconds\n\
             \x20 text          TEXT     hidden; the data if it is UTF-8\n",
            escape::text(&info.name),
            events,
        ))
    }
}

/// Reads lines until a statement or a command is complete.
fn read_statement(lines: &mut LineEditor) -> rustyline::Result<String> {
    let mut text = lines.readline(PROMPT)?;
    while !is_complete(&text) {
        text.push('\n');
        text.push_str(&lines.readline(MORE_PROMPT)?);
    }
    Ok(text)
}

/// Whether everything typed so far is complete.
fn is_complete(text: &str) -> bool {
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (part, behind) = rest.split_at(next_part(rest));
        if !is_command(part) && !statements::is_complete(part) {
            return false;
        }
        rest = behind.trim_start();
    }
    true
}

/// Whether a text starts with a command of the shell.
fn is_command(text: &str) -> bool {
    let first = text.lines().next().unwrap_or("").trim().trim_end_matches(';');
    first.starts_with(['.', '\\']) || matches!(first, "quit" | "exit" | "help")
}

/// The end of the next part of a text: a command's line, or the statements before one.
fn next_part(text: &str) -> usize {
    let line_end = |from: usize| text[from..].find('\n').map_or(text.len(), |end| from + end + 1);
    let mut end = line_end(0);
    if is_command(text) {
        return end;
    }
    while end < text.len() && !(statements::is_complete(&text[..end]) && is_command(&text[end..])) {
        end = line_end(end);
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The help fits into a terminal of the usual width.
    #[test]
    fn the_help_has_80_columns() {
        assert!(HELP.lines().all(|line| line.len() <= 80));
    }

    /// Pasted text is split into commands and statements, and nothing runs before it is complete.
    #[test]
    fn splits_pasted_text() {
        let text = ".format csv\nselect 1;\nselect '\n.help\n';\n.at now\nselect 2;";
        let (mut rest, mut parts) = (text, Vec::new());
        while !rest.is_empty() {
            let (part, behind) = rest.split_at(next_part(rest));
            parts.push(part.trim_end());
            rest = behind;
        }
        let statements = "select 1;\nselect '\n.help\n';";
        assert_eq!(parts, [".format csv", statements, ".at now", "select 2;"]);
        assert!(
            is_complete(text)
                && is_complete("quit")
                && is_complete("help")
                && is_complete("select 1;\n.help")
        );
        assert!(!is_complete(".help\nselect 1") && !is_complete("select"));
    }
}
