//! A member on a thread of its own, with real links.

use std::net::TcpListener;
use std::sync::{Arc, mpsc};

use kimberlite_wire::{Error, ErrorCode};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use crate::environment::lock;
use crate::member::Member;
use crate::options::MemberOptions;
use crate::tls::{LinkTls, SystemEnvironment};

/// The thread `kimberlite-member`, which ends when this is dropped. [`Member::stop`] comes first.
#[derive(Debug)]
pub struct MemberThread {
    member: Arc<Member>,
    environment: Arc<SystemEnvironment>,
    end: Option<(oneshot::Sender<()>, std::thread::JoinHandle<()>)>,
}

impl MemberThread {
    /// Blocks until the member has started, and fails like [`Member::start`].
    pub fn start(
        options: MemberOptions,
        listener: TcpListener,
        tls: LinkTls,
    ) -> Result<MemberThread, Error> {
        let failed = |e| Error::new(ErrorCode::Internal, format!("cannot start the member: {e}"));
        let runtime =
            Builder::new_current_thread().enable_all().thread_name("kimberlite-disk").build();
        let runtime = runtime.map_err(failed)?;
        let listener = listener.set_nonblocking(true).and_then(|()| {
            let _entered = runtime.enter();
            tokio::net::TcpListener::from_std(listener)
        });
        let environment = Arc::new(SystemEnvironment::new(listener.map_err(failed)?, tls));
        let ((sender, started), (end, ended)) = (mpsc::sync_channel(1), oneshot::channel::<()>());
        let starting = Member::start(options, environment.clone());
        let thread = std::thread::Builder::new().name("kimberlite-member".to_string());
        let thread = thread.spawn(move || {
            runtime.block_on(async {
                let _ = sender.send(starting.await);
                let _ = ended.await;
            });
            // A disk that hangs must not keep the server from ending.
            runtime.shutdown_background();
        });
        let end = Some((end, thread.map_err(failed)?));
        let panicked = |_| Error::new(ErrorCode::Panic, "starting the member panicked");
        Ok(MemberThread { member: Arc::new(started.recv().map_err(panicked)??), environment, end })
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

impl Drop for MemberThread {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.end.take() {
            drop(end);
            // A panic was reported when it happened.
            let _ = thread.join();
        }
    }
}
