//! The selector services and network policies of a stack.

use serde::de::DeserializeOwned;
use swarmr_api_types::network_policy::NetworkPolicy;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::selector::SelectorService;
use swarmr_compose::NAMESPACE;
use swarmr_spec::service::Labels;

use super::DeployError;
use super::change::{ChangeLog, Verb};
use super::remove::ignore_not_found;
use crate::{Client, ClientError, api};

/// The names of the selector services and network policies that have a stack's label.
#[derive(Debug)]
pub(super) struct StackObjects {
    selectors: Vec<String>,
    policies: Vec<String>,
}

impl StackObjects {
    pub(super) fn has_policies(&self) -> bool {
        !self.policies.is_empty()
    }

    pub(super) async fn of(client: &Client, stack: &str) -> Result<Self, ClientError> {
        let is_in_stack = |labels: &Labels| labels.get(NAMESPACE).is_some_and(|it| it == stack);
        let mut selectors: Vec<SelectorService> = list(client, ObjectKind::SelectorService).await?;
        selectors.retain(|selector| is_in_stack(&selector.spec.labels));
        let mut policies: Vec<NetworkPolicy> = list(client, ObjectKind::NetworkPolicy).await?;
        policies.retain(|policy| is_in_stack(&policy.spec.labels));
        Ok(Self {
            selectors: selectors.into_iter().map(|it| it.spec.name).collect(),
            policies: policies.into_iter().map(|it| it.spec.name).collect(),
        })
    }
}

pub(super) async fn list<T: DeserializeOwned>(
    client: &Client,
    kind: ObjectKind,
) -> Result<Vec<T>, ClientError> {
    let request = api::objects::list(kind.path()).decode_as();
    client.call(request).await
}

/// Removes a stack's selector services and network policies.
pub(super) async fn remove_stack_objects(
    client: &Client,
    stack: &str,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    let objects = StackObjects::of(client, stack).await?;
    for (kind, names) in [
        (ObjectKind::SelectorService, objects.selectors),
        (ObjectKind::NetworkPolicy, objects.policies),
    ] {
        for name in names {
            if change_log.begin(Verb::Remove, &format!("{} {name}", kind.noun()), "")? {
                let request = api::objects::remove(kind.path(), &name);
                ignore_not_found(client.execute(request).await)?;
            }
        }
    }
    Ok(())
}
