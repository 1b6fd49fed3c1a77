//! A release and an activation each need exactly the other database's checkpoint.

use kimberlite::CallOptions;
use kimberlite_proof::Checkpoint;
use kimberlite_wire::MoveAction::{self, Activate, Cancel, Check, Release, Sign};
use kimberlite_wire::MoveTenantRequest;

use super::*;

pub fn send(server: &Server, request: MoveTenantRequest) -> Result<String, Error> {
    let client = connect(server, server.engine().tenant_ids()[0], "operator")?.to_core();
    Ok(client.move_tenant(request, &CallOptions::default())?.checkpoint)
}

fn step(
    server: &Server,
    action: MoveAction,
    [successor, source]: [&str; 2],
) -> Result<String, Error> {
    send(
        server,
        MoveTenantRequest {
            tenant_id: MOVING,
            action: action.number(),
            successor_checkpoint: successor.into(),
            source_checkpoint: source.into(),
            ..Default::default()
        },
    )
}

fn forged(signed: &str, key: &str, change: impl FnOnce(&mut Checkpoint)) -> String {
    let mut checkpoint = Checkpoint::parse_unverified(signed).unwrap();
    change(&mut checkpoint);
    checkpoint.sign(&Signer::parse_list(&key_file(key)).unwrap())
}

/// Of three copies, only the one that the release names ever becomes writable.
#[test]
fn only_one_copy_is_activated() {
    let site = Site::new();
    let (old, invalid) = (site.old(), ErrorCode::ProofInvalid);
    visit(&site.client(MOVING), "ann").unwrap();
    site.move_to("stale", MoveStage::Verified).unwrap();
    let stale = site.serve("stale");
    let of_stale = step(&stale, Sign, ["", ""]).unwrap();
    site.cancel().unwrap();
    assert_refused(step(old, Release, [&of_stale, ""]), ErrorCode::InvalidArgument, "not frozen");
    assert_refused(
        site.move_to("stale", MoveStage::Activated),
        ErrorCode::OffsetMismatch,
        "cancelled",
    );
    visit(&site.client(MOVING), "bob").unwrap();

    site.move_to("new", MoveStage::Verified).unwrap();
    site.place.back_up("db").unwrap();
    site.restore("twin", RestorePoint::Latest, Some(MOVING)).unwrap();
    let (new, twin) = (site.serve("new"), site.serve("twin"));
    let [of_new, of_twin] = [&new, &twin].map(|copy| step(copy, Sign, ["", ""]).unwrap());
    assert_refused(step(old, Sign, ["", ""]), ErrorCode::InvalidArgument, "neither released");
    let own_origin = kimberlite_proof::origin("new", &old.engine().log_id(), MOVING);
    for (wrong, words) in [
        (of_stale.clone(), "cancelled move"),
        (String::new(), "checkpoint"),
        (forged(&of_new, "db", |_| {}), "not signed by new"),
        (forged(&of_new, "new", |it| it.size -= 1), "does not match"),
        (forged(&of_new, "new", |it| it.root[0] ^= 1), "does not match"),
        (forged(&of_new, "new", |it| it.origin += "0"), "does not belong to tenant"),
        (forged(&of_new, "new", |it| it.origin = own_origin), "another database"),
    ] {
        assert_refused(step(old, Release, [&wrong, ""]), invalid, words);
    }
    assert_refused(
        step(&new, Activate, [&of_new, &forged(&of_new, "db", |_| {})]),
        invalid,
        "does not match",
    );
    assert_refused(step(&new, Cancel, ["", ""]), ErrorCode::InvalidArgument, "this is a copy");

    step(old, Release, [&of_new, ""]).unwrap();
    let released = step(old, Sign, ["", ""]).unwrap();
    site.client(MOVING).verify_history(&released, &public_key("db")).unwrap();
    assert_moved(site.cancel());
    assert_refused(step(old, Release, [&of_twin, ""]), ErrorCode::TenantMoved, "another copy");
    assert_refused(step(&twin, Activate, [&of_new, &released]), invalid, "to this copy");
    assert_refused(step(&twin, Activate, [&of_twin, &released]), invalid, "does not match");
    assert_refused(step(&stale, Activate, [&of_stale, &released]), invalid, "does not match");
    assert_refused(
        step(old, Activate, [&of_new, &released]),
        ErrorCode::InvalidArgument,
        "not frozen",
    );
    assert_refused(
        step(&new, Activate, [&of_new, &forged(&released, "new", |_| {})]),
        invalid,
        "not signed by db",
    );
    for server in [old, &stale, &twin, &new] {
        assert_moved(visit(&connect(server, MOVING, "operator").unwrap(), "cy"));
    }
    step(&new, Activate, [&of_new, &released]).unwrap();
    let moved = connect(&new, MOVING, "operator").unwrap();
    visit(&moved, "cy").unwrap();
    assert_eq!(subjects(&moved), ["ann", "bob", "cy"]);
}

/// The successor trusts only the keys that the freeze names, so without them nothing is released.
#[test]
fn a_replaced_signing_key_prevents_the_release() {
    let mut site = Site::new();
    site.move_to("new", MoveStage::Verified).unwrap();
    std::fs::write(site.place.path("db.key"), key_file("rotated")).unwrap();
    site.restart();
    assert_refused(
        site.move_to("new", MoveStage::Activated),
        ErrorCode::KeyUnavailable,
        "replaced",
    );
    site.cancel().unwrap();
    visit(&site.client(MOVING), "ann").unwrap();
}

/// Malformed terms never enter the ledger.
#[test]
fn bad_terms_are_rejected() {
    let (site, key) = (Site::new(), public_key("new"));
    let check = |tenant_id, addresses: &str, key: &str| {
        let (action, addresses, successor_key) = (Check.number(), addresses.into(), key.into());
        send(
            site.old(),
            MoveTenantRequest { tenant_id, action, addresses, successor_key, ..Default::default() },
        )
    };
    check(MOVING, &"x".repeat(1024), &key).unwrap();
    assert_refused(check(MOVING, &"x".repeat(1025), &key), ErrorCode::LimitExceeded, "addresses");
    assert_refused(check(MOVING, " ", &key), ErrorCode::InvalidArgument, "addresses");
    assert_refused(check(MOVING, "a\x1b", &key), ErrorCode::InvalidArgument, "addresses");
    assert_refused(check(MOVING, "a", &key_file("new")), ErrorCode::InvalidArgument, "private key");
    assert_refused(check(9, "a", &key), ErrorCode::TenantNotFound, "9");
}

/// The checkpoints of a move are those of the real ledger, also of one with several tiles.
#[test] // slow
fn a_long_ledger_is_handed_over() {
    let site = Site::new().listed();
    let client = site.client(MOVING);
    for days in 1..=770 {
        let period = std::time::Duration::from_secs(days * 86_400);
        client.set_policy(&kimberlite::SetPolicyOptions::default().keep_for(period)).unwrap();
    }
    site.move_to("new", MoveStage::Activated).unwrap();
    let server = site.serve("new");
    let record = server.engine().last_move(MOVING).unwrap();
    let moved = connect(&server, MOVING, "operator").unwrap();
    let frozen = moved.verify_history(&record.successor_checkpoint, &public_key("new")).unwrap();
    let released = client.verify_history(&record.source_checkpoint, &public_key("db")).unwrap();
    assert_eq!([frozen.checkpoint_size, released.checkpoint_size], [771, 772]);
}
