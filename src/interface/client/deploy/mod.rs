//! Deploys a stack through the API. Used by the CLI and the web UI.
//!
//! [`Plan`] has the cluster carry out a release as one operation. Objects that already match are left
//! unchanged, except that what has failed is tried again.

mod builds;
mod change;
mod error;
mod files;
mod images;
mod lookups;
mod networks;
mod objects;
mod older_secrets;
mod plan;
mod pull_policy;
mod remove;
mod services;
mod traefik;

use std::collections::BTreeMap;

pub use self::builds::pin_built;
pub use self::change::{ChangeLog, DeployMode, Reporter};
pub use self::error::{DeployError, RollbackError};
pub use self::files::{Kind, ListedFile};
pub use self::images::{ResolvePolicy, pin, pin_deployed, unpinned_warning};
pub use self::lookups::{RESOLVE_DEADLINE, Unresolved};
pub use self::older_secrets::older_secrets_warning;
pub use self::plan::Plan;
pub use self::remove::{REMOVAL_TIMEOUT, Removed, remove_stack};
pub use self::services::{DeployedService, place as deploy_service};
use swarmr_api_types::Service;
pub use swarmr_compose::references::files_of;
use swarmr_compose::{NAMESPACE, Stack};
use swarmr_spec::ServiceSpec;
pub use swarmr_state::objects::migration::{Awaited, defaults_to_job, runs_once};

use self::builds::BuiltImages;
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

/// Pins the stack's images, and warns about probable mistakes. Returns its deployed services.
async fn prepare(
    options: &DeployOptions<'_>,
    stack: &mut Stack,
    change_log: &ChangeLog<'_>,
) -> Result<Vec<Service>, DeployError> {
    let existing = stack_services(options.client, &stack.name).await?;
    if !options.prunes {
        check_joined_services(stack, &existing)?;
    }
    traefik::warn_about_labels(options.client, stack, change_log).await?;
    let mut built = BuiltImages::substitute(options, stack, &existing, change_log).await?;
    pull_policy::pin_cached(options, stack, &existing, &mut built, change_log).await?;
    images::pin_all(options, &mut stack.services, &existing, &built, change_log).await?;
    Ok(existing)
}

fn specs_by_name(services: &[Service]) -> BTreeMap<&str, &ServiceSpec> {
    let specs = services.iter().map(|service| &*service.spec);
    specs.map(|spec| (spec.name.as_str(), spec)).collect()
}

/// Refuses to run a service twice, on its own and as a container of another.
fn check_joined_services(stack: &Stack, existing: &[Service]) -> Result<(), DeployError> {
    let names = existing.iter().map(|service| &service.spec.name);
    let defined = stack.defined_services();
    for name in names.filter(|name| !defined.contains(name.as_str())) {
        if let Some(owner) = joined_service(stack, name) {
            return Err(DeployError::Joined {
                service: name.clone(),
                owner: owner.to_owned(),
            });
        }
    }
    Ok(())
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
