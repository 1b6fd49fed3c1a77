//! Makes the content of compressed segments searchable, without the product's own decoder.

use zstd::zstd_safe::{MAGICNUMBER, find_frame_compressed_size};

/// The bytes of a file, followed by a version in which each zstd frame is replaced by its content.
/// Frames that follow each other closely are joined, as the chunks of a segment are.
pub fn with_decompressed(file: &[u8]) -> Vec<u8> {
    /// A chunk's padding, and the next one's checksum and form.
    const MAX_GAP_BYTES: usize = 12;
    let (mut found, mut copied, mut at) = (file.to_vec(), 0, 0);
    while let Some(skipped) = memchr::memmem::find(&file[at..], &MAGICNUMBER.to_le_bytes()) {
        at += skipped;
        let len = find_frame_compressed_size(&file[at..]).unwrap_or(1);
        let Ok(content) = zstd::bulk::decompress(&file[at..at + len], 64 << 10) else {
            at += 1;
            continue;
        };
        if at - copied > MAX_GAP_BYTES {
            found.extend_from_slice(&file[copied..at]);
        }
        found.extend(content);
        (copied, at) = (at + len, at + len);
    }
    found
}
