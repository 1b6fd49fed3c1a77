//! Keeps the `ffi` target complete as the C API grows.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::{files, in_repository};

/// The `kmb_` functions that a C or Rust file declares or calls outside its comments.
fn functions(path: PathBuf) -> BTreeSet<String> {
    let source = std::fs::read_to_string(path).unwrap();
    let is_comment = |line: &str| ["//", "/*", "* "].iter().any(|start| line.starts_with(start));
    let code = source.lines().map(str::trim_start).filter(|line| !is_comment(line));
    code.flat_map(|line| line.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_'))
        .filter_map(|word| word.strip_suffix('(').filter(|name| name.starts_with("kmb_")))
        .map(String::from)
        .collect()
}

/// The comparison goes both ways, so that it also fails if the header is parsed incorrectly.
#[test]
fn every_c_function_is_fuzzed() {
    let declared = functions(in_repository("crates/kimberlite-ffi/kimberlite-ffi.h"));
    let called: BTreeSet<String> = files("fuzz/src/ffi").into_iter().flat_map(functions).collect();
    assert!(declared.contains("kmb_connect"));
    let different: Vec<_> = declared.symmetric_difference(&called).collect();
    assert!(different.is_empty(), "in only one of the header and fuzz/src/ffi: {different:?}");
}
