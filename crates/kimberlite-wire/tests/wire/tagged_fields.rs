//! The encoding of tagged fields, and what a receiver does with those that it does not know.

use std::collections::BTreeMap;

use kimberlite_wire::*;
use proptest::prelude::*;

const LATER_OPTIONAL: Tag<String> = Tag::new(30_000, false);
const LATER_REQUIRED: Tag<u64> = Tag::new(30_001, true);

fn read() -> Tagged<Request> {
    Request::Read(ReadRequest { stream_id: 7, ..ReadRequest::default() }).into()
}

fn received(request: &Tagged<Request>) -> Result<Tagged<Request>, Error> {
    let mut bytes = Vec::new();
    request.encode(&mut bytes);
    Tagged::<Request>::decode(request.body.operation(), &bytes)
}

/// The bytes are those of docs/PROTOCOL.md, in whatever order the fields were set.
#[test]
fn the_layout_is_the_documented_one() {
    let request = read().with(tag::FROM_DISK, true).with(tag::CALL_TOKEN, 0x0403_0201);
    let call_token = [13, 0, 4, 0, 0, 0, 1, 2, 3, 4];
    let from_disk = [1, 0x80, 1, 0, 0, 0, 1];
    assert_eq!(request.tags.as_bytes(), [&call_token[..], &from_disk].concat());
    assert_eq!(read().with(tag::FROM_DISK, false), read());
}

/// An unknown optional field is kept, so that a member can relay it.
#[test]
fn unknown_optional_fields_are_preserved() {
    let request = read().with(LATER_OPTIONAL, "later".into()).with(tag::FROM_DISK, true);
    assert_eq!(received(&request), Ok(request));
}

/// A required field is rejected if it is unknown, or known only for another operation.
#[test]
fn unknown_required_fields_are_rejected() {
    for (request, tag) in [
        (read().with(LATER_REQUIRED, 1), "tag 30001,"),
        (read().with(tag::FROM_DISK, true).with(tag::DELETE_EMPTY, true), "tag 8,"),
    ] {
        let error = received(&request).unwrap_err();
        assert_eq!(error.code, ErrorCode::VersionMismatch);
        assert!(error.detail.contains(tag), "{error}");
    }
}

/// A malformed field is an error, and is never taken for an absent one.
#[test]
fn malformed_fields_are_errors() {
    let repeated = [14, 0, 1, 0, 0, 0, 1];
    assert_eq!(Tags::decode(&repeated).unwrap().get(tag::REPEATED), Some(true));
    for (bytes, words) in [
        (&repeated[..1], "truncated"),
        (&repeated[..6], "truncated"),
        (&[14, 0, 255, 255, 255, 255, 1], "truncated"),
        (&[14, 0, 1, 0, 0, 0, 2], "repeated has an invalid value"),
        (&[14, 0, 0, 0, 0, 0], "repeated has an invalid value"),
        (&[14, 0, 2, 0, 0, 0, 1, 0], "repeated has an invalid value"),
        (&[repeated, repeated].concat(), "ascending order"),
        (&[0; 6], "ascending order"),
    ] {
        let error = Tags::decode(bytes).unwrap_err().to_string();
        assert!(error.contains(words), "{bytes:?}: {error}");
    }
}

proptest! {
    /// Any sequence of changes gives valid fields with the last value of each.
    #[test]
    fn tags_behave_like_a_map(
        changes in proptest::collection::vec((100..106u16, any::<bool>(), ".{0,9}"), 0..20),
    ) {
        let (mut tags, mut model) = (Tags::default(), BTreeMap::new());
        for (tag, is_required, value) in changes {
            tags.set(Tag::new(tag, is_required), value.clone());
            model.insert((tag, is_required), value);
        }
        let tags = Tags::decode(tags.as_bytes()).unwrap();
        for key in (100..106).flat_map(|tag| [(tag, false), (tag, true)]) {
            prop_assert_eq!(tags.get(Tag::<String>::new(key.0, key.1)), model.remove(&key));
        }
    }
}
