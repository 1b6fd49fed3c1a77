//! Attributes in batches and blocks: what is packed comes out again, however it is regrouped.

use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::block::{
    BlockDraft, BlockHeader, BlockView, ChainVerifier, content_hash, write_block,
};
use kimberlite_wire::*;
use proptest::prelude::*;

pub fn new_event() -> impl Strategy<Value = NewEvent> {
    let text = |pattern| proptest::option::of(pattern);
    // More types than a column can refer to, and values whose codes have one to three bytes.
    let texts = (text("[a-j]{1,2}"), text("[a-zé]{1,100}"), text("[0-9]{1,3}"));
    let rest = (any::<Option<i64>>(), proptest::option::of(prop_oneof![0..70usize, Just(9000)]));
    (any::<Vec<u8>>(), texts, rest).prop_map(|(data, texts, (time_ns, padding))| {
        let mut event = NewEvent::new(data);
        (event.event_type, event.subject, event.event_id) = texts;
        event.time_ns = time_ns;
        event.metadata = padding.map(|len| format!("{{{}}}", " ".repeat(len)));
        event
    })
}

pub fn unpacked<'a>(
    data: impl Iterator<Item = &'a [u8]>,
    of: AttributeSection<'a>,
) -> Vec<NewEvent> {
    let mut columns = Attribute::ALL.map(|attribute| (attribute, of.column(attribute)));
    let unpack = |data: &[u8]| {
        let found = Attributes::from_stored(|wanted| {
            let (_, column) = columns.iter_mut().find(|(name, _)| *name == wanted).unwrap();
            column.as_mut().map_or(&[], |values| values.next().expect("a value for each event"))
        });
        let (mut event, text) = (NewEvent::new(data), |text: Option<&str>| text.map(String::from));
        (event.event_type, event.subject) = (text(found.event_type), text(found.subject));
        (event.event_id, event.metadata) = (text(found.event_id), text(found.metadata));
        event.time_ns = found.time_ns;
        event
    };
    data.map(unpack).collect()
}

pub fn block_of(body: &[u8], count: u32) -> Vec<u8> {
    let (content, body_crc) = (content_hash(body), crc32c::crc32c(body));
    let (tenant_id, stream_id, first_offset, timestamp_ns) = (1, 2, 0, 3);
    let draft =
        BlockDraft { tenant_id, stream_id, first_offset, timestamp_ns, count, content, body_crc };
    let mut out = Vec::new();
    write_block(&mut out, &[0; 32], &draft, body);
    out
}

fn received(payload: &[u8], count: u32) -> Result<EventBatch, Error> {
    EventBatch::from_wire(count, payload.to_vec().into(), crc32c::crc32c(payload))
}

