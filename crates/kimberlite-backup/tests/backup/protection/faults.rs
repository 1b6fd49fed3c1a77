//! Crashes, misdirected I/O and wrong clocks.

use kimberlite_log::{Disk, DiskFault, UnsyncedWrites};
use kimberlite_wire::*;

use super::World;
use super::model::{DAY_NS, Model};
use super::node::{Node, call};

impl World {
    /// Runs a call that asserts its own result. It may first run on a damaged copy or into a power
    /// failure, where it may fail but must not return anything wrong.
    pub(super) fn under_faults<T>(&mut self, run: impl Fn(&Node, &Model) -> Result<T, Error>) -> T {
        match self.random.u8(..12) {
            0 => {
                let disk = &self.node.disk;
                let fault = [DiskFault::Crash, DiskFault::Error][self.random.usize(..2)];
                let within = 1 << self.random.u8(1..6);
                println!("  {fault:?}");
                disk.fail_at(disk.operations() + self.random.u64(..within), fault);
                let result = run(&self.node, &self.model);
                self.lose_power();
                if let Ok(acknowledged) = result {
                    return acknowledged;
                }
            }
            kind @ 1..3 => {
                let copy = self.node.on(self.node.disk.duplicate()).unwrap();
                println!("  misdirected {}", if kind == 1 { "write" } else { "reads" });
                match kind {
                    1 => _ = copy.disk.misplace_block(),
                    _ => copy.disk.misdirect_reads(self.random.u64(2..20)),
                }
                if let Err(error) = run(&copy, &self.model) {
                    let expected = [ErrorCode::Corruption, ErrorCode::Storage];
                    assert!(expected.contains(&error.code), "{error:?}");
                }
            }
            _ => {}
        }
        run(&self.node, &self.model).unwrap()
    }

    fn lose_power(&mut self) {
        self.node = self.node.on(self.node.disk.power_cycle(UnsyncedWrites::Random)).unwrap();
    }

    /// After a power failure, from a checkpoint, or from the segments alone.
    pub(super) fn restart(&mut self) {
        let kind = self.random.u8(..3);
        if kind == 0 {
            return self.lose_power();
        }
        self.node.engine.close();
        let disk = self.node.disk.restart();
        for name in disk.list().unwrap() {
            if kind == 1 && ["state-", "footer-", "index-"].iter().any(|it| name.starts_with(it)) {
                disk.remove(&name).unwrap();
            }
        }
        self.node = self.node.on(disk).unwrap();
    }

    /// Nothing expires early, and the log's time moves only if a client writes.
    pub(super) fn start_with_clock_ahead(&mut self) {
        self.node.engine.close();
        self.node.set_clock(self.model.now_ns + self.random.u64(400..4_000) * DAY_NS);
        self.restart();
        self.expire_automatically();
        if self.random.u8(..4) == 0 {
            self.model.may_be_ahead = true;
            self.append_batch();
            self.expire_automatically();
            self.erase_as_is();
        }
        let refused = call!(self.node, Expire, ExpireRequest::default());
        assert_eq!(refused.unwrap_err().code, ErrorCode::Retained);
        self.node.set_clock(self.model.now_ns);
        if self.random.bool() {
            self.restart();
        }
    }

    /// Events that get an early commit time keep their whole period, and writes never stop.
    pub(super) fn set_clock_back(&mut self) {
        self.node.set_clock(self.model.now_ns - self.random.u64(30..4_000) * DAY_NS);
        self.append_batch();
        self.node.set_clock(self.model.now_ns);
        self.append();
    }
}
