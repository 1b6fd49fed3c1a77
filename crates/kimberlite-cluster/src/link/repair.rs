//! The bodies of `Request::Repair`, and their replies.

use std::ops::Range;

use kimberlite_log::LogEntry;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Error, ErrorCode, VerifyResponse};

use super::request::Request;

pub(crate) enum RepairRequest {
    /// Returns an `EntriesReply` with the first intact entries of the range, committed or not.
    Entries(Range<u64>),
    /// Continues a verification, and returns a `VerifyReply`.
    Verify { stream_id: u64, from: VerifyResponse },
}

impl RepairRequest {
    pub(crate) fn encode(&self) -> Request {
        let mut out = Vec::new();
        match self {
            RepairRequest::Entries(indexes) => {
                out.push(1);
                indexes.start.put(&mut out);
                indexes.end.put(&mut out);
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
            1 => Ok(RepairRequest::Entries(reader.required("start")?..reader.required("end")?)),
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

/// Each entry follows the number of its segment. Decoding validates all checksums.
pub(crate) struct EntriesReply(pub Vec<LogEntry>);

impl Field for EntriesReply {
    fn put(&self, out: &mut Vec<u8>) {
        for entry in &self.0 {
            entry.segment.put(out);
            entry.encode(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<EntriesReply, DecodeError> {
        let invalid = || DecodeError::new("contains an invalid entry");
        let (mut rest, mut entries) = (reader.take(reader.len())?, Vec::new());
        while !rest.is_empty() {
            let reader = &mut Reader::new(rest);
            let (segment, bytes) = (u64::take(reader)?, reader.take(reader.len())?);
            let (entry, len) = LogEntry::decode(segment, bytes).map_err(|_| invalid())?;
            entries.push(entry);
            rest = &bytes[len..];
        }
        Ok(EntriesReply(entries))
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
