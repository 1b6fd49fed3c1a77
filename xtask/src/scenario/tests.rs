//! Tests of the interpreter, with shell scripts as faulty drivers.

use std::time::Duration;

use serde_json::{Value as Json, json};

use super::check::Names;
use super::driver::Driver;
use super::file::{Backend, parse};
use super::interpreter::{self, Counts, Servers};
use super::language::Role;
use super::values::Scope;
use super::{Case, request};
use crate::process::{DEFAULT_LIMIT, command};

const READ: &str = "{read: {stream: 1, expected_events: [a], expected_resume_offset: 1}}";
const PAGE: &str = concat!(
    r#"{"result":[[[[{"hex":"61"},null,null,null,null,null],"#,
    "0,5,null,null,null,null,null]],1,1]}"
);

/// Returns a driver that runs `reaction` for every `read`, and returns nothing for other calls.
fn driver(reaction: &str, limit: Duration) -> Driver {
    let script = format!(
        r#"while read -r line; do case $line in
        *'"op":"read"'*) {reaction};; *) echo '{{"result":[]}}';; esac; done"#
    );
    Driver::new(command("sh", ["-c", &script]), false, limit)
}

fn responding(line: &str) -> Driver {
    driver(&format!("echo '{line}'"), DEFAULT_LIMIT)
}

fn run(steps: &str, driver: &mut Driver) -> Result<(), String> {
    let scenarios = parse(&format!("scenarios:\n  - name: s\n    steps: [{steps}]\n"))?;
    let case = Case { scenario: &scenarios[0], backend: Backend::Embedded, index: 0, mutant: None };
    interpreter::run(&case, &Names::default(), &Servers::default(), driver, &mut Counts::default())
}

/// A driver that alters, drops or invents a field fails the step, although the correct one passes.
#[test]
fn wrong_responses_fail() {
    assert_eq!(run(READ, &mut responding(PAGE)), Ok(()));
    for (right, wrong, wanted) in [
        ("61", "62", "expected_events is"),
        ("1,1]", "2,1]", "expected_resume_offset is 1, but the result is 2"),
        ("1,1]", "1.0,1]", "expected_resume_offset"),
        ("1,1]", "1]", "for the fields"),
        ("1,1]", "1,1,1]", "for the fields"),
        ("0,5,", "0,", "for the fields"),
        ("0,5,", "0,5,6,", "for the fields"),
        ("\"61\"", "\"61\",\"times\":2", "is not a value"),
        ("1]}", "1],\"more\":[]}", "invalid response"),
        ("result", "results", "invalid response"),
        (PAGE, r#"{"error":["CLOSED","closed",false,0,0]}"#, "failed with \"CLOSED\""),
    ] {
        let error = run(READ, &mut responding(&PAGE.replace(right, wrong))).unwrap_err();
        assert!(error.starts_with("step 1 read: ") && error.contains(wanted), "{wrong}: {error}");
    }
    let error = run("{read: {stream: 1, expected_error: CLOSED}}", &mut responding(PAGE));
    assert!(error.unwrap_err().contains("succeeded"));
}

/// A crash fails its scenario, and the next scenario gets a new driver.
#[test]
fn a_crash_fails_one_scenario() {
    for (reaction, wanted) in [("exit 3", "exit status: 3"), ("exit 0", "without a response")] {
        let mut driver = driver(reaction, DEFAULT_LIMIT);
        assert!(run(READ, &mut driver).unwrap_err().contains(wanted));
        assert_eq!(run("{close: {}}", &mut driver), Ok(()));
        assert_eq!((driver.breakdowns, driver.finish()), (1, Ok(())));
    }
}

/// A driver that hangs is killed.
#[test]
fn a_hang_fails() {
    let mut driver = driver("read -r never", Duration::from_millis(100));
    assert!(run(READ, &mut driver).unwrap_err().contains("did not respond"));
    assert!(!driver.is_running());
}

/// Mistakes in a step are named with their key, before the driver sees them.
#[test]
fn names_invalid_arguments() {
    for (steps, wanted) in [
        ("{append: {stream: 1, events: x}}", "append: events: it must be a list"),
        ("{append: {stream: 1, events: [{hex: \"0\"}]}}", "hexadecimal"),
        ("{append: {stream: 1, events: [{hex: \"00\", time: 2}]}}", "\"time\""),
        ("{append: {stream: 1, events: [{repeat: x, times: 2, of: 3}]}}", "\"of\""),
        ("{append: {stream: 1, events: [{copies: 2, of: x, times: 3}]}}", "\"times\""),
        ("{append: {stream: 1, events: [a], condition_subjects: [p]}}", "condition_offsets"),
        ("{transact: {streams: [1], counts: [2], events: [a]}}", "sum of counts"),
        ("{read: {stream: 1, max_events: many}}", "max_events"),
        ("{read: {stream: s}}", "the stream \"s\""),
        ("{read: {stream: 1, client: c}}", "the client \"c\""),
        (
            "{aggregate: {stream: 1, during_decide: [{verify: {stream: 1, expected_count: 0}}]}}",
            "a nested step cannot",
        ),
        ("{next: {}}", "the subscription \"sub\""),
        ("{connect: {client: c, tenant: 100}}", "0 to 99"),
    ] {
        let error = run(steps, &mut responding(PAGE)).unwrap_err();
        assert!(error.contains(wanted), "{steps}: {error}");
    }
}

/// Copies stay one record, except where attributes or a transaction's counts divide them.
#[test]
fn splits_copies() {
    let text = "scenarios: [{name: s, steps: [{transact: \
        {streams: [1, 2], counts: [3, 2], events: [{copies: 5, of: a}], types: [t]}}]}]";
    let step = &parse(text).unwrap()[0].steps[0];
    let (names, saved, streams) = Default::default();
    let scope = Scope { names: &names, index: 0, tokens: None, saved, streams };
    let mut args = json!({});
    for (key, value) in &step.keys {
        let Some(Role::Argument(kind)) = step.shape.role(key) else { panic!("{key}") };
        args[key] = scope.value(kind, value).unwrap();
    }
    request::normalize("transact", &mut args).unwrap();
    let data: Json = json!({"hex": "61", "times": 1});
    let (typed, pair) =
        (json!({"data": data, "copies": 1, "type": "t"}), json!({"data": data, "copies": 2}));
    let appends = json!([{"stream": 1, "events": [typed, pair]}, {"stream": 2, "events": [pair]}]);
    assert_eq!(args["appends"], appends);
}
