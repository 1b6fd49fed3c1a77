//! Which commands repeat an earlier one.

use kimberlite_wire::ErrorCode::EventIdConflict;
use kimberlite_wire::*;

use super::*;
use crate::removal::site::*;

/// The position of the command that this one repeats. A load and a commit must agree on it.
#[track_caller]
fn repeats(site: &Site, retry: &Command, texts: &[&str]) -> Result<u64, ErrorCode> {
    let loaded = retry.load(site).map(|load| load.body.repeated_position);
    let committed = retry.with_snapshots(site).commit(site, texts);
    let committed = committed.map(|done| if done.repeated { done.position } else { 0 });
    let [loaded, committed] = [loaded, committed].map(|it| it.map_err(|error| error.code));
    assert_eq!(loaded, committed);
    loaded
}

fn transfer(from: &str, to: &str) -> Command {
    command([part(from), part(to)]).id("order-1")
}

/// Only the same parts make a repeat, wherever in the history the id is.
#[test]
fn a_repeat_has_the_same_parts() {
    let site = Site::new(1);
    let position = transfer("ann", "shop").run(&site, &["1", "1"]).unwrap().position;
    for _ in 0..2 {
        assert_eq!(repeats(&site, &transfer("ann", "shop"), &["1", "1"]), Ok(position));
        for other in [transfer("bob", "shop"), transfer("shop", "ann")] {
            assert_eq!(repeats(&site, &other, &["1", "1"]), Err(EventIdConflict));
        }
        assert_eq!(
            repeats(&site, &command([part("shop")]).id("order-1"), &["1"]),
            Err(EventIdConflict)
        );
        command([part("ann"), part("shop")]).run(&site, &["S", "S"]).unwrap();
    }
    assert_eq!(repeats(&site, &transfer("bob", "cafe"), &["1", "1"]), Ok(0));
}

/// Fingerprints are compared if both commands have one.
#[test]
fn fingerprints_must_match() {
    let site = Site::new(1);
    for (subject, first) in [("a", "ten"), ("b", ""), ("", "ten")] {
        let stream = if subject.is_empty() { "t" } else { "s" }.into();
        let pay = command([CommandPart { stream, ..part(subject) }]).id("r");
        let position = pay.clone().body(first).run(&site, &["1"]).unwrap().position;
        assert_eq!(repeats(&site, &pay, &["1"]), Ok(position));
        assert_eq!(repeats(&site, &pay.clone().body("ten"), &["1"]), Ok(position));
        let expected = if first.is_empty() { Ok(position) } else { Err(EventIdConflict) };
        assert_eq!(repeats(&site, &pay.body("twenty"), &["1"]), expected);
    }
}

/// A part without events belongs to the command too, even if it has changed since.
#[test]
fn a_part_without_events_is_compared() {
    let site = Site::new(1);
    command([part("ann"), part("bob")]).run(&site, &["1", "1"]).unwrap();
    let position = transfer("ann", "shop").run(&site, &["", "1"]).unwrap().position;
    emit(&site, "ann", "2");
    assert_eq!(repeats(&site, &transfer("ann", "shop"), &["1", ""]), Ok(position));
    for payer in ["bob", "nobody"] {
        assert_eq!(repeats(&site, &transfer(payer, "shop"), &["", "1"]), Err(EventIdConflict));
    }
}

/// Parts that have never had an event are compared too, until any erasure request ends. A guess
/// about such a part then gets the same response, whether it is right or wrong.
#[test]
fn an_empty_part_is_compared_until_an_erasure() {
    for kind in [part, append_only] {
        let site = Site::new(1);
        let order = |user: &str| command([kind(user), part("shop")]).id("order-1");
        let position = order("ann").run(&site, &["", "1"]).unwrap().position;
        assert_eq!(repeats(&site, &order("ann"), &["", "1"]), Ok(position));
        assert_eq!(repeats(&site, &order("bob"), &["", "1"]), Err(EventIdConflict));
        emit(&site, "ann", "1");
        assert_eq!(repeats(&site, &order("ann"), &["", "1"]), Ok(position));
        site.erase(of_subject("ann")).unwrap();
        site.count("SELECT count(*) FROM _erasures");
        let [right, wrong] = ["ann", "bob"].map(|guess| order(guess).load(&site).unwrap_err());
        assert_eq!((right.code, &right), (EventIdConflict, &wrong));
    }
}

/// After an erasure, the right guess about a party gets the same response as a wrong one.
#[test]
fn an_erased_party_cannot_be_confirmed() {
    for paid in ["1", ""] {
        let site = Site::new(1);
        emit(&site, "ann", "0");
        transfer("ann", "shop").body("ann pays").run(&site, &[paid, "1"]).unwrap();
        site.erase(of_subject("ann")).unwrap();
        let [right, wrong] = ["ann", "bob"].map(|guess| {
            let retry = transfer(guess, "shop").body(&format!("{guess} pays"));
            [
                retry.load(&site).unwrap_err(),
                retry.with_snapshots(&site).commit(&site, &["1", "1"]).unwrap_err(),
            ]
        });
        assert_eq!((right[0].code, &right), (EventIdConflict, &wrong));
        assert_eq!(state(&site, part("shop")), "1");
    }
}

