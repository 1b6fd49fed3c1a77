//! The C ABI against its header, and the C tests of it.

use std::path::{Path, PathBuf};

use kimberlite_ffi::*;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The sizes of the header's structs, by name, as tests/c/generated_layouts.h asserts them.
fn sizes_in_c() -> Vec<(String, usize)> {
    let text =
        std::fs::read_to_string(root().join("crates/kimberlite-ffi/tests/c/generated_layouts.h"));
    let size = |line: &str| {
        let (name, rest) = line.strip_prefix("_Static_assert(sizeof(")?.split_once(") == ")?;
        Some((name.to_string(), rest.split(',').next()?.parse().unwrap()))
    };
    text.unwrap().lines().filter_map(size).collect()
}

macro_rules! sizes {
    ($($kind:ident),* $(,)?) => {
        vec![$((stringify!($kind).to_string(), size_of::<$kind>())),*]
    };
}

/// Every struct has the same size in Rust as in C, and none is missing from the header.
#[test]
#[cfg(target_pointer_width = "64")]
fn structs_have_their_sizes_in_c() {
    let mut ours = sizes![
        KmbAggregate,
        KmbAppendOptions,
        KmbAppended,
        KmbAttributes,
        KmbBlocks,
        KmbBytes,
        KmbCallOptions,
        KmbCells,
        KmbCommand,
        KmbCommandPart,
        KmbCompletion,
        KmbDelivery,
        KmbDetail,
        KmbEvent,
        KmbField,
        KmbFilter,
        KmbOrigins,
        KmbPage,
        KmbParamValue,
        KmbPlace,
        KmbQueryParam,
        KmbQueryResult,
        KmbReadInto,
        KmbReadOptions,
        KmbReadResult,
        KmbReaderInfo,
        KmbReaderList,
        KmbRecord,
        KmbStreamInfo,
        KmbStreamList,
        KmbStreamPart,
        KmbSubjectCondition,
        KmbSubscribeOptions,
        KmbTenantList,
        KmbTransacted,
        KmbVerification,
    ];
    let mut in_c = sizes_in_c();
    ours.sort();
    in_c.sort();
    assert_eq!(ours, in_c);
}

/// The version that the library tells is its package's.
#[test]
fn version_is_the_package_version() {
    // SAFETY: the text is static and ends with a NUL.
    let version = unsafe { std::ffi::CStr::from_ptr(kmb_version()) };
    assert_eq!(version.to_str(), Ok(env!("CARGO_PKG_VERSION")));
    assert_eq!(kmb_abi_version(), KMB_ABI_VERSION);
}
