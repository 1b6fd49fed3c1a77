//! The source's side of a tenant's move, while writers append and members crash.

use bytes::Bytes;
use kimberlite_proof::{Checkpoint, Move, MoveStep, Signer, origin};
use kimberlite_wire::{
    AppendRequest, AppendResponse, ClusterChange, Error, ErrorCode, EventBatch, MoveAction,
    MoveTenantRequest, ReadLedgerRequest, Request, Response, SignLedgerRequest, StreamInfoRequest,
};

use crate::clients::{ORDERS, pause};
use crate::connection::{Connection, Reply, TENANT};
use crate::random::{index, one_in, within};
use crate::run::{SETTLING_MS, bring_all_back};
use crate::stories::change;
use crate::trace::{count, now};
use crate::world::World;

pub const MOVE: &str = "a move survives faults";

const SUCCESSOR: &str = "successor:5432";

/// Freezes, and races a cancellation against a release, until the release wins.
pub fn a_move_survives_faults(world: &mut World, _: [usize; 3]) {
    let mut stale = None;
    loop {
        let (freeze, length) = freeze(world);
        if let Some(stale) = stale.take() {
            let error = insist(world, step(MoveAction::Release, stale)).unwrap_err();
            assert_eq!(error.code, ErrorCode::ProofInvalid, "{error}");
            count("stale checkpoints");
        }
        let signed = successor_checkpoint(world);
        let rivals = [MoveAction::Cancel, MoveAction::Release].map(|it| step(it, signed.clone()));
        let settled = loop {
            let (is_done, appended) = race(world, &rivals);
            let record = settle(world).expect("the freeze is durable");
            assert!(record.has_freeze_of(&freeze));
            assert!(!is_done[0] || record.step == MoveStep::Cancelled, "a cancellation is lost");
            assert!(!is_done[1] || record.step == MoveStep::Released, "a release is lost");
            if record.step == MoveStep::Cancelled {
                break record;
            }
            assert_eq!((appended.len(), stream_length(world)), (0, length));
            if record.step == MoveStep::Released {
                break record;
            }
            count("steps lost in a fault");
        };
        if settled.step == MoveStep::Released {
            let (is_done, appended) = race(world, &rivals[..1]);
            assert!(!is_done[0] && appended.is_empty());
            assert_eq!((settle(world), stream_length(world)), (Some(settled), length));
            return;
        }
        count("cancelled moves");
        stale = Some(signed);
    }
}

/// Returns the freeze and the stream's length, which covers every acknowledged append.
fn freeze(world: &mut World) -> (Move, u64) {
    let mut acknowledged = Vec::new();
    loop {
        let (is_done, appended) = race(world, &[step(MoveAction::Freeze, String::new())]);
        acknowledged.extend(appended);
        let Some(freeze) = settle(world).filter(Move::is_frozen) else {
            assert!(!is_done[0], "a freeze is lost");
            count("steps lost in a fault");
            continue;
        };
        let length = stream_length(world);
        for append in acknowledged {
            assert!(append.position <= freeze.position && append.first_offset < length);
            count("appends before a freeze");
        }
        return (freeze, length);
    }
}

/// Sends the steps and some appends around a fault. Returns which steps were acknowledged, and
/// the acknowledged appends.
fn race(world: &mut World, steps: &[Request]) -> (Vec<bool>, Vec<AppendResponse>) {
    let events = EventBatch::from_events([b"order"]).unwrap();
    let append = Request::Append(AppendRequest {
        stream_id: world.clients.stream_id(ORDERS),
        expected_offset: u64::MAX,
        count: events.count(),
        payload_crc: events.crc(),
        ..AppendRequest::default()
    });
    let steps = steps.iter().map(|step| (step.clone(), Bytes::new()));
    let calls = steps.chain(vec![(append, events.payload().clone()); 6]).map(|(request, bytes)| {
        let clients = world.clients.clone();
        world.spawn(async move {
            pause(20).await;
            let mut connection = clients.connect().await;
            if matches!(request, Request::MoveTenant(_)) {
                connection = operator(connection);
            }
            connection.send(request, bytes).await
        })
    });
    let calls: Vec<_> = calls.collect();
    world.run_for(within(0..=60));
    let leader = world.last_leader().unwrap();
    let victim = if one_in(4) { index(3) } else { leader };
    match index(4) {
        0 => world.machines[victim].kill(),
        1 => world.machines[victim].cut_power(),
        2 => world.machines.iter_mut().for_each(|machine| machine.cut_power()),
        _ => drop(change(world, leader, ClusterChange::Transfer, (leader + 1) % 3)),
    }
    let (mut is_done, mut appended) = (Vec::new(), Vec::new());
    for call in calls {
        let reply = world.finish(call).unwrap();
        match &reply {
            Ok((Response::Append(response), _)) => appended.push(response.clone()),
            Err(error) if error.code == ErrorCode::TenantMoved => {
                assert!(error.detail.contains(SUCCESSOR), "{error}");
                count("calls of a frozen tenant");
            }
            Err(error) => assert!(is_transient(error) || error.detail.contains("not frozen")),
            Ok(_) => {}
        }
        is_done.push(reply.is_ok());
    }
    (is_done, appended)
}

