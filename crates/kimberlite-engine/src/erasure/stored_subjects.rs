//! The subjects of open erasure requests, each filing's in one event of the stream `_requests`.
//!
//! Events are the only part of the log that compaction, backups and restores can remove. No client
//! can read this stream, and no hold, policy, index or signed head covers it.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_proof::{Erase, Hash};
use kimberlite_wire::Error;
use kimberlite_wire::codec::{Field, Reader};

use crate::read::ReadPath;
use crate::read::findings_keys::{self, SUBJECTS_BYTES};
use crate::removal::erase_search::EraseSearch;
use crate::removal::random::random;
use crate::removal::rules::Rules;
use crate::state::{Filing, Stream, parse_block};

const VERSION: u8 = 1;

/// The event for a filing. Its salt keeps the hashes that remain from confirming a guess.
pub(crate) fn encode(filing_id: u64, subjects: &[String]) -> Result<Vec<u8>, Error> {
    let mut event = vec![VERSION];
    filing_id.put(&mut event);
    random::<32>()?.put(&mut event);
    subjects.to_vec().put(&mut event);
    // An erased event keeps its size, which must not reveal the length of a subject.
    event.resize(event.len().next_multiple_of(SUBJECTS_BYTES), 0);
    Ok(event)
}

/// The subjects in an event, if it belongs to this filing.
pub(crate) fn decode(filing_id: u64, event: &[u8]) -> Option<Vec<String>> {
    let reader = &mut Reader::new(event);
    let header = (u8::take(reader).ok()?, u64::take(reader).ok()?);
    <[u8; 32]>::take(reader).ok()?;
    (header == (VERSION, filing_id)).then(|| Vec::take(reader).ok())?
}

pub(crate) fn stream(reads: &ReadPath, tenant_id: u64) -> Option<Arc<Stream>> {
    reads.applied.catalogue().tenant(tenant_id)?.requests.clone()
}

/// A filing's subjects; `None` if they are lost, as in a restore that lacks part of the log.
pub(crate) fn load(
    reads: &ReadPath,
    tenant_id: u64,
    filing: &Filing,
) -> Result<Option<Vec<String>>, Error> {
    if filing.subjects == 0 {
        return Ok(Some(Vec::new()));
    }
    let offsets = filing.stored_at..filing.stored_at + 1;
    let Some(stream) = stream(reads, tenant_id).filter(|stream| {
        stream.identity.stream_id == filing.stored_in
            && offsets.end <= stream.head().0
            && !stream.has_removed(offsets.clone())
    }) else {
        return Ok(None);
    };
    let blocks = reads.loader.find_blocks(&stream, &mut None, offsets, 0)?;
    let bytes = reads.loader.load_checked(&stream, &blocks)?;
    Ok(parse_block(&bytes)?.events().next().and_then(|event| decode(filing.id, event)))
}

/// The offsets of the keys that encrypt a tenant's findings.
fn keys(reads: &ReadPath, tenant_id: u64) -> Result<Vec<Range<u64>>, Error> {
    stream(reads, tenant_id).map_or(Ok(Vec::new()), |it| findings_keys::offsets(&reads.loader, &it))
}

/// The records that erase the subjects of these filings, and all keys of findings.
pub(crate) fn erase(
    reads: &ReadPath,
    (tenant_id, reference): (u64, Hash),
    filings: &[Filing],
) -> Result<Vec<Erase>, Error> {
    let keys = keys(reads, tenant_id)?;
    let stored = filings.iter().filter(|filing| filing.stored_in != 0);
    let offsets = stored.map(|filing| filing.stored_at..filing.stored_at + 1).chain(keys).collect();
    let streams = Vec::from_iter(stream(reads, tenant_id));
    let rules = Rules::none(reads.applied.position());
    let mut search = EraseSearch::new(reference, (streams, &[], offsets), rules);
    let mut records = Vec::new();
    while !search.is_done() {
        records.extend(search.step(&reads.loader)?);
    }
    Ok(records.into_iter().map(|record| Erase { unsalted: 0, ..record }).collect())
}
