//! The tenants that are moving or have moved, as their ledgers state it.

use std::collections::BTreeMap;
use std::fmt;

use kimberlite_proof::tree::Frontier;
use kimberlite_proof::{Hash, Move, MoveStep};
use kimberlite_wire::block::content_hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Error, ErrorCode};

use super::retention::Retention;

/// A database to which the operator lets a tenant move despite its holds and retention periods.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Successor {
    pub tenant_id: u64,
    pub addresses: Vec<String>,
    pub public_keys: Vec<String>,
}

impl Successor {
    /// One unlisted key would be enough to sign for the successor, so all must be listed.
    pub(crate) fn covers(&self, tenant_id: u64, terms: &Move) -> bool {
        let has = |list: &[String], item: &str| list.iter().any(|it| it.trim() == item.trim());
        self.tenant_id == tenant_id
            && terms.addresses.split(',').all(|address| has(&self.addresses, address))
            && terms.successor_key.lines().all(|key| has(&self.public_keys, key))
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.tenant_id, self.addresses.join(","), self.public_keys.join(","))
    }
}

/// The start of every [`source_copy_name`].
pub(crate) const SOURCE_COPY: &str = "old-database#";

/// The name under which a successor knows the copy that its source still has.
#[doc(hidden)]
pub fn source_copy_name(record: &Move) -> String {
    format!("{SOURCE_COPY}{}", hex(&record.source_log_id[..4]))
}

/// What a challenge says about the frozen tenant. A successor that lacks the frozen ledger must
/// match it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FrozenState {
    pub(crate) streams_hash: String,
    /// `None` once the source has deleted the tenant, and from a source of release 0.1.1.
    pub(crate) protection: Option<FrozenProtection>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FrozenProtection {
    /// The hash of the holds and policies.
    pub(crate) rules_hash: String,
    /// The position of the newest erasure or expiry.
    pub(crate) last_removal: u64,
}

impl FrozenState {
    pub(crate) fn new(streams_hash: &Hash, protection: Option<(&Retention, u64)>) -> FrozenState {
        let protection = protection.map(|(rules, last_removal)| FrozenProtection {
            rules_hash: hex(&rules_hash(rules)),
            last_removal,
        });
        FrozenState { streams_hash: hex(streams_hash), protection }
    }

    /// The extension line of a challenge. A successor of release 0.1.1 compares only the streams,
    /// so the longer form has a name that it does not recognize.
    pub(crate) fn challenge_line(&self, now_ns: u64) -> String {
        let streams_hash = &self.streams_hash;
        match &self.protection {
            None => format!("move-challenge {streams_hash} {now_ns}"),
            Some(FrozenProtection { rules_hash, last_removal }) => {
                format!("move-challenge-2 {streams_hash} {rules_hash} {last_removal} {now_ns}")
            }
        }
    }

    /// Returns the state and the time in a [`FrozenState::challenge_line`].
    pub(crate) fn parse(line: &str) -> Option<(FrozenState, u64)> {
        let (streams_hash, protection, time) = match Vec::from_iter(line.split(' '))[..] {
            ["move-challenge", streams_hash, time] => (streams_hash, None, time),
            ["move-challenge-2", streams_hash, rules_hash, last_removal, time] => {
                let last_removal = last_removal.parse().ok()?;
                let protection = FrozenProtection { rules_hash: rules_hash.into(), last_removal };
                (streams_hash, Some(protection), time)
            }
            _ => return None,
        };
        Some((FrozenState { streams_hash: streams_hash.into(), protection }, time.parse().ok()?))
    }
}

