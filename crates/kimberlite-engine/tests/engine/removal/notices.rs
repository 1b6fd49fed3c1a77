//! Removal notices: their content and order, and the requests that wait for them.

use std::sync::Arc;

use kimberlite_engine::Grants;
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::*;

use super::requests::{as_r, blockers, reapply, reopened};
use super::site::*;
use crate::follow_wakeups::Sleeper;
use crate::sql_index::Random;
use crate::support::*;

/// A place, with the data if it is a notice's.
type Item = (Place, Option<String>);

fn everything() -> Tagged<Request> {
    with_notices(FollowRequest::default())
}

struct Follower {
    sleeper: Sleeper,
    /// `None` for one stream, whose progress markers have no positions.
    place: Option<Place>,
}

impl Follower {
    fn new(client: &Client, request: Tagged<Request>) -> Follower {
        let Request::Follow(follow) = &request.body else { panic!("not a subscription") };
        let place = (follow.stream_id == 0).then_some(follow.from);
        Follower { sleeper: Sleeper::open(client, request), place }
    }

    /// Everything that has been committed. No run may precede an earlier run or progress marker.
    fn take(&mut self) -> Vec<Item> {
        let mut items = Vec::new();
        let drained = self.sleeper.visit_runs(|run| {
            let first_type = run.attributes.column(Attribute::Type).and_then(|mut c| c.next());
            for (offset, data) in run.offsets().zip(run.events.iter()) {
                let notice = (first_type == Some(REMOVAL.as_bytes())).then(|| lossy(data));
                items.push((Place { offset, ..run.place }, notice));
            }
            if let Some(place) = &mut self.place {
                let offset = run.offsets().next().unwrap_or(run.place.offset);
                let next = Place { offset, ..run.place };
                assert!(std::mem::replace(place, next) <= next);
            }
        });
        drained.unwrap();
        items
    }
}

fn notices(items: Vec<Item>) -> Vec<String> {
    items.into_iter().filter_map(|(_, notice)| notice).collect()
}

