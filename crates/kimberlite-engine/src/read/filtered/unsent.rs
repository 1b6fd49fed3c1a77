//! Runs that wait for their receiver.
//!
//! Slow receivers must not each pin a step's runs in memory. Beyond a shared limit, only the
//! blocks' locations and a checksum are kept, and the runs are written again for each chunk.

use std::ops::Range;

use bytes::Bytes;
use kimberlite_wire::Error;
use tokio::sync::OwnedSemaphorePermit;

use super::runs::{MergedBlock, MergedBlocks, RunBounds, RunWriter, WrittenRuns};
use crate::errors;
use crate::read::read_path::ReadPath;

/// Fewer bytes than this stay in memory without being counted.
pub(super) const SMALL_BYTES: usize = 16 << 10;

/// How a part of the runs was written.
pub(super) struct Recipe {
    pub(super) blocks: Vec<MergedBlock>,
    /// The writer's progress before it.
    pub(super) progress: (RunBounds, bool),
    /// Where the part is among the runs.
    pub(super) bytes: Range<usize>,
}

#[derive(Default)]
pub(super) struct UnsentRuns {
    loaded: Bytes,
    permit: Option<OwnedSemaphorePermit>,
    /// What follows `loaded`.
    dropped: Option<Box<DroppedRuns>>,
}

struct DroppedRuns {
    recipe: Recipe,
    crc: u32,
    /// How many of the recipe's bytes were taken.
    taken: usize,
    /// What follows them.
    rest: Bytes,
}

impl UnsentRuns {
    pub(super) fn new(reads: &ReadPath, mut bytes: Vec<u8>, recipe: Option<Recipe>) -> UnsentRuns {
        if bytes.len() < bytes.capacity() / 4 {
            bytes.shrink_to_fit();
        }
        if bytes.len() < SMALL_BYTES {
            return UnsentRuns { loaded: bytes.into(), ..UnsentRuns::default() };
        }
        let permit = reads.loader.held.clone().try_acquire_many_owned(bytes.len() as u32).ok();
        let Some(recipe) = recipe.filter(|recipe| permit.is_none() && !recipe.bytes.is_empty())
        else {
            return UnsentRuns { loaded: bytes.into(), permit, dropped: None };
        };
        let (Range { start, end }, copy) = (recipe.bytes.clone(), Bytes::copy_from_slice);
        let (crc, rest) = (crc32c::crc32c(&bytes[start..end]), copy(&bytes[end..]));
        let dropped = Some(Box::new(DroppedRuns { recipe, crc, taken: 0, rest }));
        UnsentRuns { loaded: copy(&bytes[..start]), permit, dropped }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loaded.is_empty() && self.dropped.is_none()
    }

    /// Takes at most `max_bytes`.
    pub(super) fn take(
        &mut self,
        reads: &ReadPath,
        writer: &mut RunWriter,
        max_bytes: usize,
    ) -> Result<Bytes, Error> {
        if let Some(dropped) = self.dropped.as_mut().filter(|_| self.loaded.is_empty()) {
            let chunk = dropped.take(reads, writer, max_bytes)?;
            if let Some(done) = self.dropped.take_if(|it| it.taken == it.recipe.bytes.len()) {
                self.loaded = done.rest;
            }
            return Ok(chunk);
        }
        if self.loaded.len() > max_bytes {
            return Ok(self.loaded.split_to(max_bytes));
        }
        // The end of a large buffer would keep all of it alive, after the permit is gone.
        let (last, was_counted) = (std::mem::take(&mut self.loaded), self.permit.take().is_some());
        Ok(if was_counted && last.len() < SMALL_BYTES { last.to_vec().into() } else { last })
    }
}

impl DroppedRuns {
    fn take(
        &mut self,
        reads: &ReadPath,
        writer: &mut RunWriter,
        max_bytes: usize,
    ) -> Result<Bytes, Error> {
        let Recipe { blocks, progress, bytes } = &self.recipe;
        let mut found = MergedBlocks { queue: blocks.iter().cloned().collect(), loaded: None };
        let (mut runs, current) = (WrittenRuns::default(), writer.progress());
        writer.set_progress(*progress);
        let written = writer.write(reads, &mut found, &mut runs);
        writer.set_progress(current);
        // The first attempt may have ended at the same error, which then follows these bytes.
        if runs.bytes.len() != bytes.len() || crc32c::crc32c(&runs.bytes) != self.crc {
            written?;
            let mut streams = blocks.iter().map(|block| &block.stream);
            let changed = streams.find(|stream| stream.has_removals());
            return Err(errors::removed_meanwhile(changed.map_or("", |it| &it.identity.name)));
        }
        let start = self.taken;
        self.taken = bytes.len().min(start.saturating_add(max_bytes));
        Ok(Bytes::copy_from_slice(&runs.bytes[start..self.taken]))
    }
}
