//! What goes wrong in a run, and when it is put right.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use kimberlite_log::DiskFault;
use kimberlite_wire::{ChangeClusterRequest, ClusterChange, Request};
use tracing::info;

use crate::connection::Connection;
use crate::corruption::{self, corrupt};
use crate::disk::{Operation, Trap};
use crate::machine::{ELECTION_MS, Machine, Pause, address};
use crate::network::{Cut, SlowLink};
use crate::random::{index, one_in, pick, within};
use crate::trace::{count, now};
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    PowerCut,
    /// In the middle of a write.
    TornWrite,
    /// Of most or all machines at once.
    Blackout,
    Stop,
    Pause,
    Isolate,
    Partition,
    OneWayCut,
    ResetConnections,
    LoseConnections,
    SlowNetwork,
    LowBandwidth,
    SlowDisk,
    /// The disks or the links of all machines.
    AllSlow,
    StalledDisk,
    FailingDisk,
    FullDisk,
    Corrupt,
    ClockJump,
    Transfer,
    Wipe,
    Remove,
}

use Fault::*;

const ALL: [Fault; 23] = [
    Kill,
    PowerCut,
    TornWrite,
    Blackout,
    Stop,
    Pause,
    Isolate,
    Partition,
    OneWayCut,
    ResetConnections,
    LoseConnections,
    SlowNetwork,
    LowBandwidth,
    SlowDisk,
    AllSlow,
    StalledDisk,
    FailingDisk,
    FullDisk,
    Corrupt,
    ClockJump,
    Transfer,
    Wipe,
    Remove,
];

type Repair = Box<dyn FnOnce(&mut World)>;

pub struct Faults {
    pub kinds: Vec<Fault>,
    /// Each with its time.
    repairs: Vec<(u64, Repair)>,
    /// The machines that may lose their disks or be removed: a minority, or no majority remains.
    expendable: BTreeSet<usize>,
    /// The one machine whose clock is wrong at times.
    bad_clock: Option<usize>,
}

impl Faults {
    /// One kind, a few, or many: each mixture reaches states that the others hide. A cluster that is
    /// still forming has no member to spare, and no other clock to go by.
    pub fn choose(is_formed: bool) -> Faults {
        let mut usable = ALL.to_vec();
        usable.retain(|fault| is_formed || !matches!(fault, ClockJump | Corrupt | Wipe | Remove));
        let kinds = (0..pick(&[1, 2, 3, 5, 8, 20])).map(|_| pick(&usable)).collect();
        Faults { kinds, repairs: Vec::new(), expendable: BTreeSet::new(), bad_clock: None }
    }

    /// Begins with a storage fault, and makes more of them likely.
    pub fn add_corruption(&mut self, world: &mut World) {
        let (target, until) = (index(world.machines.len()), now() + within(1..=ELECTION_MS * 2));
        self.replace(world, Corrupt, target, until);
        self.kinds.push(Corrupt);
    }

    /// Calls `each_step` every millisecond.
    pub fn run_with(
        &mut self,
        world: &mut World,
        for_ms: u64,
        each_step: &mut dyn FnMut(&mut World),
    ) {
        let (end, longest_gap_ms) = (now() + for_ms, pick(&[1, 2, 3]) * ELECTION_MS);
        let mut next = now() + within(0..=100);
        while now() < end {
            if now() >= next {
                self.strike(world);
                next = now() + within(1..=longest_gap_ms);
            }
            let due = self.repairs.extract_if(.., |(at, _)| *at <= now());
            due.for_each(|(_, repair)| repair(world));
            world.step();
            each_step(world);
        }
    }

    pub fn heal(&mut self, world: &mut World) {
        info!("all is healed");
        self.repairs.drain(..).for_each(|(_, repair)| repair(world));
        for machine in &mut world.machines {
            (machine.starts_at, machine.disk.state().trap) = (0, None);
        }
    }

