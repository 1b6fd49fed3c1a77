//! The operating system's requests to stop or to reload.

use kimberlite_wire::{Error, ErrorCode};
#[cfg(unix)]
use tokio::signal::unix;
#[cfg(windows)]
use tokio::signal::windows;

use super::process_signal::ProcessSignal;
#[cfg(windows)]
use super::service_manager;

fn failed(error: std::io::Error) -> Error {
    Error::new(ErrorCode::Internal, format!("cannot listen for signals: {error}"))
}

#[cfg(unix)]
pub(super) struct Signals {
    terminate: unix::Signal,
    interrupt: unix::Signal,
    hangup: unix::Signal,
}

#[cfg(unix)]
impl Signals {
    pub(super) fn new() -> Result<Signals, Error> {
        let listen = |kind| unix::signal(kind).map_err(failed);
        Ok(Signals {
            terminate: listen(unix::SignalKind::terminate())?,
            interrupt: listen(unix::SignalKind::interrupt())?,
            hangup: listen(unix::SignalKind::hangup())?,
        })
    }

    pub(super) async fn next(&mut self) -> ProcessSignal {
        tokio::select! {
            _ = self.terminate.recv() => ProcessSignal::End("SIGTERM"),
            _ = self.interrupt.recv() => ProcessSignal::End("SIGINT"),
            _ = self.hangup.recv() => ProcessSignal::Reload,
        }
    }
}

/// The events of a console, and the controls of a service. Logging off is not among them: only
/// services learn of it, and they go on.
#[cfg(windows)]
pub(super) struct Signals {
    interrupt: windows::CtrlC,
    ctrl_break: windows::CtrlBreak,
    close: windows::CtrlClose,
    shutdown: windows::CtrlShutdown,
}

#[cfg(windows)]
impl Signals {
    pub(super) fn new() -> Result<Signals, Error> {
        Ok(Signals {
            interrupt: windows::ctrl_c().map_err(failed)?,
            ctrl_break: windows::ctrl_break().map_err(failed)?,
            close: windows::ctrl_close().map_err(failed)?,
            shutdown: windows::ctrl_shutdown().map_err(failed)?,
        })
    }

    pub(super) async fn next(&mut self) -> ProcessSignal {
        tokio::select! {
            _ = self.interrupt.recv() => ProcessSignal::End("Ctrl-C"),
            _ = self.ctrl_break.recv() => ProcessSignal::End("Ctrl-Break"),
            _ = self.close.recv() => ProcessSignal::End("console closed"),
            // A service has begun to stop before this event, which must not cut that short.
            _ = self.shutdown.recv(), if !service_manager::is_service() => {
                ProcessSignal::End("system shutdown")
            }
            control = service_manager::next_control() => control,
        }
    }
}
