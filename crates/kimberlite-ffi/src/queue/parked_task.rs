//! A submitted operation between its first step and its first wakeup.
//!
//! Spawning it at once would wake an I/O thread only to find that it is still waiting. It is
//! therefore spawned by its first wakeup, unless a thread that polls its queue takes it earlier
//! or has caused that wakeup by reading a socket.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Wake, Waker};

use crate::sync::{Mutex, MutexGuard};

/// The remaining steps of an operation, including posting its completion.
pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

enum State {
    /// The first step is running.
    Starting,
    Parked(Task),
    /// The task was woken or taken.
    Released,
}

/// Holds a task until it is woken or taken. It is the waker of the task's first step.
pub(crate) struct ParkedTask {
    state: Mutex<State>,
    spawn: Box<dyn Fn(Task) + Send + Sync>,
}

impl ParkedTask {
    /// `spawn` arranges for a woken task to continue. It must not run the task itself.
    pub(super) fn new(spawn: impl Fn(Task) + Send + Sync + 'static) -> Arc<ParkedTask> {
        Arc::new(ParkedTask { state: Mutex::new(State::Starting), spawn: Box::new(spawn) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores the task after its first step, or spawns it if it was woken during that step.
    pub(crate) fn park(&self, task: Task) {
        let mut state = self.state();
        if matches!(*state, State::Starting) {
            *state = State::Parked(task);
        } else {
            drop(state);
            self.spawn(task);
        }
    }

    /// Removes the task if it is still parked. The caller must finish it or spawn it.
    pub(super) fn take(&self) -> Option<Task> {
        match std::mem::replace(&mut *self.state(), State::Released) {
            State::Parked(task) => Some(task),
            State::Starting | State::Released => None,
        }
    }

    /// Runs a task's next step on this thread, and parks it if it is unfinished.
    pub(super) fn step(self: Arc<ParkedTask>, mut task: Task) {
        let waker = Waker::from(Arc::clone(&self));
        if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.park(task);
        }
    }

    fn spawn(&self, task: Task) {
        (self.spawn)(task);
    }
}

impl Wake for ParkedTask {
    fn wake(self: Arc<ParkedTask>) {
        if let Some(task) = self.take() {
            self.spawn(task);
        }
    }
}
