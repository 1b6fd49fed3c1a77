//! Random series of writes and erasures on both sides, cancellations, restarts, interrupted and
//! concurrent moves, and successors that never start or are destroyed.

use std::future::poll_fn;
use std::task::Poll;

use kimberlite::PlaceHoldOptions;
use kimberlite_proof::MoveStep;
use kimberlite_testbed::seeds;

use super::*;

const STAGES: [MoveStage; 5] = {
    use MoveStage::*;
    [Copied, Frozen, Verified, Released, Activated]
};
const FOLDERS: [&str; 2] = ["new", "rival"];
/// The subject of the first event, which is never erased.
const FIRST: &str = "p0.";

/// What a database has acknowledged.
#[derive(Clone)]
struct History {
    /// The subjects of the events, with `-` for an erased one.
    subjects: Vec<String>,
    erased: Vec<String>,
}

struct Run {
    site: Site,
    random: fastrand::Rng,
    /// Whether a hold protects the first event.
    is_protected: bool,
    /// The directory of the commands that run alone.
    folder: &'static str,
    history: History,
    /// The part of it that the old database has.
    old_history: History,
    is_confirmed: bool,
}

impl Run {
    fn new(seed: u64, is_protected: bool) -> Run {
        // A reservation lasts as long as the process, and a long run would exhaust the ports.
        thread_local!(static ADDRESS: String = kimberlite_testbed::reserve_address().unwrap());
        let site = Site::at(ADDRESS.with(String::clone));
        let site = if is_protected { site.listed() } else { site };
        visit(&site.client(1), "stranger").unwrap();
        visit(&site.client(MOVING), FIRST).unwrap();
        if is_protected {
            let hold = PlaceHoldOptions::default().subject(FIRST);
            site.client(MOVING).place_hold("case", &hold).unwrap();
        }
        let history = History { subjects: vec![FIRST.into()], erased: Vec::new() };
        let (random, old_history) = (fastrand::Rng::with_seed(seed), history.clone());
        Run { site, random, is_protected, folder: "new", history, old_history, is_confirmed: false }
    }

    fn step(&self) -> Option<MoveStep> {
        self.site.old().engine().last_move(MOVING).map(|record| record.step)
    }

    /// Writes to a database, and returns whether it has accepted that.
    fn write(&mut self, client: Result<Client, Error>) -> bool {
        let History { subjects, erased } = &mut self.history;
        let subject = format!("p{}.", subjects.len());
        let victim = self.random.usize(1..=subjects.len() * 2);
        let written = client.and_then(|client| {
            visit(&client, &subject)?;
            subjects.push(subject);
            if let Some(subject) = subjects.get_mut(victim).filter(|it| *it != "-") {
                erase(&client, subject).unwrap();
                erased.push(std::mem::replace(subject, "-".into()));
            }
            Ok(())
        });
        written.map_err(|error| assert_moved::<()>(Err(error))).is_ok()
    }

    /// At most one database accepts a write, and its statements are true of every directory.
    fn write_to_all(&mut self) {
        let is_frozen = matches!(self.step(), Some(MoveStep::Frozen | MoveStep::Released));
        assert_eq!(self.write(connect(self.site.old(), MOVING, "operator")), !is_frozen);
        if !is_frozen {
            self.old_history = self.history.clone();
            self.check_statements(self.site.old());
        }
        for folder in FOLDERS {
            if self.site.place.path(folder).exists() {
                let server = self.site.serve(folder);
                if self.write(connect(&server, MOVING, "operator")) {
                    assert_eq!((folder, self.step()), (self.folder, Some(MoveStep::Released)));
                    self.check_statements(&server);
                }
            }
        }
    }

    /// Returns the number of requests that are still open.
    fn check_statements(&self, server: &Server) -> usize {
        let is_open = |subject: &&String| match attest(server, subject) {
            Ok(()) => {
                let has_event = contains(&self.site.place.path(""), &format!("secret-{subject}"));
                assert!(!has_event, "the statement for {subject} is false");
                false
            }
            Err(error) => {
                assert_refused::<()>(Err(error), ErrorCode::Retained, "blocker copy");
                true
            }
        };
        self.history.erased.iter().filter(is_open).count()
    }

