//! What the headers of the segments say: whose log this is, and how far it goes.

use kimberlite_wire::{Error, ErrorCode};

use super::Recovery;
use crate::damage::SegmentDamage;
use crate::errors::{corruption, storage};
use crate::format::segment::{
    FORMAT_VERSION, LogIdentity, SEGMENT_HEADER_BYTES, SegmentHeader, SegmentHeaderError,
};

pub(super) const HEADER_DAMAGED: &str = "its header is damaged";

impl Recovery<'_> {
    /// The log's identity, from the first segment that has a header. That of segment 1 was durable
    /// before the file had its name.
    pub(super) fn identity(&self) -> Result<LogIdentity, Error> {
        for number in &self.numbers {
            if let Ok(header) = self.header(*number)? {
                return Ok(header.identity);
            }
        }
        let damage = match self.numbers.contains(&1) {
            true => SegmentDamage::new(1, 0, HEADER_DAMAGED),
            false => SegmentDamage::missing(1),
        };
        let has_checkpoint = !self.load_checkpoints(None).is_empty();
        Err(damage.without_segments(self.member.is_some(), has_checkpoint))
    }

    /// The last segment up to which all from `from` on have a header, and the damage after it.
    pub(super) fn last_with_header(
        &self,
        identity: &LogIdentity,
        from: u64,
    ) -> Result<(u64, Option<SegmentDamage>), Error> {
        let mut last = from - 1;
        for (number, listed) in (from..).zip(self.numbers.range(from..)) {
            let (damaged, why) = match (number == *listed).then(|| self.header(number)) {
                None => (number, "the file is missing, but later segments exist"),
                Some(header) => match header? {
                    Ok(header) if header.identity != *identity || header.segment != number => {
                        (number, "its header is for another segment or log")
                    }
                    Ok(_) if last + 1 != number => (
                        last + 1,
                        "its header is damaged, but a later segment proves that it was intact",
                    ),
                    Ok(_) => {
                        last = number;
                        continue;
                    }
                    // Except in the first segment, this may be an unfinished write.
                    Err(NoHeader) if number > 1 => continue,
                    Err(NoHeader) => (number, HEADER_DAMAGED),
                },
            };
            return Ok((last, Some(SegmentDamage::new(damaged, 0, why))));
        }
        Ok((last, None))
    }

    /// VERSION_MISMATCH if a newer version has written the header.
    pub(super) fn header(&self, number: u64) -> Result<Result<SegmentHeader, NoHeader>, Error> {
        let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
        let read = self.open(number)?.read_at(0, &mut bytes);
        read.map_err(|e| storage(format_args!("read the header of segment {number}"), &e))?;
        match SegmentHeader::decode(&bytes) {
            Ok(header) => Ok(Ok(header)),
            Err(SegmentHeaderError::Damaged) => Ok(Err(NoHeader)),
            Err(SegmentHeaderError::UnsupportedVersion(version)) => {
                let detail = format!(
                    "segment {number} has format {version}, but this version supports only format \
                     {FORMAT_VERSION}; open the log with the version that wrote it or a newer one"
                );
                Err(Error::new(ErrorCode::VersionMismatch, detail))
            }
        }
    }

    /// The first index of a segment. It must be the next one, or an earlier one if reading resumes
    /// in the middle of the segment.
    pub(super) fn first_index(
        &self,
        number: u64,
        next_index: u64,
        from_start: bool,
    ) -> Result<u64, Error> {
        let header = self.header(number)?.map_err(|_| corruption(number, 0, HEADER_DAMAGED))?;
        let first = header.first_index;
        if first == next_index || (!from_start && first < next_index) {
            return Ok(first);
        }
        let why = format!("it begins with entry {first}, but {next_index} is expected");
        Err(corruption(number, 0, why))
    }
}

/// A segment's header is damaged, or was never written.
pub(super) struct NoHeader;
