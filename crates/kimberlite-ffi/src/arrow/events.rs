//! Events as batches of the columns offset, timestamp and data, and optionally their attributes.

use std::sync::Arc;

use kimberlite_client::Page;
use kimberlite_value::ArrowType;
use kimberlite_wire::{Attribute, Error};

use super::c_interface::ArrowField;
use super::columns::{ArrowBuffer, ArrowColumn, BATCH_DATA_BYTES, ColumnBuilder};
use super::export::{ArrowBatch, BatchSource};
use crate::boundary::arguments::slice;
use crate::calls::wait;
use crate::objects::reader::{self, KmbReader, ReaderState};
use crate::results::{CellRef, KmbPage};

fn fields() -> Vec<ArrowField> {
    let field =
        |name: &str, arrow_type| ArrowField { name: name.into(), arrow_type, nullable: false };
    vec![
        field("offset", ArrowType::UInt64),
        field("timestamp", ArrowType::TimestampNs),
        field("data", ArrowType::Binary),
    ]
}

fn attribute_field(attribute: &Attribute) -> ArrowField {
    let arrow_type =
        if *attribute == Attribute::Time { ArrowType::TimestampNs } else { ArrowType::Utf8 };
    ArrowField { name: attribute.column().into(), arrow_type, nullable: true }
}

fn attribute_columns(page: &Page, selected: &[Attribute]) -> Vec<ArrowColumn> {
    fn text(value: Option<&str>) -> CellRef<'_> {
        value.map_or(CellRef::Null, |text| CellRef::Text(text.as_bytes()))
    }
    if selected.is_empty() {
        return Vec::new();
    }
    let builder = |attribute| ColumnBuilder::new(attribute_field(attribute).arrow_type);
    let mut builders: Vec<ColumnBuilder> = selected.iter().map(builder).collect();
    for (_, values) in page.events_with_attributes() {
        for (builder, attribute) in builders.iter_mut().zip(selected) {
            builder.push(match attribute {
                Attribute::Type => text(values.event_type),
                Attribute::Subject => text(values.subject),
                Attribute::EventId => text(values.event_id),
                Attribute::Time => values.time_ns.map_or(CellRef::Null, CellRef::Int64),
                Attribute::Metadata => text(values.metadata),
            });
        }
    }
    builders.into_iter().map(ColumnBuilder::finish).collect()
}

fn batch(
    offsets: Vec<u64>,
    ends: Vec<i32>,
    timestamps: ArrowBuffer,
    data: ArrowBuffer,
) -> ArrowBatch {
    let length = ends.len() - 1;
    let column = |buffers| ArrowColumn { length, null_count: 0, buffers };
    let columns = vec![
        column(vec![ArrowBuffer::None, ArrowBuffer::U64(offsets)]),
        column(vec![ArrowBuffer::None, timestamps]),
        column(vec![ArrowBuffer::None, ArrowBuffer::I32(ends), data]),
    ];
    ArrowBatch { length, columns }
}

/// A page's events, copied.
///
/// # Safety
/// The page's pointers must be as KmbPage says; its ends are not read.
pub(crate) unsafe fn copied(page: &KmbPage) -> Result<ArrowBatch, Error> {
    let count = page.count;
    // SAFETY: the caller's promise.
    let (data, lens, timestamps) = unsafe {
        (
            slice("page->data", page.data, page.data_len)?,
            slice("page->lens", page.lens, count)?,
            slice("page->timestamps", page.timestamps, count)?,
        )
    };
    if data.len() > BATCH_DATA_BYTES {
        let (len, bound) = (data.len() as u64, BATCH_DATA_BYTES as u64);
        return Err(Error::limit("page->data_len", len, bound));
    }
    let mut ends = Vec::with_capacity(count + 1);
    let mut end = 0u64;
    ends.push(0);
    for len in lens {
        end += u64::from(*len);
        // The sum is checked below; until then it must only not wrap.
        ends.push(i32::try_from(end).unwrap_or(i32::MAX));
    }
    if end != data.len() as u64 {
        return Err(Error::invalid(format!(
            "page->lens add up to {end} bytes; page->data_len is {}",
            data.len()
        )));
    }
    let timestamps = ArrowBuffer::U64(timestamps.to_vec());
    let offsets = (page.first_offset..).take(count).collect();
    Ok(batch(offsets, ends, timestamps, ArrowBuffer::Bytes(data.to_vec())))
}

/// A stream of one batch of events.
pub(crate) struct SingleBatch(Option<ArrowBatch>);

impl SingleBatch {
    pub(crate) fn new(batch: ArrowBatch) -> SingleBatch {
        SingleBatch(Some(batch))
    }
}

impl BatchSource for SingleBatch {
    fn fields(&mut self) -> Result<Vec<ArrowField>, Error> {
        Ok(fields())
    }

    fn next(&mut self) -> Result<Option<ArrowBatch>, Error> {
        Ok(self.0.take())
    }
}

/// The pages of a reader.
pub(crate) struct ReaderBatches {
    reader: Arc<ReaderState>,
    /// The reader's handle, as the number that it is: a pointer could not go to another thread.
    handle: usize,
    attributes: Vec<Attribute>,
}

impl ReaderBatches {
    pub(crate) fn new(
        handle: *const KmbReader,
        reader: Arc<ReaderState>,
        attributes: Vec<Attribute>,
    ) -> ReaderBatches {
        ReaderBatches { reader, handle: handle.addr(), attributes }
    }
}

impl Drop for ReaderBatches {
    fn drop(&mut self) {
        // The caller may have closed it already.
        let _ = reader::close(std::ptr::without_provenance_mut(self.handle));
    }
}

impl BatchSource for ReaderBatches {
    fn fields(&mut self) -> Result<Vec<ArrowField>, Error> {
        Ok(fields().into_iter().chain(self.attributes.iter().map(attribute_field)).collect())
    }

    fn next(&mut self) -> Result<Option<ArrowBatch>, Error> {
        Ok(wait(self.reader.next())?.map(|page| {
            let mut ends = Vec::with_capacity(page.count() + 1);
            ends.push(0);
            // A page is bounded far below 31 bits.
            ends.extend(page.ends().iter().map(|end| *end as i32));
            // Those of a filter have gaps.
            let offsets = page.events().map(|event| event.offset).collect();
            let attributes = attribute_columns(&page, &self.attributes);
            let page = Arc::new(page);
            let mut batch = batch(
                offsets,
                ends,
                ArrowBuffer::PageTimestamps(Arc::clone(&page)),
                ArrowBuffer::PageData(page),
            );
            batch.columns.extend(attributes);
            batch
        }))
    }
}
