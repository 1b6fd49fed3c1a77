//! The messages by which a member relays a client's write to the leader.
//!
//! Links negotiate no version, so every request has the form of protocol 4. Its tagged fields
//! follow, where an older leader ignores them, and their presence asks for a tagged response.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes, put_nested};
use kimberlite_wire::older_peers::{self, LAST_UNTAGGED_VERSION};
use kimberlite_wire::{
    Actor, Error, ErrorReason, Operation, PROTOCOL_VERSION, Request, Response, Role, Tagged, Tags,
};

/// A client's write, for whose caller the member that passes it on vouches.
#[derive(Debug)]
pub(crate) struct RelayedWrite {
    pub principal: String,
    pub tenant_id: u64,
    pub role: Role,
    pub is_admin_of_all: bool,
    pub requires_actor: bool,
    pub allows_removal: bool,
    pub grants: Option<Vec<String>>,
    pub actor: Option<Arc<Actor>>,
    /// The token's fingerprint and the client's address; empty from an older member.
    pub source: [String; 2],
    pub timeout: Duration,
    pub request: RelayedRequest,
}

/// Takes the place of the role, and precedes the grants and the actual role. An older leader
/// rejects an unknown role, whereas it would ignore a trailing field and grant too much.
const HAS_GRANTS: u8 = u8::MAX;

pub(super) fn put_relayed(write: &RelayedWrite, out: &mut Vec<u8>) {
    write.principal.put(out);
    write.tenant_id.put(out);
    if let Some(grants) = &write.grants {
        HAS_GRANTS.put(out);
        grants.put(out);
    }
    write.role.number().put(out);
    write.is_admin_of_all.put(out);
    (write.timeout.as_millis() as u64).put(out);
    write.request.put(out);
    write.requires_actor.put(out);
    let has_source = write.source.iter().any(|text| !text.is_empty());
    if write.actor.is_some() || write.allows_removal || has_source {
        write.actor.as_deref().unwrap_or(&Actor::default()).put(out);
        write.allows_removal.put(out);
    }
    write.source.iter().filter(|_| has_source).for_each(|text| text.put(out));
}

/// Released members compare their leader's error with this text, so it must not change.
fn unknown_write() -> Error {
    Error::protocol("a relayed write has an unknown role or operation")
        .with_reason(ErrorReason::UnknownRelayedWrite)
}

pub(super) fn take_relayed(reader: &mut Reader<'_>) -> Result<RelayedWrite, Error> {
    let (principal, tenant_id) = (reader.required("principal")?, reader.required("tenant_id")?);
    let (grants, role) = match reader.required::<u8>("role")? {
        HAS_GRANTS => (Some(reader.required("grants")?), reader.required("role")?),
        role => (None, role),
    };
    Ok(RelayedWrite {
        principal,
        tenant_id,
        grants,
        role: Role::from_number(role).ok_or_else(unknown_write)?,
        is_admin_of_all: reader.required("is_admin_of_all")?,
        timeout: Duration::from_millis(reader.required("timeout_ms")?),
        request: RelayedRequest::take(reader)?,
        requires_actor: reader.required("requires_actor")?,
        actor: Some(reader.field::<Actor>("actor")?).filter(|a| !a.user.is_empty()).map(Arc::new),
        allows_removal: reader.field("allows_removal")?,
        source: [reader.field("fingerprint")?, reader.field("peer")?],
    })
}

/// Precedes the operation if the request is wrong without its tags. No operation has this number,
/// so an older leader rejects the write.
const NEEDS_TAGS: u16 = 0;

/// A client's request between two members.
#[derive(Debug)]
pub(crate) struct RelayedRequest {
    /// The request in the form of protocol 4, which may be a twin.
    pub body: Request,
    pub payload: Bytes,
    /// All tagged fields, including those that the body repeats. `None` from an older member.
    pub tags: Option<Tags>,
    needs_tags: bool,
}

impl RelayedRequest {
    pub(crate) fn new(request: Tagged<Request>, payload: &Bytes) -> RelayedRequest {
        let Tagged { body, tags } = request;
        let untagged = older_peers::downgrade_request(LAST_UNTAGGED_VERSION, &body, &tags, payload);
        let (payload, needs_tags) = (untagged.payload, untagged.unsupported.is_some());
        RelayedRequest { body: untagged.body.into_owned(), payload, tags: Some(tags), needs_tags }
    }

    /// The client's request and payload. VERSION_MISMATCH if it requires an unknown field.
    pub(crate) fn upgrade(self) -> Result<(Tagged<Request>, Bytes), Error> {
        let RelayedRequest { body, mut payload, tags, .. } = self;
        let request = Tagged { body, tags: tags.unwrap_or_default() }.checked()?;
        Ok((older_peers::upgrade_request(request, &mut payload)?, payload))
    }

    fn put(&self, out: &mut Vec<u8>) {
        if self.needs_tags {
            NEEDS_TAGS.put(out);
        }
        self.body.operation().number().put(out);
        put_nested(out, |out| {
            self.body.encode(out);
            self.tags.iter().for_each(|tags| put_bytes(out, tags.as_bytes()));
        });
        put_bytes(out, &self.payload);
    }

