//! Finding an object by what a user typed: its id, its name, or the start of its id.

use std::str::FromStr;
use std::sync::Arc;

use swarmr_spec::engine_network::engine_name;
use swarmr_spec::{NetworkId, ServiceId, TaskId};

use crate::State;
use crate::objects::client::Client;
use crate::objects::files::{Config, File, FileSpec, Files, Secret};
use crate::objects::local_network::LocalNetwork;
use crate::objects::network::Network;
use crate::objects::node::Node;
use crate::objects::rejected::Kind;
use crate::objects::service::Service;
use crate::objects::task::Task;
use crate::objects::token::JoinToken;

/// An error from looking up an object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FindError {
    #[error("{kind} {text} not found")]
    NotFound { kind: Kind, text: String },
    #[error("{kind} {text} is ambiguous ({matches} matches found); give more of the id")]
    Ambiguous {
        kind: Kind,
        text: String,
        matches: usize,
    },
}

/// An object that a user can name.
pub trait Named {
    const KIND: Kind;
    fn id_text(&self) -> String;
    fn name_text(&self) -> &str;
}

impl Named for Node {
    const KIND: Kind = Kind::Node;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        if self.spec.name.is_empty() {
            &self.description.hostname
        } else {
            &self.spec.name
        }
    }
}

impl Named for Service {
    const KIND: Kind = Kind::Service;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        self.name()
    }
}

impl Named for Task {
    const KIND: Kind = Kind::Task;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        ""
    }
}

impl Named for Network {
    const KIND: Kind = Kind::Network;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        self.name()
    }
}

impl Named for LocalNetwork {
    const KIND: Kind = Kind::Network;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        self.name()
    }
}

/// A cluster network of either kind.
#[derive(Debug, Clone, PartialEq)]
pub enum AnyNetwork {
    Overlay(Arc<Network>),
    Local(Arc<LocalNetwork>),
}

impl AnyNetwork {
    pub fn id(&self) -> NetworkId {
        match self {
            Self::Overlay(network) => network.id,
            Self::Local(network) => network.id,
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Overlay(network) => network.name(),
            Self::Local(network) => network.name(),
        }
    }

    pub fn is_attachable(&self) -> bool {
        match self {
            Self::Overlay(network) => network.spec.attachable,
            Self::Local(network) => network.spec.attachable,
        }
    }

    /// The name of the engine network that implements it on a node.
    pub fn engine_name(&self) -> String {
        match self {
            Self::Overlay(it) => engine_name(it.name(), it.id, it.spec.internal),
            Self::Local(network) => network.engine_name(),
        }
    }

    /// Finds the network that `text` names: by full ID, then by name, then by a unique ID prefix.
    pub fn find<'a>(networks: &'a [Arc<Self>], text: &str) -> Result<&'a Arc<Self>, FindError> {
        find(|| networks.iter(), text)
    }
}

impl Named for AnyNetwork {
    const KIND: Kind = Kind::Network;
    fn id_text(&self) -> String {
        self.id().to_string()
    }
    fn name_text(&self) -> &str {
        self.name()
    }
}

impl Named for Client {
    const KIND: Kind = Kind::Client;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        &self.name
    }
}

impl Named for JoinToken {
    const KIND: Kind = Kind::Token;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        &self.label
    }
}

impl<S: FileSpec> Named for File<S> {
    const KIND: Kind = S::KIND;
    fn id_text(&self) -> String {
        self.id.to_string()
    }
    fn name_text(&self) -> &str {
        self.spec.name()
    }
}

/// Finds a secret or config. A superseded version has lost its name and is found only by its full
/// ID.
fn find_file<'a, S: FileSpec<Id: FromStr> + 'a>(
    files: &'a Files<S>,
    text: &str,
) -> Result<&'a Arc<File<S>>, FindError> {
    let by_id = text.parse::<S::Id>().ok().and_then(|id| files.all.get(&id));
    match by_id.or_else(|| files.all.get(files.names.get(text)?)) {
        Some(found) => Ok(found),
        None => find(|| files.newest(), text),
    }
}

