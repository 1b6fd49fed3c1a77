//! Fetches the objects up to a restore point, in order and ahead of their use.

use std::collections::VecDeque;

use kimberlite_engine::ChainCheck;
use kimberlite_wire::{Error, ErrorCode};
use tokio::task::JoinHandle;

use super::history::{RestorePoint, VerifiedHistory};
use crate::blocking::{blocking, joined};
use crate::catalogue::Catalogue;
use crate::inventory::Inventory;
use crate::layout::{ObjectName, Tier};
use crate::object::Object;
use crate::store::Store;

/// How many objects are fetched and checked while one is written: large ones, and smaller ones,
/// whose time is that of a round trip.
const LARGE_AHEAD: usize = 4;
const SMALL_AHEAD: usize = 16;

pub(super) struct ObjectFetcher {
    pub catalogue: Catalogue,
    /// The last entry that the backup should contain.
    pub end: u64,
    point: RestorePoint,
    /// No later entry is needed.
    wanted: u64,
    ahead: VecDeque<(ObjectName, JoinHandle<Result<Object, Error>>)>,
}

impl ObjectFetcher {
    pub(super) async fn open(store: &Store, point: RestorePoint) -> Result<ObjectFetcher, Error> {
        let mut inventory = Inventory::for_reading(store).await?;
        let mut proven_end = inventory.newest.header.position;
        for catalogue in inventory.longer.iter().chain([&inventory.newest]) {
            proven_end = proven_end.max(Catalogue::proven_end(store, catalogue.generation).await?);
        }
        if proven_end > inventory.longest().end() {
            // The backup may have grown since it was listed.
            inventory = Inventory::for_reading(store).await?;
        }
        let catalogue = inventory.into_longest();
        let end = catalogue.end().max(proven_end);
        let wanted = if let RestorePoint::Position(position) = point { position } else { end };
        if !(1..=end).contains(&wanted) {
            let detail = match end {
                0 => format!("the backup in {} has no entries yet", store.location()),
                _ => {
                    format!("the position is {wanted}, but the backup has the positions 1 to {end}")
                }
            };
            return Err(Error::new(ErrorCode::OffsetOutOfRange, detail));
        }
        Ok(ObjectFetcher { catalogue, end, point, wanted, ahead: VecDeque::new() })
    }

    /// The object that continues `history`, and its location; `None` at the restore point.
    pub(super) async fn next(
        &mut self,
        history: &VerifiedHistory,
    ) -> Result<Option<(Object, String)>, Error> {
        let (catalogue, position) = (&self.catalogue, history.position());
        if position >= self.wanted || history.is_complete {
            return Ok(None);
        }
        let first = catalogue.objects.partition_point(|name| name.last <= position);
        for name in catalogue.objects.iter().skip(first + self.ahead.len()) {
            let limit = if name.tier == Tier::Large { LARGE_AHEAD } else { SMALL_AHEAD };
            if name.first > self.wanted || self.ahead.len() >= limit {
                break;
            }
            self.ahead.push_back((*name, tokio::spawn(checked(catalogue.read(*name), self.point))));
        }
        let Some((name, object)) = self.ahead.pop_front() else {
            // The wanted entry is in a gap.
            return catalogue.check_whole().and(Err(catalogue.gap(catalogue.end() + 1, self.end)));
        };
        catalogue.check_next(&name, position + 1)?;
        Ok(Some((joined(object).await?, catalogue.store.place(&name.path()))))
    }
}

impl Drop for ObjectFetcher {
    fn drop(&mut self) {
        // During an outage, the tasks would otherwise keep retrying for minutes.
        self.ahead.iter().for_each(|(_, task)| task.abort());
    }
}

/// Does the part of checking the chains that needs no order.
async fn checked(
    object: impl Future<Output = Result<Object, Error>>,
    point: RestorePoint,
) -> Result<Object, Error> {
    let object = object.await?;
    blocking(move || {
        let mut wanted = object.entries.iter().take_while(|entry| point.includes(entry));
        wanted.try_for_each(ChainCheck::check_contents)?;
        Ok(object)
    })
    .await
}
