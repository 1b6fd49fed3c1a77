//! Chooses faults, injects them and ends them. The seed decides each fault, its length, and whether
//! it hits the leader or a follower; which server that is depends on the elections.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use clap::ValueEnum;
use kimberlite_testbed::{Cluster, MEMBERS};

use super::damage::damage_tail;
use super::links::{Links, source_of};
use super::machine::{Field, Machine};
use crate::callers::History;
use crate::random::Random;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// SIGKILL of one, two or all members, or a shutdown of one.
    Kill,
    /// SIGSTOP of a member.
    Pause,
    /// Links are cut, in one direction or both.
    Cut,
    /// Each sync of a member takes up to two seconds.
    SlowDisk,
    /// The files of one, two or all members cannot grow.
    FullDisk,
    /// A member's clock jumps by up to an hour, and back.
    Clock,
    /// A member is killed and the end of its log is damaged; the same member throughout a run.
    Damage,
}

impl Fault {
    /// Odd seeds mix all kinds; even ones take each kind alone in turn.
    pub fn of_seed(seed: u64) -> Vec<Fault> {
        let all = Fault::value_variants();
        if seed % 2 == 1 { all.to_vec() } else { vec![all[(seed / 2) as usize % all.len()]] }
    }
}

/// A cluster with the means to break it.
pub struct FaultyCluster {
    /// The servers.
    pub cluster: Cluster,
    /// What was done to them and when, a line for each fault.
    pub journal: Vec<String>,
    links: Links,
    machines: Vec<Machine>,
    /// The only member whose log is damaged, because damage on a majority may lose appends.
    bad_disk: Option<usize>,
    damaged_logs: u64,
}

impl FaultyCluster {
    /// Takes a cluster that has not been started; `library` is the compiled `faults.c`.
    pub fn new(mut cluster: Cluster, library: &Path) -> Result<FaultyCluster, String> {
        let links = Links::start(&mut cluster.members)?;
        let members = cluster.members.iter_mut().enumerate();
        let machines = members.map(|(at, member)| Machine::attach(member, library, source_of(at)));
        let machines = machines.collect::<Result<_, _>>()?;
        Ok(FaultyCluster {
            cluster,
            journal: Vec::new(),
            links,
            machines,
            bad_disk: None,
            damaged_logs: 0,
        })
    }

    /// Injects up to three faults of different kinds, ends them after a while, and leaves the
    /// cluster a moment that may be too short to recover. `is_disk_full` makes the load write more.
    pub fn episode(
        &mut self,
        kinds: &[Fault],
        random: &mut Random,
        history: &History,
        is_disk_full: &AtomicBool,
    ) -> Result<(), String> {
        let mut chosen: Vec<Fault> = Vec::new();
        let leader = self.cluster.leader();
        for _ in 0..random.between(1, 3) {
            let fault = *random.pick(kinds);
            if chosen.contains(&fault) {
                continue;
            }
            let victim = (leader.unwrap_or(0) + random.pick(&[0, 0, 0, 1, 2])) % MEMBERS;
            let at = history.elapsed().as_secs_f64();
            let what = self.inject(fault, victim, chosen.is_empty(), &mut random.split())?;
            self.journal.push(format!("{at:.3} s: {what} (leader: {leader:?})"));
            is_disk_full.fetch_or(fault == Fault::FullDisk, Ordering::SeqCst);
            chosen.push(fault);
            sleep_ms(random.between(0, 700));
        }
        sleep_ms(random.between(100, 2_000));
        // Half of the killed members come back while the other faults last.
        if random.between(0, 1) == 0 {
            self.start()?;
        }
        sleep_ms(random.between(0, 2_000));
        self.heal(random.between(0, 1) == 0)?;
        is_disk_full.store(false, Ordering::SeqCst);
        self.journal.push(format!("{:.3} s: healed", history.elapsed().as_secs_f64()));
        sleep_ms(random.between(200, 2_500));
        Ok(())
    }

