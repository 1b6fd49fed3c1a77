//! The engine library: the engine's side of [`kimberlite_local::abi`]. The C library, the Node
//! addon and the JNI library load it when they first open an embedded database.

use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};

use kimberlite_local::abi::encoding::Message;
use kimberlite_local::abi::{
    Buffer, EngineTable, LogSink, Outcome, Owner, Status, Versions, WakeHandle, contain_panic,
};
use kimberlite_local::{
    Call, Database, KeySources, LogSubscriber, OpenOptions, Payload, PendingReply, Reply, fork,
};
use kimberlite_wire::{Error, ErrorCode};

static TABLE: EngineTable = EngineTable {
    versions: Versions::OWN,
    set_log,
    open,
    handle,
    poll,
    close,
    before_fork,
    after_fork,
    take_inherited,
};

/// Returns the library's functions.
#[unsafe(no_mangle)]
pub extern "C" fn kimberlite_engine_table() -> *const EngineTable {
    &TABLE
}

fn empty(status: Status) -> Outcome {
    Outcome { status, bytes: Buffer::empty() }
}

fn encoded(status: Status, message: &impl Message) -> Outcome {
    Outcome { status, bytes: message.to_bytes().into() }
}

/// The panic's message is not passed on, because it may contain a user's data.
fn panicked() -> Error {
    Error::new(ErrorCode::Panic, "the engine library panicked; see standard error")
}

/// Runs the body of a function; an error or a panic becomes [`Status::Failed`].
fn boundary(body: impl FnOnce() -> Result<Outcome, Error>) -> Outcome {
    let result = contain_panic(body).unwrap_or_else(|| Err(panicked()));
    result.unwrap_or_else(|error| encoded(Status::Failed, &error))
}

extern "C" fn set_log(sink: LogSink) {
    static SINK: OnceLock<LogSink> = OnceLock::new();
    const SUBSCRIBER: LogSubscriber = LogSubscriber {
        max_level: || SINK.get().map_or(0, |sink| (sink.max_level)()),
        write: |level, target, text| {
            if let Some(sink) = SINK.get() {
                (sink.write)(level.number(), Vec::from(target).into(), text.into_bytes().into());
            }
        },
    };
    contain_panic(|| {
        SINK.set(sink).is_ok() && tracing::subscriber::set_global_default(SUBSCRIBER).is_ok()
    });
}

extern "C" fn open(options: Buffer, database: &mut Owner) -> Outcome {
    boundary(|| {
        let options = OpenOptions::from_bytes(options)?;
        let (opened, identity) = Database::open_linked(options, KeySources::default())?;
        *database = Owner::new(Box::new(opened));
        Ok(encoded(Status::Body, &identity))
    })
}

unsafe extern "C" fn close(database: &Owner) -> Outcome {
    boundary(|| {
        // SAFETY: the client passes what `open` created.
        unsafe { database.get::<Box<Database>>() }.map_or(Ok(()), |database| database.close())?;
        Ok(empty(Status::End))
    })
}

/// The progress of a call.
enum Stage {
    Rejected(Error),
    Body(PendingReply),
    Payload(Payload),
    Ended,
}

impl Stage {
    fn poll(&mut self, context: &mut Context<'_>) -> Result<Outcome, Error> {
        Ok(match self {
            Stage::Rejected(error) => return Err(error.clone()),
            Stage::Body(pending) => match Pin::new(pending).poll(context) {
                Poll::Pending => empty(Status::Pending),
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Ready(Ok(Reply { ref response, payload })) => {
                    let status =
                        if payload.is_some() { Status::BodyWithPayload } else { Status::Body };
                    *self = payload.map_or(Stage::Ended, Stage::Payload);
                    encoded(status, response)
                }
            },
            Stage::Payload(payload) => match payload.poll_chunk(context)? {
                Poll::Pending => empty(Status::Pending),
                Poll::Ready(Some(chunk)) => Outcome { status: Status::Chunk, bytes: chunk.into() },
                Poll::Ready(None) => {
                    *self = Stage::Ended;
                    empty(Status::End)
                }
            },
            Stage::Ended => empty(Status::End),
        })
    }
}

/// Returns [`Owner::none`] after a panic, which `poll` then reports.
unsafe extern "C" fn handle(database: &Owner, call: Buffer, payload: Buffer) -> Owner {
    let started = contain_panic(|| {
        // SAFETY: the client passes what `open` created.
        let database = unsafe { database.get::<Box<Database>>() }?;
        Some(Owner::new(Box::new(match Call::from_bytes(call) {
            Ok(call) => Stage::Body(database.handle(call, payload.into_bytes())),
            Err(error) => Stage::Rejected(error),
        })))
    });
    started.flatten().unwrap_or(Owner::none())
}

unsafe extern "C" fn poll(call: &mut Owner, waker: &WakeHandle) -> Outcome {
    // SAFETY: the client passes what `handle` created.
    let Some(stage) = (unsafe { call.get_mut::<Box<Stage>>() }) else {
        return encoded(Status::Failed, &panicked());
    };
    let outcome = boundary(|| waker.with_context(|context| stage.poll(context)));
    if outcome.status == Status::Failed {
        contain_panic(|| **stage = Stage::Ended);
    }
    outcome
}

extern "C" fn before_fork() {
    contain_panic(fork::prepare);
}

extern "C" fn after_fork() {
    contain_panic(fork::in_parent);
}

extern "C" fn take_inherited() -> i32 {
    contain_panic(fork::take_inherited).flatten().unwrap_or(-1)
}
