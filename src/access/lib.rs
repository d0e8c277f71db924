//! Authorization of remote clients, and of requests between nodes ([`nodes`]). Performs no I/O.
//!
//! [`rule`] gives the minimum role for each client request. For clients with the operator role, the
//! request's content is checked too, because it could give them control of a node: containers in
//! `container`, services in `service`, and all proposed operations in `proposal`. The underlying
//! rule is that an operator may act only on objects that it would be allowed to create.

mod allow_list;
mod container;
mod host_config;
mod mount;
pub mod nodes;
mod proposal;
mod service;
mod table;

pub use container::{exec, new_container, new_volume, present_container, query};
pub use proposal::proposal;
pub use service::service;
pub use table::{BodyCheck, Rule, rule, rules};

use swarmr_spec::remote::ClientRole;

/// The error for a caller whose role is insufficient.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("this request needs the role {needs}: {why}")]
pub struct Denied {
    pub needs: ClientRole,
    pub why: String,
}

impl Denied {
    fn unless_admin(why: impl Into<String>) -> Self {
        Self {
            needs: ClientRole::Admin,
            why: why.into(),
        }
    }

    /// Returns one denial with all the reasons, or `Ok` if there are none.
    fn for_all(reasons: &[String]) -> Result<(), Self> {
        match reasons {
            [] => Ok(()),
            reasons => Err(Self::unless_admin(reasons.join("; "))),
        }
    }
}

/// Deprecated name of [`BodyCheck`].
#[doc(hidden)]
pub use self::BodyCheck as Look;
