//! Writes rows as a Parquet file, compressed with zstd. One row group at a time is in memory.

use std::sync::Arc;

use kimberlite::ValueRef;
use kimberlite_value::ArrowType;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;

use super::column_type::decimal_units;
use super::columnar::{ColumnarFile, Provenance, cell_bytes};
use crate::failure::{CliResult, Failure};
use crate::output::Output;

const ROW_GROUP_BYTES: usize = 32 << 20;

pub(crate) struct ParquetFile {
    writer: SerializedFileWriter<Vec<u8>>,
    columns: Vec<ColumnChunk>,
    bytes: usize,
}

impl ColumnarFile for ParquetFile {
    const TYPED_ROWS: usize = 100_000;

    fn create(columns: &[(String, ArrowType)], provenance: &Provenance) -> CliResult<ParquetFile> {
        let fields = columns.iter().map(field).collect::<Result<_>>().map_err(failed)?;
        let schema =
            Type::group_type_builder("schema").with_fields(fields).build().map_err(failed)?;
        let metadata = provenance.0.iter().cloned().map(|(key, value)| KeyValue::new(key, value));
        // The statistics of pages would stay in memory until the end.
        let properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_key_value_metadata(Some(metadata.collect()))
            .build();
        let writer = SerializedFileWriter::new(Vec::new(), schema.into(), properties.into());
        let columns = columns.iter().map(|_| ColumnChunk::default()).collect();
        Ok(ParquetFile { writer: writer.map_err(failed)?, columns, bytes: 0 })
    }

    fn push(&mut self, out: &mut Output, row: &[ValueRef<'_>]) -> CliResult<()> {
        for (column, cell) in self.columns.iter_mut().zip(row) {
            column.push(*cell);
            self.bytes += cell_bytes(cell);
        }
        if self.bytes >= ROW_GROUP_BYTES {
            self.write_row_group().map_err(failed)?;
            // The writer counts its own offsets, so its finished bytes can be taken.
            out.bytes(&std::mem::take(self.writer.inner_mut()))?;
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        if self.bytes > 0 {
            self.write_row_group().map_err(failed)?;
        }
        self.writer.finish().map_err(failed)?;
        out.bytes(self.writer.inner())
    }
}

impl ParquetFile {
    fn write_row_group(&mut self) -> Result<()> {
        let (mut group, mut chunks) = (self.writer.next_row_group()?, self.columns.iter_mut());
        while let Some((mut column, chunk)) = group.next_column()?.zip(chunks.next()) {
            std::mem::take(chunk).write(column.untyped())?;
            column.close()?;
        }
        self.bytes = 0;
        group.close().map(drop)
    }
}

fn field((name, column_type): &(String, ArrowType)) -> Result<Arc<Type>> {
    let utc = |unit| (Physical::INT64, Some(LogicalType::timestamp(true, unit)));
    let (physical, logical) = match column_type {
        // No value converts to the last two types.
        ArrowType::Null | ArrowType::UInt64 | ArrowType::DateTime => {
            (Physical::INT32, Some(LogicalType::Unknown))
        }
        ArrowType::Int64 => (Physical::INT64, None),
        ArrowType::Float64 => (Physical::DOUBLE, None),
        ArrowType::Bool => (Physical::BOOLEAN, None),
        ArrowType::Date => (Physical::INT32, Some(LogicalType::Date)),
        ArrowType::Utf8 => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        ArrowType::Binary => (Physical::BYTE_ARRAY, None),
        ArrowType::Timestamp => utc(TimeUnit::MICROS),
        ArrowType::TimestampNs => utc(TimeUnit::NANOS),
        ArrowType::Decimal(own) => {
            let logical = LogicalType::decimal(own.scale.into(), own.precision.into());
            (Physical::FIXED_LEN_BYTE_ARRAY, Some(logical))
        }
    };
    let mut field = Type::primitive_type_builder(name, physical).with_logical_type(logical);
    if let ArrowType::Decimal(own) = column_type {
        field =
            field.with_length(16).with_precision(own.precision.into()).with_scale(own.scale.into());
    }
    field.with_repetition(Repetition::OPTIONAL).build().map(Arc::new)
}

/// One column of a row group. Only the values of the column's type are in use.
#[derive(Default)]
struct ColumnChunk {
    /// For each row, 0 if the cell is NULL, and otherwise 1.
    definition_levels: Vec<i16>,
    integers: Vec<i64>,
    floats: Vec<f64>,
    byte_arrays: Vec<ByteArray>,
}

impl ColumnChunk {
    fn push(&mut self, cell: ValueRef<'_>) {
        self.definition_levels.push(i16::from(!matches!(cell, ValueRef::Null)));
        match cell {
            ValueRef::Null => {}
            ValueRef::Int64(v) => self.integers.push(v),
            ValueRef::Bool(v) => self.integers.push(v.into()),
            ValueRef::Float64(v) => self.floats.push(v),
            ValueRef::String(v) => self.byte_arrays.push(v.into()),
            ValueRef::Bytes(v) => self.byte_arrays.push(v.into()),
        }
    }

    fn write(self, writer: &mut ColumnWriter<'_>) -> Result<usize> {
        let levels = Some(&self.definition_levels[..]);
        match writer {
            ColumnWriter::Int32ColumnWriter(to) => {
                let days: Vec<i32> = self.integers.iter().map(|days| *days as i32).collect();
                to.write_batch(&days, levels, None)
            }
            ColumnWriter::BoolColumnWriter(to) => {
                let flags: Vec<bool> = self.integers.iter().map(|flag| *flag == 1).collect();
                to.write_batch(&flags, levels, None)
            }
            ColumnWriter::Int64ColumnWriter(to) => to.write_batch(&self.integers, levels, None),
            ColumnWriter::DoubleColumnWriter(to) => to.write_batch(&self.floats, levels, None),
            ColumnWriter::ByteArrayColumnWriter(to) => {
                to.write_batch(&self.byte_arrays, levels, None)
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(to) => {
                let units = self.byte_arrays.iter().map(|text| decimal_units(text.data()));
                let decimals: Vec<_> =
                    units.map(|units| units.to_be_bytes().to_vec().into()).collect();
                to.write_batch(&decimals, levels, None)
            }
            _ => Err(ParquetError::General("a column has an unexpected type".into())),
        }
    }
}

fn failed(error: ParquetError) -> Failure {
    Failure::failed(format!("cannot create the Parquet file: {error}"))
}
