//! What real members forbid, and record in `_audit`.

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, ClusterChange, Config, CreateIndexOptions, CreateViewOptions, ErrorCode, ExpectedOffset,
    PlaceHoldOptions, SetAppendRuleOptions,
};
use kimberlite_server::{Tenants, TokenConfig};
use kimberlite_testbed::wait_for;
use kimberlite_wire::{DataClass, ErrorReason, EventBatch, NewEvent, Role};

use crate::common::cluster::{Cluster, OFFICER};
use crate::common::*;

/// A follower that forbids deletions does not relay one to a leader that allows them, and its
/// digest differs. Refusals, each member's tokens and changes of the cluster are on record.
#[test] // slow
fn members_forbid_and_record() {
    let mut cluster = Cluster::prepare();
    let ann = TokenConfig::new("ann", Role::Admin, Tenants::Some(vec![1]), "ann").unwrap();
    for config in &mut cluster.configs {
        config.cluster.behind_balancer = true;
        config.tokens.push(ann.clone());
    }
    cluster.start_all();
    let strict = (cluster.leader() + 1) % 3;
    cluster.servers[strict] = None;
    cluster.configs[strict].allow_delete_tenant = false;
    cluster.start_all();
    let client = cluster.client(strict);
    let refused = client.delete_tenant(1, &NONE).unwrap_err();
    assert!(refused.detail.contains("allow_delete_tenant"), "{refused}");
    let config = Config::new(&cluster.configs[strict].listen).token("ann");
    let ann = wait_for("a connection", || Client::connect(config.clone()).ok());
    assert_eq!(ann.cluster_status(&NONE).unwrap_err().code, ErrorCode::PermissionDenied);
    wait_for("a digest that differs", || {
        let members = client.cluster_status(&NONE).ok()?.members;
        let own = members.iter().find(|m| m.address == cluster.configs[strict].cluster.address)?;
        let is_other = |digest| digest != 0 && digest != own.config_digest;
        (members.iter().filter(|member| is_other(member.config_digest)).count() == 2).then_some(())
    });
    client.change_cluster(ClusterChange::Remove, "127.0.0.1:1", &NONE).unwrap();
    for condition in [
        "count(*) FROM _audit WHERE event = 'access_refused' AND operation = 'delete_tenant'",
        "count(*) FROM _audit WHERE principal = 'ann' AND operation = 'cluster_status'",
        "count(*) FROM _audit WHERE event = 'cluster_change_requested'",
        "count(*) FROM _audit WHERE event = 'option_changed'",
        "count(DISTINCT data ->> 'server') = 3 FROM _audit WHERE token = 'ann'",
    ] {
        wait_for(condition, || {
            let rows = client.query(&format!("SELECT {condition}"), &[], At::Now, &NONE).ok()?;
            (rows.row(0)?.i64(0).ok()? > 0).then_some(())
        });
    }
}

