//! Checks the body of a response. One that contradicts its request or itself is a PROTOCOL error,
//! never a result.

use crate::constant::{ANY_OFFSET, NO_OFFSET};
use crate::error::Error;
use crate::generated_contract::DataClass;
use crate::generated_messages::{
    AppendRequest, AppendResponse, ListStreamsRequest, ListStreamsResponse, Request, Response,
    StreamAppend, StreamInfo, StreamInfoRequest, VerifyResponse,
};

/// Checks the body of a response against its request. `is_repeat` means that an append repeats an
/// earlier one by its key. The result then does not depend on the offset that the repeat expects.
pub(super) fn check(request: &Request, response: &Response, is_repeat: bool) -> Result<(), Error> {
    match (request, response) {
        (Request::CreateStream(_), Response::CreateStream(body)) => {
            not_zero("create_stream", "stream_id", body.stream_id)
        }
        (Request::OpenProducer(_), Response::OpenProducer(body)) => {
            not_zero("open_producer", "producer_id", body.producer_id)
        }
        (Request::Append(request), Response::Append(body)) => {
            check_append(request, body, is_repeat)
        }
        (Request::Read(request), Response::Read(body)) => {
            check_end("read", request.from_offset, body.next_offset)
        }
        (Request::Subscribe(request), Response::Subscribe(body)) => {
            check_end("subscribe", request.from_offset, body.next_offset)
        }
        (Request::Transact(request), Response::Transact(body)) => {
            check_offsets("transact", &request.appends, &body.first_offsets, is_repeat)
        }
        (Request::AppendIf(request), Response::AppendIf(body)) => {
            let is_repeat = is_repeat || request.idempotent;
            check_offsets("append_if", &request.appends, &body.first_offsets, is_repeat)
        }
        (Request::LoadHistories(request), Response::LoadHistories(body)) => {
            check_part_count("load_histories", request.parts.len(), body.parts.len())
        }
        (Request::CommitCommand(request), Response::CommitCommand(body)) => {
            let expected = if body.repeated { 0 } else { request.parts.len() };
            check_part_count("commit_command", expected, body.versions.len())
        }
        (Request::ReadFiltered(request), Response::ReadFiltered(body)) => {
            check_end("read_filtered", request.from_offset, body.next_offset)
        }
        (Request::ReadLedger(request), Response::ReadLedger(body)) => {
            check_end("read_ledger", request.from_offset, body.next_offset)
        }
        (Request::Verify(_), Response::Verify(body)) => check_verification(body),
        (Request::ListStreams(request), Response::ListStreams(body)) => check_list(request, body),
        (Request::StreamInfo(request), Response::StreamInfo(body)) => {
            check_stream_info(request, &body.stream)
        }
        (Request::ListTenants(_), Response::ListTenants(body)) => {
            if body.tenant_ids.is_sorted_by(|one, next| one < next) {
                return Ok(());
            }
            Err(invalid("list_tenants", "tenant_ids are not sorted"))
        }
        _ => Ok(()),
    }
}

/// PROTOCOL.
fn invalid(operation: &str, what: impl std::fmt::Display) -> Error {
    Error::protocol(format!("the response to {operation} is invalid: {what}"))
}

fn not_zero(operation: &str, field: &str, number: u64) -> Result<(), Error> {
    if number == 0 { Err(invalid(operation, format!("{field} is 0"))) } else { Ok(()) }
}

fn check_append(
    request: &AppendRequest,
    body: &AppendResponse,
    is_repeat: bool,
) -> Result<(), Error> {
    let (first, count) = (body.first_offset, body.count);
    if count != request.count {
        let what = format!("count is {count}, but {} events were sent", request.count);
        return Err(invalid("append", what));
    }
    // The largest number is not an offset: it stands for any offset, or for none.
    if first.checked_add(u64::from(count)).is_none_or(|next| next == ANY_OFFSET) {
        return Err(invalid("append", format!("first_offset is {first} with {count} events")));
    }
    let expected = request.expected_offset;
    if expected != ANY_OFFSET && first != expected && !is_repeat {
        let what = format!("first_offset is {first}, but {expected} was expected");
        return Err(invalid("append", what));
    }
    Ok(())
}

fn check_offsets(
    operation: &str,
    appends: &[StreamAppend],
    first_offsets: &[u64],
    is_repeat: bool,
) -> Result<(), Error> {
    let mut offsets = appends.iter().zip(first_offsets);
    let fits = first_offsets.len() == appends.len()
        && offsets.all(|(append, first)| {
            (is_repeat || [ANY_OFFSET, *first].contains(&append.expected_offset))
                && *first < ANY_OFFSET - u64::from(append.count)
        });
    if fits { Ok(()) } else { Err(invalid(operation, "first_offsets do not match the appends")) }
}

