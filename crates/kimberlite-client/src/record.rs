//! Records: how arguments and results of administrative calls pass between an SDK and the core.
//! docs/reference/calls.md describes the encoding.

use kimberlite_wire::Error;
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};
use kimberlite_wire::constant::{FIELD_BYTES, FIELD_NUMBER};

/// The value of a field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FieldValue<'a> {
    /// An integer or a boolean.
    Number(u64),
    /// Bytes, a string, a list or a nested record.
    Bytes(&'a [u8]),
}

/// Appends a field to a record.
pub fn put_field(record: &mut Vec<u8>, name: &str, value: FieldValue<'_>) -> Result<(), Error> {
    let too_long = |_| Error::limit("the length of a field name", name.len() as u64, 255);
    record.push(u8::try_from(name.len()).map_err(too_long)?);
    record.extend_from_slice(name.as_bytes());
    match value {
        FieldValue::Number(number) => {
            record.push(FIELD_NUMBER);
            number.put(record);
        }
        FieldValue::Bytes(bytes) => {
            record.push(FIELD_BYTES);
            put_bytes(record, bytes);
        }
    }
    Ok(())
}

/// Removes the first field from a record, and returns its name and value.
pub fn take_field<'a>(record: &mut &'a [u8]) -> Result<(&'a [u8], FieldValue<'a>), Error> {
    let mut reader = Reader::new(record);
    let field = read_field(&mut reader).map_err(|_| {
        Error::invalid("the record has a truncated field or one of an unknown kind")
    })?;
    *record = &record[record.len() - reader.len()..];
    Ok(field)
}

fn read_field<'a>(reader: &mut Reader<'a>) -> Result<(&'a [u8], FieldValue<'a>), DecodeError> {
    let length = u8::take(reader)?;
    let name = reader.take(length.into())?;
    match u8::take(reader)? {
        FIELD_NUMBER => Ok((name, FieldValue::Number(u64::take(reader)?))),
        FIELD_BYTES => Ok((name, FieldValue::Bytes(reader.take_bytes()?))),
        _ => Err(DecodeError::new("has an unknown kind")),
    }
}
