//! Compares a member's log with a plain list through random steps: appends, commits, cuts and votes
//! between crashes, failures, full disks and restarts. A failing case prints its steps.

use std::sync::Arc;

use kimberlite_log::{
    DiskFault, FaultyDisk, LogEntry, LogOptions, LogReader, MemberLog, UnsyncedWrites, Vote,
};
use kimberlite_wire::{Error, ErrorCode};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::common::counting::Counting;
use crate::common::encrypted::{also_encrypted, as_configured};
use crate::common::{append, command, open_log, rounds};

const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 4096, reserve_bytes: 0, ..LogOptions::DEFAULT };
const FAULTS: [DiskFault; 3] = [DiskFault::Crash, DiskFault::Error, DiskFault::Full];

#[derive(Clone, Debug)]
enum Step {
    /// For each entry its length, and how many segments begin before it.
    Append(Vec<(usize, u64)>),
    /// Commits up to this many more entries.
    Commit(u64),
    /// Cuts up to this many entries.
    Cut(u64),
    Vote,
    Close,
    Kill,
    PowerCycle,
    /// A fault occurs after this many more operations of the disk.
    Arm(u64, DiskFault),
    /// Only this many bytes are free; `None` removes the limit.
    Space(Option<u64>),
}

fn steps() -> impl Strategy<Value = Step> {
    let len = prop_oneof![5 => 0..600usize, 1 => 600..6000usize];
    let segments = prop_oneof![12 => Just(0), 3 => Just(1), 1 => Just(2)];
    prop_oneof![
        8 => vec((len, segments), 1..5).prop_map(Step::Append),
        4 => (1..9u64).prop_map(Step::Commit),
        5 => (0..9u64).prop_map(Step::Cut),
        1 => Just(Step::Vote),
        2 => Just(Step::Close),
        1 => Just(Step::Kill),
        2 => Just(Step::PowerCycle),
        5 => (0..16u64, select(&FAULTS[..])).prop_map(|(ahead, fault)| Step::Arm(ahead, fault)),
        1 => prop::option::of(0..20_000u64).prop_map(Step::Space),
    ]
}

struct Member {
    disk: FaultyDisk,
    log: Option<(MemberLog, LogReader)>,
    /// What the log must hold.
    entries: Vec<LogEntry>,
    /// What may follow that, from its start on: a list for each append or cut that failed.
    in_doubt: Vec<Vec<LogEntry>>,
    committed: u64,
    /// The saved vote, and one whose saving failed.
    votes: Vec<Vote>,
    /// Grows with every entry, so that no two are equal.
    clock: u64,
}

impl Member {
    fn new(disk: FaultyDisk) -> Member {
        let opened = open_log(Arc::new(disk.clone()), OPTIONS).unwrap();
        drop(MemberLog::adopt(opened.writer).unwrap());
        let (entries, in_doubt, votes) = (vec![], vec![], vec![Vote::default()]);
        let mut member =
            Member { disk, log: None, entries, in_doubt, committed: 0, votes, clock: 0 };
        member.open();
        member
    }

    /// Opens the log, with as many attempts as it takes, and compares it with the model.
    fn open(&mut self) {
        self.log = None;
        for _ in 0..50 {
            if self.disk.crashed() {
                self.disk = self.disk.power_cycle(UnsyncedWrites::Random);
            }
            let disk = as_configured(Arc::new(self.disk.clone()));
            let mut machine = Counting::default();
            match MemberLog::open(disk, OPTIONS, &mut machine, Arc::<Counting>::default()) {
                Ok(_) if self.disk.crashed() => {}
                Ok((log, reader)) => {
                    assert_eq!(machine.index, log.committed());
                    assert!(log.committed() <= self.committed, "uncommitted entries were applied");
                    assert!(self.votes.contains(&log.vote()), "a vote was lost");
                    let lost = log.integrity().loss.map_or(0, |loss| loss.proven_index);
                    assert_eq!(lost, 0, "a crash was taken for proof of a loss");
                    let found = reader.entries(1..log.last_index() + 1).unwrap();
                    let found: Vec<LogEntry> = found.map(|entry| entry.unwrap().0).collect();
                    let more = found.strip_prefix(&self.entries[..]).expect("entries were lost");
                    let is_expected = self.in_doubt.iter().any(|list| list.starts_with(more));
                    assert!(more.is_empty() || is_expected, "entries came back");
                    (self.entries, self.in_doubt, self.votes) = (found, vec![], vec![log.vote()]);
                    self.log = Some((log, reader));
                    return;
                }
                Err(e) => {
                    assert_eq!(e.code, ErrorCode::Storage, "{e}");
                    self.disk.set_capacity(None);
                }
            }
        }
        panic!("the log cannot be opened");
    }

    fn log(&mut self) -> &mut MemberLog {
        &mut self.log.as_mut().unwrap().0
    }

