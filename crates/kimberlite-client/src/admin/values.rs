//! Decodes and validates the arguments of administrative calls, and encodes their results.

use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode, limit};

use crate::record::{FieldValue, put_field, take_field};
use crate::types::StreamId;

/// An argument that must not be empty or zero. The protocol would treat it as omitted, which can
/// widen a call to the whole tenant.
pub(super) trait Check {
    fn check(&self, name: &str) -> Result<(), Error>;
}

impl Check for str {
    fn check(&self, name: &str) -> Result<(), Error> {
        if self.is_empty() { Err(invalid(name, "is empty")) } else { Ok(()) }
    }
}

impl Check for [u64] {
    fn check(&self, name: &str) -> Result<(), Error> {
        check_length(name, self.len())
    }
}

impl Check for [String] {
    fn check(&self, name: &str) -> Result<(), Error> {
        match self.iter().position(String::is_empty) {
            Some(index) => Err(invalid(&format!("{name}[{index}]"), "is empty")),
            None => check_length(name, self.len()),
        }
    }
}

fn check_length(name: &str, length: usize) -> Result<(), Error> {
    match length as u64 {
        0 => Err(invalid(name, "is empty")),
        1..=limit::LIST_ELEMENTS => Ok(()),
        count => Err(Error::limit(&format!("the length of {name}"), count, limit::LIST_ELEMENTS)),
    }
}

impl Check for StreamId {
    fn check(&self, name: &str) -> Result<(), Error> {
        if self.0 == 0 { Err(invalid(name, "is 0; streams are numbered from 1")) } else { Ok(()) }
    }
}

/// Converts a duration for the protocol. It rounds up, so that a short one does not become 0.
pub(super) fn milliseconds(name: &str, duration: Duration) -> Result<u64, Error> {
    let fraction = duration.subsec_nanos().div_ceil(1_000_000);
    let total = duration.as_secs().saturating_mul(1000).saturating_add(fraction.into());
    u64::decode(name, FieldValue::Number(total))
}

fn invalid(name: &str, problem: &str) -> Error {
    Error::invalid(format!("{name} {problem}"))
}

/// The encoded arguments of a call.
pub(super) struct Arguments<'a>(Vec<(&'static str, Option<FieldValue<'a>>)>);

impl<'a> Arguments<'a> {
    /// Rejects unknown and repeated names, because ignoring one could widen the call.
    pub(super) fn parse(mut record: &'a [u8], names: &[&'static str]) -> Result<Self, Error> {
        let mut values: Vec<_> = names.iter().map(|name| (*name, None)).collect();
        while !record.is_empty() {
            let (name, value) = take_field(&mut record)?;
            match values.iter_mut().find(|(known, _)| known.as_bytes() == name) {
                Some((name, Some(_))) => return Err(invalid(name, "is given twice")),
                Some((_, slot)) => *slot = Some(value),
                None => {
                    let (name, names) = (String::from_utf8_lossy(name), names.join(", "));
                    let detail = format!("{name:?} is not an argument; this call takes {names}");
                    return Err(Error::invalid(detail));
                }
            }
        }
        Ok(Arguments(values))
    }

    fn find(&self, name: &str) -> Option<FieldValue<'a>> {
        self.0.iter().find(|(known, _)| *known == name)?.1
    }

    pub(super) fn optional<T: Decode>(&self, name: &str) -> Result<Option<T>, Error> {
        self.find(name).map(|value| T::decode(name, value)).transpose()
    }

    /// A required number that may use all 64 bits.
    pub(super) fn id(&self, name: &str) -> Result<u64, Error> {
        match self.find(name) {
            Some(FieldValue::Number(id)) => Ok(id),
            _ => self.required(name),
        }
    }

    /// A required stream: its id, which `decode` reads, or its name.
    pub(super) fn stream(
        &self,
        key: &str,
        decode: fn(&Self, &str) -> Result<u64, Error>,
    ) -> Result<(Option<StreamId>, Option<String>), Error> {
        let name = self.optional("stream_name")?;
        let has_id = name.is_none() || self.find(key).is_some();
        Ok((has_id.then(|| decode(self, key)).transpose()?.map(StreamId), name))
    }

    pub(super) fn required<T: Decode>(&self, name: &str) -> Result<T, Error> {
        self.optional(name)?.ok_or_else(|| invalid(name, "is missing"))
    }
}

