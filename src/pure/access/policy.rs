//! What operators may use in a cluster. The checks are in the modules for each kind of object.

use std::cell::OnceCell;

use swarmr_spec::namespace::NamespaceRoles;
use swarmr_state::State;

use crate::rbac::Rbac;
use crate::volume::HostVolume;

/// The cluster's state and the admin's allow lists, against which an operator's request is checked.
#[derive(Debug)]
pub struct Policy<'a> {
    pub(crate) state: &'a State,
    /// The caller's roles, if they are limited to namespaces.
    pub(crate) namespaces: Option<&'a NamespaceRoles>,
    /// The caller's user name, if it is a service account.
    pub(crate) account: Option<&'a str>,
    /// Whether the caller is a trusted controller.
    pub(crate) is_trusted: bool,
    /// The host paths that operators may mount.
    pub(crate) mounts: &'a [String],
    pub(crate) log_destinations: &'a [String],
    /// Collected on first use, because that scans all nodes and services.
    pub(crate) host_volumes: OnceCell<Vec<HostVolume<'a>>>,
    pub(crate) rbac: OnceCell<Rbac>,
}

impl<'a> Policy<'a> {
    pub fn new(state: &'a State) -> Self {
        let cluster = state.cluster();
        Self {
            mounts: state.operator_mounts(),
            log_destinations: cluster.map_or(&[], |it| it.spec.operator_log_destinations()),
            ..Self::without_allow_lists(state)
        }
    }

    /// Returns the policy for a state that may be stale, whose allow lists an admin may have
    /// shortened since.
    pub const fn without_allow_lists(state: &'a State) -> Self {
        Self {
            state,
            namespaces: None,
            account: None,
            is_trusted: false,
            mounts: &[],
            log_destinations: &[],
            host_volumes: OnceCell::new(),
            rbac: OnceCell::new(),
        }
    }

    /// Names the service account that the caller is, if any. Its own rights, instead of an operator's,
    /// then determine the accounts whose workloads it may control.
    #[must_use]
    pub fn acting_as(self, account: Option<&'a str>) -> Self {
        Self { account, ..self }
    }

    /// Sets whether the caller is a trusted controller, which may act on reserved workloads.
    #[must_use]
    pub fn trusted(self, is_trusted: bool) -> Self {
        Self { is_trusted, ..self }
    }

    /// Limits the policy to a caller's namespaces, if it has any. The state must be the whole
    /// cluster's. No host path is allowed then, because all namespaces would share it.
    #[must_use]
    pub fn limited_to(self, namespaces: Option<&'a NamespaceRoles>) -> Self {
        match namespaces {
            Some(_) => Self {
                namespaces,
                mounts: &[],
                host_volumes: OnceCell::new(),
                ..self
            },
            None => self,
        }
    }
}

/// Runs a check that knows nothing about the cluster except the host paths that operators may mount.
pub(crate) fn with_mounts<T>(mounts: &[String], check: impl FnOnce(&Policy<'_>) -> T) -> T {
    let state = State::default();
    check(&Policy {
        mounts,
        ..Policy::without_allow_lists(&state)
    })
}
