//! Reduces a log to one tenant's part of it, entry by entry, so that positions stay the same.
//!
//! All tenants share the numbers by which blocks name their writers, and a tenant can first use a
//! number long after it was assigned. The filter therefore blanks every name, and the restore adds
//! those of the tenant's writers at the end of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kimberlite_log::{EntryDraft, EntryKind, LogEntry, SequencerPosition};
use kimberlite_wire::Error;
use kimberlite_wire::block::writer_number_of;

use super::chains::each_block;
use super::command::Command;

/// Filters the entries of a log, in order. Entries that it has filtered pass it unchanged.
#[derive(Debug)]
pub struct TenantFilter {
    tenant_id: u64,
    sequencer: SequencerPosition,
    /// How many numbers the log has assigned.
    numbered: u32,
    /// By number: the position of the newest command that names the writer, and that name.
    writers: BTreeMap<u32, (u64, String)>,
    /// The numbers in the tenant's blocks.
    used: BTreeSet<u32>,
}

impl TenantFilter {
    /// A filter for the start of a log.
    pub fn new(tenant_id: u64) -> TenantFilter {
        let (sequencer, writers, used) = Default::default();
        TenantFilter { tenant_id, sequencer, numbered: 0, writers, used }
    }

    /// Returns the next entry without what belongs to other tenants.
    pub fn apply(&mut self, entry: &LogEntry) -> Result<LogEntry, Error> {
        let EntryDraft { kind, epoch, ordinal, timestamp_ns, .. } = *entry.draft;
        let takes_effect = self.sequencer.admit(kind, entry.index, epoch, ordinal);
        let mut kept = EntryDraft { epoch, ordinal, timestamp_ns, ..EntryDraft::of_kind(kind) };
        match kind {
            EntryKind::Command => kept.command = self.command(entry, takes_effect)?,
            EntryKind::Append if self.keep_blocks(entry, takes_effect, &mut kept)? => {}
            _ => return Ok(entry.clone()),
        }
        if kept.command.is_empty() && kept.block_count == 0 {
            // It must still count in its epoch, or the entries after it would be void.
            kept.kind = EntryKind::Time;
        }
        Ok(LogEntry { draft: Arc::new(kept), ..*entry })
    }

    /// The body that replaces a command's; empty if the command belongs to another tenant.
    fn command(&mut self, entry: &LogEntry, takes_effect: bool) -> Result<Vec<u8>, Error> {
        let mut command = Command::decode(&entry.draft.command)?;
        let (number, name) = match &mut command {
            Command::NumberPrincipal { principal } => {
                self.numbered += u32::from(takes_effect);
                (self.numbered, std::mem::take(principal))
            }
            Command::NamePrincipal { number, principal } => (*number, std::mem::take(principal)),
            other => {
                let is_kept = other.tenant_id().is_none_or(|id| id == self.tenant_id);
                return Ok(if is_kept { entry.draft.command.clone() } else { Vec::new() });
            }
        };
        if takes_effect {
            self.writers.insert(number, (entry.index, name));
        }
        Ok(command.encode())
    }

    /// Gives `kept` the tenant's blocks and rows. Returns `false` instead if there are no others.
    fn keep_blocks(
        &mut self,
        entry: &LogEntry,
        takes_effect: bool,
        kept: &mut EntryDraft,
    ) -> Result<bool, Error> {
        let mut has_others = false;
        each_block(entry, |header, block| {
            has_others |= header.tenant_id != self.tenant_id;
            if header.tenant_id == self.tenant_id && takes_effect {
                self.used.insert(writer_number_of(block));
            }
            Ok(true)
        })?;
        if !has_others {
            return Ok(false);
        }
        each_block(entry, |header, block| {
            let Some(block) = block.get(..header.block_len()) else { return Ok(false) };
            if header.tenant_id == self.tenant_id {
                kept.blocks.extend_from_slice(block);
                kept.block_count += 1;
            }
            Ok(true)
        })?;
        kept.rows.extend(entry.draft.rows.iter().filter(|row| row.tenant_id == self.tenant_id));
        kept.bind_blocks();
        Ok(true)
    }

    /// The positions of the names that it needs but has seen only in filtered entries, in order.
    pub fn missing_names(&self) -> BTreeSet<u64> {
        let used = self.used.iter().filter_map(|number| self.writers.get(number));
        used.filter(|(_, name)| name.is_empty()).map(|(position, _)| *position).collect()
    }

    /// Takes the name in the original of an entry that it has seen filtered, if there is one.
    pub fn learn_name(&mut self, original: &LogEntry) -> Result<(), Error> {
        if original.draft.kind == EntryKind::Command
            && let Command::NumberPrincipal { principal } | Command::NamePrincipal { principal, .. } =
                Command::decode(&original.draft.command)?
            && let Some((_, name)) = self.writers.values_mut().find(|(at, _)| *at == original.index)
        {
            *name = principal;
        }
        Ok(())
    }

    /// The numbers and names of the tenant's writers.
    pub fn names(&self) -> impl Iterator<Item = (u32, String)> {
        self.used.iter().filter_map(|number| Some((*number, self.writers.get(number)?.1.clone())))
    }
}
