//! How far a subscription receives ahead of its reader.

use std::sync::{Mutex, Weak};

use crate::backend::FlowControl;
use crate::process::Process;
use crate::sync::lock;

/// A subscription's window: the payload bytes that came in and were not granted to the sender
/// again.
pub(crate) struct CreditWindow {
    window_bytes: u64,
    balance: Mutex<CreditBalance>,
}

#[derive(Default)]
struct CreditBalance {
    /// Received and not granted again.
    outstanding_bytes: u64,
    /// The part of them that belonged to pages that were dropped.
    released_bytes: u64,
    flow_control: Option<FlowControl>,
}

impl CreditWindow {
    pub(crate) fn new(window_bytes: u64) -> CreditWindow {
        CreditWindow { window_bytes, balance: Mutex::default() }
    }

    /// Starts with a new sender, which has a whole window of credit; `None` if there is no sender.
    pub(crate) fn restart(&self, flow_control: Option<FlowControl>) {
        let new = CreditBalance { flow_control, ..CreditBalance::default() };
        let old = std::mem::replace(&mut *lock(&self.balance), new);
        drop(old);
    }

    pub(crate) fn received(&self, bytes: u64) {
        lock(&self.balance).outstanding_bytes += bytes;
    }

    /// The reader waits and has nothing left to read. If it keeps its pages, or if a block is
    /// larger than the window, the sender would otherwise wait forever.
    pub(crate) fn reader_waits(&self) {
        self.grant(|balance| {
            let outstanding = balance.outstanding_bytes;
            if outstanding > self.window_bytes / 2 { outstanding } else { 0 }
        });
    }

    /// A page of this many bytes was dropped.
    fn release(&self, bytes: u64) {
        self.grant(|balance| {
            let released = (balance.released_bytes + bytes).min(balance.outstanding_bytes);
            balance.released_bytes = released;
            if released >= self.window_bytes / 4 { released } else { 0 }
        });
    }

    fn grant(&self, decide: impl FnOnce(&mut CreditBalance) -> u64) {
        let (bytes, flow_control) = {
            let mut balance = lock(&self.balance);
            let bytes = decide(&mut balance);
            balance.outstanding_bytes -= bytes;
            balance.released_bytes = balance.released_bytes.saturating_sub(bytes);
            (bytes, balance.flow_control.clone())
        };
        // Outside the lock: a grant may wake a task that comes back here.
        if let (Some(flow_control), true) = (flow_control, bytes > 0) {
            flow_control.grant(bytes);
        }
    }
}

/// The credit that a page of a subscription returns when it is dropped.
pub(crate) struct PageCredit {
    pub(crate) window: Weak<CreditWindow>,
    pub(crate) bytes: u64,
    pub(crate) process: Process,
}

impl PageCredit {
    pub(crate) fn release(self) {
        if !self.process.is_ancestor()
            && let Some(window) = self.window.upgrade()
        {
            window.release(self.bytes);
        }
    }
}
