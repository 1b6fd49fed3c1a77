//! All chance of a run, which follows from its seed.

use std::cell::Cell;
use std::ops::RangeInclusive;

thread_local! {
    static CHOICES: Cell<u64> = const { Cell::new(0) };
    /// What libraries take for the system's entropy.
    static ENTROPY: Cell<u64> = const { Cell::new(0) };
}

/// Seeds this thread, which must not have drawn any random bytes yet.
pub fn seed(seed: u64) {
    CHOICES.set(mix(seed));
    ENTROPY.set(mix(!seed));
}

/// The increment and the output function of SplitMix64.
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

pub fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

pub fn number() -> u64 {
    CHOICES.set(CHOICES.get().wrapping_add(STEP));
    mix(CHOICES.get())
}

pub fn within(range: RangeInclusive<u64>) -> u64 {
    range.start() + number() % (range.end() - range.start() + 1)
}

pub fn index(len: usize) -> usize {
    (number() % len as u64) as usize
}

pub fn one_in(times: u64) -> bool {
    number().is_multiple_of(times)
}

pub fn pick<T: Copy>(choices: &[T]) -> T {
    choices[index(choices.len())]
}

/// Takes the place of the C library's function, from which hash maps, tokio, openraft's timeouts
/// and the ids of members all draw.
///
/// # Safety
///
/// `buffer` must be valid for writing `len` bytes.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, _flags: u32) -> isize {
    let mut state = ENTROPY.get();
    for at in 0..len {
        state = state.wrapping_add(STEP);
        // SAFETY: `at` is below `len`.
        unsafe { buffer.add(at).write(mix(state) as u8) };
    }
    ENTROPY.set(state);
    len.cast_signed()
}
