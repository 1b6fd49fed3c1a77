//! Key lists, encrypted objects, and an encrypted file that is written, rotated and damaged.

use std::sync::Arc;

use kimberlite_crypto::{KeyRing, SecretText, decrypt_object, encrypt_object};
use kimberlite_log::{Disk, DiskFile, EncryptedDisk, MemoryDisk};
use kimberlite_wire::ErrorCode;

use crate::INJECTED;
use crate::input::Input;

const NAME: &str = "segment-00000000000000000001";
const MAX_STEPS: usize = 24;

/// The first byte selects the subject.
pub fn run(input: &[u8]) {
    let mut input = Input::new(input);
    match input.below(3) {
        0 => key_list(input.rest()),
        1 => object(&mut input),
        _ => file(&mut input),
    }
}

fn keys(first: usize) -> KeyRing {
    KeyRing::parse(&[first, 0, 1].map(|key| format!("{key:064}\n")).concat()).expect("valid keys")
}

fn key_list(bytes: &[u8]) {
    let Ok(text) = SecretText::decode(bytes) else { return };
    match KeyRing::parse(&text) {
        Ok(keys) => assert_eq!(KeyRing::parse(&[text.as_str(); 2].join("\n")), Ok(keys)),
        Err(error) => {
            assert_eq!(error.code, ErrorCode::KeyUnavailable);
            let mut secrets = text.split_whitespace().filter(|word| word.len() > 20);
            assert!(!secrets.any(|word| error.detail.contains(word)), "a key is repeated: {error}");
        }
    }
}

fn object(input: &mut Input<'_>) {
    let (keys, content) = (keys(0), input.short());
    let original = encrypt_object(&keys, NAME, content).expect("any content encrypts");
    let mut altered = original.clone();
    altered.truncate(original.len().saturating_sub(input.below(4) * input.below(128)));
    altered.iter_mut().skip(input.below(256)).zip(input.short()).for_each(|(a, b)| *a ^= b);
    altered.extend_from_slice(input.rest());
    let expected = (altered == original).then_some(content);
    assert_eq!(decrypt_object(&keys, NAME, &altered).ok().as_deref(), expected);
}

fn read(file: &dyn DiskFile, position: usize, len: usize) -> Vec<u8> {
    let mut buffer = vec![1; len];
    let count = file.read_sparse_at(position as u64, &mut buffer).expect("memory does not fail");
    buffer.truncate(count);
    buffer
}

/// An encrypted file must behave like a vector of bytes.
fn file(input: &mut Input<'_>) {
    let (raw, mut model) = (Arc::new(MemoryDisk::new()), Vec::new());
    let disk = EncryptedDisk::new(raw.clone(), keys(0)).expect("an empty disk");
    let (_lock, file) = (disk.lock().expect("a new disk"), disk.create(NAME).expect("a new file"));
    for _ in 0..input.below(MAX_STEPS) {
        // Multiples of 60 often meet the boundaries of sectors.
        let [position, len] = [(); 2].map(|()| input.below(32) * 60 + input.below(3));
        match input.below(4) {
            0 | 1 if len > 0 => {
                let step = input.below(4);
                let bytes: Vec<u8> = (0..len).map(|at| (at * step) as u8).collect();
                let (head, tail) = bytes.split_at(input.below(len));
                // The injected bug loses the second part of one kind of write.
                let tail = if INJECTED && position == 481 && len == 960 { &[] } else { tail };
                file.write_parts_at(position as u64, &[head, &[], tail]).expect("a write");
                model.resize(model.len().max(position + len), 0);
                model[position..position + len].copy_from_slice(&bytes);
            }
            2 => disk.set_keys(keys(input.below(2))).expect("all keys are listed"),
            _ => _ = disk.convert_step().expect("a conversion"),
        }
        let expected = &model[position.min(model.len())..(position + len + 7).min(model.len())];
        assert_eq!(read(&*file, position, len + 7), expected);
        assert_eq!(file.len().ok(), Some(model.len() as u64));
    }
    assert_eq!(read(&*file, 0, 8192), model);
    damage(input, raw, &model);
}

/// After any change to the stored bytes, each sector is either unchanged or known to be damaged.
fn damage(input: &mut Input<'_>, raw: Arc<MemoryDisk>, model: &[u8]) {
    let stored = raw.open(NAME).expect("the file exists");
    for start in [0, 4096, 8192 + 16 * input.below(256)] {
        let mut bytes = read(&*stored, start, 64);
        bytes.iter_mut().skip(input.below(128)).zip(input.take(4)).for_each(|(a, b)| *a ^= b);
        if bytes.len() == 64 && start < 8192 && input.flag() {
            let crc = crc32c::crc32c(&bytes[8..]);
            bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        }
        stored.write_at(start as u64, &bytes).expect("a write");
    }
    let Ok(disk) = EncryptedDisk::new(raw, keys(0)) else { return };
    let file = disk.open(NAME).expect("the keys were accepted");
    for (position, expected) in (0u64..).step_by(480).zip(model.chunks(480)) {
        // At the start of a sector, an append could explain the damage.
        let is_damaged = file.is_damaged(position + 1..position + 2).expect("a read");
        assert!(is_damaged || read(&*file, position as usize, expected.len()) == expected);
    }
}
