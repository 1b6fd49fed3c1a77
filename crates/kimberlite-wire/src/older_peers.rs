//! Translates between tagged fields and the forms in which protocols before version 5 carry the
//! same values: twin operations, trailers after a response's fields, and optional payloads.
//!
//! Everything else uses only base operations and tags. These forms are released and complete, so a
//! new tagged field needs no change here.

use std::borrow::Cow;

use bytes::Bytes;

use crate::codec::{DecodeError, Field, Reader, put_nested};
use crate::error::Error;
use crate::field_tag::Tag;
use crate::generated_contract::Operation;
use crate::generated_contract::constant::{CLOCK_PROTOCOL_VERSION, TAGGED_PROTOCOL_VERSION};
use crate::generated_messages::{
    ClaimReaderRequest, ClaimWithRequest, CommitCheckedRequest, CommitReaderRequest,
    CopyLogRequest, FollowRequest, FollowRetainedRequest, FollowWithRequest, ReadLogRequest,
    ReadRequest, ReadStoredRequest, Request, Response, SetDeletingPolicyRequest, SetPolicyRequest,
    StreamOffset,
};
use crate::generated_traits::tag;
use crate::tagged::Tagged;
use crate::tags::Tags;

/// The newest protocol version without tagged fields.
pub const LAST_UNTAGGED_VERSION: u16 = TAGGED_PROTOCOL_VERSION as u16 - 1;

impl Operation {
    /// Whether its request may have a payload that servers before protocol version 4 do without:
    /// the call's start, or the flags of `copy_log`.
    pub const fn has_optional_payload(self) -> bool {
        matches!(self, Operation::Erase | Operation::Expire | Operation::CopyLog)
    }

    /// Whether it carries options of another operation for older peers.
    pub(crate) fn is_twin(self) -> bool {
        self.base() != self
    }
}

impl CopyLogRequest {
    /// A flag in the first byte of the request's payload: the response may contain packed runs.
    pub const ACCEPTS_PACKED_RUNS: u8 = 1;
}

impl Response {
    /// Whether the operation defines a [trailer](Response::trailer). It then has no payload.
    pub const fn may_have_trailer(&self) -> bool {
        matches!(self, Response::Verify(_) | Response::AppendIf(_) | Response::Expire(_))
    }

    /// What follows the struct's fields in a body of protocol version 4, such as `repeated` of
    /// `append_if`.
    pub fn trailer(&self, encoded: &[u8]) -> Option<Bytes> {
        let mut fields = Vec::new();
        self.may_have_trailer().then(|| self.encode(&mut fields))?;
        encoded.get(fields.len()..).filter(|rest| !rest.is_empty()).map(Bytes::copy_from_slice)
    }
}

/// Reads a request of any protocol version, and [upgrades](upgrade_request) it.
pub fn decode_request(
    version: u16,
    operation: Operation,
    body: &[u8],
    payload: &mut Bytes,
) -> Result<Tagged<Request>, Error> {
    let request = match version {
        ..=LAST_UNTAGGED_VERSION => Request::decode(operation, body)?.into(),
        _ => Tagged::<Request>::decode(operation, body)?,
    };
    upgrade_request(request, payload)
}

/// Converts a request to its base operation with tags. An optional payload becomes tags too.
pub fn upgrade_request(
    Tagged { mut body, mut tags }: Tagged<Request>,
    payload: &mut Bytes,
) -> Result<Tagged<Request>, Error> {
    if body.operation().has_optional_payload() {
        upgrade_payload(body.operation(), &std::mem::take(payload), &mut tags)?;
    }
    if let Request::AppendIf(append) = &mut body
        && !append.is_transaction
        && let Some(last) = append.unchanged.pop_if(|last| last.stream_id == 0)
    {
        tags.set(tag::READ_POSITION, last.offset);
    }
    if body.operation().is_twin() {
        body = upgrade_twin(body, &mut tags)?;
    }
    Ok(Tagged { body, tags })
}

