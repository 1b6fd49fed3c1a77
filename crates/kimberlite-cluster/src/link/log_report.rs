//! What a member tells a recovering member about its log.

use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};

use super::request::{put_log_id, take_log_id};
use crate::members::{self, Membership};
use crate::types::LogId;

#[derive(Clone, Debug, Default)]
pub(crate) struct LogReport {
    pub member_id: u64,
    /// Its last entry, durable or not.
    pub last: Option<LogId>,
    /// Whether it is the leader of that entry's term.
    pub is_leader: bool,
    /// The last index that it is proven to have lost, with the highest term that it could have had.
    pub lost: Option<LogId>,
    /// `None` if its log names no members yet.
    pub membership: Option<Membership>,
}

impl Field for LogReport {
    fn put(&self, out: &mut Vec<u8>) {
        self.member_id.put(out);
        put_log_id(self.last.as_ref(), out);
        self.is_leader.put(out);
        put_log_id(self.lost.as_ref(), out);
        put_bytes(out, &self.membership.as_ref().map(members::encode).unwrap_or_default());
    }

    fn take(reader: &mut Reader<'_>) -> Result<LogReport, DecodeError> {
        Ok(LogReport {
            member_id: reader.required("member_id")?,
            last: take_log_id(reader)?,
            is_leader: reader.required("is_leader")?,
            lost: take_log_id(reader)?,
            membership: match reader.take_bytes()? {
                [] => None,
                body => Some(members::decode(body)?),
            },
        })
    }
}
