//! A queue between threads that post, poll, watch, call back and close.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use kimberlite_wire::{CompletionKind, ErrorCode};
use shuttle::thread::{self, JoinHandle};

use super::*;
use crate::schedules::explore;

const FOR_EVER: u64 = u64::MAX;

fn queue(with_fd: bool) -> Arc<Queue> {
    Arc::new(Queue::new(with_fd.then(|| WakeFd::new().unwrap())))
}

fn completion(tag: u64) -> Completion {
    Completion::new(tag, tag, CompletionKind::Append, Ok(CompletionPayload::default()))
}

/// Two threads that post two completions each, with the tags from 0 to 3.
fn posters(queue: &Arc<Queue>) -> Vec<JoinHandle<()>> {
    let post = |first: u64| {
        let queue = queue.clone();
        move || [first, first + 1].into_iter().for_each(|tag| queue.post(completion(tag)))
    };
    [0, 2].map(|first| thread::spawn(post(first))).into()
}

fn join(threads: Vec<JoinHandle<()>>) {
    threads.into_iter().for_each(|thread| thread.join().unwrap());
}

/// Takes what is there without waiting.
fn take(queue: &Arc<Queue>, max: usize) -> Vec<u64> {
    let mut out = Vec::new();
    match queue.poll(&mut out, max, 0) {
        Ok(()) => out.into_iter().map(|completion| completion.into_raw().tag).collect(),
        Err(error) => {
            assert_eq!(error.code, ErrorCode::Closed);
            Vec::new()
        }
    }
}

fn is_readable(fd: i32) -> bool {
    let mut asked = libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
    // SAFETY: the array has one element, as the call says.
    (unsafe { libc::poll(&raw mut asked, 1, 0) }) == 1
}

/// A queue's descriptor is readable exactly while the queue holds completions.
#[test]
fn the_descriptor_is_readable_while_there_are_completions() {
    explore(|| {
        let queue = queue(true);
        let threads = posters(&queue);
        let seen = queue.clone();
        let watcher = thread::spawn(move || {
            for _ in 0..4 {
                let state = seen.state();
                let fd = state.fd.as_ref().unwrap().number();
                assert_eq!(is_readable(fd), !state.completions.is_empty());
            }
        });
        let mut taken = 0;
        while taken < 4 {
            let mut out = Vec::new();
            queue.poll(&mut out, 3, FOR_EVER).unwrap();
            taken += out.len();
        }
        join(threads);
        watcher.join().unwrap();
        assert!(!is_readable(queue.state().fd.as_ref().unwrap().number()));
    });
}

/// A quiet queue signals what other threads post, even if it holds unsignalled completions.
#[test]
fn a_quiet_queue_signals_what_others_post() {
    explore(|| {
        let queue = queue(true);
        queue.state().quiet = true;
        queue.post_submitted(completion(4));
        let silent = queue.state().fd.as_ref().map(WakeFd::number).unwrap();
        assert!(!is_readable(silent));
        join(posters(&queue));
        assert!(is_readable(silent));
        assert_eq!(take(&queue, 9).len(), 5);
        assert!(!is_readable(silent));
    });
}

/// Four threads that wait for one completion each all get one: none sleeps while there is one left.
#[test]
fn no_poller_sleeps_while_there_are_completions() {
    explore(|| {
        let queue = queue(false);
        let pollers: Vec<_> = (0..4)
            .map(|_| {
                let queue = queue.clone();
                thread::spawn(move || {
                    let mut out = Vec::new();
                    queue.poll(&mut out, 1, FOR_EVER).unwrap();
                    assert_eq!(out.len(), 1);
                })
            })
            .collect();
        join(posters(&queue));
        join(pollers);
        assert!(queue.state().completions.is_empty());
    });
}

/// Two threads that wait for completions take each of them once, and a close ends both.
#[test]
fn every_completion_is_taken_once() {
    explore(|| {
        let queue = queue(false);
        let taken = Arc::new([const { AtomicUsize::new(0) }; 4]);
        let pollers: Vec<_> = (0..2)
            .map(|_| {
                let (queue, taken) = (queue.clone(), taken.clone());
                thread::spawn(move || {
                    loop {
                        let mut out = Vec::new();
                        if let Err(error) = queue.poll(&mut out, 1, FOR_EVER) {
                            return assert_eq!(error.code, ErrorCode::Closed);
                        }
                        for completion in out {
                            let tag = completion.into_raw().tag as usize;
                            taken[tag].fetch_add(1, Ordering::SeqCst);
                        }
                        if taken.iter().all(|count| count.load(Ordering::SeqCst) > 0) {
                            queue.close();
                        }
                    }
                })
            })
            .collect();
        join(posters(&queue));
        join(pollers);
        assert!(taken.iter().all(|count| count.load(Ordering::SeqCst) == 1));
    });
}

