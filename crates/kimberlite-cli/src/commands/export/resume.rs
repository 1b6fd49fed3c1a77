//! Continues an export file, whose events may since have been erased or have expired.

use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::Path;

use kimberlite::system_event_type::ERASED;
use kimberlite::{Client, Page, StreamId, StreamInfo};

use crate::commands::read::{offset_at, retained_event};
use crate::failure::{CliResult, Failure, exit};
use crate::output::cloud_events::without_commit;
use crate::output::private_files;
use crate::rows::integer;
use crate::transfer::export_file::{self, ExportEncoder, LastEvent};
use crate::transfer::{ExportFormat, erased_events};

const ERASED_SQL: &str = "SELECT first_offset, end_offset FROM _removals \
                          WHERE stream_id = ? AND kind = 'erased' ORDER BY first_offset";

/// The events to export.
pub(super) struct Selection<'a> {
    pub(super) client: &'a Client,
    pub(super) info: &'a StreamInfo,
    /// The requested first offset.
    pub(super) from: u64,
    /// The requested offsets from the first retained one on. Later ones may have expired too.
    pub(super) retained: Range<u64>,
    pub(super) skip_expired: bool,
    pub(super) keep_erased: bool,
}

/// Where an export continues.
#[derive(Clone, Copy, Default)]
pub(super) struct Resumed {
    /// The offset after the file's last event, if it has one.
    pub(super) next: Option<u64>,
    /// Whether that event had been partly written.
    pub(super) completed_event: bool,
}

