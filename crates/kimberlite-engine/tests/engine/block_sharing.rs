//! Which events share a block, and when a proof may disclose them.

use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use crate::support::ledger::signing;
use crate::support::*;

/// In a PHI stream or a database that signs, events share a block only if they have one subject,
/// even though removal is not enabled. Other streams keep the dense layout.
#[test] // slow
fn appends_share_blocks_only_within_a_subject() {
    // Each letter is an event's subject. `-` has only a type, and `.` has no attributes.
    let event = |letter| match letter {
        '.' => NewEvent::new("x"),
        '-' => NewEvent::new("x").event_type("visit"),
        _ => NewEvent::new("x").subject(letter.to_string()),
    };
    let batches = ["a", "aa", "b", "ba", "a", "a-", "-", "-", ".", "."]
        .map(|letters| EventBatch::from_events(letters.chars().map(event)).unwrap());
    const SEPARATE: [u64; 10] = [3, 3, 1, 1, 1, 1, 1, 1, 1, 1];
    const DENSE: [u64; 10] = [11, 11, 11, 11, 11, 11, 11, 11, 2, 2];
    for (name, class, signs, block_sizes) in [
        ("visits", DataClass::Phi, false, SEPARATE),
        ("trades", DataClass::NonPhi, true, SEPARATE),
        ("studies", DataClass::Deidentified, true, SEPARATE),
        ("packed", DataClass::NonPhi, true, DENSE),
        ("metrics", DataClass::NonPhi, false, DENSE),
    ] {
        let engine = if signs { signing(memory()) } else { memory() };
        let root = root(&engine);
        root.pack_blocks("packed");
        let (stream, mut done) = (root.create_stream(name, class).unwrap().stream_id, Vec::new());
        wait_until("one entry has all appends", || {
            // The committer may keep up with a single round, so many are queued at once.
            let rounds = batches.iter().cycle().take(100 * batches.len());
            let started = Vec::from_iter(rounds.map(|b| root.start_append(stream, ANY, b, NO_KEY)));
            let all =
                Vec::from_iter(started.into_iter().map(
                    |append| match block_on(append).unwrap().body {
                        Response::Append(done) => done,
                        other => panic!("another response: {other:?}"),
                    },
                ));
            let mut rounds = all.chunks(batches.len());
            let found =
                rounds.find(|round| round.iter().all(|it| it.position == round[0].position));
            done = found.unwrap_or_default().to_vec();
            found.is_some()
        });
        signing(engine);
        root.sign().unwrap();
        let proven = done.iter().map(|append| root.proven(stream, append.first_offset).unwrap());
        assert_eq!(Vec::from_iter(proven.map(|event| event.other_events + 1)), block_sizes);
    }
}

fn append_about(root: &Client, stream_id: u64, subjects: &[&str]) {
    let event = |subject: &&str| match *subject {
        "" => NewEvent::new("x"),
        subject => NewEvent::new("x").subject(subject),
    };
    let batch = EventBatch::from_events(subjects.iter().map(event)).unwrap();
    block_on(root.start_append(stream_id, ANY, &batch, NO_KEY)).unwrap();
}

/// Requests a proof as a client of 0.1.1 does, without a tagged field.
fn prove(root: &Client, stream_id: u64, offset: u64) -> Result<(), Error> {
    root.call(Request::Prove(ProveRequest { stream_id, offset, tree_size: 0 })).map(drop)
}

/// The engine rejects a proof with other subjects, names none of them, and audits nothing. An
/// accepted proof is an access to every subject of its block.
#[test]
fn other_subjects_are_disclosed_only_on_request() {
    let root = root(&signing(memory()));
    root.pack_blocks("");
    let stream_id = root.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    for subjects in [&["ann", "bob", "ann"][..], &["", ""], &["zoe", ""], &["joe", "joe"], &[""]] {
        append_about(&root, stream_id, subjects);
    }
    root.sign().unwrap();
    for (offset, other_events) in [2, 2, 2, 1, 1, 1, 1].into_iter().enumerate() {
        let error = prove(&root, stream_id, offset as u64).unwrap_err();
        assert_eq!((error.reason(), error.value), (ErrorReason::OtherSubjects, other_events));
        assert!(["ann", "bob", "zoe"].iter().all(|name| !error.detail.contains(name)), "{error}");
    }
    let audited = "SELECT count(*) FROM _audit WHERE operation = 'prove'";
    assert_eq!(root.count(audited), 0);
    root.proven(stream_id, 0).unwrap();
    let accesses = "SELECT count(*) FROM _access WHERE operation = 'prove' AND subject =";
    let counts = ["ann", "bob", "zoe"].map(|name| root.count(&format!("{accesses} '{name}'")));
    assert_eq!(counts, [1, 1, 0]);
    for offset in 7..10 {
        prove(&root, stream_id, offset).unwrap();
    }
}

/// The largest append can have a subject for each event, and each one is then provable alone.
#[test] // slow
fn the_largest_append_is_split() {
    let root = root(&signing(memory()));
    let stream_id = root.create_stream("trades", DataClass::NonPhi).unwrap().stream_id;
    let data = [7; (limit::BATCH_BYTES / limit::BATCH_EVENTS) as usize - 16];
    let event = |number| NewEvent::new(data).subject(format!("{number:06}"));
    let batch = EventBatch::from_events((0..limit::BATCH_EVENTS).map(event)).unwrap();
    block_on(root.start_append(stream_id, ANY, &batch, NO_KEY)).unwrap();
    root.sign().unwrap();
    for offset in [0, limit::BATCH_EVENTS - 1] {
        assert_eq!(root.proven(stream_id, offset).unwrap().other_events, 0);
    }
}
