//! Finds the columns of streams, views, JSON table functions and common table expressions.

use std::collections::HashMap;

use kimberlite_value::is_one_of;
use sqlite3_parser::ast::{Materialized, QualifiedName};

use super::operand::{Operand, Sources};
use super::selections::Selection;
use super::state::{Column, Rank, Relation, Rewriter, Usage};
use super::types::{Role, Type, Unit};
use crate::errors::{Result, syntax_error, unknown_table};
use crate::interface::ATTRIBUTE_PREFIX;
use crate::planner::Estimate;
use crate::syntax::quote;
use crate::tree::{ColumnFacts, ColumnInfo, Evaluation, Shape, Sql, Trait, call, sql};

const JSON_SCHEMA: &str =
    "(key, value, type, atom, id, parent, fullkey, path, json HIDDEN, root HIDDEN)";

impl<'a> Rewriter<'a> {
    /// Resolves a table name. The columns are not qualified yet.
    pub(super) fn table(&mut self, table: &QualifiedName<'a>) -> Result<Relation> {
        let name = self.statement.name(table.name.0);
        let database = table.db_name.as_ref().map(|name| self.statement.name(name.0).text + ".");
        self.charge(self.ctes.len())?;
        let cte = self.ctes.iter().rposition(|cte| cte.name.eq_ignore_ascii_case(&name.text));
        if let Some(index) = cte.filter(|_| database.is_none()) {
            return self.cte(index, name.at);
        }
        let (sql, schema) = match name.text.to_ascii_lowercase() {
            _ if database.as_ref().is_some_and(|name| !is_one_of(name, "main.")) => {
                Default::default()
            }
            json if is_one_of(&json, "json_each json_tree jsonb_each jsonb_tree") => {
                (call!(json.replace('b', "")), Some(JSON_SCHEMA))
            }
            folded => {
                if self.views.open.len() == 1 && !self.plan.view_reads.contains(&folded) {
                    self.plan.view_reads.push(folded);
                }
                if let Some(view) = self.catalog.view(&name.text) {
                    return self.view(&name.text, name.at, &view);
                }
                (
                    sql!("main.{}", quote(&name.text)).found(),
                    self.catalog.schema(&name.text, name.at)?,
                )
            }
        };
        let Some(schema) = schema else {
            let qualified = format!("{}{}", database.unwrap_or_default(), name.text);
            return Err(unknown_table(&qualified, name.at));
        };
        let rows = self.catalog.rows(&name.text) as f64;
        let is_audited = self.catalog.is_audited(&name.text);
        let estimate = Estimate {
            read: rows,
            kept: rows,
            is_audited,
            is_projection: true,
            ..Estimate::default()
        };
        let columns = self.schema_columns(&name.text, schema);
        let is_report = is_one_of(&name.text, "_access");
        let selection = (is_audited || is_report).then(|| Selection::new(&sql, is_report));
        Ok(Relation {
            sql,
            columns,
            estimate,
            selections: Vec::from_iter(selection),
            ..Relation::default()
        })
    }

