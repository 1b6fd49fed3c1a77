//! The entry point of `cargo xtask`: builds the program that implements a subcommand, and runs it.

use std::ffi::OsString;
use std::io::{Error, Result};
use std::path::Path;
use std::process::{Command, ExitCode};

use xtask_launcher::{build, built, deadline, root, target};

fn main() -> ExitCode {
    let mut arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    // Only the program that implements a subcommand knows its options.
    if arguments.len() > 1 && arguments[0] == "help" {
        arguments.remove(0);
        arguments.push("--help".into());
    }
    launch(&root(), &arguments).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::FAILURE
    })
}

fn launch(root: &Path, arguments: &[OsString]) -> Result<ExitCode> {
    if arguments == ["quickstart"] {
        show_first_database(root)?;
    }
    let (program, arguments) = match arguments.first().and_then(|word| word.to_str()) {
        Some("server") => ("kimberlite-server", &arguments[1..]),
        Some("codegen") => ("xtask-codegen", &arguments[1..]),
        Some("package" | "platforms" | "release" | "version") => ("xtask-packaging", arguments),
        _ => ("xtask", arguments),
    };
    run(build(root).args(["--bin", program]))?;
    let mut command = Command::new(built(root).join(program));
    // Cargo adds the development build, whose library would override the one in a package.
    if let Some(path) = std::env::var_os("LD_LIBRARY_PATH") {
        let others = std::env::split_paths(&path).filter(|path| !path.starts_with(built(root)));
        command.env("LD_LIBRARY_PATH", std::env::join_paths(others).map_err(Error::other)?);
    }
    // Tools run in many directories, so a relative path would name a different one for each.
    if std::env::var_os("CARGO_TARGET_DIR").is_some() {
        command.env("CARGO_TARGET_DIR", target(root));
    }
    replace_process(command.args(arguments))
}

/// Runs before xtask itself is compiled, so that a new user waits only for the database.
fn show_first_database(root: &Path) -> Result<()> {
    println!("== compiling the database and examples/rust/quickstart.rs");
    run(build(root).args(["--bin", "quickstart"]))?;
    let data = target(root).join("first-database");
    if data.exists() {
        std::fs::remove_dir_all(&data)?;
    }
    println!("\n== a first database in {}", data.display());
    let program = built(root).join("quickstart");
    run(Command::new(program).arg(format!("embedded:{}", data.display())))?;
    println!("\nThe database works. Next: the same program in each installed language.\n");
    Ok(())
}

fn run(command: &mut Command) -> Result<()> {
    let status = deadline::wait(&mut command.spawn()?, deadline::DEFAULT_LIMIT, || ())?;
    if status.success() {
        return Ok(());
    }
    Err(Error::other(format!("{} failed with {status}", command.get_program().display())))
}

#[cfg(unix)]
fn replace_process(command: &mut Command) -> Result<ExitCode> {
    Err(std::os::unix::process::CommandExt::exec(command))
}

#[cfg(not(unix))]
fn replace_process(command: &mut Command) -> Result<ExitCode> {
    Ok(if command.status()?.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
