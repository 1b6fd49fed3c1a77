//! Shares the reports that backups leave in the directories of members.
//!
//! A report moves from its file to the log, and must not be missed on the way. A member therefore
//! deletes a file only after applying the report, and whoever asks catches up with that member.

use futures_util::future::join_all;
use kimberlite_engine::member::position_reached;
use kimberlite_engine::{MemberProgress, MemberReports, ReportFile};
use kimberlite_wire::Error;
use tokio::time::timeout;

use super::state::Node;
use crate::environment::{run_blocking, unavailable};
use crate::link::reply::ReportFiles;
use crate::link::request::Request;

/// Has the other members delete some files, and collects the rest.
pub(super) async fn collect(node: &Node, obsolete: &[String]) -> MemberReports {
    let (members, mut names, mut calls) = (node.members(), Vec::new(), Vec::new());
    for (id, info) in members.membership().nodes() {
        if *id != node.id {
            names.push(info.address.clone());
            calls.push(ask(node, *id, obsolete.to_vec()));
        }
    }
    let (replies, mut reports) = (join_all(calls).await, MemberReports::default());
    for (name, reply) in names.into_iter().zip(replies) {
        match reply {
            Ok(files) => reports.files.extend(files),
            Err(error) => reports.silent.push(MemberProgress {
                name,
                compacted_through: 0,
                obstacle: error.detail,
            }),
        }
    }
    reports
}

async fn ask(node: &Node, id: u64, obsolete: Vec<String>) -> Result<Vec<ReportFile>, Error> {
    let position = if obsolete.is_empty() { 0 } else { node.engine.position() };
    let files = async {
        let request = Request::BackupReports { position, obsolete };
        let reply: ReportFiles = node.link(id)?.call(request).await?;
        position_reached(&node.engine, reply.position).await?;
        Ok::<_, Error>(reply.files)
    };
    let silent = |_| Err(unavailable("it does not respond"));
    timeout(node.options.election_timeout, files).await.unwrap_or_else(silent)
}

pub(super) async fn serve(
    node: &Node,
    position: u64,
    obsolete: Vec<String>,
) -> Result<ReportFiles, Error> {
    let reached = timeout(node.options.patience(), position_reached(&node.engine, position));
    reached.await.map_err(|_| unavailable("it has not caught up"))??;
    let engine = node.engine.clone();
    let files = run_blocking(&*node.environment, move || engine.report_files(&obsolete)).await??;
    Ok(ReportFiles { position: node.engine.position(), files })
}
