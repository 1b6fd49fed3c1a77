//! The stored form of objects: in format 2, one zstd frame, optionally encrypted under its path.

use kimberlite_crypto::{KeyRing, decrypt_object, encrypt_object};
use kimberlite_wire::{Error, ErrorCode};

use crate::layout::ObjectName;
use crate::object::{MAX_OBJECT_BYTES, Object, damaged};

/// Converts the objects of one generation to and from their stored form.
#[derive(Clone, Debug)]
pub(crate) struct ObjectCodec {
    pub keys: Option<KeyRing>,
}

impl ObjectCodec {
    pub(crate) fn pack(&self, name: &ObjectName, object: &Object) -> Result<Vec<u8>, Error> {
        let bytes = object.encode(name);
        if name.generation.is_format_1() {
            return Ok(bytes);
        }
        let frame = zstd::bulk::compress(&bytes, zstd::DEFAULT_COMPRESSION_LEVEL).map_err(|e| {
            Error::new(ErrorCode::Storage, format!("cannot compress {}: {e}", name.path()))
        })?;
        drop(bytes);
        match &self.keys {
            Some(keys) => encrypt_object(keys, &name.path(), &frame),
            None => Ok(frame),
        }
    }

    /// CORRUPTION unless `stored` was packed under this name. `place` names it in errors.
    pub(crate) fn unpack(
        &self,
        name: &ObjectName,
        stored: &[u8],
        place: &str,
    ) -> Result<Object, Error> {
        if name.generation.is_format_1() {
            return Object::decode(name, stored, place);
        }
        let decrypted = self.keys.as_ref().map(|keys| decrypt_object(keys, &name.path(), stored));
        let decrypted = decrypted.transpose().map_err(|error| match error.code {
            ErrorCode::Corruption => {
                damaged(name, place, "it was changed, renamed or replaced, and cannot be decrypted")
            }
            _ => error,
        })?;
        let bytes = decompress(decrypted.as_deref().unwrap_or(stored));
        let bytes = bytes.ok_or_else(|| damaged(name, place, "it cannot be decompressed"))?;
        Object::decode(name, &bytes, place)
    }
}

/// The frame must declare its size, which bounds the memory that is used.
fn decompress(frame: &[u8]) -> Option<Vec<u8>> {
    let declared = zstd::zstd_safe::get_frame_content_size(frame).ok()?;
    zstd::bulk::decompress(frame, declared.filter(|len| *len <= MAX_OBJECT_BYTES)? as usize).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No frame produces more than it declares, or than an object can contain.
    #[test]
    fn decompression_is_bounded() {
        // Each block repeats one byte 131,072 times.
        let frame = |declared: u64, blocks: u64| {
            let header = [&b"\x28\xb5\x2f\xfd\xe0"[..], &declared.to_le_bytes()].concat();
            [header, b"\x02\0\x10x".repeat(blocks as usize - 1), b"\x03\0\x10x".to_vec()].concat()
        };
        assert_eq!(decompress(&frame(2 << 17, 2)), Some(vec![b'x'; 2 << 17]));
        let too_many = (MAX_OBJECT_BYTES >> 17) + 1;
        for bad in [frame(2 << 17, 3), frame(2 << 17, 2).repeat(2), frame(too_many << 17, too_many)]
        {
            assert!(decompress(&bad).is_none());
        }
    }
}
