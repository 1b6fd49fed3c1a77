//! Waits for a future by parking the calling thread.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use super::poller::Poller;
use super::timer::Timer;
use crate::process::Process;

/// Wakes one thread.
struct ThreadWaker {
    thread: Thread,
    woken: AtomicBool,
    poller: Arc<Poller>,
    /// The thread waits in its poller instead of being parked.
    polling: AtomicBool,
    process: Process,
}

impl Drop for ThreadWaker {
    fn drop(&mut self) {
        if self.process.is_ancestor() {
            // The poller's descriptors are shared with the parent.
            std::mem::forget(Arc::clone(&self.poller));
        }
    }
}

impl Wake for ThreadWaker {
    fn wake(self: Arc<ThreadWaker>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<ThreadWaker>) {
        // Sequentially consistent with `polling`: either the thread sees this store, or
        // we see that it polls.
        if !self.woken.swap(true, Ordering::SeqCst) {
            if self.polling.load(Ordering::SeqCst) {
                self.poller.interrupt();
            }
            self.thread.unpark();
        }
    }
}

impl ThreadWaker {
    /// Runs `work` with this thread's waker.
    #[inline]
    fn with<T>(work: impl FnOnce(&ThreadWaker, &Waker) -> T) -> T {
        let (thread_waker, waker) = ThreadWaker::take();
        let output = work(&thread_waker, &waker);
        ThreadWaker::put_back((thread_waker, waker));
        output
    }

    fn take() -> (Arc<ThreadWaker>, Waker) {
        // A thread that is being torn down has no locals any more; a new waker works as well.
        let idle = IDLE_WAKER.try_with(Cell::take).ok().flatten();
        idle.filter(|(waker, _)| !waker.process.is_ancestor()).unwrap_or_else(|| {
            let thread_waker = Arc::new(ThreadWaker {
                thread: thread::current(),
                woken: AtomicBool::new(false),
                poller: Arc::default(),
                polling: AtomicBool::new(false),
                process: Process::current(),
            });
            (Arc::clone(&thread_waker), Waker::from(thread_waker))
        })
    }

    fn put_back(wakers: (Arc<ThreadWaker>, Waker)) {
        let _ = IDLE_WAKER.try_with(|idle| idle.set(Some(wakers)));
    }

    /// Waits until the thread is woken, and reads its borrowed sockets meanwhile.
    fn sleep(&self) {
        while !self.woken.swap(false, Ordering::Acquire) {
            // After a fork, the sockets belong to the parent.
            if self.process.is_ancestor() || !self.poller.has_sockets() {
                thread::park();
                continue;
            }
            self.polling.store(true, Ordering::SeqCst);
            let ready = (!self.woken.load(Ordering::SeqCst)).then(|| self.poller.wait(None));
            self.polling.store(false, Ordering::SeqCst);
            ready.iter().for_each(|ready| self.poller.receive(ready));
        }
    }
}

thread_local! {
    /// This thread's waker while no wait uses it. A wait inside another wait must not consume the
    /// outer one's wake-ups, so it creates its own.
    static IDLE_WAKER: Cell<Option<(Arc<ThreadWaker>, Waker)>> = const { Cell::new(None) };
    static WAIT: Cell<Wait> = const { Cell::new(Wait::None) };
}

/// How a thread waits for the future that it is polling.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    /// It has other work.
    None,
    /// It has nothing else to do, but must return in time.
    Bounded,
    /// It has nothing else to do until the future completes.
    Unbounded,
}

/// Restores [`WAIT`], also after a panic.
struct WaitScope(Wait);

impl Drop for WaitScope {
    fn drop(&mut self) {
        WAIT.set(self.0);
    }
}

/// Whether the future that this thread is polling may block it.
#[cfg(feature = "local")]
pub(crate) fn in_blocking_wait() -> bool {
    WAIT.get() == Wait::Unbounded
}

