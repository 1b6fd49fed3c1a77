//! What checkpoints, footers and a vote prove about the log: how much of it was committed.

use super::checkpoint::StoredCheckpoint;
use crate::damage::SegmentDamage;
use crate::disk::open_files::OpenFiles;
use crate::format::file_names;
use crate::format::footer::FooterId;
use crate::format::segment::{LogIdentity, SEGMENT_HEADER_BYTES};
use crate::format::vote::VoteRecord;
use crate::index::footer_reader::{DamagedFooter, FooterReader};

/// The least extent of the log, as a file proves it.
#[derive(Clone, Debug)]
pub(super) struct DurableExtent {
    /// The name of the file.
    pub source: String,
    /// Segments up to this one existed.
    pub segments: u64,
    /// Segments up to this one were complete.
    pub complete: u64,
    /// Entries up to this one were durable.
    pub last_index: u64,
}

/// What the newest checkpoint, the newest footer and a member's vote prove. Without an identity,
/// accepts the footer of any log.
pub(super) fn collect(
    files: &OpenFiles,
    listed: &[String],
    identity: Option<LogIdentity>,
    checkpoints: &[StoredCheckpoint],
    member: Option<&VoteRecord>,
) -> Vec<DurableExtent> {
    let mut extents = Vec::new();
    if let Some(StoredCheckpoint { header, .. }) = checkpoints.first() {
        let complete = header.complete.len() as u64;
        let has_begun_next = header.position > SEGMENT_HEADER_BYTES;
        extents.push(DurableExtent {
            source: header.file_name(),
            segments: complete + u64::from(has_begun_next),
            complete,
            last_index: header.index,
        });
    }
    let footers = listed.iter().filter_map(|name| file_names::footer_number(name));
    let mut segments: Vec<u64> = footers.collect();
    segments.sort_unstable();
    let newest = segments.into_iter().rev().find_map(|number| of_footer(files, identity, number));
    extents.extend(newest);
    extents.extend(member.map(|member| DurableExtent {
        source: format!("the file {}", file_names::VOTE),
        segments: 1,
        complete: 0,
        last_index: member.joined_at,
    }));
    extents
}

fn of_footer(
    files: &OpenFiles,
    identity: Option<LogIdentity>,
    segment: u64,
) -> Option<DurableExtent> {
    let source = file_names::footer(segment);
    let file = files.disk().open(&source).ok()?;
    let read = |at: u64, buffer: &mut [u8]| file.read_at(at, buffer).map_err(|_| DamagedFooter);
    let root = FooterReader { read: &read }.root().ok()?;
    let is_ours = identity.is_none_or(|identity| identity.log_id == root.log_id);
    (is_ours && root.id == FooterId::of_segment(segment)).then_some(DurableExtent {
        source,
        segments: segment,
        complete: segment,
        last_index: root.last_index,
    })
}

impl DurableExtent {
    /// The segment after the `highest` existing one, if it is missing.
    pub(super) fn missing_segment(&self, highest: u64) -> Option<SegmentDamage> {
        if self.segments <= highest {
            return None;
        }
        let why = format!("the file is missing, but {} proves that it existed", self.source);
        Some(SegmentDamage::new(highest + 1, 0, why))
    }

    /// The damage if the log ends too early: at byte `end` of `segment`, after `last_index` and
    /// this number of complete segments.
    pub(super) fn missing_end(
        &self,
        (segment, end): (u64, u64),
        last_index: u64,
        complete: u64,
        damage: Option<&'static str>,
    ) -> Option<SegmentDamage> {
        if self.last_index <= last_index && self.complete <= complete {
            return None;
        }
        let damage = damage.unwrap_or("a part is missing");
        let why = format!(
            "{damage}; the log ends there with entry {last_index}, but {} proves that entry {} was \
             durable",
            self.source, self.last_index
        );
        Some(SegmentDamage::new(segment, end, why))
    }
}
