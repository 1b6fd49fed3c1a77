//! The leak test finds deliberate leaks, of memory per call and of files and threads per connect,
//! and passes a program without leaks.

use std::process::Command;

fn leaks(leak: &str) -> (bool, String) {
    let program = env!("CARGO_BIN_EXE_kimberlite-reliability");
    let folder =
        std::env::temp_dir().join(format!("kimberlite-leaks-{}-{leak}", std::process::id()));
    let option = if leak.is_empty() { String::new() } else { format!("--leak {leak}") };
    let output = Command::new(program)
        .args(["leaks", "--calls", "2000", "--connects", "40", "--more-kib", "4096"])
        .arg("--folder")
        .arg(&folder)
        .arg("--client")
        .arg(format!("leaky={program} caller {option}"))
        .output()
        .expect("the program runs");
    let _ = std::fs::remove_dir_all(&folder);
    let output_text =
        String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    (output.status.success(), output_text.into_owned())
}

#[test] // slow
fn a_program_without_leaks_passes() {
    let (passed, output) = leaks("");
    assert!(passed, "{output}");
}

#[track_caller]
fn assert_found(leak: &str, phase: &str, words: &str) {
    let (passed, output) = leaks(leak);
    assert!(!passed && output.contains(phase) && output.contains(words), "{output}");
}

#[test] // slow
fn a_memory_leak_is_found() {
    assert_found("memory", "calls, client", "memory grows");
}

#[test] // slow
fn a_file_leak_is_found() {
    assert_found("file", "connects, client", "files");
}

#[test] // slow
fn a_thread_leak_is_found() {
    assert_found("thread", "connects, client", "threads");
}
