//! `http`: the server's CPU time for a command over HTTP, versus the native protocol.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    AppendOptions, CallOptions, DataClass, EventBatch, EventFilter, NewEvent, ReadOptions, Stop,
    SubjectCondition, block_on,
};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::Failure;
use crate::context::{self, BenchContext};
use crate::cpu::CpuTimer;
use crate::report::Report;
use crate::server::{Server, TOKEN};
use crate::table::Table;

/// The initial number of events per subject.
const EVENTS: usize = 20;
const DATA: &str = r#"{"amount":1250,"currency":"EUR","reference":"00000000000f4240"}"#;
const EVENT_TYPE: &str = "deposited";
/// The protocols alternate this often in a round, which cancels the machine's drift.
const TURNS: usize = 4;

type ThreadResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let folder = context.path("http");
    context::remove(&folder)?;
    std::fs::create_dir_all(&folder)?;
    let file = folder.join("server.toml");
    std::fs::write(&file, "[http]\nenabled = true\n")?;
    let (built, file) = (&context.arguments.built, file.to_string_lossy());
    let server = Server::start(built, &folder, &["--config", &file])?;
    let mut table = Table::default();
    for round in context.rounds() {
        for class in [DataClass::NonPhi, DataClass::Phi] {
            for (callers, label) in [(1, "1 caller"), (16, "16 callers")] {
                let stream = format!("{}-{callers}-{round}", class.name());
                let [native, http] = measure(context, &server, (&stream, class), callers)?;
                let label = format!("{}, {label}", class.name());
                table.add(format!("{label}: native"), native, "µs");
                table.add(format!("{label}: HTTP"), http, "µs");
                table.add(format!("{label}: HTTP versus native"), http / native, "×");
            }
        }
    }
    server.stop()?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

/// The microseconds per command of the native protocol and of HTTP. Each subject gets one command.
fn measure(
    context: &BenchContext,
    server: &Server,
    (stream, class): (&str, DataClass),
    callers: usize,
) -> Result<[f64; 2], Failure> {
    let commands = context.amount(1_024, 32);
    load(&context.client(server)?, stream, class, 2 * TURNS * commands)?;
    let mut micros = [0.0; 2];
    for turn in 0..2 * TURNS {
        let is_http = matches!(turn % 4, 1 | 2);
        // Each turn connects anew: an idle connection would keep a lone caller off the fast path.
        let shared = (!is_http).then(|| context.client(server)).transpose()?;
        let timer = CpuTimer::start(server.pid())?;
        let work = |caller: usize| -> ThreadResult<()> {
            let numbers = (turn * commands + caller..(turn + 1) * commands).step_by(callers);
            let mut subjects = numbers.map(subject);
            match &shared {
                Some(client) => subjects.try_for_each(|it| native_command(client, stream, it)),
                None => {
                    let mut connection = BufReader::new(TcpStream::connect(&server.address)?);
                    connection.get_ref().set_nodelay(true)?;
                    subjects.try_for_each(|it| http_command(&mut connection, stream, &it))
                }
            }
        };
        std::thread::scope(|scope| {
            let threads = Vec::from_iter((0..callers).map(|n| scope.spawn(move || work(n))));
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| "a caller panicked")?)
        })
        .map_err(|error| error.to_string())?;
        micros[usize::from(is_http)] += timer.elapsed().as_secs_f64() * 1e6;
        shared.map(|client| client.close(1_000)).transpose()?;
    }
    Ok(micros.map(|total| total / (TURNS * commands) as f64))
}

fn subject(number: usize) -> String {
    format!("account/{number}")
}

fn event(subject: &str) -> NewEvent {
    NewEvent::new(DATA).event_type(EVENT_TYPE).subject(subject)
}

/// Each subject's events are one block, the cheapest read, which favors the native protocol.
fn load(client: &Client, stream: &str, class: DataClass, subjects: usize) -> Result<(), Failure> {
    let (call, stop) = (CallOptions::default(), Stop::default());
    let (client, options) = (client.to_async(), AppendOptions::default().create_stream(class));
    for number in 0..subjects {
        let events = EventBatch::from_events(vec![event(&subject(number)); EVENTS])?;
        block_on(client.append_named(&stop, stream, events, &options, &call))?;
    }
    Ok(())
}

fn native_command(client: &Client, stream: &str, subject: String) -> ThreadResult<()> {
    let (client, call, stop) = (client.to_async(), CallOptions::default(), Stop::default());
    let read = ReadOptions::default().filter(EventFilter::default().subject(&subject));
    let page = block_on(client.read_named(stream, &read, &call))?;
    check_count(page.count())?;
    let events = EventBatch::from_events([event(&subject)])?;
    let append =
        AppendOptions::default().condition(SubjectCondition::new(subject, page.resume_offset()));
    block_on(client.append_named(&stop, stream, events, &append, &call))?;
    Ok(())
}

#[derive(Deserialize)]
struct Events {
    events: Vec<IgnoredAny>,
    resume_offset: String,
}

fn http_command(
    connection: &mut BufReader<TcpStream>,
    stream: &str,
    subject: &str,
) -> ThreadResult<()> {
    let read = format!(r#"{{"stream":"{stream}","subjects":["{subject}"]}}"#);
    let Events { events, resume_offset } =
        serde_json::from_slice(&post(connection, "read", &read)?)?;
    check_count(events.len())?;
    let conditions = format!(r#"[{{"subject":"{subject}","since_offset":"{resume_offset}"}}]"#);
    let append = format!(
        r#"{{"type":"{EVENT_TYPE}","subject":"{subject}","data":{DATA},"conditions":{conditions}}}"#
    );
    post(connection, &format!("streams/{stream}/events"), &append).map(drop)
}

fn check_count(count: usize) -> ThreadResult<()> {
    if count == EVENTS { Ok(()) } else { Err(format!("a subject has {count} events").into()) }
}

fn post(connection: &mut BufReader<TcpStream>, path: &str, json: &str) -> ThreadResult<Vec<u8>> {
    let request = format!(
        "POST /v1/tenants/1/{path} HTTP/1.1\r\nHost: localhost\r\nUser-Agent: kimberlite-bench\r\n\
         Accept: */*\r\nAuthorization: Bearer {TOKEN}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{json}",
        json.len()
    );
    connection.get_mut().write_all(request.as_bytes())?;
    let mut head = String::new();
    while connection.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.ok_or("the response has no length")?.parse()?];
    connection.read_exact(&mut body)?;
    match head.starts_with("HTTP/1.1 200 ") {
        true => Ok(body),
        false => Err(String::from_utf8_lossy(&body).into()),
    }
}
