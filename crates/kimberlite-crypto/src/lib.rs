//! Kimberlite's keys and encryption at rest.
//!
//! - [`KeySource`] reads secret text from a file or a command.
//! - [`KeyRing`] is a list of keys. The first one encrypts, and all of them decrypt.
//! - [`FileKey`] is the AES-256-GCM key of one file, derived with HKDF-SHA-256.
//! - [`encrypt_object`] and [`decrypt_object`] protect a named object that is written once.
//!
//! All primitives come from `ring`. Keys never appear in errors, logs or `Debug` output.

mod errors;
mod file_key;
mod key_ring;
mod object;
mod secret_text;
mod shown_path;
mod small_file;
mod source;

pub use file_key::{FileKey, NONCE_BYTES, Nonces, SEAL_BYTES, fill_random};
pub use key_ring::{Fingerprint, KeyRing, PLAINTEXT_LINE};
pub use object::{decrypt_object, encrypt_object, encrypted_object_len, is_encrypted_object};
pub use secret_text::SecretText;
#[doc(hidden)]
pub use shown_path::shown_path;
#[doc(hidden)]
pub use small_file::{MAX_PEM_BYTES, read_small_file};
pub use source::KeySource;
