//! What an event says about itself beside its data: the values, and how blocks store them.

mod erased;
pub(crate) mod event;
pub(crate) mod origin;
mod section;
mod value;

pub use erased::{ERASED_FIELD, ERASED_TYPE, ErasedEvents, SALT_FIELD};
pub use section::{AttributeSection, AttributeValues, SectionError};
pub(crate) use section::{
    MAX_SECTION_BYTES_OF_ONE, REPEATABLE_VALUES, put_value, stored_bytes, take_code, write_column,
};
pub use value::check_name;
pub(crate) use value::check_value;