    fn strike(&mut self, world: &mut World) {
        let (fault, any) = (pick(&self.kinds), index(world.machines.len()));
        let target = world.last_leader().filter(|_| one_in(2)).unwrap_or(any);
        // Too short for an election, about as long as one, or longer than anybody waits.
        let until = now() + within(1..=pick(&[ELECTION_MS / 4, ELECTION_MS * 2, ELECTION_MS * 5]));
        info!("{fault:?} of m{target} until {until} ms");
        count(&format!("faults: {fault:?}"));
        let repair = match fault {
            Kill | PowerCut | TornWrite | Blackout | Stop | Pause => {
                hit_process(world, fault, target, until)
            }
            Isolate | Partition | OneWayCut => Some(cut(world, fault, target)),
            ResetConnections | LoseConnections | SlowNetwork | LowBandwidth => {
                hit_network(world, fault, target)
            }
            SlowDisk | StalledDisk | FailingDisk | FullDisk => hit_disk(world, fault, target),
            AllSlow => {
                let [disk_ms, link_ms] = [2, 6].map(|part| pick(&[0, ELECTION_MS / part]));
                slow_down_all(world, within(0..=disk_ms), link_ms);
                Some(Box::new(|world: &mut World| slow_down_all(world, 0, 0)) as Repair)
            }
            ClockJump => Some(jump(world, *self.bad_clock.get_or_insert(target))),
            Transfer => {
                let to = if one_in(2) { address(any) } else { String::new() };
                change(world, ClusterChange::Transfer, to);
                None
            }
            Corrupt | Wipe | Remove => self.replace(world, fault, target, until),
        };
        self.repairs.extend(repair.map(|repair| (until, repair)));
        if fault == Pause && one_in(2) {
            // A machine that was suspended gets the packets it has missed only when they are resent.
            self.repairs.push((until + within(0..=50), cut(world, Isolate, target)));
        }
        if self.kinds.contains(&TornWrite) && one_in(2) {
            // Cuts are too rare for the other traps to hit them.
            set_trap(world, target, Operation::Cut, DiskFault::Crash);
        }
    }

    pub fn replace(
        &mut self,
        world: &mut World,
        fault: Fault,
        wanted: usize,
        until: u64,
    ) -> Option<Repair> {
        if self.expendable.len() < world.machines.len() / 2 {
            self.expendable.insert(wanted);
        }
        let target = *self.expendable.range(wanted..).next().or(self.expendable.first())?;
        if fault == Corrupt {
            hit_storage(world, target, until);
            return None;
        }
        if fault == Wipe {
            world.machines[target].replace_disk();
            world.machines[target].starts_at = until;
            return None;
        }
        world.removed.insert(target);
        change(world, ClusterChange::Remove, address(target));
        Some(Box::new(move |world| change(world, ClusterChange::Add, address(target))))
    }
}

/// Adds a time to every piece of work on every disk, and to every message.
pub fn slow_down_all(world: &World, disk_ms: u64, link_ms: u64) {
    world.machines.iter().for_each(|machine| machine.disk.state().added_ms = disk_ms);
    world.network.state().added_ms = link_ms;
}

/// Sometimes ends a process that is copying files, at once or while it installs them.
pub fn disturb_copying(machine: &mut Machine) {
    if !one_in(6) || machine.is_down() || !machine.is_receiving() {
        return;
    }
    count("faults during a copy of files");
    let (operations, fault) = (within(0..=40), pick(&[DiskFault::Crash, DiskFault::Error]));
    match index(4) {
        0 => machine.kill(),
        1 => machine.cut_power(),
        _ => machine.disk.state().trap = Some(Trap { after: Operation::Rename, operations, fault }),
    }
}

/// Only members that an operator may have removed need an operator to come back.
pub fn add_removed(world: &World) {
    world.removed.iter().for_each(|machine| change(world, ClusterChange::Add, address(*machine)));
}

/// Asks any member for a change, as an operator would. It may well be refused.
fn change(world: &World, action: ClusterChange, member: String) {
    let Some(server) = world.machines[index(world.machines.len())].server() else { return };
    let request = ChangeClusterRequest { action: action.number(), member: member.clone() };
    let reply = Connection::new(server, "operator").call(Request::ChangeCluster(request));
    world.spawn(async move {
        let reply = reply.await;
        info!("{action:?} {member}: {reply:?}");
        match reply {
            Ok(_) => count(&format!("changes: {action:?}")),
            Err(error) if !error.is_refusal() => count("changes left open"),
            Err(_) => {}
        }
    });
}

fn set_trap(world: &World, target: usize, after: Operation, fault: DiskFault) {
    world.machines[target].disk.state().trap =
        Some(Trap { after, operations: within(0..=6), fault });
}

fn some_operation() -> Operation {
    pick(&[Operation::Any, Operation::Any, Operation::Vote, Operation::Cut, Operation::Rename])
}

fn hit_process(world: &mut World, fault: Fault, target: usize, until: u64) -> Option<Repair> {
    let machine = &mut world.machines[target];
    match fault {
        Kill => machine.kill(),
        PowerCut => machine.cut_power(),
        Stop => machine.stop(!one_in(4)),
        Blackout => {
            for machine in world.machines.iter_mut().filter(|_| !one_in(6)) {
                machine.cut_power();
                machine.starts_at = within(now()..=until);
            }
        }
        TornWrite => {
            set_trap(world, target, some_operation(), DiskFault::Crash);
            return None;
        }
        _ => {
            machine.pause.get_or_insert(Pause { since: now(), stops_timers: one_in(2) });
            return Some(Box::new(move |world| world.machines[target].resume()));
        }
    }
    world.machines[target].starts_at = until;
    None
}

