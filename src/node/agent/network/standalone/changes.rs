//! The differences between the engine's standalone containers and the managers' record.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_net::overlay::mac_of;
use swarmr_runtime::{StandaloneContainer, StandaloneEndpoint};
use swarmr_spec::engine_network::engine_name;
use swarmr_spec::{NetworkId, RequestId};
use swarmr_state::assignment::{Assignment, SHORT_ID};
use swarmr_state::objects::standalone::{
    AttachedContainer, AttachmentChanges, CHANGES_MAX, NAME_BYTES_MAX, NAMES_MAX, NodeAttachments,
};

/// An attachable network of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attachable {
    id: NetworkId,
    is_overlay: bool,
}

/// The attachable networks of an assignment, by the names of their engine networks.
pub(super) fn attachable_networks(assignment: &Assignment) -> BTreeMap<String, Attachable> {
    let attachable = |id, is_overlay| Attachable { id, is_overlay };
    let overlays = assignment.networks.iter().filter(|it| it.attachable);
    let overlays = overlays.map(|it| {
        (
            engine_name(&it.name, it.id, it.internal),
            attachable(it.id, true),
        )
    });
    let local = assignment.local_networks.iter();
    let local = local.filter(|it| it.spec.attachable);
    let local = local.map(|it| (it.engine_name(), attachable(it.id, false)));
    overlays.chain(local).collect()
}

/// Returns the next batch of changes that makes the managers' record, `recorded`, match
/// `containers`. Address reservations that are not `pending` are released only in the last batch,
/// when every container's address has been recorded.
pub(super) fn changes(
    networks: &BTreeMap<String, Attachable>,
    containers: &[StandaloneContainer],
    recorded: Option<&NodeAttachments>,
    pending: &BTreeSet<RequestId>,
    rejected: &[AttachedContainer],
) -> AttachmentChanges {
    let mut actual = Vec::new();
    for container in containers {
        let endpoints = container.endpoints.iter();
        let endpoints = endpoints.filter_map(|(name, it)| Some((*networks.get(name)?, it)));
        actual.extend(endpoints.filter_map(|(network, it)| record(container, network, it)));
    }
    let known = recorded.map_or(&[][..], |it| &it.containers);
    let key = |it: &AttachedContainer| (it.network, it.id.clone());
    let present: BTreeSet<_> = actual.iter().map(key).collect();
    let mut updated: Vec<_> = actual
        .into_iter()
        .filter(|it| !known.contains(it) && !rejected.contains(it))
        .collect();
    let mut removed: Vec<_> = known
        .iter()
        .map(key)
        .filter(|it| !present.contains(it))
        .collect();
    let is_last = updated.len() + removed.len() <= CHANGES_MAX;
    removed.truncate(CHANGES_MAX);
    updated.truncate(CHANGES_MAX - removed.len());
    let reservations = recorded.into_iter().flat_map(|it| &it.reservations);
    let released = reservations
        .map(|it| it.id)
        .filter(|id| is_last && !pending.contains(id));
    AttachmentChanges {
        updated,
        removed,
        released: released.take(RELEASED_MAX).collect(),
    }
}

/// Maximum number of reservations released per request. It keeps the request well below the size
/// limit for requests from workers.
const RELEASED_MAX: usize = 128;

/// Builds the record of a container's attachment to `network`. Returns `None` if the container was
/// connected to an overlay's bridge without an address, in which case the engine cannot start it.
fn record(
    container: &StandaloneContainer,
    network: Attachable,
    endpoint: &StandaloneEndpoint,
) -> Option<AttachedContainer> {
    let address = if network.is_overlay {
        Some(endpoint.address?)
    } else {
        None
    };
    let short_id: String = container.id.chars().take(SHORT_ID).collect();
    let mut names: Vec<String> = Vec::new();
    for name in [&container.name, &short_id, &container.hostname]
        .into_iter()
        .chain(&endpoint.aliases)
    {
        if (1..=NAME_BYTES_MAX).contains(&name.len()) && !names.contains(name) {
            names.push(name.clone());
        }
    }
    names.truncate(NAMES_MAX);
    Some(AttachedContainer {
        id: container.id.clone(),
        network: network.id,
        address,
        mac: endpoint
            .mac
            .filter(|mac| address.is_some_and(|it| mac_of(it).0 != *mac)),
        names,
        running: container.pid.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use swarmr_spec::NodeId;
    use swarmr_state::objects::standalone::Reservation;

    use super::*;

    const APP: NetworkId = NetworkId::from_bits(1);

    fn networks() -> BTreeMap<String, Attachable> {
        let app = Attachable {
            id: APP,
            is_overlay: true,
        };
        [("app".to_owned(), app)].into()
    }

    fn container(number: u8) -> StandaloneContainer {
        let endpoint = StandaloneEndpoint {
            address: Some(Ipv4Addr::new(10, 57, 0, number)),
            mac: Some([2, 0x42, 10, 57, 0, number]),
            aliases: vec!["db".to_owned(), format!("c{number}")],
        };
        StandaloneContainer {
            id: format!("{number:02}").repeat(32),
            name: format!("c{number}"),
            hostname: "host".to_owned(),
            pid: Some(7),
            endpoints: [
                ("app".to_owned(), endpoint),
                ("other".to_owned(), Default::default()),
            ]
            .into(),
            ..StandaloneContainer::default()
        }
    }

    fn reserved(numbers: &[u128]) -> NodeAttachments {
        let reservation = |number: &u128| Reservation {
            id: RequestId::from_bits(*number),
            network: APP,
            address: None,
        };
        NodeAttachments {
            node: NodeId::from_bits(1),
            reservations: numbers.iter().map(reservation).collect(),
            containers: Vec::new(),
        }
    }

    #[test]
    fn a_container_is_reported_once_and_removed_when_it_is_gone() {
        let none = BTreeSet::new();
        let mut recorded = reserved(&[]);
        let first = changes(&networks(), &[container(5)], None, &none, &[]);
        assert_eq!(first.updated[0].names, ["c5", "050505050505", "host", "db"]);
        assert_eq!((first.updated.len(), first.updated[0].mac), (1, None));
        recorded.containers = first.updated;
        assert!(changes(&networks(), &[container(5)], Some(&recorded), &none, &[]).is_empty());
        let gone = changes(&networks(), &[], Some(&recorded), &none, &[]);
        assert_eq!(gone.removed, [(APP, container(5).id)]);
    }

    #[test]
    fn rejected_containers_do_not_hold_up_the_others() {
        let none = BTreeSet::new();
        let many: Vec<_> = (10..17).map(container).collect();
        let rejected = changes(&networks(), &many, None, &none, &[]).updated;
        let next = changes(&networks(), &many, Some(&reserved(&[1])), &none, &rejected);
        assert_eq!((next.updated[0].name(), next.released.len()), ("c16", 1));
    }

    #[test]
    fn reservations_are_kept_while_pending_or_while_containers_are_unreported() {
        let recorded = reserved(&[1, 2]);
        let pending = [RequestId::from_bits(2)].into();
        let many: Vec<_> = (10..30).map(container).collect();
        let batch = changes(&networks(), &many, Some(&recorded), &pending, &[]);
        assert!(batch.is_within_limits() && batch.released.is_empty());
        let last = changes(&networks(), &many[..1], Some(&recorded), &pending, &[]);
        assert_eq!(last.released, [RequestId::from_bits(1)]);
    }
}
