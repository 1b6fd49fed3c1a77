//! The old database keeps a tenant until a successor is serving, which holds and retention periods
//! require to be listed.

use std::time::Duration;

use kimberlite::{ExpireOptions, PlaceHoldOptions, SetPolicyOptions};
use kimberlite_proof::Checkpoint;
use kimberlite_wire::MoveEndAction::{self, Challenge, Confirm, Respond};
use kimberlite_wire::{MoveAction, MoveTenantRequest};

use super::evidence::send;
use super::*;

const HELD: &str = "secret-held";

/// The tenant has the event [`HELD`], under a hold or else under a locked period.
fn protected(by_hold: bool) -> Site {
    let site = Site::new();
    let client = site.client(MOVING);
    visit(&client, "held").unwrap();
    if by_hold {
        client.place_hold("case", &PlaceHoldOptions::default().subject("held")).unwrap();
    } else {
        let policy = SetPolicyOptions::default().keep_for(Duration::from_secs(86_400));
        client.set_policy(&policy.locked(true)).unwrap();
    }
    site
}

fn step(server: &Server, action: MoveEndAction, signed: [&str; 2]) -> Result<String, Error> {
    let [source_checkpoint, successor_checkpoint] = signed.map(str::to_string);
    let (tenant_id, action) = (MOVING, action.number());
    let blank = MoveTenantRequest::default();
    send(
        server,
        MoveTenantRequest { tenant_id, action, source_checkpoint, successor_checkpoint, ..blank },
    )
}

/// Nothing is copied or frozen unless one section lists the tenant, the address and every key.
#[test]
fn a_protected_tenant_needs_a_listed_successor() {
    for by_hold in [true, false] {
        let mut site = protected(by_hold);
        let address = site.address.clone();
        let is_refused = |site: &Site| {
            let result = site.move_to("new", MoveStage::Activated);
            assert_refused(result, ErrorCode::Retained, "[[successor]]");
            assert!(!site.place.path("new.restoring").exists() && copies(site.old()).is_empty());
            visit(&site.client(MOVING), "still-served").unwrap();
        };
        is_refused(&site);
        for (tenant_id, address, key) in
            [(1, &address[..], "new"), (MOVING, "other:1", "new"), (MOVING, &address, "other")]
        {
            site.list(tenant_id, address, key);
            is_refused(&site);
        }
        site.list(MOVING, &address, "new");
        let with_own_key = [key_file("new"), Signer::key_file("new", &[9; 32]).unwrap()].join("\n");
        std::fs::write(site.place.path("new.key"), with_own_key).unwrap();
        is_refused(&site);
        std::fs::write(site.place.path("new.key"), key_file("new")).unwrap();
        site.address += ",other:1";
        is_refused(&site);
        site.address = address;
        assert_eq!(site.move_to("new", MoveStage::Activated), Ok(MoveStage::Activated));
        let sql =
            "SELECT 1 FROM _audit WHERE event = 'option_changed' AND text LIKE '%successors%'";
        assert_eq!(site.client(1).query(sql, ()).unwrap().row_count(), 4);
    }
}

/// A hold that is placed during the copy stops the freeze, and a withdrawn section the later steps.
#[test]
fn the_list_is_checked_at_every_step() {
    let mut site = Site::new();
    let (address, retained) = (site.address.clone(), ErrorCode::Retained);
    let (client, options) = (site.client(1).to_async(), site.options(MoveStage::Activated));
    visit(&site.client(MOVING), "held").unwrap();
    let mut hold = |progress| {
        if progress == MoveProgress::Reached(MoveStage::Copied) {
            let place = || site.client(MOVING).place_hold("case", &Default::default()).unwrap();
            std::thread::scope(|scope| _ = scope.spawn(place));
        }
    };
    let result = block_on(move_tenant(&client, &site.place.path("new"), &options, &mut hold));
    assert_refused(result, retained, "[[successor]]");
    assert_eq!(site.old().engine().last_move(MOVING), None);

    for stage in [MoveStage::Verified, MoveStage::Activated] {
        site.list(MOVING, &address, "new");
        site.move_to("new", stage).unwrap();
        site.list(MOVING, &address, "other");
        let result = match stage {
            MoveStage::Verified => site.move_to("new", MoveStage::Activated).map(drop),
            _ => (site.serve_at_address("new"), site.finish().map(drop)).1,
        };
        assert_refused(result, retained, "[[successor]]");
    }
    assert!(site.keeps(HELD));
}

