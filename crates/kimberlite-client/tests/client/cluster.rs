//! Real clients and real members over TLS: how a cluster forms, fails over and heals.

use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, CallOptions, ClusterChange, Config, DataClass, ErrorCode, ExpectedOffset, StreamId,
};
use kimberlite_server::{ClusterConfig, Purpose, Server, ServerConfig};
use kimberlite_testbed::{TIMEOUT, in_own_process, test_size, wait_for};

use crate::common::cluster::Cluster;
use crate::common::proxy::Proxy;
use crate::common::*;

fn append(client: &Client, stream: StreamId, range: std::ops::Range<u64>) {
    for n in range {
        let appended = client.append(stream, ExpectedOffset::Any, events(n..n + 1), &NONE);
        assert_eq!(appended.unwrap().first_offset, n);
    }
}

fn all_events(client: &Client, stream: StreamId) -> Vec<String> {
    texts(&client.read(stream, 0, 10_000, 0, &NONE).unwrap())
}

fn read_only(folder: &Path) -> Config {
    Config::new([format!("embedded:{}?read_only=true", folder.display())])
}

/// Every stream's name, length and head, from a folder that no server has open.
fn heads(folder: &Path) -> Vec<String> {
    let streams = Client::connect(read_only(folder)).unwrap().list_streams(&NONE).unwrap();
    streams.iter().map(|stream| format!("{stream:?}")).collect()
}

/// A folder of the released version becomes the first member, closed or not, and the two empty
/// members get all of it. Afterwards it refuses to be opened alone.
#[test] // slow
fn a_released_folder_becomes_the_first_member() {
    for state in ["closed", "running"] {
        let mut cluster = Cluster::prepare();
        let folder = cluster.configs[1].data_dir.clone();
        std::fs::create_dir(&folder).unwrap();
        let released =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/data/0.1.0-2dc948e");
        for file in released.join(state).read_dir().unwrap().map(|file| file.unwrap().path()) {
            let mut packed = flate2::read::GzDecoder::new(File::open(&file).unwrap());
            let mut unpacked = File::create(folder.join(file.file_stem().unwrap())).unwrap();
            std::io::copy(&mut packed, &mut unpacked).unwrap();
        }
        let before = heads(&folder);
        assert!(!before.is_empty());
        cluster.start_all();
        cluster.servers.clear();
        for config in &cluster.configs {
            assert_eq!(heads(&config.data_dir), before, "{state}");
        }
        let mut alone = cluster.configs[1].clone();
        alone.cluster = ClusterConfig::default();
        assert!(Server::start(alone).unwrap_err().detail.contains("cluster member"));
    }
}

/// Appends and a subscription go on when the leader stops without a word. A member that comes back
/// with an empty folder takes the place of its former self, and then counts for the majority.
#[test] // slow
fn a_lost_leader_is_replaced_and_rebuilt() {
    let mut cluster = Cluster::start();
    let lost = cluster.leader();
    let client = cluster.client(lost);
    let id = stream(&client, "visits");
    let subscription = client.subscribe(id, 0, &NONE).unwrap();
    append(&client, id, 0..20);
    let address = cluster.configs[lost].cluster.address.clone();
    let ids_at_address = || {
        let members = client.cluster_status(&NONE).ok()?.members.into_iter();
        Some(members.filter(|m| m.address == address).map(|m| m.member_id).collect::<Vec<u64>>())
    };
    let old = ids_at_address().unwrap();
    cluster.servers[lost] = None;
    append(&client, id, 20..40);
    std::fs::remove_dir_all(&cluster.configs[lost].data_dir).unwrap();
    cluster.start_all();
    wait_for("the end of the old member", || {
        ids_at_address().filter(|ids| ids.len() == 1 && *ids != old)
    });
    // The status shows a change before it is committed, which a later append waits for.
    append(&client, id, 40..41);
    cluster.servers[(lost + 1) % 3] = None;
    append(&client, id, 41..60);
    let mut followed = Vec::new();
    while followed.len() < 60 {
        followed.extend(texts(&subscription.next(Some(TIMEOUT)).unwrap().unwrap()));
    }
    assert_eq!((followed, all_events(&client, id)), (expected(0..60), expected(0..60)));
}

