//! The part of a ledger's Merkle tree that is kept in memory and in checkpoints.
//!
//! A *tile* is 256 consecutive leaves. Only the root of a complete tile is kept, because its leaves
//! can be recomputed from the log.

use kimberlite_proof::tree::{Frontier, node_hash, root_of};
use kimberlite_wire::block::Hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

/// The height of a tile's root above the leaves.
pub(crate) const TILE_LEVEL: u32 = 8;
pub(crate) const TILE_LEAVES: u64 = 1 << TILE_LEVEL;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LedgerTree {
    /// The roots of all complete subtrees, by level, starting at [`TILE_LEVEL`].
    levels: Vec<Vec<Hash>>,
    /// The leaves after the last complete tile.
    partial: Vec<Hash>,
}

impl LedgerTree {
    pub(super) fn size(&self) -> u64 {
        self.tiles().len() as u64 * TILE_LEAVES + self.partial.len() as u64
    }

    fn tiles(&self) -> &[Hash] {
        self.levels.first().map_or(&[], Vec::as_slice)
    }

    pub(super) fn push(&mut self, leaf: Hash) {
        self.partial.push(leaf);
        if self.partial.len() as u64 == TILE_LEAVES {
            self.push_tile(root_of(&self.partial));
            self.partial.clear();
        }
    }

    fn push_tile(&mut self, mut hash: Hash) {
        for level in &mut self.levels {
            level.push(hash);
            if level.len() % 2 == 1 {
                return;
            }
            hash = node_hash(&level[level.len() - 2], &hash);
        }
        self.levels.push(vec![hash]);
    }

    /// The root of a complete subtree at or above [`TILE_LEVEL`].
    pub(crate) fn subtree(&self, level: u32, index: u64) -> Option<Hash> {
        let level = self.levels.get(level.checked_sub(TILE_LEVEL)? as usize)?;
        level.get(usize::try_from(index).ok()?).copied()
    }

    /// The hashes from which the root follows, now and after any further leaves.
    pub(super) fn frontier(&self) -> Frontier {
        let unpaired = self.levels.iter().rev().filter(|level| level.len() % 2 == 1);
        let subtrees = unpaired.filter_map(|level| level.last().copied()).collect();
        let tiled = self.tiles().len() as u64 * TILE_LEAVES;
        let mut frontier = Frontier::from_parts(tiled, subtrees).unwrap_or_default();
        self.partial.iter().for_each(|leaf| frontier.push(*leaf));
        frontier
    }

    /// The leaves of a tile, if it is the incomplete one.
    pub(crate) fn leaves(&self, tile: u64) -> Option<Vec<Hash>> {
        (tile == self.tiles().len() as u64).then(|| self.partial.clone())
    }
}

impl Field for LedgerTree {
    fn put(&self, out: &mut Vec<u8>) {
        self.size().put(out);
        self.tiles().iter().chain(&self.partial).for_each(|hash| hash.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<LedgerTree, DecodeError> {
        let (size, mut tree) = (u64::take(reader)?, LedgerTree::default());
        for _ in 0..size / TILE_LEAVES {
            tree.push_tile(Hash::take(reader)?);
        }
        for _ in 0..size % TILE_LEAVES {
            tree.push(Hash::take(reader)?);
        }
        Ok(tree)
    }
}
