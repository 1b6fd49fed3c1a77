//! Commands whose loads no majority has confirmed.

use kimberlite_wire::{
    CommandPart, CommitCommandRequest, CommitCommandResponse, DataClass, Error, ErrorCode,
    EventBatch, HistoryVersion, LoadHistoriesRequest, LoadHistoriesResponse, Request, Response,
};

use crate::connection::Connection;
use crate::network::Cut;
use crate::stories::{leads, wait};
use crate::world::World;

fn account(class: DataClass, known: HistoryVersion) -> CommandPart {
    CommandPart {
        stream: format!("accounts-{}", class.number()),
        creates_stream: true,
        data_class: class.number(),
        subject: "ann".into(),
        known,
        ..CommandPart::default()
    }
}

fn load(
    world: &mut World,
    machine: usize,
    class: DataClass,
    stale: bool,
) -> Result<LoadHistoriesResponse, Error> {
    let parts = vec![account(class, HistoryVersion::default())];
    let request =
        Request::LoadHistories(LoadHistoriesRequest { parts, stale, ..Default::default() });
    let connection = Connection::new(world.machines[machine].server().unwrap(), "teller");
    let (Response::LoadHistories(body), _) = world.finish(connection.call(request))? else {
        panic!("another response")
    };
    Ok(body)
}

fn commit(
    world: &mut World,
    machine: usize,
    class: DataClass,
    known: HistoryVersion,
) -> Result<CommitCommandResponse, Error> {
    let batch = EventBatch::from_events(["paid"]).unwrap();
    let request = Request::CommitCommand(CommitCommandRequest {
        parts: vec![CommandPart { count: 1, ..account(class, known) }],
        count: 1,
        payload_crc: batch.crc(),
        ..CommitCommandRequest::default()
    });
    let connection = Connection::new(world.machines[machine].server().unwrap(), "teller");
    let sent = connection.send(request, batch.payload().clone());
    let (Response::CommitCommand(body), _) = world.finish(sent)? else {
        panic!("another response")
    };
    Ok(body)
}

/// A leader that is cut off still serves an unconfirmed load, and says so. Nothing commits on that
/// state, and it serves neither a current load nor PHI.
pub fn a_deposed_leader_commits_no_command(world: &mut World, [old, one, other]: [usize; 3]) {
    use DataClass::{NonPhi, Phi};
    let [first, _] = [NonPhi, Phi].map(|class| {
        let empty = load(world, old, class, false).unwrap();
        assert!(empty.is_current);
        commit(world, old, class, empty.parts[0].version).unwrap().versions[0]
    });
    for peer in [one, other] {
        let cuts = [Cut::Bytes { from: old, to: peer }, Cut::Bytes { from: peer, to: old }];
        world.network.state().cuts.extend(cuts);
    }
    wait(world, "another member leads", |world| leads(world, one) || leads(world, other));
    let new = if leads(world, one) { one } else { other };
    let second = commit(world, new, NonPhi, first).unwrap().versions[0];

    let stale = load(world, old, NonPhi, true).unwrap();
    assert!(!stale.is_current);
    let known = stale.parts[0].version;
    assert_eq!(known.version, first.version);
    assert!(load(world, old, NonPhi, false).is_err());
    assert!(load(world, old, Phi, true).is_err());
    // Its own state would reject the newest version, and accept the outdated one.
    for version in [second, known] {
        let refused = commit(world, old, NonPhi, version).unwrap_err();
        assert!(
            matches!(refused.code, ErrorCode::ClusterUnavailable | ErrorCode::Closed),
            "{refused}"
        );
    }
    assert_eq!(commit(world, new, NonPhi, known).unwrap_err().code, ErrorCode::OffsetMismatch);

    world.network.state().cuts.clear();
    wait(world, "it rejoins", World::is_whole);
    let current = load(world, old, NonPhi, false).unwrap();
    assert!(current.is_current);
    assert_eq!((current.parts[0].count, current.parts[0].version.version), (2, second.version));
}