fn notice(kind: &str, ranges: &str, reference: &str, (stream, id): (&str, u64)) -> String {
    let source = format!(r#""stream":"{stream}","stream_id":{id}"#);
    format!(r#"{{"kind":"{kind}","ranges":{ranges},"reference":"{reference}",{source}}}"#)
}

/// A removal wakes a subscriber at once. Grants and the filter's streams select notices; types,
/// subjects and partitions do not.
#[test]
fn notices_are_selected_by_stream() {
    let site = Site::new(1);
    let [visits, bills] = ["visits", "bills"].map(|name| site.stream(name));
    site.visit(visits, "a b a a");
    site.visit(bills, "b a");
    let mut live = Follower::new(&site, everything());
    assert_eq!(live.take().len(), 6);
    site.erase(as_r(of_subject("a"))).unwrap();
    assert!(live.sleeper.is_woken());
    site.erase(of_subject("nobody")).unwrap();
    site.policy(expiring("bills", 1));
    site.pass_hours(2);
    site.expire().unwrap();
    let all = [
        notice("erased", "[[0,1],[2,4]]", "r", ("visits", visits)),
        notice("erased", "[[1,2]]", "r", ("bills", bills)),
        notice("expired", "[[0,2]]", "", ("bills", bills)),
    ];
    assert_eq!(notices(live.take()), all);

    let replay = |client: &Client, request| notices(Follower::new(client, request).take());
    let filtered =
        |filter| replay(&site, with_notices(FollowRequest { filter, ..Default::default() }));
    assert_eq!(filtered(EventFilter::default().event_type("other").subject("c")), all);
    assert_eq!(filtered(EventFilter::default().stream_prefix("BI")), all[1..]);
    assert!(filtered(EventFilter::default().data_class(DataClass::Deidentified)).is_empty());
    let partition = everything().with(tag::PARTITION_COUNT, 8).with(tag::PARTITIONS, vec![3]);
    assert_eq!(replay(&site, partition), all);
    let from = Place { offset: 2, ..Place::default() };
    let at_the_end = with_notices(FollowRequest { stream_id: bills, from, ..Default::default() });
    assert_eq!(replay(&site, at_the_end), all[1..]);
    let grants = Grants::parse(&["read:visits", "append:bills"]).unwrap();
    let caller = Arc::new(site.caller.restricted_to(Some(grants)));
    assert_eq!(replay(&Client { caller, ..site.officer.clone() }, everything()), all[..1]);
    let unasked = skipping_expired(FollowRequest::default());
    assert!(replay(&site, unasked).is_empty());
    site.create_tenant(2).unwrap();
    assert!(replay(&client(&site.engine, "other", 2, Role::Reader), everything()).is_empty());
}

/// The live sequence has every removed range once. Replays repeat it from any place, whether they
/// merge indexes or scan the log, and after compaction and a restart.
#[test] // slow
fn replays_repeat_the_live_order() {
    for (seed, count) in (0..u64::from(rounds(2, 20))).zip([5, 80].into_iter().cycle()) {
        let (site, mut random) = (Site::new(seed), Random(seed));
        let streams = Vec::from_iter((0..count).map(|n| site.stream(&format!("s{n}"))));
        let (mut follower, mut live) = (Follower::new(&site, everything()), Vec::new());
        for _ in 0..600 {
            let subject = format!("p{}", random.below(20));
            match random.below(50) {
                0 => drop(site.erase(of_subject(&subject)).unwrap()),
                _ => site.visit(streams[random.below(count)], &subject),
            }
            live.extend(follower.take());
        }
        let ranges = notices(live.clone()).into_iter().flat_map(|json| {
            let notice: serde_json::Value = serde_json::from_str(&json).unwrap();
            let ranges = notice["ranges"].as_array().unwrap().iter();
            Vec::from_iter(ranges.map(|range| format!("{}{range}", notice["stream_id"])))
        });
        let sql = "SELECT group_concat(stream_id || json_array(first_offset, end_offset), '') \
                   FROM _removals";
        assert_eq!(String::from_iter(ranges), site.text(sql));
        check_replays(&site, &live, &mut random);
        reopened(&site).iter().for_each(|site| check_replays(site, &live, &mut random));
    }
}

fn check_replays(site: &Site, live: &[Item], random: &mut Random) {
    let replay = |stream_id, from| {
        Follower::new(site, with_notices(FollowRequest { stream_id, from, ..Default::default() }))
            .take()
    };
    assert!(replay(0, Place::default()) == live);
    let notices = Vec::from_iter((0..live.len()).filter(|at| live[*at].1.is_some()));
    for _ in 0..3 {
        let at = notices[random.below(notices.len())];
        let place = live[at].0;
        assert!(replay(0, place) == live[at..]);
        assert!(replay(0, Place { offset: place.offset + 1, ..place }) == live[at + 1..]);
        let mut expected = live.to_vec();
        expected.retain(|(other, notice)| {
            other.stream_id == place.stream_id
                && other.offset + u64::from(notice.is_some()) >= place.offset
        });
        assert_eq!(replay(place.stream_id, place), expected);
    }
}

/// A restore that reapplies an erasure sends its notice again, for the restored events.
#[test]
fn a_restore_repeats_the_notice() {
    let site = Site::new(1);
    let visits = site.stream("visits");
    site.visit(visits, "a b");
    let copies = ["r", ""].map(|reference| (site.on(site.disk.duplicate()), reference));
    site.visit(visits, "a");
    site.erase(as_r(of_subject("a"))).unwrap();
    for (restored, reference) in copies {
        reapply(&site, &restored, !reference.is_empty());
        let found = notices(Follower::new(&restored, everything()).take());
        assert_eq!(found, [notice("erased", "[[0,1]]", reference, ("visits", visits))]);
    }
}

/// A request waits for the readers of its streams that asked for notices, until each has committed
/// its last notice or is deleted.
#[test]
fn readers_block_a_request() {
    let site = Site::new(1);
    for name in ["visits", "bills"] {
        site.visit(site.stream(name), "a b");
    }
    let readers = [("all", "", true), ("v", "v", true), ("x", "x", true), ("plain", "", false)];
    for (name, prefix, removal_notices) in readers {
        let (name, filter) = (name.into(), EventFilter::default().stream_prefix(prefix));
        let claim = ClaimReaderRequest { name, owner: 1, from_position: 0, filter };
        site.call(claiming(claim, removal_notices)).unwrap();
    }
    site.erase(as_r(of_subject("a"))).unwrap();
    for site in reopened(&site) {
        site.compact();
        let first = Follower::new(&site, everything()).take()[4].0;
        let commit_both = |place| {
            for name in ["all", "v"] {
                let commit =
                    CommitReaderRequest { name: name.into(), owner: 1, place, release: false };
                call!(site, CommitReader, commit).unwrap();
            }
            blockers(&site)
        };
        assert_eq!(commit_both(first), "reader all, reader v");
        assert_eq!(commit_both(Place { offset: first.offset + 1, ..first }), "reader all");
        let pending = call!(site, PendingReaders, PendingReadersRequest { reference: "r".into() });
        assert_eq!(pending.unwrap().readers, ["all"]);
        call!(site, DeleteReader, DeleteReaderRequest { name: "all".into() }).unwrap();
        // The last search has erased the stored subject.
        assert_eq!(blockers(&site), "member");
        site.compact();
        assert_eq!(blockers(&site), "complete");
    }
}

/// A group blocks a request until its last partition has passed the notice.
#[test]
fn every_partition_must_pass_a_notice() {
    let site = Site::new(1);
    site.visit(site.stream("visits"), "a");
    let heartbeat = |commits| {
        let request = GroupHeartbeatRequest {
            name: "g".into(),
            worker: 1,
            partition_count: 2,
            from_position: constant::FROM_NOW,
            removal_notices: true,
            commits,
            ..Default::default()
        };
        call!(site, GroupHeartbeat, request).unwrap().owned
    };
    let owned = heartbeat(Vec::new());
    site.erase(as_r(of_subject("a"))).unwrap();
    site.compact();
    let place = Place { offset: 1, ..Follower::new(&site, everything()).take()[1].0 };
    for lease in owned {
        assert_eq!(blockers(&site), "reader g");
        heartbeat(vec![PartitionLease { place, ..lease }]);
    }
    assert_eq!(blockers(&site), "member");
}

/// Neither a narrower filter nor a withdrawn grant lets a reader or group pass notices unseen.
#[test]
fn a_notified_reader_cannot_narrow() {
    use ErrorCode::{InvalidArgument, PermissionDenied};
    let granted = |site: &Site, grants: &[&str]| {
        let caller = Arc::new(site.caller.restricted_to(Some(Grants::parse(grants).unwrap())));
        Client { caller, ..site.officer.clone() }
    };
    let open = |site: &Site, grants: &[&str], prefix: &str| {
        let (client, filter) =
            (granted(site, grants), EventFilter::default().stream_prefix(prefix));
        let (name, removal_notices) = ("r".into(), true);
        let claim = ClaimReaderRequest { name, owner: 1, from_position: 0, filter: filter.clone() };
        let name = "g".into();
        let join = GroupHeartbeatRequest {
            name,
            worker: 1,
            filter,
            removal_notices,
            ..Default::default()
        };
        let refusal = |request: Tagged<Request>| client.call(request).err().map(|error| error.code);
        let of_reader = refusal(claiming(claim, removal_notices));
        assert_eq!(refusal(Request::GroupHeartbeat(join).into()), of_reader);
        of_reader
    };
    let site = Site::new(1);
    assert_eq!(open(&site, &["read:ab*", "read:ac", "read:x"], "a"), None);
    for site in reopened(&site) {
        assert_eq!(open(&site, &["read:*"], "ab"), Some(InvalidArgument));
        for grants in
            [["read:ab", "read:ac"], ["read:ab*", "read@PHI:ac"], ["read:ab*", "append:ac"]]
        {
            assert_eq!(open(&site, &grants, "a"), Some(PermissionDenied), "{grants:?}");
        }
        let sufficient = ["read:AB*", "read:ac"];
        assert_eq!(open(&site, &sufficient, ""), None);
        let renewal = CommitReaderRequest { name: "r".into(), owner: 1, ..Default::default() };
        call!(site, CommitReader, renewal.clone()).unwrap();
        assert_eq!(
            code(call!(granted(&site, &sufficient), CommitReader, renewal)),
            PermissionDenied
        );
    }
}

/// A deleted stream keeps its notices, and requests still wait for the readers that need them.
#[test]
fn notices_outlive_their_stream() {
    let site = Site::new(1);
    let cart = site.stream("cart");
    site.visit(cart, "a");
    let claim = ClaimReaderRequest { name: "copy".into(), owner: 1, ..Default::default() };
    site.call(claiming(claim, true)).unwrap();
    let mut single =
        Follower::new(&site, with_notices(FollowRequest { stream_id: cart, ..Default::default() }));
    single.take();
    site.erase(as_r(of_subject("a"))).unwrap();
    site.delete_stream(cart).unwrap();
    let mut received = 0;
    let ended = single.sleeper.visit_runs(|run| received += run.events.count());
    assert_eq!((received, ended), (2, Err(ErrorCode::StreamNotFound)));
    let all = [("erased", "r"), ("expired", "")]
        .map(|(kind, r)| notice(kind, "[[0,1]]", r, ("cart", cart)));
    for site in reopened(&site) {
        assert_eq!(notices(Follower::new(&site, everything()).take()), all);
        assert!(blockers(&site).starts_with("reader copy"));
        let caller = Arc::new(site.caller.restricted_to(Some(Grants::parse(&["read:x"]).unwrap())));
        let other = Client { caller, ..site.officer.clone() };
        assert!(Follower::new(&other, everything()).take().is_empty());
    }
}