    /// No admin can remove a held event or a released tenant before the confirmation.
    fn check_protection(&self) {
        if (self.is_protected || self.step() == Some(MoveStep::Released)) && !self.is_confirmed {
            assert!(self.site.client(1).delete_tenant(MOVING).is_err());
            assert!(self.site.keeps(&format!("secret-{FIRST}")));
        }
    }

    /// Drops the move at any point at which it waits, as killing its process would.
    fn interrupt(&mut self) {
        let (client, folder) = (self.site.client(1).to_async(), self.site.place.path(self.folder));
        let (options, mut polls) = (self.site.options(MoveStage::Activated), self.random.u32(..40));
        block_on(async {
            let progress = &mut |_| {};
            let mut work = std::pin::pin!(move_tenant(&client, &folder, &options, progress));
            poll_fn(|cx| match polls.checked_sub(1) {
                Some(fewer) => {
                    polls = fewer;
                    work.as_mut().poll(cx).map(|stage| _ = stage.unwrap())
                }
                None => Poll::Ready(()),
            })
            .await;
        });
        // The last request must not take effect during a later step.
        self.restart();
    }

    /// Runs a command for each directory at once. One may be a duplicate of the other.
    fn race(&mut self) {
        let (site, was_released) = (&self.site, self.step() == Some(MoveStep::Released));
        let other = FOLDERS[usize::from(self.folder == FOLDERS[0])];
        let is_frozen_copy = site.place.path(self.folder).exists() && {
            let record = site.serve(self.folder).engine().last_move(MOVING);
            record.is_some_and(|record| record.step == MoveStep::Frozen)
        };
        let is_duplicate = is_frozen_copy && self.random.bool() && !site.place.path(other).exists();
        if is_duplicate {
            site.place.copy(self.folder, other);
        }
        let results = std::thread::scope(|scope| {
            let run = |folder| scope.spawn(move || site.move_to(folder, MoveStage::Activated));
            FOLDERS.map(run).map(|command| command.join().unwrap())
        });
        let has_won = |at: &usize| results[*at].is_ok();
        let winners = Vec::from_iter((0..2).filter(has_won).map(|at| FOLDERS[at]));
        assert!(winners.len() == 1 && (!was_released || winners == [self.folder]), "{results:?}");
        self.folder = winners[0];
        if is_duplicate {
            // No database knows of a copy that the file system has made.
            let loser = FOLDERS[usize::from(self.folder == FOLDERS[0])];
            let server = site.serve(loser);
            assert_moved(connect(&server, MOVING, "operator").and_then(|it| visit(&it, "lost")));
            drop(server);
            self.delete(loser);
        }
    }

    /// Half of the restarts replay the whole log, as after a crash.
    fn restart(&mut self) {
        self.site.server = None;
        let is_checkpoint = |file: &std::path::PathBuf| file.to_string_lossy().contains("state-");
        if self.random.bool() {
            let checkpoints = files(&self.site.place.path("db")).into_iter().filter(is_checkpoint);
            checkpoints.for_each(|file| std::fs::remove_file(file).unwrap());
        }
        self.site.restart();
    }

    fn delete(&self, folder: &str) {
        for name in [folder.to_string(), format!("{folder}.restoring")] {
            // There may be none.
            let _ = std::fs::remove_dir_all(self.site.place.path(&name));
        }
    }

    /// The operator deletes the directory, but may leave it listed.
    fn cancel(&mut self) {
        if self.step() == Some(MoveStep::Released) {
            return assert_moved(self.site.cancel());
        }
        let copies = self.site.cancel().unwrap().copies;
        self.write_to_all();
        self.delete(self.folder);
        if self.random.bool() {
            FOLDERS.iter().for_each(|folder| self.delete(folder));
            copies.iter().for_each(|name| _ = forget_a_copy(self.site.old(), name).unwrap());
            assert_eq!(self.check_statements(self.site.old()), 0);
        }
    }