/// Only the active successor, at the recorded address and with the recorded key, ends the protection.
#[test]
fn events_stay_until_the_successor_serves() {
    for by_hold in [true, false] {
        let mut site = protected(by_hold).listed();
        assert_refused(site.finish(), ErrorCode::InvalidArgument, "has not been released");
        site.move_to("new", MoveStage::Released).unwrap();
        let frozen = site.serve_at_address("new");
        assert_refused(site.finish(), ErrorCode::TenantMoved, "the successor at");
        drop(frozen);
        assert_eq!(site.move_to("new", MoveStage::Activated), Ok(MoveStage::Activated));
        site.restart();

        let operator = site.client(1);
        assert_refused(operator.delete_tenant(MOVING), ErrorCode::Retained, "finish-move");
        assert!(operator.expire(&ExpireOptions::default().deleted_tenant(MOVING)).is_err());
        assert_moved(site.client(MOVING).release_hold("case"));
        let elsewhere = site.serve("new");
        assert_refused(site.finish(), ErrorCode::ConnectionFailed, "the successor at");
        drop(elsewhere);

        let empty = site.serve_at_address("empty");
        empty.engine().ensure_tenant(MOVING).unwrap();
        let client = connect(&empty, MOVING, "operator").unwrap();
        visit(&client, "held").and_then(|_| client.signed_checkpoint(&Default::default())).unwrap();
        assert_refused(site.finish(), ErrorCode::ProofInvalid, "another history");
        drop(empty);

        let successor = site.serve_at_address("new");
        successor.engine().set_signing_keys(Signer::parse_list(&key_file("other")).unwrap());
        assert_refused(site.finish(), ErrorCode::ProofInvalid, "not signed by new");
        assert!(site.keeps(HELD));

        successor.engine().set_signing_keys(Signer::parse_list(&key_file("new")).unwrap());
        visit(&connect(&successor, MOVING, "operator").unwrap(), "later").unwrap();
        assert_eq!([site.finish(), site.finish()], [Ok(false), Ok(true)]);
        assert!(!site.keeps(HELD));
        let sql = "SELECT 1 FROM _audit WHERE event = 'move_confirmed'";
        assert_eq!(operator.query(sql, ()).unwrap().row_count(), 1);
    }
}

/// No earlier signature of the successor, and no old or foreign challenge, confirms a move.
#[test]
fn a_confirmation_is_fresh() {
    let site = protected(true).listed();
    site.move_to("new", MoveStage::Activated).unwrap();
    let (old, new, invalid) = (site.old(), site.serve("new"), ErrorCode::ProofInvalid);
    let respond = |challenge: &str| step(&new, Respond, [challenge, ""]).unwrap();
    let [first, second] = [0, 1].map(|_| step(old, Challenge, ["", ""]).unwrap());
    let of_release = old.engine().last_move(MOVING).unwrap().successor_checkpoint;
    for response in [respond(&first), of_release] {
        assert_refused(step(old, Confirm, [&second, &response]), invalid, "this challenge");
    }
    let line = Checkpoint::extension(&first).unwrap();
    let (prefix, time) = line.rsplit_once(' ').unwrap();
    let signed = |key: &str, age_s: u64| {
        let line = format!("{prefix} {}", time.parse::<u64>().unwrap() - age_s * 1_000_000_000);
        let signers = Signer::parse_list(&key_file(key)).unwrap();
        Checkpoint::parse_unverified(&first).unwrap().sign_extended(&line, &signers)
    };
    for (challenge, words) in
        [(signed("db", 301), "recent"), (signed("new", 0), "not signed by db")]
    {
        assert_refused(step(old, Confirm, [&challenge, &respond(&challenge)]), invalid, words);
    }
    assert_moved(step(old, Respond, [&first, ""]));
    assert!(site.keeps(HELD));
    for _ in 0..2 {
        step(old, Confirm, [&first, &respond(&first)]).unwrap();
    }
    assert!(old.engine().tenant_was_deleted(MOVING));
}

/// After the loss of the successor, only a restore with every frozen event can take its place.
#[test]
fn a_lost_successor_is_replaced() {
    let site = protected(true).listed();
    let before_last = site.old().engine().position();
    visit(&site.client(MOVING), "last").unwrap();
    site.move_to("new", MoveStage::Activated).unwrap();
    std::fs::remove_dir_all(site.place.path("new")).unwrap();
    site.place.back_up("db").unwrap();

    site.restore("partial", RestorePoint::Position(before_last), Some(MOVING)).unwrap();
    let partial = site.serve_at_address("partial");
    assert_refused(site.finish(), ErrorCode::ProofInvalid, "another history");
    drop(partial);

    let freeze = site.old().engine().last_move(MOVING).unwrap().position;
    site.restore("whole", RestorePoint::Position(freeze - 1), Some(MOVING)).unwrap();
    let whole = site.serve_at_address("whole");
    let knows_source = || copies(&whole).iter().any(|name| name.starts_with("old-database#"));
    site.finish().unwrap();
    assert!(!site.keeps(HELD) && knows_source());
    assert_eq!((site.finish(), knows_source()), (Ok(true), false));
    assert_eq!(subjects(&connect(&whole, MOVING, "operator").unwrap()), ["held", "last"]);
}

