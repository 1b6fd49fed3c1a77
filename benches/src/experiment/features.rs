//! Runs benches/features, which calls the product from Python and prints its own tables.

use std::process::{Command, Stdio};

use crate::Failure;
use crate::context::BenchContext;
use crate::report::Report;

pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let arguments = &context.arguments;
    let program = arguments.features.as_ref().ok_or("--features is required")?;
    let mut words = program.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).arg(&arguments.built);
    command.arg("--folder").arg(&arguments.folder);
    command.arg(format!("--rounds={}", arguments.rounds));
    command.args(arguments.quick.then_some("--quick"));
    command.args(arguments.check.then_some("--check"));
    command.stderr(Stdio::inherit());
    let output = command.output().map_err(|error| format!("{program}: {error}"))?;

    let mut report = Report::default();
    report.text(&String::from_utf8_lossy(&output.stdout));
    if !output.status.success() {
        report.part("a measurement or its check", Err(output.status.to_string().into()));
    }
    Ok(report)
}
