//! Collects what a restore must not lose from the entries after its target.

use std::collections::{BTreeMap, HashMap, HashSet};

use kimberlite_log::{Ancestor, EntryDraft, EntryKind, LogEntry, SequencerPosition};
use kimberlite_proof::{LedgerEntry, Move, MoveStep, Policy};
use kimberlite_wire::{BackupGeneration, BackupState, Error, RemovalRecord};

use super::later_subjects::LaterSubjects;
use super::notes::is_erasure_note;
use crate::audit::LaterAccesses;
use crate::state::chains::{ChainCheck, LedgerPrefixes, each_block, note_ancestor};
use crate::state::stream_names::REQUESTS_STREAM;
use crate::state::{
    Command, Hold, PolicyScope, Stage, SummaryRule, SummaryTypes, Transition, copy_location,
    decode_record, parse_block, source_copy_name,
};

/// The removals, holds, policies, restores and accesses in the entries that a restore leaves out.
#[derive(Debug, Default)]
pub struct LaterChanges {
    /// The reports of backups, in order.
    pub backup_reports: Vec<BackupState>,
    /// `None` from a gap until the next epoch. Every entry counts meanwhile.
    sequencer: Option<SequencerPosition>,
    ledgers: HashSet<u64>,
    /// The audit streams that the restored log has.
    trails: HashSet<u64>,
    pub(crate) accesses: LaterAccesses,
    ancestors: Vec<Ancestor>,
    removals: Vec<RemovalRecord>,
    erasure_notes: Vec<LogEntry>,
    /// The streams in which these entries store the subjects of erasure requests.
    subject_streams: HashSet<u64>,
    /// After a gap, the ids of the filings that began since. The others may lack records.
    filed_since_gap: Option<HashSet<u64>>,
    /// The names of the streams that these entries create.
    pub(super) streams: HashMap<u64, String>,
    /// By tenant and name.
    pub(super) holds: BTreeMap<(u64, String), LaterHold>,
    /// By tenant and scope: the newest policy, after its position.
    pub(super) policies: BTreeMap<(u64, PolicyScope), (u64, Policy)>,
    /// The same for the policies' settings for summaries.
    pub(super) summary_rules: BTreeMap<(u64, PolicyScope), (u64, SummaryRule)>,
    /// By tenant and stream: the summary types that commands have registered.
    pub(super) summaries: BTreeMap<(u64, u64), SummaryTypes>,
    pub(super) subjects: LaterSubjects,
    /// By tenant: the newest step of a move.
    pub(super) moves: BTreeMap<u64, Move>,
    /// The names of writers that the restored log has left blank, by number.
    #[doc(hidden)]
    pub writer_names: BTreeMap<u32, String>,
    /// Continues [`ChainCheck::prefixes`].
    #[doc(hidden)]
    pub prefixes: LedgerPrefixes,
}

#[derive(Debug)]
pub(super) struct LaterHold {
    pub(super) position: u64,
    pub(super) hold: Hold,
    pub(super) released_at: Option<u64>,
}

impl From<&ChainCheck> for LaterChanges {
    /// Continues after the checked entries.
    fn from(restored: &ChainCheck) -> LaterChanges {
        LaterChanges {
            sequencer: Some(restored.sequencer),
            ledgers: restored.ledgers.clone(),
            trails: restored.trails.clone(),
            ancestors: restored.ancestors.clone(),
            prefixes: restored.prefixes.clone(),
            ..LaterChanges::default()
        }
    }
}

impl LaterChanges {
    /// Adds the next entry. CORRUPTION if it is malformed.
    pub fn add(&mut self, entry: &LogEntry) -> Result<(), Error> {
        let LogEntry { index, draft, .. } = entry;
        if self.sequencer.is_some() || draft.kind == EntryKind::Begin {
            let sequencer = self.sequencer.get_or_insert_default();
            if !sequencer.admit(draft.kind, *index, draft.epoch, draft.ordinal) {
                return Ok(());
            }
        }
        if draft.kind == EntryKind::Command {
            let mut command = Command::decode(&draft.command)?;
            if is_erasure_note(entry) {
                self.mark_if_broken(&mut command);
                let draft = EntryDraft { command: command.encode(), ..EntryDraft::clone(draft) };
                self.erasure_notes.push(LogEntry { draft: draft.into(), ..*entry });
            }
            self.add_command(*index, command);
        }
        each_block(entry, |header, bytes| {
            if self.subject_streams.contains(&header.stream_id) && !header.is_compacted() {
                parse_block(bytes)?.verify_content()?;
                self.erasure_notes.push(entry.clone());
            }
            if self.ledgers.contains(&header.stream_id) {
                let block = parse_block(bytes)?;
                block.verify_content()?;
                for (offset, record) in (header.first_offset..).zip(block.events()) {
                    self.prefixes.add(header.tenant_id, record);
                    if let Some(decoded) = decode_record(offset, record)? {
                        self.add_record(entry, header.tenant_id, decoded);
                    }
                    self.moves.extend(Move::decode(record)?.map(|step| (header.tenant_id, step)));
                }
            } else if self.trails.contains(&header.stream_id) && !header.is_compacted() {
                let block = parse_block(bytes)?;
                block.verify_content()?;
                let origin = (header.tenant_id, header.timestamp_ns);
                block.events().for_each(|record| self.accesses.add(origin, *index, record));
            } else {
                self.subjects.add_block(*index, bytes)?;
            }
            Ok(true)
        })
    }