/// The hash omits who placed a hold and when, because a restore that repeats it changes both.
fn rules_hash(rules: &Retention) -> Hash {
    let mut bytes = Vec::new();
    (rules.holds.len() as u64).put(&mut bytes);
    for (name, hold) in &rules.holds {
        name.put(&mut bytes);
        hold.stream_id.put(&mut bytes);
        hold.subject.put(&mut bytes);
    }
    for (scope, policy) in &rules.policies {
        scope.stream_id.put(&mut bytes);
        scope.prefix.put(&mut bytes);
        policy.keep_for_ms.put(&mut bytes);
        policy.expire_after_ms.put(&mut bytes);
        for flag in [policy.locked, policy.whole_stream, policy.pack_blocks, policy.delete_empty] {
            flag.put(&mut bytes);
        }
    }
    for (scope, rule) in &rules.summary_rules {
        scope.put(&mut bytes);
        rule.put(&mut bytes);
    }
    content_hash(&bytes)
}

/// The extension line of the response to a signed challenge.
pub(crate) fn response_line(challenge: &str) -> String {
    format!("move-response {}", hex(&content_hash(challenge.as_bytes())))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// By tenant, including deleted tenants.
    tenants: BTreeMap<u64, TenantMove>,
    /// Whether the log has a move or a restored writer's name, which need member format 4.
    pub(crate) is_used: bool,
}

#[derive(Debug)]
pub(crate) struct TenantMove {
    /// The newest record.
    pub(crate) record: Move,
    /// The ledger up to its newest freeze. Both databases check the other's checkpoint against it,
    /// so neither needs a proof or reads its log.
    pub(crate) frozen_ledger: Frontier,
}

impl Moves {
    pub(crate) fn get(&self, tenant_id: u64) -> Option<&TenantMove> {
        self.tenants.get(&tenant_id)
    }

    pub(crate) fn step(&self, tenant_id: u64) -> Option<MoveStep> {
        self.get(tenant_id).map(|moving| moving.record.step)
    }

    /// INVALID_ARGUMENT unless the newest step is a release.
    pub(crate) fn released(&self, tenant_id: u64) -> Result<&TenantMove, Error> {
        let moving = self.get(tenant_id).filter(|it| it.record.step == MoveStep::Released);
        moving.ok_or_else(|| Error::invalid(format!("tenant {tenant_id} has not been released")))
    }

    /// TENANT_MOVED if the tenant is frozen or released.
    pub(crate) fn check(&self, tenant_id: u64) -> Result<(), Error> {
        let record = self.get(tenant_id).map(|moving| &moving.record);
        let Some(record) = record.filter(|record| record.is_frozen()) else { return Ok(()) };
        let what =
            if record.step == MoveStep::Frozen { "is frozen for a move" } else { "has moved" };
        let detail = format!("tenant {tenant_id} {what} to {}", record.addresses);
        Err(Error::new(ErrorCode::TenantMoved, detail).with_value(record.position))
    }

    /// Applies a record. `ledger` ends with it.
    pub(super) fn apply(&mut self, tenant_id: u64, record: Move, ledger: Frontier) {
        let earlier = self.tenants.remove(&tenant_id).filter(|_| record.step != MoveStep::Frozen);
        let frozen_ledger = earlier.map_or(ledger, |earlier| earlier.frozen_ledger);
        self.tenants.insert(tenant_id, TenantMove { record, frozen_ledger });
        self.is_used = true;
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        if self.is_used {
            true.put(out);
        }
        for (tenant_id, TenantMove { record, frozen_ledger }) in &self.tenants {
            tenant_id.put(out);
            record.put(out);
            frozen_ledger.size().put(out);
            frozen_ledger.subtrees().to_vec().put(out);
        }
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.is_used = bool::take(reader)?;
        while !reader.is_empty() {
            let (tenant_id, record) = (u64::take(reader)?, Move::take(reader)?);
            let frozen_ledger = Frontier::from_parts(u64::take(reader)?, Vec::take(reader)?)
                .ok_or(DecodeError::new("has an invalid frozen ledger"))?;
            self.tenants.insert(tenant_id, TenantMove { record, frozen_ledger });
        }
        Ok(())
    }
}