    fn take(reader: &mut Reader<'_>) -> Result<RelayedRequest, Error> {
        let (needs_tags, number) = match reader.required("operation")? {
            NEEDS_TAGS => (true, reader.required("operation")?),
            number => (false, number),
        };
        let operation = Operation::from_number(number).ok_or_else(unknown_write)?;
        let fields = &mut Reader::new(reader.take_bytes()?);
        let body = Request::read(operation, fields)?;
        let tags = if fields.is_empty() { None } else { Some(Tags::decode(fields.take_bytes()?)?) };
        let payload = Bytes::copy_from_slice(reader.take_bytes()?);
        Ok(RelayedRequest { body, payload, tags, needs_tags })
    }
}

/// The encoded response for the client.
pub(crate) struct RelayedResponse {
    is_tagged: bool,
    body: Vec<u8>,
}

impl RelayedResponse {
    /// The response to a request that was relayed as the operation `sent`.
    pub(crate) fn new(
        response: &Tagged<Response>,
        sent: Operation,
        is_tagged: bool,
    ) -> RelayedResponse {
        let ((version, operation), mut body) = (form(sent, is_tagged), Vec::new());
        older_peers::encode_response(version, operation, response, &mut body);
        RelayedResponse { is_tagged, body }
    }

    pub(crate) fn decode(&self, sent: Operation) -> Result<Tagged<Response>, DecodeError> {
        let (version, operation) = form(sent, self.is_tagged);
        older_peers::decode_response(version, operation, &self.body)
    }
}

/// The protocol version and the operation of a response's body.
fn form(sent: Operation, is_tagged: bool) -> (u16, Operation) {
    if is_tagged { (PROTOCOL_VERSION, sent.base()) } else { (LAST_UNTAGGED_VERSION, sent) }
}

/// The leader's response or error for the client.
pub(crate) struct RelayReply(pub Result<RelayedResponse, Error>);

const UNTAGGED: u8 = 0;
const FAILED: u8 = 1;
const TAGGED: u8 = 2;

impl Field for RelayReply {
    fn put(&self, out: &mut Vec<u8>) {
        match &self.0 {
            Ok(RelayedResponse { is_tagged, body }) => {
                out.push(if *is_tagged { TAGGED } else { UNTAGGED });
                out.extend_from_slice(body);
            }
            Err(error) => {
                out.push(FAILED);
                error.encode(out);
            }
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<RelayReply, DecodeError> {
        let (kind, rest) = (u8::take(reader)?, reader.take(reader.len())?);
        Ok(RelayReply(match kind {
            UNTAGGED | TAGGED => {
                Ok(RelayedResponse { is_tagged: kind == TAGGED, body: rest.to_vec() })
            }
            FAILED => Err(Error::decode(rest)?),
            _ => return Err(DecodeError::new("is of an unknown kind")),
        }))
    }
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::{ErrorCode, SetPolicyRequest, SetPolicyResponse, Tag, tag};

    use super::*;

    fn policy() -> Tagged<Request> {
        Tagged::from(Request::SetPolicy(SetPolicyRequest::default())).with(tag::DELETE_EMPTY, true)
    }

    fn encoded(request: Tagged<Request>) -> Vec<u8> {
        let mut bytes = Vec::new();
        RelayedRequest::new(request, &Bytes::new()).put(&mut bytes);
        bytes
    }

    fn at_leader(bytes: &[u8]) -> Result<Tagged<Request>, Error> {
        Ok(RelayedRequest::take(&mut Reader::new(bytes))?.upgrade()?.0)
    }

    /// Decodes a request as the releases with protocol 4 do.
    fn at_older_leader(bytes: &[u8]) -> Option<Request> {
        let reader = &mut Reader::new(bytes);
        let operation = Operation::from_number(reader.required("operation").unwrap())?;
        Some(Request::decode(operation, reader.take_bytes().unwrap()).unwrap())
    }

    /// A leader gets all tagged fields, and an older one gets the twin.
    #[test]
    fn every_leader_gets_the_fields_that_it_knows() {
        let request = policy().with(Tag::new(30_000, false), 1u8);
        let bytes = encoded(request.clone());
        assert_eq!(at_leader(&bytes), Ok(request));
        let older = at_older_leader(&bytes).unwrap();
        assert_eq!(older.operation(), Operation::SetDeletingPolicy);
        assert_eq!(older_peers::upgrade_request(older.into(), &mut Bytes::new()), Ok(policy()));
    }

    /// No leader executes a write without a required field that only the relaying member knows.
    #[test]
    fn leaders_reject_unknown_required_fields() {
        let bytes = encoded(policy().with(Tag::new(30_000, true), 1u8));
        assert_eq!(at_leader(&bytes).unwrap_err().code, ErrorCode::VersionMismatch);
        assert_eq!(at_older_leader(&bytes), None);
    }

    /// A response keeps its tagged fields, unless the relaying member is too old for them.
    #[test]
    fn responses_have_the_form_that_the_member_knows() {
        let plain = Tagged::from(Response::SetPolicy(SetPolicyResponse::default()));
        let response = plain.clone().with(Tag::new(30_000, false), 1u8);
        for (is_tagged, expected) in [(true, &response), (false, &plain)] {
            let (sent, mut bytes) = (Operation::SetDeletingPolicy, Vec::new());
            RelayReply(Ok(RelayedResponse::new(&response, sent, is_tagged))).put(&mut bytes);
            assert_eq!(bytes[0], if is_tagged { TAGGED } else { UNTAGGED });
            let reply = RelayReply::take(&mut Reader::new(&bytes)).unwrap().0.unwrap();
            assert_eq!(reply.decode(sent).as_ref(), Ok(expected));
        }
    }
}
