//! Runs whose faults follow a script. Each begins with three members that serve.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::FutureExt;
use kimberlite_cluster::Role;
use kimberlite_wire::{
    ChangeClusterRequest, ClusterChange, CreateStreamRequest, DataClass, Error, ErrorCode, Request,
};

use crate::command_stories;
use crate::connection::{Connection, TENANT};
use crate::join_stories;
use crate::machine::{ELECTION_MS, address};
use crate::network::Cut;
use crate::operation_stories;
use crate::recovery_stories;
use crate::removal;
use crate::repair_stories;
use crate::run::{SETTLING_MS, wait_for_append};
use crate::signing;
use crate::slow_stories;
use crate::stall_stories;
use crate::trace::now;
use crate::world::World;

/// It gets the numbers of the leader and of the two followers.
type Story = fn(&mut World, [usize; 3]);

pub const ALL: [(&str, Story); 58] = [
    ("a deposed leader commits no command", command_stories::a_deposed_leader_commits_no_command),
    ("a replacement copies files", join_stories::a_replacement_copies_files),
    ("a copy resumes", join_stories::a_copy_resumes),
    ("a voter survives a crash in its copy", join_stories::a_voter_survives_a_crash_in_its_copy),
    ("damage is repaired before it is copied", join_stories::damage_is_repaired_first),
    ("the leader skips the copied entries", join_stories::the_leader_skips_the_copied_entries),
    ("a copy has no erased event", removal::stories::a_copy_has_no_erased_event),
    ("a join outlasts compactions", removal::stories::a_join_outlasts_compactions),
    ("slow disks elect a leader", slow_stories::slow_disks_elect_a_leader),
    ("slow links elect a leader", slow_stories::slow_links_elect_a_leader),
    ("a large entry crosses a slow link", slow_stories::a_large_entry_crosses_a_slow_link),
    ("a leader behind a slow link stays", slow_stories::a_leader_behind_a_slow_link_stays),
    ("an entry is sent once", slow_stories::an_entry_is_sent_once),
    ("a replacement receives an entry once", slow_stories::a_replacement_receives_an_entry_once),
    ("a slow leader hands over", slow_stories::a_slow_leader_hands_over),
    ("a futile handover is avoided", slow_stories::a_futile_handover_is_avoided),
    ("expired events are not transferred", removal::stories::expired_events_are_not_transferred),
    ("a log without its start is copied", removal::stories::a_log_without_its_start_is_copied),
    (
        "an offline repair resurrects nothing",
        removal::stories::an_offline_repair_resurrects_nothing,
    ),
    ("a block is given up", removal::stories::a_block_without_a_copy_is_given_up),
    ("no log ends before a removal record", removal::stories::no_log_ends_before_a_removal_record),
    ("expiry frees full disks", removal::stories::expiry_frees_full_disks),
    ("a new leader finishes a request", removal::stories::a_new_leader_finishes_a_request),
    ("the status covers every member", removal::stories::the_status_covers_every_member),
    ("catching up copies no erased event", removal::stories::catching_up_copies_no_erased_event),
    ("a packed first segment heals", removal::stories::a_packed_first_segment_heals),
    ("an unapplied copy is used", stall_stories::an_unapplied_copy_is_used),
    ("a copy in memory is used", stall_stories::a_copy_in_memory_is_used),
    ("a stall is explained", stall_stories::a_stall_is_explained),
    ("a stalled leader is replaced", stall_stories::a_stalled_leader_is_replaced),
    ("full disks keep their reserve", operation_stories::full_disks_keep_their_reserve),
    ("a large append notices a full disk", operation_stories::a_large_append_notices_a_full_disk),
    ("a spent reserve leaves a leader", operation_stories::a_spent_reserve_leaves_a_leader),
    ("only an outvoted clock is blamed", operation_stories::only_an_outvoted_clock_is_blamed),
    ("a removal notices a crash", operation_stories::a_removal_notices_a_crash),
    ("a promotion notices a crash", operation_stories::a_promotion_notices_a_crash),
    ("an old cluster upgrades", operation_stories::an_old_cluster_upgrades),
    ("new features wait for the last member", operation_stories::new_features_wait),
    ("a dead old member is removed", operation_stories::a_dead_old_member_is_removed),
    ("the scrub heals every member", repair_stories::the_scrub_heals_every_member),
    ("a member joins two damaged ones", repair_stories::a_member_joins_two_damaged_ones),
    ("a member joins two unrepairable ones", repair_stories::a_member_joins_two_unrepairable_ones),
    ("parity repairs what no member has", repair_stories::parity_repairs_what_no_member_has),
    (
        "damage stays known until a copy returns",
        repair_stories::damage_stays_known_until_a_copy_returns,
    ),
    ("verify covers every member", repair_stories::verify_covers_every_member),
    ("a full leader hands over", a_full_leader_hands_over),
    ("a clock that was set right works", a_clock_that_was_set_right_works),
    ("all clocks go back and return", all_clocks_go_back_and_return),
    ("all members start a year ahead", all_members_start_a_year_ahead),
    ("the only copy is awaited", recovery_stories::the_only_copy_is_awaited),
    ("a leader restores lost entries", recovery_stories::a_leader_restores_lost_entries),
    (
        "torn writes everywhere need no operator",
        recovery_stories::torn_writes_everywhere_need_no_operator,
    ),
    ("a loss on a majority is reported", recovery_stories::a_loss_on_a_majority_is_reported),
    ("a rollback is detected", recovery_stories::a_rollback_is_detected),
    ("signing survives a failover", signing::signing_survives_a_failover),
    ("all clocks jump", all_clocks_jump),
    ("a member that is ready takes the lead", a_member_that_is_ready_takes_the_lead),
    ("a change without a majority stays open", a_change_without_a_majority_stays_open),
];

