//! Finds out whether an earlier release has other credentials than its stack has today.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::selector::SelectorService;
use swarmr_compose::application::is_credential_name;
use swarmr_compose::references::secrets_of;
use swarmr_compose::{NAMESPACE, StackFile};
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::SHIPPED_LABEL;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::selector::SelectorServiceSpec;

use super::{label_of, objects, stack_services};
use crate::{Client, ClientError, api};

/// Returns the warning for a rollback to `release`, if that brings back credentials that were replaced.
pub async fn older_secrets_warning(
    client: &Client,
    stack: &str,
    release: u64,
) -> Result<Option<String>, ClientError> {
    let older = older_secrets(client, stack, release).await?.join(", ");
    Ok((!older.is_empty())
        .then(|| format!("release {release} has other values for these secrets: {older}")))
}

/// Returns the secrets of a release, and its variables with credentials, that the stack has since replaced.
async fn older_secrets(
    client: &Client,
    stack: &str,
    release: u64,
) -> Result<Vec<String>, ClientError> {
    let target = client.stack_release(stack, release).await?;
    let services = stack_services(client, stack).await?;
    let base = |name: &str| match name.rsplit_once('.') {
        Some((base, _)) if StackFile::generation(name, base).is_some() => base.to_owned(),
        _ => name.to_owned(),
    };
    let mut current = Vec::from_iter(services.iter().flat_map(|it| secrets_of(&it.spec)));
    let specs = target.specs.unwrap_or_default();
    let mut older = BTreeSet::from_iter(specs.services.iter().flat_map(secrets_of));
    older.extend(specs.selector_services.iter().flat_map(route_secrets));
    if !older.is_empty() {
        let selectors: Vec<SelectorService> =
            objects::list(client, ObjectKind::SelectorService).await?;
        let own = selectors.iter().filter(|it| {
            it.spec
                .labels
                .get(NAMESPACE)
                .is_some_and(|name| name == stack)
        });
        current.extend(own.flat_map(|it| route_secrets(&it.spec)));
    }
    older.retain(|name| {
        !current.contains(name) && current.iter().any(|other| base(other) == base(name))
    });
    if !older.is_empty() {
        // A shipped file belongs to the code of its release.
        let request = api::secrets::list().filters(&[label_of(stack)]);
        for secret in client.call(request).await? {
            if secret.spec.labels.contains_key(SHIPPED_LABEL) {
                older.retain(|name| base(name) != base(&secret.spec.name));
            }
        }
    }
    for spec in &specs.services {
        if let Some(service) = services.iter().find(|it| it.spec.name == spec.name) {
            let current = credentials(&service.spec);
            for (key @ (_, variable), value) in credentials(spec) {
                if current.get(&key).is_some_and(|other| *other != value) {
                    older.insert(variable.to_owned());
                }
            }
        }
    }
    Ok(Vec::from_iter(older))
}

fn route_secrets(spec: &SelectorServiceSpec) -> Vec<String> {
    let names = spec.routes.iter().flat_map(HttpRoute::secrets);
    names.map(str::to_owned).collect()
}

/// Returns the credentials in a service's variables, by the names of the container and the variable.
fn credentials(spec: &ServiceSpec) -> BTreeMap<(&str, &str), &str> {
    let mut found = BTreeMap::new();
    for container in spec.containers() {
        let variables = container.spec.env.iter();
        for (name, value) in variables.filter_map(|it| it.split_once('=')) {
            if let Some(credential) = credential(name, value) {
                found.insert((container.name, name), credential);
            }
        }
    }
    found
}

/// Returns the password of a URL, or a value whose name suggests a credential.
fn credential<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    if let Some((_, rest)) = value.split_once("://") {
        let (user, _) = rest.split_once('@')?;
        return user.split_once(':').map(|(_, password)| password);
    }
    // Settings such as `TOKEN_LIFETIME` and `AUTH_ENABLED` have such names too.
    let is_setting = value.is_empty()
        || value.parse::<u32>().is_ok()
        || value.to_ascii_lowercase().parse::<bool>().is_ok();
    (is_credential_name(name) && !is_setting).then_some(value)
}
