//! Tests that count failed requests, measure load or depend on deadlines. A second set of hosts would
//! disturb them, so they run one at a time.

mod autoscale;
mod blue_green;
mod dataplane;
mod draining;
mod floating_ip;
mod images;
pub(super) mod losses;
mod routes;
mod strict;
mod updates;
mod upgrade;
