//! Random series of writes, erasures, cancellations, restarts and interrupted moves.

use std::future::poll_fn;
use std::task::Poll;

use kimberlite_proof::MoveStep;
use kimberlite_testbed::seeds;

use super::*;

const STAGES: [MoveStage; 6] = {
    use MoveStage::*;
    [Copied, Frozen, Verified, Released, Activated, Removed]
};

struct Run {
    site: Site,
    random: fastrand::Rng,
    /// The subjects of the acknowledged events, with `-` for an erased one.
    expected: Vec<String>,
    erased: Vec<String>,
}

impl Run {
    fn step(&self) -> Option<MoveStep> {
        self.site.old().engine().last_move(MOVING).map(|record| record.step)
    }

    /// Writes to a database, and returns whether it has accepted that.
    fn write(&mut self, client: Result<Client, Error>) -> bool {
        let subject = format!("p{}.", self.expected.len());
        let victim = self.random.usize(..self.expected.len() * 3);
        let written = client.and_then(|client| {
            visit(&client, &subject)?;
            self.expected.push(subject);
            if let Some(subject) = self.expected.get_mut(victim).filter(|it| *it != "-") {
                erase(&client, subject).unwrap();
                self.erased.push(std::mem::replace(subject, "-".into()));
            }
            Ok(())
        });
        written.map_err(|error| assert_moved::<()>(Err(error))).is_ok()
    }

    /// Every write that either database accepts must be in the end result.
    fn write_to_both(&mut self) {
        let is_frozen = matches!(self.step(), Some(MoveStep::Frozen | MoveStep::Released));
        assert_eq!(self.write(connect(self.site.old(), MOVING, "operator")), !is_frozen);
        if self.site.place.path("new").exists() {
            let server = self.site.serve("new");
            let is_active = self.write(connect(&server, MOVING, "operator"));
            assert!(!is_active || self.step() == Some(MoveStep::Released));
        }
    }

    /// Drops the move at any point at which it waits, as killing its process would.
    fn interrupt(&mut self) {
        let (client, folder) = (self.site.client(1).to_async(), self.site.place.path("new"));
        let (options, mut polls) = (self.site.options(MoveStage::Removed), self.random.u32(..40));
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

    fn cancel(&mut self) {
        if self.step() == Some(MoveStep::Released) {
            return assert_moved(self.site.cancel());
        }
        self.site.cancel().unwrap();
        self.write_to_both();
        // There may be none.
        let _ = std::fs::remove_dir_all(self.site.place.path("new"));
    }

    fn finish(self) {
        let Run { site, expected, erased, .. } = self;
        assert_eq!(site.move_to("new", MoveStage::Removed), Ok(MoveStage::Removed));
        let server = site.serve("new");
        let moved = connect(&server, MOVING, "operator").unwrap();
        assert_eq!(subjects(&moved), expected);
        let checkpoint = moved.signed_checkpoint(&Default::default()).unwrap();
        moved.verify_history(&checkpoint, &public_key("new")).unwrap();
        [&server, site.old()].iter().for_each(|server| server.engine().compact_now().unwrap());
        for text in
            erased.iter().map(|subject| format!("secret-{subject}")).chain(["stranger".into()])
        {
            assert!(!contains(&site.place.path("new"), &text), "{text}");
        }
        assert!(!contains(&site.place.path("db"), "secret-p"));
        assert_eq!(subjects(&site.client(1))[0], "stranger");
    }
}

/// At most one database accepts writes at any time. In the end, the new one has every acknowledged
/// event once, and no erased one.
#[test] // slow
fn no_series_of_steps_loses_or_revives_events() {
    for seed in seeds(3, 2_000) {
        println!("seed {seed}");
        let (site, random) = (Site::new(), fastrand::Rng::with_seed(seed));
        visit(&site.client(1), "stranger").unwrap();
        visit(&site.client(MOVING), "p0.").unwrap();
        let mut run = Run { site, random, expected: vec!["p0.".into()], erased: Vec::new() };
        for round in 0..8 {
            match run.random.u8(..8) {
                0 | 1 => run.write_to_both(),
                2 | 3 => run.interrupt(),
                4 => {
                    let stage = STAGES[run.random.usize(..STAGES.len())];
                    assert!(run.site.move_to("new", stage).unwrap() >= stage);
                }
                5 => run.cancel(),
                6 => run.restart(),
                _ => {
                    // The compaction completes a segment, and reaches every earlier erasure.
                    let (other, subject) = (run.site.client(1), format!("stranger-{round}"));
                    visit(&other, &subject).and_then(|_| erase(&other, &subject)).unwrap();
                    run.site.old().engine().compact_now().unwrap();
                }
            }
        }
        run.finish();
    }
}

/// A move continues from each of its stages, and can be cancelled at those before the release.
#[test] // slow
fn every_stage_is_resumed_and_cancelled() {
    for stage in STAGES {
        let (site, random) = (Site::new(), fastrand::Rng::with_seed(stage as u64));
        visit(&site.client(1), "stranger").unwrap();
        visit(&site.client(MOVING), "p0.").unwrap();
        let mut run = Run { site, random, expected: vec!["p0.".into()], erased: Vec::new() };
        for cancels in [true, false] {
            assert_eq!(run.site.move_to("new", stage), Ok(stage));
            run.restart();
            run.write_to_both();
            if cancels {
                run.cancel();
            }
        }
        run.finish();
    }
}