/// Members that are shut down and started one after the other cause no error.
#[test] // slow
fn a_rolling_restart_goes_unnoticed() {
    let each = test_size(30, 100);
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    let id = stream(&client, "visits");
    for number in 0..3 {
        let (server, from) = (cluster.servers[number].take().unwrap(), number as u64 * each);
        std::thread::scope(|scope| {
            scope.spawn(|| append(&client, id, from..from + each));
            server.shutdown(TIMEOUT).unwrap();
        });
        cluster.start_all();
    }
    assert_eq!(all_events(&client, id), expected(0..3 * each));
}

/// Without a majority nothing is written and only stale reads are answered; with one, all is there.
#[test] // slow
fn a_minority_answers_only_stale_reads() {
    let mut cluster = Cluster::start();
    let last = cluster.leader();
    let client = cluster.client(last);
    let id = stream(&client, "visits");
    append(&client, id, 0..3);
    // Another member may have got the lead, and have committed without this one.
    let position = |number: usize| cluster.servers[number].as_ref().unwrap().engine().position();
    let newest = (0..3).map(position).max().unwrap();
    wait_for("catching up", || (position(last) >= newest).then_some(()));
    (0..3).filter(|number| *number != last).for_each(|number| cluster.servers[number] = None);
    wait_for("the end of the lead", || (!cluster.servers[last].as_ref()?.is_ready()).then_some(()));
    let soon = CallOptions { timeout_ms: Some(4_000), ..NONE };
    assert_eq!(client.read(id, 0, 10, 0, &soon).unwrap_err().code, ErrorCode::ClusterUnavailable);
    let refused = client.append(id, ExpectedOffset::Any, events(9..10), &soon).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ClusterUnavailable, "{refused}");
    let stale = client.read(id, 0, 10, 0, &CallOptions { stale: true, ..NONE });
    assert_eq!(texts(&stale.unwrap()), expected(0..3));
    cluster.start_all();
    append(&client, id, 3..4);
}

/// Behind a balancer a follower does it all: it passes writes on, reads what they wrote, and has
/// the leader log its audit records and the time of a query. It names no other member.
#[test] // slow
fn a_follower_behind_a_balancer_serves_everything() {
    let mut cluster = Cluster::prepare();
    cluster.configs.iter_mut().for_each(|config| config.cluster.behind_balancer = true);
    cluster.start_all();
    let leader = cluster.leader();
    let balancer = Proxy::start(cluster.servers[(leader + 1) % 3].as_ref().unwrap().local_addr());
    // A hello waits for an election.
    let config = Config::new([balancer.address()]).token(TOKEN).connect_timeout_ms(60_000);
    let client = Client::connect(config).unwrap();
    let id = client.create_stream("visits", DataClass::Phi, &NONE).unwrap();
    append(&client, id, 0..20);
    let mismatch = client.append(id, ExpectedOffset::Exact(3), events(0..1), &NONE).unwrap_err();
    assert_eq!((mismatch.code, mismatch.value), (ErrorCode::OffsetMismatch, 20));
    assert_eq!(all_events(&client, id), expected(0..20));
    let count =
        |sql: &str, at| client.query(sql, &[], at, &NONE).unwrap().row(0).unwrap().i64(0).unwrap();
    let audited = "SELECT count(*) FROM _audit WHERE data ->> '$.stream' = 'visits'";
    assert_ne!(count(audited, At::Now), 0);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64;
    assert_eq!(count("SELECT count(*) FROM visits", At::TimestampNs(now)), 20);
    cluster.servers[leader] = None;
    append(&client, id, 20..40);
    let from = kimberlite_client::constant::FROM_NOW;
    let reader = client.reader("r", from, Default::default(), &NONE).unwrap();
    reader.commit(reader.place()).unwrap();
    assert_eq!(client.list_readers(&NONE).unwrap()[0].place, reader.place());
    balancer.refuse(true);
    balancer.cut();
    let soon = CallOptions { timeout_ms: Some(1_000), ..NONE };
    assert!(client.read(id, 0, 1, 0, &soon).is_err(), "it knows no other address");
}

