//! Records a value in serde's data model, to compare values that need not implement `PartialEq`.
//!
//! Unlike JSON, the model distinguishes `Some(None)` from `None`, NaN from null, and `u32` from
//! `u64`.

use serde_core::ser::{self, Serialize, Serializer};

use super::path::{FieldPath, Step};

type Name = &'static str;
type Result<T = Node> = std::result::Result<T, FieldPath>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Node {
    /// A primitive's type and bits, or the name of a value without contents.
    Scalar(Name, u128),
    Text(String),
    Bytes(Vec<u8>),
    /// `Some` or a newtype, which JSON does not show.
    Wrapper(Name, Box<Node>),
    Variant(Name, Box<Node>),
    List(Vec<Node>),
    Tuple(Name, Vec<Node>),
    Struct(Name, Vec<(Name, Node)>),
    /// Sorted by key.
    Map(Vec<(Node, Node)>),
}

impl Node {
    pub(super) fn of<T: Serialize + ?Sized>(value: &T) -> Result {
        value.serialize(Recorder)
    }

    /// Records the fields of an event, without its variant.
    pub(super) fn of_event(event: &impl Serialize) -> Result {
        Ok(match Node::of(event)? {
            Node::Variant(_, fields) => *fields,
            other => other,
        })
    }

    /// Returns the path of the first difference.
    pub(super) fn difference(&self, other: &Node) -> Option<FieldPath> {
        if self == other || self.clone().sorted() == other.clone().sorted() {
            return None;
        }
        let at = |step, a: &Node, b| Some(a.difference(b)?.inside(step));
        let inner = match (self, other) {
            (Node::Wrapper(_, a), Node::Wrapper(_, b))
            | (Node::Variant(_, a), Node::Variant(_, b)) => a.difference(b),
            (Node::List(a), Node::List(b)) | (Node::Tuple(_, a), Node::Tuple(_, b)) => {
                a.iter().zip(b).enumerate().find_map(|(i, (a, b))| at(Step::Index(i), a, b))
            }
            (Node::Struct(_, a), Node::Struct(_, b)) => {
                a.iter().zip(b).find_map(|((name, a), (_, b))| at(Step::Field(name), a, b))
            }
            (Node::Map(a), Node::Map(b)) => {
                a.iter().zip(b).find_map(|((_, a), (_, b))| at(Step::Entry, a, b))
            }
            _ => None,
        };
        Some(inner.unwrap_or_default())
    }

    /// Sorts all lists, because serde presents a `HashSet` as a list in random order.
    fn sorted(mut self) -> Node {
        self.sort();
        self
    }

    fn sort(&mut self) {
        match self {
            Node::Scalar(..) | Node::Text(_) | Node::Bytes(_) => {}
            Node::Wrapper(_, inner) | Node::Variant(_, inner) => inner.sort(),
            Node::List(items) => {
                items.iter_mut().for_each(Node::sort);
                items.sort_unstable();
            }
            Node::Tuple(_, items) => items.iter_mut().for_each(Node::sort),
            Node::Struct(_, fields) => fields.iter_mut().for_each(|(_, value)| value.sort()),
            Node::Map(entries) => entries.iter_mut().for_each(|(_, value)| value.sort()),
        }
    }

    fn can_be_key(&self) -> bool {
        match self {
            Node::Wrapper(_, inner) => inner.can_be_key(),
            other => matches!(other, Node::Scalar(..) | Node::Text(_)),
        }
    }
}

struct Recorder;

macro_rules! scalars {
    ($($method:ident($($name:tt: $kind:ty),*) => $node:expr;)*) => {$(
        fn $method(self, $($name: $kind),*) -> Result {
            Ok($node)
        }
    )*};
}

macro_rules! integers {
    ($($method:ident $kind:ident)*) => {
        scalars! { $($method(value: $kind) => Node::Scalar(stringify!($kind), value as u128);)* }
    };
}

impl Serializer for Recorder {
    type Ok = Node;
    type Error = FieldPath;
    type SerializeSeq = Parts<Node>;
    type SerializeTuple = Parts<Node>;
    type SerializeTupleStruct = Parts<Node>;
    type SerializeTupleVariant = Parts<Node>;
    type SerializeMap = Parts<(Node, Node)>;
    type SerializeStruct = Parts<(Name, Node)>;
    type SerializeStructVariant = Parts<(Name, Node)>;