    /// Tries to finish with any directory at the address, or with none.
    fn confirm(&mut self) {
        let folder = [FOLDERS[0], FOLDERS[1], "never-started"][self.random.usize(..3)];
        let exists = self.site.place.path(folder).exists();
        let server = exists.then(|| self.site.serve_at_address(folder));
        let step = server.as_ref().and_then(|it| Some(it.engine().last_move(MOVING)?.step));
        assert_eq!(self.site.finish().is_ok(), step == Some(MoveStep::Activated));
        self.is_confirmed |= step == Some(MoveStep::Activated);
    }

    /// The old database still has all that it had at the freeze, and a restore ends the move.
    fn lose_successor(self) {
        let site = &self.site;
        self.delete(self.folder);
        assert!(site.finish().is_err());
        self.check_protection();
        let freeze = site.old().engine().last_move(MOVING).unwrap().position;
        site.place.back_up("db").unwrap();
        site.restore("recovered", RestorePoint::Position(freeze - 1), Some(MOVING)).unwrap();
        let server = site.serve_at_address("recovered");
        site.finish().unwrap();
        let recovered = connect(&server, MOVING, "operator").unwrap();
        assert_eq!(subjects(&recovered), self.old_history.subjects);
        assert!(!site.keeps("secret-p"));
    }

    fn finish(self) {
        let (site, folder) = (&self.site, self.folder);
        assert_eq!(site.move_to(folder, MoveStage::Activated), Ok(MoveStage::Activated));
        let server = site.serve_at_address(folder);
        let moved = connect(&server, MOVING, "operator").unwrap();
        assert_eq!(subjects(&moved), self.history.subjects);
        let checkpoint = moved.signed_checkpoint(&Default::default()).unwrap();
        moved.verify_history(&checkpoint, &public_key("new")).unwrap();
        self.check_statements(&server);
        self.check_protection();

        assert!(site.finish().unwrap() || site.finish().unwrap());
        self.check_statements(&server);
        self.delete(FOLDERS[usize::from(folder == FOLDERS[0])]);
        for name in copies(&server) {
            assert!(!name.starts_with("old-database"));
            forget_a_copy(&server, &name).unwrap();
        }
        assert_eq!(self.check_statements(&server), 0);
        assert!(!contains(&site.place.path(folder), "stranger") && !site.keeps("secret-p"));
        assert_eq!(subjects(&site.client(1))[0], "stranger");
    }
}

/// At most one database accepts writes at any time, no statement is false, and the old database
/// keeps a protected event until the confirmation. In the end, the new one has every acknowledged
/// event once, and no erased one.
#[test] // slow
fn no_series_of_steps_loses_or_revives_events() {
    for seed in seeds(4, 2_000) {
        println!("seed {seed}");
        let mut run = Run::new(seed, seed % 2 == 0);
        for round in 0..10 {
            match run.random.u8(..12) {
                0..4 => run.write_to_all(),
                4 | 5 => run.interrupt(),
                6 => {
                    let stage = STAGES[run.random.usize(..STAGES.len())];
                    assert!(run.site.move_to(run.folder, stage).unwrap() >= stage);
                }
                7 => run.cancel(),
                8 => run.restart(),
                9 => run.race(),
                10 => run.confirm(),
                _ => {
                    // The compaction completes a segment, and reaches every earlier erasure.
                    let (other, subject) = (run.site.client(1), format!("stranger-{round}"));
                    visit(&other, &subject).and_then(|_| erase(&other, &subject)).unwrap();
                    run.site.old().engine().compact_now().unwrap();
                }
            }
            run.check_protection();
        }
        let is_waiting = run.site.old().engine().tenant_exists(MOVING);
        match run.step() {
            Some(MoveStep::Released) if is_waiting && run.random.bool() => run.lose_successor(),
            _ => run.finish(),
        }
    }
}

/// A move continues from each of its stages, and can be cancelled at those before the release.
#[test] // slow
fn every_stage_is_resumed_and_cancelled() {
    for stage in STAGES {
        let mut run = Run::new(stage as u64, false);
        for cancels in [true, false] {
            assert_eq!(run.site.move_to("new", stage), Ok(stage));
            run.restart();
            run.write_to_all();
            if cancels {
                run.cancel();
            }
        }
        run.finish();
    }
}
