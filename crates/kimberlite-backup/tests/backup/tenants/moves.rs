//! What a move keeps, what it leaves behind, and what a frozen tenant rejects.

use std::time::Duration;

use kimberlite::{
    AppendKey, AppendOptions, EventFilter, ExpireOptions, Offset, PlaceHoldOptions,
    SetPolicyOptions, SignedCheckpointOptions, SubscribeOptions, Transaction,
};
use kimberlite_proof::verify_proof;
use kimberlite_testbed::wait_for;

use super::*;

const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// Gives a tenant one of everything, with `word` in each name and event.
pub fn furnish(server: &Server, tenant_id: u64, word: &str) {
    let client = connect(server, tenant_id, "operator").unwrap();
    let notes = client.create_stream(&format!("{word}_notes"), DataClass::Phi).unwrap();
    // Events without attributes name their writer by a number that all tenants share.
    for token in
        WRITERS.into_iter().filter(|token| tenant_id == 1 || !token.starts_with("stranger"))
    {
        let event = format!(r#"{{"k": "{word}-event", "fill": "{}"}}"#, "x".repeat(3_000));
        connect(server, tenant_id, token).unwrap().append(notes, [event]).unwrap();
    }
    let (kept, erased) = (format!("{word}-kept"), format!("{word}-erased"));
    [&kept, &erased].into_iter().for_each(|subject| _ = visit(&client, subject).unwrap());
    erase(&client, &erased).unwrap();
    // This also completes a segment.
    server.engine().compact_now().unwrap();
    let locked = SetPolicyOptions::default().prefix(word).keep_for(YEAR).locked(true);
    client.set_policy(&locked.expire_after(2 * YEAR)).unwrap();
    let hold = PlaceHoldOptions::default().subject(kept);
    client.place_hold(&format!("{word}-hold"), &hold).unwrap();
    client
        .create_view(&format!("{word}_view"), "SELECT id FROM visits", &Default::default())
        .unwrap();
    client.create_index("*", &format!("{word}_field")).unwrap();
    let unique = kimberlite::CreateIndexOptions::default().unique(true);
    client.create_index_with("visits", "email", &unique).unwrap();
    let json = kimberlite::SetAppendRuleOptions::default().require_json(true);
    client.set_append_rule(&format!("{word}_notes"), &json).unwrap();
    client.set_quota(tenant_id, 1 << 30).unwrap();
    let reader = client.reader(&format!("{word}-reader"), EventFilter::default()).unwrap();
    reader.next(Some(kimberlite_testbed::TIMEOUT)).unwrap().unwrap();
    reader.commit(reader.place()).unwrap();
    reader.close();
    let group = SubscribeOptions::group(format!("{word}-group")).partitions(2);
    client.subscribe_with(group).unwrap().leave(&Default::default()).unwrap();
    client.close().unwrap();
}

/// All that [`furnish`] has given the moving tenant.
pub fn inventory(client: &Client) -> Vec<String> {
    let rows = |sql: &str| {
        let result = client.query(sql, ()).unwrap();
        assert!(result.row_count() > 0, "{sql}");
        let cells = result.rows().flat_map(|row| (0..row.len()).map(move |at| row.value(at)));
        format!("{:?}", Vec::from_iter(cells))
    };
    let tables = ["_holds", "_policies", "_views", "_append_rules", "_streams", "own_view"];
    let mut all = Vec::from(tables.map(|table| rows(&format!("SELECT * FROM {table}"))));
    all.push(rows("SELECT path, is_unique FROM _indexes"));
    all.push(rows("SELECT id, timestamp_ns, written_by, length(data) FROM own_notes"));
    let readers = client.list_readers().unwrap().into_iter();
    all.extend(readers.map(|reader| format!("{} {:?}", reader.name, reader.place)));
    all.push(format!("{:?}", client.list_streams().unwrap()));
    let usage = client.tenant_usage(MOVING).unwrap();
    all.push(format!("{} {:?} {:?}", usage.used_bytes, usage.quota_bytes, subjects(client)));
    all
}

fn trail(client: &Client) -> Vec<(String,)> {
    client.query_as("SELECT text FROM _audit", ()).unwrap()
}

/// The new database has all of the tenant and nothing of the other one. The old one loses the
/// tenant's events, despite a lock and a hold, once the new one has confirmed.
#[test]
fn a_tenant_moves_with_its_evidence() {
    let site = Site::new().listed();
    furnish(site.old(), 1, "stranger");
    furnish(site.old(), MOVING, "own");
    let client = site.client(MOVING);
    let checkpoint = client.signed_checkpoint(&Default::default()).unwrap();
    let proof = client.prove(visits(&client).unwrap(), Offset(0)).unwrap();
    assert_refused(client.delete_tenant(MOVING), ErrorCode::Retained, "own-hold");

    // The second call resumes from a copy that has the writers' numbers without their names.
    assert_eq!(site.move_to("new", MoveStage::Copied), Ok(MoveStage::Copied));
    visit(&client, "own-late").unwrap();
    site.move_to("new", MoveStage::Copied).unwrap();
    erase(&client, "own-late").unwrap();
    let (before, old_trail) = (inventory(&client), trail(&client));
    assert_eq!(site.move_to("new", MoveStage::Activated), Ok(MoveStage::Activated));
    assert!(!contains(&site.place.path("new"), "stranger"));
    assert!(contains(&site.place.path("new"), "own-event"));

    let server = site.serve_at_address("new");
    let moved = connect(&server, MOVING, "operator").unwrap();
    assert_eq!((moved.list_tenants().unwrap(), inventory(&moved)), (vec![MOVING], before));
    let new_trail = trail(&moved);
    assert!(new_trail.starts_with(&old_trail));
    for (event, expected) in
        [("tenant_frozen", true), ("tenant_activated", true), ("database_restored", false)]
    {
        assert_eq!(new_trail.iter().any(|(record,)| record.contains(event)), expected, "{event}");
    }
    assert_eq!(moved.verify_history(&checkpoint, &public_key("db")).unwrap().restores, 1);
    verify_proof(&proof, &public_key("db"), checkpoint.lines().next().unwrap()).unwrap();
    let next =
        moved.signed_checkpoint(&SignedCheckpointOptions::default().since(checkpoint)).unwrap();
    moved.verify_history(&next, &public_key("new")).unwrap();
    assert!(!moved.removal_status(&Default::default()).unwrap().is_expiry_suspended);
    assert_refused(moved.delete_tenant(MOVING), ErrorCode::Retained, "own-hold");
    visit(&moved, "own-new").unwrap();
    server.engine().compact_now().unwrap();
    assert!(!contains(&site.place.path("new"), "secret-own-late"));

    site.finish().unwrap();
    assert_moved(visit(&client, "own-lost"));
    assert_moved(connect(site.old(), MOVING, "operator"));
    site.old().engine().compact_now().unwrap();
    for (text, expected) in [("own-event", false), ("secret-own", false), ("stranger-event", true)]
    {
        assert_eq!(contains(&site.place.path("db"), text), expected, "{text}");
    }
    assert_eq!(subjects(&site.client(1)), ["stranger-kept", "-"]);
}

/// A frozen tenant rejects every change and every read of its events, also after a restart. It
/// still answers the retry of an earlier append, and so does its successor.
#[test]
fn a_frozen_tenant_accepts_only_retries() {
    let mut site = Site::new().listed();
    furnish(site.old(), MOVING, "own");
    let stream = visits(&site.client(MOVING)).unwrap();
    let caller = site.old().engine().caller("operator", MOVING, Role::Admin, true);
    let open = kimberlite_wire::Request::OpenProducer(Default::default());
    let opened = block_on(site.old().engine().execute(
        &caller,
        open.into(),
        Default::default(),
        None,
        false,
    ));
    let kimberlite_wire::Response::OpenProducer(opened) = opened.unwrap().body else { panic!() };
    let key = AppendKey { producer_id: opened.producer_id, sequence: 1 };
    let first = site
        .client(MOVING)
        .append_with(stream, ["once"], &AppendOptions::default().key(key))
        .unwrap();
    site.move_to("new", MoveStage::Verified).unwrap();
    site.restart();

    let (client, position) = (site.client(MOVING), site.old().engine().position());
    assert_eq!(client.append_with(stream, ["once"], &AppendOptions::default().key(key)), Ok(first));
    assert_moved(client.append_with(
        stream,
        ["new"],
        &AppendOptions::default().key(AppendKey { sequence: 2, ..key }),
    ));
    assert_moved(client.append(stream, ["new"]));
    assert_moved(client.transact(Transaction::new().append(stream, ["new"])));
    assert_moved(client.create_stream("more", DataClass::NonPhi));
    assert_moved(client.read(stream, Offset(0), 1));
    assert_moved(client.verify(stream));
    assert_moved(client.query("SELECT 1 FROM visits", ()));
    assert_moved(client.reader("own-reader", EventFilter::default()));
    assert_moved(client.delete_reader("own-reader"));
    assert_moved(client.release_hold("own-hold"));
    assert_moved(client.set_policy(&SetPolicyOptions::default().keep_for(YEAR)));
    assert_moved(client.drop_view("own_view"));
    assert_moved(client.drop_index("*", "own_field"));
    assert_moved(client.set_append_rule("own_notes", &Default::default()));
    assert_moved(client.set_quota(MOVING, 1));
    assert_moved(erase(&client, "own-kept"));
    assert_moved(client.expire(&ExpireOptions::default()));
    assert_moved(client.signed_checkpoint(&Default::default()));
    assert_moved(client.delete_tenant(MOVING));
    block_on(site.old().engine().run_expiry()).unwrap();
    let added = entries(&site.place.path("db")).split_off(position as usize);
    assert!(
        added.iter().all(|entry| !String::from_utf8_lossy(&entry.draft.blocks).contains("access"))
    );

    // The other tenant and backups of the whole log go on.
    visit(&site.client(1), "stays").unwrap();
    let back_up_through = |client: &Client| {
        block_on(async {
            let mut source = Source::server(client.to_async()).await?;
            back_up(&mut source, &site.place.store(), small(), &mut |_, _| {}).await
        })
    };
    assert_refused(back_up_through(&client), ErrorCode::TenantMoved, "a tenant that stays");
    back_up_through(&site.client(1)).unwrap();
    site.move_to("new", MoveStage::Activated).unwrap();
    let server = site.serve("new");
    let moved = connect(&server, MOVING, "operator").unwrap();
    assert_eq!(moved.append_with(stream, ["once"], &AppendOptions::default().key(key)), Ok(first));
}

/// A client that stays connected learns of the move from every kind of call, in every stage.
#[test]
fn every_call_names_the_successor() {
    let site = Site::new();
    let client = site.client(MOVING);
    visit(&client, "ann").unwrap();
    let stream = visits(&client).unwrap();
    let event = || [NewEvent::new("new").event_id("once").subject("ann")];
    let once = kimberlite::AppendOptions::default().idempotent();
    for stage in [MoveStage::Frozen, MoveStage::Released, MoveStage::Activated] {
        site.move_to("new", stage).unwrap();
        if stage == MoveStage::Activated {
            site.finish_with("new");
        }
        assert_moved(client.append(stream, ["new"]));
        let transaction = || Transaction::new().append(stream, event());
        assert_moved(client.append_with(stream, event(), &once));
        assert_moved(client.append_named("visits", event(), &once));
        assert_moved(client.transact(transaction()));
        assert_moved(client.transact_with(transaction(), &once));
        assert_moved(client.read(stream, Offset(0), 1));
        assert_moved(client.subscribe(stream, Offset(0)).and_then(|it| it.next(None)));
        assert_moved(client.verify(stream));
        assert_moved(client.prove(stream, Offset(0)));
        assert_moved(client.query("SELECT 1 FROM visits", ()));
        assert_moved(client.place_hold("hold", &PlaceHoldOptions::default().stream(stream)));
        assert_moved(erase(&client, "ann"));
    }
}

/// A subscription cannot outlast the tenant, or receive anything that the new trail lacks.
#[test]
fn a_subscription_ends_with_the_move() {
    let site = Site::new();
    let client = site.client(MOVING);
    visit(&client, "ann").unwrap();
    let subscription = client.subscribe(visits(&client).unwrap(), Offset(0)).unwrap();
    subscription.next(Some(kimberlite_testbed::TIMEOUT)).unwrap().unwrap();
    site.move_to("new", MoveStage::Activated).unwrap();
    site.finish_with("new");
    let end = wait_for("its end", || subscription.try_next().err());
    assert!(end.code == ErrorCode::TenantMoved && end.detail.contains(&site.address), "{end}");
    let server = site.serve("new");
    let trail = trail(&connect(&server, MOVING, "operator").unwrap());
    assert!(trail.iter().any(|(record,)| record.contains("access_started")));
}

/// A move that could not be finished does not begin.
#[test]
fn obstacles_are_found_before_the_copy() {
    let mut site = Site::new();
    let changes: [(fn(&mut ServerConfig), _, _); 4] = [
        (|it| it.signing = Default::default(), ErrorCode::KeyUnavailable, "signing key"),
        (
            |it| it.tokens.iter_mut().for_each(|token| token.allow_removal = false),
            ErrorCode::PermissionDenied,
            "allow_removal",
        ),
        (|it| it.removal.enabled = false, ErrorCode::PermissionDenied, "[removal]"),
        (|it| it.allow_delete_tenant = false, ErrorCode::PermissionDenied, "allow_delete_tenant"),
    ];
    for (change, code, words) in changes {
        let mut settings = site.settings("db");
        change(&mut settings);
        site.server = None;
        site.server = Some(Server::start(settings).unwrap());
        assert_refused(site.move_to("new", MoveStage::Activated), code, words);
        assert!(!site.place.path("new.restoring").exists());
    }
    site.restart();
    let inside = site.move_to("db/new", MoveStage::Activated);
    assert_refused(inside, ErrorCode::OffsetMismatch, "inside the data directory");
    Database::open(&site.place.path("taken"));
    assert_refused(
        site.move_to("taken", MoveStage::Activated),
        ErrorCode::OffsetMismatch,
        "another",
    );
    visit(&site.client(MOVING), "ann").unwrap();
}

/// A duplicate of the directory is not activated too, and a lost directory has a way out.
#[test]
fn a_duplicate_or_lost_directory_is_explained() {
    let site = Site::new();
    visit(&site.client(MOVING), "ann").unwrap();
    let move_with = |addresses: &str| {
        let (client, mut options) = (site.client(1).to_async(), site.options(MoveStage::Verified));
        options.addresses = addresses.into();
        block_on(move_tenant(&client, &site.place.path("new"), &options, &mut |_| {}))
    };
    assert_refused(move_with("http://not an address"), ErrorCode::InvalidArgument, "addresses");
    site.move_to("new", MoveStage::Released).unwrap();
    site.place.copy("new", "duplicate");
    let (mismatch, advice) = (ErrorCode::OffsetMismatch, "--at-position");
    assert_refused(site.move_to("lost", MoveStage::Activated), mismatch, advice);
    for stage in [MoveStage::Released, MoveStage::Activated] {
        site.move_to("new", stage).unwrap();
        assert_refused(site.move_to("duplicate", MoveStage::Activated), mismatch, advice);
    }
    site.finish_with("new");
    for folder in ["duplicate", "lost"] {
        assert_refused(site.move_to(folder, MoveStage::Activated), mismatch, advice);
    }
    let duplicate = site.serve("duplicate");
    let visited = connect(&duplicate, MOVING, "operator").and_then(|it| visit(&it, "bob"));
    assert_refused(visited, ErrorCode::TenantMoved, "frozen");
}