/// A server is refused, with the reason, whose certificate is not the cluster's, whose folder holds
/// another database, or whose folder is that of another member.
#[test]
fn strangers_and_copies_do_not_join() {
    let mut cluster = Cluster::start();
    cluster.servers[2] = None;
    let own = cluster.configs[2].clone();
    let refusal = |config| Server::start(config).map(drop).unwrap_err().detail;
    let elsewhere = own.clone().with_data_dir(cluster.folder.path().join("new"));

    let other = cluster.identity("stranger");
    let ClusterConfig { members, address, ca_file, .. } = own.cluster.clone();
    let mut links =
        ClusterConfig { members, address, form_timeout_ms: 500, ca_file, ..other.clone() };
    let mut changed = elsewhere.clone();
    changed.cluster = links.clone();
    let detail = refusal(changed);
    assert!(detail.contains("other members would reject cluster.certificate_file"), "{detail}");
    // It trusts the members, but they do not trust it.
    let both = [&own.cluster.ca_file, &other.ca_file].map(|file| std::fs::read(file).unwrap());
    links.ca_file = cluster.folder.path().join("both.pem");
    std::fs::write(&links.ca_file, both.concat()).unwrap();
    let mut changed = elsewhere.clone();
    changed.cluster = links;
    let detail = refusal(changed);
    assert!(detail.contains("no cluster formed within 500 ms"), "{detail}");

    let mut alone = elsewhere.clone();
    alone.cluster = ClusterConfig::default();
    drop(Server::start(alone).unwrap());
    let detail = refusal(elsewhere);
    assert!(detail.contains("a server joins with an empty directory"), "{detail}");

    let links = ClusterConfig {
        address: kimberlite_testbed::reserve_address().unwrap(),
        ..own.cluster.clone()
    };
    let mut moved = own.clone();
    moved.cluster = links;
    let check = |config: &ServerConfig| {
        let given = |checked: &mut ServerConfig| {
            *checked = config.clone();
            Vec::new()
        };
        ServerConfig::assemble(None, Purpose::Check, given)
    };
    check(&own).unwrap();
    for detail in [check(&moved).unwrap_err().detail, refusal(moved)] {
        assert!(detail.contains("this directory belongs to the member at"), "{detail}");
    }
    std::fs::write(own.data_dir.join("vote"), [0; 8192]).unwrap();
    assert!(check(&own).unwrap_err().detail.contains("the vote file"));
}

