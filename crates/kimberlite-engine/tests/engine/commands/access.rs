//! The grants, access records and syncs of commands.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, Grants, Storage};
use kimberlite_testbed::wait_until;
use kimberlite_wire::ErrorCode::{EventIdConflict, PermissionDenied, StreamNotFound};
use kimberlite_wire::*;

use super::*;
use crate::gated_disk::{GatedDisk, work_of};
use crate::removal::site::*;

fn chart(subject: &str) -> CommandPart {
    CommandPart { data_class: DataClass::Phi.number(), ..part(subject) }
}

fn granted(site: &Site, name: &str, grants: &[&str]) -> Client {
    let plain = client(&site.engine, name, 1, Role::Writer);
    let caller = plain.caller.restricted_to(Some(Grants::parse(grants).unwrap()));
    Client { caller: Arc::new(caller), ..plain }
}

/// The access report has a load, a snapshot's commit and a conflict, each only for its subject.
#[test]
fn every_use_of_phi_is_reported() {
    let site = Site::new(1);
    let known = command([chart("a"), chart("b")]).run(&site, &["1", "1"]).unwrap().versions[0];
    let by = |name| client(&site.engine, name, 1, Role::Writer);
    let from_snapshot = command([snapshot(chart("a"), known)]);
    command([chart("a")]).load(&by("loader")).unwrap();
    from_snapshot.load(&by("resumer")).unwrap();
    from_snapshot.commit(&by("committer"), &["2"]).unwrap();
    from_snapshot.commit(&by("loser"), &["2"]).unwrap_err();
    let readers = |subject| {
        site.text(&format!(
            "SELECT group_concat(principal, ' ') FROM (SELECT DISTINCT principal FROM _access \
             WHERE subject = '{subject}' AND operation IN ('read', 'append_if') ORDER BY id)"
        ))
    };
    assert_eq!([readers("a"), readers("b")], ["loader resumer committer loser", ""]);
}

/// A snapshot's command takes one sync, which includes its access record, and reads nothing.
#[test]
fn a_snapshot_takes_one_sync() {
    let folder = tempfile::tempdir().unwrap();
    let storage = Storage::Disk(Arc::new(GatedDisk::new(folder.path())));
    let client = Client { may_block: true, ..root(&open(EngineOptions { storage, ..small() })) };
    let mut known = command([chart("a")]).id("first").run(&client, &["1"]).unwrap().versions[0];
    wait_until("the calling thread commits", || {
        let before = client.audited().len();
        let pay = command([snapshot(chart("a"), known)]).id(&before.to_string());
        let work = work_of(|| known = pay.commit(&client, &["2"]).unwrap().versions[0]);
        let records = client.audited().split_off(before);
        assert_eq!(records.iter().filter(|it| it["subjects"][0] == "a").count(), 1);
        assert!(work.syncs <= 1 && work.reads == 0, "{work:?}");
        work.syncs == 1
    });
}

/// A load takes one small read for each event, and its commit takes none.
#[test]
fn a_load_and_its_commit_read_each_event_once() {
    let folder = tempfile::tempdir().unwrap();
    let storage = Storage::Disk(Arc::new(GatedDisk::new(folder.path())));
    let client = writer(&open(EngineOptions { storage, ..small() }));
    client.engine.enable_removal();
    let filler = client.stream("filler");
    for _ in 0..20 {
        emit(&client, "a", "1");
        client.append(filler, &[&[0; 40_000]]).unwrap();
    }
    let pay = command([CommandPart { summary_types: Vec::new(), ..part("a") }]).id("r");
    let mut loaded = pay.loaded(&client).unwrap();
    assert!(work_of(|| loaded = pay.loaded(&client).unwrap()).reads <= 20);
    assert_eq!(work_of(|| drop(loaded.commit(&client, &["2"]).unwrap())).reads, 0);
}

/// A stream that the caller may not read never loads as empty.
#[test]
fn a_hidden_stream_is_not_empty() {
    let site = Site::new(1);
    emit(&site, "a", "1");
    for grants in [&["read:t"][..], &["read:t", "append,create:s"], &["read:t", "create:*"]] {
        let caller = granted(&site, "ann", grants);
        for stream in ["s", "missing"] {
            let part = CommandPart { stream: stream.into(), ..part("a") };
            assert_eq!(code(command([part]).load(&caller)), PermissionDenied);
        }
    }
    let existing = CommandPart { creates_stream: false, ..part("a") };
    assert_eq!(code(command([existing]).load(&granted(&site, "ann", &["read:t"]))), StreamNotFound);
}

/// An append grant suffices for an append-only part, and repeats only the caller's own command.
#[test]
fn an_append_only_part_needs_no_read_grant() {
    let site = Site::new(1);
    site.stream("s");
    let fee = command([append_only("fee")]).id("r");
    let [ann, bob] = ["ann", "bob"].map(|name| granted(&site, name, &["append:s"]));
    assert!(!fee.commit(&ann, &["1"]).unwrap().repeated);
    assert!(fee.commit(&ann, &["1"]).unwrap().repeated);
    assert_eq!(code(fee.commit(&bob, &["1"])), EventIdConflict);
    let reader = granted(&site, "cy", &["read:s"]);
    assert_eq!(code(command([part("a")]).run(&reader, &["1"])), PermissionDenied);
}