const TWO_HOURS_MS: i64 = 7_200_000;

pub fn tell(story: Story) {
    let mut world = World::new(3);
    // The clients only create their tenant and streams.
    world.clients.state().is_ending = true;
    let clients = world.spawn(world.clients.clone().run());
    wait(&mut world, "the cluster forms", |world| world.is_whole() && clients.is_finished());
    wait_for_append(&mut world);
    world.run_for(ELECTION_MS);
    let leader = world.last_leader().unwrap();
    story(&mut world, [leader, (leader + 1) % 3, (leader + 2) % 3]);
    // The process ends, and closing engines would only take time.
    std::mem::forget(world);
}

pub fn wait(world: &mut World, what: &str, holds: impl Fn(&World) -> bool) {
    world.run_until(what, now() + SETTLING_MS, holds);
}

pub fn leads(world: &World, machine: usize) -> bool {
    let member = world.machines[machine].member();
    member.is_some_and(|member| matches!(*member.role().borrow(), Role::Leader { .. }))
}

pub fn set_clock(world: &World, machine: usize, ahead_ms: i64) {
    world.machines[machine].clock.ahead_ms.store(ahead_ms, Ordering::Relaxed);
}

/// What one member knows to be wrong with another.
pub fn problem(world: &World, asked: usize, machine: usize) -> String {
    let members = world.machines[asked].view().unwrap().1.status.members;
    members.into_iter().find(|member| member.address == address(machine)).unwrap().problem
}

/// Creates a new stream; CLOSED if no answer comes.
pub fn write(world: &mut World, machine: usize) -> Result<(), Error> {
    let (name, data_class) = (format!("s{}", now()), DataClass::NonPhi.number());
    let connection = Connection::new(world.machines[machine].server().unwrap(), "writer");
    let request = Request::CreateStream(CreateStreamRequest { name, data_class });
    world.finish(connection.call(request)).map(drop)
}

/// Waits for the answer, however long it takes.
pub fn change(
    world: &mut World,
    asked: usize,
    action: ClusterChange,
    of: usize,
) -> Result<(), Error> {
    let server = world.machines[asked].server().unwrap();
    let caller =
        server.member.engine().caller("operator", TENANT, kimberlite_wire::Role::Admin, true);
    let request = ChangeClusterRequest { action: action.number(), member: address(of) };
    let reply =
        server.member.execute(&caller, Request::ChangeCluster(request).into(), Bytes::new(), None);
    let answered = server.runtime.spawn(reply);
    wait(world, "the change is answered", |_| answered.is_finished());
    answered.now_or_never().unwrap().unwrap().map(drop)
}

/// No writer is told that the disk is full while others have room, and operators are.
fn a_full_leader_hands_over(world: &mut World, [leader, follower, _]: [usize; 3]) {
    world.machines[leader].set_free_bytes(Some(0));
    let server = world.machines[leader].server().unwrap();
    while world.finish(world.clients.clone().append_once(server.clone(), 24 << 10)) {}
    let refused = write(world, leader).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ClusterUnavailable, "{refused}");
    wait_for_append(world);
    assert_ne!(world.last_leader(), Some(leader));
    wait(world, "it is reported", |world| problem(world, follower, leader) == "its disk is full");
}

