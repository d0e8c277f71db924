//! HTTP routes, which map a host and a path prefix to a port of a service, and the cluster's
//! settings for serving them.

mod check;
mod check_options;
#[cfg(test)]
mod manual_tests;
mod options;
mod route;
mod service;
mod settings;
mod syntax;
mod syntax_options;
#[cfg(test)]
mod tests;
mod tls;

pub use options::{
    AcmeChallenge, BackendTls, ForwardAuth, HeaderChanges, Hsts, RateLimit, RedirectTarget,
    RouteRedirect,
};
pub use route::{BackendProtocol, HttpRoute};
pub use service::LABEL;
pub use settings::{AcmeDns, Routing};
pub use syntax::parse_address;
pub use tls::{CertificateSource, RouteTls};

/// The host of a route that takes the requests for all hosts without a route of their own.
pub const ANY_HOST: &str = "*";
/// Maximum number of routes of one service. Every node receives all routes.
pub const MAX_ROUTES: usize = 100;
/// Maximum weight of a route.
pub const MAX_WEIGHT: u32 = 10_000;
/// Maximum number of entries in a route's allow list, and of trusted proxies. The proxy searches
/// these lists for every request.
pub const MAX_ADDRESS_RANGES: usize = 256;
