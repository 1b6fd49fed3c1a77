//! The command `kimberlite migrate import`: adds the rows of a file exactly once.
//!
//! Unlike an import into a live database, it parses the file only once. Nobody can see the events
//! yet, and a failed batch is not written, so the import continues once its row is corrected.

use std::borrow::Cow;
use std::path::PathBuf;
use std::time::Duration;

use indicatif::ProgressBar;
use kimberlite::core::import::{APPEND_BYTES, event_bytes};
use kimberlite_engine::{MigrationStatus, MigrationWriter, RequestEventIds, format_utc};

use super::directory::MigrationDirectory;
use super::options::ImportArgs;
use super::progress::{FilePrefix, FileProgress, MigrationProgress, RowStart, START_AGAIN};
use super::rows::{ORIGINAL_TIME, Row, add_member, replace_id};
use crate::commands::streams::hex;
use crate::failure::{CliResult, Failure, exit};
use crate::output::{note, progress};
use crate::signals::Signals;
use crate::time;
use crate::transfer::progress_file::{self, PrefixDigest};
use crate::transfer::reader::EventReader;
use crate::transfer::settings::ReadSettings;
use crate::transfer::source::Source;

/// About what an event takes in the log, in addition to its data and attributes.
const EVENT_OVERHEAD_BYTES: usize = 256;
/// A batch ends where the time changes, so that simultaneous events share a position. Beyond this
/// size, it ends anywhere.
const MAX_BATCH_BYTES: usize = 2 * APPEND_BYTES;

/// Returns the number of new events, and the state afterwards.
pub(super) fn run(args: &ImportArgs, signals: &Signals) -> CliResult<(u64, MigrationStatus)> {
    let source = Source::of(&args.file);
    if !matches!(source, Source::File(_)) || !source.is_regular()? {
        let message = "a migration needs a file, because a pipe cannot be resumed";
        return Err(Failure::usage(message).hint("save the input; it may be compressed"));
    }
    let settings = args.read_settings()?;
    // A mistake in the options must not leave a directory behind.
    let first = Row::read(&mut EventReader::open(&source, &settings)?, args, 0)?;
    let directory = MigrationDirectory::for_import(&args.target.config, args.files.dry_run)?;
    let mut writer = directory.open(args.tenant)?;
    let imported = match first {
        Some(first) => {
            FileImport::open(args, (&source, &settings), &first, &directory, &mut writer)
                .and_then(|import| import.run(signals))
        }
        None => Ok(0),
    };
    let status = writer.status();
    let closed = writer.close();
    let events = imported?;
    closed?;
    Ok((events, status))
}

struct FileImport<'a> {
    args: &'a ImportArgs,
    writer: &'a mut MigrationWriter,
    reader: EventReader,
    prefix: PrefixDigest,
    progress_path: PathBuf,
    /// The other files.
    earlier: Vec<FileProgress>,
    file: FileProgress,
    ids: RequestEventIds,
    /// The last row that was read.
    previous: Option<Row>,
    /// The first of the consecutive rows that have its request id.
    request_start: RowStart,
    /// The size of the rows that are not written yet.
    batch_bytes: usize,
    /// The last commit time that an earlier run has stored.
    stored_ns: u64,
    moved_times: u64,
    bar: ProgressBar,
}

