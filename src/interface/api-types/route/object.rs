//! The endpoints that namespaces, selector services and network policies have in common.

/// A kind of object that is addressed by its name under `/swarmr/v1/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectKind {
    Namespace,
    SelectorService,
    NetworkPolicy,
}

impl ObjectKind {
    pub const ALL: [Self; 3] = [Self::Namespace, Self::SelectorService, Self::NetworkPolicy];

    /// Returns the path segment after `/swarmr/v1/`, such as `namespaces`.
    pub const fn path(self) -> &'static str {
        match self {
            Self::Namespace => "namespaces",
            Self::SelectorService => "selector-services",
            Self::NetworkPolicy => "network-policies",
        }
    }

    /// Returns the kind's name in messages, such as `network policy`.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Namespace => "namespace",
            Self::SelectorService => "selector service",
            Self::NetworkPolicy => "network policy",
        }
    }

    pub fn parse(segment: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.path() == segment)
    }
}

/// A request for objects of one kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectAction {
    List,
    Create,
    Inspect(String),
    Update(String),
    Remove(String),
}
