//! The principals who have written events without attributes. Such a block has only the number.

use std::collections::HashMap;
use std::sync::Arc;

/// Names by number, from 1, and numbers by name.
#[derive(Debug, Default)]
pub(crate) struct Principals {
    names: Vec<Arc<str>>,
    numbers: HashMap<Arc<str>, u32>,
}

impl Principals {
    pub(crate) fn name(&self, number: u32) -> Option<&Arc<str>> {
        self.names.get(number.checked_sub(1)? as usize)
    }

    pub(crate) fn number(&self, name: &str) -> Option<u32> {
        self.numbers.get(name).copied()
    }

    /// All names, in the order of their numbers.
    pub(crate) fn names(&self) -> &[Arc<str>] {
        &self.names
    }

    /// Gives a name the next number.
    pub(super) fn add(&mut self, name: &str) {
        let name: Arc<str> = name.into();
        self.names.push(name.clone());
        self.numbers.insert(name, self.names.len() as u32);
    }

    /// Gives a number its name, if the restore of one tenant has left that blank.
    pub(super) fn fill(&mut self, number: u32, name: &str) {
        let slot = number.checked_sub(1).and_then(|at| self.names.get_mut(at as usize));
        if let Some(slot) = slot.filter(|slot| slot.is_empty()) {
            *slot = name.into();
            self.numbers.insert(slot.clone(), number);
        }
    }
}
