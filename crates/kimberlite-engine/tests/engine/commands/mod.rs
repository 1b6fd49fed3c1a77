//! The operations `load_histories` and `commit_command`.

mod access;
mod histories;
mod request_ids;
mod versions;

use kimberlite_wire::runs::RunView;
use kimberlite_wire::*;

use crate::removal::site::lossy;
use crate::support::*;

/// A subject of the stream `s`, or with an empty one the whole stream. Its summaries are `closed`.
pub fn part(subject: &str) -> CommandPart {
    CommandPart {
        stream: "s".into(),
        creates_stream: true,
        data_class: DataClass::NonPhi.number(),
        subject: subject.into(),
        summary_types: vec!["closed".into(), "closed.v1".into()],
        ..CommandPart::default()
    }
}

pub fn lenient(subject: &str) -> CommandPart {
    CommandPart { skips_removed: true, ..part(subject) }
}

pub fn append_only(subject: &str) -> CommandPart {
    CommandPart { is_append_only: true, ..part(subject) }
}

/// A part with a state that the command has not loaded itself.
pub fn snapshot(part: CommandPart, known: HistoryVersion) -> CommandPart {
    CommandPart { known, is_snapshot: true, ..part }
}

/// The data `S` is a summary.
pub fn decided(data: &str) -> NewEvent {
    NewEvent::new(data).event_type(if data == "S" { "closed" } else { "moved" })
}

#[derive(Debug)]
pub struct Load {
    pub body: LoadHistoriesResponse,
    /// For each part, its events' data.
    pub texts: Vec<String>,
    /// The metadata of all events.
    pub metadata: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Command {
    pub parts: Vec<CommandPart>,
    pub request_id: String,
    pub fingerprint: Vec<u8>,
    pub producer_id: u64,
    pub max_bytes: u64,
    pub as_of: Option<u64>,
}

pub fn command<const N: usize>(parts: [CommandPart; N]) -> Command {
    Command { parts: parts.into(), ..Command::default() }
}

impl Command {
    pub fn id(self, request_id: &str) -> Command {
        Command { request_id: request_id.into(), ..self }
    }

    pub fn body(self, fingerprint: &str) -> Command {
        Command { fingerprint: fingerprint.into(), ..self }
    }

    pub fn load(&self, client: &Client) -> Result<Load, Error> {
        let mut request = Tagged::from(Request::LoadHistories(LoadHistoriesRequest {
            parts: self.parts.clone(),
            request_id: self.request_id.clone(),
            fingerprint: self.fingerprint.clone(),
            max_bytes: self.max_bytes,
            stale: true,
        }));
        if let Some(position) = self.as_of {
            request.tags.set(tag::AS_OF, position);
        }
        let response = client.call(request)?;
        let Response::LoadHistories(body) = response.body else { panic!("another response") };
        let bytes = drain(response.payload.unwrap(), 5_000)?;
        let mut rest = &bytes[..];
        let mut data = Vec::new();
        let mut metadata = Vec::new();
        while let Some((run, len)) = RunView::parse(rest).unwrap() {
            data.extend(run.events.iter().map(lossy));
            metadata.extend(
                run.attributes.column(Attribute::Metadata).into_iter().flatten().map(lossy),
            );
            rest = &rest[len..];
        }
        let mut data = data.into_iter();
        let texts = body.parts.iter().map(|it| data.by_ref().take(it.count as usize).collect());
        let texts = texts.collect();
        assert_eq!(data.len(), 0);
        Ok(Load { body, texts, metadata })
    }

    /// The same command with the versions of a load.
    pub fn loaded(&self, client: &Client) -> Result<Command, Error> {
        let mut loaded = self.clone();
        for (part, history) in loaded.parts.iter_mut().zip(self.load(client)?.body.parts) {
            part.known = history.version;
            part.is_snapshot = false;
        }
        Ok(loaded)
    }

    /// The same command with snapshots of the current states.
    pub fn with_snapshots(&self, client: &Client) -> Command {
        let mut parts = self.clone().id("").loaded(client).unwrap().parts;
        parts.iter_mut().for_each(|part| part.is_snapshot = true);
        Command { parts, ..self.clone() }
    }

    /// Each character of a part's text is an event.
    pub fn start(
        &self,
        client: &Client,
        texts: &[&str],
    ) -> impl Future<Output = Result<CommitCommandResponse, Error>> + use<> {
        let mut parts = self.parts.clone();
        parts.iter_mut().zip(texts).for_each(|(part, text)| part.count = text.len() as u32);
        let all = texts.concat();
        let batch =
            EventBatch::from_events(all.chars().map(|it| decided(&it.to_string()))).unwrap();
        let request = CommitCommandRequest {
            parts,
            request_id: self.request_id.clone(),
            fingerprint: self.fingerprint.clone(),
            producer_id: self.producer_id,
            sequence: 1,
            acked_below: 1,
            count: batch.count(),
            payload_crc: batch.crc(),
        };
        let response = client.start(Request::CommitCommand(request), batch.payload().clone());
        async move {
            let Response::CommitCommand(body) = response.await?.body else {
                panic!("another response")
            };
            Ok(body)
        }
    }

    pub fn commit(&self, client: &Client, texts: &[&str]) -> Result<CommitCommandResponse, Error> {
        block_on(self.start(client, texts))
    }

    /// Loads and commits.
    pub fn run(&self, client: &Client, texts: &[&str]) -> Result<CommitCommandResponse, Error> {
        self.loaded(client)?.commit(client, texts)
    }
}

/// Runs a command on one subject, and returns its new version.
pub fn emit(client: &Client, subject: &str, text: &str) -> HistoryVersion {
    command([part(subject)]).run(client, &[text]).unwrap().versions[0]
}

pub fn version_of(client: &Client, part: CommandPart) -> HistoryVersion {
    command([part]).load(client).unwrap().body.parts[0].version
}

/// A part's events, or what it has lost.
pub fn state(client: &Client, part: CommandPart) -> String {
    let mut load = command([part.clone()]).load(client).unwrap();
    let history = &load.body.parts[0];
    if history.version.is_whole || part.skips_removed {
        return load.texts.remove(0);
    }
    assert_eq!(history.count, 0);
    if history.has_expired { "expired".into() } else { "erased".into() }
}
