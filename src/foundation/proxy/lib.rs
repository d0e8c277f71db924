//! The reverse proxy that serves HTTP routes. docs/design/routing.md gives the reasons for its design.
//!
//! `server` accepts connections, `repair` makes irregular requests acceptable to hyper, `request` handles
//! each request with the routes in `table`, and `backend` keeps the connections to tasks.
//!
//! `tls` chooses certificates, `passwords` checks basic authentication, `rate_limit` counts each client's
//! requests, and `hold` keeps requests for a service that is scaled to zero. `refusal` has the proxy's
//! own responses, `readiness` answers the checks of load balancers, `comparison` asks other nodes for
//! their scores, and `process` has its process and supervisor.

mod access_log;
mod backend;
mod comparison;
pub mod config;
#[doc(hidden)]
pub mod fuzzing;
mod hold;
mod host;
pub mod limits;
#[cfg(test)]
mod manual_tests;
mod passwords;
mod path;
mod path_stats;
pub mod process;
mod proxy;
mod rate_limit;
mod readiness;
mod refusal;
mod repair;
mod request;
mod server;
pub mod stats;
mod table;
#[cfg(test)]
mod tests;
mod timer;
mod tls;

pub use backend::check_roots;
pub use config::{Backend, Certificate, Config, Readiness, Route, Target};
pub use passwords::check_passwords;
pub use path_stats::PathStats;
pub use proxy::Proxy;
pub use stats::{LATENCY_BOUNDS_MS, Stats, TargetStats, TaskStats};
pub use tls::check_certificate;
