//! Which appends of one group share a block, and therefore appear in each other's proofs.

use kimberlite_testbed::wait_until;
use kimberlite_wire::{DataClass, EventBatch, NewEvent, Response};

use crate::support::ledger::signing;
use crate::support::*;

/// In a PHI stream, events share a block only if they have one subject, even though removal is not
/// enabled. Other streams keep the dense layout.
#[test] // slow
fn phi_appends_share_blocks_only_within_a_subject() {
    // Each letter is an event's subject. `-` has only a type, and `.` has no attributes.
    let event = |letter| match letter {
        '.' => NewEvent::new("x"),
        '-' => NewEvent::new("x").event_type("visit"),
        _ => NewEvent::new("x").subject(letter.to_string()),
    };
    let batches = ["a", "aa", "b", "ba", "a", "a-", "-", "-", ".", "."]
        .map(|letters| EventBatch::from_events(letters.chars().map(event)).unwrap());
    let engine = signing(memory());
    let root = root(&engine);
    for (name, class, block_sizes) in [
        ("visits", DataClass::Phi, [3, 3, 1, 1, 1, 1, 1, 1, 1, 1]),
        ("metrics", DataClass::NonPhi, [11, 11, 11, 11, 11, 11, 11, 11, 2, 2]),
    ] {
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
        root.sign().unwrap();
        let proven = done.iter().map(|append| root.proven(stream, append.first_offset).unwrap());
        assert_eq!(Vec::from_iter(proven.map(|event| event.other_events + 1)), block_sizes);
    }
}
