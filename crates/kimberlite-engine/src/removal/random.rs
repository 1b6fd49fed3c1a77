//! Random bytes for salts, keys and the ids of calls.

use kimberlite_wire::{Error, ErrorCode};

pub(crate) fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|e| Error::new(ErrorCode::Internal, format!("no random bytes: {e}")))?;
    Ok(bytes)
}