/// Equal commands leave unrelated digests, so a digest cannot be recomputed from a guess.
#[test]
fn digests_are_keyed() {
    let [one, other] = [1, 2].map(|_| {
        let site = Site::new(1);
        transfer("ann", "shop").body("x").run(&site, &["1", "1"]).unwrap();
        let metadata = command([part("shop")]).load(&site).unwrap().metadata.remove(0);
        let members: serde_json::Value = serde_json::from_str(&metadata).unwrap();
        let text = members["commanddigest"].as_str().unwrap();
        data_encoding::BASE64URL_NOPAD.decode(text.as_bytes()).unwrap()
    });
    assert!([0..16, 16..28, 28..40].into_iter().all(|at| one[at.clone()] != other[at]));
}

/// An erased id is not used again, as for an idempotent append.
#[test]
fn an_erased_id_conflicts() {
    let site = Site::new(1);
    let pay = command([part("a")]).id("r");
    pay.run(&site, &["1"]).unwrap();
    site.erase(of_subject("a")).unwrap();
    assert_eq!(pay.run(&site, &["1"]).unwrap_err().reason(), ErrorReason::ErasedEventId);
}

/// Events without a digest are a repeat only if every part has them at one position.
#[test]
fn commands_of_the_last_release_are_found() {
    let site = Site::new(1);
    let stream = site.stream("s");
    let event = |subject: &str| {
        let hash = block::content_hash(format!("order-1\0{subject}").as_bytes());
        let hash = u64::from_be_bytes(hash.as_chunks().0[0]);
        decided("1").subject(subject).event_id(format!("order-1/{hash:016x}/0"))
    };
    site.write(stream, &[event("ann"), event("shop")]);
    let position = site.engine.position();
    site.write(stream, &[event("bob")]);
    assert_eq!(repeats(&site, &transfer("ann", "shop").body("x"), &["1", "1"]), Ok(position));
    for payer in ["bob", "cy"] {
        assert_eq!(repeats(&site, &transfer(payer, "shop"), &["1", "1"]), Err(EventIdConflict));
    }
}

/// A transaction without a digest is repeated only by a command with all of its parts.
#[test]
fn some_parts_of_an_old_command_are_no_repeat() {
    let site = Site::new(1);
    let streams = [site.stream("s"), site.stream("t")];
    let event = |subject: &str| {
        let hash = block::content_hash(format!("order-1\0{subject}").as_bytes());
        let hash = u64::from_be_bytes(hash.as_chunks().0[0]);
        decided("1").subject(subject).event_id(format!("order-1/{hash:016x}/0"))
    };
    let batch = EventBatch::from_events(["ann", "shop", "fee"].map(event)).unwrap();
    let append = |(stream_id, count)| StreamAppend { stream_id, expected_offset: ANY, count };
    let request = TransactRequest {
        appends: streams.into_iter().zip([2, 1]).map(append).collect(),
        count: 3,
        producer_id: site.open_producer().unwrap(),
        sequence: 1,
        acked_below: 1,
        payload_crc: batch.crc(),
        ..TransactRequest::default()
    };
    block_on(site.start(Request::Transact(request), batch.payload().clone())).unwrap();
    let position = site.engine.position();
    let fee = CommandPart { stream: "t".into(), ..part("fee") };
    let whole = command([part("ann"), part("shop"), fee]).id("order-1");
    assert_eq!(repeats(&site, &whole, &["1", "1", "1"]), Ok(position));
    let two = command([part("ann"), part("shop")]).id("order-1");
    assert_eq!(repeats(&site, &two, &["1", "1"]), Err(EventIdConflict));
    assert_eq!(
        repeats(&site, &command([part("shop")]).id("order-1"), &["1"]),
        Err(EventIdConflict)
    );
}

/// Payers may share a request id and a fee account, and no retry pays twice.
#[test]
fn ids_of_append_only_parts_count_alone() {
    let site = Site::new(1);
    let with_fee = |payer| command([part(payer), append_only("fee")]).id("r");
    let alone = command([append_only("fee")]).id("r");
    let first = with_fee("ann").run(&site, &["1", "a"]).unwrap().position;
    let second = alone.commit(&site, &["f"]).unwrap().position;
    assert_eq!(repeats(&site, &with_fee("bob"), &["1", "b"]), Ok(0));
    assert_eq!(repeats(&site, &with_fee("ann"), &["1", "a"]), Ok(first));
    assert_eq!(repeats(&site, &alone, &["f"]), Ok(second));
    let only_fee = with_fee("bob").id("other");
    let third = only_fee.run(&site, &["", "o"]).unwrap().position;
    assert_eq!(repeats(&site, &only_fee, &["1", "o"]), Ok(third));
    assert_eq!(state(&site, part("fee")), "afbo");
    assert_eq!(site.count("SELECT count(DISTINCT event_id) FROM s WHERE subject = 'fee'"), 4);
}

/// A snapshot's commit finds an id that has left the window and the process's memory.
#[test] // slow
fn an_old_id_is_found_without_a_load() {
    let site = Site::new(1);
    let pay = command([part("a")]).id("r");
    let position = pay.run(&site, &["1"]).unwrap().position;
    for _ in 0..11 {
        site.append(site.stream("s"), &[&b""[..]; 10_000]).unwrap();
    }
    let restarted = site.on(site.disk.duplicate());
    assert_eq!(repeats(&restarted, &pay, &["1"]), Ok(position));
}
