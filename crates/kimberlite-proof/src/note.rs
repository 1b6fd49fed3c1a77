//! Signed notes (c2sp.org/signed-note): text, a blank line, and signature lines.

use kimberlite_wire::Error;

use crate::keys::{PublicKey, is_key_name};
use crate::text::{from_base64, invalid, to_base64};

/// Allows for the post-quantum signatures of unknown witnesses, which take several kilobytes each.
pub(crate) const MAX_NOTE_BYTES: usize = 1 << 20;
const MAX_SIGNATURES: usize = 100;

pub(crate) fn signature_line(key: &PublicKey, signature: &[u8]) -> String {
    format!("\u{2014} {} {}\n", key.name(), to_base64(&[&key.id()[..], signature].concat()))
}

/// A note whose signatures have not been checked.
pub(crate) struct Note<'a> {
    pub(crate) text: &'a str,
    /// The key name, and the key id followed by the signature.
    signatures: Vec<(&'a str, Vec<u8>)>,
}

impl<'a> Note<'a> {
    pub(crate) fn parse(note: &'a str) -> Result<Note<'a>, Error> {
        let fail = |what: &str| invalid(format!("the signed checkpoint {what}"));
        if note.bytes().any(|byte| byte < b' ' && byte != b'\n') {
            return Err(fail("contains a control character"));
        }
        let blank = note.as_bytes().windows(2).rposition(|pair| pair == b"\n\n");
        let blank = blank.ok_or_else(|| fail("lacks the blank line and signature at its end"))?;
        let mut signatures = Vec::new();
        for line in note[blank + 2..].lines() {
            let line = line.strip_prefix("\u{2014} ").ok_or_else(|| {
                fail("has a signature line without its em dash; save and read the file as UTF-8")
            })?;
            let signature = line
                .split_once(' ')
                .and_then(|(name, encoded)| Some((name, from_base64(encoded)?)))
                .filter(|(name, bytes)| is_key_name(name) && bytes.len() > 4);
            signatures.push(signature.ok_or_else(|| fail("has a truncated or damaged signature"))?);
            if signatures.len() > MAX_SIGNATURES {
                return Err(fail(&format!("has more than {MAX_SIGNATURES} signatures")));
            }
        }
        Ok(Note { text: &note[..=blank], signatures })
    }

    /// The key's verified signature, if there is one. An incorrect signature is an error.
    pub(crate) fn signature_by(&self, key: &PublicKey) -> Result<Option<&[u8]>, Error> {
        let (id, mut found) = (key.id(), None);
        let named = self.signatures.iter().filter(|(name, _)| *name == key.name());
        for signature in named.filter_map(|(_, bytes)| bytes.strip_prefix(&id)) {
            if !key.has_signed(self.text, signature) {
                let key = key.label();
                return Err(invalid(format!(
                    "the signature by {key} does not match the checkpoint"
                )));
            }
            found = Some(signature);
        }
        Ok(found)
    }
}
