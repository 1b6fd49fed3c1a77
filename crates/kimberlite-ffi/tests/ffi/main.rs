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
    let status = std::process::Command::new(script)
        .args(["dev", "header", "symbols", "plain"])
        .env("KIMBERLITE_SERVER", "none")
        .status()
        .unwrap();
    assert!(status.success());
}
