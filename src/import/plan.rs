//! What an import does: each object with what becomes of it and why.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value;

use super::swarm::Swarm;
use super::{files, networks, nodes, services};

/// What the user of an import asked for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Wishes {
    /// Secrets whose content is at hand.
    pub contents: BTreeSet<String>,
    /// Services that come over one by one. None are all, but on machines that both swarms share.
    pub moved: BTreeSet<String>,
    /// Keep subnets that Docker may have chosen by itself.
    pub keeps_subnets: bool,
    /// Make jobs too, which runs them.
    pub with_jobs: bool,
}

/// The objects in the order in which they are made.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    pub items: Vec<Item>,
    /// Both swarms have machines in common.
    pub is_alongside: bool,
    /// Why these machines cannot run both, if so: networks with the same addresses.
    pub overlap: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Item {
    pub kind: Kind,
    pub name: String,
    pub fate: Fate,
    /// What is not as it was.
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

/// What becomes of an object.
#[derive(Debug, Clone, PartialEq)]
pub enum Fate {
    /// It is made, by this body of a request. A secret's lacks its data, and references to secrets and
    /// configs have no ids yet.
    Made(Value),
    /// Nothing is done.
    Stays(String),
    /// swarmr cannot have it.
    LeftOut(String),
    /// It could be made if its content were known, or that of a secret that it needs.
    Lacks(BTreeSet<String>),
}

/// One thing that is not as it was, with the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    Changed(String),
    Dropped(String),
    /// Nothing changes, but something has to be known.
    Mind(String),
    /// The volume is bound to the node with this host name before the service is created.
    Bound {
        volume: String,
        node: String,
    },
}

/// What it takes to have in `here` what `old` has. Nothing that is there is ever changed, but for the
/// labels of nodes that lack some.
pub fn plan(old: &Swarm, here: &Swarm, wishes: &Wishes) -> Plan {
    let is_alongside = old.shares_machines(here);
    let mut items = networks::items(old, here, wishes, is_alongside);
    items.extend(files::configs(old, here));
    items.extend(files::secrets(old, here, wishes));
    items.extend(nodes::items(old, here));
    let services = services::items(old, here, wishes, is_alongside, &items);
    items.extend(services);
    Plan {
        items,
        is_alongside,
        overlap: networks::overlap(old, here).filter(|_| is_alongside),
    }
}

impl Plan {
    /// Secrets whose content has to be said, where something needs them.
    pub fn lacking(&self) -> BTreeSet<&str> {
        let services = self.items.iter().filter(|it| it.kind == Kind::Service);
        let lacking = services.filter_map(|it| match &it.fate {
            Fate::Lacks(secrets) => Some(secrets),
            _ => None,
        });
        lacking.flatten().map(String::as_str).collect()
    }

    /// How many objects are made.
    pub fn changes(&self) -> usize {
        let made = |item: &&Item| matches!(item.fate, Fate::Made(_));
        self.items.iter().filter(made).count()
    }
}

impl Kind {
    /// In the API's paths.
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

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, .. } = self;
        match &self.fate {
            Fate::Made(_) => writeln!(f, "+ {kind} {name}")?,
            Fate::Stays(why) => writeln!(f, "= {kind} {name}: {why}")?,
            Fate::LeftOut(why) => writeln!(f, "! {kind} {name} left out: {why}")?,
            Fate::Lacks(secrets) => {
                let secrets: Vec<&str> = secrets.iter().map(String::as_str).collect();
                let of = match kind {
                    Kind::Secret => "Docker never tells its content".to_owned(),
                    _ => format!("it needs the content of {}", secrets.join(", ")),
                };
                writeln!(f, "! {kind} {name} left out: {of}")?;
            }
        }
        for note in &self.notes {
            writeln!(f, "    {note}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Changed(what) => write!(f, "changed: {what}"),
            Self::Dropped(what) => write!(f, "dropped: {what}"),
            Self::Mind(what) => write!(f, "mind: {what}"),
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

/// Why most objects stay.
pub(super) const THERE: &str = "there already";

/// A list in a sentence, cut where it gets long.
pub(super) fn listed<T: AsRef<str>>(names: &[T]) -> String {
    const MOST: usize = 5;
    let first: Vec<&str> = names.iter().take(MOST).map(AsRef::as_ref).collect();
    let first = first.join(", ");
    match names.len() {
        0..=MOST => first,
        all => format!("{first} and {} others", all - MOST),
    }
}
