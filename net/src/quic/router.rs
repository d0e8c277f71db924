//! Routes incoming connections to protocol handlers by ALPN, and checks each protocol's access
//! level.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::connection::Connection;
use super::refusal::{Refusal, RefusalCode};
use crate::identity::{PeerIdentity, Role};

/// The peers that may use a protocol. Each level also admits the peers of the more restrictive
/// levels after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Access {
    /// Any peer, even without a certificate. A certificate that is presented must be valid.
    Anonymous,
    /// Nodes of this cluster.
    Node,
    /// Managers of this cluster.
    Manager,
}

/// Protocols by ALPN, each with its access level and its handler.
#[derive(Clone, Default)]
pub struct Router {
    routes: BTreeMap<&'static str, Route>,
}

#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) access: Access,
    pub(crate) handler: Handler,
}

pub(crate) type Handler = Arc<dyn Fn(Connection) -> BoxFuture<'static, ()> + Send + Sync>;

/// The admission hook, which authorizes a peer node when it connects and whenever open connections
/// are rechecked. Its arguments are the peer, the connection's access level and the protocol. The
/// level matters because a demoted manager loses `Manager` access but keeps `Node` access.
pub(crate) type Admission =
    dyn Fn(&PeerIdentity, Access, &'static str) -> Result<(), Refusal> + Send + Sync;

impl Router {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a protocol, replacing one with the same name. The handler runs as a task of the
    /// endpoint, once per connection, and is dropped when the endpoint closes. It must keep the
    /// connection for as long as the peer needs it: dropping the last clone closes it and loses
    /// unacknowledged data.
    #[must_use]
    pub fn route<H, F>(mut self, alpn: &'static str, access: Access, handler: H) -> Self
    where
        H: Fn(Connection) -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |connection| handler(connection).boxed());
        self.routes.insert(alpn, Route { access, handler });
        self
    }

    pub(crate) fn alpns(&self) -> impl Iterator<Item = &'static str> {
        self.routes.keys().copied()
    }

    pub(crate) fn find(&self, alpn: &[u8]) -> Option<(&'static str, Route)> {
        let alpn = std::str::from_utf8(alpn).ok()?;
        self.routes
            .get_key_value(alpn)
            .map(|(name, route)| (*name, route.clone()))
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let routes = self.routes.iter().map(|(alpn, route)| (alpn, route.access));
        f.debug_map().entries(routes).finish()
    }
}

/// Checks whether the peer's certificate grants `access`. Removals and demotions since the
/// certificate was signed are checked separately, by the admission hook.
pub(crate) fn check_access(
    access: Access,
    peer: Option<&PeerIdentity>,
    cluster: &str,
) -> Result<(), Refusal> {
    let Some(peer) = peer else {
        if access == Access::Anonymous {
            return Ok(());
        }
        return Err(Refusal::new(
            RefusalCode::CertificateRequired,
            "this protocol requires a node certificate",
        ));
    };
    if peer.cluster != cluster {
        return Err(Refusal::new(
            RefusalCode::OtherCluster,
            format!(
                "this is cluster {cluster}, but the certificate belongs to cluster {}",
                peer.cluster
            ),
        ));
    }
    if access == Access::Manager && peer.role != Role::Manager {
        return Err(Refusal::new(
            RefusalCode::ManagerRequired,
            format!(
                "this protocol requires a manager certificate, but the certificate's role is {}",
                peer.role
            ),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(role: Role, cluster: &str) -> PeerIdentity {
        PeerIdentity {
            node_id: "n".to_owned(),
            role,
            cluster: cluster.to_owned(),
            as_of: None,
        }
    }

    #[test]
    fn access_is_decided_by_certificate_for_every_pair() {
        use Access::{Anonymous, Manager, Node};
        let worker = peer(Role::Worker, "c");
        let manager = peer(Role::Manager, "c");
        let foreign = peer(Role::Manager, "d");
        let table = [
            (Anonymous, None, None),
            (Anonymous, Some(&worker), None),
            (Anonymous, Some(&manager), None),
            (Anonymous, Some(&foreign), Some(RefusalCode::OtherCluster)),
            (Node, None, Some(RefusalCode::CertificateRequired)),
            (Node, Some(&worker), None),
            (Node, Some(&manager), None),
            (Node, Some(&foreign), Some(RefusalCode::OtherCluster)),
            (Manager, None, Some(RefusalCode::CertificateRequired)),
            (Manager, Some(&worker), Some(RefusalCode::ManagerRequired)),
            (Manager, Some(&manager), None),
            (Manager, Some(&foreign), Some(RefusalCode::OtherCluster)),
        ];
        for (access, peer, expected) in table {
            let got = check_access(access, peer, "c").err().map(|r| r.code);
            assert_eq!(got, expected, "{access:?} {peer:?}");
        }
    }
}
