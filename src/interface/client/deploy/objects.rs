//! The selector services and network policies of a stack.

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr_api_types::network_policy::NetworkPolicy;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::selector::SelectorService;
use swarmr_compose::NAMESPACE;
use swarmr_compose::compare::changed_fields;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Labels;

use super::DeployError;
use super::change::{ChangeLog, Verb};
use super::remove::ignore_not_found;
use crate::{Client, ClientError, api};

/// The selector services and network policies that have a stack's label.
#[derive(Debug, Default)]
pub struct StackObjects {
    /// They refer to their networks by name, as a Compose file does.
    pub(super) selectors: Vec<Deployed<SelectorServiceSpec>>,
    pub(super) policies: Vec<Deployed<NetworkPolicySpec>>,
}

#[derive(Debug)]
pub(super) struct Deployed<S> {
    version: u64,
    spec: S,
}

/// The spec of an object that the API addresses by name.
pub(super) trait NamedSpec: Clone + PartialEq + Serialize + Sync {
    const KIND: ObjectKind;

    fn name(&self) -> &str;
}

impl NamedSpec for SelectorServiceSpec {
    const KIND: ObjectKind = ObjectKind::SelectorService;

    fn name(&self) -> &str {
        &self.name
    }
}

impl NamedSpec for NetworkPolicySpec {
    const KIND: ObjectKind = ObjectKind::NetworkPolicy;

    fn name(&self) -> &str {
        &self.name
    }
}

impl StackObjects {
    pub fn has_policies(&self) -> bool {
        !self.policies.is_empty()
    }

    pub async fn of(client: &Client, stack: &str) -> Result<Self, ClientError> {
        let is_in_stack = |labels: &Labels| labels.get(NAMESPACE).is_some_and(|it| it == stack);
        let selectors: Vec<SelectorService> = list(client, ObjectKind::SelectorService).await?;
        let policies: Vec<NetworkPolicy> = list(client, ObjectKind::NetworkPolicy).await?;
        let selectors = selectors
            .into_iter()
            .filter(|it| is_in_stack(&it.spec.labels));
        let selectors = selectors.map(|it| Deployed {
            version: it.meta.version.index,
            spec: SelectorServiceSpec {
                network: it.network_name,
                ..it.spec
            },
        });
        let policies = policies
            .into_iter()
            .filter(|it| is_in_stack(&it.spec.labels));
        let policies = policies.map(|it| Deployed {
            version: it.meta.version.index,
            spec: it.spec,
        });
        Ok(Self {
            selectors: selectors.collect(),
            policies: policies.collect(),
        })
    }
}

pub(super) fn specs<S: NamedSpec>(deployed: &[Deployed<S>]) -> Vec<S> {
    deployed.iter().map(|it| it.spec.clone()).collect()
}

/// Lists the objects of a kind. A daemon that does not know the kind has none.
pub(super) async fn list<T: DeserializeOwned>(
    client: &Client,
    kind: ObjectKind,
) -> Result<Vec<T>, ClientError> {
    match client
        .call(api::objects::list(kind.path()).decode_as())
        .await
    {
        Err(ClientError::Refused { status, .. }) if matches!(status.as_u16(), 404 | 501) => {
            Ok(Vec::new())
        }
        listed => listed,
    }
}

/// Creates the objects in `desired` that are missing, and updates those that differ.
pub(super) async fn ensure<S: NamedSpec>(
    client: &Client,
    desired: &[S],
    deployed: &[Deployed<S>],
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    for spec in desired {
        let kind = S::KIND.path();
        let name = spec.name();
        let (verb, detail, request) = match deployed.iter().find(|it| it.spec.name() == name) {
            None => (Verb::Create, String::new(), api::objects::create(kind)),
            Some(old) if old.spec == *spec => continue,
            Some(old) => {
                let version = old.version.to_string();
                let request = api::objects::update(kind, name).version(&version);
                (Verb::Update, changed_fields(&old.spec, spec), request)
            }
        };
        if change_log.begin(verb, &format!("{} {name}", S::KIND.noun()), &detail)? {
            client.execute(request.json(spec)).await?;
        }
    }
    Ok(())
}

/// Removes the deployed objects that are not in `desired`.
pub(super) async fn prune<S: NamedSpec>(
    client: &Client,
    desired: &[S],
    deployed: &[Deployed<S>],
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    for old in deployed {
        let name = old.spec.name();
        if desired.iter().all(|spec| spec.name() != name)
            && change_log.begin(Verb::Remove, &format!("{} {name}", S::KIND.noun()), "")?
        {
            let request = api::objects::remove(S::KIND.path(), name);
            ignore_not_found(client.execute(request).await)?;
        }
    }
    Ok(())
}

/// Removes a stack's selector services and network policies.
pub async fn remove_stack_objects(
    client: &Client,
    stack: &str,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    restore_stack_objects(client, stack, &StackObjects::default(), change_log).await
}

/// Returns a stack's selector services and network policies to the state in `previous`.
pub async fn restore_stack_objects(
    client: &Client,
    stack: &str,
    previous: &StackObjects,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    let current = StackObjects::of(client, stack).await?;
    restore(client, &previous.selectors, &current.selectors, change_log).await?;
    restore(client, &previous.policies, &current.policies, change_log).await
}

async fn restore<S: NamedSpec>(
    client: &Client,
    previous: &[Deployed<S>],
    current: &[Deployed<S>],
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    let desired = specs(previous);
    ensure(client, &desired, current, change_log).await?;
    prune(client, &desired, current, change_log).await
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Mutex;

    use super::*;
    use crate::deploy::{DeployMode, Reporter};

    #[derive(Debug, Default)]
    struct Lines(Mutex<String>);

    impl Reporter for Lines {
        fn report_change(&self, line: &str) -> std::io::Result<()> {
            self.0.lock().unwrap().push_str(line);
            Ok(())
        }

        fn say(&self, _: &str) {}
    }

    #[test]
    fn only_objects_that_differ_are_changed() {
        let policy = |name: &str, egress| Deployed {
            version: 1,
            spec: NetworkPolicySpec {
                name: name.to_owned(),
                egress,
                ..NetworkPolicySpec::default()
            },
        };
        let current = [
            policy("same", None),
            policy("changed", None),
            policy("gone", None),
        ];
        let desired = [
            policy("same", None),
            policy("changed", Some(Vec::new())),
            policy("new", None),
        ];
        let client = Client::new(Path::new("/nonexistent"), "");
        let lines = Lines::default();
        let mut change_log = ChangeLog::new(&lines, DeployMode::DryRun, false);
        let restored =
            futures::FutureExt::now_or_never(restore(&client, &desired, &current, &mut change_log));
        restored.unwrap().unwrap();
        assert_eq!(
            *lines.0.lock().unwrap(),
            "~ network policy changed: egress\n+ network policy new\n- network policy gone\n"
        );
    }
}
