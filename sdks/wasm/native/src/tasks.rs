//! The executor of the pending calls. There is one thread: every function that JavaScript calls may
//! wake tasks, which run before it returns.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use kimberlite_client::Stop;
use kimberlite_wire::{Error, ErrorCode};

use crate::response::CallResult;

struct Task {
    future: Pin<Box<dyn Future<Output = CallResult>>>,
    /// Cancels an append, which then ends by itself: its error says whether it was sent.
    stop: Option<Arc<Stop>>,
}

#[derive(Default)]
struct Tasks {
    /// By the tags from JavaScript, which are unique among the running calls.
    running: BTreeMap<u32, Task>,
    done: VecDeque<(u32, CallResult)>,
}

thread_local! {
    static TASKS: RefCell<Tasks> = RefCell::default();
}

/// The tags of tasks that were woken. A waker must be `Send`, so this needs a lock although there
/// is one thread.
static WOKEN: Mutex<Vec<u32>> = Mutex::new(Vec::new());

fn woken() -> std::sync::MutexGuard<'static, Vec<u32>> {
    WOKEN.lock().unwrap_or_else(PoisonError::into_inner)
}

struct TaskWaker(u32);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        woken().push(self.0);
    }
}

/// Starts a call.
pub fn start(
    tag: u32,
    stop: Option<Arc<Stop>>,
    future: impl Future<Output = CallResult> + 'static,
) {
    let task = Task { future: Box::pin(future), stop };
    TASKS.with_borrow_mut(|tasks| tasks.running.insert(tag, task));
    woken().push(tag);
    run();
}

/// Polls every task that was woken.
pub fn run() {
    loop {
        let mut tags = std::mem::take(&mut *woken());
        tags.sort_unstable();
        tags.dedup();
        if tags.is_empty() {
            return;
        }
        tags.into_iter().for_each(poll);
    }
}

fn poll(tag: u32) {
    // The task is taken out of the table meanwhile, because it may start or end others.
    let Some(mut task) = TASKS.with_borrow_mut(|tasks| tasks.running.remove(&tag)) else { return };
    let waker = Waker::from(Arc::new(TaskWaker(tag)));
    match task.future.as_mut().poll(&mut Context::from_waker(&waker)) {
        std::task::Poll::Ready(outcome) => end(tag, task, outcome),
        std::task::Poll::Pending => {
            TASKS.with_borrow_mut(|tasks| tasks.running.insert(tag, task));
        }
    }
}

fn end(tag: u32, task: Task, outcome: CallResult) {
    drop(task);
    TASKS.with_borrow_mut(|tasks| tasks.done.push_back((tag, outcome)));
}

/// Cancels a call, which ends with CANCELLED unless it has ended already.
pub fn cancel(tag: u32) {
    let stop = TASKS.with_borrow(|tasks| tasks.running.get(&tag).map(|task| task.stop.clone()));
    match stop {
        Some(Some(stop)) => stop.request(),
        Some(None) => {
            let task = TASKS.with_borrow_mut(|tasks| tasks.running.remove(&tag));
            if let Some(task) = task {
                end(tag, task, Err(Error::new(ErrorCode::Cancelled, "the call was cancelled")));
            }
        }
        None => {}
    }
    run();
}

/// The next call that has ended, in the order in which they ended.
pub fn next_done() -> Option<(u32, CallResult)> {
    TASKS.with_borrow_mut(|tasks| tasks.done.pop_front())
}
