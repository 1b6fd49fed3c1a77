//! A member on a thread of its own, with real links.

use std::io;
use std::net::TcpListener;
use std::sync::{Arc, mpsc};

use kimberlite_wire::{Error, ErrorCode};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use crate::environment::lock;
use crate::forming::Founding;
use crate::member::Member;
use crate::options::MemberOptions;
use crate::tls::{LinkTls, LogSteps, SystemEnvironment};

/// The thread `kimberlite-member`, which ends and frees its port when this is dropped.
/// [`Member::stop`] comes first.
#[derive(Debug)]
pub struct MemberThread {
    member: Arc<Member>,
    environment: Arc<SystemEnvironment>,
    _running: Running,
}

/// Ends the thread and waits for it when dropped, after a failed start too.
#[derive(Debug)]
struct Running(Option<(oneshot::Sender<()>, std::thread::JoinHandle<()>)>);

impl MemberThread {
    /// Blocks until the member has started, and fails like [`Member::start`].
    pub fn start(
        options: MemberOptions,
        listener: TcpListener,
        tls: LinkTls,
    ) -> Result<MemberThread, Error> {
        MemberThread::start_with(options, listener, tls, || Founding::Allowed)
    }

    /// [`MemberThread::start`], which calls `founding` repeatedly until the server is a member.
    pub fn start_with(
        options: MemberOptions,
        listener: TcpListener,
        tls: LinkTls,
        founding: impl Fn() -> Founding + Send + Sync + 'static,
    ) -> Result<MemberThread, Error> {
        let failed = |e| Error::new(ErrorCode::Internal, format!("cannot start the member: {e}"));
        let runtime =
            Builder::new_current_thread().enable_all().thread_name("kimberlite-disk").build();
        let runtime = runtime.map_err(failed)?;
        let listener = listener.set_nonblocking(true).and_then(|()| {
            let _entered = runtime.enter();
            tokio::net::TcpListener::from_std(listener)
        });
        let listener = Arc::new(listener.map_err(failed)?);
        let log_steps = Arc::new(start_log_thread().map_err(failed)?);
        let environment = Arc::new(SystemEnvironment::new(
            Arc::downgrade(&listener),
            Arc::downgrade(&log_steps),
            tls,
        ));
        let ((sender, started), (end, ended)) = (mpsc::sync_channel(1), oneshot::channel::<()>());
        let starting = Member::start_with(options, environment.clone(), founding);
        let thread = std::thread::Builder::new().name("kimberlite-member".to_string());
        let thread = thread.spawn(move || {
            runtime.block_on(async {
                let _ = sender.send(starting.await);
                let _ = ended.await;
            });
            // A disk that hangs must not keep the server from ending.
            runtime.shutdown_background();
            drop(listener);
            drop(log_steps);
        });
        let _running = Running(Some((end, thread.map_err(failed)?)));
        let panicked = |_| Error::new(ErrorCode::Panic, "starting the member panicked");
        let member = Arc::new(started.recv().map_err(panicked)??);
        Ok(MemberThread { member, environment, _running })
    }

    /// The member.
    pub fn member(&self) -> &Arc<Member> {
        &self.member
    }

    /// Uses other certificates for new links.
    pub fn set_tls(&self, tls: LinkTls) {
        *lock(&self.environment.tls) = tls;
    }
}

/// Starts the thread `kimberlite-sync`, which ends after the result is dropped. Tokio's pool would
/// rotate the writes among its threads, and wake each while holding a lock that the thread needs.
fn start_log_thread() -> io::Result<LogSteps> {
    let (log_steps, received): (LogSteps, _) = mpsc::channel();
    let thread = std::thread::Builder::new().name("kimberlite-sync".to_string());
    // Nobody joins it, because its disk may hang.
    thread.spawn(move || {
        for step in received {
            step();
        }
    })?;
    Ok(log_steps)
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.0.take() {
            drop(end);
            // A panic was reported when it happened.
            let _ = thread.join();
        }
    }
}