/// Clusters that were founded from copies of one single node take no members from each other.
#[test]
fn a_member_of_a_twin_cluster_is_not_added() {
    let mut cluster = Cluster::prepare();
    let [own, twin] = [0, 1].map(|number| cluster.configs[number].clone());
    let mut changed = own.clone();
    changed.cluster = ClusterConfig::default();
    drop(Server::start(changed).unwrap());
    copy_folder(&own.data_dir, &twin.data_dir);
    cluster.configs.truncate(2);
    for config in &mut cluster.configs {
        config.cluster.members = vec![config.cluster.address.clone()];
    }
    cluster.start_all();
    let added = cluster.client(0).change_cluster(ClusterChange::Add, &twin.cluster.address, &NONE);
    assert!(added.unwrap_err().detail.contains("it belongs to another cluster"));
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for file in from.read_dir().unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// A server's ports are free as soon as it is dropped, and as soon as its start has failed.
#[test]
fn ports_are_free_at_once() {
    // A child process of another test would inherit the listeners until its exec.
    in_own_process(|| {
        let own = Cluster::prepare();
        let mut config = own.configs[0].clone();
        let assert_free = |config: &ServerConfig| {
            for address in [&config.cluster.address, &config.listen[0]] {
                std::net::TcpListener::bind(address).expect(address);
            }
        };
        config.cluster.form_timeout_ms = 100;
        for _ in 0..10 {
            Server::start(config.clone()).unwrap_err();
            assert_free(&config);
        }
        config.cluster.members.truncate(1);
        config.cluster.election_timeout_ms = 200;
        for _ in 0..10 {
            drop(Server::start(config.clone()).unwrap());
            assert_free(&config);
        }
    });
}

/// A member that is started from an older copy of its folder stops and says why; its leader goes on.
#[test] // slow
fn an_older_copy_of_a_member_stops() {
    let mut cluster = Cluster::prepare();
    // Only the leader that the member has answered can notice, so it must stay.
    cluster.configs.iter_mut().for_each(|config| config.cluster.election_timeout_ms = 5_000);
    cluster.start_all();
    let (leader, copy) = (cluster.leader(), cluster.folder.path().join("copy"));
    let (client, number) = (cluster.client(leader), (leader + 1) % 3);
    let (id, config) = (stream(&client, "visits"), cluster.configs[number].clone());
    cluster.servers[number] = None;
    copy_folder(&config.data_dir, &copy);
    cluster.start_all();
    append(&client, id, 0..5);
    wait_until_stored(&config.data_dir, 5);
    cluster.servers[number] = None;
    let older = Server::start(config.with_data_dir(copy)).unwrap();
    let failure = wait_for("the member's end", || older.failure());
    assert!(failure.detail.contains("its directory is an older copy"), "{failure}");
    append(&client, id, 5..10);
    assert_eq!(cluster.servers[leader].as_ref().unwrap().failure(), None);
}

/// The folder of an idle member shows all events of the stream `visits`, the last ones too.
fn wait_until_stored(folder: &Path, count: u64) {
    wait_for("storing the committed index", || {
        let client = Client::connect(read_only(folder)).ok()?;
        (client.stream_by_name("visits", &NONE).ok()?.next_offset == count).then_some(())
    });
}

/// Three members, and the number of the leader, whose first event of `visits` is damaged.
fn with_damaged_leader() -> (Cluster, usize) {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    append(&client, stream(&client, "visits"), 0..5);
    // After a restart old entries come from the disk.
    cluster.configs.iter().for_each(|config| wait_until_stored(&config.data_dir, 5));
    cluster.servers.fill_with(|| None);
    cluster.start_all();
    let leader = cluster.leader();
    let segment = cluster.configs[leader].data_dir.join("segment-00000000000000000001");
    let at = std::fs::read(&segment).unwrap().windows(7).position(|bytes| bytes == b"{\"n\":0}");
    let mut file = File::options().write(true).open(segment).unwrap();
    file.seek(SeekFrom::Start(at.unwrap() as u64)).and_then(|_| file.write_all(b"damage")).unwrap();
    (cluster, leader)
}

/// Once a reader has met damage on the leader, it is served by an intact member.
#[test] // slow
fn a_leader_that_fails_a_read_hands_over() {
    let (cluster, leader) = with_damaged_leader();
    let client = cluster.client(leader);
    let id = client.stream_by_name("visits", &NONE).map(|info| StreamId(info.stream_id)).unwrap();
    let page = wait_for("an intact read", || client.read(id, 0, 10, 0, &NONE).ok());
    assert_eq!(texts(&page), expected(0..5));
}

/// A server that has lost its disk and lists only itself founds no second database while the
/// cluster calls for it.
#[test] // slow
fn an_expected_server_does_not_found() {
    let mut cluster = Cluster::start();
    cluster.servers[0] = None;
    let mut config = cluster.configs[0].clone();
    std::fs::remove_dir_all(&config.data_dir).unwrap();
    config.cluster.members.truncate(1);
    (config.cluster.election_timeout_ms, config.cluster.form_timeout_ms) = (5_000, 100);
    let detail = Server::start(config).map(drop).unwrap_err().detail;
    assert!(detail.contains("a cluster expects a member at this address"), "{detail}");
}

/// A leader that cannot read what a new member lacks hands over to one that can.
#[test] // slow
fn a_damaged_leader_hands_over() {
    let (mut cluster, leader) = with_damaged_leader();
    let new = (leader + 1) % 3;
    cluster.servers[new] = None;
    std::fs::remove_dir_all(&cluster.configs[new].data_dir).unwrap();
    cluster.start_all();
    wait_until_stored(&cluster.configs[new].data_dir, 5);
}

/// An emptied member that starts while the others are opening their folders waits, and joins them.
#[test] // slow
fn an_emptied_member_starts_together_with_the_others() {
    let mut cluster = Cluster::start();
    let client = cluster.client(1);
    let id = stream(&client, "visits");
    append(&client, id, 0..5);
    cluster.servers.fill_with(|| None);
    std::fs::remove_dir_all(&cluster.configs[0].data_dir).unwrap();
    cluster.start_all();
    assert_eq!(all_events(&cluster.client(0), id), expected(0..5));
}