impl<'a> FileImport<'a> {
    /// Recognizes the file by its first row, and verifies the part that earlier runs have read.
    fn open(
        args: &'a ImportArgs,
        (source, settings): (&Source, &ReadSettings),
        first: &Row,
        directory: &MigrationDirectory,
        writer: &'a mut MigrationWriter,
    ) -> CliResult<FileImport<'a>> {
        let progress_path = directory.progress_path();
        let status = writer.status();
        let mut earlier = MigrationProgress::load(&progress_path, status.events)?.files;
        earlier.retain(|file| file.stored_rows > 0);
        let mut prefix = PrefixDigest::open(source, settings)?;
        let start_digest = hex(&prefix.up_to(first.text_end)?);
        let known = earlier.iter().position(|file| file.start_digest == start_digest);
        if let Some(last) = earlier.last().filter(|last| !last.is_finished)
            && known != Some(earlier.len() - 1)
            && !args.allow_unfinished
        {
            let message = format!("the import of {:?} did not reach the file's end", last.name);
            return Err(Failure::new(exit::CONFLICT, message)
                .hint("import that file again; --allow-unfinished continues without its rest"));
        }
        let mut file = match known {
            Some(index) => earlier.remove(index),
            None => {
                let first_event = first.digest();
                FileProgress { start_digest, first_event, ..FileProgress::default() }
            }
        };
        file.name = source.name();
        if file.stored_rows > 0 && file.submitted.digest != hex(&prefix.up_to(file.submitted.end)?)
        {
            let message = format!("{} has changed in the rows that were imported", file.name);
            return Err(Failure::new(exit::CONFLICT, message)
                .hint(format!("put only the new rows into another file; {START_AGAIN}")));
        }
        if file.first_event != first.digest() {
            return Err(other_options(&file.name));
        }
        let RowStart { position, rows_before, lines_before } = file.restart;
        let reader = match file.stored_rows {
            0 => EventReader::open(source, settings)?,
            _ => EventReader::open_at(source, settings, position, rows_before, lines_before)?,
        };
        Ok(FileImport {
            args,
            writer,
            bar: progress::bytes_bar("migrate", reader.input.plain_length()),
            reader,
            prefix,
            progress_path,
            earlier,
            request_start: file.restart,
            file,
            ids: RequestEventIds::default(),
            previous: None,
            batch_bytes: 0,
            stored_ns: status.last_ns,
            moved_times: 0,
        })
    }

    /// Returns the number of new events.
    fn run(mut self, signals: &Signals) -> CliResult<u64> {
        let before = self.file.stored_rows;
        let result = self.skip_stored().and_then(|()| self.add_rows(signals));
        progress::end(&self.bar);
        result?;
        if before == 0 {
            self.reader.note().iter().for_each(|text| note(text));
        }
        self.reader.line_notes().iter().for_each(|text| note(text));
        if self.moved_times > 0 {
            note(&format!("commit times that were moved forward: {}", self.moved_times));
        }
        Ok(self.rows_read() - before)
    }

    fn rows_read(&self) -> u64 {
        self.previous.as_ref().map_or(self.file.restart.rows_before, |it| it.start.rows_before + 1)
    }

    fn next_row(&mut self) -> CliResult<Option<Row>> {
        let rows_before = self.rows_read();
        Row::read(&mut self.reader, self.args, rows_before)
    }

    fn advance(&mut self, row: Row) {
        let previous_id = self.previous.as_ref().and_then(|it| it.request_id.as_ref());
        if previous_id.is_none() || previous_id != row.request_id.as_ref() {
            self.request_start = row.start;
        }
        self.previous = Some(row);
    }

    /// Reads the stored rows after the restart again, which also numbers their request's events.
    fn skip_stored(&mut self) -> CliResult<()> {
        while self.rows_read() < self.file.stored_rows {
            let row = self.next_row()?.ok_or_else(|| other_options(&self.file.name))?;
            row.request_event_id(&mut self.ids, self.args)?;
            self.advance(row);
        }
        let FilePrefix { rows, end, last_event, .. } = &self.file.submitted;
        let Some(last) = self.previous.as_ref().filter(|_| *rows == self.file.stored_rows) else {
            return Ok(());
        };
        if !(last.text_end..=last.end).contains(end) {
            let place = self.reader.place_at(last.number);
            let message = format!("{place} has grown since it was imported");
            return Err(Failure::new(exit::CONFLICT, message).hint(START_AGAIN));
        }
        if last.digest() != *last_event {
            return Err(other_options(&self.file.name));
        }
        self.reader.learn_line_ends(*end);
        Ok(())
    }

    fn add_rows(&mut self, signals: &Signals) -> CliResult<()> {
        // From now on, a failure keeps the migration from being sealed by mistake.
        self.file.is_finished = false;
        self.save()?;
        let is_complete = loop {
            let row = match self.next_row() {
                Ok(Some(row)) => row,
                Ok(None) => {
                    let is_new = self.batch_bytes > 0 || self.reader.leaves_line();
                    self.reader.unended_note().iter().filter(|_| is_new).for_each(|it| note(it));
                    break !self.reader.leaves_line();
                }
                Err(_) if self.reader.is_cut && self.previous.is_some() => {
                    let name = &self.file.name;
                    note(&format!("{name}: the last row is incomplete, and is left for later"));
                    break false;
                }
                Err(failure) => return Err(failure),
            };
            let is_later = row.commit_ns > self.writer.earliest_ns();
            if self.batch_bytes >= if is_later { APPEND_BYTES } else { MAX_BATCH_BYTES } {
                self.write_batch()?;
                signals.received().map_or(Ok(()), |signal| Err(Failure::Signal(signal)))?;
            }
            self.add(&row).map_err(|failure| failure.during(self.reader.place_at(row.number)))?;
            self.advance(row);
        };
        self.write_batch()?;
        self.file.is_finished = is_complete;
        self.save()
    }

    fn add(&mut self, row: &Row) -> CliResult<()> {
        self.check_not_imported(row)?;
        let mut event = Cow::Borrowed(&row.event);
        let commit_ns = row.commit_ns.max(self.writer.earliest_ns());
        if commit_ns > row.commit_ns {
            self.check_tolerance(row)?;
            add_member(event.to_mut(), ORIGINAL_TIME, &time::rfc3339(row.commit_ns))?;
            self.moved_times += 1;
        }
        if let Some(id) = row.request_event_id(&mut self.ids, self.args)? {
            replace_id(event.to_mut(), id)?;
        }
        self.writer.add(&row.stream, self.args.class_of(&row.stream)?, commit_ns, &event)?;
        self.batch_bytes += event_bytes(&event) + EVENT_OVERHEAD_BYTES;
        Ok(())
    }

    /// The order of times does not reveal an overlap with equal times, or one within the tolerance.
    /// Such an overlap ends with the last row of an earlier file.
    fn check_not_imported(&self, row: &Row) -> CliResult<()> {
        if row.commit_ns > self.stored_ns || self.earlier.is_empty() {
            return Ok(());
        }
        let digest = row.digest();
        let Some(other) = self.earlier.iter().find(|file| file.submitted.last_event == digest)
        else {
            return Ok(());
        };
        let message = format!("it repeats the last row that was imported from {:?}", other.name);
        Err(Failure::new(exit::CONFLICT, message)
            .hint("a further file must have only new rows; remove those up to this one"))
    }

    fn check_tolerance(&self, row: &Row) -> CliResult<()> {
        let earliest_ns = self.writer.earliest_ns();
        let step = Duration::from_nanos(earliest_ns - row.commit_ns);
        if step <= self.args.time_tolerance.unwrap_or_default() {
            return Ok(());
        }
        let predecessor = match (&self.previous, self.earlier.last()) {
            (Some(previous), _) => format!("line {}", previous.number),
            (None, Some(file)) => format!("the last row of {:?}", file.name),
            (None, None) => "an interrupted import".to_string(),
        };
        let [own, earliest] = [row.commit_ns, earliest_ns].map(format_utc);
        let message =
            format!("its commit time, {own}, is {step:?} before that of {predecessor}, {earliest}");
        Err(Failure::usage(message).hint(
            "sort the rows by time, or keep their order with --time-tolerance, which moves such a \
             time forward",
        ))
    }

    fn write_batch(&mut self) -> CliResult<()> {
        let Some(last) = self.previous.as_ref().filter(|_| self.batch_bytes > 0) else {
            return Ok(());
        };
        self.batch_bytes = 0;
        self.bar.set_position(last.end);
        if self.args.files.dry_run {
            self.writer.discard();
            return Ok(());
        }
        // After a kill, this batch can end before the one that was submitted then.
        if last.end >= self.file.submitted.end {
            self.file.submitted = FilePrefix {
                rows: last.start.rows_before + 1,
                end: last.end,
                digest: hex(&self.prefix.up_to(last.end)?),
                last_event: last.digest(),
            };
        }
        self.save()?;
        self.writer.write()?;
        self.file.stored_rows = self.rows_read();
        self.file.restart = self.request_start;
        Ok(())
    }

    fn save(&self) -> CliResult<()> {
        if self.args.files.dry_run {
            return Ok(());
        }
        let files = self.earlier.iter().chain([&self.file]).cloned().collect();
        progress_file::save(&MigrationProgress { files }, &self.progress_path)
    }
}

fn other_options(name: &str) -> Failure {
    let message = format!("{name} was imported with options that gave other events");
    Failure::new(exit::CONFLICT, message).hint(format!("use the same options; {START_AGAIN}"))
}