    fn append(&mut self, shapes: &[(usize, u64)]) -> Result<(), Error> {
        let mut segment = self.entries.last().map_or(1, |entry| entry.segment);
        assert_eq!(self.log().open_segment(), segment);
        let (mut new, before) = (Vec::new(), self.entries.len());
        for (&(len, segments), index) in shapes.iter().zip(before as u64 + 1..) {
            (self.clock, segment) = (self.clock + 1, segment + segments);
            let draft = Arc::new([append, command][len % 2](self.clock, len));
            new.push(LogEntry { term: self.clock / 7, index, segment, draft });
        }
        let result = self.log().append(&new);
        let added = self.log().last_index() as usize - before;
        if added > 0 {
            self.in_doubt.clear();
        }
        self.entries.extend_from_slice(&new[..added]);
        self.in_doubt.push(new[added..].to_vec());
        let expected: Vec<_> = new.into_iter().zip(result?).collect();
        let indexes = before as u64 + 1..(before + shapes.len()) as u64 + 1;
        let found = self.log.as_ref().unwrap().1.entries(indexes)?;
        assert!(found.collect::<Result<Vec<_>, _>>()? == expected);
        Ok(())
    }

    fn cut(&mut self, count: u64) -> Result<(), Error> {
        let index = (self.entries.len() as u64).saturating_sub(count).max(self.committed);
        let result = self.log().cut_after(index);
        if result.is_ok() {
            self.entries.truncate(index as usize);
            self.in_doubt.clear();
        } else if self.log().failure().is_some() {
            let cut = self.entries.split_off(index as usize);
            self.in_doubt.push(Vec::new());
            self.in_doubt.iter_mut().for_each(|list| *list = [&cut[..], list].concat());
        }
        result
    }

    fn try_step(&mut self, step: &Step) -> Result<(), Error> {
        match *step {
            Step::Append(ref shapes) => self.append(shapes)?,
            Step::Cut(count) => self.cut(count)?,
            Step::Commit(count) => {
                let index = (self.committed + count).min(self.entries.len() as u64);
                self.committed = index;
                self.log().commit_upto(index)?;
            }
            Step::Vote => {
                let term = self.votes[0].term + 1;
                let vote = Vote { term, candidate: self.clock, is_elected: term > 1 };
                self.votes.push(vote);
                self.log().save_vote(vote)?;
                self.votes = vec![vote];
            }
            Step::Close => {
                let machine = Counting { index: self.log().committed(), applied: 0 };
                self.log.take().unwrap().0.close(Some(&machine))?;
            }
            Step::Kill => (self.disk, self.log) = (self.disk.restart(), None),
            Step::PowerCycle => {
                (self.disk, self.log) = (self.disk.power_cycle(UnsyncedWrites::Random), None);
            }
            Step::Arm(ahead, fault) => self.disk.fail_at(self.disk.operations() + ahead, fault),
            Step::Space(free) => self.disk.set_capacity(free.map(|free| self.disk.used() + free)),
        }
        Ok(())
    }

    fn run(&mut self, steps: &[Step]) {
        for step in steps {
            if let Err(e) = self.try_step(step) {
                assert_eq!(e.code, ErrorCode::Storage, "{e}");
            }
            if self.log.is_none() || self.disk.crashed() || self.log().failure().is_some() {
                self.open();
            }
            assert_eq!(self.log().last_index(), self.entries.len() as u64);
        }
    }
}

/// Each operation of a cut over entries, shutdown frames and an empty segment fails in each way.
/// The cut can then be repeated, and the log goes on in the first segment.
#[test] // slow
fn a_cut_may_fail_anywhere() {
    use Step::*;
    let before = [
        Append(vec![(10, 0), (20, 0)]),
        Close,
        Commit(1),
        Close,
        Append(vec![(900, 0), (1500, 2), (31, 0)]),
        Append(vec![(700, 0), (700, 1)]),
        Close,
    ];
    let start = |seed| {
        let mut member = Member::new(FaultyDisk::new(seed).with_torn_sectors());
        member.run(&before);
        member
    };
    let mut undisturbed = start(0);
    let first = undisturbed.disk.operations();
    undisturbed.run(&[Cut(6)]);
    for operation in 0..undisturbed.disk.operations() - first {
        for (seed, fault) in rounds(2, 5).flat_map(|seed| FAULTS.map(|fault| (seed, fault))) {
            let mut member = start(seed);
            member.run(&[Arm(operation, fault), Cut(6), Cut(6), Append(vec![(8, 0)]), PowerCycle]);
            assert_eq!(member.entries.len(), 2);
        }
    }
}

fn config() -> ProptestConfig {
    let seeds = rounds(60, 300);
    ProptestConfig {
        rng_seed: RngSeed::Fixed(seeds.start),
        cases: seeds.count() as u32,
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test] // slow
    fn a_members_log_is_a_list(seed: u64, copies: bool, steps in vec(steps(), 1..60)) {
        let disk = FaultyDisk::new(seed).with_torn_sectors();
        let mut member = Member::new(if copies { disk.with_copies() } else { disk });
        member.run(&steps);
        member.run(&[Step::PowerCycle]);
    }
}

also_encrypted!(a_cut_may_fail_anywhere, a_members_log_is_a_list,);
