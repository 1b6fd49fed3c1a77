//! Reads events from files and standard input on a separate thread and passes them on in bounded
//! chunks, so that memory does not depend on their number.

use std::io::{self, IsTerminal};

use kimberlite::NewEvent;
use kimberlite::core::import::event_bytes;
use tokio::sync::mpsc;

use crate::failure::{CliResult, Failure};
use crate::output::note;
use crate::transfer::numbering::Numbering;
use crate::transfer::reader::EventReader;
use crate::transfer::settings::ReadSettings;
use crate::transfer::source::Source;

/// Size at which a chunk is passed on.
const CHUNK_BYTES: usize = 1 << 20;
/// Number of chunks that may wait to be appended.
const CHUNKS_AHEAD: usize = 4;

/// Consecutive events.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    /// The events.
    pub(crate) events: Vec<NewEvent>,
    /// Total size of the events, with their attributes.
    pub(crate) bytes: usize,
    /// Where the last event was found, for messages.
    pub(crate) place: Option<String>,
    /// The numberings that these events are the first of their source to use.
    pub(crate) numberings: Vec<Numbering>,
}

impl Chunk {
    pub(crate) fn push(&mut self, event: NewEvent) {
        self.bytes += event_bytes(&event);
        self.events.push(event);
    }

    pub(crate) fn append(&mut self, mut other: Chunk) {
        self.bytes += other.bytes;
        self.events.append(&mut other.events);
        self.numberings.append(&mut other.numberings);
        self.place = other.place;
    }
}

/// Starts reading. The channel ends at the end of the input or with an error.
pub(crate) fn start(
    sources: Vec<Source>,
    settings: ReadSettings,
    chunk_events: usize,
) -> CliResult<mpsc::Receiver<CliResult<Chunk>>> {
    let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD);
    if sources.iter().any(|source| matches!(source, Source::Stdin)) && io::stdin().is_terminal() {
        note("type one event per line; Ctrl-D ends the input");
    }
    let read = move || {
        let mut reader = ChunkReader { sender, chunk: Chunk::default(), chunk_events };
        let result = sources.iter().try_for_each(|source| reader.source(source, &settings));
        let result = result.and_then(|()| reader.send_chunk());
        if let Err(failure) = result {
            // Nobody is waiting if the append has failed.
            let _ = reader.sender.blocking_send(Err(failure));
        }
    };
    let thread = std::thread::Builder::new().name("kimberlite-input".to_string());
    thread
        .spawn(read)
        .map_err(|e| Failure::failed(format!("cannot start the input thread: {e}")))?;
    Ok(receiver)
}

struct ChunkReader {
    sender: mpsc::Sender<CliResult<Chunk>>,
    chunk: Chunk,
    chunk_events: usize,
}

impl ChunkReader {
    fn source(&mut self, source: &Source, settings: &ReadSettings) -> CliResult<()> {
        let mut reader = EventReader::open(source, settings)?;
        loop {
            let must_wait = reader.may_wait();
            let is_full = self.chunk.events.len() >= self.chunk_events;
            if must_wait || is_full || self.chunk.bytes >= CHUNK_BYTES {
                self.chunk.place = reader.last_place();
                self.send_chunk()?;
            }
            let known = reader.numberings().len();
            let Some(found) = reader.next_event()? else { break };
            self.chunk.push(found.event);
            self.chunk.numberings.extend_from_slice(&reader.numberings()[known..]);
        }
        self.chunk.place = reader.last_place();
        if reader.input.may_pause {
            // Nothing could be checked before.
            reader.line_notes().iter().for_each(|text| note(text));
        }
        Ok(())
    }

    /// Waits while the appends are behind; fails if they have ended.
    fn send_chunk(&mut self) -> CliResult<()> {
        if self.chunk.events.is_empty() {
            return Ok(());
        }
        let chunk = std::mem::take(&mut self.chunk);
        self.sender.blocking_send(Ok(chunk)).map_err(|_| Failure::failed("the append has ended"))
    }
}
