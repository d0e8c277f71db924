//! Actions that remove an object.

use hyper::Method;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_client::{Request, api};
use swarmr_spec::remote::ClientRole;
use swarmr_state::{FindError, Named, State};

use super::{After, Change, PendingChange};
use crate::parts::path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    Service,
    Node,
    Network,
    Secret,
    Config,
    Image,
    Token,
    Client,
    Object(ObjectKind),
}

impl Change for Removal {
    fn of(&self) -> &'static str {
        match self {
            Self::Service => "services",
            Self::Node => "nodes",
            Self::Network => "networks",
            Self::Secret => "secrets",
            Self::Config => "configs",
            Self::Image => "images",
            Self::Token => "tokens",
            Self::Client => "clients",
            Self::Object(kind) => kind.path(),
        }
    }

    fn path_segment(&self) -> &'static str {
        PATH_SEGMENT
    }

    fn label(&self) -> String {
        "Remove".to_owned()
    }

    fn required_role(&self) -> ClientRole {
        self.request("any").required_role()
    }
}

/// The action's path segment.
const PATH_SEGMENT: &str = "remove";

impl Removal {
    const ALL: [Self; 11] = [
        Self::Service,
        Self::Node,
        Self::Network,
        Self::Secret,
        Self::Config,
        Self::Image,
        Self::Token,
        Self::Client,
        Self::Object(ObjectKind::Namespace),
        Self::Object(ObjectKind::SelectorService),
        Self::Object(ObjectKind::NetworkPolicy),
    ];

    /// Parses a removal from the object type and the action's path segment.
    pub(super) fn parse(kind: &str, path_segment: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|removal| removal.of() == kind && path_segment == PATH_SEGMENT)
    }

    fn request(self, id: &str) -> Request<()> {
        match self {
            Self::Image => api::images::remove(id).decode_as(),
            Self::Token => api::tokens::remove(id),
            Self::Client => api::clients::remove(id),
            Self::Object(kind) => api::objects::remove(kind.path(), id),
            _ => api::collections::remove(self.of(), id),
        }
    }

    /// Describes the effect.
    const fn effect(self) -> &'static str {
        match self {
            Self::Service => {
                "All tasks of the service will stop. Its spec and revision history will be deleted."
            }
            Self::Node => {
                "The node will be removed from the cluster. It must be down or have left."
            }
            Self::Network => "A network can be removed only if no service uses it.",
            Self::Secret | Self::Config => {
                "It can be removed only if no service uses it. Its content will be lost."
            }
            Self::Image => "The image will be removed from every node where no container uses it.",
            Self::Token => {
                "The token will be revoked. Nodes that have already joined are not affected."
            }
            Self::Client => "The client's certificate will be revoked immediately.",
            Self::Object(ObjectKind::Namespace) => {
                "A namespace can be removed only if it has no objects, and no client or user has a role in it."
            }
            Self::Object(ObjectKind::SelectorService) => {
                "Its name, address and published ports will stop working. Its members keep running."
            }
            Self::Object(ObjectKind::NetworkPolicy) => {
                "Tasks that no other policy selects will no longer be restricted. Others lose what it allowed."
            }
        }
    }

    /// Returns the object's ID and display name.
    fn find(self, state: &State, text: &str) -> Result<(String, String), FindError> {
        fn id_and_name(object: &impl Named) -> (String, String) {
            let name = Some(object.name_text()).filter(|name| !name.is_empty());
            let id = object.id_text();
            let name = name.map_or_else(|| id.clone(), str::to_owned);
            (id, name)
        }
        Ok(match self {
            Self::Service => id_and_name(&**state.find_service(text)?),
            Self::Node => id_and_name(&**state.find_node(text)?),
            Self::Network => id_and_name(&**state.find_network(text)?),
            Self::Secret => id_and_name(&**state.find_secret(text)?),
            Self::Config => id_and_name(&**state.find_config(text)?),
            Self::Token => id_and_name(&**state.find_token(text)?),
            Self::Client => id_and_name(&**state.find_client(text)?),
            // Images are not in the state, so the name cannot be resolved here.
            Self::Image => (text.to_owned(), text.to_owned()),
            // Their names are their IDs.
            Self::Object(_) => (text.to_owned(), text.to_owned()),
        })
    }

    pub(super) fn plan(self, state: &State, text: &str) -> Result<PendingChange, FindError> {
        let (id, name) = self.find(state, text)?;
        let list = match self {
            Self::Secret | Self::Config => "files",
            Self::Token | Self::Client => "access",
            _ => self.of(),
        };
        let has_page = !matches!(self, Self::Image | Self::Token | Self::Client);
        let noun = match self {
            Self::Object(kind) => kind.noun(),
            _ => self.of().trim_end_matches('s'),
        };
        let after = path(&[list]);
        Ok(PendingChange {
            title: format!("Remove {noun} {name}"),
            effect: self.effect().to_owned(),
            method: Method::DELETE,
            target: self.request(&id).target(),
            body: Vec::new(),
            dry_run: None,
            params: Vec::new(),
            choice: None,
            back: if has_page {
                path(&[self.of(), &id])
            } else {
                after.clone()
            },
            after: match self {
                Self::Image => After::ImageRemoval,
                Self::Node => After::NodeRemoval(id),
                _ => After::Page(after),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_requires_the_same_role_as_the_api() {
        for removal in Removal::ALL {
            let expected = match removal {
                Removal::Node
                | Removal::Token
                | Removal::Client
                | Removal::Object(ObjectKind::Namespace) => ClientRole::Admin,
                _ => ClientRole::Operator,
            };
            assert_eq!(removal.required_role(), expected, "{removal:?}");
            assert_eq!(Removal::parse(removal.of(), "remove"), Some(removal));
        }
        assert_eq!(Removal::parse("services", "stop"), None);
    }
}
