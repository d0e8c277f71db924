//! The list of all metrics, and Prometheus' text format. Performs no I/O.
//!
//! `table` defines each metric's name, meaning and labels. The help texts of `/metrics` and
//! `docs/monitoring.md` are generated from it, and the dashboard in `scripts/grafana` is checked
//! against it. Values come from counters that the components already have; [`Histogram`] is for
//! latencies.

mod histogram;
pub mod kubelet;
pub mod manager;
mod page;
pub mod table;

pub use histogram::{Distribution, Histogram};
pub use page::Page;
pub use table::{Kind, METRICS, Metric, Of};
