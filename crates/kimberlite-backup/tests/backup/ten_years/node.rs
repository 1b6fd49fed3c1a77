//! A single node on a simulated disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite::blocking::Client;
use kimberlite::core::{Execution, Executor};
use kimberlite_engine::Engine;
use kimberlite_log::{FaultyDisk, UnsyncedWrites};
use kimberlite_testbed::TIMEOUT;
use kimberlite_wire::{Request, Tagged};

use super::engine::{
    SimulatedClock, configure, direct_client, engine_options, officer, with_chunks,
};
use crate::common::files;

pub struct Node {
    pub engine: Engine,
    disk: FaultyDisk,
}

impl Node {
    pub fn open(disk: FaultyDisk, clock: &Arc<SimulatedClock>) -> Node {
        let engine = Engine::open(engine_options(&disk, clock)).unwrap();
        configure(&engine);
        Node { engine, disk }
    }

    /// Opens a copy of a real directory.
    pub fn open_copy(directory: &Path, seed: u64, clock: &Arc<SimulatedClock>) -> Node {
        let disk = FaultyDisk::new(seed);
        for path in files(directory).iter().filter(|path| !path.ends_with("reserve")) {
            let name = path.file_name().unwrap().to_str().unwrap();
            disk.set_content(name, &std::fs::read(path).unwrap());
        }
        Node::open(disk, clock)
    }

    pub fn client(&self) -> Client {
        direct_client(Arc::new(LocalExecutor(self.engine.clone())), self.engine.log_id())
    }

    /// Closes the database, and returns the disk for the next process.
    pub fn stop(&self) -> FaultyDisk {
        self.engine.close();
        self.disk.restart()
    }

    /// Cuts the power, and returns the disk for the next process.
    pub fn crash(&self) -> FaultyDisk {
        let disk = self.disk.power_cycle(UnsyncedWrites::Random);
        self.engine.close();
        disk
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.engine.close();
    }
}

struct LocalExecutor(Engine);

impl Executor for LocalExecutor {
    fn execute(
        self: Arc<Self>,
        request: Tagged<Request>,
        payload: Bytes,
        _: Duration,
    ) -> Execution {
        let response = self.0.execute(&officer(&self.0), request, payload, Some(TIMEOUT), true);
        Box::pin(async move { response.await.map(with_chunks) })
    }
}
