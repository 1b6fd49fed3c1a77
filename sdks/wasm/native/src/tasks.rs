//! The executor of the pending calls. There is one thread: every function that JavaScript calls may
//! wake tasks, which run before it returns.

use std::cell::RefCell;
use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use kimberlite_client::Stop;
use kimberlite_client::host::BackgroundTask;
use kimberlite_wire::{Error, ErrorCode};

use crate::response::{CallResponse, CallResult};

struct Task {
    future: Pin<Box<dyn Future<Output = CallResult>>>,
    /// Cancels an append, which then ends by itself: its error says whether it was sent.
    stop: Option<Arc<Stop>>,
}

#[derive(Default)]
struct Tasks {
    /// By the tags from JavaScript, which are unique among the running calls. Tasks in the
    /// background have tags beyond 32 bits.
    running: HashMap<u64, Task>,
    spawned: u64,
    done: VecDeque<(u32, CallResult)>,
}

thread_local! {
    static TASKS: RefCell<Tasks> = RefCell::default();
}

/// The tags of tasks that were woken. A waker must be `Send`, so this needs a lock although there
/// is one thread.
static WOKEN: Mutex<Vec<u64>> = Mutex::new(Vec::new());

fn woken() -> std::sync::MutexGuard<'static, Vec<u64>> {
    WOKEN.lock().unwrap_or_else(PoisonError::into_inner)
}

struct TaskWaker(u64);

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
    add(tag.into(), Task { future: Box::pin(future), stop });
    run();
}

/// Adds a task that JavaScript does not wait for, such as renewing a named reader's lease.
pub fn spawn(task: BackgroundTask) {
    let tag = TASKS.with_borrow_mut(|tasks| {
        tasks.spawned += 1;
        u64::from(u32::MAX) + tasks.spawned
    });
    let future = Box::pin(async move {
        task.await;
        Ok(CallResponse::default())
    });
    add(tag, Task { future, stop: None });
}

fn add(tag: u64, task: Task) {
    TASKS.with_borrow_mut(|tasks| tasks.running.insert(tag, task));
    woken().push(tag);
}

/// Polls every task that was woken.
pub fn run() {
    loop {
        // Heapsort takes far less code than `sort_unstable`.
        let mut tags = BinaryHeap::from(std::mem::take(&mut *woken())).into_sorted_vec();
        tags.dedup();
        if tags.is_empty() {
            return;
        }
        tags.into_iter().for_each(poll);
    }
}

fn poll(tag: u64) {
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

fn end(tag: u64, task: Task, outcome: CallResult) {
    drop(task);
    if let Ok(tag) = u32::try_from(tag) {
        TASKS.with_borrow_mut(|tasks| tasks.done.push_back((tag, outcome)));
    }
}

/// Cancels a call, which ends with CANCELLED unless it has ended already.
pub fn cancel(tag: u32) {
    let tag = u64::from(tag);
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
