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

#[cfg(test)]
mod tests {
    use kimberlite_wire::*;

    use super::*;
    use crate::link::relay::take_relayed;

    /// Writes that a follower of commit 0767c815 sent to its leader: a name and the bytes.
    const RECORDED: &str = include_str!("../../../../test-fixtures/relayed-by-0.1.1.txt");

    fn relayed(name: &str) -> RequestAndPayload {
        let hex = RECORDED.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes = Vec::from_iter((0..hex.len()).step_by(2).map(byte));
        let write = take_relayed(&mut Reader::new(&bytes)).unwrap();
        assert_eq!((write.allows_removal, &write.source[1][..]), (true, "127.0.0.1"));
        (write.request, write.payload)
    }

    /// The leader gets each request exactly as the client sent it to the follower.
    #[test]
    fn recorded_writes_become_the_clients_requests() {
        let name = || "n1".to_string();
        let claim = ClaimReaderRequest { name: name(), owner: 1, ..Default::default() };
        let claim = Tagged::from(Request::ClaimReader(claim)).with(tag::REMOVAL_NOTICES, true);
        assert_eq!(relayed("claim"), (claim, Bytes::new()));

        let place = Place { position: 30, stream_id: 2, offset: 1 };
        let commit = CommitReaderRequest { name: name(), owner: 1, place, release: false };
        let commit = Tagged::from(Request::CommitReader(commit))
            .with(tag::SEEN_POSITION, 30)
            .with(tag::SEEN_TIMESTAMP_NS, 0x18f8_18c2_4c10_d565);
        assert_eq!(relayed("commit"), (commit, Bytes::new()));

        let policy = SetPolicyRequest {
            prefix: name(),
            expire_after_ms: 1,
            whole_stream: true,
            ..Default::default()
        };
        let policy = Tagged::from(Request::SetPolicy(policy)).with(tag::DELETE_EMPTY, true);
        assert_eq!(relayed("policy"), (policy, Bytes::new()));

        let started = |request| Tagged::from(request).with(tag::START_POSITION, 30);
        let erase = EraseRequest {
            reference: name(),
            stream_id: 2,
            offsets: vec![0],
            ..Default::default()
        };
        let erase = started(Request::Erase(erase)).with(tag::CALL_TOKEN, 8);
        assert_eq!(relayed("erase"), (erase, Bytes::new()));

        let erase = EraseRequest { reference: "n1s".into(), dry_run: true, ..Default::default() };
        let erase = started(Request::Erase(erase)).with(tag::SUBJECTS, vec!["p".into()]);
        assert_eq!(relayed("needs_tags"), (erase, Bytes::new()));

        let expire = started(Request::Expire(Default::default())).with(tag::CALL_TOKEN, 9);
        assert_eq!(relayed("expire"), (expire, Bytes::new()));

        let events = EventBatch::from_events(["x"]).unwrap();
        let append = AppendIfRequest {
            appends: vec![StreamAppend { stream_id: 2, expected_offset: u64::MAX, count: 1 }],
            count: 1,
            payload_crc: events.crc(),
            ..Default::default()
        };
        let append = Tagged::from(Request::AppendIf(append)).with(tag::READ_POSITION, 30);
        assert_eq!(relayed("append_if"), (append, events.payload().clone()));
    }
}
