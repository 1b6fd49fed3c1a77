//! Damages the end of a stopped member's log, where its latest acknowledged entries are.

use std::path::Path;
use std::{fs, io};

use crate::random::Random;

/// The start of the log stays intact, because a founder cannot start without its first entries.
const SPARED_BYTES: usize = 16 << 10;
const SEGMENT_HEADER_BYTES: usize = 64;

/// Flips a bit in the newest used segment, truncates it, or zeroes its tail. Returns what it did;
/// `None` if the log is too short.
pub fn damage_tail(data: &Path, random: &mut Random) -> io::Result<Option<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(data)? {
        names.extend(entry?.file_name().into_string().ok().filter(|n| n.starts_with("segment-")));
    }
    names.sort();
    while let Some(name) = names.pop() {
        let mut bytes = fs::read(data.join(&name))?;
        let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else { continue };
        let first = if names.is_empty() { SPARED_BYTES } else { SEGMENT_HEADER_BYTES };
        let Some(length) = last.checked_sub(first) else { break };
        let depth = length.min(*random.pick(&[200, 20_000, usize::MAX]));
        let at = last - random.between(0, depth as u64) as usize;
        let what = match random.between(0, 2) {
            0 => {
                bytes[at] ^= 1 << random.between(0, 7);
                "a flipped bit"
            }
            1 => {
                bytes.truncate(at);
                "a truncation"
            }
            _ => {
                bytes[at..].fill(0);
                "a zeroed tail"
            }
        };
        fs::write(data.join(&name), bytes)?;
        return Ok(Some(format!("{what} at byte {at} of {last} in {name}")));
    }
    Ok(None)
}
