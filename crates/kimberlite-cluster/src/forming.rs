//! How a server becomes a member. It asks the servers in its configuration, and joins if one is a
//! member. Only if all of them answer that they are not does one found the cluster: the one with a
//! database, or else the one with the lowest address. So a member that has lost its disk never
//! founds a second cluster, and every server can have the same configuration. An empty database
//! also needs the consent of every server, which depends on its [`Founding`]. Each inspects its
//! folder in every round, because a backup may be restored into it while the server waits.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use kimberlite_engine::member;
use kimberlite_log::FolderKind;
use kimberlite_wire::Error;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::environment::{Environment, lock, run_blocking, unavailable};
use crate::link::client::Link;
use crate::link::reply::Report;
use crate::link::request::{Addressee, Request};
use crate::node::serve::Answerer;
use crate::options::MemberOptions;

/// How often a server says what it is waiting for.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

const UNLISTED_CLUSTER: &str = "a cluster expects a member at this address, but none of its \
    servers is in cluster.members; list them there and restart this server";

const REMAINS: &str = "data_dir has the remains of a database, so no empty one is created; restore \
    a backup, or delete the directory with its hidden files to begin with an empty database";

/// Whether a server consents to a cluster with a new, empty database. It may always join a
/// cluster, or form one from an existing database. The strings explain what the operator can do.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Founding {
    /// It consents.
    Allowed,
    /// It consents, because an operator has requested the database on this server.
    Requested,
    /// It consents once the database is requested on another server.
    NeedsRequest(String),
    /// It does not consent.
    Forbidden(String),
    /// Its folder is being filled, so no cluster may be founded yet, not even from a database.
    Busy(String),
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Found,
    Join {
        log_id: [u8; 16],
        cluster_id: [u8; 16],
    },
    /// Says for what.
    Wait(String),
}

/// Turns an empty folder, or that of a single node, into the folder of a cluster member.
pub(crate) async fn become_member(
    options: &MemberOptions,
    mut own: Report,
    founding: impl Fn() -> Founding + Send + Sync,
    answerer: &Answerer,
    environment: &Arc<dyn Environment>,
) -> Result<(), Error> {
    let others = own.listed.iter().filter(|address| **address != own.info.address);
    let link =
        |at: &String| Link::new(environment.clone(), at, Addressee::default(), options.patience());
    let links: Vec<Link> = others.map(link).collect();
    let engine = options.engine.clone();
    let mut started = Instant::now();
    let mut logged_at = started;
    let publish = |own: &mut Report, kind, founding, answers: &[_]| {
        own.has_database = kind == FolderKind::Database;
        let report = with_consent(own, founding, answers);
        lock(&answerer.forming).insert(report).problem.clone()
    };
    let Some((kind, consent)) = inspect(options, founding(), environment).await? else {
        return Ok(());
    };
    publish(&mut own, kind, consent, &[]);
    loop {
        let answers = join_all(links.iter().map(|link| link.call(Request::Describe))).await;
        // After the answers, so that consent to a request never rests on an earlier inspection.
        let Some((kind, founding)) = inspect(options, founding(), environment).await? else {
            return Ok(());
        };
        if matches!(founding, Founding::Busy(_)) {
            // Exiting would stop a restore that runs in the same container.
            started = Instant::now();
        }
        let objection = publish(&mut own, kind, founding, &answers);
        let mut step = next_step(&own, &answers)?;
        if !objection.is_empty() && !matches!(step, Step::Join { .. }) {
            let errors = answers.iter().filter_map(|answer| answer.as_ref().err());
            step = Step::Wait(errors.fold(objection, |why, error| why + "; " + &error.detail));
        }
        if step == Step::Found && !own.has_database {
            if links.is_empty() {
                // With nobody to ask, it can only listen for a cluster that has outgrown the list.
                sleep(options.election_timeout * 2).await;
            }
            if answerer.is_expected.load(Ordering::Relaxed) {
                step = Step::Wait(UNLISTED_CLUSTER.to_string());
            }
        }
        match step {
            Step::Found => {
                info!("founding the cluster");
                return run_blocking(&**environment, move || member::found(&engine)).await?;
            }
            Step::Join { log_id, cluster_id } => {
                info!("joining the cluster");
                return run_blocking(&**environment, move || {
                    member::join(&engine, log_id, cluster_id)
                })
                .await?;
            }
            Step::Wait(why) if started.elapsed() >= options.form_timeout => {
                let ms = options.form_timeout.as_millis();
                return Err(unavailable(format!(
                    "no cluster formed within {ms} ms (cluster.form_timeout_ms): {why}"
                )));
            }
            Step::Wait(why) if logged_at.elapsed() >= LOG_INTERVAL => {
                warn!("waiting for the cluster to form: {why}");
                logged_at = Instant::now();
            }
            Step::Wait(_) => {}
        }
        sleep(options.heartbeat()).await;
    }
}

