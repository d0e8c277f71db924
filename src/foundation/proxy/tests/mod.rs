//! Tests on loopback, with real clients and backends.

mod auth;
mod backend_tls;
mod balancing;
mod changes;
mod irregular;
mod limits;
mod maintenance;
mod options;
mod protocols;
mod proxy_protocol;
mod routing;
mod support;
mod tls;