/// A replacement with the frozen streams must not lack a hold, a policy or a removal either.
#[test]
fn a_replacement_needs_the_frozen_rules_and_removals() {
    const RULES: &str = "other legal holds or policies";
    let changes: [(fn(&Client), _); 3] = [
        (
            |it| _ = it.place_hold("new", &PlaceHoldOptions::default().subject("ann")).unwrap(),
            RULES,
        ),
        (
            |it| {
                let policy = SetPolicyOptions::default().keep_for(Duration::from_secs(86_400));
                it.set_policy(&policy).unwrap();
            },
            RULES,
        ),
        // The hold keeps the event, so this request changes no stream.
        (|it| erase(it, "held").unwrap(), "before the removal at position"),
    ];
    for (change, words) in changes {
        let site = protected(true).listed();
        let client = site.client(MOVING);
        visit(&client, "ann").and_then(|_| client.signed_checkpoint(&Default::default())).unwrap();
        site.place.back_up("db").unwrap();
        change(&client);
        site.move_to("new", MoveStage::Activated).unwrap();
        site.restore("outdated", RestorePoint::Latest, Some(MOVING)).unwrap();
        let outdated = site.serve_at_address("outdated");
        assert_refused(site.finish(), ErrorCode::ProofInvalid, words);
        assert!(site.keeps(HELD));
        drop(outdated);

        site.place.back_up("db").unwrap();
        let freeze = site.old().engine().last_move(MOVING).unwrap().position;
        site.restore("current", RestorePoint::Position(freeze - 1), Some(MOVING)).unwrap();
        site.finish_with("current");
        assert!(!site.keeps(HELD));
    }
}

/// Even without protection, nothing but a serving successor removes the tenant from its source.
#[test]
fn an_unprotected_tenant_stays_until_the_end() {
    let site = Site::new();
    visit(&site.client(MOVING), "ann").unwrap();
    site.move_to("new", MoveStage::Activated).unwrap();
    assert_refused(site.finish(), ErrorCode::ConnectionFailed, "the successor at");
    assert_refused(site.client(1).delete_tenant(MOVING), ErrorCode::Retained, "finish-move");
    assert!(site.keeps("secret-ann"));

    let elsewhere = site.serve("new");
    let access = MemberAccess { config: Config::new(["unused:1"]).token("operator"), actor: None };
    let address = elsewhere.local_addr().to_string();
    block_on(finish_move(&site.client(1).to_async(), MOVING, &access, Some(&address))).unwrap();
    assert!(!site.keeps("secret-ann"));
}

/// A restored copy of the source cannot vouch for the files of the original.
#[test]
fn a_restored_source_leaves_the_original_listed() {
    let mut site = protected(true).listed();
    site.move_to("new", MoveStage::Activated).unwrap();
    let successor = site.serve_at_address("new");
    site.place.back_up("db").unwrap();
    site.restore("restored", RestorePoint::Latest, None).unwrap();
    let mut settings = site.settings("db");
    settings.data_dir = site.place.path("restored");
    let restored = Server::start(settings).unwrap();
    let original = site.server.replace(restored);
    assert_eq!(site.finish(), Ok(false));
    assert_refused(site.finish(), ErrorCode::Retained, "waits for the original");
    assert!(copies(&successor)[0].starts_with("old-database#"));
    site.server = original;
    assert_eq!([site.finish(), site.finish()], [Ok(false), Ok(true)]);
    assert!(copies(&successor).is_empty());
}

/// The first source could never finish once its successor has given the tenant away.
#[test]
fn a_second_move_waits_for_the_end_of_the_first() {
    let site = protected(true).listed();
    site.move_to("new", MoveStage::Activated).unwrap();
    let successor = site.serve_at_address("new");
    let (addresses, successor_key) = (site.address.clone(), public_key("new"));
    let (tenant_id, action) = (MOVING, MoveAction::Freeze.number());
    let freeze =
        MoveTenantRequest { tenant_id, action, addresses, successor_key, ..Default::default() };
    assert_refused(send(&successor, freeze.clone()), ErrorCode::Retained, "previous move");
    assert_eq!([site.finish(), site.finish()], [Ok(false), Ok(true)]);
    assert_refused(send(&successor, freeze), ErrorCode::Retained, "listed successor");
}

/// A repeated command must not seem to have corrected the addresses of a release.
#[test]
fn the_addresses_of_a_release_stay() {
    let mut site = Site::new();
    visit(&site.client(MOVING), "ann").unwrap();
    site.move_to("new", MoveStage::Activated).unwrap();
    site.address = "127.0.0.1:9".into();
    let repeated = site.move_to("new", MoveStage::Activated);
    assert_refused(repeated, ErrorCode::InvalidArgument, "can no longer change");
}
