//! Reads a tenant's ledger and streams for verification, one page at a time.

use bytes::{Buf, Bytes};
use kimberlite_proof::{Checkpoint, EventRange, HistoryInput, HistoryVerifier, LedgerEntry, Move};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{
    DataClass, Error, ErrorCode, ErrorReason, ReadLedgerRequest, Request, Response,
};

use crate::client::Client;
use crate::config::CallOptions;
use crate::read::blocks::Blocks;
use crate::read::request::BlockForm;
use crate::types::{StreamId, unexpected_response};

/// Each head leads to further requests, so larger pages of the ledger would save little.
const LEDGER_PAGE_BYTES: u64 = 64 << 10;
const AUDIT_PAGE_BYTES: u64 = 256 << 10;
const STREAM_PAGE_BYTES: u64 = 4 << 20;

/// Blocks of `_ledger` or `_audit`. The last one may be incomplete.
pub(super) struct LedgerPage {
    from_offset: u64,
    blocks: Bytes,
    /// The number of records in the whole stream.
    pub(super) size: u64,
}

impl LedgerPage {
    pub(super) async fn read(
        client: &Client,
        from_offset: u64,
        audit: bool,
        call: &CallOptions,
    ) -> Result<LedgerPage, Error> {
        let max_bytes = if audit { AUDIT_PAGE_BYTES } else { LEDGER_PAGE_BYTES };
        let request = Request::ReadLedger(ReadLedgerRequest { from_offset, max_bytes, audit });
        let answer = client.backend.call(request, Bytes::new(), call, None).await?;
        let Response::ReadLedger(body) = &answer.body else {
            return Err(unexpected_response(&answer.body));
        };
        Ok(LedgerPage {
            from_offset,
            blocks: answer.payload.concat().into(),
            size: body.next_offset,
        })
    }

    /// The records from the requested index on; at least one, unless the ledger ends there.
    fn records(&self) -> Result<Vec<&[u8]>, Error> {
        let (mut records, mut rest) = (Vec::new(), &self.blocks[..]);
        while let Some((block, len)) = BlockView::parse(rest)? {
            let next = self.from_offset + records.len() as u64;
            if !(block.header.first_offset..block.end_offset()).contains(&next) {
                return Err(Error::protocol(format!("the response skips ledger record {next}")));
            }
            records.extend(block.events().skip((next - block.header.first_offset) as usize));
            rest = &rest[len..];
        }
        if records.is_empty() && self.from_offset < self.size {
            return Err(Error::protocol("the response contains no complete ledger record"));
        }
        Ok(records)
    }
}

/// Whether the ledger's first `size` records include a restore that the checkpoint survived.
pub(super) async fn was_restored(
    client: &Client,
    checkpoint: &Checkpoint,
    size: u64,
    call: &CallOptions,
) -> Result<bool, Error> {
    let mut index = checkpoint.size;
    while index < size {
        let page = LedgerPage::read(client, index, false, call).await?;
        for record in page.records()? {
            index += 1;
            if Move::decode(record)?.is_none()
                && let LedgerEntry::Restore(restore) = LedgerEntry::decode(record)?
                && checkpoint.survives(&restore, client.backend.tenant_id())
            {
                return Ok(index <= size);
            }
        }
        if index >= page.size {
            break;
        }
    }
    Ok(false)
}

/// Gives the verifier the whole ledger, and the blocks that it asks for.
pub(super) async fn read_history(
    client: &Client,
    verifier: &mut HistoryVerifier,
    call: &CallOptions,
) -> Result<(), Error> {
    // Reads of `_audit` cannot end at a head, so the rest of a page is kept for the next head.
    let mut audit = Bytes::new();
    let mut index = 0;
    let allowed = super::permissions::describe(client, call).await?;
    // A stream without a grant looks missing, which would be reported as tampering.
    let visible = if allowed.has_grants { Some(client.list_streams(call).await?) } else { None };
    loop {
        let page = LedgerPage::read(client, index, false, call).await?;
        verifier.limit_heads(page.size);
        let mut has_read_streams = false;
        for record in page.records()? {
            verifier.add_record(record)?;
            index += 1;
            while verifier.needs() != HistoryInput::Record(index) {
                has_read_streams = true;
                let is_allowed = match verifier.needs() {
                    HistoryInput::AuditBlocks(_) => allowed.may_read_audit,
                    HistoryInput::Blocks(_) => allowed.may_read_events,
                    HistoryInput::StreamName(id) => visible.as_ref().is_none_or(|streams| {
                        let at = streams.binary_search_by_key(&id, |stream| stream.stream_id);
                        at.is_ok_and(|at| streams[at].head != [0; 32])
                    }),
                    HistoryInput::Record(_) => true,
                };
                if !is_allowed {
                    verifier.skip_stream()?;
                    continue;
                }
                let Err(error) = read_stream(client, verifier, &mut audit, call).await else {
                    continue;
                };
                match error.code {
                    ErrorCode::StreamNotFound => verifier.skip_deleted()?,
                    ErrorCode::OffsetOutOfRange => return Err(verifier.missing()),
                    ErrorCode::PermissionDenied if error.reason() != ErrorReason::ActorRequired => {
                        verifier.skip_stream()?;
                    }
                    ErrorCode::Removed => verifier.skip_expired(error.value)?,
                    _ => return Err(error),
                }
            }
        }
        // A block that was read after this page can show a removal that the page lacks.
        if index >= page.size && !has_read_streams {
            return Ok(());
        }
    }
}

/// Advances the verifier with at most one request.
async fn read_stream(
    client: &Client,
    verifier: &mut HistoryVerifier,
    audit: &mut Bytes,
    call: &CallOptions,
) -> Result<(), Error> {
    match verifier.needs() {
        HistoryInput::Record(_) => Ok(()),
        HistoryInput::StreamName(stream_id) => {
            let info = client.stream_info(StreamId(stream_id), call).await?;
            let class = DataClass::from_number(info.data_class);
            verifier.add_stream(&info.name, class.ok_or_else(unknown_class)?)
        }
        HistoryInput::Blocks(EventRange { stream_id, first_offset, end_offset }) => {
            let (stream, count) = (StreamId(stream_id), end_offset - first_offset);
            let form = BlockForm::StoredOrOutline;
            let bytes = STREAM_PAGE_BYTES;
            let page =
                Blocks::read(&client.backend, stream, first_offset, count, bytes, form, call)
                    .await?;
            add_blocks(verifier, &mut page.bytes().clone())
        }
        HistoryInput::AuditBlocks(range) => {
            if BlockView::parse(audit)?.is_none() {
                *audit = LedgerPage::read(client, range.first_offset, true, call).await?.blocks;
            }
            add_blocks(verifier, audit)
        }
    }
}

/// Consumes blocks up to the pending head; at least one.
fn add_blocks(verifier: &mut HistoryVerifier, blocks: &mut Bytes) -> Result<(), Error> {
    let before = blocks.len();
    while !matches!(verifier.needs(), HistoryInput::Record(_)) {
        let Some((block, len)) = BlockView::parse(blocks)? else { break };
        verifier.add_block(&block)?;
        blocks.advance(len);
    }
    if blocks.len() == before { Err(verifier.missing()) } else { Ok(()) }
}

pub(super) fn unknown_class() -> Error {
    Error::new(ErrorCode::VersionMismatch, "the stream's data class is unknown; upgrade Kimberlite")
}
