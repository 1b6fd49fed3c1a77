//! A member's clock and disk, as the library `reliability/faults.c` shows them to it.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::net::Ipv4Addr;
use std::path::Path;

use kimberlite_testbed::Member;

/// The fields of the library's `Faults`, in their order.
#[derive(Clone, Copy)]
pub enum Field {
    SourceAddress,
    ClockOffsetMs,
    SyncDelayMs,
    IsFull,
    ShiftedTimes,
    DelayedSyncs,
    RefusedWrites,
}

/// The file that a member's library has mapped.
pub struct Machine(File);

impl Machine {
    /// Has the member load `library` from its next start on, and connect from `source`.
    pub fn attach(
        member: &mut Member,
        library: &Path,
        source: Ipv4Addr,
    ) -> Result<Machine, String> {
        let path = member.folder.join("faults");
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path);
        let machine = Machine(file.map_err(|e| format!("{}: {e}", path.display()))?);
        // The last field gives the file its length.
        machine.set(Field::RefusedWrites, 0)?;
        machine.set(Field::SourceAddress, source.to_bits().into())?;
        member.environment =
            vec![("LD_PRELOAD", library.into()), ("KIMBERLITE_FAULTS", path.into())];
        Ok(machine)
    }

    fn at(&self, field: Field) -> std::io::Result<&File> {
        (&self.0).seek(SeekFrom::Start(field as u64 * 8)).map(|_| &self.0)
    }

    /// Takes effect at once.
    pub fn set(&self, field: Field, value: i64) -> Result<(), String> {
        let written = self.at(field).and_then(|mut file| file.write_all(&value.to_ne_bytes()));
        written.map_err(|e| format!("the file of faults: {e}"))
    }

    /// Reads a field.
    pub fn get(&self, field: Field) -> Result<i64, String> {
        let mut bytes = [0; 8];
        let read = self.at(field).and_then(|mut file| file.read_exact(&mut bytes));
        read.map(|()| i64::from_ne_bytes(bytes)).map_err(|e| format!("the file of faults: {e}"))
    }
}
