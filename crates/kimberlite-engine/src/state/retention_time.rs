//! The time by which retention periods are measured. Expiry, erasure, dry runs, the deletion of
//! tenants and the committer all decide with a [`RetentionTime`].

use std::fmt;
use std::ops::Range;

use super::catalogue::Catalogue;
use super::retention::{DAY_NS, ExpiryPause, NANOS_PER_MILLI, Retention};
use super::time_gaps::length_ns;
use super::time_stalls::TimeStalls;
use crate::clock::{ClockReading, MONTHLY_GAP_NS, PLAUSIBLE_GAP_NS, format_seconds};

/// Why a tenant keeps events longer than the clock requires. It displays the effect, the cause and
/// the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Suspension {
    pause: Option<ExpiryPause>,
    /// The longest unconfirmed gap that matters; its length is 0 if there is none.
    gap_start_ns: u64,
    gap_ns: u64,
}

impl Suspension {
    /// Whether `expire` ends a part of it.
    pub(crate) fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    pub(crate) fn stops_automatic_expiry(&self) -> bool {
        self.is_paused() || self.gap_ns > MONTHLY_GAP_NS
    }

    pub(crate) fn stops_explicit_expiry(&self) -> bool {
        self.gap_ns > PLAUSIBLE_GAP_NS
    }
}

impl fmt::Display for Suspension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.stops_explicit_expiry(), self.stops_automatic_expiry()) {
            (true, _) => "expiry is suspended",
            (false, true) => "automatic expiry is suspended",
            (false, false) => "expiry is delayed",
        })?;
        f.write_str(" and erasure keeps all events that have a keep_for, because ")?;
        if let Some(pause) = self.pause {
            f.write_str(match pause {
                ExpiryPause::Restored => "the database was restored",
                ExpiryPause::Inherited => "an earlier release suspended expiry",
            })?;
            f.write_str(if self.gap_ns > 0 { ", and " } else { "" })?;
        }
        if self.gap_ns > 0 {
            let [start, end] = [0, self.gap_ns].map(|ns| format_seconds(self.gap_start_ns + ns));
            let days = self.gap_ns / DAY_NS;
            write!(
                f,
                "the log has a gap until {end}, {days} days after {start}. Unconfirmed gaps do not \
                 count toward keep_for"
            )?;
        }
        f.write_str(match self.is_paused() {
            true => ". Check the clock, holds and policies, then",
            false => ". Correct the clock or, if it is right,",
        })?;
        f.write_str(" run `kimberlite clock confirm DATE` with today's date")?;
        f.write_str(if self.gap_ns == 0 { ", or `kimberlite expire`" } else { "" })
    }
}

/// The gaps that extend a period which ends now, the newest first.
fn gaps_within<'a>(
    gaps: impl DoubleEndedIterator<Item = &'a Range<u64>>,
    now_ns: u64,
    period_ns: u64,
) -> impl Iterator<Item = Range<u64>> {
    let mut from_ns = now_ns.saturating_add(1).saturating_sub(period_ns);
    gaps.rev().map(move |gap| gap.start..gap.end.min(now_ns)).take_while(move |gap| {
        let is_within = gap.end >= from_ns;
        from_ns = from_ns.saturating_sub(length_ns(gap));
        is_within
    })
}

/// The longest gap that can decide whether a period has elapsed. It must follow the creation of a
/// stream that the period may cover. A plausible gap matters only once that stream is old enough.
fn decisive_gap(
    catalogue: &Catalogue,
    (tenant_id, retention): (u64, &Retention),
    gaps: &[Range<u64>],
    now_ns: u64,
) -> Option<Range<u64>> {
    gaps.first()?;
    let oldest = catalogue.tenant(tenant_id)?.streams_after(0).next();
    let mut longest = 0..0;
    for (scope, policy) in &retention.policies {
        let Some(stream) = catalogue.stream(scope.stream_id).or(oldest) else { continue };
        let created_ns = stream.identity.created_ns;
        for (ms, min_ns) in [(policy.keep_for_ms, 0), (policy.expire_after_ms, MONTHLY_GAP_NS)] {
            let period_ns = ms.saturating_mul(NANOS_PER_MILLI);
            let may_be_due = created_ns.saturating_add(period_ns) <= now_ns;
            let min_ns = if may_be_due { min_ns } else { PLAUSIBLE_GAP_NS };
            let long = gaps.iter().filter(|gap| gap.end > created_ns && length_ns(gap) > min_ns);
            longest =
                gaps_within(long, now_ns, period_ns).chain([longest]).max_by_key(length_ns)?;
        }
    }
    (!longest.is_empty()).then_some(longest)
}

/// One tenant's view of the time.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetentionTime {
    /// The time that both the log and the clock have reached.
    pub(crate) now_ns: u64,
    pub(crate) suspension: Option<Suspension>,
    /// The unconfirmed gaps, which never count toward `keep_for`.
    pub(crate) gaps: Vec<Range<u64>>,
    stalls: TimeStalls,
}

impl RetentionTime {
    /// The time of an entry with this timestamp.
    pub(crate) fn at(
        catalogue: &Catalogue,
        (tenant_id, retention): (u64, &Retention),
        clock: &ClockReading,
        timestamp_ns: u64,
    ) -> RetentionTime {
        let (now_ns, stalls) = (timestamp_ns.min(clock.wall_ns), catalogue.stalls.clone());
        let Some(tenant) = catalogue.tenant(tenant_id).filter(|_| retention.has_periods()) else {
            return RetentionTime { now_ns, stalls, suspension: None, gaps: Vec::new() };
        };
        let gaps = catalogue.gaps.unconfirmed(tenant_id, tenant.audit.identity.created_ns, clock);
        let gap = decisive_gap(catalogue, (tenant_id, retention), &gaps, clock.wall_ns);
        let suspension = (gap.is_some() || retention.pause.is_some()).then(|| {
            let gap = gap.unwrap_or_default();
            Suspension { pause: retention.pause, gap_start_ns: gap.start, gap_ns: length_ns(&gap) }
        });
        RetentionTime { now_ns, suspension, gaps, stalls }
    }

    /// A `keep_for` period that ends now, extended by the unconfirmed gaps within it.
    pub(crate) fn with_gaps_ns(&self, period_ns: u64) -> u64 {
        let gaps = gaps_within(self.gaps.iter(), self.now_ns, period_ns);
        period_ns.saturating_add(gaps.map(|gap| length_ns(&gap)).sum())
    }

    /// The commit time from which events are younger than a period.
    pub(crate) fn younger_from_ns(&self, period_ns: u64) -> u64 {
        self.stalls.round_down(self.now_ns.saturating_add(1).saturating_sub(period_ns))
    }

    /// The commit time from which a `keep_for` period protects events.
    pub(crate) fn kept_from_ns(&self, period_ns: u64) -> u64 {
        match self.suspension {
            Some(_) => 0,
            None => self.younger_from_ns(self.with_gaps_ns(period_ns)),
        }
    }

    /// When a period ends for an event with this commit time, at the earliest.
    pub(crate) fn end_ns(&self, commit_ns: u64, period_ns: u64) -> u64 {
        self.stalls.round_up(commit_ns, self.now_ns).saturating_add(period_ns)
    }
}
