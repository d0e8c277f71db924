//! A linearizability checker for a register. A history is linearizable if its operations can be
//! ordered so that each takes effect at one instant between its invocation and its response.
//!
//! The search is Wing and Gong's, with Lowe's memoization of visited configurations. It adds three
//! optimizations for registers (`search.rs`): a read-only operation is placed as soon as it fits, a
//! value is overwritten for good only after its last reader, and backtracking state is dropped when
//! it cannot be needed. If each value is written once, the check is fast even when it fails. With a
//! few values that repeat, it may take long.

mod error;
mod outcomes;
mod search;
mod step;
mod timeline;
mod value;

use search::Search;

pub use error::NotLinearizable;

/// A client's request and its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Write(u64),
    /// `None` before anything was written.
    Read(Option<u64>),
    /// Compare-and-swap: writes `to` if the register holds `from`. `done` is the result, and is
    /// meaningless if the outcome is unknown.
    Replace {
        from: u64,
        to: u64,
        done: bool,
    },
}

/// One client operation. Times come from any clock that all clients share. Operations that touch in
/// time may be ordered either way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// Used only in messages. A client may have several operations in flight.
    pub client: u64,
    pub began: u64,
    /// `None` if the outcome is unknown: the operation may take effect at any later time, or never.
    pub ended: Option<u64>,
    pub act: Action,
}

/// Checks that the operations on one initially empty register are linearizable.
///
/// # Errors
/// Returns the operations that cannot be linearized, taken from the order that gets furthest.
pub fn check(register: &[Operation]) -> Result<(), NotLinearizable> {
    let (steps, values) = step::steps(&outcomes::infer_outcomes(register));
    let search = Search::new(steps, values.len());
    search.run().map_err(|end| NotLinearizable {
        held: values[end.held],
        operations: end.operations.iter().map(|at| register[*at]).collect(),
    })
}
