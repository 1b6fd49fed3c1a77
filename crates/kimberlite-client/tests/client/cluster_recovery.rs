//! Real members after one of them has lost acknowledged entries.

use kimberlite_client::{At, ErrorCode, ExpectedOffset, StreamId};
use kimberlite_server::Server;
use kimberlite_testbed::{wait_for, wait_until, wait_until_free};

use crate::common::cluster::Cluster;
use crate::common::*;

fn start(cluster: &Cluster, number: usize) -> Result<Server, kimberlite_client::Error> {
    let config = cluster.configs[number].clone();
    wait_until_free(&config.cluster.address).unwrap();
    wait_until_free(&config.listen[0]).unwrap();
    Server::start(config)
}

/// Members 0 and 1 acknowledge three events, and member 1 loses them. Members 1 and 2 then run, and
/// report that they wait for member 0.
fn waiting_cluster() -> (Cluster, StreamId) {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    let id = stream(&client, "visits");
    let refused = client.accept_cluster_loss(&NONE).unwrap_err();
    assert_eq!(refused.code, ErrorCode::InvalidArgument, "{refused}");
    cluster.servers[2] = None;
    client.append(id, ExpectedOffset::Any, events(0..3), &NONE).unwrap();
    let position = |number: usize| cluster.servers[number].as_ref().unwrap().engine().position();
    wait_until("both have applied the events", || position(0) == position(1));
    drop(client);
    cluster.servers.fill_with(|| None);
    let segment = cluster.configs[1].data_dir.join(format!("segment-{:020}", 1));
    let (bytes, data) = (std::fs::read(&segment).unwrap(), expected(0..3).concat());
    let at = bytes.windows(data.len()).position(|window| window == data.as_bytes()).unwrap();
    std::fs::write(&segment, &bytes[..at]).unwrap();
    for number in [1, 2] {
        cluster.servers[number] = Some(start(&cluster, number).unwrap());
    }
    let client = cluster.client(1);
    let waiting = format!("waiting for {}, which", cluster.configs[0].cluster.address);
    let status = wait_for("the explanation", || {
        let status = client.cluster_status(&NONE).ok()?;
        status.members.iter().any(|member| member.problem.contains(&waiting)).then_some(status)
    });
    assert_eq!(status.leader_id, 0);
    (cluster, id)
}

#[test] // slow
fn lost_entries_return_with_the_member_that_has_them() {
    let (mut cluster, id) = waiting_cluster();
    cluster.start_all();
    cluster.servers[0] = None;
    assert_eq!(texts(&cluster.client(1).read(id, 0, 10, 0, &NONE).unwrap()), expected(0..3));
}

/// The member that has the abandoned events stops, and does not start again.
#[test] // slow
fn an_accepted_loss_is_audited() {
    let (cluster, id) = waiting_cluster();
    let client = cluster.client(1);
    client.accept_cluster_loss(&NONE).unwrap();
    assert_eq!(
        client.append(id, ExpectedOffset::Any, events(7..8), &NONE).unwrap().first_offset,
        0
    );
    wait_for("the audit record", || {
        let sql = "SELECT count(*) FROM _audit WHERE event = 'loss_accepted'";
        (client.query(sql, &[], At::Now, &NONE).ok()?.row(0)?.i64(0).ok()? > 0).then_some(())
    });
    let failure = match start(&cluster, 0) {
        Ok(server) => wait_for("the divergence", || server.failure()),
        Err(failure) => failure,
    };
    assert_eq!(failure.code, ErrorCode::Corruption, "{failure}");
    assert!(start(&cluster, 0).unwrap_err().detail.contains("contradicts its cluster's history"));
}
