//! The step from which all keys of the index are hashed. Footers store them, so it never changes.

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

#[inline]
pub(super) fn mix(word: u64) -> u64 {
    let product = u128::from(word ^ MULTIPLIER.rotate_left(32)) * u128::from(MULTIPLIER);
    product as u64 ^ (product >> 64) as u64
}
