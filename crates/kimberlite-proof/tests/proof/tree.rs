//! The Merkle tree.

use kimberlite_proof::Hash;
use kimberlite_proof::tree::*;

use crate::model::subtrees;

fn leaves(count: u8) -> Vec<Hash> {
    (0..count).map(|leaf| leaf_hash(&[leaf])).collect()
}

/// The recursive definition of RFC 6962.
fn defined_root(leaves: &[Hash]) -> Hash {
    if let [leaf] = leaves {
        return *leaf;
    }
    let (left, right) = leaves.split_at(leaves.len().next_power_of_two() / 2);
    node_hash(&defined_root(left), &defined_root(right))
}

/// The proof with each hash changed, with each hash removed, and with one added.
fn falsified(proof: &[Hash]) -> impl Iterator<Item = Vec<Hash>> {
    let splice = |at: usize, with: &[Hash]| [&proof[..at], with, &proof[at + 1..]].concat();
    let changed = (0..proof.len()).flat_map(move |at| [splice(at, &[[7; 32]]), splice(at, &[])]);
    changed.chain([[proof, &[[7; 32]]].concat()])
}

/// In every small tree, all proofs verify and no falsified one does.
#[test]
fn proofs_of_all_small_trees() {
    for count in 1..=34 {
        let (leaves, size) = (leaves(count), u64::from(count));
        let top = defined_root(&leaves);
        assert_eq!((root_of(&leaves), root(size, subtrees(&leaves)).unwrap()), (top, top));
        for (index, leaf) in (0..).zip(&leaves) {
            let proof = inclusion_proof(index, size, subtrees(&leaves)).unwrap();
            assert!(is_included(leaf, index, size, &top, &proof));
            assert!(!is_included(leaf, index ^ 1, size, &top, &proof));
            assert!(!falsified(&proof).any(|proof| is_included(leaf, index, size, &top, &proof)));
        }
        for old_size in 0..=size {
            let old = root_of(&leaves[..old_size as usize]);
            let proof = consistency_proof(old_size, size, subtrees(&leaves)).unwrap();
            assert!(is_consistent(old_size, &old, size, &top, &proof));
            assert!(!is_consistent(old_size, &[7; 32], size, &top, &proof));
            assert_eq!(is_consistent(old_size, &old, size, &[7; 32], &proof), old_size == 0);
            assert_eq!(is_consistent(size, &top, old_size, &old, &proof), old_size == size);
            assert!(!falsified(&proof).any(|p| is_consistent(old_size, &old, size, &top, &p)));
        }
    }
}

/// Extreme sizes neither overflow nor loop.
#[test]
fn extreme_sizes() {
    let sizes = [0, 1, 1 << 63, u64::MAX - 1, u64::MAX];
    for (a, b) in sizes.into_iter().flat_map(|a| sizes.map(|b| (a, b))) {
        assert_eq!(inclusion_proof(a, b, |_, _| Ok([1; 32])).is_ok(), a < b);
        assert_eq!(consistency_proof(a, b, |_, _| Ok([1; 32])).is_ok(), a <= b);
        assert!(!is_included(&[1; 32], a, b, &[2; 32], &[[1; 32]; 64]));
        assert!(!is_consistent(a, &[1; 32], b, &[2; 32], &[]));
    }
    assert_eq!(Frontier::from_parts(3, leaves(1)), None);
}