fn check_part_count(operation: &str, expected: usize, found: usize) -> Result<(), Error> {
    if found == expected {
        return Ok(());
    }
    Err(invalid(operation, format!("it has {found} parts instead of {expected}")))
}

/// A response must not end before its request begins.
fn check_end(operation: &str, from_offset: u64, next_offset: u64) -> Result<(), Error> {
    if next_offset >= from_offset && next_offset != NO_OFFSET {
        return Ok(());
    }
    let what = format!("next_offset is {next_offset}, but from_offset is {from_offset}");
    Err(invalid(operation, what))
}

fn check_verification(body: &VerifyResponse) -> Result<(), Error> {
    let bad = body.first_bad_offset;
    let is_consistent =
        if body.valid { bad == NO_OFFSET } else { bad != NO_OFFSET && body.count <= bad };
    if is_consistent && body.count != NO_OFFSET {
        return Ok(());
    }
    let (valid, count) = (body.valid, body.count);
    Err(invalid("verify", format!("valid is {valid}, count {count} and first_bad_offset {bad}")))
}

fn check_list(request: &ListStreamsRequest, body: &ListStreamsResponse) -> Result<(), Error> {
    let mut last_id = request.after_stream_id;
    for stream in &body.streams {
        check_stream("list_streams", stream)?;
        if stream.stream_id <= last_id {
            let what = format!("stream {} comes after {last_id}", stream.stream_id);
            return Err(invalid("list_streams", what));
        }
        last_id = stream.stream_id;
    }
    if body.more && body.streams.is_empty() {
        return Err(invalid("list_streams", "it announces more streams, but contains none"));
    }
    Ok(())
}

/// A server of 0.1.1 returns a stream whose name differs in case instead of rejecting the lookup.
pub(super) fn check_name(request: &Request, response: &Response) -> Result<(), Error> {
    match (request, response) {
        (Request::StreamInfo(request), Response::StreamInfo(body)) if request.stream_id == 0 => {
            crate::spelling::check_spelling(&request.name, &body.stream.name)
        }
        _ => Ok(()),
    }
}

fn check_stream_info(request: &StreamInfoRequest, stream: &StreamInfo) -> Result<(), Error> {
    check_stream("stream_info", stream)?;
    if request.stream_id != 0 && stream.stream_id != request.stream_id {
        let what = format!("it is for stream {}, not {}", stream.stream_id, request.stream_id);
        return Err(invalid("stream_info", what));
    }
    if request.stream_id == 0 && !stream.name.eq_ignore_ascii_case(&request.name) {
        let what = format!("it is for {:?}, not {:?}", stream.name, request.name);
        return Err(invalid("stream_info", what));
    }
    Ok(())
}

