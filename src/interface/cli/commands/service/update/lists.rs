//! The `service update` flags that add to and remove from the lists of the service spec.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::parse::{self, Ports, PortsToRemove};
use swarmr_spec::routing::{HttpRoute, parse_address};
use swarmr_spec::service::{Labels, NetworkAttachmentConfig, PlacementPreference};

use super::Resolved;
use super::container::ContainerLists;
use crate::commands::service::flags::{placement, reservations};
use crate::commands::service::heading;
use crate::commands::service::{merge, routes};

#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = heading::LABELS)]
pub(super) struct Lists {
    /// Add or update a service label
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label_add: Vec<(String, String)>,
    /// Remove a service label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Add or update a container label
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    container_label_add: Vec<(String, String)>,
    /// Remove a container label
    #[arg(long, value_name = "KEY")]
    container_label_rm: Vec<String>,
    /// Add a placement constraint, such as node.labels.zone==a
    #[arg(long, value_name = "CONSTRAINT", help_heading = heading::PLACEMENT)]
    constraint_add: Vec<String>,
    /// Remove a placement constraint
    #[arg(long, value_name = "CONSTRAINT", help_heading = heading::PLACEMENT)]
    constraint_rm: Vec<String>,
    /// Add a placement preference, such as spread=node.labels.zone
    #[arg(long, value_name = "spread=LABEL", value_parser = parse::placement_preference, help_heading = heading::PLACEMENT)]
    placement_pref_add: Vec<PlacementPreference>,
    /// Remove a placement preference
    #[arg(long, value_name = "spread=LABEL", value_parser = parse::placement_preference, help_heading = heading::PLACEMENT)]
    placement_pref_rm: Vec<PlacementPreference>,
    /// Add or update the reservation of a resource that nodes advertise with
    /// --node-generic-resource, such as ssd=1
    #[arg(long, value_name = "KIND=COUNT|NAME", value_parser = parse::generic_resource, help_heading = heading::RESOURCES)]
    generic_resource_add: Vec<GenericResource>,
    /// Remove a generic resource reservation
    #[arg(long, value_name = "KIND", help_heading = heading::RESOURCES)]
    generic_resource_rm: Vec<String>,
    /// Attach to a network: NAME, or name=NAME,alias=ALIAS
    #[arg(long, value_name = "NETWORK", value_parser = parse::network, help_heading = heading::NETWORKING)]
    pub(super) network_add: Vec<NetworkAttachmentConfig>,
    /// Detach from a network
    #[arg(long, value_name = "NETWORK", help_heading = heading::NETWORKING)]
    pub(super) network_rm: Vec<String>,
    /// Publish a port or a range: 8080:80, 8000-8010:8000-8010/udp, or
    /// published=8080,target=80,mode=host
    #[arg(long, value_name = "PORT", value_parser = parse::port, help_heading = heading::NETWORKING)]
    publish_add: Vec<Ports>,
    /// Stop publishing a port; specify the container's port, not the published one
    #[arg(long, value_name = "TARGET[/PROTOCOL]", value_parser = parse::ports_to_remove, help_heading = heading::NETWORKING)]
    publish_rm: Vec<PortsToRemove>,
    #[arg(long, value_name = routes::SYNTAX, help = routes::HELP, help_heading = heading::NETWORKING)]
    pub(super) route_add: Vec<HttpRoute>,
    /// Remove an HTTP route
    #[arg(long, value_name = "HOST[/PATH]", value_parser = parse_address, help_heading = heading::NETWORKING)]
    pub(super) route_rm: Vec<String>,
    #[command(flatten)]
    pub(super) container: ContainerLists,
}

impl Lists {
    pub(super) fn apply(&self, spec: &mut ServiceSpec, resolved: &Resolved) {
        let relabel = |labels: &mut Labels, remove: &[String], add: &[(String, String)]| {
            labels.retain(|key, _| !remove.contains(key));
            labels.extend(add.iter().cloned());
        };
        relabel(&mut spec.labels, &self.label_rm, &self.label_add);
        relabel(
            &mut spec.task_template.container_spec.labels,
            &self.container_label_rm,
            &self.container_label_add,
        );
        if !self.constraint_add.is_empty() || !self.constraint_rm.is_empty() {
            merge::by_key(
                &mut placement(spec).constraints,
                &self.constraint_rm,
                &self.constraint_add,
                Clone::clone,
            );
        }
        if !self.placement_pref_add.is_empty() || !self.placement_pref_rm.is_empty() {
            let preferences = &mut placement(spec).preferences;
            preferences.retain(|preference| !self.placement_pref_rm.contains(preference));
            preferences.extend(self.placement_pref_add.iter().cloned());
        }
        if !self.generic_resource_add.is_empty() || !self.generic_resource_rm.is_empty() {
            merge::by_key(
                &mut reservations(spec).generic_resources,
                &self.generic_resource_rm,
                &self.generic_resource_add,
                |resource| resource.kind().to_owned(),
            );
        }
        if !resolved.networks.is_empty() || !resolved.networks_to_remove.is_empty() {
            // Older clients use the deprecated top-level field. Move its networks to the task
            // template.
            if spec.task_template.networks.is_empty() {
                spec.task_template.networks = std::mem::take(&mut spec.networks);
            }
            merge::by_key(
                &mut spec.task_template.networks,
                &resolved.networks_to_remove,
                &resolved.networks,
                |network| network.target.clone(),
            );
        }
        if !self.publish_add.is_empty() || !self.publish_rm.is_empty() {
            let add: Vec<_> = self
                .publish_add
                .iter()
                .flat_map(|ports| ports.0.clone())
                .collect();
            let remove = self.publish_rm.iter().flat_map(|ports| ports.0.clone());
            merge::ports(spec, &remove.collect::<Vec<_>>(), &add);
        }
    }
}
