//! The API on the members of a cluster.

use kimberlite_server::{ClusterConfig, Server};
use kimberlite_testbed::{reserve_address, wait_for, wait_until, wait_until_free};
use serde_json::json;

use super::client::Http;
use super::cloud_events::send;
use super::{ADMIN, EVENTS, NONE, column, native, settings};

fn start_members(folder: &std::path::Path) -> Vec<Server> {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).unwrap();
    let [certificate_file, key_file] = ["pem", "key"].map(|name| folder.join(name));
    std::fs::write(&certificate_file, made.cert.pem()).unwrap();
    std::fs::write(&key_file, made.signing_key.serialize_pem()).unwrap();
    let members = Vec::from_iter((0..3).map(|_| reserve_address().unwrap()));
    let ca_file = certificate_file.clone();
    let links =
        ClusterConfig { members, certificate_file, key_file, ca_file, ..Default::default() };
    let common = settings("");
    let starts = Vec::from_iter(links.members.iter().enumerate().map(|(number, address)| {
        let mut settings = common.clone();
        (settings.memory, settings.data_dir) = (false, folder.join(number.to_string()));
        settings.cluster = ClusterConfig { address: address.clone(), ..links.clone() };
        wait_until_free(address).unwrap();
        std::thread::spawn(move || Server::start(settings).unwrap())
    }));
    let servers = Vec::from_iter(starts.into_iter().map(|start| start.join().unwrap()));
    wait_until("readiness", || servers.iter().all(Server::is_ready));
    servers
}

/// Every member accepts every request without a redirect. One that loses its majority ends its
/// subscriptions, and rejects appends with certainty.
#[test] // slow
fn any_member_accepts_requests() {
    let folder = tempfile::tempdir().unwrap();
    let mut servers = start_members(folder.path());
    for (number, server) in servers.iter().enumerate() {
        let (mut http, key) = (Http::new(server.local_addr(), ADMIN), number.to_string());
        let headers = [("Idempotency-Key", &key[..]), ("Kimberlite-Acting-For", "ann")];
        let event = json!({ "data": number, "create_stream": "PHI", "expected_offset": number });
        // An election on a busy machine can interrupt any request.
        let appended = wait_for("an append", || {
            Some(http.post_with(EVENTS, &headers, &event)).filter(|reply| reply.status < 500)
        });
        assert_eq!(appended.ok()["first_offset"], key);
    }
    for server in &servers {
        let mut http = Http::new(server.local_addr(), ADMIN);
        let mut post = |path, body| {
            wait_for(path, || Some(http.post(path, body)).filter(|reply| reply.status < 500)).ok()
        };
        let events = post("read", r#"{"stream":"visits"}"#)["events"].take();
        assert_eq!(column(&events, "data"), json!([0, 1, 2]));
        assert_eq!(column(&events, "acting_for"), json!(["ann", "ann", "ann"]));
        assert_eq!(post("query", r#"{"sql":"SELECT count(*) FROM visits"}"#)["rows"], json!([[3]]));
        post("streams/plain/events", r#"{"data":1,"create_stream":"NonPHI"}"#);
        assert_eq!(
            http.subscribe("stream=visits&from_offset=2", &[]).0.message().json()["data"],
            2
        );
    }
    for server in &servers {
        let mut http = Http::new(server.local_addr(), ADMIN);
        let mut send = |ids: &[&str]| {
            wait_for("a batch", || Some(send(&mut http, ids)).filter(|reply| reply.status < 500))
        };
        send(&["old"]).ok();
        let problem = send(&["new", "old"]).problem(409, "EVENT_ID_CONFLICT");
        assert_eq!(problem["conflicts"], json!([{ "index": 1, "event_id": "old" }]));
    }
    let status = native(&servers[0]).cluster_status(&NONE).unwrap();
    let leader = status.members.iter().find(|member| member.member_id == status.leader_id).unwrap();
    let index = servers.iter().position(|s| s.local_addr().to_string() == leader.client_address);
    let leader = servers.remove(index.unwrap());
    let mut http = Http::new(leader.local_addr(), ADMIN);
    let (mut subscription, _) = http.subscribe("stream=visits&from_now=true", &[]);
    drop(servers);
    subscription.assert_aborted("CLUSTER_UNAVAILABLE");
    let rejected = http.post(EVENTS, r#"{"data":1}"#).problem(503, "CLUSTER_UNAVAILABLE");
    assert!(rejected["retryable"] == true && rejected["outcome_unknown"] == false, "{rejected}");
}