/// Returns what the folder holds and the resulting consent, or `None` if it is a member's folder.
///
/// The caller reads `consent` before this inspection. In the other order, a restore that ended
/// between the two would leave the server neither busy nor with a database.
async fn inspect(
    options: &MemberOptions,
    consent: Founding,
    environment: &Arc<dyn Environment>,
) -> Result<Option<(FolderKind, Founding)>, Error> {
    if matches!(consent, Founding::Busy(_)) {
        return Ok(Some((FolderKind::Empty, consent)));
    }
    let engine = options.engine.clone();
    let kind = run_blocking(&**environment, move || member::folder_kind(&engine)).await??;
    if kind == FolderKind::Member {
        return Ok(None);
    }
    Ok(Some((kind, among(kind, consent))))
}

/// The consent of a server whose folder holds this.
fn among(kind: FolderKind, founding: Founding) -> Founding {
    match founding {
        Founding::Busy(_) | Founding::Forbidden(_) => founding,
        _ if kind == FolderKind::Remains => Founding::Forbidden(REMAINS.to_string()),
        _ => founding,
    }
}

/// Completes the server's report. Its `problem` is its objection to founding, if it has one.
fn with_consent(own: &Report, founding: Founding, answers: &[Result<Report, Error>]) -> Report {
    let others = || answers.iter().flatten().filter(|other| other.member_id == 0);
    let problem = match founding {
        Founding::Busy(why) => why,
        _ if own.has_database || others().any(|other| other.has_database) => return own.clone(),
        Founding::Requested => return Report { is_init_requested: true, ..own.clone() },
        Founding::NeedsRequest(why) if !others().any(|other| other.is_init_requested) => why,
        Founding::Forbidden(why) => why,
        Founding::Allowed | Founding::NeedsRequest(_) => return own.clone(),
    };
    Report { problem, ..own.clone() }
}