    /// Returns what it did. `is_first` is whether no other fault is under way.
    fn inject(
        &mut self,
        fault: Fault,
        victim: usize,
        is_first: bool,
        random: &mut Random,
    ) -> Result<String, String> {
        let count = *random.pick(&[1, 1, 1, 2, 3]);
        let victims: Vec<usize> = (victim..victim + count).map(|at| at % MEMBERS).collect();
        let members = &mut self.cluster.members;
        Ok(match fault {
            Fault::Kill if random.between(0, 4) == 0 && is_first && members[victim].is_ready() => {
                members[victim].stop()?;
                format!("shutdown of {victim}")
            }
            Fault::Kill => {
                victims.iter().try_for_each(|at| members[*at].kill())?;
                format!("kill of {victims:?}")
            }
            Fault::Pause => {
                members[victim].signal("STOP")?;
                format!("pause of {victim}")
            }
            Fault::Cut => {
                let cuts = cuts(victim, random);
                cuts.iter().for_each(|(sender, receiver)| self.links.cut(*sender, *receiver));
                format!("cut of (sender, receiver) {cuts:?}")
            }
            Fault::SlowDisk => {
                let delay_ms = *random.pick(&[20, 100, 400, 2_000]);
                self.machines[victim].set(Field::SyncDelayMs, delay_ms)?;
                format!("syncs of {victim} take {delay_ms} ms")
            }
            Fault::FullDisk => {
                victims.iter().try_for_each(|at| self.machines[*at].set(Field::IsFull, 1))?;
                format!("full disk of {victims:?}")
            }
            Fault::Clock => {
                let offset_ms = random.pick(&[-1, 1]) * random.pick(&[300, 5_000, 3_600_000]);
                self.machines[victim].set(Field::ClockOffsetMs, offset_ms)?;
                format!("clock of {victim} jumps by {offset_ms} ms")
            }
            Fault::Damage => self.damage(victim, random)?,
        })
    }

    fn damage(&mut self, victim: usize, random: &mut Random) -> Result<String, String> {
        let victim = *self.bad_disk.get_or_insert(victim);
        let member = &mut self.cluster.members[victim];
        member.kill()?;
        let damage = damage_tail(&member.folder.join("data"), random);
        let damage = damage.map_err(|e| format!("{}: {e}", member.folder.display()))?;
        self.damaged_logs += u64::from(damage.is_some());
        Ok(format!("kill of {victim} with {}", damage.as_deref().unwrap_or("no damage")))
    }

    /// Starts the members that are down, unless their disk is full.
    fn start(&mut self) -> Result<(), String> {
        for (at, machine) in self.machines.iter().enumerate() {
            if machine.get(Field::IsFull)? == 0 {
                self.cluster.start(at)?;
            }
        }
        Ok(())
    }

    fn heal(&mut self, reset_links: bool) -> Result<(), String> {
        self.links.heal(reset_links);
        for (member, machine) in self.cluster.members.iter_mut().zip(&self.machines) {
            for field in [Field::ClockOffsetMs, Field::SyncDelayMs, Field::IsFull] {
                machine.set(field, 0)?;
            }
            member.signal("CONT")?;
        }
        self.start()
    }

    /// How often faults have reached the servers, by kind.
    pub fn effects(&self) -> Result<[(&'static str, u64); 5], String> {
        let sum = |field| self.machines.iter().map(|m| m.get(field)).sum::<Result<i64, _>>();
        Ok([
            ("damaged logs", self.damaged_logs),
            ("held transfers", self.links.holds()),
            ("delayed syncs", sum(Field::DelayedSyncs)? as u64),
            ("refused writes", sum(Field::RefusedWrites)? as u64),
            ("shifted times", sum(Field::ShiftedTimes)? as u64),
        ])
    }
}

/// Directions to cut, by sender and receiver.
fn cuts(victim: usize, random: &mut Random) -> Vec<(usize, usize)> {
    let (a, b, c) = (victim, (victim + 1) % MEMBERS, (victim + 2) % MEMBERS);
    let shapes: [&[(usize, usize)]; 7] = [
        &[(a, b), (a, c), (b, a), (c, a)],
        &[(a, b), (a, c)],
        &[(b, a), (c, a)],
        &[(a, b), (b, a)],
        &[(a, b)],
        &[(b, a)],
        &[(a, b), (b, c), (c, a)],
    ];
    random.pick(&shapes).to_vec()
}

/// Sleeps.
pub fn sleep_ms(duration_ms: u64) {
    sleep(Duration::from_millis(duration_ms));
}