/// Holds, views, indexes and rules survive their leader, and relayed calls keep `allow_removal`.
#[test] // slow
fn holds_and_views_are_relayed_and_replicated() {
    let mut cluster = Cluster::prepare();
    let officer = TokenConfig::new(OFFICER, Role::Admin, Tenants::All, OFFICER).unwrap();
    for config in &mut cluster.configs {
        config.cluster.behind_balancer = true;
        config.tokens.push(officer.clone());
    }
    cluster.start_all();
    let first = cluster.leader();
    cluster
        .client((first + 1) % 3)
        .place_hold("case", &PlaceHoldOptions::default(), &NONE)
        .unwrap();
    let typed = CreateViewOptions::default().columns("n integer");
    cluster.client((first + 2) % 3).create_view("v", "SELECT '7' AS n", &typed, &NONE).unwrap();
    cluster.client((first + 1) % 3).create_index("*", "mrn", &NONE).unwrap();
    let rule = SetAppendRuleOptions::default().require_json(true);
    cluster.client((first + 2) % 3).set_append_rule("*", &rule, &NONE).unwrap();
    cluster.servers[first] = None;
    let second = wait_for("another leader", || Some(cluster.leader()).filter(|at| *at != first));
    let follower = 3 - first - second;
    let admin = cluster.client(follower);
    let stream = admin.create_stream("visits", DataClass::NonPhi, &NONE).unwrap();
    let events = EventBatch::from_events(["{}", "{"]).unwrap();
    let error = admin.append(stream, ExpectedOffset::Any, events, &NONE).unwrap_err();
    assert_eq!((error.reason(), error.value), (ErrorReason::RuleViolated, 1));
    assert!(admin.drop_index("*", "mrn", &NONE).unwrap().changed);
    assert_eq!(admin.list_views(&NONE).unwrap().views[0].columns, "n integer");
    assert!(admin.drop_view("v", &NONE).unwrap().dropped);
    assert_eq!(admin.delete_tenant(1, &NONE).unwrap_err().reason(), ErrorReason::RemovalNotAllowed);
    assert_eq!(admin.release_hold("case", &NONE).unwrap_err().code, ErrorCode::PermissionDenied);
    let config = Config::new(&cluster.configs[follower].listen).token(OFFICER);
    let officer = wait_for("a connection", || Client::connect(config.clone()).ok());
    assert_eq!(officer.delete_tenant(1, &NONE).unwrap_err().code, ErrorCode::Retained);
    officer.release_hold("case", &NONE).unwrap();
    officer.delete_tenant(1, &NONE).unwrap();
}

/// A unique index binds the appends that followers relay, and the next leader finds its owners.
#[test] // slow
fn unique_values_survive_a_failover() {
    let mut cluster = Cluster::prepare();
    cluster.configs.iter_mut().for_each(|config| config.cluster.behind_balancer = true);
    cluster.start_all();
    let first = cluster.leader();
    let admin = cluster.client((first + 1) % 3);
    let users = admin.create_stream("users", DataClass::Phi, &NONE).unwrap();
    let unique = CreateIndexOptions::default().unique(true);
    admin.create_index_with("users", "email", &unique, &NONE).unwrap();
    let register = |client: &Client, subject: &str, email: &str| {
        let event = NewEvent::new(format!(r#"{{"email": "{email}"}}"#)).subject(subject);
        let events = EventBatch::from_events([event]).unwrap();
        client.append(users, ExpectedOffset::Any, events, &NONE).err().map(|error| error.reason())
    };
    let taken = Some(ErrorReason::ValueTaken);
    assert_eq!(["a", "b"].map(|email| register(&admin, "ann", email)), [None; 2]);
    assert_eq!(register(&admin, "bob", "b"), taken);
    cluster.servers[first] = None;
    let second = wait_for("another leader", || Some(cluster.leader()).filter(|at| *at != first));
    let follower = cluster.client(3 - first - second);
    assert_eq!(["b", "a"].map(|email| register(&follower, "bob", email)), [taken, None]);
    let sql = "SELECT id FROM _audit WHERE data ->> 'operation' = 'append_if'";
    assert_eq!(follower.query(sql, &[], At::Now, &NONE).unwrap().row_count(), 2);
}

/// A follower has the leader store the key of its findings, which then survives that leader.
#[test] // slow
fn findings_of_a_follower_narrow_the_report() {
    let mut cluster = Cluster::prepare();
    cluster.configs.iter_mut().for_each(|config| config.cluster.behind_balancer = true);
    cluster.start_all();
    let first = cluster.leader();
    let follower = cluster.client((first + 1) % 3);
    let stream = follower.create_stream("visits", DataClass::Phi, &NONE).unwrap();
    let events = EventBatch::from_events(["a", "b"].map(|it| NewEvent::new("{}").subject(it)));
    follower.append(stream, ExpectedOffset::Any, events.unwrap(), &NONE).unwrap();
    let lookup = "SELECT data FROM visits WHERE subject = 'b'/*found*/";
    follower.query(lookup, &[], At::Now, &NONE).unwrap();
    cluster.servers[first] = None;
    let report = "SELECT group_concat(subject) = 'b' FROM _access WHERE subject IN ('a', 'b')";
    let rows = wait_for("a report", || follower.query(report, &[], At::Now, &NONE).ok());
    assert_eq!(rows.row(0).unwrap().i64(0).unwrap(), 1);
}
