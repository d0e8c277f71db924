//! The client side of HTTP and gRPC health checks. The caller opens the connections and sets the
//! deadline.

pub mod grpc;
pub mod http;

/// The default user agent.
pub const USER_AGENT: &str = concat!("swarmr-probe/", env!("CARGO_PKG_VERSION"));

#[cfg(test)]
mod tests;
