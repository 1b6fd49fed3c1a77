//! Restarts, failovers, backups and restores.

use std::collections::BTreeSet;
use std::sync::Arc;

use kimberlite::ErrorCode;
use kimberlite_backup::{RestoreOptions, RestorePoint, Source, back_up, restore_with};
use kimberlite_engine::{Clock, format_utc};

use super::cluster::Cluster;
use super::model::Model;
use super::node::Node;
use super::removals::hold_name;
use super::world::{Host, World};
use crate::common::{Place, block_on, small};

/// A restore returns to one of so many newest runs of the backup.
const RESTORE_POINTS: usize = 3;

impl World {
    /// Stops or crashes a single node. A cluster loses its leader, and works without it.
    pub fn restart(&mut self) {
        self.note("restart".to_string());
        match &mut self.host {
            Host::Single(node) => {
                let is_crash = self.workload.random.bool();
                let disk = if is_crash { node.crash() } else { node.stop() };
                self.continue_on(Host::Single(Node::open(disk, &self.clock)));
                self.count(if is_crash { "crashes" } else { "restarts" }, 1);
            }
            Host::Cluster(cluster) => {
                cluster.crash_leader();
                self.check();
                self.transfer();
                let Host::Cluster(cluster) = &mut self.host else { unreachable!() };
                cluster.start_missing();
                self.verify();
                self.count("failovers", 1);
            }
        }
    }

    /// The cluster lasts until the next restore.
    pub fn found_cluster(&mut self) {
        self.note("found a cluster".to_string());
        let Host::Single(node) = &self.host else { panic!("a cluster is running") };
        let cluster = Cluster::found(node.stop(), &self.clock);
        self.continue_on(Host::Cluster(cluster));
    }

    pub fn back_up(&mut self) {
        self.note("back up".to_string());
        let report = block_on(async {
            let mut source = Source::server(self.client.to_async()).await?;
            back_up(&mut source, &self.place.store(), small(), &mut |_, _| {}).await
        });
        self.restore_points.push((report.unwrap().position, self.model.clone()));
        self.count("backups", 1);
    }

    /// Continues on a single node that was restored to an earlier run of the backup. If that would
    /// lose protected events, it takes a later run, as the error advises.
    pub fn restore(&mut self) {
        let oldest = self.restore_points.len().saturating_sub(RESTORE_POINTS);
        let mut chosen = self.workload.random.usize(oldest..self.restore_points.len());
        self.back_up();

        let store = self.place.store();
        let directory = self.place.path("restored");
        let mut options = RestoreOptions::default();
        options.clock = Some(self.clock.clone() as Arc<dyn Clock>);
        let then = loop {
            let (position, then) = self.restore_points[chosen].clone();
            self.note(format!("restore to position {position}, next offset {}", then.events.len()));
            let point = RestorePoint::Position(position);
            let Err(error) =
                block_on(restore_with(&store, &directory, point, &options, &mut |_, _| {}))
            else {
                break then;
            };
            let is_loss = error.code == ErrorCode::Removed && error.detail.contains("told apart");
            assert!(is_loss, "{error}");
            self.count("restores that would lose protected events", 1);
            chosen += 1;
        };
        let node = Node::open_copy(&directory, self.workload.random.u64(..), &self.clock);
        self.continue_on(Host::Single(node));
        self.roll_back_model(then);
        self.check();
        self.verify();
        self.count("restores", 1);

        // An operator resumes expiry, and starts a backup of the new database.
        let today = format_utc(self.clock.wall_ns());
        self.client.confirm_clock(today.split_once('T').unwrap().0).unwrap();
        self.place = Place::new();
        self.restore_points.clear();
        self.back_up();
    }

    /// Later events are gone, and later erasures and holds stay. A later expiry is undone, unless
    /// an erasure has followed it. The model adopts the restore's choice among those events, and
    /// the checks then show whether every balance and owner has survived.
    fn roll_back_model(&mut self, then: Model) {
        let lost = std::mem::replace(&mut self.model, then);
        let stored = BTreeSet::from_iter(self.stored_events().into_iter().map(|(id, _)| id));
        let mut outcomes = Vec::new();
        for ((offset, event), original) in (0u64..).zip(&mut self.model.events).zip(&lost.events) {
            event.is_erased = original.is_erased;
            if event.expiry.is_some() || original.expiry.is_none() {
                continue;
            }
            if original.expiry == Some(lost.erase_calls) {
                outcomes.push("expired events that a restore brings back");
            } else if stored.contains(&offset) {
                outcomes.push("expired events that a restore spares");
            } else {
                event.expiry = original.expiry;
                outcomes.push("events that a restore expires again");
            }
        }
        outcomes.into_iter().for_each(|outcome| self.count(outcome, 1));
        if lost.erase_calls > self.model.erase_calls {
            self.count("restores to before an erasure", 1);
        }
        self.model.erase_calls = lost.erase_calls;
        self.model.erasures = lost.erasures;
        self.model.holds.extend(lost.holds);

        let holds: Vec<(String,)> = self.client.query_as("SELECT name FROM _holds", ()).unwrap();
        let holds = BTreeSet::from_iter(holds.into_iter().map(|(name,)| name));
        assert_eq!(holds, BTreeSet::from_iter(self.model.holds.iter().copied().map(hold_name)));
    }
}
