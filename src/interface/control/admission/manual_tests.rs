//! Writes the limits on specs and on the cluster into the manual.

use test_support::manual::{Page, bytes, count};

use super::limits::{self, CLUSTER};
use super::{releases, webhook};
use crate::releases::snapshot;

#[test]
fn cluster_limits_are_current() {
    Page::open("limits.md")
        .figures(
            "One update can add",
            &[bytes(limits::OVERSIZE_GROWTH_BYTES)],
        )
        .figures(
            "| Services; networks;",
            &[count(CLUSTER.services), count(CLUSTER.networks)],
        )
        .figures("replicas per service, and", &[count(CLUSTER.tasks)])
        .figures(
            "| Service spec,",
            &[
                bytes(limits::SERVICE_SPEC_BYTES),
                bytes(CLUSTER.service_spec_bytes),
            ],
        )
        .figures("| Any other spec", &[bytes(limits::OTHER_SPEC_BYTES)])
        .figures(
            "| Structure of a spec",
            &[count(limits::SPEC_DEPTH), count(limits::SPEC_ENTRIES)],
        )
        .figures(
            "| Published ports",
            &[count(limits::SPEC_ENTRIES), count(CLUSTER.ports)],
        )
        .figures("| Network records", &[count(CLUSTER.records)])
        .figures("| Networks per", &[count(limits::NETWORKS_PER_SERVICE)])
        .figures(
            "| Secrets and configs together",
            &[count(CLUSTER.files), bytes(CLUSTER.file_bytes)],
        )
        .figures(
            "| Remote clients;",
            &[count(CLUSTER.clients), count(CLUSTER.registries)],
        )
        .figures(
            "| Namespaces;",
            &[
                count(CLUSTER.namespaces),
                count(CLUSTER.selector_services),
                count(CLUSTER.network_policies),
                bytes(limits::SMALL_SPEC_BYTES),
            ],
        )
        .figures(
            "| Routes |",
            &[count(CLUSTER.routes), count(CLUSTER.route_backends)],
        )
        .figures("| Users |", &[count(CLUSTER.users)])
        .figures("are left out.", &[bytes(releases::TOTAL_BYTES)])
        .figures(
            "| Snapshot before a release",
            &[
                count(snapshot::ENTRIES_MAX),
                bytes(snapshot::COPIED_BYTES_MAX),
            ],
        )
        .figures("`Authorization`", &[bytes(webhook::HEADER_BYTES_MAX)])
        .figures("| Kubernetes objects", &[bytes(limits::DOCUMENT_BYTES)])
        .assert_current();
}
