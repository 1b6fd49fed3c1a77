//! Hostile clients against the real binary, measured from outside: whatever they do, its memory
//! stays within limits, and a well-behaved client is always served.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_testbed::{TIMEOUT, in_own_process, test_size, wait_until};
use kimberlite_wire::frame::{FrameHeader, encode_frame_head, flag};
use kimberlite_wire::{ErrorCode, EventBatch, FrameKind, Operation, QueryRequest, Request};

use crate::common::{
    ANY, RawClient, append, assert_error, credit_bytes, hello, read, request_bytes,
};
use crate::process::{ServerProcess, TOKEN};

/// Low limits, so that they are reached soon, except for a timeout that well-behaved clients need
/// on a busy machine.
const LOW_LIMITS: &str = "tenants = [1, 2]\n[limits]\ntotal_queue_bytes = 37748736\n\
    tenant_queue_bytes = 18874368\nconnection_queue_bytes = 17825792\n\
    total_buffer_bytes = 8388608\nstall_timeout_ms = 2000\nmax_handshakes = 64\n\
    handshake_timeout_ms = 600000\n";
const QUEUE_BYTES: f64 = 37_748_736.0;
const BUFFER_BYTES: f64 = 8_388_608.0;
/// What every connection may buffer, whatever others do.
const ALWAYS_BYTES: f64 = 4_096.0;
/// Allowance above the accounted bytes: the program, its threads, the allocator's free memory, and
/// the log in memory.
const RESIDENT_MARGIN: u64 = 160 << 20;

fn open(address: SocketAddr, tenant_id: u64) -> RawClient<TcpStream> {
    RawClient::open(address, tenant_id, TOKEN)
}

/// Appends an event and reads it back.
fn append_and_read(raw: &mut RawClient<TcpStream>) {
    let stream_id = raw.create_stream("good");
    let appended = raw.append(stream_id, &[b"a good event"]).unwrap();
    let last = read(stream_id, appended.first_offset, 1);
    assert!(!raw.call(&last).unwrap().1.is_empty());
}

/// Appends and reads as tenant 2 until it is stopped, and records its longest wait.
struct GoodClient {
    stop: Arc<AtomicBool>,
    longest_ms: Arc<AtomicU64>,
    thread: Option<JoinHandle<u64>>,
}

impl GoodClient {
    fn start(address: SocketAddr) -> GoodClient {
        let stop = Arc::new(AtomicBool::new(false));
        let longest_ms = Arc::new(AtomicU64::new(0));
        let (stopped, longest) = (stop.clone(), longest_ms.clone());
        let thread = thread::spawn(move || {
            let mut done = 0;
            while done <= 3 || !stopped.load(Ordering::SeqCst) {
                let start = Instant::now();
                // A new connection each time, because new ones must be accepted as well.
                append_and_read(&mut open(address, 2));
                longest.fetch_max(start.elapsed().as_millis() as u64, Ordering::SeqCst);
                done += 1;
                thread::sleep(Duration::from_millis(5));
            }
            done
        });
        GoodClient { stop, longest_ms, thread: Some(thread) }
    }

    /// Stops the client, which must have been served. The duration depends on the machine's load
    /// and is only printed.
    fn finish(mut self) {
        self.stop.store(true, Ordering::SeqCst);
        let done = self.thread.take().unwrap().join().expect("the good client failed");
        let longest_ms = self.longest_ms.load(Ordering::SeqCst);
        println!("the good client: {done} rounds, the longest {longest_ms} ms");
        assert!(done > 3, "{done} rounds, the longest {longest_ms} ms");
    }
}

