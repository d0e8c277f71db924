//! The import plan: what happens to each object, and why.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value;

use super::swarm::Swarm;
use super::{files, networks, nodes, services};

/// The user's options for an import.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImportOptions {
    /// Secrets whose content was supplied.
    pub contents: BTreeSet<String>,
    /// Services to move individually. If empty, all are imported, unless the clusters share hosts.
    pub moved: BTreeSet<String>,
    /// Keep subnets even if Docker may have assigned them automatically.
    pub keeps_subnets: bool,
    /// Also create jobs, which runs them.
    pub with_jobs: bool,
}

/// The objects to import, in creation order.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    pub items: Vec<Item>,
    /// Whether the two clusters share hosts.
    pub is_alongside: bool,
    /// A subnet overlap that prevents the shared hosts from running both clusters, if there is one.
    pub overlap: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Item {
    pub kind: Kind,
    pub name: String,
    pub fate: ImportAction,
    /// Differences from the original object.
    pub notes: Vec<Note>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Network,
    Config,
    Secret,
    /// The labels of a node.
    Node,
    Service,
}

/// The action for one object.
#[derive(Debug, Clone, PartialEq)]
pub enum ImportAction {
    /// Create it with this request body. A secret's body lacks its data, and references to secrets
    /// and configs have no IDs yet.
    Made(Value),
    /// Do nothing, for this reason.
    Stays(String),
    /// Skip the object, because swarmr cannot import it. Holds the reason.
    LeftOut(String),
    /// Skip it, because the contents of these secrets are missing.
    Lacks(BTreeSet<String>),
}

/// One difference from the original object, with the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    Changed(String),
    Dropped(String),
    /// Nothing changes, but the user should be aware of this.
    Mind(String),
    /// The volume is bound to the node with this host name before the service is created.
    Bound {
        volume: String,
        node: String,
    },
}

/// Plans how to import the objects of `docker_swarm`, the Docker Swarm cluster, into `destination`, the swarmr
/// cluster. Existing objects are never changed, except that missing node labels are added.
pub fn plan(docker_swarm: &Swarm, destination: &Swarm, import_options: &ImportOptions) -> Plan {
    let is_alongside = docker_swarm.shares_machines(destination);
    let mut items = networks::items(docker_swarm, destination, import_options, is_alongside);
    items.extend(files::configs(docker_swarm, destination));
    items.extend(files::secrets(docker_swarm, destination, import_options));
    items.extend(nodes::items(docker_swarm, destination));
    let services = services::items(
        docker_swarm,
        destination,
        import_options,
        is_alongside,
        &items,
    );
    items.extend(services);
    Plan {
        items,
        is_alongside,
        overlap: networks::overlap(docker_swarm, destination).filter(|_| is_alongside),
    }
}

impl Plan {
    /// Returns the secrets that services need and whose content is missing.
    pub fn lacking(&self) -> BTreeSet<&str> {
        let services = self.items.iter().filter(|it| it.kind == Kind::Service);
        let missing_secrets = services.filter_map(|it| match &it.fate {
            ImportAction::Lacks(secrets) => Some(secrets),
            _ => None,
        });
        missing_secrets.flatten().map(String::as_str).collect()
    }

    /// Returns the number of objects to create.
    pub fn changes(&self) -> usize {
        let created = |item: &&Item| matches!(item.fate, ImportAction::Made(_));
        self.items.iter().filter(created).count()
    }
}

impl Kind {
    /// Returns the API path segment for this kind.
    pub const fn path(self) -> &'static str {
        match self {
            Self::Network => "networks",
            Self::Config => "configs",
            Self::Secret => "secrets",
            Self::Node => "nodes",
            Self::Service => "services",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Network => "network",
            Self::Config => "config",
            Self::Secret => "secret",
            Self::Node => "labels of node",
            Self::Service => "service",
        })
    }
}

impl Item {
    /// Describes the action, and then each note, without line breaks.
    pub fn lines(&self) -> Vec<String> {
        let Self { kind, name, .. } = self;
        let action = match &self.fate {
            ImportAction::Made(_) => format!("+ {kind} {name}"),
            ImportAction::Stays(reason) => format!("= {kind} {name}: {reason}"),
            ImportAction::LeftOut(reason) => format!("! {kind} {name} skipped: {reason}"),
            ImportAction::Lacks(secrets) => {
                let secrets: Vec<&str> = secrets.iter().map(String::as_str).collect();
                let of = match kind {
                    Kind::Secret => "Docker does not expose secret content".to_owned(),
                    _ => format!("it needs the content of {}", secrets.join(", ")),
                };
                format!("! {kind} {name} skipped: {of}")
            }
        };
        let notes = self.notes.iter().map(|note| format!("    {note}"));
        std::iter::once(action).chain(notes).collect()
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.lines().join("\n"))
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Changed(what) => write!(f, "changed: {what}"),
            Self::Dropped(what) => write!(f, "dropped: {what}"),
            Self::Mind(what) => write!(f, "note: {what}"),
            Self::Bound { volume, node } => write!(
                f,
                "bound: volume {volume} to node {node}, which has its data"
            ),
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.items.iter().try_for_each(|item| item.fmt(f))
    }
}

/// The usual reason for doing nothing.
pub(super) const EXISTS: &str = "already exists";

/// Joins names with commas, abbreviating a long list.
pub(super) fn join_abbreviated<T: AsRef<str>>(names: &[T]) -> String {
    const MAX_LISTED: usize = 5;
    let first: Vec<&str> = names.iter().take(MAX_LISTED).map(AsRef::as_ref).collect();
    let first = first.join(", ");
    match names.len() {
        0..=MAX_LISTED => first,
        all => format!("{first} and {} others", all - MAX_LISTED),
    }
}
