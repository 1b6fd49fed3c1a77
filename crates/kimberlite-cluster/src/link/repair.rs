//! The bodies of `Request::Repair`, and their replies.

use std::ops::Range;

use kimberlite_log::LogEntry;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Error, ErrorCode, VerifyResponse};

use super::entries;
use super::request::Request;

pub(crate) enum RepairRequest {
    /// Returns an `EntriesReply` with the first intact entries of the range, committed or not.
    Entries { indexes: Range<u64> },
    /// Continues a verification, and returns a `VerifyReply`.
    Verify { stream_id: u64, from: VerifyResponse },
}

impl RepairRequest {
    pub(crate) fn encode(&self) -> Request {
        let mut out = Vec::new();
        match self {
            RepairRequest::Entries { indexes } => {
                out.push(1);
                indexes.start.put(&mut out);
                indexes.end.put(&mut out);
                // Release 0.1.1 packs its reply only if this flag is set.
                true.put(&mut out);
            }
            RepairRequest::Verify { stream_id, from } => {
                out.push(2);
                stream_id.put(&mut out);
                from.encode(&mut out);
            }
        }
        Request::Repair(out)
    }

    pub(crate) fn decode(body: &[u8]) -> Result<RepairRequest, Error> {
        let reader = &mut Reader::new(body);
        match reader.required::<u8>("kind")? {
            1 => Ok(RepairRequest::Entries {
                indexes: reader.required("start")?..reader.required("end")?,
            }),
            2 => Ok(RepairRequest::Verify {
                stream_id: reader.required("stream_id")?,
                from: VerifyResponse::decode(reader.take(reader.len())?)?,
            }),
            kind => {
                let detail = format!("repair request {kind} is unknown; upgrade this member");
                Err(Error::new(ErrorCode::VersionMismatch, detail))
            }
        }
    }
}

pub(crate) struct EntriesReply {
    pub entries: Vec<LogEntry>,
}

impl Field for EntriesReply {
    fn put(&self, out: &mut Vec<u8>) {
        let is_packed = self.entries.iter().any(LogEntry::is_compacted);
        entries::put(&self.entries, is_packed, out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<EntriesReply, DecodeError> {
        let invalid = |_| DecodeError::new("contains an invalid entry");
        Ok(EntriesReply { entries: entries::take(reader, None).map_err(invalid)? })
    }
}

pub(crate) struct VerifyReply {
    pub is_complete: bool,
    pub found: VerifyResponse,
}

impl Field for VerifyReply {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_complete.put(out);
        self.found.encode(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<VerifyReply, DecodeError> {
        let is_complete = reader.required("is_complete")?;
        Ok(VerifyReply { is_complete, found: VerifyResponse::decode(reader.take(reader.len())?)? })
    }
}
