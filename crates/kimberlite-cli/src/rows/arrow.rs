//! Writes rows as an Arrow IPC file.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::builder::{
    BinaryBuilder, Decimal128Builder, Float64Builder, Int64Builder, StringBuilder,
};
use arrow_array::types::{Date32Type, TimestampMicrosecondType, TimestampNanosecondType};
use arrow_array::{ArrayRef, BooleanArray, Int64Array, NullArray, RecordBatch, RecordBatchOptions};
use arrow_ipc::writer::FileWriter;
use arrow_schema::{ArrowError, DataType, Field, Schema};
use kimberlite::ValueRef;
use kimberlite_value::ArrowType;

use super::column_type::decimal_units;
use super::columnar::{ColumnarFile, Provenance, cell_bytes};
use crate::failure::{CliResult, Failure};
use crate::output::Output;

const BATCH_BYTES: usize = 1 << 20;

/// The file is built in memory and passed on batch by batch.
pub(super) struct ArrowFile {
    writer: FileWriter<Vec<u8>>,
    columns: Vec<ColumnBuilder>,
    rows: usize,
    bytes: usize,
}

impl ColumnarFile for ArrowFile {
    const TYPED_ROWS: usize = 4_096;

    fn create(columns: &[(String, ArrowType)], provenance: &Provenance) -> CliResult<ArrowFile> {
        let column = |(name, column_type): &(String, ArrowType)| {
            let mut builder = ColumnBuilder::new(*column_type);
            (Field::new(name, builder.finish(0).data_type().clone(), true), builder)
        };
        let (fields, columns): (Vec<_>, _) = columns.iter().map(column).unzip();
        let schema = Schema::new_with_metadata(fields, HashMap::from_iter(provenance.0.clone()));
        let writer = FileWriter::try_new(Vec::new(), &schema).map_err(failed)?;
        Ok(ArrowFile { writer, columns, rows: 0, bytes: 0 })
    }

    fn push(&mut self, out: &mut Output, row: &[ValueRef<'_>]) -> CliResult<()> {
        for (column, cell) in self.columns.iter_mut().zip(row) {
            column.push(*cell);
            self.bytes += cell_bytes(cell);
        }
        self.rows += 1;
        if self.bytes >= BATCH_BYTES {
            self.write_batch().map_err(failed)?;
            out.bytes(&std::mem::take(self.writer.get_mut()))?;
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Output) -> CliResult<()> {
        if self.rows > 0 {
            self.write_batch().map_err(failed)?;
        }
        self.writer.finish().map_err(failed)?;
        out.bytes(self.writer.get_ref())
    }
}

impl ArrowFile {
    fn write_batch(&mut self) -> Result<(), ArrowError> {
        let columns = self.columns.iter_mut().map(|column| column.finish(self.rows)).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        (self.rows, self.bytes) = (0, 0);
        let schema = self.writer.schema().clone();
        self.writer.write(&RecordBatch::try_new_with_options(schema, columns, &options)?)
    }
}

enum ColumnBuilder {
    Null,
    Int(Int64Builder, ArrowType),
    Float(Float64Builder),
    Decimal(Decimal128Builder),
    Text(StringBuilder),
    Bytes(BinaryBuilder),
}

impl ColumnBuilder {
    fn new(column_type: ArrowType) -> ColumnBuilder {
        match column_type {
            // No value converts to the last two types.
            ArrowType::Null | ArrowType::UInt64 | ArrowType::DateTime => ColumnBuilder::Null,
            ArrowType::Int64
            | ArrowType::Timestamp
            | ArrowType::TimestampNs
            | ArrowType::Date
            | ArrowType::Bool => ColumnBuilder::Int(Int64Builder::new(), column_type),
            ArrowType::Float64 => ColumnBuilder::Float(Float64Builder::new()),
            ArrowType::Decimal(own) => {
                let data_type = DataType::Decimal128(own.precision, own.scale.cast_signed());
                ColumnBuilder::Decimal(Decimal128Builder::new().with_data_type(data_type))
            }
            ArrowType::Utf8 => ColumnBuilder::Text(StringBuilder::new()),
            ArrowType::Binary => ColumnBuilder::Bytes(BinaryBuilder::new()),
        }
    }

    fn push(&mut self, value: ValueRef<'_>) {
        match (self, value) {
            (ColumnBuilder::Int(cells, _), ValueRef::Int64(v)) => cells.append_value(v),
            (ColumnBuilder::Float(cells), ValueRef::Float64(v)) => cells.append_value(v),
            (ColumnBuilder::Text(cells), ValueRef::String(v)) => cells.append_value(v),
            (ColumnBuilder::Bytes(cells), ValueRef::Bytes(v)) => cells.append_value(v),
            (ColumnBuilder::Decimal(cells), ValueRef::String(v)) => {
                cells.append_value(decimal_units(v.as_bytes()))
            }
            (ColumnBuilder::Null, _) => {}
            (ColumnBuilder::Decimal(cells), _) => cells.append_null(),
            (ColumnBuilder::Int(cells, _), _) => cells.append_null(),
            (ColumnBuilder::Float(cells), _) => cells.append_null(),
            (ColumnBuilder::Text(cells), _) => cells.append_null(),
            (ColumnBuilder::Bytes(cells), _) => cells.append_null(),
        }
    }

    fn finish(&mut self, rows: usize) -> ArrayRef {
        match self {
            ColumnBuilder::Null => Arc::new(NullArray::new(rows)),
            ColumnBuilder::Int(cells, column_type) => typed(cells.finish(), *column_type),
            ColumnBuilder::Float(cells) => Arc::new(cells.finish()),
            ColumnBuilder::Decimal(cells) => Arc::new(cells.finish()),
            ColumnBuilder::Text(cells) => Arc::new(cells.finish()),
            ColumnBuilder::Bytes(cells) => Arc::new(cells.finish()),
        }
    }
}

fn typed(cells: Int64Array, column_type: ArrowType) -> ArrayRef {
    match column_type {
        ArrowType::Timestamp => {
            Arc::new(cells.reinterpret_cast::<TimestampMicrosecondType>().with_timezone("UTC"))
        }
        ArrowType::TimestampNs => {
            Arc::new(cells.reinterpret_cast::<TimestampNanosecondType>().with_timezone("UTC"))
        }
        ArrowType::Date => Arc::new(cells.unary::<_, Date32Type>(|days| days as i32)),
        ArrowType::Bool => Arc::new(BooleanArray::from_unary(&cells, |flag| flag == 1)),
        _ => Arc::new(cells),
    }
}

fn failed(error: ArrowError) -> Failure {
    Failure::failed(format!("cannot create the Arrow file: {error}"))
}
