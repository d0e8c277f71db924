//! A key-value state machine that tests can inspect.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft::Machine;

/// The part of a state machine that tests inspect.
#[derive(Debug, Default)]
pub(crate) struct StoreState {
    pub(crate) values: BTreeMap<u64, u64>,
    pub(crate) published: u64,
    pub(crate) restores: u64,
}

pub(crate) type View = Arc<Mutex<StoreState>>;

/// Sets a key and replies with its previous value.
#[derive(Default)]
pub(crate) struct Store {
    pub(super) view: View,
    /// Holding this lock blocks snapshot encoding.
    pub(super) gate: Arc<Mutex<()>>,
}

impl Store {
    pub(crate) fn view(&self) -> View {
        self.view.clone()
    }
}

impl Machine for Store {
    fn apply(&mut self, _index: u64, _term: u64, data: &[u8]) -> io::Result<Bytes> {
        let (key, value) = decode(data);
        let before = self.view.lock().unwrap().values.insert(key, value);
        Ok(Bytes::copy_from_slice(&before.unwrap_or(0).to_le_bytes()))
    }

    fn published(&mut self, last_index: u64) {
        self.view.lock().unwrap().published = last_index;
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send> {
        let values = self.view.lock().unwrap().values.clone();
        let gate = self.gate.clone();
        Box::new(move || {
            drop(gate.lock());
            let pairs = values.iter().flat_map(|(key, value)| [*key, *value]);
            Ok(pairs.flat_map(u64::to_le_bytes).collect())
        })
    }

    fn restore(&mut self, _last_index: u64, bytes: &[u8]) -> io::Result<()> {
        let mut view = self.view.lock().unwrap();
        view.values = bytes.chunks(16).map(decode).collect();
        view.restores += 1;
        Ok(())
    }
}

pub(crate) fn encode(key: u64, value: u64) -> Bytes {
    [key.to_le_bytes(), value.to_le_bytes()].concat().into()
}

fn decode(data: &[u8]) -> (u64, u64) {
    let number = |at: usize| u64::from_le_bytes(data[at..at + 8].try_into().unwrap());
    (number(0), number(8))
}
