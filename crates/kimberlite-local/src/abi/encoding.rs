//! The encoding of everything that crosses the interface as bytes. Bodies and errors have their
//! wire encoding, and each is encoded and decoded only here.

use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};
use kimberlite_wire::{Actor, Error, Operation, Request, Response, Tagged, Tags};

use crate::options::{Call, DatabaseIdentity, EmbeddedAddress, EmbeddedParameters, OpenOptions};

/// A value that crosses the interface.
pub trait Message: Sized {
    /// Appends its bytes.
    fn write(&self, out: &mut Vec<u8>);

    /// Reads it from all of the reader's bytes.
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;

    /// Returns its bytes.
    fn to_bytes(&self) -> Vec<u8> {
        // Most messages fit, and then need one allocation.
        let mut out = Vec::with_capacity(128);
        self.write(&mut out);
        out
    }

    /// The inverse of [`Message::to_bytes`].
    fn from_bytes(bytes: impl AsRef<[u8]>) -> Result<Self, Error> {
        Ok(Self::read(&mut Reader::new(bytes.as_ref()))?)
    }
}

impl Message for Call<'_> {
    fn write(&self, out: &mut Vec<u8>) {
        put_option(out, self.actor.as_deref(), |out, actor| actor.put(out));
        put_duration(out, self.timeout);
        self.may_block.put(out);
        self.request.body.operation().number().put(out);
        self.request.encode(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Call {
            actor: take_option(reader, Actor::take)?.map(Arc::new),
            timeout: Duration::from_nanos(u64::take(reader)?),
            may_block: bool::take(reader)?,
            request: Cow::Owned(Tagged {
                body: Request::read(take_operation(reader)?, reader)?,
                tags: Tags::decode(reader.take(reader.len())?)?,
            }),
        })
    }
}

impl Message for Tagged<Response> {
    fn write(&self, out: &mut Vec<u8>) {
        self.body.operation().number().put(out);
        self.encode(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Tagged<Response>, DecodeError> {
        Tagged::<Response>::decode(take_operation(reader)?, reader.take(reader.len())?)
    }
}

impl Message for Error {
    fn write(&self, out: &mut Vec<u8>) {
        self.encode(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Error, DecodeError> {
        Error::decode(reader.take(reader.len())?)
    }
}

impl Message for DatabaseIdentity {
    fn write(&self, out: &mut Vec<u8>) {
        self.log_id.put(out);
        self.principal.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<DatabaseIdentity, DecodeError> {
        Ok(DatabaseIdentity { log_id: reader.take_array()?, principal: String::take(reader)? })
    }
}

impl Message for OpenOptions {
    fn write(&self, out: &mut Vec<u8>) {
        let (kind, name) = match &self.address {
            EmbeddedAddress::Folder(path) => (0u8, path.as_path()),
            EmbeddedAddress::ReadOnlyFolder(path) => (1, path.as_path()),
            EmbeddedAddress::SharedMemory(name) => (2, Path::new(name)),
            EmbeddedAddress::PrivateMemory => (3, Path::new("")),
        };
        kind.put(out);
        put_path(out, name);
        let parameters = &self.parameters;
        parameters.read_only.put(out);
        put_option(out, parameters.key_file.as_deref(), put_path);
        put_option(out, parameters.signing_key_file.as_deref(), put_path);
        put_option(out, parameters.compression, |out, enabled| enabled.put(out));
        put_option(out, parameters.index_copies, |out, enabled| enabled.put(out));
        parameters.allow_removal.put(out);
        parameters.is_removal_lazy.put(out);
        self.tenant_id.put(out);
        self.must_exist.put(out);
        put_duration(out, self.timeout);
    }

    fn read(reader: &mut Reader<'_>) -> Result<OpenOptions, DecodeError> {
        Ok(OpenOptions {
            address: match u8::take(reader)? {
                0 => EmbeddedAddress::Folder(take_path(reader)?),
                1 => EmbeddedAddress::ReadOnlyFolder(take_path(reader)?),
                2 => EmbeddedAddress::SharedMemory(String::take(reader)?),
                3 => reader.take_bytes().map(|_| EmbeddedAddress::PrivateMemory)?,
                _ => return Err(DecodeError::new("has an unknown kind of address")),
            },
            parameters: EmbeddedParameters {
                read_only: bool::take(reader)?,
                key_file: take_option(reader, take_path)?,
                signing_key_file: take_option(reader, take_path)?,
                compression: take_option(reader, bool::take)?,
                index_copies: take_option(reader, bool::take)?,
                allow_removal: bool::take(reader)?,
                is_removal_lazy: bool::take(reader)?,
            },
            tenant_id: u64::take(reader)?,
            must_exist: bool::take(reader)?,
            timeout: Duration::from_nanos(u64::take(reader)?),
        })
    }
}

fn take_operation(reader: &mut Reader<'_>) -> Result<Operation, DecodeError> {
    Operation::from_number(u16::take(reader)?).ok_or(DecodeError::new("has an unknown operation"))
}

fn put_duration(out: &mut Vec<u8>, duration: Duration) {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX).put(out);
}

fn put_option<T>(out: &mut Vec<u8>, value: Option<T>, put: fn(&mut Vec<u8>, T)) {
    value.is_some().put(out);
    if let Some(value) = value {
        put(out, value);
    }
}

fn take_option<T>(
    reader: &mut Reader<'_>,
    take: fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    bool::take(reader)?.then(|| take(reader)).transpose()
}

fn put_path(out: &mut Vec<u8>, path: &Path) {
    put_bytes(out, path.as_os_str().as_encoded_bytes());
}

/// Addresses are UTF-8, but the home directory that `~` stands for may not be.
fn take_path(reader: &mut Reader<'_>) -> Result<PathBuf, DecodeError> {
    #[cfg(unix)]
    return reader
        .take_bytes()
        .map(|bytes| <std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(bytes).into());
    #[cfg(not(unix))]
    String::take(reader).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every kind of address and every parameter arrives unchanged, and a prefix is an error.
    #[test]
    fn options_cross_unchanged() {
        let addresses = [
            EmbeddedAddress::Folder("a/é".into()),
            EmbeddedAddress::ReadOnlyFolder("b".into()),
            EmbeddedAddress::SharedMemory("c//d/".into()),
            EmbeddedAddress::PrivateMemory,
        ];
        for (index, address) in addresses.into_iter().enumerate() {
            let parameters = EmbeddedParameters {
                read_only: index == 0,
                key_file: (index > 0).then(|| "data.keys".into()),
                signing_key_file: (index < 2).then(|| "sign.key".into()),
                compression: (index > 1).then_some(index == 2),
                index_copies: (index > 0).then_some(index == 3),
                allow_removal: index == 1,
                is_removal_lazy: index == 2,
            };
            let (must_exist, timeout) = (index == 3, Duration::from_nanos(1_000_000_007));
            let options = OpenOptions { address, parameters, tenant_id: 7, must_exist, timeout };
            let bytes = options.to_bytes();
            assert_eq!(OpenOptions::from_bytes(&bytes), Ok(options));
            assert!((0..bytes.len()).all(|len| OpenOptions::from_bytes(&bytes[..len]).is_err()));
        }
    }
}