fn upgrade_payload(operation: Operation, payload: &[u8], tags: &mut Tags) -> Result<(), Error> {
    let reader = &mut Reader::new(payload);
    if operation == Operation::CopyLog {
        let may_pack = reader.field::<u8>("flags")? & CopyLogRequest::ACCEPTS_PACKED_RUNS != 0;
        tags.set_unless_default(tag::ACCEPTS_PACKED_RUNS, may_pack);
    } else if [0, 8, 12].contains(&payload.len()) {
        take_positional(reader, tag::START_POSITION, tags)?;
        take_positional(reader, tag::CALL_TOKEN, tags)?;
    } else {
        let len = payload.len();
        return Err(Error::protocol(format!("the payload has {len} bytes instead of 8 or 12")));
    }
    Ok(())
}

fn upgrade_twin(twin: Request, tags: &mut Tags) -> Result<Request, DecodeError> {
    Ok(match twin {
        Request::ReadStored(read) => {
            tags.set(tag::FROM_DISK, true);
            let ReadStoredRequest { stream_id, from_offset, max_events, max_bytes, .. } = read;
            let (min_position, stale) = (read.min_position, read.stale);
            Request::Read(ReadRequest {
                stream_id,
                from_offset,
                max_events,
                max_bytes,
                min_position,
                stale,
            })
        }
        Request::FollowRetained(FollowRetainedRequest {
            stream_id,
            from,
            filter,
            credit_bytes,
        }) => {
            tags.set(tag::SKIP_EXPIRED, true);
            Request::Follow(FollowRequest { stream_id, from, filter, credit_bytes })
        }
        Request::FollowWith(follow) => {
            tags.set_unless_default(tag::SKIP_EXPIRED, follow.skip_expired);
            tags.set_unless_default(tag::REMOVAL_NOTICES, follow.removal_notices);
            tags.set_unless_default(tag::PARTITION_COUNT, follow.partition_count);
            tags.set_unless_default(tag::PARTITIONS, follow.partitions);
            let FollowWithRequest { stream_id, from, filter, credit_bytes, .. } = follow;
            Request::Follow(FollowRequest { stream_id, from, filter, credit_bytes })
        }
        Request::ClaimWith(claim) => {
            tags.set_unless_default(tag::REMOVAL_NOTICES, claim.removal_notices);
            let ClaimWithRequest { name, owner, from_position, filter, .. } = claim;
            Request::ClaimReader(ClaimReaderRequest { name, owner, from_position, filter })
        }
        Request::CommitChecked(commit) => {
            tags.set_unless_default(tag::SEEN_POSITION, commit.seen_position);
            tags.set_unless_default(tag::SEEN_TIMESTAMP_NS, commit.seen_timestamp_ns);
            let CommitCheckedRequest { name, owner, place, release, .. } = commit;
            Request::CommitReader(CommitReaderRequest { name, owner, place, release })
        }
        Request::SetDeletingPolicy(request) => {
            tags.set(tag::DELETE_EMPTY, true);
            Request::SetPolicy(SetPolicyRequest::decode(&request.policy)?)
        }
        Request::CopyLog(CopyLogRequest { from_index, max_bytes, wait_ms }) => {
            tags.set(tag::PROTECTS_COPY, true);
            Request::ReadLog(ReadLogRequest { from_index, max_bytes, wait_ms })
        }
        other => other,
    })
}

/// A request in the form that a server without tagged fields expects.
#[derive(Debug)]
pub struct UntaggedRequest<'a> {
    /// The body, which may be that of a twin.
    pub body: Cow<'a, Request>,
    /// The payload.
    pub payload: Bytes,
    /// A required field for which the form has no place. Such a server must not get the request.
    pub unsupported: Option<&'static str>,
}

