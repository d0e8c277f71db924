//! Authorization of remote clients, and of requests between nodes ([`nodes`]). Performs no I/O.
//!
//! The API's table of endpoints gives the minimum role for each client request. For clients with the operator role, the
//! request's content and target are checked too, because they could give control of a node:
//! operations on the state in [`proposal`], and requests for an engine in [`Policy`]. The rule is
//! that an operator must be allowed to create the object, both as it is and as it will be.
//!
//! A caller's roles can be limited to namespaces. It may then make only the requests that are
//! namespace-aware, and its operations pass [`namespaced_proposal`].
//!
//! Requests to the Kubernetes API pass [`rbac`] first. Their operations are then checked like any other.
//!
//! The checks are by subject: `service`, `container` and `host_config` for what runs, `mount`,
//! `volume` and `file` for data, and `image`, `build`, `logging`, `route`, `node_update`,
//! `document` and `serving` for the rest.

mod allow_list;
mod build;
mod container;
mod document;
mod file;
mod host_config;
mod image;
mod logging;
mod mount;
mod namespace;
mod node_update;
pub mod nodes;
mod policy;
mod proposal;
pub mod rbac;
mod route;
mod service;
mod serving;
#[cfg(test)]
mod tests;
mod volume;

pub use container::{
    exec, new_container, new_volume, present_container, process_list, query, volume_names,
};
pub use image::{foreign_image, images_of_namespace, import_source, readable_images};
pub use namespace::{conceal, conceal_rejection, delegate, dry_run};
pub use policy::Policy;
pub use proposal::{account_proposal, namespaced_proposal, proposal};
pub use service::service;
pub use serving::routes_traffic;

use swarmr_spec::remote::ClientRole;

/// The error for a caller whose role is insufficient.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("this request needs the role {needs}: {why}")]
pub struct Denied {
    pub needs: ClientRole,
    pub why: String,
}

impl Denied {
    fn admin_required(why: impl Into<String>) -> Self {
        Self {
            needs: ClientRole::Admin,
            why: why.into(),
        }
    }

    /// Returns the denial of something that no role in a namespace permits.
    pub fn outside_namespaces(needs: ClientRole, what: &str) -> Self {
        Self {
            needs,
            why: format!("{what} takes a role in the whole cluster"),
        }
    }

    /// Prefixes the reason with the object that it concerns.
    #[must_use]
    pub fn about(self, object: impl std::fmt::Display) -> Self {
        Self {
            why: format!("{object}: {}", self.why),
            ..self
        }
    }
}