fn next_step(own: &Report, answers: &[Result<Report, Error>]) -> Result<Step, Error> {
    let mut members = answers.iter().flatten().filter(|other| other.member_id != 0);
    if let Some(member) = members.next() {
        let at = &member.info.address;
        if let Some(other) = members.find(|other| other.cluster_id != member.cluster_id) {
            let other = &other.info.address;
            return Err(Error::invalid(format!(
                "cluster.members lists {at} and {other}, which belong to different clusters; list \
                 the members of one"
            )));
        }
        if own.has_database {
            return Err(Error::invalid(format!(
                "data_dir holds a database, but {at} is already a cluster member; a server joins \
                 with an empty directory. To create a cluster from this database, as after a \
                 restore, empty the other servers' directories; otherwise move this one away"
            )));
        }
        return Ok(Step::Join { log_id: member.log_id, cluster_id: member.cluster_id });
    }
    if !own.listed.contains(&own.info.address) {
        return Ok(Step::Wait(format!(
            "no server in cluster.members is a member, and the list lacks this server's \
             cluster.address {}, so it cannot form the cluster with them",
            own.info.address
        )));
    }
    let mut founder = own;
    for answer in answers {
        let other = match answer {
            Ok(other) => other,
            Err(error) => return Ok(Step::Wait(error.detail.clone())),
        };
        let at = &other.info.address;
        if !other.problem.is_empty() {
            return Ok(Step::Wait(format!("{at} reports: {}", other.problem)));
        }
        if other.listed != own.listed || !own.listed.contains(at) || *at == own.info.address {
            return Ok(Step::Wait(format!("{at} has other cluster.members, or another address")));
        }
        if other.has_database && founder.has_database {
            let first = &founder.info.address;
            return Err(Error::invalid(format!(
                "{first} and {at} both hold a database; only one may, so move one data directory \
                 away"
            )));
        }
        if other.has_database || (!founder.has_database && *at < founder.info.address) {
            founder = other;
        }
    }
    Ok(if founder.info.address == own.info.address {
        Step::Found
    } else {
        Step::Wait(format!("{} has not created it yet", founder.info.address))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::MemberInfo;

    fn server(address: &str) -> Report {
        let info = MemberInfo { address: address.to_string(), ..MemberInfo::default() };
        Report { info, listed: ["a:1", "b:1", "c:1"].map(String::from).into(), ..Report::default() }
    }

    fn with_database(address: &str) -> Report {
        Report { has_database: true, ..server(address) }
    }

    fn founds(own: Report, others: [Report; 2]) -> bool {
        next_step(&own, &others.map(Ok)) == Ok(Step::Found)
    }

    /// Exactly one server founds, and only when it has heard from all.
    #[test]
    fn one_server_founds() {
        assert!(founds(server("a:1"), [server("b:1"), server("c:1")]));
        assert!(!founds(server("b:1"), [server("a:1"), server("c:1")]));
        assert!(!founds(server("a:1"), [with_database("b:1"), server("c:1")]));
        assert!(founds(with_database("b:1"), [server("a:1"), server("c:1")]));
        assert!(!founds(server("0:1"), [server("b:1"), server("c:1")]));
        assert!(!founds(
            server("a:1"),
            [server("b:1"), Report { listed: vec![], ..server("c:1") }]
        ));
        let silent = [Ok(server("b:1")), Err(unavailable("silent"))];
        assert_eq!(next_step(&server("a:1"), &silent), Ok(Step::Wait("silent".into())));
    }

    /// For every combination of servers, there is one founder if a database exists, or if nobody
    /// forbids a new one and it is requested or nobody needs a request. Otherwise there is none.
    #[test]
    fn founding_needs_consent() {
        let (needs, forbids) =
            (Founding::NeedsRequest("a".into()), Founding::Forbidden("b".into()));
        let kinds = [Founding::Allowed, Founding::Requested, needs, forbids];
        for case in 0..256 {
            let [a, b, c, restored] = [0, 2, 4, 6].map(|shift| (case >> shift) & 3_usize);
            let chosen = [a, b, c];
            let own = [0, 1, 2].map(|at| Report {
                has_database: at == restored,
                ..server(["a:1", "b:1", "c:1"][at])
            });
            let others =
                |all: &[Report; 3], at: usize| [1, 2].map(|n| Ok(all[(at + n) % 3].clone()));
            let report = |at: usize, answers: &[_]| {
                with_consent(&own[at], kinds[chosen[at]].clone(), answers)
            };
            let first = [0, 1, 2].map(|at| report(at, &[]));
            let second = [0, 1, 2].map(|at| report(at, &others(&first, at)));
            let founders = (0..3).filter(|at| {
                second[*at].problem.is_empty()
                    && next_step(&own[*at], &others(&second, *at)) == Ok(Step::Found)
            });
            let has = |kind| chosen.contains(&kind);
            let is_allowed = restored < 3 || (!has(3) && (has(1) || !has(2)));
            assert_eq!(founders.count(), usize::from(is_allowed), "{chosen:?} {restored}");
        }
    }

    /// Remains forbid an empty database even if it is requested, but not one from another server. A
    /// busy server objects to both.
    #[test]
    fn remains_and_restores_object() {
        let objects = |founding, other: Report| {
            !with_consent(&server("a:1"), founding, &[Ok(other)]).problem.is_empty()
        };
        let remains = || among(FolderKind::Remains, Founding::Requested);
        let busy = || Founding::Busy("restoring".into());
        assert!(objects(remains(), server("b:1")) && !objects(remains(), with_database("b:1")));
        assert!(objects(busy(), server("b:1")) && objects(busy(), with_database("b:1")));
    }

    /// An empty server joins any member that answers; a second database is never given up.
    #[test]
    fn only_empty_servers_join() {
        let member = |id| Report { member_id: 7, cluster_id: [id; 16], ..with_database("b:1") };
        let answers = [Ok(member(1)), Err(unavailable("silent"))];
        assert_eq!(
            next_step(&server("a:1"), &answers),
            Ok(Step::Join { log_id: [0; 16], cluster_id: [1; 16] })
        );
        assert!(next_step(&with_database("a:1"), &answers).is_err());
        assert!(next_step(&server("a:1"), &[Ok(member(1)), Ok(member(2))]).is_err());
        assert!(next_step(&with_database("a:1"), &[Ok(with_database("b:1"))]).is_err());
    }
}
