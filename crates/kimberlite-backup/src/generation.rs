//! The header of a generation. It is not encrypted, so that a backup can be listed without keys.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kimberlite_crypto::Fingerprint;
use kimberlite_wire::{Error, ErrorCode};

use crate::layout::{GENERATION_FORMAT, Generation, MAX_MARKER_BYTES, check_version};
use crate::store::Store;

/// Generation 0 has no stored header, and uses the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GenerationHeader {
    pub started_ns: u64,
    /// The end of the earlier generations at that time. This one is incomplete until it gets there.
    pub position: u64,
    /// The key that encrypts all of its objects.
    pub key: Option<Fingerprint>,
}

impl GenerationHeader {
    pub(crate) fn starting_now(position: u64, key: Option<Fingerprint>) -> GenerationHeader {
        GenerationHeader { started_ns: now_ns(), position, key }
    }

    /// A start in the future also counts, so that a wrong clock cannot suspend renewals.
    pub(crate) fn age(&self) -> Duration {
        Duration::from_nanos(now_ns().abs_diff(self.started_ns))
    }

    /// `None` if the header does not exist.
    pub(crate) async fn read(
        store: &Store,
        generation: Generation,
    ) -> Result<Option<GenerationHeader>, Error> {
        if generation.is_format_1() {
            return Ok(Some(GenerationHeader::default()));
        }
        let path = generation.header_path();
        let bytes = store.get(&path, MAX_MARKER_BYTES).await?;
        bytes.map(|bytes| GenerationHeader::decode(&bytes, &store.place(&path))).transpose()
    }

    pub(crate) fn encode(&self) -> String {
        let GenerationHeader { started_ns, position, key } = self;
        let key = key.map_or("none".to_owned(), |key| key.to_string());
        format!(
            "format {GENERATION_FORMAT}\nstarted {started_ns}\nposition {position}\nkey {key}\n"
        )
    }

    pub(crate) fn decode(bytes: &[u8], place: &str) -> Result<GenerationHeader, Error> {
        let text = String::from_utf8_lossy(bytes);
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or("");
        if let Ok(version) = field("format ").parse() {
            check_version(version, GENERATION_FORMAT, place)?;
        }
        let key = u64::from_str_radix(field("key "), 16).ok();
        let header = GenerationHeader {
            started_ns: field("started ").parse().unwrap_or(0),
            position: field("position ").parse().unwrap_or(0),
            key: key.map(|key| Fingerprint(key.to_be_bytes())),
        };
        if header.encode() == text { Ok(header) } else { Err(unusable_header(place)) }
    }
}

pub(crate) fn unusable_header(place: &str) -> Error {
    let detail = format!(
        "{place} is missing or damaged; recreate it with the four lines `format \
         {GENERATION_FORMAT}`, `started 0`, `position 0` and `key FINGERPRINT` (or `key none`)"
    );
    Error::new(ErrorCode::Corruption, detail)
}

fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos() as u64)
}
