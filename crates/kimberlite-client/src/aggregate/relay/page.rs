//! A page that an SDK has read.

use kimberlite_wire::{Attributes, Error};

use crate::aggregate::page_view::PageView;
use crate::aggregate::records::{Fields, malformed};
use crate::types::{StreamId, StreamRef};

impl<'a> Fields<'a> {
    /// Reads a page's position, resume offset and end offset, and its events as two fields, which
    /// an SDK builds faster than a field for each value. The text has these values of each event,
    /// each followed by a NUL: offset, commit time, type, subject, id, metadata, position, stream
    /// name, stream id, and the length of its part of the second field, the checked data.
    pub(super) fn page(&self, call: u64, is_verbatim: bool) -> Result<RelayedPage<'a>, Error> {
        let (position, resume_offset, end_offset) =
            (self.number()?, self.number()?, self.number()?);
        let values = Vec::from_iter(self.text()?.split_terminator('\0'));
        let (rows, []) = values.as_chunks() else { return Err(malformed()) };
        let mut all_data = self.bytes()?;
        let number = |text: &str| text.parse::<u64>().map_err(|_| malformed());
        let present = |text: &'a str| Some(text).filter(|text| !text.is_empty());
        let mut events = Vec::new();
        for &[offset, time, kind, subject, id, metadata, position, stream, stream_id, len] in rows {
            let len = usize::try_from(number(len)?).map_err(|_| malformed())?;
            let mut attributes = Attributes::default();
            (attributes.event_type, attributes.subject) = (present(kind), present(subject));
            (attributes.event_id, attributes.metadata) = (present(id), present(metadata));
            let (position, stream_id) = (number(position)?, StreamId(number(stream_id)?));
            events.push(RelayedEvent {
                place: (number(offset)?, number(time)?),
                attributes,
                source: present(stream).map(|stream| (position, stream, stream_id)),
                data: all_data.split_off(..len).ok_or_else(malformed)?,
            });
        }
        Ok(RelayedPage { call, is_verbatim, position, resume_offset, end_offset, events })
    }
}

struct RelayedEvent<'a> {
    place: (u64, u64),
    attributes: Attributes<'a>,
    source: Option<(u64, &'a str, StreamId)>,
    data: &'a [u8],
}

#[derive(Default)]
pub(super) struct RelayedPage<'a> {
    /// The number of the call that read it.
    pub(super) call: u64,
    is_verbatim: bool,
    position: u64,
    resume_offset: u64,
    end_offset: u64,
    events: Vec<RelayedEvent<'a>>,
}

impl PageView for RelayedPage<'_> {
    fn empty() -> Result<Self, Error> {
        Ok(RelayedPage::default())
    }

    fn count(&self) -> usize {
        self.events.len()
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn resume_offset(&self) -> u64 {
        self.resume_offset
    }

    fn stream_end_offset(&self) -> u64 {
        self.end_offset
    }

    fn is_verbatim(&self) -> bool {
        self.is_verbatim
    }

    fn place(&self, index: usize) -> (u64, u64) {
        self.events[index].place
    }

    fn attributes(&self, index: usize) -> Attributes<'_> {
        self.events[index].attributes
    }

    fn data(&self, index: usize) -> &[u8] {
        self.events[index].data
    }

    fn source(&self, index: usize) -> Option<(u64, &str)> {
        self.events.get(index)?.source.map(|(position, stream, _)| (position, stream))
    }

    fn streams(&self, index: usize) -> Option<[StreamRef; 2]> {
        let (_, name, id) = self.events[index].source?;
        Some([StreamRef::Name(name.into()), StreamRef::Id(id)])
    }
}
