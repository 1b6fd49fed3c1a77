//! A caller that makes one blocking call after the other receives the answers on its own thread.
//! What ends its wait, and who else uses the client, must not notice.

use std::sync::Arc;
use std::thread;

use kimberlite_client::blocking::Client;
use kimberlite_client::{CallOptions, Config, ErrorCode, ExpectedOffset, Stop, StreamId, block_on};
use kimberlite_server::Server;
use kimberlite_testbed::TIMEOUT;

use crate::common::proxy::Proxy;
use crate::common::{
    LONG_MS, NO_DEADLINE, NONE, SecureServer, TOKEN, connect, events, expected, server, stream,
    texts,
};

/// Enough calls in turn for the caller to receive by itself; returns the next offset.
fn make_a_habit(client: &Client, s: StreamId) -> u64 {
    let first = client.stream_info(s, &NONE).expect("it is there").next_offset;
    for n in first..first + 30 {
        let done = client.append(s, ExpectedOffset::Any, events(n..n + 1), &NONE).expect("done");
        assert_eq!(done.first_offset, n);
    }
    first + 30
}

fn through(proxy: &Proxy) -> Client {
    let mut config = Config::new([proxy.address()]).token(TOKEN).timeout_ms(LONG_MS);
    config.options.reconnect_backoff_ms = 10;
    Client::connect(config).expect("connects")
}

/// A deadline, a stop and a close end a wait for a server that says nothing, each at once; after a
/// sleep of the connection the call goes on over another.
#[test]
fn a_wait_ends_whatever_ends_it() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    let client = through(&proxy);
    let s = stream(&client, "s");
    let next = make_a_habit(&client, s);

    proxy.sleep();
    let done = client.append(s, ExpectedOffset::Any, events(next..next + 1), &NONE);
    assert_eq!(done.expect("it is sent again").first_offset, next);

    make_a_habit(&client, s);
    proxy.black_hole(true);
    let options = CallOptions { timeout_ms: Some(200), ..NONE };
    let e = client.read(s, 0, 1, 0, &options).expect_err("silence");
    assert_eq!(e.code, ErrorCode::Timeout);

    let (stop, any) = (Arc::new(Stop::default()), ExpectedOffset::Any);
    let append = |client: &Client| {
        block_on(client.to_async().append_until(&stop, None, s, any, events(0..1), &NO_DEADLINE))
    };
    let stopped = interrupted(&server, append, |_| stop.request());
    assert_eq!(stopped.expect_err("stopped").code, ErrorCode::Cancelled);

    let read = |client: &Client| client.read(s, 0, 1, 0, &NO_DEADLINE);
    let closed = interrupted(&server, read, |client| client.close(LONG_MS).expect("it closes"));
    assert_eq!(closed.expect_err("closed").code, ErrorCode::Closed);
}

/// Makes a call that gets no response, and runs `interrupt` on another thread once it is sent.
fn interrupted<T>(
    server: &Server,
    call: impl FnOnce(&Client) -> T,
    interrupt: impl FnOnce(&Client) + Send,
) -> T {
    let proxy = Proxy::start(server.local_addr());
    let client = through(&proxy);
    make_a_habit(&client, stream(&client, "s"));
    proxy.black_hole(true);
    thread::scope(|scope| {
        scope.spawn(|| {
            proxy.wait_until_swallowed();
            interrupt(&client);
        });
        call(&client)
    })
}

/// Whoever uses the same client meanwhile gets every answer: a subscription, callers on other
/// threads and asynchronous calls, also right after the one that received.
#[test] // slow
fn others_get_their_answers() {
    let server = server();
    let client = connect(&server);
    let s = stream(&client, "s");
    let subscription = client.subscribe(s, 0, &NONE).expect("subscribes");
    let mut next = make_a_habit(&client, s);
    let core = client.to_async();
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    for _ in 0..20 {
        next = make_a_habit(&client, s);
        let info = runtime.block_on(core.stream_info(s, &NONE)).expect("it is there");
        assert_eq!(info.next_offset, next);
    }
    let callers = (0..4).map(|_| {
        let client = client.clone();
        thread::spawn(move || {
            for _ in 0..200 {
                let done = client.append(s, ExpectedOffset::Any, events(7..8), &NONE);
                let offset = done.expect("done").first_offset;
                let page = client.read(s, offset, 1, 0, &NONE).expect("a page");
                assert_eq!(texts(&page), expected(7..8));
            }
        })
    });
    callers.collect::<Vec<_>>().into_iter().for_each(|caller| caller.join().expect("no panic"));
    let mut followed = 0;
    while followed < next + 800 {
        let page = subscription.next(Some(TIMEOUT)).expect("it goes on");
        followed += texts(&page.expect("in time")).len() as u64;
    }
}

