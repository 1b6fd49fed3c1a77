//! Commands: what the log holds besides events.
//!
//! The body of a command entry is its version, the command's number, and its fields in the layout
//! of message bodies. An unknown version or number makes the log unreadable, because skipping a
//! command would apply the following ones to a state that never existed.

use kimberlite_proof::Hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{BackupState, DataClass, Error, ErrorCode};

use super::append_rule::AppendRule;
use super::erasure_notes::ErasureNote;
use super::expiry_marks::ExpiryNote;
use super::field_index::FieldIndex;
use super::fields::{put_list, take_list};
use super::filing::Filing;
use super::group_changes::{GroupAdvance, GroupChanges};
use super::history_gaps::GapMarks;
use super::named_reader::ReaderRecord;
use super::quota::QuotaChange;
use super::retention::{Hold, PolicyScope};
use super::summaries::{SummaryRule, SummaryTypes};
use super::unique_index::ValueReleases;
use super::views::View;

const VERSION: u8 = 1;
const LAST_NUMBER_OF_FORMAT_1: u8 = 8;
const FIRST_NUMBER_OF_FORMAT_5: u8 = 40;
const FIRST_NUMBER_OF_FORMAT_6: u8 = 46;
const NOTE_ERASURE: u8 = 13;
const SET_FILING: u8 = 40;
const MARK_GAPS: u8 = 42;
const SET_UNIQUE_INDEX: u8 = 47;
const RELEASE_VALUES: u8 = 48;
const REGISTER_SUMMARIES: u8 = 50;
const SET_SUMMARY_RULE: u8 = 51;
const MARK_INTERRUPTIONS: u8 = 52;

/// A change of tenants, streams, producers, principals, named readers, holds, erasures or backups.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    /// Creates a tenant with its audit stream.
    CreateTenant { tenant_id: u64, audit_stream_id: u64 },
    /// Deletes a tenant, whose number is never used again.
    DeleteTenant { tenant_id: u64 },
    /// Places a legal hold or, with `None`, releases it.
    SetHold { tenant_id: u64, name: String, hold: Option<Hold> },
    /// Creates a stream. With `hashes_writers`, it needs member format 5.
    CreateStream {
        tenant_id: u64,
        stream_id: u64,
        name: String,
        data_class: DataClass,
        hashes_writers: bool,
    },
    /// Creates the ledger of an existing or deleted tenant.
    CreateLedger { tenant_id: u64, stream_id: u64 },
    /// Begins a log whose times a migration supplies. `started_ns` is the real time.
    StartMigration { tenant_id: u64, started_ns: u64 },
    /// Ends the suspension that follows a restore.
    ResumeExpiry { tenant_id: u64 },
    /// Lets the gaps up to this time count toward a tenant's periods. It needs format 3.
    ConfirmClock { tenant_id: u64, clock_ns: u64 },
    /// Lets a principal of a tenant append with this producer id.
    OpenProducer { producer_id: u64, tenant_id: u64, principal: String },
    /// Forgets these producers and the outcomes of their appends.
    ExpireProducers { producer_ids: Vec<u64> },
    /// Gives a principal the next number, by which blocks name their writer.
    NumberPrincipal { principal: String },
    /// Gives back a name that the restore of one tenant has blanked. It needs member format 4.
    NamePrincipal { number: u32, principal: String },
    /// Creates or changes a named reader; without a record, deletes it.
    SetReader { tenant_id: u64, name: String, record: Option<ReaderRecord> },
    /// Creates or changes a worker group. It needs member format 3, or 4 with an extension.
    SetGroup { tenant_id: u64, name: String, record: ReaderRecord, changes: GroupChanges },
    /// Advances partitions of a worker group. It needs member format 4.
    AdvanceGroup(GroupAdvance),
    /// Creates, replaces or drops a view. It needs member format 3.
    SetView { tenant_id: u64, view: View },
    /// Creates or drops an index on a field. It needs member format 4, or 6 if it is unique.
    SetIndex { tenant_id: u64, index: FieldIndex, is_dropped: bool },
    /// Precedes the record of a removal in a stream with a unique index. It needs member format 6.
    ReleaseValues { tenant_id: u64, releases: ValueReleases },
    /// Replaces or drops an append rule. It needs member format 4.
    SetAppendRule { tenant_id: u64, rule: AppendRule },
    /// Changes a tenant's quota or its usage. It needs member format 3.
    ChangeQuota { tenant_id: u64, change: QuotaChange },
    /// Records the progress of an erasure. It needs member format 3.
    NoteErasure { tenant_id: u64, note: ErasureNote },
    /// Adds or replaces a filing of the request with this hash. It needs member format 5.
    SetFiling { tenant_id: u64, reference: Hash, filing: Filing },
    /// Marks the survivors of the erasure whose record follows. It needs member format 5.
    MarkGaps { tenant_id: u64, marks: GapMarks },
    /// Marks the survivors of the expiries whose records follow. It is encoded as an extension of a
    /// `MarkGaps` for stream 0, which members of 0.1.1 apply without any effect.
    MarkExpiries { tenant_id: u64, notes: Vec<ExpiryNote> },
    /// Marks the survivors after which those expiries take events of the same subjects. It needs
    /// member format 6.
    MarkInterruptions { tenant_id: u64, notes: Vec<ExpiryNote> },
    /// Adds an aggregate's summary types to those of a stream. It needs member format 6.
    RegisterSummaries { tenant_id: u64, stream_id: u64, types: SummaryTypes },
    /// Replaces what a policy says about summaries. It needs member format 6.
    SetSummaryRule { tenant_id: u64, scope: PolicyScope, rule: SummaryRule },
    /// Replaces what is known about a backup. It needs member format 3.
    SetBackup(BackupState),
    /// Only makes earlier releases refuse the log, so that the index may hold copies of events, and
    /// segments may have parity files.
    RequireFormat5,
    /// Makes 0.1.1 refuse the log. It precedes the first entry that this release would misread.
    RequireFormat6,
}

