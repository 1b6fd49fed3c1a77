//! Records of refused requests. A caller decides how many there are and whom they name, so each
//! principal gets only a few records in a minute, and the rest are counted.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::{Actor, Error, EventBatch, Operation, Origin, Request, limit};
use serde_json::json;

use super::denial::Denial;
use super::records::encode_record;
use crate::caller::{CallerSource, Requester};

/// It does not follow the window of reads, which may be 0.
const WINDOW: Duration = Duration::from_secs(60);
/// Beyond this many records in a window, only a new operation or kind of denial gets one.
const MAX_RECORDS: usize = 16;
/// An identity provider may have any number of users. Beyond this many open windows in a tenant,
/// the others share one, whose count has an empty principal.
const MAX_PRINCIPALS: usize = 256;
/// A denied request is not validated, so a hold's name is truncated to this many characters.
const MAX_HOLD_CHARS: usize = 256;

/// What a request asked for, as far as the record of its refusal says.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Attempt {
    pub(crate) operation: Operation,
    /// 0 unless it named one stream by its id.
    stream_id: u64,
    /// The streams that a transaction appends to, if there are several.
    stream_ids: Vec<u64>,
    /// The tenant that it named, or 0.
    pub(super) tenant_id: u64,
    /// The name of the legal hold that it places or releases.
    hold: String,
}

impl Attempt {
    pub(crate) const HELLO: Attempt = Attempt {
        operation: Operation::Hello,
        stream_id: 0,
        stream_ids: Vec::new(),
        tenant_id: 0,
        hold: String::new(),
    };

    pub(crate) fn of(request: &Request) -> Attempt {
        let parts = match request {
            Request::LoadHistories(load) => &load.parts[..],
            Request::CommitCommand(commit) => &commit.parts,
            _ => &[],
        };
        let (stream_id, stream_ids) = match (request.appends(), parts) {
            ([], []) => (request.stream_id(), Vec::new()),
            ([only], _) => (only.stream_id, Vec::new()),
            (_, [only]) => (only.stream_id, Vec::new()),
            // The request is not validated yet, and the record must stay small.
            (appends, parts) => {
                let by_id = parts.iter().map(|part| part.stream_id).filter(|id| *id != 0);
                let ids = appends.iter().map(|append| append.stream_id).chain(by_id);
                (0, ids.take(limit::TRANSACTION_STREAMS as usize).collect())
            }
        };
        let (operation, tenant_id) = (request.operation(), request.tenant_id());
        let hold = match request {
            Request::PlaceHold(hold) => &hold.name[..],
            Request::ReleaseHold(hold) => &hold.name,
            _ => "",
        };
        let hold = hold.chars().take(MAX_HOLD_CHARS).collect();
        Attempt { operation, stream_id, stream_ids, tenant_id, hold }
    }
}

/// A request that was denied.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Refusal {
    pub(super) principal: String,
    pub(super) actor: Option<Arc<Actor>>,
    pub(super) source: Option<Arc<CallerSource>>,
    pub(super) attempt: Attempt,
    pub(super) denial: Denial,
    /// That of the error.
    pub(super) detail: String,
}

impl Refusal {
    fn record(&self) -> Result<EventBatch, Error> {
        let Attempt { operation, stream_id, ref stream_ids, tenant_id, ref hold } = self.attempt;
        let mut fields = json!({
            "event": "access_refused",
            "operation": operation.name(),
            "detail": self.detail,
        });
        if let Some(reason) = self.denial.reason() {
            fields["reason"] = json!(reason);
        }
        if !stream_ids.is_empty() {
            fields["stream_ids"] = json!(stream_ids);
        }
        for (name, id) in [("stream_id", stream_id), ("tenant_id", tenant_id)] {
            if id != 0 {
                fields[name] = json!(id);
            }
        }
        if !hold.is_empty() {
            fields["hold"] = json!(hold);
        }
        let origin = Origin::new(&self.principal, self.actor.as_deref());
        encode_record(Requester::new(origin, self.source.as_deref()), fields)
    }
}

/// A tenant and a principal.
type RefusedCaller = (u64, String);

#[derive(Debug, Default)]
struct RefusalWindow {
    recorded: Vec<Refusal>,
    /// The refusals without a record of their own.
    counted: u64,
}

/// The refusals of the last minute.
#[derive(Debug, Default)]
pub(super) struct RefusalWindows {
    /// By tenant and principal.
    open: HashMap<u64, HashMap<String, RefusalWindow>>,
    /// Every window in the order of its end.
    order: VecDeque<(Instant, RefusedCaller)>,
}

impl RefusalWindows {
    /// The record of a refusal; `None` if it is only counted.
    pub(super) fn admit(
        &mut self,
        tenant_id: u64,
        refusal: Refusal,
    ) -> Option<Result<EventBatch, Error>> {
        let windows = self.open.entry(tenant_id).or_default();
        let has_own = windows.len() < MAX_PRINCIPALS || windows.contains_key(&refusal.principal);
        let principal = if has_own { refusal.principal.clone() } else { String::new() };
        let window = windows.entry(principal).or_insert_with_key(|principal| {
            self.order.push_back((Instant::now() + WINDOW, (tenant_id, principal.clone())));
            RefusalWindow::default()
        });
        let is_similar = |other: &Refusal| {
            (other.attempt.operation, other.denial) == (refusal.attempt.operation, refusal.denial)
        };
        let is_full =
            window.recorded.len() >= MAX_RECORDS && window.recorded.iter().any(is_similar);
        if is_full || window.recorded.contains(&refusal) {
            window.counted += 1;
            return None;
        }
        let record = refusal.record();
        window.recorded.push(refusal);
        Some(record)
    }

    /// When the next window ends.
    pub(super) fn next_end(&self) -> Option<Instant> {
        self.order.front().map(|(ends, _)| *ends)
    }

    /// Ends the windows whose time has come, or all; returns the records of their counts, each with
    /// its tenant.
    pub(super) fn take_ended(&mut self, now: Instant, all: bool) -> Vec<(u64, EventBatch)> {
        let mut records = Vec::new();
        while self.next_end().is_some_and(|ends| all || ends <= now)
            && let Some((_, key)) = self.order.pop_front()
        {
            let window = self.open.get_mut(&key.0).and_then(|windows| windows.remove(&key.1));
            if let Some(RefusalWindow { counted: calls @ 1.., .. }) = window {
                let window_ms = WINDOW.as_millis() as u64;
                let fields =
                    json!({ "event": "refusals_counted", "calls": calls, "window_ms": window_ms });
                records.extend(encode_record(Requester::named(&key.1), fields).map(|r| (key.0, r)));
            }
        }
        records
    }
}