/// One event with the data `x`, and these bytes behind it.
fn with_section(section: &[u8]) -> Vec<u8> {
    [&[1, 0, 0, 0, b'x'], section].concat()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::rounds(12, 64)))]

    /// Events survive the wire and a block; parts stay within their bound, and join to the whole.
    #[test] // slow
    fn regrouping_changes_nothing(
        events in proptest::collection::vec(new_event(), 1..300),
        max_bytes in 1..40_000usize,
    ) {
        let batch = EventBatch::from_events(&events).unwrap();
        prop_assert_eq!(&received(batch.payload(), batch.count()).unwrap(), &batch);
        prop_assert!(batch.payload().len() <= batch.stored_bytes());
        let bytes = block_of(batch.payload(), batch.count());
        let (block, _) = BlockView::parse(&bytes).unwrap().unwrap();
        prop_assert_eq!(&unpacked(block.events(), block.attributes()), &events);

        let (parts, mut start) = (batch.split(max_bytes), 0);
        for part in &parts {
            prop_assert!(part.count() == 1 || part.payload().len() <= max_bytes);
            let end = start + part.count();
            prop_assert_eq!(part, &batch.slice(start..end).unwrap());
            prop_assert_eq!(part, &EventBatch::from_events(&events[start as usize..end as usize]).unwrap());
            start = end;
        }
        let mut joined = Vec::new();
        EventBatch::join(&parts, &mut joined);
        prop_assert_eq!(&joined[..], &batch.payload()[..]);
    }

    /// Columns, as wrappers give them, are packed to the same bytes as events.
    #[test]
    fn columns_are_events(events in proptest::collection::vec(new_event(), 1..20)) {
        let mut values: Vec<Vec<u8>> = events.iter().map(|event| event.data.clone()).collect();
        for attribute in Attribute::ALL {
            let value = |event: &NewEvent| event.event_attributes().stored(attribute).as_ref().to_vec();
            values.extend(events.iter().map(value));
        }
        let lens: Vec<u32> = values.iter().map(|value| value.len() as u32).collect();
        let all = Attribute::ALL.map(Attribute::bit).iter().sum();
        let batch = EventBatch::from_columns(&values.concat(), &lens, all);
        prop_assert_eq!(batch, EventBatch::from_events(&events));
    }

    /// A payload with a changed byte is refused, or has a value of each column for every event.
    #[test]
    fn changed_payloads_are_refused_or_whole(
        events in proptest::collection::vec(new_event(), 1..4),
        changes in proptest::collection::vec(any::<(prop::sample::Index, u8)>(), 100),
    ) {
        let batch = EventBatch::from_events(&events).unwrap();
        for (at, byte) in changes {
            let mut payload = batch.payload().to_vec();
            *at.get_mut(&mut payload) = byte;
            if let Ok(taken) = received(&payload, batch.count()) {
                let found = unpacked(taken.iter(), taken.attributes());
                let parts = taken.split(1);
                let again = parts.iter().flat_map(|part| unpacked(part.iter(), part.attributes()));
                prop_assert_eq!(again.collect::<Vec<_>>(), found);
            }
        }
    }
}

/// Events whose attributes are absent or empty are the bytes that they were without any.
#[test]
fn absent_attributes_take_nothing() {
    let batch = EventBatch::from_events([NewEvent::new("a").subject(""), NewEvent::new("b")]);
    assert_eq!(batch, EventBatch::from_events(["a", "b"]));
    let block = block_of(batch.unwrap().payload(), 2);
    assert_eq!(BlockHeader::decode(&block).unwrap().flags, 0);
}

/// A type is stored once, so that type, subject and time take less than 40 bytes an event.
#[test]
fn usual_attributes_are_small() {
    let event = |n: i64| {
        let event = NewEvent::new("").event_type(["visit.created", "visit.closed"][n as usize % 2]);
        event.subject(format!("patient/{}", 100_000 + n)).time_ns(n)
    };
    let batch = EventBatch::from_events((0..1000).map(event)).unwrap();
    assert_eq!(batch.payload().len() / 1000, 4 + 1 + 15 + 9);
}

/// Readers skip a later version's field below 128 and refuse any other. Neither can be appended.
#[test]
fn unknown_fields() {
    let known = [Attribute::Type.number(), 2, 0, 0, 0, 2, b't'];
    for (number, is_skipped) in [(6, true), (126, true), (128, false), (255, false)] {
        let body = with_section(&[&known[..], &[number, 3, 0, 0, 0, 0xff, 0xff, 0xff]].concat());
        match BlockView::parse(&block_of(&body, 1)) {
            Ok(Some((block, _))) if is_skipped => {
                let found = unpacked(block.events(), block.attributes());
                assert_eq!(found, [NewEvent::new("x").event_type("t")]);
                ChainVerifier::new([0; 32], 0).check(&block).unwrap();
            }
            Err(error) if !is_skipped => {
                assert_eq!(Error::from(error).code, ErrorCode::VersionMismatch);
            }
            other => panic!("field {number}: {other:?}"),
        }
        assert_eq!(received(&body, 1).unwrap_err().code, ErrorCode::VersionMismatch);
    }
}

/// No client can say who wrote its events.
#[test]
fn an_origin_cannot_be_appended() {
    let body = with_section(&kimberlite_wire::Origin::new("admin", None).field());
    assert_eq!(received(&body, 1).unwrap_err().code, ErrorCode::Protocol);
}

