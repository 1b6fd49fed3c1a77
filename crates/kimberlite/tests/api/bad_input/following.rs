//! The functions about transactions, filters, followers and persons.

use kimberlite::core::{Stop, block_on};
use kimberlite::{
    AppendOptions, CallOptions, Client, DataClass, Error, EventFilter, Offset, Page, ReadOptions,
    StreamId, SubjectCondition, SubscribeOptions, Transaction, blocking,
};
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::block::hide_writer_number;
use kimberlite_wire::run_batch::RunBatch;
use kimberlite_wire::runs::{RawRun, RunView};
use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{AppendKey, ErrorCode, EventBatch, EventFilter as WireFilter, Place, limit};

use super::table::Table;

const INVALID: ErrorCode = ErrorCode::InvalidArgument;
const NONE: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };
const JUDGED: &str = "takes every value; the call judges it";

/// Why functions of kimberlite-wire have no row.
pub const WIRE_EXEMPT: [(&str, &str); 28] = [
    ("EventFilter::data_class", JUDGED),
    ("EventFilter::event_type", JUDGED),
    ("EventFilter::stream_prefix", JUDGED),
    ("EventFilter::subject", JUDGED),
    ("SubjectCondition::new", JUDGED),
    ("SubjectCondition::in_stream", JUDGED),
    ("Origin::new", JUDGED),
    ("Place::before", JUDGED),
    ("Request::set_append_key", JUDGED),
    ("session::Session::call_for", JUDGED),
    ("session::Session::call_named", JUDGED),
    ("session::Session::cached_stream_id", "it looks up any string in a map"),
    ("session::NamedStream::reached", JUDGED),
    ("session::NameCache::learn", "it ignores overlong names and other responses"),
    ("session::NameCache::pin", "it looks up any string in a map"),
    ("session::NameCache::remove", "it looks up any string in a map"),
    ("block::writer_number_of", "returns 0 for a truncated header"),
    ("TransactRequest::is_refused_for_good", "takes every error"),
    ("block::BlockWriter::digests", "hashes every body"),
    ("block::write_block_by", "as write_block"),
    ("block::BlockHeader::view", "the fuzz target `blocks` gives it truncated blocks"),
    ("run_batch::RunBatchWriter::new", "takes every buffer"),
    ("run_batch::RunBatchWriter::push", "as write_run"),
    ("run_batch::RunBatchWriter::finish", "takes every position and time"),
    ("runs::write_progress", "takes every place"),
    ("runs::write_progress_at", "takes every place and time"),
    ("runs::write_run", "takes a block that was parsed; tests/runs.rs gives it wrong indexes"),
    ("ListReadersRequest::decode", "has no field"),
];

fn nameless() -> EventFilter {
    EventFilter::default().event_type("")
}

