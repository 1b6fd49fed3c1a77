//! Checks concurrent idempotent and conditional writes against the history that they produce.

use std::collections::{BTreeMap, HashMap};

use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_wire::{ErrorCode, NewEvent, SubjectCondition};

use crate::conditional::{Outcome, Write};
use crate::support::*;

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

/// Threads draw from the same few command numbers, which determine the streams and ids.
fn random_write(random: &mut Random, client: &Client, streams: [u64; 2], commands: u64) -> Write {
    let (command, variant) = (random.below(commands), u8::from(random.below(8) == 0));
    let event = |index| {
        let data = vec![variant; if command % 9 == 0 { 17_000 } else { 300 }];
        let subject = format!("s{}", (command + index) % 60);
        NewEvent::new(data).event_id(format!("{command}-{index}")).subject(subject)
    };
    let events: Vec<NewEvent> = (0..=command % 3).map(event).collect();
    let mut write = Write::default().to(streams[command as usize % 2], &events);
    if command % 5 == 0 {
        write = write.to(streams[1 - command as usize % 2], &events);
    }
    write.request.idempotent = true;
    for _ in 0..random.below(3) {
        let stream_id = streams[random.below(2) as usize];
        let since = client.info(stream_id).unwrap().next_offset.saturating_sub(random.below(40));
        write = write.unless(stream_id, &format!("s{}", random.below(60)), since);
    }
    write
}

/// A write, its result, and the database's position after the response.
type Attempt = (Write, Outcome, u64);

fn run_thread(client: Client, seed: u64, streams: [u64; 2], commands: u64) -> Vec<Attempt> {
    let (mut random, mut attempts) = (Random(seed), Vec::new());
    while attempts.len() < 40 {
        let mut pending = Vec::new();
        for _ in 0..=random.below(5) {
            let write = random_write(&mut random, &client, streams, commands);
            for _ in 0..=random.below(2) {
                pending.push((write.start(&client), write.clone()));
            }
        }
        for (response, write) in pending {
            attempts.push((write, block_on(response), client.engine.position()));
        }
    }
    attempts
}

/// The acknowledged events and their positions, by stream and offset.
type History<'a> = BTreeMap<(u64, u64), (&'a NewEvent, u64)>;

fn history_of(attempts: &[Attempt]) -> History<'_> {
    let (mut history, mut results) = (History::new(), HashMap::new());
    for (write, outcome, _) in attempts {
        let Ok(done) = outcome else { continue };
        assert_eq!(*results.entry(&write.events[0][0].event_id).or_insert(done), done);
        for (index, append) in write.request.appends.iter().enumerate() {
            for (event, offset) in write.events[index].iter().zip(done.first_offsets[index]..) {
                let stored = (event, done.position);
                assert!(*history.entry((append.stream_id, offset)).or_insert(stored) == stored);
            }
        }
    }
    history
}

fn check(attempts: &[Attempt], history: &History<'_>) {
    // The position and offset of the first event that violates a condition.
    let violation = |condition: &SubjectCondition| {
        let SubjectCondition { stream_id, since_offset, ref subject } = *condition;
        let mut events = history.range((stream_id, since_offset)..(stream_id, u64::MAX));
        let found = events.find(|(_, (event, _))| event.subject.as_ref() == Some(subject));
        found.map(|((_, offset), (_, position))| (*position, *offset))
    };
    let (mut admissible, mut conflicts) = (HashMap::<_, bool>::new(), [0, 0]);
    for (write, outcome, responded_at) in attempts {
        let (first, mut conditions) = (&write.events[0][0], write.request.conditions.iter());
        match outcome {
            Ok(done) => {
                let held = conditions.all(|condition| {
                    let is_own = condition.stream_id == write.request.appends[0].stream_id;
                    let place = (done.position, if is_own { done.first_offsets[0] } else { 0 });
                    violation(condition).is_none_or(|at| at >= place)
                });
                *admissible.entry(&first.event_id).or_default() |= held;
            }
            Err(error) if error.code == ErrorCode::OffsetMismatch => {
                let named = conditions.filter(|c| Some(c.stream_id) == error.stream_id());
                assert!(named.filter_map(violation).any(|at| at.0 <= *responded_at), "{error}");
                conflicts[0] += 1;
            }
            Err(error) => {
                assert_eq!(error.code, ErrorCode::EventIdConflict, "{error}");
                let (stored, _) = history[&(error.stream_id().unwrap(), error.value)];
                assert!(stored.event_id == first.event_id && stored != first, "{error}");
                conflicts[1] += 1;
            }
        }
    }
    assert!(admissible.values().all(|held| *held), "a write committed despite its conditions");
    assert!(admissible.len() > 30 && !conflicts.contains(&0), "the workload is too tame");
}

/// Every command commits at most once and only if its conditions hold, and every conflict has a
/// cause. That holds across restarts, with and without checkpoints, and under constant eviction.
#[test]
fn concurrent_writes_match_their_history() {
    for seed in 0..u64::from(rounds(2, 100)) {
        println!("seed {seed}");
        let (directory, mut attempts) = (tempfile::tempdir().unwrap(), Vec::new());
        for phase in 1..=3 {
            let engine = open(EngineOptions {
                storage: Storage::Folder(directory.path().into()),
                segment_bytes: 1 << 17,
                index_cache_bytes: (seed % 2) << 20,
                ..small()
            });
            let streams = ["a", "b"].map(|name| writer(&engine).stream(name));
            let threads = [0, 1, 2, 3].map(|number| {
                let (client, seed) = (writer(&engine), seed * 100 + phase * 10 + number);
                std::thread::spawn(move || run_thread(client, seed, streams, phase * 60))
            });
            attempts.extend(threads.into_iter().flat_map(|thread| thread.join().unwrap()));
            let stored = streams.map(|stream_id| writer(&engine).data(stream_id)).concat();
            assert!(history_of(&attempts).values().map(|(event, _)| &event.data).eq(&stored));
            engine.close();
            for file in std::fs::read_dir(directory.path()).unwrap().map(Result::unwrap) {
                if phase == 2 && file.file_name().to_string_lossy().starts_with("state-") {
                    std::fs::remove_file(file.path()).unwrap();
                }
            }
        }
        check(&attempts, &history_of(&attempts));
    }
}
