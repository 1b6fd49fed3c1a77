//! Handles signals during startup, which may spend minutes recovering or forming a cluster.

use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tracing::info;

use super::logging;
use super::process_signal::ProcessSignal;
use super::signals::Signals;

/// A startup that completes this soon after a stop signal is followed by a graceful shutdown.
const STOP_DELAY: Duration = Duration::from_secs(1);

/// Runs `start`, and returns its result with the signal that the server must now handle, if any.
/// A stop signal exits the process unless `start` is about to complete.
pub(super) fn with_signals<T>(
    runtime: &Runtime,
    signals: &mut Signals,
    start: impl FnOnce() -> Result<T, Error>,
) -> Result<(T, Option<ProcessSignal>), Error> {
    std::thread::scope(|scope| {
        let (starting, finished) = oneshot::channel();
        let thread = std::thread::Builder::new().name("kimberlite-start".to_string());
        let watcher = thread.spawn_scoped(scope, || runtime.block_on(watch(signals, finished)));
        let watcher = watcher.map_err(|e| {
            Error::new(ErrorCode::Internal, format!("cannot start a thread for signals: {e}"))
        })?;
        let started = start();
        drop(starting);
        Ok((started?, watcher.join().unwrap_or_default()))
    })
}

async fn watch(
    signals: &mut Signals,
    mut finished: oneshot::Receiver<()>,
) -> Option<ProcessSignal> {
    let mut pending = None;
    let name = loop {
        tokio::select! {
            _ = &mut finished => return pending,
            signal = signals.next() => match signal {
                ProcessSignal::End(name) => break name,
                ProcessSignal::Reload => {
                    info!("the configuration will be reloaded after startup");
                    pending = Some(signal);
                }
            },
        }
    };
    if tokio::time::timeout(STOP_DELAY, finished).await.is_err() {
        // Recovery and bootstrap are crash-safe, so they can be abandoned at any point.
        info!(signal = name, "shut down during startup");
        logging::finish();
        std::process::exit(0);
    }
    Some(ProcessSignal::End(name))
}