/// The last step, once all members have applied the same entries.
fn settle(world: &mut World) -> Option<Move> {
    bring_all_back(world, now() + SETTLING_MS);
    let reply = insist(world, step(MoveAction::Describe, String::new()));
    let Ok((Response::MoveTenant(described), _)) = reply else { panic!("{reply:?}") };
    let record = (!described.record.is_empty()).then(|| Move::decode(&described.record));
    let record = record.and_then(Result::unwrap);
    bring_all_back(world, now() + SETTLING_MS);
    for machine in &world.machines {
        assert_eq!(machine.member().unwrap().engine().last_move(TENANT), record);
    }
    record
}

fn stream_length(world: &mut World) -> u64 {
    let stream_id = world.clients.stream_id(ORDERS);
    let request = Request::StreamInfo(StreamInfoRequest { stream_id, name: String::new() });
    let reply = insist(world, request);
    let Ok((Response::StreamInfo(info), _)) = reply else { panic!("{reply:?}") };
    info.stream.next_offset
}

/// What a complete copy would sign: the frozen ledger, under its own log id and key.
fn successor_checkpoint(world: &mut World) -> String {
    let request = ReadLedgerRequest { max_bytes: 1 << 20, ..ReadLedgerRequest::default() };
    let reply = insist(world, Request::ReadLedger(request));
    let Ok((Response::ReadLedger(ledger), _)) = reply else { panic!("{reply:?}") };
    let request = SignLedgerRequest { since_size: 0, tree_size: ledger.next_offset };
    let reply = insist(world, Request::SignLedger(request));
    let Ok((Response::SignLedger(signed), _)) = reply else { panic!("{reply:?}") };
    let frozen = Checkpoint::parse_unverified(&signed.checkpoint).unwrap();
    Checkpoint { origin: origin("successor", &[2; 16], TENANT), ..frozen }.sign(&successor_keys())
}

fn successor_keys() -> Vec<Signer> {
    Signer::parse_list(&Signer::key_file("successor", &[2; 32]).unwrap()).unwrap()
}

fn step(action: MoveAction, successor_checkpoint: String) -> Request {
    Request::MoveTenant(MoveTenantRequest {
        tenant_id: TENANT,
        action: action.number(),
        addresses: SUCCESSOR.to_string(),
        successor_key: successor_keys()[0].public_key().to_string(),
        successor_checkpoint,
        ..MoveTenantRequest::default()
    })
}

/// A direct connection to the same member, which may have started without removal.
fn operator(connection: Connection) -> Connection {
    connection.server.member.engine().enable_removal();
    Connection::new(connection.server, "operator")
}

fn insist(world: &mut World, request: Request) -> Reply {
    let (clients, deadline) = (world.clients.clone(), now() + SETTLING_MS);
    world.finish(async move {
        loop {
            match operator(clients.connect().await).call(request.clone()).await {
                Err(error) if is_transient(&error) => assert!(now() < deadline, "{error}"),
                reply => return reply,
            }
        }
    })
}

fn is_transient(error: &Error) -> bool {
    matches!(error.code, ErrorCode::ClusterUnavailable | ErrorCode::Closed | ErrorCode::Storage)
}
