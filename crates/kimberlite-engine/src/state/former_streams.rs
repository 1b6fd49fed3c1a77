//! What a deleted stream leaves to the next stream with its name: its policy, and its erased ids.
//! A stream that has neither leaves nothing.

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::limit;

use super::catalogue::{Catalogue, Tenant};
use super::erasure_notes::ErasedWrites;
use super::fields::{fields, put_list, take_list};
use super::retention::Policy;
use super::stream::Stream;
use super::stream_names::fold;

#[derive(Debug, Default)]
pub(crate) struct FormerStream {
    pub(crate) policy: Policy,
    /// Of this stream and its own predecessors. They count as if they preceded offset 0.
    pub(crate) erased: Vec<ErasedWrites>,
}

impl Tenant {
    pub(crate) fn former_stream(&self, name: &str) -> Option<&FormerStream> {
        (!self.former_streams.is_empty()).then(|| self.former_streams.get(&fold(name)))?
    }

    pub(super) fn remember(
        &mut self,
        deleted: &Stream,
        policy: Policy,
        erased: Option<ErasedWrites>,
    ) {
        let name = fold(&deleted.identity.name);
        let start = deleted.head().0.saturating_sub(limit::IDEMPOTENCY_WINDOW_EVENTS);
        let earlier = self.former_streams.remove(&name).filter(|_| start == 0);
        let mut former = FormerStream { policy, ..earlier.unwrap_or_default() };
        former.erased.extend(erased.filter(|erased| erased.ids_end > start));
        if policy != Policy::default() || !former.erased.is_empty() {
            self.former_streams.insert(name, former);
        }
    }
}

fields!(Policy: keep_for_ms, locked, expire_after_ms, whole_stream, pack_blocks, delete_empty);
fields!(FormerStream: policy; erased);

pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for tenant_id in catalogue.tenant_ids() {
        for (name, former) in catalogue.tenant(tenant_id).iter().flat_map(|t| &t.former_streams) {
            tenant_id.put(out);
            name.put(out);
            former.put(out);
        }
    }
}

pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let tenant = catalogue.live_mut(u64::take(reader)?);
        let tenant = tenant.ok_or(DecodeError::new("has a deleted stream of an unknown tenant"))?;
        tenant.former_streams.insert(Field::take(reader)?, Field::take(reader)?);
    }
    Ok(())
}