    integers! {
        serialize_i8 i8 serialize_i16 i16 serialize_i32 i32 serialize_i64 i64 serialize_i128 i128
        serialize_u8 u8 serialize_u16 u16 serialize_u32 u32 serialize_u64 u64 serialize_u128 u128
        serialize_bool bool serialize_char char
    }

    scalars! {
        serialize_f32(value: f32) => Node::Scalar("f32", value.to_bits().into());
        serialize_f64(value: f64) => Node::Scalar("f64", value.to_bits().into());
        serialize_str(value: &str) => Node::Text(value.to_owned());
        serialize_bytes(value: &[u8]) => Node::Bytes(value.to_owned());
        serialize_none() => Node::Scalar("None", 0);
        serialize_unit() => Node::Scalar("()", 0);
        serialize_unit_struct(name: Name) => Node::Scalar(name, 0);
        serialize_unit_variant(name: Name, index: u32, _: Name) => Node::Scalar(name, index.into());
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        self.serialize_newtype_struct("Some", value)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: Name, value: &T) -> Result {
        Ok(Node::Wrapper(name, Node::of(value)?.into()))
    }

    fn serialize_newtype_variant<T>(self, _: Name, _: u32, variant: Name, value: &T) -> Result
    where
        T: Serialize + ?Sized,
    {
        Ok(Node::Variant(variant, Node::of(value)?.into()))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<Node>> {
        Parts::new("")
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<Node>> {
        Parts::new("")
    }

    fn serialize_tuple_struct(self, name: Name, _: usize) -> Result<Parts<Node>> {
        Parts::new(name)
    }

    fn serialize_tuple_variant(self, _: Name, _: u32, name: Name, _: usize) -> Result<Parts<Node>> {
        Parts::new(name)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self::SerializeMap> {
        Parts::new("")
    }

    fn serialize_struct(self, name: Name, _: usize) -> Result<Self::SerializeStruct> {
        Parts::new(name)
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        name: Name,
        _: usize,
    ) -> Result<Self::SerializeStruct> {
        Parts::new(name)
    }
}

struct Parts<T> {
    name: Name,
    items: Vec<T>,
}

impl<T> Parts<T> {
    fn new(name: Name) -> Result<Self> {
        Ok(Parts { name, items: Vec::new() })
    }
}

macro_rules! sequences {
    ($($kind:ident::$method:ident => $end:expr;)*) => {$(
        impl ser::$kind for Parts<Node> {
            type Ok = Node;
            type Error = FieldPath;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
                let step = Step::Index(self.items.len());
                self.items.push(Node::of(value).map_err(|path| path.inside(step))?);
                Ok(())
            }

            fn end(self) -> Result {
                Ok($end(self.name, self.items))
            }
        }
    )*};
}

sequences! {
    SerializeSeq::serialize_element => |_, items| Node::List(items);
    SerializeTuple::serialize_element => Node::Tuple;
    SerializeTupleStruct::serialize_field => Node::Tuple;
    SerializeTupleVariant::serialize_field =>
        |name, items| Node::Variant(name, Node::Tuple(name, items).into());
}

macro_rules! structs {
    ($($kind:ident => $end:expr;)*) => {$(
        impl ser::$kind for Parts<(Name, Node)> {
            type Ok = Node;
            type Error = FieldPath;

            fn serialize_field<T>(&mut self, name: Name, value: &T) -> Result<()>
            where
                T: Serialize + ?Sized,
            {
                let node = Node::of(value).map_err(|path| path.inside(Step::Field(name)))?;
                self.items.push((name, node));
                Ok(())
            }

            fn skip_field(&mut self, name: Name) -> Result<()> {
                self.items.push((name, Node::Scalar("skipped", 0)));
                Ok(())
            }

            fn end(self) -> Result {
                Ok($end(self.name, self.items))
            }
        }
    )*};
}

structs! {
    SerializeStruct => Node::Struct;
    SerializeStructVariant => |name, items| Node::Variant(name, Node::Struct(name, items).into());
}

impl ser::SerializeMap for Parts<(Node, Node)> {
    type Ok = Node;
    type Error = FieldPath;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        let key = Node::of(key).ok().filter(Node::can_be_key).ok_or_else(FieldPath::default)?;
        self.items.push((key, Node::Scalar("()", 0)));
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let (_, slot) = self.items.last_mut().ok_or_else(FieldPath::default)?;
        *slot = Node::of(value).map_err(|path| path.inside(Step::Entry))?;
        Ok(())
    }

    fn end(mut self) -> Result {
        self.items.sort_unstable();
        Ok(Node::Map(self.items))
    }
}
