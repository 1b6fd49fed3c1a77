//! Isolates tests that observe or change process-wide state, such as thread counts or limits.

use std::process::Command;

/// Runs the body of the calling `#[test]` in a process that runs no other test.
pub fn in_own_process(body: impl FnOnce()) {
    let thread = std::thread::current();
    let test = thread.name().expect("the test harness names each test's thread");
    let names = std::env::args().skip(1).filter(|argument| !argument.starts_with('-'));
    if names.eq([test]) && std::env::args().any(|argument| argument == "--exact") {
        return body();
    }
    let mut child = Command::new(std::env::current_exe().expect("the test program has a path"));
    child.args(["--exact", test, "--include-ignored", "--nocapture"]);
    let output = child.output().expect("the test program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains(" 1 passed"), "{}\n{text}", output.status);
}
