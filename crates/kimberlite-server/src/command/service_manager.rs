//! Receives controls from the Windows service manager, and reports the server's state to it.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use windows_service::service::{
    ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState, ServiceStatus, ServiceType,
};
use windows_service::service_control_handler::{
    ServiceControlHandlerResult, ServiceStatusHandle, register,
};

use super::process_signal::ProcessSignal;

/// Windows ignores this name for a service with a process of its own, so the service may have any.
pub(super) const NAME: &str = "kimberlite";

/// How often a start or a stop that goes on is reported, and how long the service manager waits for
/// the next report. Recovering a large log has no bound.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

static STOP: Notify = Notify::const_new();
static RELOAD: Notify = Notify::const_new();

/// What the service manager was last told; `None` unless this process is a service.
static REPORTED: Mutex<Option<(ServiceStatusHandle, ServiceStatus)>> = Mutex::new(None);

/// Registers for controls, and reports that the service is starting.
pub(super) fn connect() -> windows_service::Result<()> {
    let handle = register(NAME, on_control)?;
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
    Ok(())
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

/// Reports the final state. Windows may terminate the process at any time afterwards.
pub(super) fn report_stopped(exit_code: ServiceExitCode) {
    report(|status| {
        enter(status, ServiceState::Stopped);
        status.exit_code = exit_code;
    });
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
pub(super) fn cause(error: &windows_service::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}
