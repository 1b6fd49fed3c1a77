//! Signal handling: the first signal stops the command properly, a second one immediately.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::failure::{CliResult, Failure, Signal, exit};

/// How long a command may take to stop after a signal.
const GRACE: Duration = Duration::from_secs(10);
/// A second signal this soon after the first counts as the same request: a tool that signals a
/// process and then its group sends two.
const REPEAT_WINDOW: Duration = Duration::from_millis(500);

/// Reports received signals; clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct Signals {
    received: watch::Receiver<Option<Signal>>,
    mode: Arc<AtomicU8>,
}

/// What a signal does.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum SignalMode {
    /// It stops the command: properly, or immediately if that takes too long.
    Command,
    /// In the shell, Ctrl-C only cancels the current line or statement.
    Shell,
}

impl Signals {
    /// Starts to listen on a separate thread, because the command's thread may be blocked by a disk
    /// or a pipe when a signal arrives.
    pub(crate) fn listen() -> CliResult<Signals> {
        let (sender, received) = watch::channel(None);
        let mode = Arc::new(AtomicU8::new(SignalMode::Command as u8));
        let signals = Signals { received, mode: mode.clone() };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|e| Failure::failed(format!("cannot listen for signals: {e}")))?;
        std::thread::Builder::new()
            .name("kimberlite-signals".to_string())
            .spawn(move || runtime.block_on(watch_signals(&sender, &mode)))
            .map_err(|e| Failure::failed(format!("cannot start the signal thread: {e}")))?;
        Ok(signals)
    }

    /// Waits for a signal.
    pub(crate) async fn wait(&self) -> Signal {
        let mut received = self.received.clone();
        loop {
            if let Some(signal) = *received.borrow_and_update() {
                return signal;
            }
            if received.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits for a signal that arrives after this call, even before the future is first polled;
    /// earlier signals are ignored.
    pub(crate) fn next(&self) -> impl Future<Output = Signal> + use<> {
        let mut received = self.received.clone();
        received.mark_unchanged();
        async move {
            while received.changed().await.is_ok() {
                if let Some(signal) = *received.borrow_and_update() {
                    return signal;
                }
            }
            std::future::pending().await
        }
    }

    /// The received signal, if any.
    pub(crate) fn received(&self) -> Option<Signal> {
        *self.received.borrow()
    }

    /// Runs `work` unless a signal arrives first.
    pub(crate) async fn interruptible<T>(
        &self,
        work: impl Future<Output = CliResult<T>>,
    ) -> CliResult<T> {
        tokio::select! {
            outcome = work => outcome,
            signal = self.wait() => Err(Failure::Signal(signal)),
        }
    }

    /// Changes what signals do from now on.
    pub(crate) fn set_mode(&self, mode: SignalMode) {
        self.mode.store(mode as u8, Ordering::SeqCst);
    }
}

async fn watch_signals(sender: &watch::Sender<Option<Signal>>, mode: &AtomicU8) {
    let Ok(mut source) = SignalSource::new() else { return };
    let mut first: Option<Instant> = None;
    loop {
        let left = first.map(|at| GRACE.saturating_sub(at.elapsed()));
        let signal = match left {
            None => source.next().await,
            Some(left) => match tokio::time::timeout(left, source.next()).await {
                Ok(signal) => signal,
                Err(_) => exit_now(sender.borrow().unwrap_or(Signal::Terminate)),
            },
        };
        let shell = mode.load(Ordering::SeqCst) == SignalMode::Shell as u8;
        if shell && signal == Signal::Interrupt {
            // This cancels the running statement, if any; the shell resets the flag.
            sender.send_replace(Some(signal));
            continue;
        }
        if shell {
            // The shell's thread is waiting for keys and would not notice.
            exit_now(signal);
        }
        match first {
            Some(at) if at.elapsed() >= REPEAT_WINDOW => exit_now(signal),
            Some(_) => {}
            None => {
                first = Some(Instant::now());
                sender.send_replace(Some(signal));
            }
        }
    }
}

/// Exits immediately and restores the terminal, which the line editor may have changed.
fn exit_now(signal: Signal) -> ! {
    crate::output::terminal::restore();
    std::process::exit(i32::from(exit::SIGNAL + signal.number()))
}

#[cfg(unix)]
type Listener = Option<tokio::signal::unix::Signal>;

#[cfg(unix)]
struct SignalSource {
    hangup: Listener,
    interrupt: Listener,
    terminate: Listener,
}

/// SIGXFSZ, the same on all supported platforms.
#[cfg(unix)]
const FILE_TOO_LARGE: i32 = 25;

#[cfg(unix)]
impl SignalSource {
    fn new() -> std::io::Result<SignalSource> {
        use tokio::signal::unix::{SignalKind, signal};
        // Exceeding the file size limit should be a write error; by default the system would kill
        // the command silently. The handler stays installed after the listener is dropped.
        drop(signal(SignalKind::from_raw(FILE_TOO_LARGE)));
        let listen = |kind: SignalKind| {
            // Signals that nohup or a background shell made us ignore stay ignored.
            if is_ignored(kind.as_raw_value()) {
                return Ok(None);
            }
            signal(kind).map(Some)
        };
        Ok(SignalSource {
            hangup: listen(SignalKind::hangup())?,
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    async fn next(&mut self) -> Signal {
        tokio::select! {
            () = received_by(&mut self.hangup) => Signal::Hangup,
            () = received_by(&mut self.interrupt) => Signal::Interrupt,
            () = received_by(&mut self.terminate) => Signal::Terminate,
        }
    }
}

#[cfg(unix)]
async fn received_by(listener: &mut Listener) {
    match listener {
        Some(listener) => {
            if listener.recv().await.is_none() {
                std::future::pending::<()>().await;
            }
        }
        None => std::future::pending().await,
    }
}

#[cfg(unix)]
#[allow(unsafe_code)]
fn is_ignored(signal: i32) -> bool {
    // SAFETY: zeroes are a valid action, and without a new action the call only reads the old one.
    unsafe {
        let mut action = std::mem::zeroed::<libc::sigaction>();
        libc::sigaction(signal, std::ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

#[cfg(windows)]
struct SignalSource {
    interrupt: tokio::signal::windows::CtrlC,
    ctrl_break: tokio::signal::windows::CtrlBreak,
    close: tokio::signal::windows::CtrlClose,
    shutdown: tokio::signal::windows::CtrlShutdown,
}

#[cfg(windows)]
impl SignalSource {
    fn new() -> std::io::Result<SignalSource> {
        use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};
        Ok(SignalSource {
            interrupt: ctrl_c()?,
            ctrl_break: ctrl_break()?,
            close: ctrl_close()?,
            shutdown: ctrl_shutdown()?,
        })
    }

    async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::Interrupt,
            _ = self.ctrl_break.recv() => Signal::Terminate,
            _ = self.close.recv() => Signal::Hangup,
            _ = self.shutdown.recv() => Signal::Terminate,
        }
    }
}