pub fn of_wire(t: &mut Table) {
    t.refused(
        "session::NamedStream::new",
        "a long name",
        ErrorCode::LimitExceeded,
        &["255"],
        || NamedStream::new(&"x".repeat(256)).lookup(),
    );
    t.refused(
        "session::NamedStream::address",
        "no read or append",
        INVALID,
        &["stream name"],
        || {
            let stream = NamedStream::new("s");
            stream.address(&mut stream.lookup()?, 1)
        },
    );
    t.holds("runs::RunView::peek", "a short header", || RunView::peek(&[0; 8]).is_none());
    t.holds("runs::RunView::check_header", "noise", || RunView::check_header(&[255; 99]).is_err());
    let batch = EventBatch::from_events(["a", "b"]).expect("fits");
    t.refused("EventBatch::concat", "no batch", INVALID, &["empty"], || EventBatch::concat(&[]));
    t.refused("EventBatch::split_by_counts", "too many", INVALID, &["3 events", "2"], || {
        batch.split_by_counts(&[1, 2])
    });
    t.refused("EventFilter::check", "a prefix for one stream", INVALID, &["prefix"], || {
        WireFilter::default().stream_prefix("a").check(true)
    });
    let subjects = vec!["a".to_string(); limit::FILTER_VALUES as usize + 1];
    t.refused(
        "EventFilter::check",
        "too many",
        ErrorCode::LimitExceeded,
        &["subjects", "256"],
        || WireFilter { subjects, ..WireFilter::default() }.check(false),
    );
    t.holds("EventFilter::passes_stream", "a prefix that ends within a letter", || {
        !WireFilter::default().stream_prefix("a").passes_stream("ä", kimberlite::DataClass::Phi)
    });
    t.refused("attributes::check_name", "a line break", INVALID, &["user", "byte 1"], || {
        check_name("user", "a\n")
    });
    t.holds("block::hide_writer_number", "a damaged header", || {
        let mut header = [1; 128];
        hide_writer_number(&mut header);
        header == [1; 128]
    });
    t.holds("Error::conflict", "the largest id, and a code without a stream", || {
        let stream_id =
            |code| Error::conflict(code, "offset 3", u64::MAX, "of stream 4").stream_id();
        (stream_id(ErrorCode::EventIdConflict), stream_id(INVALID)) == (Some(u64::MAX), None)
    });
    let protocol = ErrorCode::Protocol;
    t.refused("runs::RunView::min_len", "huge lengths", protocol, &["lengths"], || {
        RunView::min_len(&[255; 56])
    });
    t.holds("run_batch::RunBatch::is_at", "a short header", || !RunBatch::is_at(&[255; 55]));
    t.refused("run_batch::RunBatch::parse", "nothing", protocol, &["malformed"], || {
        RunBatch::parse(&[])
    });
    t.refused("runs::RawRun::parse", "zeros", protocol, &["lengths"], || RawRun::parse(&[0; 56]));
    t.refused("runs::RunView::parse", "zeros", protocol, &["lengths"], || RunView::parse(&[0; 56]));
}

/// Adds a row for a method of an asynchronous and of a blocking client.
macro_rules! both {
    ($t:ident, $clients:ident, $method:ident($($arg:expr),*), $input:expr, $words:expr) => {
        let name = stringify!($method);
        $t.refused(&format!("Client::{name}"), $input, INVALID, &[$words], || block_on($clients.0.$method($($arg),*)));
        $t.refused(&format!("blocking::Client::{name}"), $input, INVALID, &[$words], || $clients.1.$method($($arg),*));
    };
}

