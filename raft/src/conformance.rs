//! Runs openraft's storage conformance suite against our log and driver.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::disk::DiskPath;
use crate::driver::{self, Driver};
use crate::log::Log;
use crate::machine::Machine;
use crate::seal::{Former, Seal, Sealing};
use crate::snapshot::SnapshotStore;
use crate::threads::Worker;
use crate::types::TypeConfig;

/// A state machine that counts applied entries.
struct CountingMachine(u64);

impl Machine for CountingMachine {
    fn apply(&mut self, _: u64, _: u64, _: &[u8]) -> io::Result<Bytes> {
        self.0 += 1;
        Ok(Bytes::new())
    }

    fn published(&mut self, _: u64) {}

    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send> {
        let count = self.0;
        Box::new(move || Ok(count.to_le_bytes().to_vec()))
    }

    fn restore(&mut self, _: u64, bytes: &[u8]) -> io::Result<()> {
        let bytes = bytes.try_into().map_err(io::Error::other)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

struct FreshStoreBuilder;

impl StoreBuilder<TypeConfig, Log, Driver, TempDir> for FreshStoreBuilder {
    async fn build(&self) -> Result<(TempDir, Log, Driver), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let root = DiskPath::from(dir.path());
        let log_dir = root.join("log");
        let snapshot_dir = root.join("snapshots");
        log_dir.make_dirs().unwrap();
        snapshot_dir.make_dirs().unwrap();
        let sealing = Sealing {
            seal: Seal::new(&[1; 32]),
            former: Former::Nothing,
        };
        // One batch per segment, so that every test crosses segment boundaries.
        let (log, _) = Log::open(&log_dir, 1, Some(&sealing)).unwrap();
        let snapshots = Arc::new(SnapshotStore::open(&snapshot_dir, 0, Some(&sealing)).unwrap());
        let (applied, _) = watch::channel(0);
        let (machine_worker, driver) =
            driver::connect(Box::new(CountingMachine(0)), snapshots, applied);
        Worker::start("machine", move || machine_worker.run()).unwrap();
        Ok((dir, log, driver))
    }
}

#[test]
fn the_log_and_the_driver_pass_the_conformance_suite() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime
        .block_on(Suite::test_all(FreshStoreBuilder))
        .unwrap();
}
