//! What clients and servers must know of an operation to carry it.

use crate::generated_contract::Operation;
use crate::generated_messages::{CopyLogRequest, Request};

impl Operation {
    /// Whether its request has events as its payload, and its producer's numbers.
    pub const fn has_events(self) -> bool {
        matches!(self, Operation::Append | Operation::Transact | Operation::AppendIf)
    }

    /// Whether its request may have a payload that servers before protocol version 4 do without:
    /// the call's start, or the flags of `copy_log`.
    pub const fn has_optional_payload(self) -> bool {
        matches!(self, Operation::Erase | Operation::Expire | Operation::CopyLog)
    }

    /// Whether its payload is a finite sequence of blocks, of which any prefix is useful.
    pub const fn returns_blocks(self) -> bool {
        matches!(
            self,
            Operation::Read | Operation::ReadStored | Operation::Prove | Operation::ReadLedger
        )
    }

    /// Whether its response goes on until it is cancelled.
    pub const fn is_endless(self) -> bool {
        matches!(
            self,
            Operation::Subscribe
                | Operation::Follow
                | Operation::FollowRetained
                | Operation::FollowWith
        )
    }
}

impl CopyLogRequest {
    /// A flag in the first byte of the request's payload: the response may contain packed runs.
    pub const ACCEPTS_PACKED_RUNS: u8 = 1;
}

impl Request {
    /// The position that a member must have applied before it checks the request's history.
    pub const fn seen_position(&self) -> u64 {
        match self {
            Request::CommitChecked(commit) => commit.seen_position,
            Request::GroupHeartbeat(heartbeat) => heartbeat.seen_position,
            _ => 0,
        }
    }

    /// The credit with which its response begins, if that is not the connection's.
    pub const fn credit_bytes(&self) -> Option<u64> {
        let bytes = match self {
            Request::Subscribe(subscribe) => subscribe.credit_bytes,
            Request::Follow(follow) => follow.credit_bytes,
            Request::FollowRetained(follow) => follow.credit_bytes,
            Request::FollowWith(follow) => follow.credit_bytes,
            _ => 0,
        };
        if bytes == 0 { None } else { Some(bytes as u64) }
    }
}
