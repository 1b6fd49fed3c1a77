//! The Merkle tree of RFC 6962, section 2.1.
//!
//! The caller stores the hashes. It provides them through a function `subtree(level, index)`, which
//! returns the root of the `2^level` leaves that start at leaf `index * 2^level`.

use std::ops::Range;

use kimberlite_wire::Error;
use kimberlite_wire::sha256::Hash;

use crate::text::digest;

/// The hash of an encoded record.
pub fn leaf_hash(record: &[u8]) -> Hash {
    digest(&[&[0], record])
}

/// The hash of an inner node.
pub fn node_hash(left: &Hash, right: &Hash) -> Hash {
    digest(&[&[1], left, right])
}

/// The root over leaf hashes, or over the roots of complete subtrees of one level.
pub fn root_of(hashes: &[Hash]) -> Hash {
    let mut frontier = Frontier::default();
    hashes.iter().for_each(|hash| frontier.push(*hash));
    frontier.root()
}

/// Computes the root of a growing tree from at most 64 hashes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frontier {
    size: u64,
    /// One complete subtree for each bit that is set in the size, the largest first.
    subtrees: Vec<Hash>,
}

impl Frontier {
    /// Restores a frontier from its [`size`](Self::size) and [`subtrees`](Self::subtrees).
    pub fn from_parts(size: u64, subtrees: Vec<Hash>) -> Option<Frontier> {
        let is_valid = size < 1 << 63 && subtrees.len() == size.count_ones() as usize;
        is_valid.then_some(Frontier { size, subtrees })
    }

    /// Appends a leaf hash.
    pub fn push(&mut self, leaf: Hash) {
        let kept = self.subtrees.len() - self.size.trailing_ones() as usize;
        let merged =
            self.subtrees.drain(kept..).rfold(leaf, |right, left| node_hash(&left, &right));
        self.subtrees.push(merged);
        self.size += 1;
    }

    /// The number of leaves.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The roots of the complete subtrees, from left to right.
    pub fn subtrees(&self) -> &[Hash] {
        &self.subtrees
    }

    /// The root hash.
    pub fn root(&self) -> Hash {
        let from_right = self.subtrees.iter().copied().rev();
        from_right.reduce(|right, left| node_hash(&left, &right)).unwrap_or_else(|| digest(&[]))
    }
}

/// The root of the first `size` leaves.
pub fn root(
    size: u64,
    mut subtree: impl FnMut(u32, u64) -> Result<Hash, Error>,
) -> Result<Hash, Error> {
    node(0..size, &mut subtree)
}

/// Proves that leaf `index` is in the tree of `size` leaves.
pub fn inclusion_proof(
    index: u64,
    size: u64,
    mut subtree: impl FnMut(u32, u64) -> Result<Hash, Error>,
) -> Result<Vec<Hash>, Error> {
    if index >= size {
        return Err(Error::invalid(format!("leaf {index} is not in a tree of size {size}")));
    }
    let (_, siblings) = descend(index, size, |node| node.end - node.start == 1);
    siblings.into_iter().map(|leaves| node(leaves, &mut subtree)).collect()
}

/// Proves that the tree of `size` leaves extends the tree of `old_size` leaves.
pub fn consistency_proof(
    old_size: u64,
    size: u64,
    mut subtree: impl FnMut(u32, u64) -> Result<Hash, Error>,
) -> Result<Vec<Hash>, Error> {
    if old_size > size {
        return Err(Error::invalid(format!("old_size {old_size} exceeds the tree size {size}")));
    }
    if old_size == 0 {
        return Ok(Vec::new());
    }
    let (shared, siblings) = descend(old_size - 1, size, |node| node.end == old_size);
    // A shared node that starts at 0 is the old root, which the verifier already has.
    let shared = Some(shared).filter(|shared| shared.start > 0);
    shared.into_iter().chain(siblings).map(|leaves| node(leaves, &mut subtree)).collect()
}

/// Checks an [`inclusion_proof`].
#[must_use]
pub fn is_included(leaf: &Hash, index: u64, size: u64, root: &Hash, proof: &[Hash]) -> bool {
    if index >= size {
        return false;
    }
    let (_, siblings) = descend(index, size, |node| node.end - node.start == 1);
    let computed = siblings.iter().zip(proof).fold(*leaf, |hash, (leaves, sibling)| {
        if leaves.start < index { node_hash(sibling, &hash) } else { node_hash(&hash, sibling) }
    });
    siblings.len() == proof.len() && computed == *root
}

/// Checks a [`consistency_proof`].
#[must_use]
pub fn is_consistent(
    old_size: u64,
    old_root: &Hash,
    size: u64,
    root: &Hash,
    proof: &[Hash],
) -> bool {
    if old_size == 0 {
        return proof.is_empty() && *old_root == digest(&[]) && (size > 0 || root == old_root);
    }
    if old_size > size {
        return false;
    }
    let (shared, siblings) = descend(old_size - 1, size, |node| node.end == old_size);
    let start = if shared.start == 0 { Some((old_root, proof)) } else { proof.split_first() };
    let Some((start, proof)) = start else { return false };
    let (mut old, mut new) = (*start, *start);
    for (leaves, sibling) in siblings.iter().zip(proof) {
        if leaves.start < old_size {
            (old, new) = (node_hash(sibling, &old), node_hash(sibling, &new));
        } else {
            new = node_hash(&new, sibling);
        }
    }
    siblings.len() == proof.len() && old == *old_root && new == *root
}

/// Walks from the root towards a leaf until `stop` accepts a node, which it must do at the leaf.
/// Returns the leaves of that node and of the siblings on its path, the lowest sibling first.
fn descend(
    leaf: u64,
    size: u64,
    stop: impl Fn(&Range<u64>) -> bool,
) -> (Range<u64>, Vec<Range<u64>>) {
    let (mut node, mut siblings) = (0..size, Vec::new());
    while !stop(&node) {
        let middle = node.start + (1 << (node.end - node.start - 1).ilog2());
        let (left, right) = (node.start..middle, middle..node.end);
        let (next, sibling) = if leaf < middle { (left, right) } else { (right, left) };
        siblings.push(sibling);
        node = next;
    }
    siblings.reverse();
    (node, siblings)
}

/// The hash of the node over these leaves.
fn node(
    leaves: Range<u64>,
    subtree: &mut impl FnMut(u32, u64) -> Result<Hash, Error>,
) -> Result<Hash, Error> {
    let (mut start, mut subtrees) = (leaves.start, Vec::new());
    while start < leaves.end {
        let level = (leaves.end - start).ilog2();
        subtrees.push(subtree(level, start >> level)?);
        start += 1 << level;
    }
    Ok(Frontier { size: leaves.end - leaves.start, subtrees }.root())
}
