//! Finds the streams with a prefix that a search must visit, without listing all of them.

use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::Error;

use crate::read::ReadPath;
use crate::state::{Stream, stream_names};

/// Up to this many streams are searched one by one.
const FEW_STREAMS: usize = 64;

/// Indexes the subjects in the newest segment, which the first search after a start would do.
pub(crate) fn index_subjects(reads: &ReadPath) {
    if reads.applied.catalogue().streams().len() > FEW_STREAMS {
        let filter = AttributeFilter::for_similar_subjects(&["any".to_string()]);
        let is_open = || reads.applied.check_open().is_ok();
        reads.loader.index().streams_with(&filter, reads.applied.position(), &is_open);
    }
}

/// Returns a tenant's streams with a folded prefix, ordered by id. If there are many, it omits
/// those in which no event up to a position passes the filter.
pub(super) fn candidate_streams(
    reads: &ReadPath,
    (tenant_id, prefix): (u64, &str),
    filter: &AttributeFilter,
    position: u64,
) -> Result<Vec<Arc<Stream>>, Error> {
    let first = with_prefix(reads, (tenant_id, prefix), FEW_STREAMS + 1)?;
    if first.len() <= FEW_STREAMS {
        return Ok(first);
    }
    let index = reads.loader.index();
    if let Some(ids) = index.streams_with(filter, position, &|| true) {
        let catalogue = reads.applied.catalogue();
        catalogue.live(tenant_id)?;
        let own = ids.iter().filter_map(|id| catalogue.stream(*id));
        let is_in_scope = |stream: &&Arc<Stream>| {
            stream.identity.tenant_id == tenant_id
                && !stream.is_internal()
                && stream_names::fold(&stream.identity.name).starts_with(prefix)
        };
        return Ok(own.filter(is_in_scope).cloned().collect());
    }
    // While a segment lacks its run, the index can only rule out streams that it is given.
    let mut all = with_prefix(reads, (tenant_id, prefix), usize::MAX)?;
    let ids = Vec::from_iter(all.iter().map(|stream| stream.identity.stream_id));
    if let Some(found) = index.candidate_streams(&ids, filter, position, &|| true) {
        all.retain(|stream| found.binary_search(&stream.identity.stream_id).is_ok());
    }
    Ok(all)
}

/// Returns at most `limit` of the streams, ordered by id.
fn with_prefix(
    reads: &ReadPath,
    (tenant_id, prefix): (u64, &str),
    limit: usize,
) -> Result<Vec<Arc<Stream>>, Error> {
    let catalogue = reads.applied.catalogue();
    let names = catalogue.live(tenant_id)?.names_from(prefix);
    let named = names.take_while(|(name, _)| name.starts_with(prefix)).take(limit);
    let mut streams = Vec::from_iter(named.map(|(_, stream)| stream.clone()));
    drop(catalogue);
    streams.sort_unstable_by_key(|stream| stream.identity.stream_id);
    Ok(streams)
}
