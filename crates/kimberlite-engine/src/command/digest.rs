//! The digest by which a retry is told from another command with the same request id.
//!
//! It covers the command's parts and its fingerprint, and is stored in the first new event of each
//! part. Its key has a secret from every part that it names, and each secret is stored only with
//! that part's events. Once a party is erased, nobody can compute the digest, so what remains in
//! the other parties' events confirms no guess about it. A part without events has no place for a
//! secret, so it uses a key of the tenant that every erasure request destroys.

use data_encoding::BASE64URL_NOPAD;
use kimberlite_wire::Error;
use kimberlite_wire::sha256::Sha256;

use super::metadata::{CommandMembers, DIGEST_FIELD};
use super::parts::CommandRef;
use super::scan::History;
use crate::blocks::BlockBatch;

pub(super) type Salt = [u8; 16];
type ShortHash = [u8; 12];

/// The secret that a part adds to the key.
pub(super) enum PartKey {
    /// Random bytes in the part's first new event.
    Emitted(Salt),
    /// For a part without new events, the salt of the block that has its last event.
    Unchanged(Vec<u8>),
    /// The part has no event that could hold a secret, so the tenant's key takes its place.
    Missing,
}

impl History<'_> {
    /// The key of a part without new events, whose last event is at this offset.
    pub(super) fn unchanged_key(&self, last: Option<u64>) -> Result<PartKey, Error> {
        let Some(last) = last else { return Ok(PartKey::Missing) };
        let loader = &self.reads.cached_loader;
        let block = loader.block_at(self.stream, last)?;
        let batch = BlockBatch::read(loader, &[block])?;
        let mut tombstone = Vec::new();
        let view = batch.visible(loader, self.stream, (0, &block), &mut tombstone)?;
        Ok(view
            .attributes()
            .salt()
            .map_or(PartKey::Missing, |salt| PartKey::Unchanged(salt.into())))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CommandDigest {
    parts: ShortHash,
    fingerprint: Option<ShortHash>,
}

impl CommandDigest {
    /// `keys` has each part's stream name and key.
    pub(super) fn new(
        command: CommandRef<'_>,
        keys: &[(&str, PartKey)],
        tenant_key: &str,
    ) -> CommandDigest {
        let mut hasher = Sha256::new();
        let mut add = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_le_bytes());
            hasher.update(bytes);
        };
        add(command.request_id.as_bytes());
        for (part, (stream, key)) in command.parts.iter().zip(keys) {
            let secret: &[u8] = match key {
                PartKey::Emitted(salt) => salt,
                PartKey::Unchanged(salt) => salt,
                PartKey::Missing => tenant_key.as_bytes(),
            };
            debug_assert!(!secret.is_empty());
            add(secret);
            add(stream.as_bytes());
            add(part.subject.as_bytes());
        }
        // Only a prefix of this hash is stored, and the rest keys that of the fingerprint.
        let parts = hasher.finish();
        let fingerprint = (!command.fingerprint.is_empty()).then(|| {
            let mut hasher = Sha256::new();
            hasher.update(&parts);
            hasher.update(command.fingerprint);
            hasher.finish().as_chunks().0[0]
        });
        CommandDigest { parts: parts.as_chunks().0[0], fingerprint }
    }

    /// Whether both describe one command. A missing fingerprint matches any.
    pub(super) fn matches(&self, other: &CommandDigest) -> bool {
        self.parts == other.parts
            && self.fingerprint.zip(other.fingerprint).is_none_or(|(own, other)| own == other)
    }

    /// The member of the metadata of a part's first event.
    pub(super) fn member(&self, salt: &Salt) -> String {
        let fingerprint = self.fingerprint.as_ref().map_or(&[][..], |hash| &hash[..]);
        let bytes = [&salt[..], &self.parts[..], fingerprint].concat();
        format!("\"{DIGEST_FIELD}\":\"{}\"", BASE64URL_NOPAD.encode(&bytes))
    }

    /// The digest and the salt in an event's metadata.
    pub(super) fn stored(metadata: &[u8]) -> Option<(CommandDigest, Salt)> {
        let text = CommandMembers::of(metadata).commanddigest?;
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
        let (salt, rest) = bytes.split_first_chunk()?;
        let (parts, rest) = rest.split_first_chunk()?;
        Some((CommandDigest { parts: *parts, fingerprint: rest.first_chunk().copied() }, *salt))
    }
}
