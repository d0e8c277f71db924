//! Deploys a stack through the API. Used by the CLI and the web UI.
//!
//! [`Plan`] has the cluster carry out a release as one operation. Below format level 5, [`deploy`] and
//! [`roll_back`] write the objects one by one instead: networks, secrets and configs, network policies,
//! services and selector services. Either way, objects that already match are left unchanged, except that
//! what has failed is tried again.

mod builds;
mod change;
mod error;
mod files;
mod images;
mod networks;
mod objects;
mod plan;
mod release;
mod remove;
mod restore;
mod routes;
mod services;
mod traefik;

use std::collections::{BTreeMap, BTreeSet};

pub use self::builds::pin_built;
pub use self::change::{ChangeLog, DeployMode, Reporter};
pub use self::error::DeployError;
pub use self::files::{Kind, ListedFile};
pub use self::images::{RESOLVE_DEADLINE, ResolvePolicy, pin, unpinned_warning};
pub use self::objects::{StackObjects, remove_stack_objects, restore_stack_objects};
pub use self::plan::Plan;
pub use self::release::{Rollback, RollbackError, is_unknown_endpoint, record_release, roll_back};
pub use self::remove::{remove_object, remove_services};
pub use self::restore::undo;
pub use self::services::{DeployedService, deploy_services, place as deploy_service};
use swarmr_api_types::Service;
pub use swarmr_compose::references::files_of;
use swarmr_compose::{NAMESPACE, Stack, order, references};
pub use swarmr_state::objects::migration::runs_once;

use self::builds::BuiltImages;
use self::services::{Unchanged, deploy_all, shares_a_port};
use crate::{Client, ClientError, api, filters};

/// The options of a deployment.
#[derive(Debug)]
pub struct DeployOptions<'a> {
    pub client: &'a Client,
    /// When to resolve image tags.
    pub resolve: ResolvePolicy,
    /// The registry credentials for each service's image, if any.
    pub logins: Vec<Option<String>>,
    /// Whether to remove the services, selector services and network policies that are
    /// no longer in the Compose files.
    pub prunes: bool,
}

/// The result of a deployment.
#[derive(Debug)]
pub struct Deployment {
    pub services: Vec<DeployedService>,
    /// The names of secrets and configs.
    pub files: BTreeSet<String>,
    /// The stack's services as they were before the deployment.
    pub previous: Vec<Service>,
    /// Its selector services and network policies as they were before the deployment.
    pub previous_objects: StackObjects,
}

/// Returns the filter that matches a stack's objects.
pub fn label_of(stack: &str) -> (String, String) {
    ("label".to_owned(), format!("{NAMESPACE}={stack}"))
}

/// The services of a stack.
pub async fn stack_services(client: &Client, stack: &str) -> Result<Vec<Service>, ClientError> {
    let filters = filters(&[label_of(stack)]).unwrap_or_default();
    let query = [("status", "true"), ("filters", filters.as_str())];
    client.call(api::services::list().query(&query)).await
}

struct Prepared {
    existing: Vec<Service>,
    /// A client for each service, which sends its registry credentials.
    clients: BTreeMap<String, Client>,
}

/// Pins the stack's images, and warns about probable mistakes.
async fn prepare(
    options: &DeployOptions<'_>,
    stack: &mut Stack,
    change_log: &ChangeLog<'_>,
) -> Result<Prepared, DeployError> {
    let existing = stack_services(options.client, &stack.name).await?;
    traefik::warn_about_labels(options.client, stack, change_log).await?;
    let built = BuiltImages::substitute(options, stack, &existing, change_log).await?;
    let clients =
        images::pin_all(options, &mut stack.services, &existing, &built, change_log).await;
    let is_obsolete = |service: &&Service| !stack.defines(&service.spec.name);
    for service in existing
        .iter()
        .filter(is_obsolete)
        .filter(|_| !options.prunes)
    {
        let name = &service.spec.name;
        if let Some(owner) = joined_service(stack, name) {
            change_log.say(&format!(
                "warning: service {name} is now a container of {owner}, but also still runs on its own: \
                 remove it, or deploy with --prune"
            ));
        }
    }
    Ok(Prepared { existing, clients })
}

