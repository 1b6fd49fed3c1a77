//! The blockers for the events that a request has kept: why each is still readable.

use std::collections::{BTreeMap, HashMap};

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Attribute, Error};

use crate::clock::format_seconds;
use crate::read::ReadPath;
use crate::removal::rules::Rules;
use crate::sql::Blocker;
use crate::state::{Stream, column_values, parse_block};

/// The names of holds by subject. The empty subject stands for every event.
type HoldNames<'a> = HashMap<&'a [u8], Vec<&'a str>>;

/// A tenant's current holds and retention periods.
pub(super) struct Protections<'a> {
    reads: &'a ReadPath,
    rules: &'a Rules,
    /// By stream; 0 for all streams.
    holds: HashMap<u64, HoldNames<'a>>,
    /// Fails once the query must stop.
    check: &'a dyn Fn() -> Result<(), Error>,
}

/// Why an event is still readable. Several reasons can apply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason<'a> {
    Hold(&'a str),
    Period,
    Suspension,
    NotRepeated,
}

impl<'a> Protections<'a> {
    pub(super) fn new(
        reads: &'a ReadPath,
        rules: &'a Rules,
        check: &'a dyn Fn() -> Result<(), Error>,
    ) -> Protections<'a> {
        let mut holds = HashMap::<u64, HoldNames<'_>>::new();
        for (name, hold) in &rules.retention.holds {
            let of_stream = holds.entry(hold.stream_id).or_default();
            of_stream.entry(hold.subject.as_bytes()).or_default().push(name);
        }
        Protections { reads, rules, holds, check }
    }

    pub(super) fn blockers(
        &self,
        stream: &Stream,
        kept: &OffsetSet,
    ) -> Result<Vec<Blocker>, Error> {
        let (loader, identity) = (&self.reads.loader, &stream.identity);
        let holds = [0, identity.stream_id].map(|scope| self.holds.get(&scope));
        let holds = Vec::from_iter(holds.into_iter().flatten());
        let period_from_ns = self.rules.period_from_ns(stream);
        let (mut counts, mut newest_ns) = (BTreeMap::<Reason<'_>, u64>::new(), 0);
        let (mut next, mut page) = (stream.first_offset(), None);
        while let Some(range) = kept.within(next..u64::MAX).next()
            && let Some(&block) = loader.find_blocks(stream, &mut page, range, 0)?.first()
        {
            (self.check)()?;
            (next, newest_ns) = (block.end_offset(), block.timestamp_ns);
            let by_time = match period_from_ns {
                Some(from_ns) if block.timestamp_ns >= from_ns => Some(Reason::Period),
                Some(_) if self.rules.time.suspension.is_some() => Some(Reason::Suspension),
                _ => None,
            };
            let bytes;
            let mut subjects = Vec::new();
            if !holds.is_empty() {
                bytes = loader.load_checked(stream, &[block])?;
                let section = parse_block(&bytes)?.attributes();
                subjects = column_values(section, Attribute::Subject, block.count)?;
            }
            for offset in kept.within(block.first_offset..next).flatten() {
                let subject = subjects.get((offset - block.first_offset) as usize).copied();
                let mut reasons = Vec::from_iter(by_time);
                for subject in subject.filter(|s| !s.is_empty()).into_iter().chain([&b""[..]]) {
                    let names = holds.iter().filter_map(|names| names.get(subject)).flatten();
                    reasons.extend(names.map(|name| Reason::Hold(name)));
                }
                reasons.resize(reasons.len().max(1), Reason::NotRepeated);
                reasons.into_iter().for_each(|reason| *counts.entry(reason).or_default() += 1);
            }
        }
        let period_ns = self.rules.retention.keep_for_ns(identity.stream_id, &identity.name);
        let until_ns = self.rules.time.end_ns(newest_ns, period_ns);
        let row = |(reason, events): (Reason<'_>, u64)| Blocker {
            stream: identity.name.clone(),
            events,
            ..reason.describe(self.rules, until_ns)
        };
        Ok(counts.into_iter().map(row).collect())
    }
}

impl Reason<'_> {
    fn describe(self, rules: &Rules, until_ns: u64) -> Blocker {
        match self {
            Reason::Hold(name) => {
                let detail = format!("the hold {name:?} protects them until it is released");
                Blocker { name: name.to_string(), ..Blocker::new("hold", detail) }
            }
            Reason::Period => {
                let until_ns = until_ns.min(i64::MAX.cast_unsigned());
                let end = format_seconds(until_ns);
                let detail = format!("a retention period protects them until {end}");
                Blocker { until_ns, ..Blocker::new("period", detail) }
            }
            Reason::Suspension => {
                let detail = rules.time.suspension.map(|suspension| suspension.to_string());
                Blocker::new("suspension", detail.unwrap_or_default())
            }
            Reason::NotRepeated => {
                let detail = "nothing protects them now; run `kimberlite removals resolve` with \
                              --erase-kept";
                Blocker::new("repeat", detail)
            }
        }
    }
}
