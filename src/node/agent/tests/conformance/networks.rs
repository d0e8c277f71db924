//! Conformance tests of networks and the containers attached to them.

use std::net::Ipv4Addr;

use swarmr_runtime::container::{ContainerNetwork, Networking};
use swarmr_runtime::{DesiredEngineNetwork, RuntimeError};

use super::subject::EngineUnderTest;

conformance!(
    container_gets_its_requested_addresses,
    network_is_created_once_and_removed_when_unused,
    network_is_recreated_when_settings_change,
    subnet_conflict_names_the_other_network,
    container_cannot_start_on_a_missing_network,
);

async fn container_gets_its_requested_addresses(subject: &EngineUnderTest) {
    let first = subject.network();
    let second = subject.network();
    let (_, mut desired) = subject.want(subject.serve);
    let mut expected = std::collections::BTreeMap::new();
    let mut networks = Vec::new();
    for network in [&first, &second] {
        subject.runtime.ensure_network(network).await.unwrap();
        let address = network.subnet.host(77).unwrap();
        expected.insert(network.name.clone(), address);
        networks.push(ContainerNetwork {
            engine_name: network.name.clone(),
            address,
            address6: None,
            internal: false,
        });
    }
    desired.networking = Networking::Overlays(networks);
    desired.name_servers = vec![first.gateway.to_string()];
    let id = subject.runtime.create(&desired).await.unwrap();
    subject.runtime.start(&id).await.unwrap();
    let view = subject.runtime.inspect(&id).await.unwrap().unwrap();
    assert_eq!(view.addresses, expected);
    subject.remove(&id).await;
    for network in [&first, &second] {
        subject.runtime.remove_network(&network.name).await.unwrap();
    }
}

async fn network_is_created_once_and_removed_when_unused(subject: &EngineUnderTest) {
    let network = subject.network();
    subject.runtime.ensure_network(&network).await.unwrap();
    subject.runtime.ensure_network(&network).await.unwrap();
    let listed = subject
        .runtime
        .list_networks(subject.cluster)
        .await
        .unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(
        (&listed[0].name, listed[0].network),
        (&network.name, Some(network.network))
    );
    let (_, mut desired) = subject.want(subject.serve);
    desired.networking = Networking::Overlays(vec![ContainerNetwork {
        engine_name: network.name.clone(),
        address: network.subnet.host(9).unwrap(),
        address6: None,
        internal: false,
    }]);
    let id = subject.runtime.create(&desired).await.unwrap();
    subject.runtime.start(&id).await.unwrap();
    let used = subject
        .runtime
        .remove_network(&network.name)
        .await
        .unwrap_err();
    assert!(matches!(used, RuntimeError::NetworkInUse(_)), "{used:?}");
    subject.remove(&id).await;
    subject.runtime.remove_network(&network.name).await.unwrap();
    subject.runtime.remove_network(&network.name).await.unwrap();
    let listed = subject
        .runtime
        .list_networks(subject.cluster)
        .await
        .unwrap();
    assert!(listed.is_empty());
}

async fn network_is_recreated_when_settings_change(subject: &EngineUnderTest) {
    let network = subject.network();
    subject.runtime.ensure_network(&network).await.unwrap();
    let moved = DesiredEngineNetwork {
        gateway: network.subnet.host(4).unwrap(),
        ..network
    };
    subject.runtime.ensure_network(&moved).await.unwrap();
    let listed = subject
        .runtime
        .list_networks(subject.cluster)
        .await
        .unwrap();
    assert_eq!(listed.len(), 1);
    // The old gateway address is now available to a container.
    let (_, mut desired) = subject.want(subject.serve);
    desired.networking = Networking::Overlays(vec![ContainerNetwork {
        engine_name: moved.name.clone(),
        address: moved.subnet.host(3).unwrap(),
        address6: None,
        internal: false,
    }]);
    let id = subject.runtime.create(&desired).await.unwrap();
    subject.runtime.start(&id).await.unwrap();
    subject.remove(&id).await;
    subject.runtime.remove_network(&moved.name).await.unwrap();
}

async fn subnet_conflict_names_the_other_network(subject: &EngineUnderTest) {
    let network = subject.network();
    subject.runtime.ensure_network(&network).await.unwrap();
    let other = DesiredEngineNetwork {
        subnet: network.subnet,
        gateway: network.gateway,
        ..subject.network()
    };
    let conflict = subject.runtime.ensure_network(&other).await.unwrap_err();
    assert!(
        matches!(&conflict, RuntimeError::NetworkConflict(message)
            if message.contains(&network.subnet.to_string())),
        "{conflict:?}"
    );
    subject.runtime.remove_network(&network.name).await.unwrap();
}

async fn container_cannot_start_on_a_missing_network(subject: &EngineUnderTest) {
    let (_, mut desired) = subject.want(subject.serve);
    desired.networking = Networking::Overlays(vec![ContainerNetwork {
        engine_name: "swarmr-nowhere".to_owned(),
        address: Ipv4Addr::new(10, 0, 0, 9),
        address6: None,
        internal: false,
    }]);
    // Engines differ in whether the create or the start fails.
    let error = match subject.runtime.create(&desired).await {
        Ok(id) => {
            let error = subject.runtime.start(&id).await.unwrap_err();
            subject.runtime.remove(&id).await.unwrap();
            error
        }
        Err(error) => error,
    };
    assert!(matches!(error, RuntimeError::NoSuchNetwork(_)), "{error:?}");
}
