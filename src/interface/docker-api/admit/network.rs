//! Admission of cluster networks.

use hyper::StatusCode;
use swarmr_api_types::NetworkCreate;
use swarmr_http_server::error::ApiError;
use swarmr_spec::NetworkSpec;
use swarmr_spec::local_network::{AddressPool, LocalNetworkSpec};
use swarmr_spec::network::{Ipam, IpamConfig};
use swarmr_spec::nullable::is_default;
use swarmr_spec::validate::{validate_local_network, validate_network};

/// Validates an overlay network.
pub(crate) fn network(create: NetworkCreate) -> Result<NetworkSpec, ApiError> {
    if create.scope == "local" {
        let reason = "cannot downgrade network scope for overlay networks: remove --scope local";
        return Err(ApiError::new(StatusCode::FORBIDDEN, reason));
    }
    if create.enable_ipv4 == Some(false) {
        return Err(ApiError::bad_request(
            "IPv4 cannot be disabled on an overlay network: remove --ipv4=false",
        ));
    }
    refuse_unsupported_network(&create)?;
    let mut options = create.options;
    // Encryption is on by default. Store the option explicitly, so that listings show it for every
    // network.
    let encrypted = options.entry(NetworkSpec::ENCRYPTED.to_owned());
    encrypted.or_insert_with(|| "true".to_owned());
    let ipam = create.ipam.unwrap_or_default();
    let spec = NetworkSpec {
        name: create.name,
        labels: create.labels,
        internal: create.internal,
        attachable: create.attachable,
        enable_ipv6: create.enable_ipv6,
        ingress: create.ingress,
        ipam: Ipam {
            driver: ipam.driver,
            config: ipam
                .config
                .into_iter()
                .map(|config| IpamConfig {
                    subnet: config.subnet,
                    gateway: config.gateway,
                    ip_range: config.ip_range,
                })
                .collect(),
        },
        options,
    };
    let problems = validate_network(&spec);
    if !problems.is_empty() {
        return Err(ApiError::invalid("network", problems));
    }
    Ok(spec)
}

/// Validates a swarm-scoped network with a node-local driver.
pub(crate) fn local_network(create: NetworkCreate) -> Result<LocalNetworkSpec, ApiError> {
    if create.ingress {
        return Err(ApiError::bad_request(format!(
            "the ingress network must use the driver overlay, not {}",
            create.driver
        )));
    }
    if create.enable_ipv4 == Some(false) {
        return Err(ApiError::not_built(
            "networks of scope swarm without IPv4; put --ipv4=false on a --config-only network",
        ));
    }
    let ipam = create.ipam.unwrap_or_default();
    let pools = ipam.config.into_iter().map(|config| AddressPool {
        subnet: config.subnet,
        gateway: config.gateway,
        ip_range: config.ip_range,
        auxiliary_addresses: config.auxiliary_addresses,
    });
    let spec = LocalNetworkSpec {
        name: create.name,
        labels: create.labels,
        driver: create.driver,
        config_from: create.config_from.unwrap_or_default().network,
        internal: create.internal,
        attachable: create.attachable,
        enable_ipv6: create.enable_ipv6,
        options: create.options,
        ipam_driver: ipam.driver,
        ipam_options: ipam.options.unwrap_or_default(),
        pools: pools.collect(),
    };
    let problems = validate_local_network(&spec);
    if !problems.is_empty() {
        return Err(ApiError::invalid("network", problems));
    }
    Ok(spec)
}

fn refuse_unsupported_network(create: &NetworkCreate) -> Result<(), ApiError> {
    let ipam = create.ipam.as_ref();
    let auxiliary = ipam.is_some_and(|ipam| {
        ipam.config
            .iter()
            .any(|config| !config.auxiliary_addresses.is_empty())
    });
    if create.config_only
        || create
            .config_from
            .as_ref()
            .is_some_and(|from| !is_default(from))
    {
        return Err(ApiError::not_built(
            "overlay networks from configurations (ConfigOnly, ConfigFrom)",
        ));
    }
    if auxiliary {
        return Err(ApiError::not_built(
            "auxiliary addresses (AuxiliaryAddresses)",
        ));
    }
    Ok(())
}
