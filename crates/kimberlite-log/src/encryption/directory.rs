//! The names in an encrypted directory, and the open files that they refer to.
//!
//! Locks are taken in this order: names, a file's writes, the keys, a file's handles.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};

use kimberlite_wire::Error;

use super::file::{DiskContext, FileFormat, FileHandle, SharedFile, lock};
use super::probe::{Layout, Probe};
use super::status::Inventory;
use crate::disk::DiskFile;
use crate::format::file_names::CONVERSION;

#[derive(Debug)]
pub(super) struct Directory {
    pub context: Arc<DiskContext>,
    /// Held while a name is resolved or changed.
    pub names: Mutex<Names>,
}

#[derive(Debug, Default)]
pub(super) struct Names {
    open: HashMap<String, Weak<SharedFile>>,
    /// The file that is being converted. Any change to its name cancels that.
    pub converting: Option<String>,
}

impl Names {
    pub(super) fn get(&self, name: &str) -> Option<Arc<SharedFile>> {
        self.open.get(name).and_then(Weak::upgrade)
    }
}

impl Directory {
    pub(super) fn open(
        &self,
        names: &mut Names,
        name: &str,
        writes: bool,
    ) -> io::Result<FileHandle> {
        let inner = &self.context.inner;
        let file = if writes { inner.open(name) } else { inner.open_for_reading(name) }?;
        let known = names.get(name);
        // A first write must not change the layout between the probe and the comparison.
        let writing = known.as_ref().map(|known| lock(&known.writes));
        let Probe { layout, is_intact } = self.probe(known.as_deref(), &*file)?;
        let same = known.clone().filter(|known| known.layout() == layout);
        drop(writing);
        let shared = same.map_or_else(|| self.register(names, name, layout), Ok)?;
        let handle = FileHandle::new(shared, file);
        if writes && self.context.is_locked() && matches!(layout, Layout::Encrypted(_)) {
            for page in (0..2).filter(|page| !is_intact[*page]) {
                let result = handle.view().store_header(page..page + 1);
                tracing::warn!(file = name, page, ?result, "rewriting a damaged encryption header");
            }
        }
        Ok(handle)
    }

    /// An open file keeps its layout when its start is zeroed or damaged.
    pub(super) fn probe(
        &self,
        known: Option<&SharedFile>,
        file: &dyn DiskFile,
    ) -> io::Result<Probe> {
        let probe = Probe::read(file)?;
        let layout = match (probe.layout, known) {
            (Layout::Headerless, Some(known)) => known.layout(),
            _ if self.context.keys().allows_plaintext() => probe.among_plaintext(file)?,
            (layout, _) => layout,
        };
        Ok(Probe { layout, ..probe })
    }

    fn register(
        &self,
        names: &mut Names,
        name: &str,
        layout: Layout,
    ) -> io::Result<Arc<SharedFile>> {
        let format = FileFormat::unlock(layout, &self.context.keys(), name);
        let shared = SharedFile::new(self.context.clone(), format.map_err(io::Error::other)?);
        self.cancel_conversion(names, name)?;
        names.open.insert(name.to_owned(), Arc::downgrade(&shared));
        Ok(shared)
    }

    /// Writes nothing, so that truncating a file works on a full disk.
    pub(super) fn create(&self, name: &str) -> io::Result<FileHandle> {
        let names = &mut *lock(&self.names);
        self.cancel_conversion(names, name)?;
        let file = self.context.inner.create(name)?;
        Ok(FileHandle::new(self.register(names, name, Layout::Headerless)?, file))
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let names = &mut *lock(&self.names);
        self.cancel_conversion(names, from)?;
        self.cancel_conversion(names, to)?;
        self.context.inner.rename(from, to)?;
        let moved = names.open.remove(from).unwrap_or_default();
        names.open.insert(to.to_owned(), moved);
        Ok(())
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        let names = &mut *lock(&self.names);
        self.cancel_conversion(names, name)?;
        self.context.inner.remove(name)?;
        names.open.remove(name);
        Ok(())
    }

    /// The copy is deleted at once, because the original may be replaced in order to erase data.
    pub(super) fn cancel_conversion(&self, names: &mut Names, name: &str) -> io::Result<()> {
        if names.converting.as_deref() == Some(name) {
            match self.context.inner.remove(CONVERSION) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => names.converting = None,
            }
        }
        Ok(())
    }

    pub(super) fn inventory(&self) -> Result<Inventory, Error> {
        let inner = &*self.context.inner;
        Inventory::take(inner, |name| {
            let names = lock(&self.names);
            let (file, known) = (inner.open_for_reading(name)?, names.get(name));
            drop(names);
            Ok((self.probe(known.as_deref(), &*file)?.layout, file.len()?))
        })
    }
}