    /// States that some entries before the next one cannot be read.
    pub fn skip(&mut self) {
        self.sequencer = None;
        self.subjects.skip();
        self.filed_since_gap = Some(HashSet::new());
    }

    /// Leaves a filing that spans a gap to an operator. Erasing again by itself could violate a
    /// hold that the gap also hides.
    fn mark_if_broken(&mut self, command: &mut Command) {
        if let (Command::SetFiling { filing, .. }, Some(ids)) = (command, &mut self.filed_since_gap)
        {
            if filing.stage() == Stage::Erasing && filing.searched == 0 && filing.matched.is_empty()
            {
                ids.insert(filing.id);
            }
            if !ids.contains(&filing.id) {
                filing.apply(Transition::Broken);
            }
        }
    }

    /// If these entries release a tenant, its restored copy may replace a lost successor. It must
    /// then count the source as a copy, as that successor did.
    #[doc(hidden)]
    pub fn report_source_of(&mut self, tenant_id: u64) {
        let release = self.moves.get(&tenant_id).filter(|it| it.step == MoveStep::Released);
        self.backup_reports.extend(release.map(|release| BackupState {
            location: copy_location(tenant_id, &source_copy_name(release)),
            last_removal: 0,
            generations: vec![BackupGeneration { number: 0, position: u64::MAX, clean_through: 0 }],
        }));
    }

    /// The logs that the whole log continues, oldest first.
    pub fn ancestors(&self) -> &[Ancestor] {
        &self.ancestors
    }

    /// The entries for [`crate::Engine::reapply_erasure_notes`], in order.
    pub fn erasure_notes(&self) -> &[LogEntry] {
        &self.erasure_notes
    }

    /// Takes the `erase` and `expire` records, in order.
    pub fn take_removals(&mut self) -> Vec<RemovalRecord> {
        std::mem::take(&mut self.removals)
    }

    fn add_command(&mut self, position: u64, command: Command) {
        match command {
            Command::CreateLedger { stream_id, .. } => _ = self.ledgers.insert(stream_id),
            Command::CreateStream { stream_id, name, .. } => {
                if name != REQUESTS_STREAM {
                    self.subject_streams.remove(&stream_id);
                }
                self.streams.insert(stream_id, name);
            }
            Command::SetFiling { reference, filing, .. } => {
                self.subject_streams.insert(filing.stored_in);
                self.subjects.add_filing(reference, &filing);
            }
            Command::NoteErasure { note, .. } if !note.call.selection.is_by_offset() => {
                for stream in &note.streams {
                    self.subjects.add_kept(position, stream.stream_id, &stream.kept);
                }
            }
            Command::SetHold { tenant_id, name, hold: Some(hold) } => {
                self.holds
                    .insert((tenant_id, name), LaterHold { position, hold, released_at: None });
            }
            Command::SetHold { tenant_id, name, hold: None } => {
                if let Some(later) = self.holds.get_mut(&(tenant_id, name)) {
                    later.released_at = Some(position);
                }
            }
            Command::NamePrincipal { number, principal } => {
                _ = self.writer_names.insert(number, principal)
            }
            Command::SetSummaryRule { tenant_id, scope, rule } => {
                self.summary_rules.insert((tenant_id, scope), (position, rule));
            }
            // A later stream's id may belong to another stream in the restored database.
            Command::RegisterSummaries { tenant_id, stream_id, types }
                if !self.streams.contains_key(&stream_id) =>
            {
                self.summaries.entry((tenant_id, stream_id)).or_default().add(&types);
            }
            Command::SetBackup(report) => self.backup_reports.push(report),
            _ => {}
        }
    }

    fn add_record(&mut self, entry: &LogEntry, tenant_id: u64, record: LedgerEntry) {
        let (position, timestamp_ns) = (entry.index, entry.draft.timestamp_ns);
        self.subjects.add_record(position, &record);
        match record {
            LedgerEntry::Head(_) | LedgerEntry::Delete(_) | LedgerEntry::Migration(_) => {}
            LedgerEntry::Policy(policy) | LedgerEntry::DeletingPolicy(policy) => {
                let scope = PolicyScope::new(policy.stream_id, &policy.prefix);
                self.policies.insert((tenant_id, scope), (position, policy));
            }
            LedgerEntry::Restore(restore) => {
                note_ancestor(&mut self.ancestors, restore.previous_log_id, position);
            }
            LedgerEntry::Erase(_) | LedgerEntry::Expire(_) | LedgerEntry::ExpireRanges(_) => {
                let record = record.encode();
                self.removals.push(RemovalRecord { tenant_id, position, timestamp_ns, record });
            }
        }
    }
}