fn cut(world: &mut World, fault: Fault, target: usize) -> Repair {
    let machines = 0..world.machines.len();
    let inside: Vec<_> =
        machines.clone().filter(|m| *m == target || (fault == Partition && one_in(3))).collect();
    let (shape, mut cuts) = (index(4), Vec::new());
    for b in machines.filter(|m| !inside.contains(m)) {
        for a in inside.iter().copied().filter(|_| fault == Isolate || !one_in(4)) {
            let (out, back) = (Cut::Bytes { from: a, to: b }, Cut::Bytes { from: b, to: a });
            match (fault, shape) {
                (OneWayCut, 0) => cuts.push(out),
                (OneWayCut, 1) => cuts.push(back),
                (OneWayCut, 2) => cuts.push(Cut::Connections { from: a, to: b }),
                (OneWayCut, _) => cuts.push(Cut::Connections { from: b, to: a }),
                _ => cuts.extend([out, back]),
            }
        }
    }
    info!("{cuts:?}");
    world.network.state().cuts.extend(&cuts);
    // A leader that is cut off writes these, often into a new segment, and must remove them later.
    if let (Some(server), Some(_)) =
        (world.machines[target].server(), world.clients.stream_ids.get())
    {
        for _ in 0..index(3) {
            world.spawn(world.clients.clone().append_once(server.clone(), 40 << 10));
        }
    }
    Box::new(move |world| world.network.state().cuts.retain(|cut| !cuts.contains(cut)))
}

fn hit_network(world: &mut World, fault: Fault, target: usize) -> Option<Repair> {
    let mut network = world.network.state();
    match fault {
        ResetConnections => network.reset_connections(target),
        LoseConnections => network.lose_connections(target),
        LowBandwidth => {
            network.slow_links.insert(target, SlowLink::new(pick(&[20, 100, 500])));
            return Some(Box::new(move |world| {
                _ = world.network.state().slow_links.remove(&target)
            }));
        }
        _ => {
            network.slow_ms.insert(target, within(20..=ELECTION_MS));
            return Some(Box::new(move |world| _ = world.network.state().slow_ms.remove(&target)));
        }
    }
    None
}

fn hit_disk(world: &mut World, fault: Fault, target: usize) -> Option<Repair> {
    let disk = world.machines[target].disk.clone();
    match fault {
        SlowDisk if one_in(2) => {
            disk.state().added_ms = within(20..=ELECTION_MS / 2);
            Some(Box::new(move |_| disk.state().added_ms = 0))
        }
        SlowDisk => {
            disk.state().slow_ms = within(20..=ELECTION_MS);
            Some(Box::new(move |_| disk.state().slow_ms = 0))
        }
        StalledDisk => {
            disk.state().is_stalled = true;
            Some(Box::new(move |_| disk.state().is_stalled = false))
        }
        FailingDisk => {
            set_trap(world, target, some_operation(), DiskFault::Error);
            None
        }
        _ if one_in(4) => {
            set_trap(world, target, some_operation(), DiskFault::Full);
            None
        }
        _ => {
            // Members get the same entries, so their disks tend to fill up together.
            let are_all = one_in(3);
            for machine in world.machines.iter_mut().filter(|m| are_all || m.number == target) {
                machine.set_free_bytes(Some(pick(&[0, 300, 20 << 10])));
            }
            Some(Box::new(|world| world.machines.iter_mut().for_each(|m| m.set_free_bytes(None))))
        }
    }
}

/// Damage matters most if a bare majority has the entries, and the rest of it crashes too.
fn hit_storage(world: &mut World, target: usize, until: u64) {
    let mut others = Vec::from_iter((0..world.machines.len()).filter(|m| *m != target));
    others.sort_by_key(|machine| Some(*machine) == world.last_leader());
    if one_in(2) {
        let (behind, holders) = others.split_at(others.len() / 2);
        behind.iter().for_each(|machine| _ = hit_process(world, Kill, *machine, now() + 150));
        world.run_for(150);
        let until = now() + within(1..=ELECTION_MS * 5);
        holders.iter().for_each(|machine| _ = hit_process(world, PowerCut, *machine, until));
    }
    corrupt(&mut world.machines[target], pick(&corruption::ALL), within(0..=12));
    world.machines[target].starts_at = until;
}

fn jump(world: &mut World, target: usize) -> Repair {
    let clock = world.machines[target].clock.clone();
    let ahead_ms = pick(&[300, 5_000, 7_200_000]) * pick(&[1, -1]);
    info!("the clock of m{target} is {ahead_ms} ms ahead");
    clock.ahead_ms.store(ahead_ms, Ordering::Relaxed);
    Box::new(move |_| clock.ahead_ms.store(0, Ordering::Relaxed))
}
