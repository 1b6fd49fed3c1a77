//! Handles: indexes with a generation, in the form of pointers. They are looked up and never
//! followed, so that using a closed one gives CLOSED and never touches freed memory. A forked child
//! has empty tables of its own, and its parent's handles give FORKED.

use std::sync::{Arc, PoisonError};

use kimberlite_client::process::{self, PerProcess, Process};
use kimberlite_wire::{Error, ErrorCode};

use super::arguments::null;
use crate::sync::RwLock;

#[cfg(all(test, shuttle))]
#[path = "handle_schedules.rs"]
mod schedules;

/// The lowest bits hold the type's number, from 1, so that no handle is NULL or taken for another
/// type.
const TYPE_BITS: u32 = 4;
const INDEX_BITS: u32 = if usize::BITS >= 64 { 24 } else { 14 };
const GENERATION_BITS: u32 = if usize::BITS >= 64 { 28 } else { 10 };
/// The highest bits hold the number of forks that led to the process.
const PROCESS_SHIFT: u32 = TYPE_BITS + INDEX_BITS + GENERATION_BITS;
const INDEX_MASK: usize = (1 << INDEX_BITS) - 1;
const GENERATION_MASK: usize = (1 << GENERATION_BITS) - 1;

struct Slot<T> {
    generation: usize,
    value: Option<Arc<T>>,
}

struct Slots<T> {
    slots: Vec<Slot<T>>,
    free: Vec<usize>,
}

impl<T> Default for Slots<T> {
    fn default() -> Slots<T> {
        Slots { slots: Vec::new(), free: Vec::new() }
    }
}

/// The bits that all handles of this process have in common.
fn process_bits() -> usize {
    (Process::current().depth() as usize) << PROCESS_SHIFT
}

/// The objects of one type that have handles.
pub(crate) struct HandleTable<T> {
    type_number: usize,
    type_name: &'static str,
    slots: PerProcess<RwLock<Slots<T>>>,
}

impl<T: Send + Sync> HandleTable<T> {
    /// An empty table; each type has its own number, from 1 to 15.
    pub(crate) const fn new(type_number: usize, type_name: &'static str) -> HandleTable<T> {
        HandleTable { type_number, type_name, slots: PerProcess::new() }
    }

    /// Adds a value and returns its handle. OVERLOADED if every index is taken.
    pub(crate) fn insert<C>(&self, value: Arc<T>) -> Result<*mut C, Error> {
        let mut slots = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        let index = match slots.free.pop() {
            Some(index) => index,
            None if slots.slots.len() > INDEX_MASK => {
                let detail = format!(
                    "{INDEX_MASK} handles of type {} are open; close some first",
                    self.type_name
                );
                return Err(Error::new(ErrorCode::Overloaded, detail));
            }
            None => {
                slots.slots.push(Slot { generation: 0, value: None });
                slots.slots.len() - 1
            }
        };
        let slot = &mut slots.slots[index];
        slot.value = Some(value);
        let number = (slot.generation << INDEX_BITS | index) << TYPE_BITS | self.type_number;
        Ok(std::ptr::without_provenance_mut(process_bits() | number))
    }

    /// The value of a handle. NULL_POINTER for NULL, CLOSED for a stale one, FORKED for an
    /// inherited one, INVALID_ARGUMENT for a pointer that is not a handle of this type.
    pub(crate) fn get<C>(&self, argument: &str, handle: *const C) -> Result<Arc<T>, Error> {
        let (index, generation) = self.parts(argument, handle)?;
        let slots = self.slots.read().unwrap_or_else(PoisonError::into_inner);
        let value = slots.slots.get(index).filter(|slot| slot.generation == generation);
        value.and_then(|slot| slot.value.clone()).ok_or_else(|| self.closed(argument))
    }

    /// Removes the value and makes the handle stale; `None` if it is stale already.
    pub(crate) fn remove<C>(
        &self,
        argument: &str,
        handle: *const C,
    ) -> Result<Option<Arc<T>>, Error> {
        let (index, generation) = self.parts(argument, handle)?;
        let mut slots = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        let Some(slot) = slots.slots.get_mut(index) else {
            return Ok(None);
        };
        if slot.generation != generation {
            return Ok(None);
        }
        let value = slot.value.take();
        if value.is_some() {
            slot.generation = (slot.generation + 1) & GENERATION_MASK;
            slots.free.push(index);
        }
        Ok(value)
    }

    /// Removes every value.
    pub(crate) fn drain(&self) -> Vec<Arc<T>> {
        let mut guard = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        let Slots { slots, free } = &mut *guard;
        let mut values = Vec::new();
        for (index, slot) in slots.iter_mut().enumerate() {
            if let Some(value) = slot.value.take() {
                slot.generation = (slot.generation + 1) & GENERATION_MASK;
                free.push(index);
                values.push(value);
            }
        }
        values
    }

    fn parts<C>(&self, argument: &str, handle: *const C) -> Result<(usize, usize), Error> {
        let number = handle.addr();
        if number == 0 {
            return Err(null(argument));
        }
        if number & ((1 << TYPE_BITS) - 1) != self.type_number {
            return Err(Error::invalid(format!("{argument} is not a {}", self.type_name)));
        }
        // Only a handle of this process is left with no high bits.
        let number = number ^ process_bits();
        if number >> PROCESS_SHIFT != 0 && process::is_forked() {
            return Err(process::inherited(argument));
        }
        let number = number >> TYPE_BITS;
        Ok((number & INDEX_MASK, number >> INDEX_BITS))
    }

    /// CLOSED, for a handle of this type.
    pub(crate) fn closed(&self, argument: &str) -> Error {
        Error::new(ErrorCode::Closed, format!("{argument} is a closed {}", self.type_name))
    }
}

/// The C type of the handles in tests.
#[cfg(test)]
enum TestObject {}

#[cfg(test)]
mod tests {
    use super::*;

    /// A handle works until it is removed, and stays stale when its index is used again.
    #[test]
    fn a_removed_handle_stays_closed() {
        let table: HandleTable<u32> = HandleTable::new(3, "object");
        let first: *mut TestObject = table.insert(Arc::new(7)).unwrap();
        assert_eq!(*table.get("object", first).unwrap(), 7);
        assert!(table.remove("object", first).unwrap().is_some());
        assert!(table.remove("object", first).unwrap().is_none());
        let second: *mut TestObject = table.insert(Arc::new(8)).unwrap();
        assert_ne!(first, second);
        assert_eq!(table.get("object", first).map_err(|e| e.code), Err(ErrorCode::Closed));
        assert_eq!(*table.get("object", second).unwrap(), 8);
        assert_eq!(table.drain().len(), 1);
        assert_eq!(table.get("object", second).map_err(|e| e.code), Err(ErrorCode::Closed));
    }

    /// NULL, a handle of another type and an address that never was a handle are refused.
    #[test]
    fn foreign_pointers_are_refused() {
        let table: HandleTable<u32> = HandleTable::new(3, "object");
        let other: HandleTable<u32> = HandleTable::new(4, "other");
        let foreign: *mut TestObject = other.insert(Arc::new(1)).unwrap();
        let code = |handle: *mut TestObject| table.get("object", handle).map_err(|e| e.code);
        assert_eq!(code(std::ptr::null_mut()), Err(ErrorCode::NullPointer));
        assert_eq!(code(foreign), Err(ErrorCode::InvalidArgument));
        assert_eq!(code(std::ptr::without_provenance_mut(0x7fff_0003)), Err(ErrorCode::Closed));
    }
}
