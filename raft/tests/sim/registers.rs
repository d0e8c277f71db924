//! The simulation's state machine: integer registers that clients write, compare-and-swap and read.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::observer::{Event, Observer};
use crate::{Machine, MemberId};

/// A member's published register values.
pub(super) type View = Arc<Mutex<BTreeMap<u64, u64>>>;

/// A write to this register clears all registers.
pub(super) const CLEAR: u64 = u64::MAX;

/// A write or compare-and-swap on a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) register: u64,
    /// If set, the change applies only when the register holds this value.
    pub(super) from: Option<u64>,
    pub(super) to: u64,
}

impl Change {
    pub(super) fn encode(self) -> Bytes {
        let numbers = [
            self.register,
            u64::from(self.from.is_some()),
            self.from.unwrap_or(0),
            self.to,
        ];
        numbers.map(u64::to_le_bytes).concat().into()
    }

    fn decode(data: &[u8]) -> io::Result<Self> {
        let [register, is_replacement, from, to] = numbers(data)?[..] else {
            return Err(io::Error::other("not a register operation"));
        };
        Ok(Self {
            register,
            from: (is_replacement == 1).then_some(from),
            to,
        })
    }
}

/// Hashes an entry's term and data.
pub(super) fn hash_of_entry(term: u64, data: &[u8]) -> u64 {
    hash(&(term, data))
}

pub(super) struct Registers {
    member: MemberId,
    values: BTreeMap<u64, u64>,
    /// A hash of all entries so far.
    history: u64,
    view: View,
    observer: Arc<Observer>,
}

impl Registers {
    pub(super) fn new(member: MemberId, observer: Arc<Observer>) -> Self {
        Self {
            member,
            values: BTreeMap::new(),
            history: 0,
            view: View::default(),
            observer,
        }
    }

    pub(super) fn view(&self) -> View {
        self.view.clone()
    }
}

impl Machine for Registers {
    /// Replies with 1 if the register changed, else with 0.
    fn apply(&mut self, index: u64, term: u64, data: &[u8]) -> io::Result<Bytes> {
        let change = Change::decode(data)?;
        self.history = hash(&(self.history, index, data));
        let current = self.values.get(&change.register).copied();
        let is_applied = change.from.is_none() || change.from == current;
        if change.register == CLEAR {
            self.values.clear();
        } else if is_applied {
            self.values.insert(change.register, change.to);
        }
        self.observer.record(&Event::Applied {
            member: self.member,
            index,
            entry: hash_of_entry(term, data),
            state: hash(&self.values),
        });
        Ok(Bytes::from(vec![u8::from(is_applied)]))
    }

    fn published(&mut self, last_index: u64) {
        self.view.lock().unwrap().clone_from(&self.values);
        self.observer.record(&Event::Published {
            member: self.member,
            index: last_index,
            state: hash(&self.values),
        });
    }

    fn fingerprint(&self) -> Option<u64> {
        Some(self.history)
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send> {
        let values = self.values.clone();
        let history = self.history;
        Box::new(move || {
            let numbers = values
                .iter()
                .flat_map(|(register, value)| [*register, *value]);
            Ok(numbers
                .chain([history])
                .flat_map(u64::to_le_bytes)
                .collect())
        })
    }

    fn restore(&mut self, _: u64, bytes: &[u8]) -> io::Result<()> {
        let mut numbers = numbers(bytes)?;
        self.history = numbers.pop().unwrap_or_default();
        let pairs = numbers.chunks(2).map(|pair| (pair[0], pair[1]));
        self.values = pairs.collect();
        Ok(())
    }
}

fn numbers(bytes: &[u8]) -> io::Result<Vec<u64>> {
    let (numbers, rest) = bytes.as_chunks::<8>();
    if !rest.is_empty() {
        return Err(io::Error::other("a number is truncated"));
    }
    Ok(numbers.iter().copied().map(u64::from_le_bytes).collect())
}

fn hash(of: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}
