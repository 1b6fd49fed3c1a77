//! Parameters of statements, by the types that they have in JavaScript.

use kimberlite_ffi::{
    KMB_PARAM_BOOL, KMB_PARAM_BYTES, KMB_PARAM_FLOAT64, KMB_PARAM_INT64, KMB_PARAM_NAME,
    KMB_PARAM_NULL, KMB_PARAM_TEXT, KmbBytes, KmbParamValue, KmbQueryParam,
};
use napi::bindgen_prelude::{FromNapiValue, TypeName, Uint8Array, ValidateNapiValue};
use napi::{Result, ValueType, check_status, sys};

/// One parameter.
pub enum Param {
    Null,
    Bool(bool),
    Integer(i64),
    Real(f64),
    Text(String),
    Bytes(Uint8Array),
    /// The name of the next value, which TypeScript passes as an array of one string.
    Name(String),
}

impl TypeName for Param {
    fn type_name() -> &'static str {
        "null | boolean | number | bigint | string | Uint8Array | [string]"
    }

    fn value_type() -> ValueType {
        ValueType::Unknown
    }
}

impl ValidateNapiValue for Param {}

impl FromNapiValue for Param {
    unsafe fn from_napi_value(env: sys::napi_env, value: sys::napi_value) -> Result<Param> {
        let mut kind = 0;
        // SAFETY: the caller passes a live environment and value; TypeScript passes only these
        // types.
        unsafe {
            check_status!(sys::napi_typeof(env, value, &mut kind))?;
            Ok(match kind {
                sys::ValueType::napi_boolean => Param::Bool(bool::from_napi_value(env, value)?),
                sys::ValueType::napi_number => number(f64::from_napi_value(env, value)?),
                sys::ValueType::napi_bigint => {
                    let (mut integer, mut exact) = (0, false);
                    check_status!(sys::napi_get_value_bigint_int64(
                        env,
                        value,
                        &mut integer,
                        &mut exact
                    ))?;
                    Param::Integer(integer)
                }
                sys::ValueType::napi_string => Param::Text(String::from_napi_value(env, value)?),
                sys::ValueType::napi_object => {
                    let mut is_array = false;
                    check_status!(sys::napi_is_array(env, value, &mut is_array))?;
                    if is_array {
                        Param::Name(Vec::<String>::from_napi_value(env, value)?.concat())
                    } else {
                        Param::Bytes(Uint8Array::from_napi_value(env, value)?)
                    }
                }
                _ => Param::Null,
            })
        }
    }
}

/// JavaScript does not distinguish 1 from 1.0: a whole number that is exact counts as an integer.
fn number(value: f64) -> Param {
    const EXACT: f64 = (1u64 << 53) as f64;
    let whole = value.fract() == 0.0 && value.abs() < EXACT;
    // -0 exists as a floating-point number only.
    if whole && !(value == 0.0 && value.is_sign_negative()) {
        Param::Integer(value as i64)
    } else {
        Param::Real(value)
    }
}

impl Param {
    /// The form that the library takes, which points into this one.
    pub fn raw(&self) -> KmbQueryParam {
        let bytes = |data: &[u8]| KmbBytes { data: data.as_ptr(), len: data.len() };
        let (kind, value) = match self {
            Param::Null => (KMB_PARAM_NULL, KmbParamValue { i64: 0 }),
            Param::Bool(value) => (KMB_PARAM_BOOL, KmbParamValue { boolean: *value }),
            Param::Integer(value) => (KMB_PARAM_INT64, KmbParamValue { i64: *value }),
            Param::Real(value) => (KMB_PARAM_FLOAT64, KmbParamValue { f64: *value }),
            Param::Text(text) => (KMB_PARAM_TEXT, KmbParamValue { bytes: bytes(text.as_bytes()) }),
            Param::Name(name) => (KMB_PARAM_NAME, KmbParamValue { bytes: bytes(name.as_bytes()) }),
            Param::Bytes(data) => (KMB_PARAM_BYTES, KmbParamValue { bytes: bytes(data) }),
        };
        KmbQueryParam { r#type: kind, value }
    }
}
