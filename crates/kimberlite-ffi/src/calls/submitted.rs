//! Submitted calls: the operation runs by itself, and its completion goes to a queue.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use kimberlite_client::{Stop, before_blocking, runtime};
use kimberlite_wire::{CompletionKind, Error, ErrorCode};

use crate::boundary::arguments::OutParam;
use crate::boundary::panicked;
use crate::cancellation::{register, unregister};
use crate::objects::client::PendingOperation;
use crate::queue::{self, Completion, CompletionPayload, KmbQueue, Queue, Task};
use crate::sync::spawn;

type PayloadFuture = Pin<Box<dyn Future<Output = Result<CompletionPayload, Error>> + Send>>;

/// A call that returns at once and whose completion goes to a queue.
pub(crate) struct SubmittedCall {
    queue: Arc<Queue>,
    kind: CompletionKind,
    tag: u64,
    operation_out: OutParam<u64>,
    stop: Arc<Stop>,
    /// The operation ends by itself at the stop, because its error says more than CANCELLED.
    heeds_stop: bool,
}

impl SubmittedCall {
    /// # Safety
    /// `operation_out` must be NULL or valid for writing until the operation has started.
    pub(crate) unsafe fn new(
        queue: *mut KmbQueue,
        kind: CompletionKind,
        tag: u64,
        operation_out: *mut u64,
    ) -> Result<SubmittedCall, Error> {
        let queue = queue::get(queue)?;
        // SAFETY: the caller's promise.
        let operation_out = unsafe { OutParam::optional(operation_out) };
        let stop = Arc::default();
        Ok(SubmittedCall { queue, kind, tag, operation_out, stop, heeds_stop: false })
    }

    pub(super) fn cancelled_by_stop(&mut self) -> Arc<Stop> {
        self.heeds_stop = true;
        Arc::clone(&self.stop)
    }

    /// Starts the operation. Its first step runs on the caller's thread, so that the requests of
    /// one thread leave in the order of their submission.
    pub(super) fn start(
        self,
        pending: Option<PendingOperation>,
        future: PayloadFuture,
    ) -> Result<(), Error> {
        // Fails now if the threads that would continue the operation cannot start.
        runtime::handle()?;
        let SubmittedCall { queue, kind, tag, operation_out, stop, heeds_stop } = self;
        let id = register(queue.id(), &stop);
        // The caller must know the id before the completion can arrive.
        operation_out.write(id);
        let (stop, future) = ((!heeds_stop).then_some(stop), Some(future));
        let mut operation = SubmittedOperation { id, queue, kind, tag, stop, future, pending };
        let parked = operation.queue.parked_task();
        let waker = Waker::from(Arc::clone(&parked));
        let polled_next = operation.queue.expects_poll().then(|| Arc::clone(&operation.queue));
        let poller = operation.queue.poller();
        let mut step = || operation.step(&mut Context::from_waker(&waker));
        let polled = match poller {
            Some(poller) => poller.enter(step),
            None if polled_next.is_some() => before_blocking(step),
            None => step(),
        };
        match polled {
            Poll::Pending => {
                parked.park(Box::pin(operation));
                if let Some(queue) = polled_next {
                    queue.offer(parked);
                }
            }
            // A callback must not run inside the submitting call: its caller may hold a lock.
            Poll::Ready(result) if operation.queue.has_callback() => {
                let post: Task = Box::pin(async move { operation.complete(result, Queue::post) });
                spawn(post);
            }
            Poll::Ready(result) => operation.complete(result, Queue::post_submitted),
        }
        Ok(())
    }
}

/// An operation that has started; as a future it ends when its completion is posted.
struct SubmittedOperation {
    id: u64,
    queue: Arc<Queue>,
    kind: CompletionKind,
    tag: u64,
    /// `None` if the operation itself ends at its stop.
    stop: Option<Arc<Stop>>,
    /// `None` once it has ended.
    future: Option<PayloadFuture>,
    pending: Option<PendingOperation>,
}

impl SubmittedOperation {
    fn step(&mut self, context: &mut Context<'_>) -> Poll<Result<CompletionPayload, Error>> {
        if self.stop.as_ref().is_some_and(|stop| stop.poll(context).is_ready()) {
            self.future = None;
            let error = Error::new(ErrorCode::Cancelled, "the operation was cancelled");
            return Poll::Ready(Err(error));
        }
        let Some(future) = self.future.as_mut() else {
            return Poll::Pending;
        };
        let result = match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))) {
            Ok(Poll::Pending) => return Poll::Pending,
            Ok(Poll::Ready(result)) => result,
            Err(payload) => Err(panicked(self.kind.name(), &*payload)),
        };
        self.future = None;
        Poll::Ready(result)
    }

    fn complete(&mut self, result: Result<CompletionPayload, Error>, post: fn(&Queue, Completion)) {
        unregister(self.id);
        post(&self.queue, Completion::new(self.id, self.tag, self.kind, result));
        self.pending = None;
    }
}

impl Future for SubmittedOperation {
    type Output = ();

    fn poll(mut self: Pin<&mut SubmittedOperation>, context: &mut Context<'_>) -> Poll<()> {
        self.step(context).map(|result| self.complete(result, Queue::post))
    }
}
