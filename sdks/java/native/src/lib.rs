//! The native methods of `com.kimberlite.Native`: each calls one export of the C ABI with packed
//! arguments, and returns its result as numbers and arrays. Everything else is done in Java.
//!
//! Three rules hold everywhere:
//!
//! - A function that submits returns the operation's id, one that acts immediately returns 0. If it
//!   fails, it returns the negated address of the error's detail, which `Native.detail` reads and
//!   frees.
//! - No function holds a pointer into the virtual machine's memory while it calls one of its
//!   functions, so that the garbage collector never waits for this library.
//! - Panics end at `guard`.
// The names are those that the Java virtual machine looks for.
#![allow(non_snake_case)]
// They are documented where Java sees them, in Native.java.
#![allow(missing_docs)]
// A native method takes what it needs one by one.
#![allow(clippy::too_many_arguments)]

mod admin;
mod calls;
mod conversions;
mod detail;
mod engine;
mod environment;
mod event_data;
mod events;
mod following;
mod log;
mod optional_text;
mod options;
mod queue;
mod results;
mod workers;
