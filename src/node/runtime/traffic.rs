//! The interface through which the agent learns that a task is idle, and that it is needed again.

use std::fmt;

use async_trait::async_trait;

use crate::RuntimeError;

/// A watch on the clients of one network namespace. Drop it when the container exits.
#[async_trait]
pub trait TrafficWatch: Send + Sync + fmt::Debug {
    /// Returns whether a client is connected, or has arrived since the last call of any method.
    async fn has_clients(&mut self) -> Result<bool, RuntimeError>;

    /// Returns whether a client has arrived since the last call of any method.
    fn take_arrivals(&mut self) -> bool;

    /// Waits until a client arrives, unless one has since the last call of any method. Cancel safe.
    async fn next_arrival(&mut self);
}
