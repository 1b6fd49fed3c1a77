//! Restores of one tenant, and restores of databases that a tenant has left.

use kimberlite_backup::RestorePoint::{Latest, Position};

use super::moves::{furnish, inventory};
use super::*;

/// One tenant returns to an earlier position, with its later erasures and holds but without
/// anything of the other tenant. Restoring that copy to the same position names the same writers.
#[test]
fn one_tenant_is_recovered() {
    let site = Site::new();
    furnish(site.old(), 1, "stranger");
    furnish(site.old(), MOVING, "own");
    let (client, other) = (site.client(MOVING), site.client(1));
    let target = visit(&client, "own-ann").unwrap();
    let checkpoint = client.signed_checkpoint(&Default::default()).unwrap();
    let (signed, before) = (site.old().engine().position(), inventory(&client));
    site.place.back_up("db").unwrap();
    site.restore("signed", Position(signed), Some(MOVING)).unwrap();
    let server = site.serve("signed");
    let restored = connect(&server, MOVING, "operator").unwrap();
    restored.verify_history(&checkpoint, &public_key("db")).unwrap();
    assert_eq!(inventory(&restored), before);

    visit(&client, "own-mistake").unwrap();
    erase(&client, "own-ann").unwrap();
    visit(&other, "stranger-bob").unwrap();
    erase(&other, "stranger-bob").unwrap();
    for (client, name) in [(&client, "own-later"), (&other, "stranger-later")] {
        client.place_hold(name, &Default::default()).unwrap();
    }
    site.place.back_up("db").unwrap();
    let outcome = site.restore("new", Position(target), Some(MOVING)).unwrap();
    assert_eq!((outcome.reapplied.len(), outcome.later_rules.len()), (1, 1), "{outcome:?}");
    for text in ["stranger", "secret-own-ann", "own-mistake"] {
        assert!(!contains(&site.place.path("new"), text), "{text}");
    }
    assert_refused(site.restore("none", Latest, Some(9)), ErrorCode::TenantNotFound, "tenant 9");

    std::fs::remove_dir_all(site.place.path("backup")).unwrap();
    site.place.back_up("new").unwrap();
    site.restore("whole", Position(target), None).unwrap();
    site.restore("filtered", Position(target), Some(MOVING)).unwrap();
    for folder in ["new", "whole", "filtered"] {
        let server = site.serve(folder);
        let client = connect(&server, MOVING, "operator").unwrap();
        let writers: Vec<(String,)> =
            client.query_as("SELECT written_by FROM own_notes", ()).unwrap();
        assert_eq!(writers, [("operator".into(),), ("shared-service".into(),)], "{folder}");
        assert_eq!(subjects(&client), ["own-kept", "-", "-"], "{folder}");
    }
}

/// Tenants that write at the same time share entries, of which each copy keeps its own blocks.
#[test]
fn shared_entries_are_divided() {
    let site = Site::new();
    let clients = [1, MOVING].map(|id| site.client(id).to_async());
    let streams = [1, MOVING].map(|id| {
        ["a", "b"].map(|name| site.client(id).create_stream(name, DataClass::Phi).unwrap())
    });
    let has_both = |entry: &kimberlite_log::LogEntry| {
        [1, MOVING].iter().all(|id| entry.draft.rows.iter().any(|row| row.tenant_id == *id))
    };
    kimberlite_testbed::wait_until("a shared entry", || {
        block_on(async {
            let mut appends = tokio::task::JoinSet::new();
            for number in 0..40 {
                let (client, stream) =
                    (clients[number % 2].clone(), streams[number % 2][number / 2 % 2]);
                appends.spawn(async move {
                    client.append(stream, [["stranger", "own"][number % 2]]).await.unwrap()
                });
            }
            appends.join_all().await
        });
        entries(&site.place.path("db")).iter().any(has_both)
    });
    site.place.back_up("db").unwrap();
    site.restore("new", Latest, Some(MOVING)).unwrap();
    assert!(!contains(&site.place.path("new"), "stranger"));
    let server = site.serve("new");
    let restored = connect(&server, MOVING, "operator").unwrap();
    assert_eq!(restored.list_streams(), site.client(MOVING).list_streams());
    assert!(streams[1].iter().all(|stream| restored.verify(*stream).unwrap().valid));
}

/// An interrupted copy of one tenant is never taken for that of another, or of all.
#[test]
fn a_restore_resumes_only_its_own_kind() {
    let site = Site::new();
    visit(&site.client(1), "stranger").unwrap();
    visit(&site.client(MOVING), "ann").unwrap();
    for (folder, tenant_id) in [("all", None), ("one", Some(1))] {
        site.move_to(folder, MoveStage::Copied).unwrap();
        site.place.back_up("db").unwrap();
        site.restore(folder, Latest, tenant_id).unwrap();
        let server = site.serve(folder);
        assert_eq!(subjects(&connect(&server, 1, "operator").unwrap()), ["stranger"]);
    }
}

/// The old database can still be restored to any position. A copy from within a freeze is frozen,
/// and loses the events that were erased after it.
#[test]
fn the_old_database_is_restored_around_a_move() {
    let site = Site::new();
    let client = site.client(MOVING);
    visit(&site.client(1), "stays").unwrap();
    let before = ["ann", "bob"].map(|name| visit(&client, name).unwrap())[1];
    site.move_to("cancelled", MoveStage::Frozen).unwrap();
    let frozen = site.place.back_up("db").unwrap().position;
    site.cancel().unwrap();
    erase(&client, "ann").unwrap();
    site.move_to("new", MoveStage::Activated).unwrap();
    site.finish_with("new");
    site.place.back_up("db").unwrap();

    let outcome = site.restore("before", Position(before), None).unwrap();
    assert!(outcome.later_rules[0].description.contains(&site.address), "{outcome:?}");
    let server = site.serve("before");
    assert_eq!(subjects(&connect(&server, MOVING, "operator").unwrap()), ["-", "bob"]);

    site.restore("frozen", Position(frozen), Some(MOVING)).unwrap();
    assert!(!contains(&site.place.path("frozen"), "secret-ann"));
    let server = site.serve("frozen");
    assert_moved(visit(&connect(&server, MOVING, "operator").unwrap(), "cy"));

    site.restore("after", Latest, None).unwrap();
    assert!(!contains(&site.place.path("after"), "secret-bob"));
    assert_moved(connect(&site.serve("after"), MOVING, "operator"));
    assert_refused(
        site.restore("gone", Latest, Some(MOVING)),
        ErrorCode::TenantNotFound,
        "deleted",
    );
}
