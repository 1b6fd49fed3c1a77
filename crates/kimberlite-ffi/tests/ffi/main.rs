//! Tests the C ABI from Rust, and runs its C tests.

mod abi;
mod threads;

/// The header compiles, the library exports what it declares, and the C tests pass, against
/// databases in this process. `cargo xtask test --all` also runs them under Valgrind, with
/// AddressSanitizer and against a server.
#[test]
#[cfg(target_os = "linux")]
fn c_tests_pass() {
    let script = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/c/run.sh");
    // Cargo has built the library next to this test program, so the script builds nothing.
    let library = std::env::current_exe().unwrap().with_file_name("libkimberlite_ffi.so");
    let status = std::process::Command::new(script)
        .args(["dev", "header", "symbols", "plain"])
        .env("KIMBERLITE_LIBRARY", library)
        .env("KIMBERLITE_SERVER", "none")
        .status()
        .unwrap();
    assert!(status.success());
}
