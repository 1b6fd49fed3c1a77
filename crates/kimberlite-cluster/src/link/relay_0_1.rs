//! Reads the requests that members of release 0.1.1 relay during a rolling upgrade. Delete this
//! module in the release after 0.2, and call `relay::take_request` directly.
//!
//! Those members send every tagged field, and also repeat some of them in the forms of protocol 4.
//! Dropping the repetitions therefore gives the client's request. The response needs no conversion.

use bytes::Bytes;
use kimberlite_wire::codec::Reader;
use kimberlite_wire::{Error, Operation, Request, Tagged, Tags, tag};

/// Precedes the operation if a required field is not repeated.
const NEEDS_TAGS: u16 = 0;
/// `commit_reader`, followed by `seen_position` and `seen_timestamp_ns`.
const COMMIT_CHECKED: u16 = 46;
/// `claim_reader`, followed by `removal_notices`.
const CLAIM_WITH: u16 = 48;
/// `set_policy` with `delete_empty`, as a byte string.
const SET_DELETING_POLICY: u16 = 81;

type RequestAndPayload = (Tagged<Request>, Bytes);

/// Takes a request in either form. `take_current` takes one whose operation is in the contract.
pub(super) fn take_request(
    reader: &mut Reader<'_>,
    take_current: fn(&mut Reader<'_>) -> Result<RequestAndPayload, Error>,
) -> Result<RequestAndPayload, Error> {
    if next_number(reader)? == NEEDS_TAGS {
        reader.required::<u16>("marker")?;
    }
    let (mut request, mut payload) = match next_number(reader)? {
        COMMIT_CHECKED => take_twin(reader, Operation::CommitReader, 16)?,
        CLAIM_WITH => take_twin(reader, Operation::ClaimReader, 1)?,
        SET_DELETING_POLICY => take_twin(reader, Operation::SetPolicy, 0)?,
        _ => take_current(reader)?,
    };
    match &mut request.body {
        // The payload repeats `start_position` and `call_token`.
        Request::Erase(_) | Request::Expire(_) => payload.clear(),
        // A last condition on stream 0 repeats `read_position`.
        Request::AppendIf(append) if !append.is_transaction => {
            let position = request.tags.get(tag::READ_POSITION);
            append.unchanged.pop_if(|last| last.stream_id == 0 && Some(last.offset) == position);
        }
        _ => {}
    }
    Ok((request, payload))
}

fn next_number(reader: &Reader<'_>) -> Result<u16, Error> {
    Ok(reader.clone().required("operation")?)
}

/// Takes a request that has its own number for `operation`, and `repeated_bytes` after its fields.
fn take_twin(
    reader: &mut Reader<'_>,
    operation: Operation,
    repeated_bytes: usize,
) -> Result<RequestAndPayload, Error> {
    let number: u16 = reader.required("operation")?;
    let fields = &mut Reader::new(reader.take_bytes()?);
    let body = match number {
        SET_DELETING_POLICY => Request::decode(operation, fields.take_bytes()?)?,
        _ => Request::read(operation, fields)?,
    };
    fields.take(repeated_bytes)?;
    let tags = Tags::decode(fields.take_bytes()?)?;
    Ok((Tagged { body, tags }, Bytes::copy_from_slice(reader.take_bytes()?)))
}
