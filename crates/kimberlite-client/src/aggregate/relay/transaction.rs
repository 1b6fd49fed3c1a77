//! Relays the calls of a command on several aggregates.

use kimberlite_wire::{DataClass, Error, NewEvent};

use super::outcomes::Outcomes;
use crate::aggregate::records::{parts_of, record_of, transacted};
use crate::aggregate::transaction::{
    POSITION_QUERY, TransactCalls, Write, data_class, transact_with,
};
use crate::cancellation::Stop;
use crate::record::FieldValue::{Bytes, Number};
use crate::transaction::Transacted;
use crate::types::StreamId;

/// Returns the response to the record of a transaction.
pub(crate) fn transact(record: &[u8]) -> Result<Vec<u8>, Error> {
    let outcomes = Outcomes::new(record)?;
    let (targets, events) = outcomes.fields.parts()?;
    let mut parts = parts_of(&targets, events);
    outcomes.replay(async {
        let position = transact_with(&outcomes, &Stop::default(), &mut parts).await?;
        transacted(position, &parts)
    })
}

fn list_of<T>(
    items: &[T],
    element: impl Fn(&T) -> Result<Vec<u8>, Error>,
) -> Result<Vec<u8>, Error> {
    Ok(items.iter().map(element).collect::<Result<Vec<_>, _>>()?.concat())
}

fn event_fields(event: &NewEvent) -> Result<Vec<u8>, Error> {
    let texts = [&event.event_type, &event.subject, &event.event_id, &event.metadata];
    let [kind, subject, id, metadata] =
        texts.map(|text| Bytes(text.as_deref().unwrap_or_default().as_bytes()));
    record_of(&[Bytes(&event.data), kind, subject, id, metadata])
}

impl TransactCalls for Outcomes<'_> {
    fn is_verbatim(&self) -> bool {
        self.is_verbatim
    }

    async fn position(&self) -> Result<u64, Error> {
        Ok(self.query(POSITION_QUERY, &[]).await?.position)
    }

    async fn find_stream(&self, name: &str) -> Result<(StreamId, DataClass), Error> {
        self.call(&[Bytes(b"find"), Bytes(name.as_bytes())]).await?;
        Ok((StreamId(self.fields.number()?), data_class(self.fields.number()?)?))
    }

    async fn create_stream(&self, name: &str, class: DataClass) -> Result<StreamId, Error> {
        let class = Number(class.number().into());
        self.call(&[Bytes(b"create"), Bytes(name.as_bytes()), class]).await?;
        Ok(StreamId(self.fields.number()?))
    }

    /// The response has three lists, the history position, and whether the write is idempotent.
    /// An append has its stream, 0 or 1 more than its expected offset, and a list of events, each
    /// with its data, type, subject, id and metadata. An unchanged stream has its id and offset. A
    /// condition has its subject, offset and stream.
    async fn transact(
        &self,
        Write { appends, unchanged, options }: Write,
    ) -> Result<Transacted, Error> {
        let written = list_of(&appends, |append| {
            let expected = append.expected_offset.map_or(0, |offset| offset.saturating_add(1));
            let events = list_of(&append.events, event_fields)?;
            record_of(&[Number(append.stream.0), Number(expected), Bytes(&events)])
        })?;
        let unchanged = list_of(&unchanged, |(id, at)| record_of(&[Number(id.0), Number(*at)]))?;
        let conditions = list_of(&options.conditions, |it| {
            record_of(&[
                Bytes(it.subject.as_bytes()),
                Number(it.since_offset),
                Number(it.stream_id),
            ])
        })?;
        let request = [
            Bytes(b"transact"),
            Bytes(&written),
            Bytes(&unchanged),
            Bytes(&conditions),
            Number(options.history_position),
            Number(options.idempotent.into()),
        ];
        self.call(&request).await?;
        let (timestamp_ns, position) = (self.fields.number()?, self.fields.number()?);
        let repeated = Some(self.fields.flag()?);
        let first_offsets =
            appends.iter().map(|_| self.fields.number()).collect::<Result<_, _>>()?;
        Ok(Transacted { first_offsets, timestamp_ns, position, repeated })
    }

    async fn pause(&self, longest_ms: u64) -> Result<(), Error> {
        Outcomes::pause(self, longest_ms).await
    }
}
