//! Raw blocks, and proving them without a server.

use std::ffi::c_char;

use kimberlite_client::{StreamId, VerifiedHead, verify_blocks};
use kimberlite_wire::block::genesis;
use kimberlite_wire::{CompletionKind, Error};

use crate::boundary::arguments::{OutParam, null, slice, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::generated::KMB_HASH_BYTES;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbBlocks, OwnedBlocks};

fn read_blocks(
    call: Call<ResultPointer<KmbBlocks>>,
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    max_events: u64,
    max_bytes: u64,
) -> Result<(), Error> {
    let stream = StreamId(stream_id);
    call.run(client::get(client)?, async move |client, options| {
        let read = client.read_blocks(stream, from_offset, max_events, max_bytes, &options);
        let blocks = read.await?;
        let public = KmbBlocks {
            data: blocks.bytes().as_ptr(),
            data_len: blocks.bytes().len(),
            end_offset: blocks.end_offset(),
            position: blocks.position(),
        };
        Ok(OwnedBlocks::new(public, blocks).into_pointer())
    })
}

/// Reads the stored blocks that hold the requested events, and checks their checksums. The first
/// block may begin before from_offset, and the last may go beyond the bounds. kmb_verify_blocks
/// verifies their hashes.
///
/// from_offset, max_events, max_bytes: as in KmbReadOptions. blocks_out: receives the blocks; the
/// caller frees them with kmb_blocks_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_read_blocks(
    client: *mut KmbClient,
    stream_id: u64,
    from_offset: u64,
    max_events: u64,
    max_bytes: u64,
    call: *const KmbCallOptions,
    blocks_out: *mut *mut KmbBlocks,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("blocks_out", blocks_out)?).with_options(call)?;
        read_blocks(call, client, stream_id, from_offset, max_events, max_bytes)
    })
}

/// Submits kmb_read_blocks. The completion's result: the KmbBlocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_read_blocks(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    from_offset: u64,
    max_events: u64,
    max_bytes: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ReadBlocks;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        read_blocks(call, client, stream_id, from_offset, max_events, max_bytes)
    })
}

/// Computes the hash with which a stream's chain begins: the head of the empty stream.
///
/// name: the stream's name, UTF-8 of name_len bytes. hash_out: receives KMB_HASH_BYTES bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_genesis_hash(
    tenant_id: u64,
    stream_id: u64,
    name: *const c_char,
    name_len: usize,
    data_class: u8,
    hash_out: *mut u8,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let hash_out = OutParam::new("hash_out", hash_out.cast::<[u8; KMB_HASH_BYTES]>())?;
        let name = text("name", name, name_len)?;
        let class = super::data_class(data_class.into())?;
        hash_out.write(genesis(tenant_id, stream_id, name, class));
        Ok(())
    })
}

/// Verifies the content hashes, chain hashes and offsets of raw blocks without a server. Blocks
/// that end at or before the verified offset are skipped. Fails with CORRUPTION at an invalid
/// block, or REMOVED at an erased event. The detail's value is then its offset, and the outputs are
/// unchanged.
///
/// blocks: blocks_len bytes of whole blocks. head_inout: KMB_HASH_BYTES bytes, the last verified
/// hash; start with kmb_genesis_hash. next_offset_inout: the offset up to which the stream is
/// verified; start with 0. Both receive the new state.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_verify_blocks(
    blocks: *const u8,
    blocks_len: usize,
    head_inout: *mut u8,
    next_offset_inout: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let blocks = slice("blocks", blocks, blocks_len)?;
        let head = head_inout.cast::<[u8; KMB_HASH_BYTES]>();
        if head.is_null() {
            return Err(null("head_inout"));
        }
        if next_offset_inout.is_null() {
            return Err(null("next_offset_inout"));
        }
        let next_offset = next_offset_inout.read_unaligned();
        let proven = VerifiedHead { head: head.read_unaligned(), next_offset };
        let proven = verify_blocks(proven, blocks)?;
        head.write_unaligned(proven.head);
        next_offset_inout.write_unaligned(proven.next_offset);
        Ok(())
    })
}
