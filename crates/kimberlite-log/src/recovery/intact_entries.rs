//! Reads the entries on both sides of a log's damage.

use std::sync::Arc;

use kimberlite_wire::Error;

use super::{Recovery, folder, salvage::PendingRepair};
use crate::disk::Disk;
use crate::disk::open_files::OpenFiles;
use crate::disk::read_only::ReadOnlyDisk;
use crate::errors::storage;
use crate::format::entry::EntryView;
use crate::format::file_names;
use crate::format::log_entry::LogEntry;
use crate::format::segment::{FRAME_BYTES, LogIdentity, SEGMENT_HEADER_BYTES};
use crate::options::LogOptions;
use crate::scan::FileWindow;

/// Visits the intact entries of a closed log in order, including those that [`crate::salvage`]
/// would set aside, or an unfinished repair has. Damage leaves gaps. STORAGE if there is no log.
pub fn visit_intact_entries(
    disk: Arc<dyn Disk>,
    visit: &mut dyn FnMut(LogEntry),
) -> Result<(), Error> {
    let files = Arc::new(OpenFiles::new(Arc::new(ReadOnlyDisk(disk))));
    let listed = folder::list_existing(files.disk())?;
    let recovery = Recovery::new(&files, &LogOptions::DEFAULT, &listed, None);
    let (identity, mut last) = (recovery.identity()?, 0);
    let repair = PendingRepair::load(files.disk())?;
    let mut segments = Vec::from_iter(listed.iter().filter_map(|name| {
        let (number, original) = file_names::set_aside(name).unwrap_or((0, name.as_str()));
        let is_read = number == 0 || number >= repair?.first_number;
        is_read.then_some((number > 0, file_names::segment_number(original)?, name))
    }));
    segments.sort_unstable();
    for (is_set_aside, segment, name) in segments {
        let end = repair.filter(|_| !is_set_aside).map_or(u64::MAX, |repair| repair.end);
        let scanned = recovery.scan_past_damage((segment, name.as_str()), identity, &mut |entry| {
            if entry.header().index > last && entry.header().index <= end {
                last = entry.header().index;
                visit(LogEntry::from_view(segment, entry));
            }
        });
        if let Err(error) = scanned {
            tracing::info!(%error, segment, "skipping the rest of a segment");
        }
    }
    Ok(())
}

/// The position of the newest removal that a writer has announced in `.last-removal`, or 0.
pub fn announced_removal(disk: Arc<dyn Disk>) -> Result<u64, Error> {
    let files = Arc::new(OpenFiles::new(Arc::new(ReadOnlyDisk(disk))));
    let listed = folder::list_existing(files.disk())?;
    let salt = Recovery::new(&files, &LogOptions::DEFAULT, &listed, None).identity()?.salt;
    crate::last_removal::read(files.disk(), salt).map_err(|e| storage("read .last-removal", &e))
}

impl Recovery<'_> {
    fn scan_past_damage(
        &self,
        (segment, name): (u64, &str),
        identity: LogIdentity,
        visit: &mut dyn FnMut(&EntryView<'_>),
    ) -> Result<(), Error> {
        let file = self.files.packing().open_as(segment, name).map_err(|e| storage("open it", &e));
        let mut window = FileWindow::new(segment, file?)?.tolerant();
        let mut position = SEGMENT_HEADER_BYTES;
        loop {
            let Some((start, frame)) = window.next_frame(position, identity)? else {
                let found = window.resynchronize(position..u64::MAX, 1..u64::MAX, identity)?;
                let Some((next, _)) = found else { return Ok(()) };
                position = next;
                continue;
            };
            let length = u64::from(frame.length);
            let Some(mut rest) = window.bytes(start + FRAME_BYTES, length)? else { return Ok(()) };
            while let Ok((entry, len)) = EntryView::parse(rest) {
                visit(&entry);
                rest = rest.get(len..).unwrap_or_default();
            }
            position = start + FRAME_BYTES + length;
        }
    }
}