impl Selection<'_> {
    /// Fails if an export from this offset would omit events without permission.
    pub(super) fn check_retained(&self, offset: u64) -> CliResult<()> {
        let (name, first) = (&self.info.name, self.retained.start);
        if self.skip_expired || offset >= first {
            return Ok(());
        }
        let message = format!("the events of {name:?} before offset {first} have expired");
        Err(Failure::new(exit::NOT_FOUND, message).hint("--skip-expired exports the rest"))
    }

    /// The highest offset at which a file of this selection can start.
    pub(super) fn latest_start(&self) -> u64 {
        if self.skip_expired { self.retained.start } else { self.from }
    }

    /// Checks the file's last complete event against the stream and truncates the file after it.
    pub(super) async fn resume(
        &self,
        encoder: &mut ExportEncoder,
        file: &mut File,
        path: &Path,
    ) -> CliResult<Resumed> {
        match self.try_resume(encoder, file, path).await {
            Err(failure) if encoder.use_earlier_ids() => {
                self.try_resume(encoder, file, path).await.or(Err(failure))
            }
            resumed => resumed,
        }
    }

    async fn try_resume(
        &self,
        encoder: &mut ExportEncoder,
        file: &mut File,
        path: &Path,
    ) -> CliResult<Resumed> {
        file.rewind().map_err(|e| Failure::file(path, &e))?;
        let last = self.last_event(encoder, file, path).await?;
        if let Some((offset, bytes)) = &last.event
            && !self.matches(encoder, *offset, bytes).await?
        {
            return Err(conflict(path, encoder.format, *offset));
        }
        let mut next = last.event.as_ref().map(|(offset, _)| offset + 1);
        let offset = next.unwrap_or(self.from);
        self.check_retained(offset)?;
        if let Some((last_offset, _)) = &last.event {
            self.check_erasures(file, path, encoder.format, *last_offset).await?;
        }
        // A partly written event is completed here, because encoding it twice would change its id.
        let mut completed = Vec::new();
        if !last.rest.is_empty() && offset >= self.retained.start {
            let page = self.read(offset).await?;
            // The start of an event that has expired since is dropped.
            if page.is_some() || !self.retained.contains(&offset) {
                completed = encoder.encode(page.as_ref())?;
                if !starts_with(&completed, &last.rest) && !page.as_ref().is_some_and(is_erased) {
                    return Err(conflict(path, encoder.format, offset));
                }
                next = Some(offset + 1);
            }
        }
        private_files::restrict(file).map_err(|e| Failure::file(path, &e))?;
        let cut = file.set_len(last.end).and_then(|()| file.seek(SeekFrom::Start(last.end)));
        cut.and_then(|_| file.write_all(&completed)).map_err(|e| Failure::file(path, &e))?;
        Ok(Resumed { next, completed_event: !completed.is_empty() })
    }

    /// Fails if the file has an event that was erased later, because the continued file would pass
    /// for a current export.
    async fn check_erasures(
        &self,
        file: &File,
        path: &Path,
        format: ExportFormat,
        last_offset: u64,
    ) -> CliResult<()> {
        if self.keep_erased {
            return Ok(());
        }
        let rows: Vec<(u64, u64)> =
            self.client.query_as(ERASED_SQL, vec![integer(self.info.stream_id)]).await?;
        let erased = Vec::from_iter(rows.into_iter().map(|(first, end)| first..end));
        let exported = self.from..=last_offset;
        let Some(offset) = erased_events::first_in_file(file, path, format, exported, &erased)?
        else {
            return Ok(());
        };
        let name = path.display();
        let message = format!("{name}: the event at offset {offset} has since been erased");
        Err(Failure::new(exit::CONFLICT, message)
            .hint("delete the file and export again, or continue it with --keep-erased"))
    }

    async fn last_event(
        &self,
        encoder: &mut ExportEncoder,
        file: &mut File,
        path: &Path,
    ) -> CliResult<LastEvent> {
        let starts = self.from..=self.latest_start();
        let mut last = export_file::last_event(file, path, encoder.format, &starts)?;
        if let (ExportFormat::CloudEvents, Some((offset, _))) = (encoder.format, &mut last.event) {
            // Earlier releases did not mark a late start, which the first retained event reveals.
            let first = self.latest_start();
            let page = if first > self.from { self.read(first).await? } else { None };
            let mut fresh = ExportEncoder::new(encoder.format, encoder.source.clone(), false);
            if encoder.has_earlier_ids() {
                fresh.use_earlier_ids();
            }
            let known = fresh.encode(page.as_ref())?;
            *offset = encoder.resume(file, path, self.from..=*offset, (first, &known))?;
        }
        Ok(last)
    }

    /// Whether these bytes are the export of an event. Of a removed event, only the time remains.
    async fn matches(
        &self,
        encoder: &mut ExportEncoder,
        offset: u64,
        bytes: &[u8],
    ) -> CliResult<bool> {
        if !(self.from..self.retained.end).contains(&offset) {
            return Ok(false);
        }
        let page = self.read(offset).await?;
        if page.as_ref().is_some_and(|page| !is_erased(page)) {
            return Ok(starts_with(&encoder.encode(page.as_ref())?, bytes));
        }
        encoder.keep(bytes)?;
        if let Some(time_ns) = export_file::commit_time(encoder.format, bytes) {
            let start = offset_at(self.client, self.info, time_ns).await?;
            let end = offset_at(self.client, self.info, time_ns.saturating_add(1)).await?;
            if !(start..end).contains(&offset) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn read(&self, offset: u64) -> CliResult<Option<Page>> {
        if !self.retained.contains(&offset) {
            return Ok(None);
        }
        retained_event(self.client, StreamId(self.info.stream_id), offset).await
    }
}

/// Whether the bytes of a file are all or the start of an encoded event, as any release wrote it.
fn starts_with(encoded: &[u8], written: &[u8]) -> bool {
    encoded.starts_with(written) || without_commit(encoded).is_some_and(|e| e.starts_with(written))
}

fn is_erased(page: &Page) -> bool {
    page.attributes(0).is_some_and(|attributes| attributes.event_type == Some(ERASED))
}

fn conflict(path: &Path, format: ExportFormat, offset: u64) -> Failure {
    let source = if format == ExportFormat::CloudEvents { ", --source" } else { "" };
    let message = format!(
        "{}: its last event, offset {offset}, is not in this stream or not in the range",
        path.display()
    );
    let hint =
        format!("check the stream, --from, --to{source} and --format, or choose another file");
    Failure::new(exit::CONFLICT, message).hint(hint)
}
