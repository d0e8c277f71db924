//! Certificates for HTTP routes. The leader obtains them from an ACME server or signs them with the
//! cluster's CA, and stores them in the state, from where they reach every node.
//!
//! `schedule` decides what is due, `issuer` starts a `job` for each such host, and `acme` and
//! `authority` produce the certificates. `renewal_info` asks the ACME server when to renew them.
//! For the DNS-01 challenge, `acme` leaves the order to `lego`.

mod acme;
mod acme_http;
mod authority;
mod info;
mod issuer;
mod job;
mod lego;
mod proxies;
mod renewal_info;
mod schedule;
#[cfg(test)]
pub(crate) mod testing;
mod validity;

pub(crate) use self::acme_http::SERVER_UNREACHABLE;
pub use self::info::describe;
pub(crate) use self::info::served_validity;
pub(crate) use self::issuer::follow;
pub(crate) use self::validity::Validity;
