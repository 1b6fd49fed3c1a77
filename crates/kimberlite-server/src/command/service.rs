//! The entry point of the server as a Windows service.

use std::fs::File;

use clap::Parser;
use kimberlite_wire::{Error, ErrorCode};
use windows_service::service::ServiceExitCode;
use windows_service::service_dispatcher;

use super::args::{Args, CommandLine};
use super::logging;
use super::service_manager::{self, NAME, cause};

/// Hands this thread to the service manager until the service has stopped.
pub(super) fn run(args: &Args) -> Result<(), Error> {
    log_file(args)?;
    service_dispatcher::start(NAME, service_main).map_err(|error| {
        Error::invalid(format!(
            "--service: cannot reach the service manager: {}. Register the server with `sc.exe \
             create` and start it with `sc.exe start`, or omit the flag",
            cause(&error)
        ))
    })
}

/// The log's file. INVALID_ARGUMENT if a path would depend on the working directory, which for a
/// service is the folder of Windows itself.
fn log_file(args: &Args) -> Result<&std::path::Path, Error> {
    let paths = [
        ("--config", &args.config),
        ("--log-file", &args.log_file),
        ("--data-dir", &args.data_dir),
        ("--port-file", &args.port_file),
    ];
    for (flag, path) in paths {
        if let Some(path) = path.as_ref().filter(|path| !path.is_absolute()) {
            let path = path.display();
            return Err(Error::invalid(format!("{flag} {path}: a service needs an absolute path")));
        }
    }
    args.log_file.as_deref().ok_or_else(|| Error::invalid("--service needs --log-file"))
}

/// The service manager calls this on a thread of its own, with the words after `sc.exe start`. The
/// flags are those of the process.
extern "system" fn service_main(_count: u32, _words: *mut *mut u16) {
    if service_manager::connect().is_err() {
        std::process::exit(1);
    }
    let args = CommandLine::parse().args;
    let exit_code = match open_log(&args) {
        // There is no place for a message, but Windows shows the text of its own error.
        Err(code) => ServiceExitCode::Win32(code),
        Ok(file) => serve(&args, file),
    };
    service_manager::report_stopped(exit_code);
}

/// Fails with the number of an error of Windows.
fn open_log(args: &Args) -> Result<File, u32> {
    const ERROR_BAD_PATHNAME: u32 = 161;
    let path = log_file(args).map_err(|_| ERROR_BAD_PATHNAME)?;
    let opened = File::options().append(true).create(true).open(path);
    opened.map_err(|e| e.raw_os_error().map_or(ERROR_BAD_PATHNAME, i32::cast_unsigned))
}

fn serve(args: &Args, log: File) -> ServiceExitCode {
    let serve = || {
        logging::redirect(log)?;
        // Whatever path is still relative must not lead into the folder of Windows.
        if let Some(folder) = args.config.as_ref().and_then(|file| file.parent()) {
            std::env::set_current_dir(folder)
                .map_err(|e| Error::invalid(format!("--config: {}: {e}", folder.display())))?;
        }
        super::run::run(args)
    };
    let result = std::panic::catch_unwind(serve)
        .unwrap_or_else(|_| Err(Error::new(ErrorCode::Internal, "the server panicked")));
    let exit_code = match result {
        Ok(()) => ServiceExitCode::NO_ERROR,
        Err(_) => ServiceExitCode::ServiceSpecific(1),
    };
    super::finish(result);
    exit_code
}