fn append_options(t: &mut Table) {
    let core = blocking::Client::connect("memory:").expect("connects").to_core();
    let (client, s, stop) = (core.to_async(), StreamId(2), Stop::default());
    let (new, batch) = (AppendOptions::default, || EventBatch::from_events(["x"]).expect("fits"));
    t.refused("AppendOptions::request_id", "a transaction", INVALID, &["request_id"], || {
        core.transact_with(Transaction::new().append(s, ["x"]), &new().request_id("r"), &NONE)
    });
    let other = blocking::Client::connect("memory:").expect("connects").to_core();
    let empty =
        other.create_stream("empty", kimberlite::DataClass::NonPhi, &NONE).expect("creates");
    let lost = kimberlite::ReadOptions::default().last_timestamp_ns(7);
    t.refused(
        "ReadOptions::last_timestamp_ns",
        "no commit",
        ErrorCode::OffsetOutOfRange,
        &["is 7"],
        || other.read_with(empty, &lost, &NONE),
    );
    let (read, back) = (kimberlite::ReadOptions::default, kimberlite::ReadOptions::backwards);
    for (name, options, code, word) in [
        ("as_of", read().as_of(1 << 40), ErrorCode::OffsetOutOfRange, "as_of"),
        ("as_of_time_ns", read().as_of_time_ns(u64::MAX), INVALID, "clock"),
        ("whole_history", back().whole_history(true).max_events(0), INVALID, "max_events"),
        ("history_position", back().history_position(1), INVALID, "forward"),
    ] {
        let read = || other.read_with(empty, &options, &NONE);
        t.refused(&format!("ReadOptions::{name}"), word, code, &[word], read);
    }
    let (missing, code) = (kimberlite::StreamId(77), ErrorCode::StreamNotFound);
    t.refused("AppendOptions::history_position", "no stream", code, &["77"], || {
        let transaction = Transaction::new().append(missing, ["x"]);
        core.transact_with(transaction, &new().history_position(1), &NONE)
    });
    t.refused("AppendOptions::read_position", "a transaction", INVALID, &["read_position"], || {
        core.transact_with(Transaction::new().append(s, ["x"]), &new().read_position(1), &NONE)
    });
    for (name, options, words) in [
        ("expected_offset", new().expected_offset(u64::MAX), "expected_offset"),
        ("key", new().key(AppendKey { producer_id: 0, sequence: 1 }), "producer_id is 0"),
        ("create_stream", new().create_stream(DataClass::Phi), "stream name"),
        ("traceparent", new().traceparent("00-1"), "traceparent must be"),
        ("condition", new().condition(SubjectCondition::new("", 0u64)), "subject"),
    ] {
        let transaction = || Transaction::new().append(s, ["x"]);
        for function in [format!("AppendOptions::{name}").as_str(), "blocking::Client::append_with"]
        {
            t.refused(function, name, INVALID, &[words], || {
                core.append_with(s, batch(), &options, &NONE)
            });
        }
        t.refused("Client::append_with", name, INVALID, &[words], || {
            block_on(client.append_with(&stop, s, batch(), &options, &NONE))
        });
        t.refused("blocking::Client::transact_with", name, INVALID, &[words], || {
            core.transact_with(transaction(), &options, &NONE)
        });
        t.refused("Client::transact_with", name, INVALID, &[words], || {
            block_on(client.transact_with(&stop, transaction(), &options, &NONE))
        });
    }
}

fn filters(t: &mut Table) {
    let all = EventFilter::default;
    let with_class = WireFilter { data_classes: 1, ..WireFilter::default() };
    for (function, filter, words) in [
        ("stream_prefix", all().stream_prefix(""), "stream_prefix is empty"),
        ("data_class", all().data_class(DataClass::Phi), "data classes"),
        ("data_classes", all().data_classes([]), "data_classes is empty"),
        ("event_type", all().event_type(""), "types[0]"),
        ("event_types", all().event_types([""; 0]), "types is empty"),
        ("subject", all().subject(""), "subjects[0]"),
        ("subjects", all().event_type("a").subjects([""; 0]), "subjects is empty"),
        ("check", all().stream_prefix("a"), "prefix"),
        ("from_wire", EventFilter::from_wire(with_class), "data classes"),
    ] {
        let function = format!("EventFilter::{function}");
        t.refused(&function, "a bad condition", INVALID, &[words], || filter.check(true));
    }
}

