//! Proves a stream from its stored blocks, without trusting whoever sent them.

use kimberlite_wire::block::{BlockView, ChainVerifier, Hash, genesis};
use kimberlite_wire::constant::{NO_OFFSET, PAGE_EVENTS};
use kimberlite_wire::{DataClass, Error, ErrorCode, ErrorReason, StreamInfo, VerifyResponse};

use super::blocks::Blocks;

/// How far the chain of a stream is proven.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifiedHead {
    /// The chain's hash after the last proven block.
    pub head: Hash,
    /// The offset after the last proven event.
    pub next_offset: u64,
}

/// The start of a stream's chain, proven up to offset 0 by the stream's tenant, id, name and class.
/// INVALID_DATA_CLASS if this version does not know the class.
pub fn genesis_of(tenant_id: u64, stream: &StreamInfo) -> Result<VerifiedHead, Error> {
    let class = DataClass::from_number(stream.data_class).ok_or_else(|| {
        let class = stream.data_class;
        let detail = format!("data_class is {class}; use PHI (0), NonPHI (1) or Deidentified (2)");
        Error::new(ErrorCode::InvalidDataClass, detail)
    })?;
    let head = genesis(tenant_id, stream.stream_id, &stream.name, class);
    Ok(VerifiedHead { head, next_offset: 0 })
}

/// Proves stored blocks that continue what was proven before: every content hash, every link of the
/// chain, and that there is no gap. Blocks that end at or before the proven offset are skipped.
/// CORRUPTION names the first offset that is wrong, also as the error's value. REMOVED at a
/// block with erased events, which only the ledger can vouch for.
pub fn verify_blocks(proven: VerifiedHead, blocks: &[u8]) -> Result<VerifiedHead, Error> {
    let mut verifier = ChainVerifier::new(proven.head, proven.next_offset);
    let mut rest = blocks;
    while !rest.is_empty() {
        let next_offset = verifier.next_offset();
        let corrupt = |what: &dyn std::fmt::Display| {
            let detail = format!("the block at offset {next_offset} is invalid: {what}");
            Error::new(ErrorCode::Corruption, detail).with_value(next_offset)
        };
        let (block, len) = BlockView::parse(rest)
            .map_err(|e| corrupt(&e))?
            .ok_or_else(|| corrupt(&"it is truncated"))?;
        if block.end_offset() > proven.next_offset {
            check_not_erased(&block)?;
            verifier.check(&block).map_err(|e| corrupt(&e))?;
        }
        rest = &rest[len..];
    }
    Ok(VerifiedHead { head: *verifier.head(), next_offset: verifier.next_offset() })
}

fn check_not_erased(block: &BlockView<'_>) -> Result<(), Error> {
    let Some(offset) = block.erased().and_then(|erased| erased.offsets().next()) else {
        return Ok(());
    };
    let detail = format!(
        "the event at offset {offset} was erased, so its block does not match its hash; use \
         verify_history, which checks erasures against the ledger"
    );
    Err(Error::new(ErrorCode::Removed, detail)
        .with_reason(ErrorReason::EventErased)
        .with_value(offset))
}

/// CLUSTER_UNAVAILABLE if a verification has skipped members, each given as `address: reason`.
pub(crate) fn check_none_skipped(members: &[String]) -> Result<(), Error> {
    let Some(member) = members.first() else { return Ok(()) };
    let detail = format!(
        "could not verify the copy at {member}; the copies that were verified are intact. Retry \
         when every member is available"
    );
    Err(Error::new(ErrorCode::ClusterUnavailable, detail))
}

/// Verifies a stream's chain block by block, up to the end that the database named before.
pub(crate) struct ChainWalk {
    chain: ChainVerifier,
    expected: VerifiedHead,
    first_bad_offset: Option<u64>,
}

impl ChainWalk {
    pub(crate) fn new(from: VerifiedHead, expected: &StreamInfo) -> ChainWalk {
        let mut walk = ChainWalk {
            chain: ChainVerifier::new(from.head, from.next_offset),
            expected: VerifiedHead { head: expected.head, next_offset: expected.next_offset },
            first_bad_offset: None,
        };
        if walk.at_end() && from.head != expected.head {
            walk.first_bad_offset = Some(from.next_offset);
        }
        walk
    }

    fn at_end(&self) -> bool {
        self.chain.next_offset() >= self.expected.next_offset
    }

    /// The offset to read from, and at most how many events; `None` at the end.
    pub(crate) fn next_read(&self) -> Option<(u64, u64)> {
        let next_offset = self.chain.next_offset();
        if self.at_end() || self.first_bad_offset.is_some() {
            return None;
        }
        Some((next_offset, PAGE_EVENTS.min(self.expected.next_offset - next_offset)))
    }

    /// Verifies what was read. Damage and a stream that ends too early are results of the walk; any
    /// other error is returned.
    pub(crate) fn add(&mut self, blocks: Result<Blocks, Error>) -> Result<(), Error> {
        let from_offset = self.chain.next_offset();
        match blocks {
            Ok(blocks) => {
                for block in blocks.iter() {
                    block.iter().try_for_each(check_not_erased)?;
                    if !block.is_ok_and(|block| self.continues_with(&block)) {
                        self.first_bad_offset = Some(self.chain.next_offset());
                        return Ok(());
                    }
                }
                if self.chain.next_offset() == from_offset {
                    self.first_bad_offset = Some(from_offset);
                }
                Ok(())
            }
            Err(e) if matches!(e.code, ErrorCode::Corruption | ErrorCode::OffsetOutOfRange) => {
                self.first_bad_offset = Some(from_offset);
                Ok(())
            }
            Err(e) => Err(e),
        }
    }

    /// Whether the block is the next one, and if it is the last, whether it has the expected head.
    fn continues_with(&mut self, block: &BlockView<'_>) -> bool {
        let VerifiedHead { head, next_offset } = self.expected;
        let end_offset = block.end_offset();
        end_offset <= next_offset
            && (end_offset < next_offset || block.header.chain == head)
            && self.chain.check(block).is_ok()
    }

    /// The result, as of the position at which the end was read.
    pub(crate) fn result(&self, position: u64) -> VerifyResponse {
        VerifyResponse {
            valid: self.first_bad_offset.is_none(),
            count: self.chain.next_offset(),
            first_bad_offset: self.first_bad_offset.unwrap_or(NO_OFFSET),
            head: *self.chain.head(),
            position,
        }
    }
}
