//! Tracks which operands are indexed JSON fields, and which conditions an index could serve.

use std::rc::Rc;

use super::operand::Operand;
use super::state::Rewriter;
use super::strict::{DISTINGUISHED, UNMISTAKEN, WORDED};
use crate::tree::{ColumnInfo, IndexedField, Seek, Shape, Sought, Sql, sql};

impl Rewriter<'_> {
    /// The field at a constant path of an operand, if each table that it comes from has an index.
    pub(super) fn indexed_field(&mut self, data: &Operand, path: &Operand) -> Option<IndexedField> {
        let (tables, path) = (data.data_of.as_ref()?, path.string.as_ref()?);
        tables.iter().all(|table| self.catalog.has_field_index(table, path)).then_some(())?;
        let path = self.catalog.path_column(path, false)?;
        // A subquery may have to store this column, and the value is shorter than the event.
        let own = path_column(data, path);
        Some(IndexedField { column: own.unwrap_or(data.sql.clone()), path, is_integer: false })
    }

    /// Notes that a condition holds only if `operand`, which it uses as `compared`, has one of the
    /// sought values.
    pub(super) fn note_seek(
        &mut self,
        condition: &mut Sql,
        operand: &Operand,
        compared: &Sql,
        sought: Sought,
    ) {
        if let Some(field) = operand.field.clone().filter(|_| keeps_key(operand, compared)) {
            condition.meaning_mut().seeks.push(Seek { field, sought });
            self.has_seeks = true;
        }
    }

    /// A parameter that may equal an indexed field has one plan for each [`super::StringForm`].
    pub(super) fn note_sought_string(&mut self, field: &Operand, value: &Operand) {
        let is_parameter = value.string.is_some() && value.sql.as_parameter().is_some();
        let is_untyped = field.field.is_some() && field.value_type.is_open();
        // The plan contains a local time as a literal, and a form does not show a stated offset.
        let is_local = value.utc_offset.is_some()
            || value.time().is_some_and(|time| time.local_text().is_some());
        self.plan.interpreted_strings -= usize::from(is_parameter && is_untyped && !is_local);
    }

    /// Adds the column that leads to the index of a subquery's result to the list of each SELECT.
    pub(super) fn export_field(
        &mut self,
        parts: &[&Operand],
        lists: &mut [Vec<Sql>],
    ) -> Option<IndexedField> {
        let fields: Vec<_> = parts.iter().map(|part| part.field.as_ref()).collect::<Option<_>>()?;
        let path = Some(fields[0].path).filter(|path| fields.iter().all(|it| it.path == *path))?;
        let column = self.unique_name("field");
        for (field, list) in fields.iter().zip(lists) {
            list.push(sql!("{} AS {}", &field.column, &column));
        }
        Some(IndexedField {
            column: column.into(),
            path,
            is_integer: fields.iter().any(|it| it.is_integer),
        })
    }
}

/// Whether a comparison uses an operand as it is, or converts it in a way that keeps its key.
pub(super) fn keeps_key(operand: &Operand, compared: &Sql) -> bool {
    let sql = &operand.sql;
    let is_harmless = matches!(
        compared.function(),
        Some("kimberlite_certain" | UNMISTAKEN | WORDED | DISTINGUISHED)
    ) || *compared.shape() == Shape::Cast("TEXT");
    // A boolean has the key of its word, and a real that of its digits.
    let is_own = |it: &Sql| it == sql || Some(it) == operand.digits.written.as_ref();
    is_own(compared) || is_harmless && is_own(&compared.children()[0])
}

/// The column in which the table of `data` returns the JSON path with this number.
pub(super) fn path_column(data: &Operand, number: usize) -> Option<Sql> {
    let table = &data.paths_of.as_ref()?.as_column()?.table;
    Some(Sql::column(table, &format!("kimberlite_{number}"), ColumnInfo::PLAIN))
}

/// The tables whose `data` a subquery's result repeats.
pub(super) fn exported_data(parts: &[&Operand]) -> Option<Rc<[String]>> {
    let tables: Vec<_> = parts.iter().map(|part| part.data_of.as_deref()).collect::<Option<_>>()?;
    let mut tables = tables.concat();
    tables.sort_unstable();
    tables.dedup();
    Some(tables.into())
}