pub fn of_client(t: &mut Table) {
    append_options(t);
    filters(t);
    let friendly = blocking::Client::connect("memory:").expect("connects");
    let (c, s) = ((friendly.to_core().to_async(), friendly.to_core()), StreamId(2));
    t.refused("Client::acting_for", "nobody", INVALID, &["user"], || c.0.acting_for(" ", ""));
    t.refused("blocking::Client::acting_for", "a tab", INVALID, &["purpose"], || {
        c.1.acting_for("a", "\t")
    });
    both!(t, c, transact(Transaction::new(), &NONE), "no appends", "appends is empty");
    both!(
        t,
        c,
        read_with(s, &ReadOptions::from_offset(0u64).filter(nameless()), &NONE),
        "an empty type",
        "types[0]"
    );
    both!(
        t,
        c,
        subscribe_with(SubscribeOptions::stream(s, 0u64).filter(nameless()), &NONE),
        "an empty type",
        "types[0]"
    );
    both!(t, c, follow(0, nameless(), &NONE), "an empty type", "types[0]");
    both!(t, c, reader("", 0, EventFilter::default(), &NONE), "no name", "name is empty");
    both!(t, c, list_readers(&CallOptions::timeout_ms(0)), "no time", "timeout_ms is 0");
    both!(t, c, delete_reader("", &NONE), "no name", "name is empty");
    of_options(t, &c);
    let (new, none): (_, [&str; 0]) = (Transaction::new, []);
    let key = Some(AppendKey { producer_id: 0, sequence: 1 });
    t.refused("Client::transact_until", "no producer", INVALID, &["producer_id is 0"], || {
        block_on(c.0.transact_until(&Stop::default(), key, new().append(s, ["x"]), &NONE))
    });
    let batch = EventBatch::from_events(["x"]).expect("fits");
    for (name, transaction, words) in [
        ("append", new().append(s, none), "append 0"),
        ("append_at", new().append_at(s, u64::MAX, ["x"]), "expected_offset"),
        ("unchanged", new().append(s, ["x"]).unchanged(s, u64::MAX), "condition 0"),
        ("from_parts", Transaction::from_parts(vec![], vec![], batch), "appends is empty"),
    ] {
        t.refused(
            &format!("Transaction::{name}"),
            "what no stream allows",
            INVALID,
            &[words],
            || c.1.transact(transaction, &NONE),
        );
    }
    t.refused("Pages::with_filter", "an empty type", INVALID, &["types[0]"], || {
        block_on(c.0.pages(s, 0, 1).with_filter(nameless()).next())
    });
    t.refused("blocking::Pages::with_filter", "an empty type", INVALID, &["types[0]"], || {
        c.1.pages(s, 0, 1).with_filter(nameless()).next().transpose()
    });
    let follower = c.1.follow(0, EventFilter::default(), &NONE).expect("follows");
    t.refused("blocking::Subscription::commit", "no reader", INVALID, &["named"], || {
        follower.commit(Place::default())
    });
    let reader = block_on(c.0.reader("r", 0, EventFilter::default(), &NONE)).expect("opens");
    t.refused("Subscription::settle", "no worker", INVALID, &["not a worker"], || {
        reader.settle(None)
    });
    t.refused("Subscription::leave", "no worker", INVALID, &["not a worker"], || {
        block_on(reader.leave(&NONE))
    });
    let park = kimberlite::core::HandlerOutcome::Park;
    t.refused("Subscription::settle_with", "no worker", INVALID, &["not a worker"], || {
        reader.settle_with(park, "")
    });
    t.refused(
        "blocking::Subscription::settle_with",
        "no worker",
        INVALID,
        &["not a worker"],
        || follower.settle_with(park, ""),
    );
    t.refused("blocking::Subscription::settle", "no worker", INVALID, &["not a worker"], || {
        follower.settle(None)
    });
    t.refused("blocking::Subscription::leave", "no worker", INVALID, &["not a worker"], || {
        follower.leave(&NONE)
    });
    t.refused("Subscription::commit", "a later place", INVALID, &["beyond"], || {
        block_on(reader.commit(Place::before(99)))
    });
    t.refused("Subscription::commit_with", "no time", INVALID, &["timeout_ms is 0"], || {
        block_on(reader.commit_with(Place::default(), &CallOptions::timeout_ms(0)))
    });
    let empty = Page::of_batch(None);
    t.holds("Page::source", "an index past the end", || {
        empty.is_ok_and(|page| page.source(0).is_none())
    });
}

