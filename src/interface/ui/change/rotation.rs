//! Rotation of the join tokens and the root certificate.

use hyper::Method;
use swarmr_api_types as wire;
use swarmr_client::swarm_update;
use swarmr_http_server::Query;
use swarmr_spec::remote::ClientRole;
use swarmr_state::State;

use super::{After, Change, PendingChange};
use crate::outcome::{Subject, root_id};
use crate::parts::path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rotation {
    WorkerToken,
    ManagerToken,
    Root,
}

impl Change for Rotation {
    fn of(&self) -> &'static str {
        "access"
    }

    fn path_segment(&self) -> &'static str {
        "rotate"
    }

    fn label(&self) -> String {
        match self {
            Self::WorkerToken | Self::ManagerToken => "Rotate token",
            Self::Root => "Rotate root CA",
        }
        .to_owned()
    }

    fn required_role(&self) -> ClientRole {
        swarm_update("0", None).required_role()
    }
}

impl Rotation {
    const ALL: [(&'static str, Self); 3] = [
        ("worker", Self::WorkerToken),
        ("manager", Self::ManagerToken),
        ("root", Self::Root),
    ];

    /// Parses a rotation from the credential's name and the action's path segment.
    pub(super) fn parse(name: &str, path_segment: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        let found = all.find(|(known, _)| *known == name);
        found
            .map(|(_, rotation)| rotation)
            .filter(|rotation| rotation.path_segment() == path_segment)
    }

    /// Builds the update, conditional on the version that the user saw. Returns `None` outside a
    /// cluster.
    pub(super) fn plan(self, state: &State, params: &Query) -> Option<PendingChange> {
        let cluster = state.cluster()?;
        let (title, effect, flag) = match self {
            Self::WorkerToken => (
                "Rotate the worker join token",
                "The current token will be revoked. Nodes that have already joined are not affected.",
                Some("rotateWorkerToken"),
            ),
            Self::ManagerToken => (
                "Rotate the manager join token",
                "The current token will be revoked. Nodes that have already joined are not affected.",
                Some("rotateManagerToken"),
            ),
            Self::Root => (
                "Rotate the root CA certificate",
                "All nodes will get new certificates, one at a time and without restarts. The join tokens change when \
                 the rotation completes. It cannot complete while a node is down.",
                None,
            ),
        };
        let version = params.get("version").map(str::to_owned);
        let version = version.unwrap_or_else(|| cluster.meta.version.to_string());
        let wire::Swarm {
            mut spec, tls_info, ..
        } = wire::cluster::render(cluster);
        let mut next = path(&["access"]);
        if self == Self::Root {
            spec.ca_config.force_rotate += 1;
            next = Subject::Root(root_id(&tls_info.trust_root)).on(&next);
        }
        Some(PendingChange {
            title: title.to_owned(),
            effect: effect.to_owned(),
            method: Method::POST,
            target: swarm_update(&version, flag).target(),
            body: serde_json::to_vec(&spec).unwrap_or_default(),
            dry_run: None,
            params: vec![("version", version)],
            choice: None,
            back: path(&["access"]),
            after: After::Page(next),
        })
    }
}