/// Writes the stack's objects one by one. In a dry run, only reports the changes.
pub async fn deploy(
    options: &DeployOptions<'_>,
    mut stack: Stack,
    change_log: &mut ChangeLog<'_>,
) -> Result<Deployment, DeployError> {
    let client = options.client;
    let Prepared { existing, clients } = prepare(options, &mut stack, change_log).await?;
    let networks = networks::ensure(client, &stack.networks, change_log).await?;
    let secrets = files::ensure(
        client,
        Kind::Secret,
        &stack.secrets,
        &stack.services,
        change_log,
    )
    .await?;
    let configs = files::ensure(
        client,
        Kind::Config,
        &stack.configs,
        &stack.services,
        change_log,
    )
    .await?;
    for route in stack
        .selector_services
        .iter_mut()
        .flat_map(|it| &mut it.routes)
    {
        route.rename_secrets(|name| secrets.get(name).map(|file| file.name.clone()));
    }
    let objects = StackObjects::of(client, &stack.name).await?;
    // New tasks start under their policies, and a service can take over a selector service's name.
    objects::ensure(
        client,
        &stack.network_policies,
        &objects.policies,
        change_log,
    )
    .await?;
    if options.prunes {
        objects::prune(
            client,
            &stack.selector_services,
            &objects.selectors,
            change_log,
        )
        .await?;
    }
    order::volume_owners_first(&mut stack.services);
    let is_obsolete = |service: &&Service| !stack.defines(&service.spec.name);
    let obsolete = existing
        .iter()
        .filter(is_obsolete)
        .filter(|_| options.prunes);
    let obsolete: Vec<Service> = obsolete.cloned().collect();
    let mut specs = Vec::new();
    for mut spec in stack.services {
        let client = clients.get(&spec.name).unwrap_or(client);
        references::resolve_all(&mut spec, &secrets, &configs);
        specs.push((spec, client));
    }
    // Those that hold a port are removed earlier.
    let mut removed_last = obsolete.clone();
    removed_last.retain(|old| !specs.iter().any(|(spec, _)| shares_a_port(&old.spec, spec)));
    let deployed = deploy_all(
        specs,
        &existing,
        &obsolete,
        &networks,
        Unchanged::RetryIfFailed,
        change_log,
    )
    .await?;
    remove_services(client, removed_last, None, change_log).await?;
    objects::ensure(
        client,
        &stack.selector_services,
        &objects.selectors,
        change_log,
    )
    .await?;
    if options.prunes {
        objects::prune(
            client,
            &stack.network_policies,
            &objects.policies,
            change_log,
        )
        .await?;
    }
    let files = secrets.into_values().chain(configs.into_values());
    Ok(Deployment {
        services: deployed,
        files: files.map(|file| file.name).collect(),
        previous: existing,
        previous_objects: objects,
    })
}

/// Returns the service in whose tasks the service `name` has become a container.
fn joined_service<'a>(stack: &'a Stack, name: &str) -> Option<&'a str> {
    let short = name.strip_prefix(stack.name.as_str())?.strip_prefix('_')?;
    let mut services = stack.services.iter();
    let owner = services.find(|spec| spec.other_containers().iter().any(|it| it.name == short))?;
    Some(owner.name.as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_that_became_a_container_is_recognized() {
        let vpn = json!({"Name": "s_vpn", "Swarmr": {"Containers": [{"Name": "app"}]}});
        let stack = Stack {
            name: "s".to_owned(),
            services: vec![serde_json::from_value(vpn).unwrap()],
            ..Stack::default()
        };
        assert_eq!(joined_service(&stack, "s_app"), Some("s_vpn"));
        assert_eq!(joined_service(&stack, "s_other"), None);
    }
}
