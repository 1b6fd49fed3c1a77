//! Bounds a wait by a timeout.

use std::task::{Context, Poll};
use std::time::Duration;

use kimberlite_wire::Error;

use super::timer::Timer;

/// The result of `poll`, or `None` if the timeout expires first.
pub(crate) async fn within<T>(
    timeout: Option<Duration>,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Result<Option<T>, Error> {
    let mut timer = timeout.map(Timer::after);
    std::future::poll_fn(|context| match (poll(context), &mut timer) {
        (Poll::Ready(value), _) => Poll::Ready(Ok(Some(value))),
        (Poll::Pending, Some(timer)) => timer.poll(context).map_ok(|()| None),
        (Poll::Pending, None) => Poll::Pending,
    })
    .await
}
