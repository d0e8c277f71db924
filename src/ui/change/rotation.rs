//! Rotation of the join tokens and the root certificate.

use hyper::Method;
use swarmr_api_types as wire;
use swarmr_client::target;
use swarmr_docker_api::Query;
use swarmr_spec::remote::ClientRole;
use swarmr_state::State;

use super::{Change, Plan};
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

    fn word(&self) -> &'static str {
        "rotate"
    }

    fn label(&self) -> String {
        match self {
            Self::WorkerToken | Self::ManagerToken => "Make another token",
            Self::Root => "Replace the root",
        }
        .to_owned()
    }

    fn needs(&self) -> ClientRole {
        ClientRole::Admin
    }
}

impl Rotation {
    const ALL: [(&'static str, Self); 3] = [
        ("worker", Self::WorkerToken),
        ("manager", Self::ManagerToken),
        ("root", Self::Root),
    ];

    /// Parses a rotation from the credential's name and the action's path segment.
    pub(super) fn parse(name: &str, word: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        let found = all.find(|(known, _)| *known == name);
        found
            .map(|(_, rotation)| rotation)
            .filter(|rotation| rotation.word() == word)
    }

    /// Builds the update, conditional on the version that the user saw. Returns `None` outside a
    /// cluster.
    pub(super) fn plan(self, state: &State, said: &Query) -> Option<Plan> {
        let cluster = state.cluster()?;
        let (title, effect, flag) = match self {
            Self::WorkerToken => (
                "Make another token for workers",
                "The present one lets no machine join any more. Nodes that have joined stay.",
                Some("rotateWorkerToken"),
            ),
            Self::ManagerToken => (
                "Make another token for managers",
                "The present one lets no machine join any more. Nodes that have joined stay.",
                Some("rotateManagerToken"),
            ),
            Self::Root => (
                "Replace the cluster's root certificate",
                "All nodes get new certificates, one after the other, and nothing is restarted. Join tokens are \
                 others in the end. A node that is down holds the end up.",
                None,
            ),
        };
        let version = said.get("version").map(str::to_owned);
        let version = version.unwrap_or_else(|| cluster.meta.version.to_string());
        let mut query = vec![("version", version.as_str())];
        query.extend(flag.map(|flag| (flag, "true")));
        let mut spec = wire::cluster::render(cluster).spec;
        if self == Self::Root {
            spec.ca_config.force_rotate += 1;
        }
        Some(Plan {
            title: title.to_owned(),
            effect: effect.to_owned(),
            method: Method::POST,
            target: target(&["swarm", "update"], &query),
            body: serde_json::to_vec(&spec).unwrap_or_default(),
            rehearsal: None,
            said: vec![("version", version)],
            choice: None,
            back: path(&["access"]),
            after: path(&["access"]),
        })
    }
}
