//! The trust root and issuer of each node's certificate, during and after a root rotation.

use swarmr_state::{Cluster, Node};

use crate::cluster::TlsInfo;

/// The `TLSInfo` values of a cluster, computed once for all nodes.
#[derive(Debug, Clone, Default)]
pub struct Roots {
    /// The cluster's `TLSInfo`, which every node has once its certificate is up to date.
    pub wanted: TlsInfo,
    /// A log index, and the `TLSInfo` of nodes whose certificate was issued before that index.
    older: Option<(u64, TlsInfo)>,
    /// Certificates from before this log index are invalid.
    lost_before: u64,
    empty: TlsInfo,
}

impl Roots {
    /// Computes the `TLSInfo` values in the way that Docker shows a root rotation: all nodes trust
    /// the old root until the rotation completes, and their certificates move to the new root one
    /// by one.
    pub fn of(cluster: &Cluster) -> Self {
        let current = TlsInfo::of(&cluster.authority.root_pem);
        let trusting = |root_pem: &str, issuer: &TlsInfo| TlsInfo {
            trust_root: root_pem.to_owned(),
            ..issuer.clone()
        };
        if let Some(rotation) = &cluster.rotation {
            let next = TlsInfo::of(&rotation.next.authority.root_pem);
            return Self {
                wanted: trusting(&cluster.authority.root_pem, &next),
                older: Some((rotation.since, current)),
                ..Self::default()
            };
        }
        let previous = cluster.former.as_ref();
        // After an emergency rotation the old root certificate is not kept. Some nodes may still
        // trust it, so show an empty trust root for them.
        let lost = (cluster.lost_before > 0).then(|| trusting("", &current));
        Self {
            older: previous
                .map(|it| (it.until, trusting(&it.root_pem, &current)))
                .or(lost.map(|it| (cluster.certificates_since, it))),
            wanted: current,
            lost_before: cluster.lost_before,
            empty: TlsInfo::default(),
        }
    }

    /// Returns a node's `TLSInfo`. A node that has left permanently needs no new certificate, so it
    /// never appears to hold up a rotation.
    pub fn of_node(&self, node: &Node) -> &TlsInfo {
        let certificate = node.description.certificate.as_ref();
        match (&self.older, certificate) {
            (_, Some(certificate)) if certificate.since < self.lost_before => &self.empty,
            (Some((since, older)), Some(certificate))
                if certificate.since < *since && !node.status.has_left() =>
            {
                older
            }
            _ => &self.wanted,
        }
    }
}