/// An append's attributes are checked as if no client had.
#[test]
fn malformed_columns_are_refused() {
    use ErrorCode::{InvalidArgument, InvalidUtf8, Protocol};
    for (what, section, code) in [
        ("a cut header", &[1, 1, 0][..], Protocol),
        ("a cut field", &[1, 2, 0, 0, 0, 0], Protocol),
        ("field 0", &[0, 1, 0, 0, 0, 0], Protocol),
        ("a field twice", &[1, 1, 0, 0, 0, 0, 1, 1, 0, 0, 0, 0], Protocol),
        ("no value", &[1, 0, 0, 0, 0], Protocol),
        ("two values", &[1, 2, 0, 0, 0, 0, 0], Protocol),
        ("a cut value", &[1, 2, 0, 0, 0, 4, b'a'], Protocol),
        ("a repeat of nothing", &[1, 1, 0, 0, 0, 1], Protocol),
        ("an endless code", &[1, 4, 0, 0, 0, 0x80, 0x80, 0x80, 0], Protocol),
        ("a short time", &[4, 2, 0, 0, 0, 2, 7], InvalidArgument),
        ("a line end", &[2, 2, 0, 0, 0, 2, b'\n'], InvalidArgument),
        ("Latin-1", &[2, 2, 0, 0, 0, 2, 0xe9], InvalidUtf8),
    ] {
        assert_eq!(received(&with_section(section), 1).map_err(|e| e.code), Err(code), "{what}");
    }
}

/// Attributes can be neither changed nor hidden without the chain noticing.
#[test]
fn the_chain_covers_attributes() {
    let batch = |subject| EventBatch::from_events([NewEvent::new("x").subject(subject)]).unwrap();
    let honest = block_of(batch("patient/7").payload(), 1);
    let header = BlockHeader::decode(&honest).unwrap();

    let mut changed = block_of(batch("patient/8").payload(), 1);
    let forged = BlockHeader { body_crc: batch("patient/8").crc(), ..header };
    changed[..128].copy_from_slice(&forged.encode());
    let (block, _) = BlockView::parse(&changed).unwrap().unwrap();
    assert!(ChainVerifier::new([0; 32], 0).check(&block).is_err());

    let mut hidden = honest;
    hidden[..128].copy_from_slice(&BlockHeader { flags: 0, ..header }.encode());
    assert!(BlockView::parse(&hidden).is_err());
}

/// Attributes count towards a batch's limit, and the largest batch still fits a request.
#[test]
fn the_largest_batch_fits_a_frame() {
    let count = limit::BATCH_EVENTS as usize;
    // Values of 64 bytes have the longest codes for their length.
    let event = |n: usize| {
        let text = format!("{n:064}");
        NewEvent::new("").event_type(&text).subject(&text).event_id(&text).metadata(&text)
    };
    let mut events: Vec<NewEvent> = (0..count).map(event).collect();
    let batch = EventBatch::from_events(&events).unwrap();
    assert!(batch.payload().len() as u64 + 1024 < limit::REQUEST_FRAME_BYTES);
    events[0].data.push(0);
    assert_eq!(EventBatch::from_events(&events).unwrap_err().code, ErrorCode::LimitExceeded);
}

/// A batch that is built in place equals a copied one, and is copied only if a margin is too small.
#[test]
fn a_buffer_becomes_the_payload() {
    let (data, lens) = (b"abctypetypes", [1, 2, 4, 4, 0, 1]);
    let set = Attribute::Type.bit() | Attribute::Subject.bit();
    let copied = EventBatch::from_columns(data, &lens, set).unwrap();
    for (before, after) in (0..12).flat_map(|before| (0..14).map(move |after| (before, after))) {
        let buffer = [&vec![7; before][..], data, &vec![7; after]].concat();
        let memory = buffer.as_ptr_range();
        let batch = EventBatch::from_buffer(buffer, before..before + 12, &lens, set).unwrap();
        assert_eq!(batch, copied);
        assert_eq!(memory.contains(&batch.payload().as_ptr()), before >= 8 && after >= 10);
    }
}
