//! The messages by which a member relays a client's write to the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes, put_nested};
use kimberlite_wire::{Actor, Error, ErrorReason, Operation, Request, Role, Tagged, Tags};

use super::relay_0_1;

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
    /// The token's fingerprint and the client's address.
    pub source: [String; 2],
    pub timeout: Duration,
    /// The request. The leader must check that it knows the required fields.
    pub request: Tagged<Request>,
    pub payload: Bytes,
}

/// Takes the place of the role, and precedes the grants and the actual role.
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
    write.request.body.operation().number().put(out);
    put_nested(out, |out| {
        write.request.body.encode(out);
        put_bytes(out, write.request.tags.as_bytes());
    });
    put_bytes(out, &write.payload);
    write.requires_actor.put(out);
    write.actor.as_deref().unwrap_or(&Actor::default()).put(out);
    write.allows_removal.put(out);
    write.source.iter().for_each(|text| text.put(out));
}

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
    let role = Role::from_number(role).ok_or_else(unknown_write)?;
    let is_admin_of_all = reader.required("is_admin_of_all")?;
    let timeout = Duration::from_millis(reader.required("timeout_ms")?);
    let (request, payload) = relay_0_1::take_request(reader, take_request)?;
    Ok(RelayedWrite {
        principal,
        tenant_id,
        grants,
        role,
        is_admin_of_all,
        timeout,
        request,
        payload,
        requires_actor: reader.required("requires_actor")?,
        // Release 0.1.1 omits the remaining fields if they are empty.
        actor: Some(reader.field::<Actor>("actor")?).filter(|a| !a.user.is_empty()).map(Arc::new),
        allows_removal: reader.field("allows_removal")?,
        source: [reader.field("fingerprint")?, reader.field("peer")?],
    })
}

/// Takes a client's request and its payload.
fn take_request(reader: &mut Reader<'_>) -> Result<(Tagged<Request>, Bytes), Error> {
    let operation =
        Operation::from_number(reader.required("operation")?).ok_or_else(unknown_write)?;
    let fields = &mut Reader::new(reader.take_bytes()?);
    let body = Request::read(operation, fields)?;
    let tags = Tags::decode(fields.take_bytes()?)?;
    Ok((Tagged { body, tags }, Bytes::copy_from_slice(reader.take_bytes()?)))
}

/// The leader's encoded response for the client, or its error.
pub(crate) struct RelayReply(pub Result<Vec<u8>, Error>);

const FAILED: u8 = 1;
const SUCCEEDED: u8 = 2;

impl Field for RelayReply {
    fn put(&self, out: &mut Vec<u8>) {
        match &self.0 {
            Ok(body) => {
                out.push(SUCCEEDED);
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
            SUCCEEDED => Ok(rest.to_vec()),
            FAILED => Err(Error::decode(rest)?),
            _ => return Err(DecodeError::new("is of an unknown kind")),
        }))
    }
}
