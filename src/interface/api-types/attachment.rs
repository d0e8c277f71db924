//! A network as it is embedded in a task, which differs from the network's own representation.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::NetworkId;
use swarmr_spec::nullable::{is_default, nullable};
use swarmr_spec::service::Labels;

use crate::Meta;
use crate::network::{IpamConfig, VNI_OPTION, ipam_configs};

/// A network as it is embedded in a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct AttachedNetwork {
    #[serde(rename = "ID")]
    pub id: NetworkId,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: AttachedSpec,
    #[serde(default, deserialize_with = "nullable")]
    pub driver_state: Driver,
    #[serde(rename = "IPAMOptions", default, deserialize_with = "nullable")]
    pub ipam_options: IpamOptions,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct AttachedSpec {
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    pub driver_configuration: Driver,
    #[serde(skip_serializing_if = "is_default")]
    pub internal: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub attachable: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub ingress: bool,
    #[serde(rename = "IPAMOptions")]
    pub ipam_options: IpamOptions,
    pub scope: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Driver {
    #[serde(skip_serializing_if = "is_default")]
    pub name: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub options: Labels,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct IpamOptions {
    pub driver: Driver,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub configs: Vec<IpamConfig>,
}

/// Converts a network to the form that is embedded in tasks.
pub fn render(network: &swarmr_state::Network) -> AttachedNetwork {
    let named = |name: &str| Driver {
        name: name.to_owned(),
        options: Labels::new(),
    };
    // The ingress network is created implicitly, so its spec names no drivers.
    let (driver, ipam) = if network.spec.ingress {
        (Driver::default(), Driver::default())
    } else {
        (named("overlay"), named("default"))
    };
    AttachedNetwork {
        id: network.id,
        meta: network.meta.into(),
        spec: AttachedSpec {
            name: network.name().to_owned(),
            labels: network.spec.labels.clone(),
            driver_configuration: Driver {
                options: network.spec.options.clone(),
                ..driver
            },
            internal: network.spec.internal,
            attachable: network.spec.attachable,
            ingress: network.spec.ingress,
            ipam_options: IpamOptions {
                driver: ipam,
                configs: Vec::new(),
            },
            scope: "swarm".to_owned(),
        },
        driver_state: Driver {
            name: "overlay".to_owned(),
            options: [(VNI_OPTION.to_owned(), network.vni.to_string())].into(),
        },
        ipam_options: IpamOptions {
            driver: named("default"),
            configs: ipam_configs(network),
        },
    }
}
