//! Runs the server as a service of Windows: takes the service manager's controls, and tells it the
//! server's state.

use std::fs::File;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use clap::Parser;
use kimberlite_wire::{Error, ErrorCode};
use tokio::sync::Notify;
use windows_service::service::{
    ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState, ServiceStatus, ServiceType,
};
use windows_service::service_control_handler::{
    ServiceControlHandlerResult, ServiceStatusHandle, register,
};
use windows_service::service_dispatcher;

use super::args::Args;
use super::logging;
use super::process_signal::ProcessSignal;

/// Windows ignores this name for a service with a process of its own, so the service may have any.
const NAME: &str = "kimberlite";

/// How often a start or a stop that goes on is reported, and how long the service manager waits for
/// the next report. Recovering a large log has no bound.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

static STOP: Notify = Notify::const_new();
static RELOAD: Notify = Notify::const_new();

/// What the service manager was last told; `None` unless this process is a service.
static REPORTED: Mutex<Option<(ServiceStatusHandle, ServiceStatus)>> = Mutex::new(None);

/// Hands this thread to the service manager until the service has stopped.
pub(super) fn run(args: &Args) -> Result<(), Error> {
    log_file(args)?;
    service_dispatcher::start(NAME, service_main).map_err(|error| {
        Error::invalid(format!(
            "--service: cannot reach the service manager: {}. Register the server with `sc.exe \
             create` and start it with `sc.exe start`, or leave the flag out",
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
    let Ok(handle) = register(NAME, on_control) else { std::process::exit(1) };
    let status = ServiceStatus {
        service_type: ServiceType::OWN_PROCESS,
        current_state: ServiceState::StartPending,
        controls_accepted: ServiceControlAccept::empty(),
        exit_code: ServiceExitCode::NO_ERROR,
        checkpoint: 0,
        wait_hint: PROGRESS_TIMEOUT,
        process_id: None,
    };
    *REPORTED.lock().unwrap_or_else(PoisonError::into_inner) = Some((handle, status));
    std::thread::spawn(report_progress);
    let args = Args::parse();
    let exit_code = match open_log(&args) {
        // There is no place for a message, but Windows shows the text of its own error.
        Err(code) => ServiceExitCode::Win32(code),
        Ok(file) => serve(&args, file),
    };
    report(|status| {
        enter(status, ServiceState::Stopped);
        status.exit_code = exit_code;
    });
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

/// Has no state of its own, because the library frees a handler at the first stop, and Windows may
/// still call it afterwards.
fn on_control(control: ServiceControl) -> ServiceControlHandlerResult {
    match control {
        ServiceControl::Stop | ServiceControl::Preshutdown => STOP.notify_one(),
        ServiceControl::ParamChange => RELOAD.notify_one(),
        ServiceControl::Interrogate => {}
        _ => return ServiceControlHandlerResult::NotImplemented,
    }
    ServiceControlHandlerResult::NoError
}

/// Waits for the service manager's next request; for ever if this process is not a service.
pub(super) async fn next_control() -> ProcessSignal {
    tokio::select! {
        () = STOP.notified() => ProcessSignal::End("service stop"),
        () = RELOAD.notified() => ProcessSignal::Reload,
    }
}

pub(super) fn is_service() -> bool {
    REPORTED.lock().unwrap_or_else(PoisonError::into_inner).is_some()
}

/// Reports that the server accepts connections, if it is a service.
pub(super) fn report_running() {
    report(|status| enter(status, ServiceState::Running));
}

/// Reports that the server has begun to stop, if it is a service.
pub(super) fn report_stopping() {
    report(|status| enter(status, ServiceState::StopPending));
}

fn report_progress() {
    loop {
        report(|status| status.checkpoint += u32::from(is_pending(status.current_state)));
        std::thread::sleep(PROGRESS_INTERVAL);
    }
}

fn is_pending(state: ServiceState) -> bool {
    matches!(state, ServiceState::StartPending | ServiceState::StopPending)
}

fn enter(status: &mut ServiceStatus, state: ServiceState) {
    use ServiceControlAccept as Accept;
    status.current_state = state;
    status.checkpoint = 0;
    status.wait_hint = if is_pending(state) { PROGRESS_TIMEOUT } else { Duration::ZERO };
    status.controls_accepted = match state {
        // A shutdown of the system waits longer for those that ask to hear of it beforehand.
        ServiceState::Running => Accept::STOP | Accept::PRESHUTDOWN | Accept::PARAM_CHANGE,
        _ => Accept::empty(),
    };
}

/// Changes the status, and tells the service manager if it differs.
fn report(change: impl FnOnce(&mut ServiceStatus)) {
    let mut reported = REPORTED.lock().unwrap_or_else(PoisonError::into_inner);
    let Some((handle, status)) = reported.as_mut() else { return };
    let before = status.clone();
    change(status);
    if *status != before
        && let Err(error) = handle.set_service_status(status.clone())
    {
        tracing::warn!(error = cause(&error), "cannot report to the service manager");
    }
}

/// The error of Windows, which the library's own text leaves out.
fn cause(error: &windows_service::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}