fn of_options(t: &mut Table, c: &(kimberlite::core::Client, kimberlite::core::blocking::Client)) {
    let s = c.1.create_stream("s", DataClass::NonPhi, &NONE).expect("creates");
    let forward = ReadOptions::default().before_offset(0_u64);
    both!(t, c, read_named("", &ReadOptions::default(), &NONE), "no name", "name is empty");
    let (batch, plain) = (EventBatch::from_events(["x"]).expect("fits"), AppendOptions::default());
    t.refused("Client::append_named", "no name", INVALID, &["name is empty"], || {
        block_on(c.0.append_named(&Stop::default(), "", batch.clone(), &plain, &NONE))
    });
    t.refused("Client::append_result", "no name", INVALID, &["name is empty"], || {
        block_on(c.0.append_result(&Stop::default(), &"".into(), batch.clone(), &plain, &NONE))
    });
    t.refused("blocking::Client::append_named", "no name", INVALID, &["name is empty"], || {
        c.1.append_named("", batch, &plain, &NONE)
    });
    t.refused("Client::pages_named", "no name", INVALID, &["name is empty"], || {
        block_on(c.0.pages_named("", ReadOptions::default()).next())
    });
    t.refused("blocking::Client::pages_named", "no name", INVALID, &["name is empty"], || {
        c.1.pages_named("", ReadOptions::default()).next().transpose()
    });
    both!(t, c, read_with(s, &forward, &NONE), "no direction", "requires backwards");
    both!(t, c, subscribe_with(SubscribeOptions::reader("", 0), &NONE), "no name", "name is empty");
    t.refused("Client::pages_with", "no direction", INVALID, &["backwards"], || {
        block_on(c.0.pages_with(s, forward.clone()).next())
    });
    t.refused("blocking::Client::pages_with", "no direction", INVALID, &["backwards"], || {
        c.1.pages_with(s, forward.clone()).next().transpose()
    });
    t.refused(
        "Client::create_stream_with",
        "another case",
        ErrorCode::StreamExists,
        &["case"],
        || block_on(c.0.create_stream_with("S", DataClass::NonPhi, true, &NONE)),
    );
    for (name, read, code, words) in [
        ("from_offset", ReadOptions::from_offset(9_u64), ErrorCode::OffsetOutOfRange, "9"),
        ("before_offset", forward, INVALID, "before_offset"),
        ("max_events", ReadOptions::backwards().max_events(0), INVALID, "max_events"),
        ("filter", ReadOptions::backwards().filter(nameless()), INVALID, "types[0]"),
    ] {
        t.refused(&format!("ReadOptions::{name}"), "a bad value", code, &[words], || {
            c.1.read_with(s, &read, &NONE)
        });
    }
    for (name, subscribe, code, words) in [
        ("stream", SubscribeOptions::stream(s, 9_u64), ErrorCode::OffsetOutOfRange, "9"),
        ("all_streams", SubscribeOptions::all_streams(99), ErrorCode::OffsetOutOfRange, "99"),
        ("name", SubscribeOptions::stream(s, 0_u64).name("r"), INVALID, "starts at a position"),
        (
            "last_timestamp_ns",
            SubscribeOptions::all_streams(0).last_timestamp_ns(7),
            ErrorCode::OffsetOutOfRange,
            "last_timestamp_ns is 7",
        ),
        ("group", SubscribeOptions::group(""), INVALID, "name"),
        ("accept_gap", SubscribeOptions::group("").accept_gap(true), INVALID, "name"),
        ("worker", SubscribeOptions::all_streams(0).worker(true), INVALID, "name of its group"),
        (
            "partitions",
            SubscribeOptions::group("g").partitions(1 << 32),
            ErrorCode::LimitExceeded,
            "1024",
        ),
        ("max_attempts", SubscribeOptions::all_streams(0).max_attempts(1), INVALID, "a worker"),
        ("backoff_ms", SubscribeOptions::group("g").backoff_ms(u64::MAX), INVALID, "backoff_ms"),
        ("max_backoff_ms", SubscribeOptions::group("g").max_backoff_ms(!0), INVALID, "at most"),
        ("batch_size", SubscribeOptions::group("g").batch_size(!0), INVALID, "batch_size"),
        (
            "handler_timeout_ms",
            SubscribeOptions::group("g").handler_timeout_ms(!0),
            INVALID,
            "at most",
        ),
        (
            "ordered_streams",
            SubscribeOptions::all_streams(0).ordered_streams(true),
            INVALID,
            "a worker",
        ),
        (
            "unordered_streams",
            SubscribeOptions::group("g").unordered_streams(true).ordered_streams(true),
            INVALID,
            "both set",
        ),
        ("reader", SubscribeOptions::reader("", 0), INVALID, "name"),
        ("stream_named", SubscribeOptions::stream_named("", 0_u64), INVALID, "name is empty"),
        ("from_now", SubscribeOptions::all_streams(1).from_now(true), INVALID, "another start"),
        ("until_now", SubscribeOptions::stream(s, 0_u64).until_now(true), INVALID, "one stream"),
        (
            "until_position",
            SubscribeOptions::all_streams(0).until_position(u64::MAX),
            ErrorCode::OffsetOutOfRange,
            "until_position",
        ),
        ("filter", SubscribeOptions::all_streams(0).filter(nameless()), INVALID, "types[0]"),
    ] {
        t.refused(&format!("SubscribeOptions::{name}"), "a bad value", code, &[words], || {
            c.1.subscribe_with(subscribe, &NONE)
        });
    }
    let subscription = block_on(c.0.subscribe(s, 0, &NONE)).expect("subscribes");
    t.holds("Subscription::wait", "an unknown ticket", || {
        block_on(subscription.wait(u64::MAX, None)).is_ok()
    });
    subscription.close();
    t.refused("Subscription::poll", "a closed one", ErrorCode::Closed, &["closed"], || {
        subscription.poll(true)
    });
    t.holds("Page::ends_transaction", "an index past the end", || {
        Page::of_batch(None).is_ok_and(|page| !page.ends_transaction(usize::MAX))
    });
}

