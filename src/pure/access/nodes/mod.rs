//! Authorization of requests between nodes, and validation of their reports.
//!
//! [`TABLE`] has a rule for every request of every protocol between nodes. [`Rank`] is a node's
//! current privilege level, which may differ from its certificate. `report_validation` restricts a
//! node's reports to its own objects.

mod rank;
mod report_validation;
mod table;

pub use rank::{Certified, Known, KnownRole, Rank};
pub use report_validation::{own_address, own_description, own_reports};
pub use table::{NotPermitted, ObjectScope, Request, Rule, TABLE, least};
