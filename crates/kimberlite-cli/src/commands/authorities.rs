//! Compares the assigning authorities of an import with those of earlier imports into any stream.
//!
//! They are kept in a stream of the tenant, so that every machine sees them. Looking up the
//! subjects instead would name each patient in the audit trail, which no erasure changes.

use kimberlite::{Client, ErrorCode, NewEvent, StreamId, StreamInfo};

use super::appender::{Appender, Class, open_stream};
use super::read::Pages;
use crate::failure::{CliResult, Failure, exit};
use crate::output::note;
use crate::transfer::identity;
use crate::transfer::numbering::{Numbering, Numberings};

/// The stream that has an event for each numbering.
const REGISTRY: &str = "import_authorities";
const EVENT_TYPE: &str = "import.authority";
/// How often to compare again after a concurrent import has added its own numberings.
const MAX_ATTEMPTS: usize = 16;
/// How many of a stream's last events are searched for one with a subject.
const MAX_SAMPLED_EVENTS: u64 = 16;

/// The numberings of one command.
pub(crate) struct AuthorityCheck<'a> {
    stream: &'a str,
    confirmed: &'a [String],
    own: Numberings,
    /// How many of them have been compared and registered.
    settled: usize,
}

/// The streams that the token can read, among the two that matter.
struct ReadableStreams {
    registry: Option<StreamInfo>,
    target: Option<StreamInfo>,
    has_grants: bool,
}

impl<'a> AuthorityCheck<'a> {
    pub(crate) fn new(stream: &'a str, confirmed: &'a [String]) -> AuthorityCheck<'a> {
        AuthorityCheck { stream, confirmed, own: Numberings::default(), settled: 0 }
    }

    /// Adds the numberings of events that are about to be appended.
    pub(crate) fn add(&mut self, numberings: &[Numbering]) -> CliResult<()> {
        let place = || "an earlier file".to_string();
        numberings.iter().try_for_each(|numbering| self.own.add(numbering, place, self.confirmed))
    }

    /// Adds and settles the numberings of a batch. Those of a pipe are not known earlier.
    pub(crate) async fn admit(&mut self, client: &Client, batch: &[Numbering]) -> CliResult<()> {
        self.add(batch)?;
        self.settle(client).await
    }

    /// Opens the stream after [`Self::settle`], so that a rejected import creates no stream.
    pub(crate) async fn open_stream(
        &mut self,
        client: &Client,
        create: Option<Class>,
    ) -> CliResult<StreamId> {
        if create.is_some() {
            self.settle(client).await?;
        }
        let stream = open_stream(client, self.stream, create).await?;
        self.settle(client).await?;
        Ok(stream)
    }

    /// Fails if an added numbering contradicts an earlier import, and registers it otherwise.
    async fn settle(&mut self, client: &Client) -> CliResult<()> {
        if self.settled == self.own.list().len() {
            return Ok(());
        }
        for _ in 0..MAX_ATTEMPTS {
            match self.compare_and_register(client).await {
                Err(failure) if failure.code() == exit::CONFLICT => {}
                result => return result.map(|()| self.settled = self.own.list().len()),
            }
        }
        let message = format!("other imports keep changing the stream {REGISTRY}");
        Err(Failure::new(exit::UNAVAILABLE, message).hint("try again"))
    }

    async fn compare_and_register(&self, client: &Client) -> CliResult<()> {
        let streams = self.readable_streams(client).await?;
        let registered = match &streams.registry {
            Some(registry) => read_registry(client, registry).await?,
            None => Vec::new(),
        };
        let pending = self.own.list()[self.settled..].iter();
        let new: Vec<&Numbering> = pending.filter(|own| !registered.contains(own)).collect();
        if new.is_empty() {
            return Ok(());
        }
        self.compare_with_registered(&new, &registered)?;
        if let Some(target) = streams.target.as_ref().filter(|_| self.settled == 0) {
            self.compare_with_last_event(client, target, &new, &registered).await?;
        }
        let is_required = new
            .iter()
            .any(|own| own.omits_authority() && !own.authority.is_confirmed(self.confirmed));
        // A successful command should not leave a denied request in the audit trail.
        if streams.has_grants && streams.registry.is_none() && !is_required {
            self.warn_of_no_access();
            return Ok(());
        }
        match self.register(client, &streams, &new).await {
            Err(failure) if [exit::REFUSED, exit::NOT_FOUND].contains(&failure.code()) => {
                if is_required {
                    Err(no_access())
                } else {
                    self.warn_of_no_access();
                    Ok(())
                }
            }
            result => result,
        }
    }

    fn warn_of_no_access(&self) {
        if self.settled == 0 {
            note(&format!(
                "warning: without the grant create,read,append:{REGISTRY}, conflicts with the \
                 patient identifiers of other imports may be missed"
            ));
        }
    }

    /// Appends only if the registry is still as it was read, so that of two concurrent imports that
    /// contradict each other, one fails.
    async fn register(
        &self,
        client: &Client,
        streams: &ReadableStreams,
        new: &[&Numbering],
    ) -> CliResult<()> {
        let (stream, next_offset) = match &streams.registry {
            Some(registry) => (StreamId(registry.stream_id), registry.next_offset),
            None => {
                let created = open_stream(client, REGISTRY, Some(Class::NonPhi)).await?;
                // It may have existed, hidden from a token that cannot read it.
                self.readable_streams(client).await?.registry.ok_or_else(no_access)?;
                (created, 0)
            }
        };
        let event = |numbering| {
            let json = serde_json::to_vec(numbering).map_err(|e| Failure::failed(e.to_string()))?;
            // The subject satisfies an append rule for all streams.
            Ok(NewEvent::new(json).event_type(EVENT_TYPE).subject(REGISTRY))
        };
        let events = new.iter().map(event).collect::<CliResult<Vec<_>>>()?;
        let appended = Appender::new(client, stream, Some(next_offset)).append(&events).await;
        appended.map_err(|failure| failure.during(format!("stream {REGISTRY}")))
    }

    async fn readable_streams(&self, client: &Client) -> CliResult<ReadableStreams> {
        let has_grants = client.as_core().describe_permissions().await?.has_grants;
        // Looking up a hidden stream by its name would be audited as a denied request.
        let listed = if has_grants { Some(client.list_streams().await?) } else { None };
        let find = async |name: &str| match &listed {
            // The head of a stream is withheld from a token without a read grant for it.
            Some(listed) => Ok(listed
                .iter()
                .find(|info| info.name.eq_ignore_ascii_case(name) && info.head != [0; 32])
                .cloned()),
            None => match client.stream_by_name(name).await {
                Err(error) if error.code == ErrorCode::StreamNotFound => Ok(None),
                found => found.map(Some),
            },
        };
        let (registry, target) = (find(REGISTRY).await?, find(self.stream).await?);
        Ok(ReadableStreams { registry, target, has_grants })
    }

    fn compare_with_registered(
        &self,
        new: &[&Numbering],
        registered: &[Numbering],
    ) -> CliResult<()> {
        for own in new {
            // An authority that was confirmed once needs no confirmation for longer identifiers.
            let is_known = registered.iter().any(|earlier| own.is_like(earlier));
            // Those that this input also has were compared with it when it was read.
            let mut earlier = registered.iter().filter(|old| !self.own.contains(old));
            let doubt = earlier.find_map(|old| {
                let doubt = own.doubt(old, self.confirmed).filter(|_| !is_known);
                doubt.or(own.padding_doubt(old, self.confirmed))
            });
            if let Some(doubt) = doubt {
                let hint =
                    format!("\n  `kimberlite read {REGISTRY}` lists the earlier authorities");
                return Err(doubt.failure("an earlier import", &hint));
            }
        }
        Ok(())
    }

    /// Earlier releases and applications register nothing, so their last event represents them.
    async fn compare_with_last_event(
        &self,
        client: &Client,
        target: &StreamInfo,
        new: &[&Numbering],
        registered: &[Numbering],
    ) -> CliResult<()> {
        let is_known = |own: &Numbering| registered.iter().any(|old| own.is_like(old));
        if new.iter().all(|own| is_known(own)) {
            return Ok(());
        }
        let Some((offset, candidates)) = last_numberings(client, target).await? else {
            return Ok(());
        };
        if candidates.iter().any(|last| registered.iter().any(|old| old.has_subjects_of(last))) {
            return Ok(());
        }
        for own in new {
            let doubts = candidates.iter().map(|last| own.doubt(last, self.confirmed));
            // One candidate without a doubt may be the one that produced the subject.
            if let Some([doubt, ..]) = doubts.collect::<Option<Vec<_>>>().as_deref() {
                return Err(doubt.failure(&format!("the stream's event at offset {offset}"), ""));
            }
        }
        Ok(())
    }
}

