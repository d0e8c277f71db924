//! The lists of a complete assignment that grow with the cluster, and the changes that an agent saves in
//! their place.

use std::mem::take;
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::splice::{Splice, diff, patch};
use super::{
    AssignedCertificate, AssignedRoute, AssignedSelector, Assignment, NetworkService,
    PublishedPort, Stamp,
};

/// An assignment, split into what concerns all nodes and the rest.
#[derive(Debug)]
pub struct SplitAssignment {
    /// Has default values in place of the other fields.
    rest: Assignment,
    version: Version,
    /// In the order of the networks.
    networks: Vec<(Vec<Arc<NetworkService>>, Vec<Ipv4Addr>)>,
    selectors: Vec<Arc<AssignedSelector>>,
    published: Vec<PublishedPort>,
    routes: Vec<AssignedRoute>,
    certificates: Vec<AssignedCertificate>,
}

/// When an assignment was computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Version {
    stamp: Stamp,
    index: u64,
    term_id: u64,
}

/// Turns one assignment into a later one that differs only in its shared lists.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListChanges {
    base: Version,
    version: Version,
    networks: Vec<NetworkChanges>,
    selectors: Vec<Splice<Arc<AssignedSelector>>>,
    published: Vec<Splice<PublishedPort>>,
    routes: Vec<Splice<AssignedRoute>>,
    certificates: Vec<Splice<AssignedCertificate>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct NetworkChanges {
    services: Vec<Splice<Arc<NetworkService>>>,
    held: Vec<Splice<Ipv4Addr>>,
}

impl From<Assignment> for SplitAssignment {
    fn from(mut rest: Assignment) -> Self {
        let networks = rest.networks.iter_mut();
        Self {
            networks: networks
                .map(|it| (take(&mut it.services), take(&mut it.held)))
                .collect(),
            version: Version {
                stamp: take(&mut rest.stamp),
                index: take(&mut rest.trust.as_of),
                term_id: take(&mut rest.trust.term_id),
            },
            selectors: take(&mut rest.selectors),
            published: take(&mut rest.published),
            routes: take(&mut rest.routing.routes),
            certificates: take(&mut rest.routing.certificates),
            rest,
        }
    }
}

impl From<SplitAssignment> for Assignment {
    fn from(split: SplitAssignment) -> Self {
        let mut whole = split.rest;
        whole.stamp = split.version.stamp;
        whole.trust.as_of = split.version.index;
        whole.trust.term_id = split.version.term_id;
        for (network, lists) in whole.networks.iter_mut().zip(split.networks) {
            (network.services, network.held) = lists;
        }
        whole.selectors = split.selectors;
        whole.published = split.published;
        whole.routing.routes = split.routes;
        whole.routing.certificates = split.certificates;
        whole
    }
}

impl ListChanges {
    /// Returns `None` if anything else differs, or if `old` has a private key that `new` lacks, which
    /// must not stay on the disk.
    pub fn between(old: &SplitAssignment, new: &SplitAssignment) -> Option<Self> {
        if old.rest != new.rest {
            return None;
        }
        let certificates = diff(
            &old.certificates,
            &new.certificates,
            |it| &it.host,
            Clone::clone,
        );
        if certificates.iter().any(Splice::removes) {
            return None;
        }
        let networks = old.networks.iter().zip(&new.networks);
        let networks = networks.map(|(old, new)| NetworkChanges {
            services: diff(&old.0, &new.0, |it| it.service, Clone::clone),
            held: diff(&old.1, &new.1, |it| *it, Clone::clone),
        });
        Some(Self {
            base: old.version,
            version: new.version,
            networks: networks.collect(),
            selectors: diff(
                &old.selectors,
                &new.selectors,
                |it| (it.network, &it.name),
                Clone::clone,
            ),
            published: diff(
                &old.published,
                &new.published,
                |it| it.service,
                Clone::clone,
            ),
            routes: diff(&old.routes, &new.routes, |it| it.service, Clone::clone),
            certificates,
        })
    }

    /// Returns `None` if the changes were computed from another assignment than `old`.
    pub fn applied_to(self, old: &SplitAssignment) -> Option<Assignment> {
        if self.base != old.version || self.networks.len() != old.networks.len() {
            return None;
        }
        let mut networks = Vec::new();
        for (changes, (services, held)) in self.networks.into_iter().zip(&old.networks) {
            networks.push((
                patch(services, changes.services, Some)?,
                patch(held, changes.held, Some)?,
            ));
        }
        let new = SplitAssignment {
            rest: old.rest.clone(),
            version: self.version,
            networks,
            selectors: patch(&old.selectors, self.selectors, Some)?,
            published: patch(&old.published, self.published, Some)?,
            routes: patch(&old.routes, self.routes, Some)?,
            certificates: patch(&old.certificates, self.certificates, Some)?,
        };
        Some(new.into())
    }
}
