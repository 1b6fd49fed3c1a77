//! The metrics of a cluster's member.

use kimberlite_wire::MemberStatus;
use prometheus::proto::MetricType;

use super::prometheus::MetricsPage;
use crate::cluster::Cluster;

pub(super) fn render(page: &mut MetricsPage, cluster: &Cluster) {
    let view = cluster.member.view();
    let status = &view.status;
    let help = "1 while this member hears from a leader, or leads and hears from a majority.";
    page.gauge("kimberlite_cluster_has_leader", help, u8::from(status.leader_id != 0));
    let is_leader = status.leader_id == status.member_id;
    page.gauge("kimberlite_cluster_is_leader", "1 while this member leads.", u8::from(is_leader));
    let help = "1 while this member's clock is right, its disk works and it knows of no damage.";
    page.gauge("kimberlite_cluster_may_lead", help, u8::from(view.may_lead));
    let help = "1 while this member may have lost acknowledged entries and restricts its votes.";
    page.gauge("kimberlite_cluster_recovering", help, u8::from(cluster.member.is_recovering()));
    let help = "1 if this member knows of a member whose history contradicts the leader's.";
    page.gauge("kimberlite_cluster_diverged", help, u8::from(cluster.member.has_seen_divergence()));
    page.gauge("kimberlite_cluster_term", "The number of the last election.", status.term);
    let help = "Leaders that this member has had since its start.";
    page.counter("kimberlite_cluster_leaders_total", help, view.leader_changes);
    let help = "How long ago this member had applied all that was committed.";
    let lag = view.lag.map_or(f64::INFINITY, |lag| lag.as_secs_f64());
    page.gauge("kimberlite_cluster_lag_seconds", help, lag);
    let count =
        |wanted: fn(&MemberStatus) -> bool| status.members.iter().filter(|m| wanted(m)).count();
    let help = "Members that vote; each keeps a copy of the database.";
    page.gauge("kimberlite_cluster_voters", help, count(|member| member.is_voter));
    let help = "Voters that respond to this member, itself included.";
    let reachable = count(|member| member.is_voter && member.is_reachable);
    page.gauge("kimberlite_cluster_voters_reachable", help, reachable);
    let help = "Members that are catching up and do not vote yet.";
    page.gauge("kimberlite_cluster_learners", help, count(|member| !member.is_voter));
    let help = "Members whose value of a security setting differs from this member's.";
    page.metric("kimberlite_cluster_differing_members", MetricType::GAUGE, help);
    for (setting, members) in cluster.member.differing_settings() {
        page.value(&[("setting", &setting)], members);
    }
    let help = "How far the clock of each responding member is ahead of this one's.";
    page.metric("kimberlite_cluster_clock_offset_seconds", MetricType::GAUGE, help);
    for member in status.members.iter().filter(|member| member.is_reachable) {
        page.value(&[("member", &member.address)], member.clock_offset_ms as f64 / 1e3);
    }
}