pub fn of_friendly(t: &mut Table, c: (&Client, &blocking::Client), s: StreamId) {
    let key = AppendKey { producer_id: 1, sequence: 0 };
    t.refused("Client::acting_for", "nobody", INVALID, &["user"], || c.0.acting_for("", ""));
    t.refused("blocking::Client::acting_for", "nobody", INVALID, &["user"], || {
        c.1.acting_for("", "")
    });
    let once = AppendOptions::default().idempotent();
    both!(t, c, append_result(s, ["x"], &once), "no id", "no event_id");
    both!(t, c, append_with(s, ["x"], &once), "no id", "no event_id");
    both!(t, c, transact_with(Transaction::new().append(s, ["x"]), &once), "no id", "no event_id");
    both!(t, c, transact(Transaction::new()), "no appends", "appends is empty");
    both!(
        t,
        c,
        transact_with(Transaction::new().append(s, ["x"]), &AppendOptions::default().key(key)),
        "no number",
        "sequence is 0"
    );
    both!(
        t,
        c,
        read_with(s, ReadOptions::from_offset(Offset::START).filter(nameless())),
        "an empty type",
        "types[0]"
    );
    both!(
        t,
        c,
        subscribe_with(SubscribeOptions::stream(s, Offset::START).filter(nameless())),
        "an empty type",
        "types[0]"
    );
    both!(t, c, follow(0, nameless()), "an empty type", "types[0]");
    both!(t, c, reader("", EventFilter::default()), "no name", "name is empty");
    let forward = || ReadOptions::default().before_offset(0_u64);
    both!(t, c, read_named("", ReadOptions::default()), "no name", "name is empty");
    both!(t, c, append_named("", ["x"], &AppendOptions::default()), "no name", "name is empty");
    t.refused("Client::pages_named", "no name", INVALID, &["name is empty"], || {
        block_on(c.0.pages_named("", ReadOptions::default()).next())
    });
    t.refused("blocking::Client::pages_named", "no name", INVALID, &["name is empty"], || {
        c.1.pages_named("", ReadOptions::default()).next().transpose()
    });
    both!(t, c, read_with(s, forward()), "no direction", "requires backwards");
    both!(t, c, subscribe_with(SubscribeOptions::reader("", 0)), "no name", "name is empty");
    both!(t, c, create_stream_exact("", DataClass::Phi), "no name", "name");
    t.refused("Client::pages_with", "no direction", INVALID, &["backwards"], || {
        block_on(c.0.pages_with(s, forward()).next())
    });
    t.refused("blocking::Client::pages_with", "no direction", INVALID, &["backwards"], || {
        c.1.pages_with(s, forward()).next().transpose()
    });
    both!(t, c, delete_reader(""), "no name", "name is empty");
}