impl Command {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        let out_ref = &mut out;
        match self {
            Command::CreateTenant { tenant_id, audit_stream_id } => {
                1u8.put(out_ref);
                tenant_id.put(out_ref);
                audit_stream_id.put(out_ref);
            }
            Command::DeleteTenant { tenant_id } => {
                2u8.put(out_ref);
                tenant_id.put(out_ref);
            }
            Command::ConfirmClock { tenant_id, clock_ns } => {
                15u8.put(out_ref);
                [tenant_id, clock_ns].iter().for_each(|number| number.put(out_ref));
            }
            Command::StartMigration { tenant_id, started_ns } => {
                49u8.put(out_ref);
                [tenant_id, started_ns].iter().for_each(|number| number.put(out_ref));
            }
            Command::ResumeExpiry { tenant_id } => {
                10u8.put(out_ref);
                tenant_id.put(out_ref);
            }
            Command::SetHold { tenant_id, name, hold } => {
                if hold.is_some() { 11u8 } else { 12u8 }.put(out_ref);
                tenant_id.put(out_ref);
                name.put(out_ref);
                hold.iter().for_each(|hold| hold.put(out_ref));
            }
            Command::CreateStream { tenant_id, stream_id, name, data_class, hashes_writers } => {
                if *hashes_writers { 45u8 } else { 3u8 }.put(out_ref);
                tenant_id.put(out_ref);
                stream_id.put(out_ref);
                name.put(out_ref);
                data_class.number().put(out_ref);
            }
            Command::CreateLedger { tenant_id, stream_id } => {
                9u8.put(out_ref);
                tenant_id.put(out_ref);
                stream_id.put(out_ref);
            }
            Command::OpenProducer { producer_id, tenant_id, principal } => {
                4u8.put(out_ref);
                producer_id.put(out_ref);
                tenant_id.put(out_ref);
                principal.put(out_ref);
            }
            Command::ExpireProducers { producer_ids } => {
                5u8.put(out_ref);
                producer_ids.put(out_ref);
            }
            Command::NumberPrincipal { principal } => {
                6u8.put(out_ref);
                principal.put(out_ref);
            }
            Command::NamePrincipal { number, principal } => {
                30u8.put(out_ref);
                number.put(out_ref);
                principal.put(out_ref);
            }
            Command::SetReader { tenant_id, name, record } => {
                let number: u8 = match record {
                    // Older releases would drop the flag, so they must reject the command.
                    Some(record) if record.removal_notices => 17,
                    Some(_) => 7,
                    None => 8,
                };
                number.put(out_ref);
                tenant_id.put(out_ref);
                name.put(out_ref);
                record.iter().for_each(|record| record.put(out_ref));
            }
            Command::SetGroup { tenant_id, name, record, changes } => {
                if changes.extension.is_some() { 23u8 } else { 16u8 }.put(out_ref);
                tenant_id.put(out_ref);
                name.put(out_ref);
                record.put(out_ref);
                changes.put(out_ref);
                changes.extension.iter().for_each(|extension| extension.put(out_ref));
            }
            Command::AdvanceGroup(advance) => {
                22u8.put(out_ref);
                advance.put(out_ref);
            }
            Command::SetView { tenant_id, view } => {
                20u8.put(out_ref);
                tenant_id.put(out_ref);
                view.put(out_ref);
            }
            Command::SetIndex { tenant_id, index, is_dropped } => {
                if index.unique.is_some() { SET_UNIQUE_INDEX } else { 24 }.put(out_ref);
                tenant_id.put(out_ref);
                index.put(out_ref);
                is_dropped.put(out_ref);
                index.unique.iter().for_each(|unique| unique.put(out_ref));
            }
            Command::ReleaseValues { tenant_id, releases } => {
                RELEASE_VALUES.put(out_ref);
                tenant_id.put(out_ref);
                releases.put(out_ref);
            }
            Command::SetAppendRule { tenant_id, rule } => {
                25u8.put(out_ref);
                tenant_id.put(out_ref);
                rule.put(out_ref);
            }
            Command::ChangeQuota { tenant_id, change } => {
                21u8.put(out_ref);
                tenant_id.put(out_ref);
                change.put(out_ref);
            }
            Command::NoteErasure { tenant_id, note } => {
                NOTE_ERASURE.put(out_ref);
                tenant_id.put(out_ref);
                note.put(out_ref);
                note.put_extension(out_ref);
            }
            Command::SetFiling { tenant_id, reference, filing } => {
                SET_FILING.put(out_ref);
                tenant_id.put(out_ref);
                reference.put(out_ref);
                filing.put(out_ref);
                if filing.similar.is_some() {
                    filing.put_extension(out_ref);
                }
            }
            Command::MarkGaps { tenant_id, marks } => {
                MARK_GAPS.put(out_ref);
                tenant_id.put(out_ref);
                marks.put(out_ref);
            }
            Command::MarkExpiries { tenant_id, notes } => {
                MARK_GAPS.put(out_ref);
                tenant_id.put(out_ref);
                GapMarks::default().put(out_ref);
                put_list(notes.iter(), out_ref);
            }
            Command::MarkInterruptions { tenant_id, notes } => {
                MARK_INTERRUPTIONS.put(out_ref);
                tenant_id.put(out_ref);
                put_list(notes.iter(), out_ref);
            }
            Command::RegisterSummaries { tenant_id, stream_id, types } => {
                REGISTER_SUMMARIES.put(out_ref);
                tenant_id.put(out_ref);
                stream_id.put(out_ref);
                types.put(out_ref);
            }
            Command::SetSummaryRule { tenant_id, scope, rule } => {
                SET_SUMMARY_RULE.put(out_ref);
                tenant_id.put(out_ref);
                scope.put(out_ref);
                rule.put(out_ref);
            }
            Command::RequireFormat5 => 41u8.put(out_ref),
            Command::RequireFormat6 => FIRST_NUMBER_OF_FORMAT_6.put(out_ref),
            Command::SetBackup(backup) => {
                14u8.put(out_ref);
                backup.put(out_ref);
            }
        }
        out
    }

    /// VERSION_MISMATCH for a command of a newer program, CORRUPTION for an invalid one.
    pub(crate) fn decode(body: &[u8]) -> Result<Command, Error> {
        let damaged = |e: DecodeError| Error::new(ErrorCode::Corruption, format!("a command: {e}"));
        let reader = &mut Reader::new(body);
        let version = u8::take(reader).map_err(damaged)?;
        let number = u8::take(reader).map_err(damaged)?;
        let command = if version == VERSION { Command::take(number, reader) } else { Ok(None) };
        command.map_err(damaged)?.ok_or_else(|| {
            let detail = format!(
                "the log holds a command of version {version}, number {number}, which this release \
                 does not support; upgrade it"
            );
            Error::new(ErrorCode::VersionMismatch, detail)
        })
    }

    /// The tenant to which it belongs; `None` if it concerns the whole database.
    pub(super) fn tenant_id(&self) -> Option<u64> {
        match self {
            Command::CreateTenant { tenant_id, .. }
            | Command::DeleteTenant { tenant_id }
            | Command::SetHold { tenant_id, .. }
            | Command::CreateStream { tenant_id, .. }
            | Command::CreateLedger { tenant_id, .. }
            | Command::StartMigration { tenant_id, .. }
            | Command::ResumeExpiry { tenant_id }
            | Command::ConfirmClock { tenant_id, .. }
            | Command::OpenProducer { tenant_id, .. }
            | Command::SetReader { tenant_id, .. }
            | Command::SetGroup { tenant_id, .. }
            | Command::AdvanceGroup(GroupAdvance { tenant_id, .. })
            | Command::SetView { tenant_id, .. }
            | Command::SetIndex { tenant_id, .. }
            | Command::ReleaseValues { tenant_id, .. }
            | Command::SetAppendRule { tenant_id, .. }
            | Command::ChangeQuota { tenant_id, .. }
            | Command::SetFiling { tenant_id, .. }
            | Command::MarkGaps { tenant_id, .. }
            | Command::MarkExpiries { tenant_id, .. }
            | Command::MarkInterruptions { tenant_id, .. }
            | Command::RegisterSummaries { tenant_id, .. }
            | Command::SetSummaryRule { tenant_id, .. }
            | Command::NoteErasure { tenant_id, .. } => Some(*tenant_id),
            Command::ExpireProducers { .. }
            | Command::NumberPrincipal { .. }
            | Command::NamePrincipal { .. }
            | Command::RequireFormat5
            | Command::RequireFormat6
            | Command::SetBackup(_) => None,
        }
    }

    /// Whether releases of format 1 reject this encoded command.
    pub(super) fn is_format_2(body: &[u8]) -> bool {
        body.get(1).is_some_and(|number| *number > LAST_NUMBER_OF_FORMAT_1)
    }

    /// Whether releases of format 4 reject this encoded command.
    pub(super) fn is_format_5(body: &[u8]) -> bool {
        body.get(1).is_some_and(|number| *number >= FIRST_NUMBER_OF_FORMAT_5)
    }

    /// Whether releases of format 5 reject this encoded command.
    pub(super) fn is_format_6(body: &[u8]) -> bool {
        body.get(1).is_some_and(|number| *number >= FIRST_NUMBER_OF_FORMAT_6)
    }

    pub(crate) fn is_erasure_note(body: &[u8]) -> bool {
        matches!(
            body.get(1),
            Some(&(NOTE_ERASURE | SET_FILING | MARK_GAPS | RELEASE_VALUES | MARK_INTERRUPTIONS))
        )
    }

    /// `None` for an unknown number.
    fn take(number: u8, reader: &mut Reader<'_>) -> Result<Option<Command>, DecodeError> {
        Ok(Some(match number {
            1 => Command::CreateTenant {
                tenant_id: u64::take(reader)?,
                audit_stream_id: u64::take(reader)?,
            },
            2 => Command::DeleteTenant { tenant_id: u64::take(reader)? },
            3 | 45 => Command::CreateStream {
                tenant_id: u64::take(reader)?,
                stream_id: u64::take(reader)?,
                name: String::take(reader)?,
                data_class: DataClass::from_number(u8::take(reader)?)
                    .ok_or(DecodeError::new("has an unknown data class"))?,
                hashes_writers: number == 45,
            },
            4 => Command::OpenProducer {
                producer_id: u64::take(reader)?,
                tenant_id: u64::take(reader)?,
                principal: String::take(reader)?,
            },
            41 => Command::RequireFormat5,
            FIRST_NUMBER_OF_FORMAT_6 => Command::RequireFormat6,
            5 => Command::ExpireProducers { producer_ids: Vec::take(reader)? },
            6 => Command::NumberPrincipal { principal: String::take(reader)? },
            30 => Command::NamePrincipal {
                number: u32::take(reader)?,
                principal: String::take(reader)?,
            },
            7 | 8 | 17 => Command::SetReader {
                tenant_id: u64::take(reader)?,
                name: String::take(reader)?,
                record: (number != 8).then(|| ReaderRecord::take(reader)).transpose()?,
            },
            9 => Command::CreateLedger {
                tenant_id: u64::take(reader)?,
                stream_id: u64::take(reader)?,
            },
            49 => Command::StartMigration {
                tenant_id: u64::take(reader)?,
                started_ns: u64::take(reader)?,
            },
            10 => Command::ResumeExpiry { tenant_id: u64::take(reader)? },
            11 | 12 => Command::SetHold {
                tenant_id: u64::take(reader)?,
                name: String::take(reader)?,
                hold: (number == 11).then(|| Hold::take(reader)).transpose()?,
            },
            NOTE_ERASURE => {
                let tenant_id = u64::take(reader)?;
                let mut note = ErasureNote::take(reader)?;
                if !reader.is_empty() {
                    note.take_extension(reader)?;
                }
                Command::NoteErasure { tenant_id, note }
            }
            SET_FILING => {
                let tenant_id = u64::take(reader)?;
                let reference = Hash::take(reader)?;
                let mut filing = Filing::take(reader)?;
                if !reader.is_empty() {
                    filing.take_extension(reader)?;
                }
                Command::SetFiling { tenant_id, reference, filing }
            }
            MARK_GAPS => {
                let tenant_id = u64::take(reader)?;
                match GapMarks::take(reader)? {
                    GapMarks { stream_id: 0, .. } => {
                        Command::MarkExpiries { tenant_id, notes: take_list(reader)? }
                    }
                    marks => Command::MarkGaps { tenant_id, marks },
                }
            }
            MARK_INTERRUPTIONS => Command::MarkInterruptions {
                tenant_id: u64::take(reader)?,
                notes: take_list(reader)?,
            },
            REGISTER_SUMMARIES => Command::RegisterSummaries {
                tenant_id: u64::take(reader)?,
                stream_id: u64::take(reader)?,
                types: Field::take(reader)?,
            },
            SET_SUMMARY_RULE => Command::SetSummaryRule {
                tenant_id: u64::take(reader)?,
                scope: Field::take(reader)?,
                rule: Field::take(reader)?,
            },
            14 => Command::SetBackup(Field::take(reader)?),
            15 => Command::ConfirmClock {
                tenant_id: u64::take(reader)?,
                clock_ns: u64::take(reader)?,
            },
            16 | 23 => {
                let (tenant_id, name) = (u64::take(reader)?, String::take(reader)?);
                let (record, mut changes) = (Field::take(reader)?, GroupChanges::take(reader)?);
                changes.extension = (number == 23).then(|| Field::take(reader)).transpose()?;
                Command::SetGroup { tenant_id, name, record, changes }
            }
            22 => Command::AdvanceGroup(Field::take(reader)?),
            20 => Command::SetView { tenant_id: u64::take(reader)?, view: Field::take(reader)? },
            21 => {
                Command::ChangeQuota { tenant_id: u64::take(reader)?, change: Field::take(reader)? }
            }
            24 | SET_UNIQUE_INDEX => {
                let tenant_id = u64::take(reader)?;
                let mut index = FieldIndex::take(reader)?;
                let is_dropped = bool::take(reader)?;
                if number == SET_UNIQUE_INDEX {
                    index.unique = Some(Field::take(reader)?);
                }
                Command::SetIndex { tenant_id, index, is_dropped }
            }
            RELEASE_VALUES => Command::ReleaseValues {
                tenant_id: u64::take(reader)?,
                releases: Field::take(reader)?,
            },
            25 => {
                Command::SetAppendRule { tenant_id: u64::take(reader)?, rule: Field::take(reader)? }
            }
            _ => return Ok(None),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{ClosingNote, Similar, Stage, Transition, WorkerGroup};

    fn examples() -> Vec<Command> {
        let record = ReaderRecord::claimed(None, "ann", 5.into(), &Default::default(), true);
        let group = WorkerGroup::new(4, 12, record.place);
        let (changes, mut later) = (group.changes_since(&WorkerGroup::default()), group.clone());
        later.partitions[9].place = 300.into();
        let advance = later.changes_since(&group).as_advance(7, &group).unwrap();
        later.rollout.resume = Some(6.into());
        later.parked.start(1.into(), Default::default());
        let extended = later.changes_since(&group);
        vec![
            Command::CreateTenant { tenant_id: 7, audit_stream_id: 1 },
            Command::DeleteTenant { tenant_id: u64::MAX },
            Command::CreateStream {
                tenant_id: 7,
                stream_id: 2,
                name: "größe".to_string(),
                data_class: DataClass::Deidentified,
                hashes_writers: false,
            },
            Command::OpenProducer { producer_id: 3, tenant_id: 7, principal: "ann".to_string() },
            Command::ExpireProducers { producer_ids: vec![1, 2, 9] },
            Command::RequireFormat5,
            Command::RequireFormat6,
            Command::MarkGaps {
                tenant_id: 7,
                marks: GapMarks { stream_id: 2, ..GapMarks::default() },
            },
            Command::MarkExpiries { tenant_id: 7, notes: vec![ExpiryNote::default()] },
            Command::RegisterSummaries { tenant_id: 7, stream_id: 2, types: Default::default() },
            Command::SetSummaryRule {
                tenant_id: 7,
                scope: PolicyScope::new(0, "a"),
                rule: SummaryRule { types: vec!["closed".into()], expires: false },
            },
            Command::MarkInterruptions { tenant_id: 7, notes: vec![ExpiryNote::default()] },
            Command::CreateLedger { tenant_id: 7, stream_id: 3 },
            Command::StartMigration { tenant_id: 7, started_ns: 9 },
            Command::ConfirmClock { tenant_id: 7, clock_ns: 9 },
            Command::SetView { tenant_id: 7, view: View { version: 2, ..View::default() } },
            Command::SetReader { tenant_id: 7, name: "a".into(), record: Some(record.clone()) },
            Command::SetGroup { tenant_id: 7, name: "b".into(), record: record.clone(), changes },
            Command::SetGroup { tenant_id: 7, name: "b".into(), record, changes: extended },
            Command::AdvanceGroup(advance),
            Command::NamePrincipal { number: 2, principal: "ann".to_string() },
            Command::SetIndex { tenant_id: 7, index: FieldIndex::default(), is_dropped: true },
            Command::SetIndex {
                tenant_id: 7,
                index: FieldIndex { unique: Some(Default::default()), ..FieldIndex::default() },
                is_dropped: false,
            },
            Command::ReleaseValues {
                tenant_id: 7,
                releases: ValueReleases {
                    stream_id: 2,
                    index_id: 3,
                    values: vec![Default::default()],
                },
            },
            Command::SetAppendRule { tenant_id: 7, rule: AppendRule::default() },
            Command::SetFiling { tenant_id: 7, reference: [3; 32], filing: Filing::default() },
            Command::ChangeQuota { tenant_id: 7, change: QuotaChange::Release { bytes: 9 } },
        ]
    }

    /// Every command is decoded as it was encoded, and every truncated one is an error, not a
    /// panic.
    #[test]
    fn commands_round_trip() {
        for command in examples() {
            let body = command.encode();
            assert_eq!(Command::decode(&body).unwrap(), command);
            for end in 0..body.len() {
                let error = Command::decode(&body[..end]).unwrap_err();
                assert_eq!(error.code, ErrorCode::Corruption, "{command:?} truncated at {end}");
            }
        }
    }

    /// Members of 0.1.1 ignore trailing bytes, and the marks of a stream that does not exist.
    #[test]
    fn expiry_marks_begin_like_the_marks_of_no_stream() {
        let ignored = Command::MarkGaps { tenant_id: 7, marks: GapMarks::default() };
        let marks = Command::MarkExpiries { tenant_id: 7, notes: vec![ExpiryNote::default()] };
        assert!(marks.encode().starts_with(&ignored.encode()));
    }

    /// These bytes are stored on disks and must not change.
    #[test]
    fn the_format_does_not_change() {
        let bytes = examples()[2].encode();
        let mut expected = vec![1, 3];
        expected.extend(7u64.to_le_bytes());
        expected.extend(2u64.to_le_bytes());
        expected.extend(7u64.to_le_bytes());
        expected.extend("größe".as_bytes());
        expected.push(2);
        assert_eq!(bytes, expected);
        let bytes = Command::ConfirmClock { tenant_id: 7, clock_ns: 9 }.encode();
        assert_eq!(bytes, [&[1, 15][..], &7u64.to_le_bytes(), &9u64.to_le_bytes()].concat());
    }

    /// Release 0.1.1 reads the fields that it knows, and sees a filing with undecided spellings as
    /// one that waits.
    #[test]
    fn extensions_follow_the_released_fields() {
        let mut filing = Filing::new(5, Default::default(), 1);
        filing.apply(Transition::Closed(Similar { subjects: 1, spellings: 2, events: 3 }));
        assert_eq!(filing.stage(), Stage::Similar);
        let command = Command::SetFiling { tenant_id: 7, reference: [3; 32], filing };
        let body = command.encode();
        assert_eq!(Command::decode(&body).unwrap(), command);
        let released = Filing::take(&mut Reader::new(&body[2 + 8 + 32..])).unwrap();
        assert_eq!((released.stage(), released.similar), (Stage::Waiting, None));

        let closing = ClosingNote { spares_until: 9, unnotified: vec!["index".into()] };
        let note = ErasureNote { closing: Some(closing), ..Default::default() };
        let command = Command::NoteErasure { tenant_id: 7, note };
        let body = command.encode();
        assert_eq!(Command::decode(&body).unwrap(), command);
        assert_eq!(ErasureNote::take(&mut Reader::new(&body[2 + 8..])), Ok(Default::default()));
    }

    /// Commands of newer programs are refused with VERSION_MISMATCH.
    #[test]
    fn newer_commands_are_refused() {
        for body in [[2, 1], [1, u8::MAX], [1, 0]] {
            assert_eq!(Command::decode(&body).unwrap_err().code, ErrorCode::VersionMismatch);
        }
    }
}