async fn read_registry(client: &Client, registry: &StreamInfo) -> CliResult<Vec<Numbering>> {
    let range = 0..registry.next_offset;
    let mut pages = Pages::new(client, StreamId(registry.stream_id), range).skip_expired(true);
    let mut numberings = Vec::new();
    while let Some(page) = pages.next().await? {
        for (event, attributes) in page.events_with_attributes() {
            if attributes.event_type == Some(EVENT_TYPE) {
                numberings.push(serde_json::from_slice(event.data).map_err(|_| {
                    let offset = event.offset;
                    Failure::failed(format!(
                        "the event at offset {offset} of {REGISTRY} is invalid"
                    ))
                })?);
            }
        }
    }
    Ok(numberings)
}

/// The offset and the possible numberings of the stream's last event that has a subject.
async fn last_numberings(
    client: &Client,
    stream: &StreamInfo,
) -> CliResult<Option<(u64, Vec<Numbering>)>> {
    let end = stream.next_offset;
    // Each read is an access to a patient, so the events are read one at a time.
    for offset in (end.saturating_sub(MAX_SAMPLED_EVENTS)..end).rev() {
        let pages = Pages::new(client, StreamId(stream.stream_id), offset..offset + 1);
        let Some(page) = pages.skip_expired(true).next().await? else { break };
        if let Some((event, attributes)) = page.events_with_attributes().next()
            && let Some(subject) = attributes.subject
        {
            return Ok(Some((event.offset, identity::of_stored_event(event.data, subject))));
        }
    }
    Ok(None)
}

fn no_access() -> Failure {
    let message = format!(
        "the subjects omit the assigning authority, and the token cannot compare it with earlier \
         imports in the stream {REGISTRY}"
    );
    Failure::new(exit::REFUSED, message).hint(format!(
        "add the grant create,read,append:{REGISTRY}; if no other authority uses such subjects, \
         --confirm-authority NAME imports without the comparison"
    ))
}
