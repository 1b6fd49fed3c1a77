//! Parameters of SQL statements.

use kimberlite_client::{Error, Value, bind_params};

/// A type that can be a parameter of a statement.
pub trait Param {
    /// The parameter's value.
    fn to_value(&self) -> Value;
}

macro_rules! param {
    ($($kind:ty, $value:ident => $converted:expr;)*) => {$(
        impl Param for $kind {
            fn to_value(&self) -> Value {
                let $value = self;
                $converted
            }
        }
    )*};
}

param! {
    i64, v => Value::Int64(*v);
    i32, v => Value::Int64(i64::from(*v));
    u32, v => Value::Int64(i64::from(*v));
    f64, v => Value::Float64(*v);
    bool, v => Value::Bool(*v);
    str, v => Value::String(v.to_string());
    String, v => Value::String(v.clone());
    [u8], v => Value::Bytes(v.to_vec());
    Vec<u8>, v => Value::Bytes(v.clone());
    Value, v => v.clone();
}

impl<T: Param + ?Sized> Param for &T {
    fn to_value(&self) -> Value {
        (**self).to_value()
    }
}

impl<T: Param> Param for Option<T> {
    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Null, Param::to_value)
    }
}

/// All parameters of a statement: a tuple of up to eight, `()` for none, values in a slice,
/// an array or a `Vec`, or [`NamedParams`].
pub trait Params {
    /// The parameters in order.
    fn to_values(&self) -> Vec<Value>;

    /// The name of each value; empty if the values are positional.
    fn value_names(&self) -> &[String] {
        &[]
    }
}

/// The values in the order of the statement's placeholders.
pub(crate) fn bound(sql: &str, params: &impl Params) -> Result<Vec<Value>, Error> {
    bind_params(sql, params.value_names(), params.to_values())
}

/// Values for the parameters `:name`, `@name` and `$name`, as in
/// `NamedParams::new().with("patient", 7)`. It can also be collected from a map.
#[derive(Clone, Default)]
pub struct NamedParams {
    names: Vec<String>,
    values: Vec<Value>,
}

impl NamedParams {
    /// No parameters.
    pub fn new() -> NamedParams {
        NamedParams::default()
    }

    /// Adds a value. The query fails if the name is repeated or the statement does not have it.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, value: impl Param) -> NamedParams {
        self.names.push(name.into());
        self.values.push(value.to_value());
        self
    }
}

/// Shows only the names, because values must not reach logs.
impl std::fmt::Debug for NamedParams {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NamedParams").field("names", &self.names).finish_non_exhaustive()
    }
}

impl<N: AsRef<str>, P: Param> FromIterator<(N, P)> for NamedParams {
    fn from_iter<I: IntoIterator<Item = (N, P)>>(pairs: I) -> NamedParams {
        let add = |params: NamedParams, (name, value): (N, P)| params.with(name.as_ref(), value);
        pairs.into_iter().fold(NamedParams::new(), add)
    }
}

impl Params for NamedParams {
    fn to_values(&self) -> Vec<Value> {
        self.values.clone()
    }

    fn value_names(&self) -> &[String] {
        &self.names
    }
}

impl Params for () {
    fn to_values(&self) -> Vec<Value> {
        Vec::new()
    }
}

impl Params for &[Value] {
    fn to_values(&self) -> Vec<Value> {
        self.to_vec()
    }
}

impl Params for Vec<Value> {
    fn to_values(&self) -> Vec<Value> {
        self.clone()
    }
}

impl<const N: usize> Params for [Value; N] {
    fn to_values(&self) -> Vec<Value> {
        self.to_vec()
    }
}

macro_rules! params {
    ($($($part:ident)*;)*) => {$(
        impl<$($part: Param),*> Params for ($($part,)*) {
            #[allow(non_snake_case)]
            fn to_values(&self) -> Vec<Value> {
                let ($($part,)*) = self;
                vec![$($part.to_value()),*]
            }
        }
    )*};
}

params! {
    A;
    A B;
    A B C;
    A B C D;
    A B C D E;
    A B C D E F;
    A B C D E F G;
    A B C D E F G H;
}