/// Runs `poll` for a caller that will pass the polled future to [`block_on_for`] next, so that no
/// I/O thread is woken for it. If the future is not polled again, an I/O thread takes over within
/// 40 ms.
pub fn before_blocking<T>(poll: impl FnOnce() -> T) -> T {
    let _scope = WaitScope(WAIT.replace(Wait::Bounded));
    ThreadWaker::with(|thread_waker, _| thread_waker.poller.enter(poll))
}

/// Like [`block_on`], but returns `None` after `timeout`.
pub fn block_on_for<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    let (mut future, mut timer) = (pin!(future), Timer::after(timeout));
    let bounded = poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => timer.poll(context).map(|_| None),
    });
    run(Wait::Bounded, bounded)
}

/// Runs a future to completion on this thread, which is parked whenever the future is pending. It
/// needs no runtime, and it works inside one.
pub fn block_on<F: Future>(future: F) -> F::Output {
    run(Wait::Unbounded, future)
}

#[inline]
fn run<F: Future>(wait: Wait, future: F) -> F::Output {
    let (mut future, mut output) = (pin!(future), None);
    poll_until_ready(wait, &mut |context| {
        future.as_mut().poll(context).map(|ready| output = Some(ready))
    });
    output.expect("the future has completed")
}

/// Not generic, so that all blocking calls share one copy.
#[inline(never)]
fn poll_until_ready(wait: Wait, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
    // Inside a task, tokio's channels stop being ready after a budget of 128 operations, until the
    // task yields, which a blocking caller never does.
    let mut future = pin!(tokio::task::coop::unconstrained(poll_fn(poll)));
    ThreadWaker::with(|thread_waker, waker| {
        // A wakeup left by an earlier wait would cause a needless poll.
        thread_waker.woken.store(false, Ordering::Relaxed);
        let mut context = Context::from_waker(waker);
        loop {
            let scope = WaitScope(WAIT.replace(wait));
            let polled = thread_waker.poller.enter(|| future.as_mut().poll(&mut context));
            drop(scope);
            if polled.is_ready() {
                return;
            }
            thread_waker.sleep();
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A future that is woken from another thread ends the wait, and so does one that is ready.
    #[test]
    fn waits_for_another_thread() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let (mut sender, mut receiver) = (Some(sender), pin!(receiver));
        let sent_after_first_poll = poll_fn(|context| {
            let polled = receiver.as_mut().poll(context);
            if let Some(sender) = sender.take() {
                thread::spawn(move || sender.send(7));
            }
            polled
        });
        assert_eq!(block_on(sent_after_first_poll), Ok(7));
        assert_eq!(block_on(async { 8 }), 8);
    }

    /// A bounded wait expires, and never lets the future block the thread.
    #[test]
    fn a_bounded_wait_expires() {
        assert_eq!(block_on_for(Duration::from_millis(1), std::future::pending::<()>()), None);
        assert!(block_on_for(Duration::MAX, async { WAIT.get() }) == Some(Wait::Bounded));
        assert!(WAIT.get() == Wait::None);
    }

    /// Inside a task, more waits succeed than tokio's budget for it allows.
    #[test]
    fn outlasts_the_budget_of_a_task() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            for number in 0..1_000 {
                let (sender, receiver) = tokio::sync::oneshot::channel();
                sender.send(number).unwrap();
                let mut receiver = pin!(receiver);
                let first_poll = poll_fn(|cx| Poll::Ready(receiver.as_mut().poll(cx)));
                assert_eq!(block_on(first_poll), Poll::Ready(Ok(number)));
            }
        });
    }

    /// A wait inside a wait (a future that blocks within its poll) loses no wake-up.
    #[test]
    fn nests() {
        let outer = async {
            let (sender, receiver) = tokio::sync::oneshot::channel::<()>();
            drop(sender);
            let inner = block_on(async { receiver.await.is_err() });
            let (sender, receiver) = tokio::sync::oneshot::channel();
            thread::spawn(move || sender.send(inner));
            receiver.await
        };
        assert_eq!(block_on(outer), Ok(true));
    }
}
