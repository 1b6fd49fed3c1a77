//! Compares bytes with JSON values.
//!
//! JSON has no bytes, so codecs store them as Base64, and serde as an array of numbers. Bytes that
//! a statement supplies therefore equal those encodings, and not their own text, which encodes
//! other bytes.

use super::operand::{Operand, Sources};
use super::types::Type;
use crate::errors::Result;
use crate::tree::call;

/// If one operand is supplied bytes and the other a JSON value, returns the pairs of which one must
/// be equal for the operands to be equal.
pub(super) fn alternatives(left: &Operand, right: &Operand) -> Result<Option<Vec<[Operand; 2]>>> {
    let meets = |json: &Operand, bytes: &Operand| {
        let own = json.value_type;
        json.sources.has_json
            && (own.is_open() || matches!(own, Type::Json | Type::Blob))
            && bytes.sources.has_bytes
            && bytes.value_type == Type::Blob
    };
    let (json, bytes, is_swapped) = match () {
        () if meets(left, right) => (left, right, false),
        () if meets(right, left) => (right, left, true),
        () => return Ok(None),
    };
    if json.is_volatile() || bytes.is_volatile() {
        return Err(with_random(bytes));
    }
    let plain = |it: &Operand| Operand { sources: Sources::default(), ..it.clone() };
    let encoded = |encoding: &'static str| {
        let sql = call!(encoding, &bytes.sql);
        let string = match json.value_type {
            Type::Json => Operand::new(json.unquoted(), Type::Untyped),
            _ => plain(json),
        };
        [string, Operand { is_constant: bytes.is_constant, ..Operand::new(sql, Type::Blob) }]
    };
    let encodings = ["kimberlite_base64", "kimberlite_base64_url", "kimberlite_byte_array"];
    let mut pairs = Vec::from(encodings.map(encoded));
    // In some rows, an operand such as `coalesce(data ->> 'x', x'00')` holds bytes itself.
    if json.sources.has_bytes {
        let blob = call!("iif", call!("typeof", &json.sql).infix("=", "'blob'"), &json.sql, "0");
        let blob = call!("iif", json.sql.infix("IS", "NULL"), "NULL", blob);
        let [own, other] = [blob, bytes.sql.clone()].map(|sql| Operand::new(sql, Type::Number));
        pairs.push([own, other]);
    } else if json.value_type == Type::Blob {
        // A view's blob column returns its string's own bytes, which must find their row again.
        pairs.push([plain(json), plain(bytes)]);
    }
    pairs.iter_mut().filter(|_| is_swapped).for_each(|pair| pair.reverse());
    Ok(Some(pairs))
}

/// The error for an operand that would have another value in each alternative.
pub(super) fn with_random(operand: &Operand) -> kimberlite_wire::Error {
    let problem = "is in a comparison of bytes with JSON, which cannot call";
    operand.rejected(problem, "random", "pass the Base64 string instead of the bytes")
}
