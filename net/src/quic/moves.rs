//! The nodes that answer at another address than the one that callers have on record.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::address::Address;

/// How long a move is honoured. By then the records have it, or it has been announced again.
const LIFETIME: Duration = Duration::from_secs(30);

/// By node ID, the new address and the time at which it was learned.
#[derive(Debug, Default)]
pub struct Moves(Mutex<BTreeMap<String, (Address, Instant)>>);

impl Moves {
    /// Makes dials of a node go to `address` for a while, whichever address their callers give.
    pub fn record(&self, node_id: &str, address: impl Into<Address>) {
        let entry = (address.into(), Instant::now());
        self.0.lock().insert(node_id.to_owned(), entry);
    }

    pub fn address_of(&self, node_id: &str) -> Option<Address> {
        let mut moves = self.0.lock();
        moves.retain(|_, (_, at)| at.elapsed() < LIFETIME);
        moves.get(node_id).map(|(address, _)| address.clone())
    }
}