/// The inverse of [`upgrade_request`], for a server of this version. The server may still be too
/// old for the resulting operation.
pub fn downgrade_request<'a>(
    version: u16,
    request: &'a Request,
    tags: &Tags,
    payload: &Bytes,
) -> UntaggedRequest<'a> {
    let (mut body, mut payload, tags) =
        (Cow::Borrowed(request), payload.clone(), &mut tags.clone());
    if !tags.as_bytes().is_empty() {
        body = Cow::Owned(downgrade_body(request.clone(), tags));
        let mut optional = Vec::new();
        match &*body {
            Request::CopyLog(_) => {
                put_positional(tags.get(tag::ACCEPTS_PACKED_RUNS), &mut optional)
            }
            Request::Erase(_) | Request::Expire(_) => {
                let position = tags.get(tag::START_POSITION);
                put_positional(position, &mut optional);
                put_positional(position.and(tags.get(tag::CALL_TOKEN)), &mut optional);
            }
            _ => {}
        }
        if !optional.is_empty() {
            payload = optional.into();
        }
    }
    // An even older server would reject this payload, and does the same work without it.
    if version < CLOCK_PROTOCOL_VERSION.into() && body.operation().has_optional_payload() {
        payload.clear();
    }
    UntaggedRequest { body, payload, unsupported: tags.first_required() }
}

/// Moves required fields from the tags into the body.
fn downgrade_body(request: Request, tags: &mut Tags) -> Request {
    match request {
        Request::Read(read) if tags.take(tag::FROM_DISK) == Some(true) => {
            let ReadRequest { stream_id, from_offset, max_events, max_bytes, min_position, stale } =
                read;
            Request::ReadStored(ReadStoredRequest {
                stream_id,
                from_offset,
                max_events,
                max_bytes,
                min_position,
                stale,
            })
        }
        Request::Follow(FollowRequest { stream_id, from, filter, credit_bytes }) => {
            let skip_expired = tags.take(tag::SKIP_EXPIRED).unwrap_or_default();
            let removal_notices = tags.take(tag::REMOVAL_NOTICES).unwrap_or_default();
            let partition_count = tags.take(tag::PARTITION_COUNT).unwrap_or_default();
            let partitions = tags.take(tag::PARTITIONS).unwrap_or_default();
            if removal_notices || partition_count != 0 || !partitions.is_empty() {
                Request::FollowWith(FollowWithRequest {
                    stream_id,
                    from,
                    filter,
                    credit_bytes,
                    skip_expired,
                    removal_notices,
                    partition_count,
                    partitions,
                })
            } else if skip_expired {
                Request::FollowRetained(FollowRetainedRequest {
                    stream_id,
                    from,
                    filter,
                    credit_bytes,
                })
            } else {
                Request::Follow(FollowRequest { stream_id, from, filter, credit_bytes })
            }
        }
        Request::ClaimReader(claim) if tags.take(tag::REMOVAL_NOTICES) == Some(true) => {
            let ClaimReaderRequest { name, owner, from_position, filter } = claim;
            Request::ClaimWith(ClaimWithRequest {
                name,
                owner,
                from_position,
                filter,
                removal_notices: true,
            })
        }
        Request::CommitReader(CommitReaderRequest { name, owner, place, release })
            if tags.first_required().is_some() =>
        {
            let seen_position = tags.take(tag::SEEN_POSITION).unwrap_or_default();
            let seen_timestamp_ns = tags.take(tag::SEEN_TIMESTAMP_NS).unwrap_or_default();
            Request::CommitChecked(CommitCheckedRequest {
                name,
                owner,
                place,
                release,
                seen_position,
                seen_timestamp_ns,
            })
        }
        Request::SetPolicy(request) if tags.take(tag::DELETE_EMPTY) == Some(true) => {
            let mut policy = Vec::new();
            request.encode(&mut policy);
            Request::SetDeletingPolicy(SetDeletingPolicyRequest { policy })
        }
        Request::ReadLog(read) if tags.take(tag::PROTECTS_COPY) == Some(true) => {
            let ReadLogRequest { from_index, max_bytes, wait_ms } = read;
            Request::CopyLog(CopyLogRequest { from_index, max_bytes, wait_ms })
        }
        Request::AppendIf(mut append) if !append.is_transaction => {
            let position = tags.take(tag::READ_POSITION);
            append.unchanged.extend(position.map(|offset| StreamOffset { stream_id: 0, offset }));
            Request::AppendIf(append)
        }
        other => other,
    }
}