/// No peer can vouch for its clock, but the log shows that the jump was a correction.
fn a_clock_that_was_set_right_works(world: &mut World, [leader, peer, absent]: [usize; 3]) {
    world.machines.iter_mut().for_each(|machine| machine.kill());
    world.machines[absent].starts_at = u64::MAX;
    world.network.state().cuts.push(Cut::Connections { from: peer, to: leader });
    set_clock(world, leader, -TWO_HOURS_MS);
    wait(world, "it starts", |world| world.machines[leader].member().is_some());
    set_clock(world, leader, 0);
    wait(world, "it leads", |world| leads(world, leader));
    world.run_for(ELECTION_MS);
    write(world, leader).unwrap();
}

/// Neither step needs a confirmation, and the status warns in between.
fn all_clocks_go_back_and_return(world: &mut World, _: [usize; 3]) {
    for ahead_ms in [-TWO_HOURS_MS, 0] {
        (0..3).for_each(|machine| set_clock(world, machine, ahead_ms));
        world.run_for(ELECTION_MS * 2);
        write(world, world.last_leader().unwrap()).unwrap();
        assert_eq!(problem(world, 0, 0).contains("the log is ahead"), ahead_ms < 0);
    }
}

/// Members that agree on an implausible time cannot vouch for each other.
fn all_members_start_a_year_ahead(world: &mut World, _: [usize; 3]) {
    world.machines.iter_mut().for_each(|machine| machine.kill());
    (0..3).for_each(|machine| set_clock(world, machine, 365 * 12 * TWO_HOURS_MS));
    wait(world, "a member leads", |world| (0..3).any(|machine| leads(world, machine)));
    world.run_for(ELECTION_MS * 2);
    let refused = write(world, world.last_leader().unwrap()).unwrap_err();
    assert!(refused.detail.contains("clock confirm"), "{refused}");
    (0..3).for_each(|machine| set_clock(world, machine, 0));
    world.run_for(ELECTION_MS * 2);
    wait_for_append(world);
    assert_eq!(problem(world, 0, 0), "");
}

/// The time would bind all later events, so writers are told, as by a single node.
fn all_clocks_jump(world: &mut World, _: [usize; 3]) {
    (0..3).for_each(|machine| set_clock(world, machine, TWO_HOURS_MS));
    // The leader may hand over before it knows that the others are no better.
    world.run_for(ELECTION_MS * 2);
    let refused = write(world, world.last_leader().unwrap()).unwrap_err();
    assert!(refused.code == ErrorCode::Internal && refused.detail.contains("jumped"), "{refused}");
    // Not even a rolling restart confirms the time.
    for machine in 0..3 {
        world.machines[machine].kill();
        wait(world, "it starts", |world| world.machines[machine].member().is_some());
        world.run_for(ELECTION_MS * 5);
        let refused = write(world, world.last_leader().unwrap()).unwrap_err();
        assert!(refused.detail.contains("jumped"), "{refused}");
    }
    world.machines[0].member().unwrap().engine().confirm_clock();
    world.run_for(ELECTION_MS * 3);
    wait_for_append(world);
}

/// As in a rolling restart: the leader's last survey has not seen it yet.
fn a_member_that_is_ready_takes_the_lead(world: &mut World, [leader, follower, _]: [usize; 3]) {
    world.machines[follower].kill();
    world.machines[follower].starts_at = u64::MAX;
    world.run_for(ELECTION_MS * 2);
    let refused = change(world, leader, ClusterChange::Transfer, follower).unwrap_err();
    assert!(refused.detail.contains("cannot lead: it does not respond"), "{refused}");
    world.machines[follower].starts_at = 0;
    let is_ready = |world: &World| world.machines[follower].view().is_some_and(|view| view.0);
    wait(world, "it is ready", is_ready);
    change(world, leader, ClusterChange::Transfer, follower).unwrap();
    wait(world, "it leads", |world| leads(world, follower));
}

/// The leader has logged it, so the answer must not say that nothing was done.
fn a_change_without_a_majority_stays_open(world: &mut World, [leader, one, other]: [usize; 3]) {
    [one, other].iter().for_each(|at| world.machines[*at].disk.state().is_stalled = true);
    let open = change(world, leader, ClusterChange::Remove, other).unwrap_err();
    assert!(open.code == ErrorCode::Timeout && !open.is_refusal(), "{open}");
}
