//! A segment that compaction cannot rewrite delays only the requests that it concerns.

use std::sync::Arc;

use kimberlite_engine::RemovalSettings;
use kimberlite_log::{Disk, segment_file};
use kimberlite_wire::*;
use memchr::memmem;

use super::site::*;
use crate::state::names;
use crate::support::*;

/// Flips a bit in the first segment, at a distance from the start of some text. Its parity file is
/// lost too, so that only a copy can repair it.
pub fn flip(site: &Site, text: &str, distance: isize) {
    for name in names(&site.disk, "parity-00000000000000000001") {
        site.disk.remove(&name).unwrap();
    }
    let name = segment_file(1);
    let at = memmem::find(&site.disk.content(&name).unwrap(), text.as_bytes()).unwrap();
    site.disk.flip(&name, at.strict_add_signed(distance) as u64, 1);
}

/// A database whose first segment stays verbatim when it is packed, because little of it is empty.
/// A flipped bit then damages one block instead of a whole chunk.
pub fn site_with_filler() -> Site {
    let site = Site::new(1);
    site.append(site.stream("filler"), &[&[b'.'; 40_000]]).unwrap();
    site
}

pub fn restarted(site: &Site) -> Site {
    site.engine.close();
    site.on(site.disk.duplicate())
}

pub fn request(reference: &str, subject: &str) -> EraseRequest {
    EraseRequest { reference: reference.into(), ..of_subject(subject) }
}

/// Each request's reference with its blockers, without any further compaction.
fn states(client: &Client) -> String {
    client.text(
        "SELECT group_concat(reference || ' ' || coalesce(blocker, state), ', ') FROM _erasures",
    )
}

/// The same after the last searches and an attempt at compaction.
pub fn settled(client: &Client) -> String {
    states(client);
    let _ = client.engine.compact_now();
    states(client)
}

fn is_removed(client: &Client, reference: &str) -> bool {
    let request = RemovalStatusRequest { reference: reference.into(), compact: false };
    call!(client, RemovalStatus, request).unwrap().members[0].is_removed
}

pub fn second_tenant(site: &Site) -> Client {
    site.engine.ensure_tenant(2).unwrap();
    let caller = site.engine.caller("officer", 2, Role::Admin, false);
    Client { caller: Arc::new(caller.allowing_removal(true)), ..root(&site.engine) }
}

/// The first segment is compacted, and has the subjects `a` to `c` of tenant 1. Tenant 2 has `x` to
/// `z` in the next one.
fn two_tenants() -> Site {
    let site = site_with_filler();
    let visits = site.stream("visits");
    ["a", "b", "c"].iter().for_each(|subject| site.visit(visits, subject));
    site.erase(request("old", "a")).unwrap();
    assert_eq!(settled(&site), "old complete");
    let other = second_tenant(&site);
    let orders = other.stream("orders");
    ["x", "y", "z"].iter().for_each(|subject| other.visit(orders, subject));
    site
}

/// Other tenants' requests and earlier ones complete, and stay so across restarts. The concerned
/// ones wait until the segment is repaired.
#[test]
fn damage_blocks_only_requests_with_events_in_its_segment() {
    let site = two_tenants();
    let intact = site.disk.content(&segment_file(1)).unwrap();
    flip(&site, "<c>", 1);
    let other = second_tenant(&site);
    site.erase(request("stuck", "b")).unwrap();
    other.erase(request("free", "x")).unwrap();
    assert_eq!(settled(&other), "free complete");
    // This search cannot see the event that the earlier request has erased.
    site.erase(request("later", "b")).unwrap();
    settled(&site);
    assert!(site.stores("<b>") && !site.stores("<x>"));
    let detail = site.text("SELECT detail FROM _erasures WHERE reference = 'stuck'");
    assert!(detail.contains("segment 1") && detail.contains("give-up --tenant 1"), "{detail}");
    assert!(detail.contains("--offset 2`"), "{detail}");

    let site = restarted(&site);
    let other = second_tenant(&site);
    assert!(states(&site).starts_with("old complete, stuck member, later"));
    assert_eq!(states(&other), "free complete");
    let removed = ["old", "stuck", "later", ""].map(|reference| is_removed(&site, reference));
    assert_eq!((removed, is_removed(&other, "free")), ([true, false, false, false], true));
    other.erase(request("next", "y")).unwrap();
    assert!(!is_removed(&other, "next") && site.stores("<y>"));
    assert_eq!(settled(&other), "free complete, next complete");

    site.engine.close();
    site.disk.set_content(&segment_file(1), &intact);
    let site = site.on(site.disk.duplicate());
    assert!(settled(&site).starts_with("old complete, stuck complete"));
    assert!(is_removed(&site, "") && !site.stores("<b>"));
}

/// An older file that an operator has put back has removed events again. If it is damaged too, the
/// requests of its tenant stay open, and only those.
#[test]
fn a_stale_segment_concerns_all_removals_in_it() {
    let site = two_tenants();
    let older = site.disk.content(&segment_file(1)).unwrap();
    site.erase(request("next", "b")).unwrap();
    assert_eq!(settled(&site), "old complete, next complete");
    site.engine.close();
    site.disk.set_content(&segment_file(1), &older);
    flip(&site, "<c>", 1);
    let site = site.on(site.disk.duplicate());
    second_tenant(&site).erase(request("free", "x")).unwrap();
    assert_eq!(settled(&second_tenant(&site)), "free complete");
    assert!(site.stores("<b>") && !site.stores("<x>"));
    let site = restarted(&site);
    assert_eq!(states(&site), "old member, next member");
    assert_eq!(states(&second_tenant(&site)), "free complete");
}

/// An embedded call compacts before it returns, and fails only if its own events remain.
#[test]
fn calls_that_compact_fail_only_for_their_own_tenant() {
    let site = two_tenants();
    flip(&site, "<c>", 1);
    let settings = RemovalSettings { enabled: true, compacts_in_call: true, ..Default::default() };
    site.engine.configure_removal(settings).unwrap();
    let error = site.erase(request("stuck", "b")).unwrap_err();
    assert!(error.detail.contains("still in the files"), "{error}");
    second_tenant(&site).erase(request("free", "x")).unwrap();
    assert!(site.stores("<b>") && !site.stores("<x>"));
}
