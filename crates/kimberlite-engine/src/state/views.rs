//! A tenant's saved views.

use std::sync::Arc;

use kimberlite_wire::codec::{DecodeError, Field, Reader};

/// One definition of a view. In a command, an empty `sql` drops the view.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct View {
    pub(crate) name: String,
    pub(crate) sql: String,
    pub(crate) columns: String,
    /// The tables and views that `sql` names, in lower case.
    pub(crate) reads: Vec<String>,
    /// Counts the changes to all of the tenant's views.
    pub(crate) version: u64,
    pub(crate) created_by: String,
    pub(crate) created_ns: u64,
}

impl View {
    pub(crate) fn has_definition(&self, other: &View) -> bool {
        self.sql == other.sql && self.columns == other.columns
    }
}

/// The current definitions. They have no cycles.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views {
    /// That of the last change, or 0.
    pub(crate) version: u64,
    /// Ordered by name, ignoring ASCII case.
    pub(crate) all: Vec<Arc<View>>,
}

impl Views {
    fn search(&self, name: &str) -> Result<usize, usize> {
        let fold = |byte: u8| byte.to_ascii_lowercase();
        self.all.binary_search_by(|view| view.name.bytes().map(fold).cmp(name.bytes().map(fold)))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Arc<View>> {
        self.search(name).ok().map(|index| &self.all[index])
    }

    pub(crate) fn set(&mut self, view: View) {
        self.version = self.version.max(view.version);
        let place = self.search(&view.name).inspect(|index| drop(self.all.remove(*index)));
        if !view.sql.is_empty() {
            self.all.insert(place.unwrap_or_else(|index| index), Arc::new(view));
        }
    }

    /// Whether a view reads a table or view whose name passes `test`, directly or indirectly.
    pub(crate) fn reads_any(&self, view: &View, test: &dyn Fn(&str) -> bool) -> bool {
        let (mut pending, mut is_seen) = (vec![view], vec![false; self.all.len()]);
        while let Some(view) = pending.pop() {
            for name in &view.reads {
                if test(name) {
                    return true;
                } else if let Ok(index) = self.search(name)
                    && !std::mem::replace(&mut is_seen[index], true)
                {
                    pending.push(&self.all[index]);
                }
            }
        }
        false
    }
}

impl Field for View {
    fn put(&self, out: &mut Vec<u8>) {
        self.name.put(out);
        self.sql.put(out);
        self.columns.put(out);
        self.reads.put(out);
        self.version.put(out);
        self.created_by.put(out);
        self.created_ns.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<View, DecodeError> {
        Ok(View {
            name: Field::take(reader)?,
            sql: Field::take(reader)?,
            columns: Field::take(reader)?,
            reads: Field::take(reader)?,
            version: Field::take(reader)?,
            created_by: Field::take(reader)?,
            created_ns: Field::take(reader)?,
        })
    }
}

impl Field for Views {
    fn put(&self, out: &mut Vec<u8>) {
        self.version.put(out);
        (self.all.len() as u64).put(out);
        self.all.iter().for_each(|view| view.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Views, DecodeError> {
        let mut views = Views { version: u64::take(reader)?, all: Vec::new() };
        for _ in 0..u64::take(reader)? {
            views.set(View::take(reader)?);
        }
        Ok(views)
    }
}