/// Large answers and small ones, over TLS as well, arrive whole; a connection that is cut between
/// two calls is made anew.
#[test] // slow
fn answers_arrive_whole() {
    let plain = server();
    let secure = SecureServer::start(false);
    let proxy = Proxy::start(plain.local_addr());
    let over_tls = Client::connect(secure.config()).expect("connects");
    for client in [through(&proxy), over_tls] {
        let s = stream(&client, "s");
        client.append(s, ExpectedOffset::Any, events(0..60_000), &NONE).expect("done");
        for _ in 0..5 {
            make_a_habit(&client, s);
            let page = client.read(s, 0, 60_000, 0, &NONE).expect("a page");
            let read = texts(&page);
            assert!(read.len() > 1000, "{}", read.len());
            assert_eq!(read, expected(0..read.len() as u64));
            proxy.cut();
        }
    }
}

#[cfg(target_os = "linux")]
mod event_loop {
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixDatagram;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Poll, Wake, Waker};

    use kimberlite_client::Poller;

    use super::*;

    /// Counts the wakeups that come from other threads.
    struct Loop {
        poller: Arc<Poller>,
        thread: thread::ThreadId,
        handoffs: AtomicUsize,
    }

    impl Wake for Loop {
        fn wake(self: Arc<Loop>) {
            if thread::current().id() != self.thread {
                self.handoffs.fetch_add(1, Ordering::SeqCst);
                self.poller.interrupt();
            }
        }
    }

    /// Runs concurrent reads until a round needs no handoff.
    fn read_without_handoffs(poller: &Arc<Poller>, client: &Client, s: StreamId) {
        let (core, thread) = (client.to_async(), thread::current().id());
        let own = Arc::new(Loop { poller: poller.clone(), thread, handoffs: AtomicUsize::new(0) });
        let waker = Waker::from(own.clone());
        let mut context = Context::from_waker(&waker);
        kimberlite_testbed::wait_until("a round without handoffs", || {
            for _ in 0..3 {
                own.handoffs.store(0, Ordering::SeqCst);
                let mut reads: Vec<_> =
                    (0..6).map(|_| Box::pin(core.read(s, 0, 3000, 0, &NONE))).collect();
                let mut pages = Vec::new();
                loop {
                    reads.retain_mut(|read| {
                        match poller.enter(|| read.as_mut().poll(&mut context)) {
                            Poll::Ready(page) => {
                                pages.push(page.expect("a page"));
                                false
                            }
                            Poll::Pending => true,
                        }
                    });
                    if reads.is_empty() {
                        break;
                    }
                    poller.receive(&poller.wait(None));
                }
                assert!(pages.iter().all(|page| page.count() == 3000));
            }
            own.handoffs.load(Ordering::SeqCst) == 0 && poller.has_sockets()
        });
    }

    /// A loop receives concurrent responses itself, over TLS and after a reconnect too. If it
    /// stalls, it loses the sockets.
    #[test]
    fn it_receives_until_it_stalls() {
        let (plain, secure) = (server(), SecureServer::start(false));
        let proxy = Proxy::start(plain.local_addr());
        let wake = UnixDatagram::unbound().expect("a socket");
        let (poller, _) = Poller::for_event_loop(wake.as_raw_fd()).expect("a poller");
        for client in [through(&proxy), Client::connect(secure.config()).expect("connects")] {
            let s = stream(&client, "s");
            client.append(s, ExpectedOffset::Any, events(0..3000), &NONE).expect("done");
            read_without_handoffs(&poller, &client, s);
            proxy.cut();
            read_without_handoffs(&poller, &client, s);
            kimberlite_testbed::wait_until("the loan expires", || !poller.has_sockets());
        }
    }
}