/// Checks the memory until a condition holds: accounted bytes must stay within the limits, resident
/// memory not far above.
fn watch(
    server: &ServerProcess,
    connections: usize,
    what: &str,
    condition: impl Fn(&BTreeMap<String, f64>) -> bool,
) {
    let (mut most, mut requests, mut buffers) = (0, 0.0_f64, 0.0_f64);
    server.wait_for_metrics(what, |now| {
        requests = requests.max(now[r#"kimberlite_memory_bytes{held_by="requests"}"#]);
        buffers = buffers.max(now[r#"kimberlite_memory_bytes{held_by="buffers"}"#]);
        most = most.max(server.resident_bytes());
        condition(now)
    });
    println!("most: requests {requests}, buffers {buffers}, resident {} MiB", most >> 20);
    assert!(requests <= QUEUE_BYTES, "{requests} bytes of requests");
    // One response per thread that is built as a whole may exceed the limit.
    let buffers_bound = BUFFER_BYTES + connections as f64 * ALWAYS_BYTES + (8 << 20) as f64;
    assert!(buffers <= buffers_bound, "{buffers} bytes are buffered");
    let bound = (QUEUE_BYTES + BUFFER_BYTES) as u64 + RESIDENT_MARGIN;
    assert!(most <= bound, "{most} bytes are resident");
}

fn big_append(stream_id: u64, bytes: usize) -> (Request, Bytes) {
    append(stream_id, ANY, &EventBatch::from_events([vec![7; bytes]]).unwrap())
}

/// Creates a stream of tenant 1 with some megabytes of events.
fn fill(server: &ServerProcess, megabytes: usize) -> u64 {
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    let stream_id = raw.create_stream("big");
    for _ in 0..megabytes {
        let (request, payload) = big_append(stream_id, 1 << 20);
        let id = raw.send(&request, &payload);
        raw.appended(id).unwrap();
    }
    stream_id
}

/// Many unfinished large frames, unread responses and floods of requests: memory stays within its
/// limits, clients that do not read are disconnected, and everything is released afterwards.
#[test] // slow
fn floods_are_bounded() {
    let server = ServerProcess::start(LOW_LIMITS);
    let stream_id = fill(&server, 8);
    let good = GoodClient::start(server.address);
    let (request, payload) = big_append(stream_id, 8 << 20);
    let large_frame = request_bytes(9, &request, &payload, 0);
    let (reader_count, flood_count) = test_size((30, 1), (100, 4));
    let liars: Vec<_> = (0..40_u64)
        .map(|_| {
            let mut raw = open(server.address, 1);
            raw.send_bytes(&large_frame[..10_000]);
            raw
        })
        .collect();
    let readers: Vec<_> = (0..reader_count)
        .map(|_| {
            let mut raw = open(server.address, 1);
            // In a single write, because the server may disconnect after the first request.
            let mut bytes = Vec::new();
            for id in 100..120 {
                bytes.extend(request_bytes(id, &read(stream_id, 0, u64::MAX), &[], 0));
                bytes.extend(credit_bytes(id, u64::MAX));
            }
            raw.send_bytes(&bytes);
            raw
        })
        .collect();
    let mut flooding = Vec::new();
    for _ in 0..flood_count {
        let mut raw = open(server.address, 1);
        let wrong = read(stream_id, u64::MAX, 1);
        flooding.push(thread::spawn(move || {
            // Until the server disconnects the client because it does not read.
            for id in 100..2_000_000 {
                if raw.stream.write_all(&request_bytes(id, &wrong, &[], 0)).is_err() {
                    return true;
                }
            }
            false
        }));
    }
    let dropped = r#"kimberlite_bound_reached_total{bound="limits.stall_timeout_ms"}"#;
    let description = "clients that do not read are disconnected";
    let all = f64::from(reader_count + flood_count);
    watch(&server, 200, description, |now| now.get(dropped).is_some_and(|count| *count >= all));
    for flood in flooding {
        assert!(flood.join().unwrap(), "a client that does not read was never disconnected");
    }
    good.finish();
    drop((liars, readers));
    server.wait_for_metrics("everything is released", |now| {
        now[r#"kimberlite_memory_bytes{held_by="requests"}"#] == 0.0
            && now[r#"kimberlite_memory_bytes{held_by="buffers"}"#] == 0.0
    });
}

/// The memory of queries is limited in total: one too many gets OVERLOADED with the name of the
/// limit, small ones still work, and later there is room again.
#[test]
fn memory_of_queries_is_bounded() {
    let toml = "tenants = [1, 2]\n[query]\nmemory_bytes = 67108864\ntotal_memory_bytes = 33554432\n\
        tenant_memory_bytes = 16777216\n";
    let server = ServerProcess::start(toml);
    let stream_id = fill(&server, 24);
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    let query = |sql: &str| {
        Request::Query(QueryRequest { sql: sql.to_string(), ..QueryRequest::default() })
    };
    let sorted = query("SELECT length(data), data FROM big ORDER BY hex(substr(data, 1, 9)), id");
    assert_error(raw.call(&sorted), ErrorCode::Overloaded, "query_tenant_memory_bytes");
    raw.call(&query("SELECT count(*) FROM big WHERE length(data) = 1048576")).unwrap();
    raw.call(&read(stream_id, 0, 1)).unwrap();
    server.wait_for_metrics("it is released", |now| {
        now[r#"kimberlite_memory_bytes{held_by="queries"}"#] == 0.0
    });
    let fits = query("SELECT id FROM big ORDER BY hex(substr(data, 1, 9)), id");
    raw.call(&fits).unwrap();
}

/// Strangers that send their hello slowly, or not at all, only evict each other.
#[test]
fn slow_hellos_keep_nobody_out() {
    let server = ServerProcess::start(LOW_LIMITS);
    let bytes = request_bytes(1, &hello(1, TOKEN), &[], 0);
    let mut slow: Vec<(TcpStream, usize)> = Vec::new();
    for _ in 0..20 {
        for (stream, sent) in &mut slow {
            // Evicted connections are closed.
            let _ = stream.write_all(&bytes[*sent..=*sent]);
            *sent += 1;
        }
        // Each good client arrives before some strangers, but not before enough to evict it, as one
        // on a stalled thread of its own would.
        let mut good = RawClient::connect(server.address);
        slow.extend((0..25).map(|_| (TcpStream::connect(server.address).unwrap(), 0)));
        good.hello(2, TOKEN).unwrap();
        append_and_read(&mut good);
    }
    let now = server.metrics();
    assert!(now[r#"kimberlite_connections{state="handshake"}"#] <= 64.0);
    assert!(now[r#"kimberlite_bound_reached_total{bound="limits.max_handshakes"}"#] > 300.0);
}

/// Without free file descriptors the server neither spins nor hangs: new clients get OVERLOADED one
/// after the other, connected clients are served, and later everyone is again.
#[test]
fn files_may_run_out() {
    let server = ServerProcess::start_with_files(64, "[limits]\nhandshake_timeout_ms = 600000\n");
    server.wait_for_log("LimitNOFILE");
    let mut inside = RawClient::open(server.address, 1, TOKEN);
    let stream_id = inside.create_stream("inside");
    // These send nothing and hold their descriptors; the others arrive after them.
    let held: Vec<_> = (0..60).map(|_| TcpStream::connect(server.address).unwrap()).collect();
    let later: Vec<_> = (0..20)
        .map(|_| {
            let mut stream = TcpStream::connect(server.address).unwrap();
            stream.write_all(&request_bytes(1, &hello(1, TOKEN), &[], 0)).unwrap();
            stream
        })
        .collect();
    server.wait_for_log("cannot accept connections");
    let before = server.processor_ticks();
    let (start, mut refused) = (Instant::now(), 0);
    while start.elapsed() < Duration::from_secs(3) {
        inside.append(stream_id, &[b"one"]).unwrap();
        thread::sleep(Duration::from_millis(50));
    }
    let ticks = server.processor_ticks() - before;
    assert!(ticks < 100, "{ticks} hundredths of a second in three seconds of waiting");
    for mut stream in later {
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut answer = Vec::new();
        let mut buffer = [0; 4_096];
        while let Ok(count @ 1..) = stream.read(&mut buffer) {
            answer.extend_from_slice(&buffer[..count]);
            if answer.len() > 64 {
                break;
            }
        }
        refused += u32::from(String::from_utf8_lossy(&answer).contains("no free file descriptor"));
    }
    assert!(refused > 0, "nobody got the error");
    inside.append(stream_id, &[b"two"]).unwrap();
    drop(held);
    // Clients are refused until the server has noticed that.
    wait_until("clients are accepted again", || {
        let mut raw = RawClient::connect(server.address);
        raw.send(&hello(1, TOKEN), &[]);
        raw.receive().is_some_and(|frame| !frame.header.has(flag::ERROR))
    });
}

/// A frame that is not completed in time ends its connection with TIMEOUT and the name of the
/// limit.
#[test]
fn unfinished_frames_end_their_connection() {
    let server = ServerProcess::start(LOW_LIMITS);
    let stream_id = fill(&server, 1);
    for len in [10, 40] {
        let mut raw = RawClient::open(server.address, 1, TOKEN);
        let start = Instant::now();
        raw.send_bytes(&request_bytes(5, &read(stream_id, 0, 1), &[], 0)[..len]);
        let error = raw.last_error();
        assert_eq!(error.code, ErrorCode::Timeout, "{error}");
        assert!(error.detail.contains("limits.stall_timeout_ms"), "{error}");
        assert!(start.elapsed() >= Duration::from_secs(2));
    }
}

/// Thousands of idle connections need little memory each and do not affect another client.
#[test] // slow
fn thousands_of_idle_connections() {
    in_own_process(|| {
        // The server raises its own limit; the test needs as many sockets itself.
        use rustix::process::{Resource, getrlimit, setrlimit};
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum;
        setrlimit(Resource::Nofile, limit).unwrap();
        let possible = limit.maximum.unwrap_or(u64::MAX).saturating_sub(2_500) as usize;
        let count = test_size(2_000, 10_000).min(possible);
        let limits = "max_connections = 12000\nidle_timeout_ms = 3600000\n";
        let server = ServerProcess::start(&format!("tenants = [1, 2]\n[limits]\n{limits}"));
        let before = server.resident_bytes();
        let mut idle: Vec<RawClient<TcpStream>> = Vec::with_capacity(count);
        while idle.len() < count {
            idle.push(RawClient::open(server.address, 1, TOKEN));
        }
        let good = GoodClient::start(server.address);
        // The good client has buffers while it works.
        good.finish();
        server.wait_for_metrics("nothing is buffered", |now| {
            now[r#"kimberlite_memory_bytes{held_by="buffers"}"#] == 0.0
        });
        let each = server.resident_bytes().saturating_sub(before) / count as u64;
        println!("{count} idle connections, {each} bytes each");
        assert!(each < 12 << 10, "{each} bytes for an idle connection");
        idle[count / 2].call(&Request::ListStreams(Default::default())).unwrap();
    });
}

/// Overflowing or repeated credit, and credit or cancels for unknown requests, have no effect; an
/// invalid credit frame ends the connection.
#[test]
fn credits_and_cancels_for_nobody() {
    let server = ServerProcess::start(LOW_LIMITS);
    let stream_id = fill(&server, 4);
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    for id in [0, 1, 77, u64::MAX] {
        raw.credit(id, u64::MAX);
        raw.send_frame(FrameKind::Cancel, id, &[]);
    }
    let id = raw.send(&read(stream_id, 0, u64::MAX), &[]);
    for _ in 0..100 {
        raw.credit(id, u64::MAX);
    }
    assert!(raw.answer(id).unwrap().1.len() > 4 << 20);
    raw.credit(id, u64::MAX);
    raw.send_frame(FrameKind::Cancel, id, &[]);
    raw.call(&read(stream_id, 0, 1)).unwrap();
    // A truncated credit frame ends the connection.
    raw.send_frame(FrameKind::Credit, id, &[1, 2, 3]);
    assert_eq!(raw.last_error().code, ErrorCode::Protocol);
}

/// A random number generator: xorshift64*.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) as usize % bound
    }
}

/// The bytes of one hostile connection: well-formed frames with damage.
fn damaged(random: &mut Random, stream_id: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    for number in 0..1 + random.below(6) as u64 {
        let (request, payload) = match random.below(4) {
            0 => big_append(stream_id, 1 + random.below(5_000)),
            1 => (Request::ListStreams(Default::default()), Bytes::new()),
            _ => (read(stream_id, random.below(9) as u64, 5), Bytes::new()),
        };
        let mut frame = request_bytes(number + 1, &request, &payload, 0);
        match random.below(8) {
            // Flip a bit anywhere.
            0 => {
                let at = random.below(frame.len());
                frame[at] ^= 1 << random.below(8);
            }
            // Truncate the frame, so that the next one begins within it.
            1 => frame.truncate(random.below(frame.len())),
            // A random header with a valid checksum.
            2 => {
                frame.clear();
                let kind = FrameKind::from_number(random.below(6) as u8 + 1);
                let operation = random.below(20) as u16;
                let kind = kind.unwrap_or(FrameKind::Request);
                let body = vec![random.below(256) as u8; random.below(100)];
                let payload_len = random.below(1 << 20) as u32;
                let (id, flags) = (random.below(4) as u64, random.below(256) as u8);
                encode_frame_head(kind, flags, operation, id, 1, &body, payload_len, &mut frame);
            }
            // An unknown frame kind or framing version.
            3 => frame[if random.below(2) == 0 { 3 } else { 4 }] = random.below(256) as u8,
            // Wrong lengths.
            4 => frame[16 + random.below(8)] = random.below(256) as u8,
            _ => {}
        }
        bytes.extend(frame);
    }
    bytes
}

/// Damaged streams of frames end quickly in responses, errors or closed connections, without harm.
/// Failures print their seed; KIMBERLITE_SEED repeats it, KIMBERLITE_ROUNDS runs more.
#[test]
fn damaged_streams_do_no_harm() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = number("KIMBERLITE_SEED").unwrap_or(1);
    let rounds = number("KIMBERLITE_ROUNDS").unwrap_or(300);
    let server = ServerProcess::start(LOW_LIMITS);
    let stream_id = fill(&server, 1);
    let good = GoodClient::start(server.address);
    for seed in first..first + rounds {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let mut raw = RawClient::open(server.address, 1, TOKEN);
        let bytes = damaged(&mut random, stream_id);
        // The server may close the connection before everything is sent.
        let _ = raw.stream.write_all(&bytes);
        let _ = raw.stream.shutdown(std::net::Shutdown::Write);
        let mut answers = 0;
        while let Some(frame) = raw.receive() {
            answers += 1;
            assert!(answers < 1_000, "seed {seed} causes endless responses");
            let known = Operation::from_number(frame.header.operation).is_some();
            let FrameHeader { operation, .. } = frame.header;
            assert!(known || operation < 20, "seed {seed}: {frame:?}");
        }
    }
    let now = server.metrics();
    assert_eq!(now.get(r#"kimberlite_requests_total{operation="read",outcome="INTERNAL"}"#), None);
    assert_eq!(
        now.get(r#"kimberlite_requests_total{operation="append",outcome="INTERNAL"}"#),
        None
    );
    assert!(!server.errors().contains("panic"), "{}", server.errors());
    good.finish();
}

/// Connects from another address of this machine.
fn connect_from(from: [u8; 4], to: SocketAddr) -> RawClient<TcpStream> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let stream = runtime.block_on(async {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from((from, 0))).unwrap();
        socket.connect(to).await.unwrap()
    });
    let stream = stream.into_std().unwrap();
    stream.set_nonblocking(false).unwrap();
    RawClient::over(stream)
}

/// A client address that guesses tokens has to wait and gets OVERLOADED meanwhile, even with a
/// valid token; other addresses and open connections are not affected.
#[test]
fn guessing_stops_the_guesser_only() {
    let toml =
        "tenants = [1, 2]\n[limits]\nauth_failures_burst = 20\nauth_failures_per_minute = 1\n";
    let server = ServerProcess::start(toml);
    let mut open = connect_from([127, 0, 0, 9], server.address);
    open.hello(1, TOKEN).unwrap();
    let good = GoodClient::start(server.address);
    let mut codes = Vec::new();
    for number in 0..200 {
        let mut raw = connect_from([127, 0, 0, 9], server.address);
        let token = if number == 150 { TOKEN.to_string() } else { format!("guess {number}") };
        codes.push(raw.hello(1, &token).unwrap_err().code);
    }
    let wrong = codes.iter().take_while(|code| **code == ErrorCode::AuthFailed).count();
    assert!((20..=23).contains(&wrong), "{wrong} guesses were checked");
    let later = codes[wrong..].iter().filter(|code| **code == ErrorCode::AuthFailed).count();
    assert!(later <= 3, "{later} more guesses were checked");
    assert!(
        codes[wrong..]
            .iter()
            .all(|code| { matches!(code, ErrorCode::Overloaded | ErrorCode::AuthFailed) })
    );
    open.call(&Request::ListStreams(Default::default())).unwrap();
    good.finish();
}

/// A client that vanishes silently is disconnected after the idle timeout.
#[test]
fn half_open_connections_end() {
    let server = ServerProcess::start("[limits]\nidle_timeout_ms = 1000\n");
    let start = Instant::now();
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    assert_eq!(raw.receive().unwrap().header.kind, FrameKind::Goaway);
    assert!(raw.receive().is_none());
    assert!(start.elapsed() > Duration::from_millis(900));
    server.wait_for_metrics("it is gone", |now| {
        now[r#"kimberlite_connections{state="open"}"#] == 0.0
    });
}

/// Measures how long comparing a token takes for right and wrong ones:
/// `cargo test -p kimberlite-server --test server token_timing -- --ignored --nocapture`.
#[test]
#[ignore = "benchmark"]
fn token_timing() {
    let hash = kimberlite_server::TokenHash::of(TOKEN).unwrap();
    let wrong: String = TOKEN.chars().rev().collect();
    let mut nanoseconds = [Vec::new(), Vec::new()];
    for round in 0..400_000 {
        let side = round % 2;
        let token = if side == 0 { TOKEN } else { &wrong };
        let start = Instant::now();
        assert_eq!(std::hint::black_box(hash.matches(std::hint::black_box(token))), side == 0);
        nanoseconds[side].push(start.elapsed().as_nanos() as f64);
    }
    let [right, wrong] = nanoseconds.map(|mut all| {
        all.sort_by(f64::total_cmp);
        // Leave out samples that the system interrupted.
        all.truncate(all.len() * 95 / 100);
        let mean = all.iter().sum::<f64>() / all.len() as f64;
        let variance = all.iter().map(|n| (n - mean) * (n - mean)).sum::<f64>() / all.len() as f64;
        (mean, variance / all.len() as f64)
    });
    let t = (right.0 - wrong.0) / (right.1 + wrong.1).sqrt();
    println!("right {:.1} ns, wrong {:.1} ns, Welch's t {t:.2}", right.0, wrong.0);
}