/// The type of an argument.
pub(super) trait Decode: Sized {
    fn decode(name: &str, value: FieldValue<'_>) -> Result<Self, Error>;
}

impl Decode for u64 {
    fn decode(name: &str, value: FieldValue<'_>) -> Result<u64, Error> {
        match value {
            FieldValue::Number(number) if i64::try_from(number).is_ok() => Ok(number),
            // SDKs pass negative numbers in two's complement.
            FieldValue::Number(_) => Err(invalid(name, "must be from 0 to 2^63 - 1")),
            FieldValue::Bytes(_) => Err(invalid(name, "must be a number")),
        }
    }
}

impl Decode for bool {
    fn decode(name: &str, value: FieldValue<'_>) -> Result<bool, Error> {
        match value {
            FieldValue::Number(number @ 0..=1) => Ok(number == 1),
            _ => Err(invalid(name, "must be 0 or 1")),
        }
    }
}

impl Decode for StreamId {
    fn decode(name: &str, value: FieldValue<'_>) -> Result<StreamId, Error> {
        u64::decode(name, value).map(StreamId)
    }
}

impl Decode for Duration {
    fn decode(name: &str, value: FieldValue<'_>) -> Result<Duration, Error> {
        u64::decode(name, value).map(Duration::from_millis)
    }
}

impl Decode for String {
    fn decode(name: &str, value: FieldValue<'_>) -> Result<String, Error> {
        let FieldValue::Bytes(bytes) = value else { return Err(invalid(name, "must be a string")) };
        String::from_utf8(bytes.to_vec())
            .map_err(|_| Error::new(ErrorCode::InvalidUtf8, format!("{name} is not valid UTF-8")))
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn decode(name: &str, value: FieldValue<'_>) -> Result<Vec<T>, Error> {
        let FieldValue::Bytes(mut rest) = value else {
            return Err(invalid(name, "must be a list"));
        };
        let mut list = Vec::new();
        while !rest.is_empty() {
            list.push(T::decode(name, take_field(&mut rest)?.1)?);
        }
        Ok(list)
    }
}

/// The type of a result's field.
pub(super) trait Encode {
    fn put(&self, name: &str, record: &mut Vec<u8>) -> Result<(), Error>;
}

/// The type of a result.
pub(super) trait ToRecord {
    fn to_record(&self) -> Result<Vec<u8>, Error>;
}

/// Encodes fields. Dynamic dispatch keeps the WebAssembly module small.
pub(super) fn record_of(fields: &[(&str, &dyn Encode)]) -> Result<Vec<u8>, Error> {
    let mut record = Vec::new();
    fields.iter().try_for_each(|(name, value)| value.put(name, &mut record))?;
    Ok(record)
}

impl<T: Encode> ToRecord for Vec<T> {
    fn to_record(&self) -> Result<Vec<u8>, Error> {
        let mut record = Vec::new();
        self.iter().try_for_each(|element| element.put("", &mut record))?;
        Ok(record)
    }
}

impl<T: ToRecord> Encode for T {
    fn put(&self, name: &str, record: &mut Vec<u8>) -> Result<(), Error> {
        put_field(record, name, FieldValue::Bytes(&self.to_record()?))
    }
}

macro_rules! encode {
    ($($kind:ty: $this:ident => $value:expr;)*) => {$(
        impl Encode for $kind {
            fn put(&self, name: &str, record: &mut Vec<u8>) -> Result<(), Error> {
                let $this = self;
                put_field(record, name, $value)
            }
        }
    )*};
}

encode! {
    bool: flag => FieldValue::Number(u64::from(*flag));
    u64: number => FieldValue::Number(*number);
    StreamId: stream => FieldValue::Number(stream.0);
    String: text => FieldValue::Bytes(text.as_bytes());
    [u8; 32]: hash => FieldValue::Bytes(hash);
    Vec<u8>: bytes => FieldValue::Bytes(bytes);
}