    /// The visible columns of a schema, and the hidden ones that the statement mentions.
    fn schema_columns(&self, table: &str, schema: &'static str) -> Vec<Column> {
        let definitions = schema.split(['(', ')']).nth(1).unwrap_or_default().split(',');
        let row_ids = ["rowid INTEGER HIDDEN", "oid INTEGER HIDDEN", "_rowid_ INTEGER HIDDEN"];
        let column = |definition: &'static str| {
            let mut words = definition.split_ascii_whitespace();
            let stored = words.next()?;
            let name = stored.strip_prefix(ATTRIBUTE_PREFIX).unwrap_or(stored).trim_matches('"');
            let is_hidden = definition.contains("HIDDEN");
            if is_hidden && !self.statement.words.contains_key(name)
                || name.starts_with("kimberlite_")
            {
                return None;
            }
            let declared_type = words.find(|word| *word != "HIDDEN").unwrap_or("");
            let nanos_sql =
                Some(format!("{stored}_ns")).filter(|n| schema.contains(&format!(" {n} ")));
            let value_type = match declared_type {
                _ if name.ends_with("_ns") => Type::Time(Role::Timestamp, Unit::Nanos),
                _ if nanos_sql.is_some() => Type::TIMESTAMP,
                "INTEGER" => Type::StoredInteger,
                "TEXT" if name != "text" => Type::Label,
                "BLOB" => Type::Blob,
                _ => Type::Untyped,
            };
            let has_paths = name == "data" && schema.contains("kimberlite_0");
            let value = Operand {
                declared_type,
                sources: Sources { has_json: schema == JSON_SCHEMA, ..Sources::default() },
                nanos: nanos_sql.map(Sql::from),
                column_collation: Some("BINARY"),
                table_column: Some(name),
                paths_of: has_paths.then(|| stored.into()),
                data_of: has_paths.then(|| [table.to_ascii_lowercase()].into()),
                ..Operand::new(stored, value_type)
            };
            let rank = match stored.starts_with(ATTRIBUTE_PREFIX) {
                true => Rank::Attribute,
                false if row_ids.contains(&definition) => Rank::RowId,
                false => Rank::Ordinary,
            };
            let (name, stream) = (name.to_string(), table.to_ascii_lowercase());
            let facts = ColumnFacts {
                index: self.catalog.index(&stream, &name),
                evaluation: Evaluation::Stored,
                may_fail: false,
            };
            Some(Column {
                name,
                stream,
                stored,
                value,
                facts,
                rank,
                is_hidden,
                ..Column::default()
            })
        };
        definitions.chain(row_ids).filter_map(column).collect()
    }

    fn cte(&mut self, index: usize, at: usize) -> Result<Relation> {
        let (syntax, name) = (self.ctes[index].syntax, self.ctes[index].name.clone());
        // SQLite computes it as a whole for a second use, whatever conditions the uses have.
        let mut selections = std::mem::take(&mut self.ctes[index].query.selections);
        if self.ctes[index].alias.is_none() {
            let alias = self.unique_name(&name);
            self.ctes[index].alias = Some(alias.clone());
            self.varying_ctes.push(alias.clone());
            let inner = self.ctes.split_off(self.ctes[index].visible);
            let users = self.ctes[index].depth..self.scopes.len();
            self.scopes[users.clone()].iter_mut().for_each(|scope| scope.outside_ctes += 1);
            let query = self.select(syntax.select, Usage::Table(Some(index)));
            let query = query.inspect(|query| self.finish_cte(alias.clone(), &query.sql));
            self.scopes[users].iter_mut().for_each(|scope| scope.outside_ctes -= 1);
            self.ctes.extend(inner);
            let mut query = query?;
            if self.is_supplied(&query.sql) {
                self.supplied_ctes.push(sql!("{} AS ({})", alias, &query.sql));
            }
            selections = std::mem::take(&mut query.selections);
            query.selections = selections.iter().filter_map(Selection::closed).collect();
            if syntax.materialized == Materialized::Yes {
                selections.iter_mut().for_each(|selection| selection.qualify(None));
            }
            self.ctes[index].query = query;
        }
        let mut columns = self.ctes[index].query.columns.clone();
        let width = columns.iter().filter(|column| !column.is_hidden).count();
        let names = syntax.columns.unwrap_or_default();
        if width == 0 {
            return Err(syntax_error(&format!("circular reference: {name}"), Some(at)));
        } else if !names.is_empty() && names.len() != width {
            let message = format!("table {name} has {width} values for {} columns", names.len());
            return Err(syntax_error(&message, Some(at)));
        }
        for (column, name) in columns.iter_mut().zip(names) {
            column.name = self.statement.name(name.col_name.0).text;
        }
        number_duplicates(&mut columns);
        let mut estimate = self.ctes[index].query.estimate;
        estimate.is_materialized |= syntax.materialized == Materialized::Yes;
        let sql = self.ctes[index].alias.as_deref().map(Sql::name).unwrap_or_default();
        let query = &self.ctes[index].query.sql;
        let sql =
            if query.has(Trait::Found) || query.has(Trait::Random) { sql.found() } else { sql };
        Ok(Relation { sql, columns, estimate, selections, ..Relation::default() })
    }

    /// Qualifies a table's columns, and returns its alias. That is the user's name where possible,
    /// because query plans show it.
    pub(super) fn qualify(&mut self, columns: &mut [Column], name: Option<&str>) -> Result<String> {
        let is_plain = |name: &str| name.len() <= 256 && !name.contains('#');
        let alias = match name.unwrap_or("subquery") {
            name if is_plain(name) && self.table_aliases.insert(name.to_lowercase()) => quote(name),
            name => self.unique_name(name),
        };
        self.charge(columns.len() * name.map_or(0, str::len))?;
        let qualify = |sql: &mut Sql, info| {
            if let Shape::Word(name) | Shape::Name(name) = sql.shape() {
                *sql = Sql::column(&alias, name, info);
            }
        };
        for Column { table, value, facts, .. } in columns.iter_mut() {
            name.inspect(|name| *table = name.to_string());
            let collation = value.column_collation.unwrap_or("BINARY");
            let info = ColumnInfo { declared_type: value.declared_type, collation, facts: *facts };
            let nanos = ColumnInfo { declared_type: "INTEGER", ..info };
            value.nanos.iter_mut().for_each(|it| qualify(it, nanos));
            value.field.iter_mut().for_each(|field| qualify(&mut field.column, ColumnInfo::PLAIN));
            value.paths_of.iter_mut().chain([&mut value.sql]).for_each(|it| qualify(it, info));
        }
        columns.iter_mut().for_each(Column::convert);
        self.charge_columns(columns)?;
        Ok(alias)
    }
}

/// Renames a subquery's repeated columns as SQLite does: `id`, `id:1`, `id:2`.
pub(super) fn number_duplicates(columns: &mut [Column]) {
    let mut counts = HashMap::new();
    for column in columns.iter_mut().filter(|column| !column.is_hidden) {
        let base = column.name.clone();
        while let Some(count) = counts.get_mut(&column.name.to_ascii_lowercase()) {
            *count += 1;
            column.name = format!("{base}:{count}");
        }
        counts.insert(column.name.to_ascii_lowercase(), 0);
    }
}