/// Appends the response to a request that a peer of this version sent as the operation `sent`.
pub fn encode_response(
    version: u16,
    sent: Operation,
    response: &Tagged<Response>,
    out: &mut Vec<u8>,
) {
    if version > LAST_UNTAGGED_VERSION && !sent.is_twin() {
        return response.encode(out);
    }
    match sent {
        Operation::SetDeletingPolicy => put_nested(out, |out| response.body.encode(out)),
        _ => response.body.encode(out),
    }
    put_trailer(sent, &response.tags, out);
}

/// Reads the response of a peer of this version to the operation `sent`, as that of its base.
pub fn decode_response(
    version: u16,
    sent: Operation,
    body: &[u8],
) -> Result<Tagged<Response>, DecodeError> {
    if version > LAST_UNTAGGED_VERSION && !sent.is_twin() {
        return Tagged::<Response>::decode(sent, body);
    }
    let reader = &mut Reader::new(body);
    if sent == Operation::SetDeletingPolicy {
        *reader = Reader::new(reader.take_bytes()?);
    }
    let (body, mut tags) = (Response::read(sent.base(), reader)?, Tags::default());
    match sent {
        Operation::Verify => take_positional(reader, tag::SKIPPED_MEMBERS, &mut tags)?,
        Operation::AppendIf => take_positional(reader, tag::REPEATED, &mut tags)?,
        Operation::Expire => take_positional(reader, tag::DELETED_STREAMS, &mut tags)?,
        Operation::CopyLog => {
            tags.set(tag::IS_ENCRYPTED, reader.required("is_encrypted")?);
            tags.set(tag::LAST_REMOVAL, reader.required("last_removal")?);
            tags.set(tag::COMPACTED_THROUGH, reader.required("compacted_through")?);
        }
        _ => {}
    }
    Ok(Tagged { body, tags })
}

/// The response and its trailer, as the released Rust APIs return them for the operation `sent`.
pub fn downgrade_response(
    sent: Operation,
    response: Tagged<Response>,
) -> Result<(Response, Bytes), DecodeError> {
    let mut bytes = Vec::new();
    if sent.is_twin() {
        encode_response(LAST_UNTAGGED_VERSION, sent, &response, &mut bytes);
        return Ok((Response::decode(sent, &bytes)?, Bytes::new()));
    }
    put_trailer(sent, &response.tags, &mut bytes);
    Ok((response.body, bytes.into()))
}

/// Appends what follows the fields of the base operation's response.
pub(crate) fn put_trailer(sent: Operation, tags: &Tags, out: &mut Vec<u8>) {
    match sent {
        Operation::Verify => put_positional(tags.get(tag::SKIPPED_MEMBERS), out),
        Operation::AppendIf => put_positional(tags.get(tag::REPEATED), out),
        Operation::Expire => put_positional(tags.get(tag::DELETED_STREAMS), out),
        Operation::CopyLog => {
            tags.or_default(tag::IS_ENCRYPTED).put(out);
            tags.or_default(tag::LAST_REMOVAL).put(out);
            tags.or_default(tag::COMPACTED_THROUGH).put(out);
        }
        _ => {}
    }
}

fn put_positional<T: Field>(value: Option<T>, out: &mut Vec<u8>) {
    if let Some(value) = value {
        value.put(out);
    }
}

/// Takes a value that may be missing at the end of the bytes.
fn take_positional<T: Field>(
    reader: &mut Reader<'_>,
    tag: Tag<T>,
    tags: &mut Tags,
) -> Result<(), DecodeError> {
    if !reader.is_empty() {
        tags.set(tag, T::take(reader)?);
    }
    Ok(())
}
