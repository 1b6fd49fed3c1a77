//! The readers and workers that the last search of a request waits for.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kimberlite_wire::*;

use super::filings::{ACCEPT, decide, file, statement};
use super::requests::blockers;
use super::site::*;
use crate::support::*;

const LEASE: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A worker of the group that is named after the stream that it reads.
struct Worker {
    stream: &'static str,
    id: u64,
}

impl Worker {
    fn join(site: &Site, stream: &'static str, id: u64) -> Worker {
        let worker = Worker { stream, id };
        worker.catch_up(site);
        worker
    }

    fn heartbeat(&self, site: &Site, commits: Vec<PartitionLease>) -> Vec<PartitionLease> {
        let request = GroupHeartbeatRequest { commits, ..request(self.stream, self.id) };
        call!(site, GroupHeartbeat, request).unwrap().owned
    }

    /// Renews the lease, and passes no event.
    fn stay(&self, site: &Site) {
        self.heartbeat(site, Vec::new());
    }

    fn catch_up(&self, site: &Site) {
        let lease = self.heartbeat(site, Vec::new()).remove(0);
        let place = Place::before(site.engine.position() + 1);
        self.heartbeat(site, vec![PartitionLease { place, ..lease }]);
    }
}

fn request(stream: &str, worker: u64) -> GroupHeartbeatRequest {
    GroupHeartbeatRequest {
        name: stream.into(),
        worker,
        partition_count: 1,
        filter: EventFilter::default().stream_prefix(stream),
        ..Default::default()
    }
}

fn pass(site: &Site, elapsed: Duration) {
    site.clock.0.fetch_add(elapsed.as_nanos() as u64, Ordering::SeqCst);
    site.engine.age_worker_leases(elapsed);
}

/// The blockers of `r` after a compaction.
fn open_for(site: &Site) -> String {
    drop(statement(site));
    blockers(site)
}

/// A group counts even if the request erases nothing in its streams, because another request has
/// erased the event that the worker holds.
#[test]
fn every_running_group_must_pass_the_request() {
    let site = Site::new(1);
    let [visits, labs, letters] = ["visits", "labs", "letters"].map(|name| site.stream(name));
    let worker = Worker::join(&site, "visits", 1);
    site.visit(visits, "person/a");
    site.visit(labs, "person/a");
    site.erase(at_offsets(visits, &[0])).unwrap();
    file(&site, &["person/a"]);
    worker.stay(&site);
    assert_eq!(open_for(&site), "reader visits");
    site.visit(letters, "person/a");
    worker.catch_up(&site);
    assert_eq!(open_for(&site), "new_events 1");
}

/// A second request for a person finds nothing to erase, but still waits for the notices of the
/// first one.
#[test]
fn a_second_request_waits_for_earlier_notices() {
    let site = Site::new(1);
    let [visits, letters] = ["visits", "letters"].map(|name| site.stream(name));
    site.visit(visits, "person/a");
    let claim = ClaimReaderRequest { name: "mail".into(), owner: 1, ..Default::default() };
    let claim = Tagged::from(Request::ClaimReader(claim)).with(tag::REMOVAL_NOTICES, true);
    block_on(site.engine.execute(&site.caller, claim, Default::default(), None, true)).unwrap();
    site.erase(of_subject("person/a")).unwrap();
    file(&site, &["person/a"]);
    decide(&site, ACCEPT);
    assert_eq!(open_for(&site), "reader mail");
    site.visit(letters, "person/a");
    let place = Place::before(site.engine.position() + 1);
    let commit = CommitReaderRequest { name: "mail".into(), owner: 1, place, release: true };
    call!(site, CommitReader, commit).unwrap();
    assert_eq!(open_for(&site), "new_events 1");
}

/// The second worker of a chain may hold a derived event that another request has erased.
#[test]
fn a_removed_finding_is_waited_for_too() {
    let site = Site::new(1);
    let [visits, letters, mails] = ["visits", "letters", "mails"].map(|name| site.stream(name));
    let [first, second] = ["visits", "letters"].map(|stream| Worker::join(&site, stream, 1));
    site.visit(visits, "person/a");
    file(&site, &["person/a"]);
    second.catch_up(&site);
    site.visit(letters, "person/a");
    site.erase(at_offsets(letters, &[0])).unwrap();
    first.catch_up(&site);
    second.stay(&site);
    assert_eq!(open_for(&site), "reader letters");
    site.visit(mails, "person/a");
    second.catch_up(&site);
    assert_eq!(open_for(&site), "new_events 1");
}

/// The append of a worker that has lost its lease may arrive for one request timeout, whether or
/// not another worker takes over, and also after a restart has forgotten the lease.
#[test]
fn a_lapsed_worker_blocks_for_one_request_timeout() {
    for (is_replaced, restarts) in [(false, false), (true, false), (true, true)] {
        let mut site = Site::new(1);
        site.visit(site.stream("visits"), "person/a");
        Worker { stream: "visits", id: 1 }.stay(&site);
        file(&site, &["person/a"]);
        pass(&site, LEASE);
        let successor = is_replaced.then(|| Worker::join(&site, "visits", 2));
        if restarts {
            site.engine.close();
            site = site.on(site.disk.restart());
        }
        let wait = |elapsed| {
            pass(&site, elapsed);
            successor.iter().for_each(|worker| worker.catch_up(&site));
            open_for(&site)
        };
        assert_eq!(wait(LEASE), "worker visits");
        assert_eq!(wait(REQUEST_TIMEOUT - LEASE), "complete");
    }
}

/// Workers that crash after they have passed the request do not block it.
#[test]
fn a_later_lapse_blocks_nothing() {
    let site = Site::new(1);
    site.visit(site.stream("visits"), "person/a");
    let [slow, crashing] = ["letters", "visits"].map(|stream| Worker::join(&site, stream, 1));
    file(&site, &["person/a"]);
    crashing.catch_up(&site);
    pass(&site, LEASE);
    slow.catch_up(&site);
    assert_eq!(open_for(&site), "complete");
}

/// A worker that leaves during a handler, or whose group is deleted, may still append too.
#[test]
fn a_handler_outlives_its_worker_and_its_group() {
    for is_deleted in [false, true] {
        let mut site = Site::new(1);
        site.visit(site.stream("visits"), "person/a");
        Worker { stream: "visits", id: 1 }.stay(&site);
        file(&site, &["person/a"]);
        if is_deleted {
            call!(site, DeleteReader, DeleteReaderRequest { name: "visits".into() }).unwrap();
            site.engine.close();
            site = site.on(site.disk.restart());
        } else {
            let request = GroupHeartbeatRequest { leave: true, ..request("visits", 1) };
            let leave = Tagged::from(Request::GroupHeartbeat(request));
            let leave = leave.with(tag::LEAVES_HANDLER, true);
            block_on(site.engine.execute(&site.caller, leave, Default::default(), None, true))
                .unwrap();
        }
        assert_eq!(open_for(&site), "worker visits");
        pass(&site, LEASE + REQUEST_TIMEOUT);
        assert_eq!(open_for(&site), "complete");
    }
}

/// The first events of an unmatched subject may arrive until someone accepts it.
#[test]
fn the_last_search_follows_the_acceptance() {
    let site = Site::new(1);
    let labs = site.stream("labs");
    let filed = file(&site, &["person/a"]).0.position;
    assert_eq!(open_for(&site), "unmatched");
    site.visit(labs, "person/a");
    assert_eq!(decide(&site, ACCEPT).0.position, filed);
    assert_eq!(open_for(&site), "new_events 1");
}
