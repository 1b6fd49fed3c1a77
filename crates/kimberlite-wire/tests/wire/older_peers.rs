//! Tagged fields reach peers of protocol 4 in exactly the forms that those peers use.

use bytes::Bytes;
use kimberlite_wire::older_peers::*;
use kimberlite_wire::*;

/// A request of protocol 5, and the same request with its payload in protocol 4.
type Forms = (Tagged<Request>, Request, &'static [u8]);

fn read_forms() -> Vec<Forms> {
    let (stream_id, from_offset, max_events, max_bytes, min_position) = (1, 2, 3, 4, 5);
    let read =
        ReadRequest { stream_id, from_offset, max_events, max_bytes, min_position, stale: true };
    let stored = ReadStoredRequest {
        stream_id,
        from_offset,
        max_events,
        max_bytes,
        min_position,
        stale: true,
    };
    let (from, credit_bytes) = (Place::before(6), 7);
    let filter = || EventFilter { stream_prefix: "a".into(), ..EventFilter::default() };
    let follow = Tagged::from(Request::Follow(FollowRequest {
        stream_id,
        from,
        filter: filter(),
        credit_bytes,
    }));
    let retained = FollowRetainedRequest { stream_id, from, filter: filter(), credit_bytes };
    let with =
        FollowWithRequest { stream_id, from, filter: filter(), credit_bytes, ..Default::default() };
    let (from_index, wait_ms) = (8, 9);
    let log = Tagged::from(Request::ReadLog(ReadLogRequest { from_index, max_bytes, wait_ms }));
    let log = log.with(tag::PROTECTS_COPY, true);
    let copy = Request::CopyLog(CopyLogRequest { from_index, max_bytes, wait_ms });
    vec![
        (
            Tagged::from(Request::Read(read)).with(tag::FROM_DISK, true),
            Request::ReadStored(stored),
            &[],
        ),
        (follow.clone(), follow.body.clone(), &[]),
        (follow.clone().with(tag::SKIP_EXPIRED, true), Request::FollowRetained(retained), &[]),
        (
            follow.clone().with(tag::REMOVAL_NOTICES, true).with(tag::SKIP_EXPIRED, true),
            Request::FollowWith(FollowWithRequest {
                removal_notices: true,
                skip_expired: true,
                ..with.clone()
            }),
            &[],
        ),
        (
            follow.with(tag::PARTITION_COUNT, 8).with(tag::PARTITIONS, vec![1, 5]),
            Request::FollowWith(FollowWithRequest {
                partition_count: 8,
                partitions: vec![1, 5],
                ..with
            }),
            &[],
        ),
        (log.clone(), copy.clone(), &[]),
        (log.with(tag::ACCEPTS_PACKED_RUNS, true), copy, &[1]),
    ]
}

fn write_forms() -> Vec<Forms> {
    let (name, owner, place, filter) =
        (|| "r".to_string(), 1, Place::before(2), EventFilter::default);
    let claim = ClaimReaderRequest { name: name(), owner, from_position: 3, filter: filter() };
    let claim_with = ClaimWithRequest {
        name: name(),
        owner,
        from_position: 3,
        filter: filter(),
        removal_notices: true,
    };
    let commit =
        Request::CommitReader(CommitReaderRequest { name: name(), owner, place, release: true });
    let checked = CommitCheckedRequest {
        name: name(),
        owner,
        place,
        release: true,
        seen_position: 4,
        seen_timestamp_ns: 5,
    };
    let (set_policy, mut policy) =
        (SetPolicyRequest { stream_id: 6, ..Default::default() }, vec![]);
    set_policy.encode(&mut policy);
    let append = AppendIfRequest { appends: vec![StreamAppend::default()], ..Default::default() };
    let unchanged = vec![StreamOffset { stream_id: 0, offset: 7 }];
    let erase = Request::Erase(EraseRequest::default());
    let expire = Request::Expire(ExpireRequest::default());
    vec![
        (
            Tagged::from(Request::ClaimReader(claim)).with(tag::REMOVAL_NOTICES, true),
            Request::ClaimWith(claim_with),
            &[],
        ),
        (
            Tagged::from(commit).with(tag::SEEN_POSITION, 4).with(tag::SEEN_TIMESTAMP_NS, 5),
            Request::CommitChecked(checked),
            &[],
        ),
        (
            Tagged::from(Request::SetPolicy(set_policy)).with(tag::DELETE_EMPTY, true),
            Request::SetDeletingPolicy(SetDeletingPolicyRequest { policy }),
            &[],
        ),
        (
            Tagged::from(Request::AppendIf(append.clone())).with(tag::READ_POSITION, 7),
            Request::AppendIf(AppendIfRequest { unchanged, ..append }),
            &[],
        ),
        (
            Tagged::from(erase.clone()).with(tag::START_POSITION, 8).with(tag::CALL_TOKEN, 9),
            erase,
            &[8, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0],
        ),
        (
            Tagged::from(expire.clone()).with(tag::START_POSITION, 8),
            expire,
            &[8, 0, 0, 0, 0, 0, 0, 0],
        ),
    ]
}

/// Each request converts to its older form and back, and every twin is among those forms.
#[test]
fn requests_convert_in_both_directions() {
    let mut twins = Vec::from_iter(Operation::ALL.into_iter().filter(|o| o.base() != *o));
    for (tagged, older, payload) in read_forms().into_iter().chain(write_forms()) {
        let sent = downgrade_request(4, &tagged.body, &tagged.tags, &Bytes::new());
        assert_eq!((&*sent.body, &sent.payload[..], sent.unsupported), (&older, payload, None));
        assert!(downgrade_request(3, &tagged.body, &tagged.tags, &Bytes::new()).payload.is_empty());
        let (mut body, mut payload) = (Vec::new(), sent.payload);
        older.encode(&mut body);
        assert_eq!(decode_request(4, older.operation(), &body, &mut payload), Ok(tagged));
        assert!(payload.is_empty());
        twins.retain(|twin| *twin != older.operation());
    }
    assert_eq!(twins, []);
}

/// A field without an older form is dropped if it is optional, and otherwise stops the request.
#[test]
fn later_required_fields_are_never_dropped() {
    for (tagged, older, _) in read_forms().into_iter().chain(write_forms()) {
        for is_required in [false, true] {
            let Tagged { body, tags } = tagged.clone().with(Tag::new(30_000, is_required), 1u8);
            let sent = downgrade_request(4, &body, &tags, &Bytes::new());
            assert_eq!((&*sent.body, sent.unsupported.is_some()), (&older, is_required));
        }
    }
    let query = Tagged::from(Request::Query(QueryRequest::default())).with(tag::FROM_DISK, true);
    let sent = downgrade_request(4, &query.body, &query.tags, &Bytes::new());
    assert_eq!(sent.unsupported, Some("from_disk"));
}

fn encoded(response: Response, trailer: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    response.encode(&mut bytes);
    [&bytes, trailer].concat()
}

/// Each response converts to its older form and back.
#[test]
fn responses_convert_in_both_directions() {
    let (append, verify) =
        (Response::AppendIf(Default::default()), Response::Verify(Default::default()));
    let expire = Response::Expire(ExpireResponse::default());
    let mut not_repeated = Tagged::from(append.clone());
    not_repeated.tags.set(tag::REPEATED, false);
    let (log_id, position) = ([1; 16], 2);
    let log = Tagged::from(Response::ReadLog(ReadLogResponse { log_id, position }));
    let log = log
        .with(tag::IS_ENCRYPTED, true)
        .with(tag::LAST_REMOVAL, 3)
        .with(tag::COMPACTED_THROUGH, 4);
    let copy = CopyLogResponse {
        log_id,
        position,
        is_encrypted: true,
        last_removal: 3,
        compacted_through: 4,
    };
    let policy = Response::SetPolicy(SetPolicyResponse { streams: 5, ..Default::default() });
    let deleting = SetDeletingPolicyResponse { result: encoded(policy.clone(), &[]) };
    let skipped = [&1u64.to_le_bytes()[..], &1u64.to_le_bytes(), b"m"].concat();
    for (tagged, older, trailer) in [
        (Tagged::from(append.clone()), append.clone(), &[][..]),
        (not_repeated, append.clone(), &[0]),
        (Tagged::from(append.clone()).with(tag::REPEATED, true), append, &[1]),
        (
            Tagged::from(verify.clone()).with(tag::SKIPPED_MEMBERS, vec!["m".into()]),
            verify,
            &skipped,
        ),
        (Tagged::from(expire.clone()).with(tag::DELETED_STREAMS, 6), expire, &6u64.to_le_bytes()),
        (log, Response::CopyLog(copy), &[]),
        (policy.into(), Response::SetDeletingPolicy(deleting), &[]),
    ] {
        let (sent, mut bytes) = (older.operation(), Vec::new());
        encode_response(4, sent, &tagged, &mut bytes);
        assert_eq!(bytes, encoded(older.clone(), trailer));
        assert_eq!(decode_response(4, sent, &bytes).as_ref(), Ok(&tagged));
        assert_eq!(downgrade_response(sent, tagged), Ok((older, trailer.to_vec().into())));
    }
}