/// Checks that such a stream can exist.
fn check_stream(operation: &str, stream: &StreamInfo) -> Result<(), Error> {
    not_zero(operation, "stream_id", stream.stream_id)?;
    let id = stream.stream_id;
    if DataClass::from_number(stream.data_class).is_none() {
        let what = format!("the data class of stream {id} is {}", stream.data_class);
        return Err(invalid(operation, what));
    }
    // There is no upper bound, because a newer server may allow longer names.
    if stream.name.is_empty() {
        return Err(invalid(operation, format!("stream {id} has no name")));
    }
    if stream.next_offset == NO_OFFSET {
        return Err(invalid(operation, format!("next_offset of stream {id} is 2^64 - 1")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated_contract::*;
    use crate::generated_messages::*;

    fn stream(stream_id: u64) -> StreamInfo {
        StreamInfo { stream_id, name: "visits".into(), ..Default::default() }
    }

    fn why(request: &Request, response: &Response) -> String {
        let error = check(request, response, false).expect_err("it is invalid");
        assert_eq!(error.code, ErrorCode::Protocol);
        error.detail
    }

    /// An append is acknowledged for as many events as were sent, at an offset that exists and was
    /// expected. That of a repeat by key may be an earlier one.
    #[test]
    fn appends() {
        let request = |expected_offset| {
            Request::Append(AppendRequest { count: 2, expected_offset, ..Default::default() })
        };
        let body = |first_offset, count| {
            Response::Append(AppendResponse { first_offset, count, ..Default::default() })
        };
        assert_eq!(check(&request(ANY_OFFSET), &body(7, 2), false), Ok(()));
        assert_eq!(check(&request(7), &body(7, 2), false), Ok(()));
        assert!(why(&request(ANY_OFFSET), &body(0, 99)).contains("count is 99, but 2"));
        assert!(why(&request(ANY_OFFSET), &body(u64::MAX - 1, 2)).contains("first_offset is"));
        assert!(why(&request(ANY_OFFSET), &body(u64::MAX - 2, 2)).contains("first_offset is"));
        assert!(why(&request(7), &body(8, 2)).contains("8, but 7 was expected"));
        assert_eq!(check(&request(7), &body(3, 2), true), Ok(()));
    }

    /// A read or a subscription never ends before it begins.
    #[test]
    fn reads() {
        let read = Request::Read(ReadRequest { from_offset: 5, ..Default::default() });
        let end = |next_offset| Response::Read(ReadResponse { next_offset, position: 1 });
        assert_eq!(check(&read, &end(5), false), Ok(()));
        assert!(why(&read, &end(4)).contains("next_offset is 4, but from_offset is 5"));
        let subscribe =
            Request::Subscribe(SubscribeRequest { from_offset: 5, ..Default::default() });
        let end = Response::Subscribe(SubscribeResponse { next_offset: 4, position: 1 });
        assert!(why(&subscribe, &end).contains("subscribe"));
    }

    /// A verification is either valid or names the first bad offset.
    #[test]
    fn verifications() {
        let request = Request::Verify(VerifyRequest { stream_id: 1 });
        let found = |valid, count, first_bad_offset| {
            let body = VerifyResponse { valid, count, first_bad_offset, ..Default::default() };
            Response::Verify(body)
        };
        assert_eq!(check(&request, &found(true, 5, NO_OFFSET), false), Ok(()));
        assert_eq!(check(&request, &found(false, 5, 5), false), Ok(()));
        for body in [found(true, 5, 5), found(false, 5, NO_OFFSET), found(false, 5, 4)] {
            assert!(why(&request, &body).contains("first_bad_offset"));
        }
    }

    /// Information about streams is possible and about the requested ones; a list makes progress.
    #[test]
    fn streams() {
        let by_id = Request::StreamInfo(StreamInfoRequest { stream_id: 3, name: String::new() });
        let by_name =
            Request::StreamInfo(StreamInfoRequest { stream_id: 0, name: "Visits".into() });
        let info = |stream| Response::StreamInfo(StreamInfoResponse { stream, position: 1 });
        assert_eq!(check(&by_id, &info(stream(3)), false), Ok(()));
        assert_eq!(check(&by_name, &info(stream(3)), false), Ok(()));
        assert!(why(&by_id, &info(stream(4))).contains("stream 4, not 3"));
        let other = StreamInfo { name: "other".into(), ..stream(3) };
        assert!(why(&by_name, &info(other)).contains("not \"Visits\""));
        let class = StreamInfo { data_class: 9, ..stream(3) };
        assert!(why(&by_id, &info(class)).contains("data class of stream 3 is 9"));
        let nameless = StreamInfo { name: String::new(), ..stream(3) };
        assert!(why(&by_id, &info(nameless)).contains("stream 3 has no name"));
        let long = StreamInfo { name: "n".repeat(9_999), ..stream(3) };
        assert_eq!(check(&by_id, &info(long), false), Ok(()), "a newer server may allow it");
        let full = StreamInfo { next_offset: u64::MAX, ..stream(3) };
        assert!(why(&by_id, &info(full)).contains("next_offset"));

        let list = Request::ListStreams(ListStreamsRequest { after_stream_id: 3, max_streams: 0 });
        let body = |streams: Vec<StreamInfo>, more| {
            Response::ListStreams(ListStreamsResponse { streams, more, position: 1 })
        };
        assert_eq!(check(&list, &body(vec![stream(4), stream(6)], true), false), Ok(()));
        assert!(why(&list, &body(vec![stream(3)], true)).contains("stream 3 comes after 3"));
        assert!(why(&list, &body(vec![stream(5), stream(5)], false)).contains("comes after 5"));
        assert!(why(&list, &body(vec![], true)).contains("announces more"));
    }

    /// Ids are not 0, and lists of tenants ascend.
    #[test]
    fn names() {
        let create = Request::CreateStream(CreateStreamRequest::default());
        let created = Response::CreateStream(CreateStreamResponse::default());
        assert!(why(&create, &created).contains("stream_id is 0"));
        let open = Request::OpenProducer(OpenProducerRequest {});
        let opened = Response::OpenProducer(OpenProducerResponse::default());
        assert!(why(&open, &opened).contains("producer_id is 0"));
        let list = Request::ListTenants(ListTenantsRequest {});
        let body = ListTenantsResponse { tenant_ids: vec![1, 1], position: 1 };
        assert!(why(&list, &Response::ListTenants(body)).contains("sorted"));
    }
}