/// Finds the object that `text` names: by full ID, then by name, then by a unique ID prefix.
fn find<'a, T: Named + 'a, All: Iterator<Item = &'a Arc<T>>>(
    all: impl Fn() -> All,
    text: &str,
) -> Result<&'a Arc<T>, FindError> {
    let not_found = || FindError::NotFound {
        kind: T::KIND,
        text: text.to_owned(),
    };
    if text.is_empty() {
        return Err(not_found());
    }
    if let Some(found) = all().find(|object| object.id_text() == text) {
        return Ok(found);
    }
    let named: Vec<_> = all().filter(|object| object.name_text() == text).collect();
    let matches = if named.is_empty() {
        all()
            .filter(|object| object.id_text().starts_with(text))
            .collect()
    } else {
        named
    };
    match matches.as_slice() {
        [] => Err(not_found()),
        [found] => Ok(found),
        _ => Err(FindError::Ambiguous {
            kind: T::KIND,
            text: text.to_owned(),
            matches: matches.len(),
        }),
    }
}

/// Parses an ID that is written exactly as it is printed.
fn exact_id<Id: FromStr + ToString>(text: &str) -> Option<Id> {
    let id: Id = text.parse().ok()?;
    (id.to_string() == text).then_some(id)
}

impl State {
    pub fn find_node(&self, text: &str) -> Result<&Arc<Node>, FindError> {
        match exact_id(text).and_then(|id| self.node(id)) {
            Some(found) => Ok(found),
            None => find(|| self.nodes.values(), text),
        }
    }

    pub fn find_service(&self, text: &str) -> Result<&Arc<Service>, FindError> {
        let by_id = text
            .parse::<ServiceId>()
            .ok()
            .and_then(|id| self.services.get(&id));
        match by_id.or_else(|| self.services.get(self.service_names.get(text)?)) {
            Some(found) => Ok(found),
            None => find(|| self.services.values(), text),
        }
    }

    pub fn find_task(&self, text: &str) -> Result<&Arc<Task>, FindError> {
        if let Some(found) = text
            .parse::<TaskId>()
            .ok()
            .and_then(|id| self.tasks.get(id))
        {
            return Ok(found);
        }
        find(|| self.tasks.iter(), text)
    }

    pub fn find_network(&self, text: &str) -> Result<&Arc<Network>, FindError> {
        let by_id = text
            .parse::<NetworkId>()
            .ok()
            .and_then(|id| self.networks.get(&id));
        match by_id.or_else(|| self.networks.get(self.network_names.get(text)?)) {
            Some(found) => Ok(found),
            None => find(|| self.networks.values(), text),
        }
    }

    /// All overlays and node-local networks.
    pub fn all_networks(&self) -> Vec<Arc<AnyNetwork>> {
        let overlays = self.networks.values().cloned().map(AnyNetwork::Overlay);
        let local = self.local_networks.values().cloned().map(AnyNetwork::Local);
        overlays.chain(local).map(Arc::new).collect()
    }

    pub fn any_network(&self, id: NetworkId) -> Option<AnyNetwork> {
        let overlay = self.networks.get(&id).cloned().map(AnyNetwork::Overlay);
        overlay.or_else(|| self.local_networks.get(&id).cloned().map(AnyNetwork::Local))
    }

    /// Like [`State::find_network`], but it also finds node-local networks.
    pub fn find_any_network(&self, text: &str) -> Result<Arc<AnyNetwork>, FindError> {
        let by_id = exact_id(text).and_then(|id| self.any_network(id));
        let named = self
            .network_names
            .get(text)
            .or_else(|| self.lookups.local_network_names.get(text));
        match by_id.or_else(|| self.any_network(*named?)) {
            Some(found) => Ok(Arc::new(found)),
            None => AnyNetwork::find(&self.all_networks(), text).cloned(),
        }
    }

    pub fn find_token(&self, text: &str) -> Result<&Arc<JoinToken>, FindError> {
        find(|| self.tokens().iter(), text)
    }

    pub fn find_client(&self, text: &str) -> Result<&Arc<Client>, FindError> {
        find(|| self.clients.values(), text)
    }

    pub fn find_config(&self, text: &str) -> Result<&Arc<Config>, FindError> {
        find_file(&self.configs, text)
    }

    pub fn find_secret(&self, text: &str) -> Result<&Arc<Secret>, FindError> {
        find_file(&self.secrets, text)
    }
}