/// The callback's user data. It notes what is wrong, because a panic must not leave a C function.
struct QueueHost {
    queue: Arc<Queue>,
    taken: AtomicUsize,
    running: AtomicBool,
    gone: AtomicBool,
    wrong: AtomicBool,
}

impl QueueHost {
    fn new(queue: &Arc<Queue>) -> Box<QueueHost> {
        Box::new(QueueHost {
            queue: queue.clone(),
            taken: AtomicUsize::new(0),
            running: AtomicBool::new(false),
            gone: AtomicBool::new(false),
            wrong: AtomicBool::new(false),
        })
    }

    fn wake(&self) -> WakeCallback {
        WakeCallback { callback: drain, user_data: std::ptr::from_ref(self).cast_mut().cast() }
    }

    fn look(&self) {
        self.wrong.fetch_or(self.gone.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    fn taken(&self) -> usize {
        assert!(!self.wrong.load(Ordering::SeqCst), "two calls at a time, or one after the end");
        self.taken.load(Ordering::SeqCst)
    }
}

/// Takes all completions one by one, and checks that it may run.
unsafe extern "C" fn drain(host: *mut c_void) {
    // SAFETY: each test keeps its host until the end.
    let host = unsafe { &*host.cast::<QueueHost>() };
    host.look();
    host.wrong.fetch_or(host.running.swap(true, Ordering::SeqCst), Ordering::SeqCst);
    loop {
        let taken = take(&host.queue, 1).len();
        host.taken.fetch_add(taken, Ordering::SeqCst);
        host.look();
        if taken == 0 {
            break;
        }
    }
    host.running.store(false, Ordering::SeqCst);
}

/// A callback runs once at a time and gets every completion, though it never polls by itself.
#[test]
fn a_callback_gets_every_completion() {
    explore(|| {
        let queue = queue(false);
        let host = QueueHost::new(&queue);
        let early = thread::spawn({
            let queue = queue.clone();
            move || queue.post(completion(4))
        });
        queue.set_callback(Some(host.wake())).unwrap();
        join(posters(&queue));
        early.join().unwrap();
        assert_eq!(host.taken(), 5);
        queue.close();
    });
}

/// Once a callback was replaced or removed, it neither runs nor starts again, and the next one gets
/// the completions that are left.
#[test]
fn a_replaced_callback_is_over() {
    explore(|| {
        let queue = queue(false);
        let (first, second) = (QueueHost::new(&queue), QueueHost::new(&queue));
        queue.set_callback(Some(first.wake())).unwrap();
        let threads = posters(&queue);
        queue.set_callback(Some(second.wake())).unwrap();
        first.gone.store(true, Ordering::SeqCst);
        join(threads);
        assert_eq!(first.taken() + second.taken(), 4);
        queue.set_callback(None).unwrap();
        second.gone.store(true, Ordering::SeqCst);
        queue.post(completion(4));
        assert_eq!((first.taken() + second.taken(), take(&queue, 9)), (4, vec![4]));
    });
}

/// A queue is closed while threads post, call back, poll and close it too: afterwards it is empty,
/// no callback runs, and no thread hangs.
#[test]
fn a_close_ends_everything() {
    explore(|| {
        let queue = queue(true);
        let host = QueueHost::new(&queue);
        queue.set_callback(Some(host.wake())).unwrap();
        let mut threads = posters(&queue);
        let waits = queue.clone();
        threads.push(thread::spawn(move || {
            let mut out = Vec::new();
            while waits.poll(&mut out, 1, FOR_EVER).is_ok() {}
        }));
        let closes = queue.clone();
        threads.push(thread::spawn(move || closes.close()));
        queue.close();
        // The first close may still wait for a running callback.
        threads.pop().unwrap().join().unwrap();
        host.gone.store(true, Ordering::SeqCst);
        join(threads);
        queue.post(completion(9));
        assert!(host.taken() <= 4 && take(&queue, 9).is_empty());
        assert!(queue.set_callback(Some(host.wake())).is_err());
    });
}

/// Something that an operation waits for.
#[derive(Default)]
struct Signal(Mutex<(bool, Option<Waker>)>);

impl Signal {
    fn set(&self) {
        let (_, waker) = std::mem::replace(&mut *self.0.lock().unwrap(), (true, None));
        waker.into_iter().for_each(Waker::wake);
    }
}

/// Submits an operation that completes with `tag` once the signal is set.
fn submit(queue: &Arc<Queue>, signal: &Arc<Signal>, tag: u64) {
    let (destination, signal) = (queue.clone(), signal.clone());
    let mut task = Box::pin(poll_fn(move |context| {
        let mut state = signal.0.lock().unwrap();
        if !state.0 {
            state.1 = Some(context.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        destination.post(completion(tag));
        Poll::Ready(())
    }));
    let parked = queue.parked_task();
    let waker = Waker::from(parked.clone());
    if task.as_mut().poll(&mut std::task::Context::from_waker(&waker)).is_pending() {
        parked.park(task);
        if queue.expects_poll() {
            queue.offer(parked);
        }
    }
}

fn wait_for_one(queue: &Arc<Queue>) -> Result<u64, Error> {
    let mut out = Vec::new();
    queue.poll(&mut out, 1, FOR_EVER)?;
    Ok(out.remove(0).into_raw().tag)
}

/// Each operation completes once, whether a poll or the background runs it.
#[test]
fn offered_operations_complete_once() {
    explore(|| {
        let queue = queue(false);
        let callers = [0, 1].map(|tag| {
            let (queue, signal) = (queue.clone(), Arc::<Signal>::default());
            let response = signal.clone();
            thread::spawn(move || response.set());
            thread::spawn(move || {
                submit(&queue, &signal, tag);
                wait_for_one(&queue).unwrap()
            })
        });
        let mut tags = callers.map(|caller| caller.join().unwrap());
        tags.sort_unstable();
        assert_eq!(tags, [0, 1]);
        assert!(take(&queue, 1).is_empty());
    });
}

/// A poll that runs an operation still returns for another completion and for a close, and the
/// operation continues.
#[test]
fn a_running_poll_can_be_interrupted() {
    explore(|| {
        let (queue, first, second) = (queue(false), Arc::default(), Arc::default());
        let (posting, closing) = (queue.clone(), queue.clone());
        submit(&queue, &first, 1);
        thread::spawn(move || posting.post(completion(2)));
        assert_eq!(wait_for_one(&queue), Ok(2));
        first.set();
        assert_eq!(wait_for_one(&queue), Ok(1));
        submit(&queue, &second, 3);
        thread::spawn(move || closing.close());
        assert_eq!(wait_for_one(&queue).unwrap_err().code, ErrorCode::Closed);
        second.set();
    });
}

/// A poll that receives these responses, and takes at most one completion.
fn receive(queue: &Arc<Queue>, responses: &[Arc<Signal>]) -> Vec<u64> {
    let mut out = Vec::new();
    let state = queue.run_woken(queue.state(), || responses.iter().for_each(|signal| signal.set()));
    queue.take(state, &mut out, 1, true);
    out.into_iter().map(|completion| completion.into_raw().tag).collect()
}

fn submit_four(queue: &Arc<Queue>) -> [Arc<Signal>; 4] {
    let signals: [Arc<Signal>; 4] = Default::default();
    signals.iter().zip(0..).for_each(|(signal, tag)| submit(queue, signal, tag));
    signals
}

/// Two polls receive while an I/O thread wakes another operation. Each operation completes once,
/// and the descriptor reports the completions that the polls leave.
#[test]
fn receiving_polls_lose_no_operation_or_signal() {
    explore(|| {
        let queue = queue(true);
        let ([a, b, c, d], other) = (submit_four(&queue), queue.clone());
        thread::spawn(move || d.set());
        let second = thread::spawn(move || receive(&other, &[c]));
        let mut tags = receive(&queue, &[a, b]);
        tags.extend(second.join().unwrap());
        while tags.len() < 4 {
            let state = queue.state();
            assert_eq!(is_readable(state.descriptor().unwrap()), !state.completions.is_empty());
            drop(state);
            tags.push(wait_for_one(&queue).unwrap());
        }
        tags.sort_unstable();
        assert_eq!(tags, [0, 1, 2, 3]);
    });
}

/// A close during a receiving poll leaves no operation that would keep the queue alive.
#[test]
fn a_close_during_a_receiving_poll_leaks_nothing() {
    explore(|| {
        let queue = queue(true);
        let (signals, closing) = (submit_four(&queue), queue.clone());
        let close = thread::spawn(move || closing.close());
        receive(&queue, &signals);
        close.join().unwrap();
        assert!(take(&queue, 9).is_empty());
        assert_eq!(Arc::strong_count(&queue), 1);
    });
}
