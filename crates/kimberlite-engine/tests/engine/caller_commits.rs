//! Small appends that the calling thread commits itself.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Waker};

use kimberlite_engine::EngineOptions;
use kimberlite_testbed::wait_until;

use crate::support::*;

/// If a call may block its thread and the queue is empty, its append is durable before the future
/// is first polled. For other calls the commit thread commits.
#[test]
fn a_thread_that_may_block_commits_by_itself() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(EngineOptions::folder(folder.path()));
    let writer = writer(&engine);
    let stream = writer.stream("direct");
    let batch = events(["event"]);
    let blocking = Client { may_block: true, ..writer.clone() };
    // After the previous append the commit thread may not be asleep yet.
    wait_until("the calling thread commits an append", || {
        let mut append = pin!(blocking.start_append(stream, ANY, &batch, NO_KEY));
        let ready = append.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        if !ready {
            block_on(append).unwrap();
        }
        ready
    });
    writer.append(stream, &[b"event"]).unwrap();
    let next_offset = writer.info(stream).unwrap().next_offset;
    assert_eq!(writer.data(stream).len() as u64, next_offset);
}

/// Threads that may block do not commit one after the other: they share groups.
#[test]
fn threads_that_may_block_share_groups() {
    const THREADS: u64 = 8;
    const APPENDS: u64 = 50;
    let folder = tempfile::tempdir().unwrap();
    let engine = open(EngineOptions::folder(folder.path()));
    let writer = Client { may_block: true, ..writer(&engine) };
    let stream = writer.stream("shared");
    let groups = || engine.commit_stats().groups.load(Ordering::Relaxed);
    let before = groups();
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                for _ in 0..APPENDS {
                    writer.append(stream, &[b"event"]).unwrap();
                }
            });
        }
    });
    assert_eq!(writer.data(stream).len() as u64, THREADS * APPENDS);
    let made = groups() - before;
    assert!(made < THREADS * APPENDS, "{made} groups");
}
