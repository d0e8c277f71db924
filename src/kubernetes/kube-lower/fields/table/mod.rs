//! The field table, in the sections of the manual.

mod cluster;
mod container;
mod network;
mod pod;
mod storage;
mod workload;

use super::rule::Type;

pub(super) const SECTIONS: [(&str, &[Type]); 6] = [
    ("Workloads", workload::TYPES),
    ("Pods", pod::TYPES),
    ("Containers", container::TYPES),
    ("Volumes and storage", storage::TYPES),
    ("Networking", network::TYPES),
    ("Metadata, configuration and the cluster", cluster::TYPES),
];

pub(super) fn all() -> impl Iterator<Item = &'static Type> {
    SECTIONS.into_iter().flat_map(|(_, types)| types)
}

pub(super) fn find(name: &str) -> Option<&'static Type> {
    all().find(|it| it.name == name)
}
