//! The admission of one request by the mutating and then the validating webhooks.

use std::collections::BTreeSet;

use anyhow::Context as _;
use futures::future::try_join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use swarmr_kube_model::patch::{self, PatchType};
use swarmr_kube_model::webhook::{Operation, Webhook, is_configuration};
use swarmr_kube_model::{Kind, Registry, Resource, Status, complete_within, k8s, prune};
use swarmr_spec::budget::Budget;
use swarmr_spec::kubernetes::uid;
use swarmr_spec::selector::LabelSelector;
use swarmr_state::State;

use super::review::{Sent, Verdict};
use super::{client, conversion};
use crate::api::{Api, Webhooks};
use crate::auth::Identity;
use crate::error;

/// More than a response shows.
const WARNINGS_MAX: usize = 100;

/// What the webhooks of one request have warned about. The client sees it even if the request fails.
#[derive(Default)]
pub(crate) struct Warnings(Mutex<Vec<String>>);

impl Warnings {
    fn add(&self, warning: String) {
        let mut all = self.0.lock();
        if all.len() < WARNINGS_MAX && !all.contains(&warning) {
            all.push(warning);
        }
    }

    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }
}

/// A request as webhooks see it. Its object and its old object are null if it has none.
pub(crate) struct Admission<'a> {
    pub(crate) api: &'a Api,
    pub(crate) state: &'a State,
    pub(crate) identity: &'a Identity,
    pub(crate) resource: &'a Resource,
    pub(crate) subresource: &'a str,
    pub(crate) namespace: &'a str,
    /// Empty for a creation.
    pub(crate) name: &'a str,
    pub(crate) operation: Operation,
    /// Such as `CreateOptions`.
    pub(crate) options: Value,
    pub(crate) is_dry_run: bool,
    pub(crate) warnings: &'a Warnings,
}

/// A webhook that applies to a request, and the API version in which it does.
struct Invocation<'a> {
    webhook: &'a Webhook,
    resource: &'a Resource,
    is_mutating: bool,
}

impl<'a> Admission<'a> {
    /// Returns whether a webhook's rules name the request, whatever its selectors.
    pub(crate) fn has_webhooks(&self) -> bool {
        let webhooks = self.api.webhooks(self.state);
        let mut all = webhooks.mutating.iter().chain(&webhooks.validating);
        let registry = self.api.registry(self.state);
        let versions = self.versions(&webhooks, &registry);
        all.any(|webhook| self.version_for(webhook, &versions).is_some())
    }

    /// Calls the mutating webhooks in order. Returns whether any has changed the object.
    pub(crate) async fn mutate(&self, object: &mut Value, old: &Value) -> Result<bool, Status> {
        let webhooks = self.api.webhooks(self.state);
        let registry = self.api.registry(self.state);
        let versions = self.versions(&webhooks, &registry);
        let mut is_changed = false;
        // The reinvocable webhooks that have seen the latest object, and those that have not.
        let mut current = BTreeSet::new();
        let mut outdated = BTreeSet::new();
        for is_reinvocation in [false, true] {
            for (index, webhook) in webhooks.mutating.iter().enumerate() {
                if is_reinvocation && !outdated.contains(&index) {
                    continue;
                }
                let Some(resource) = self.select(webhook, &versions, object, old) else {
                    continue;
                };
                let invocation = Invocation {
                    webhook,
                    resource,
                    is_mutating: true,
                };
                if let Some(patched) = self.invoke(&invocation, object, old).await? {
                    *object = patched;
                    is_changed = true;
                    outdated.append(&mut current);
                }
                if webhook.is_reinvoked {
                    current.insert(index);
                }
            }
        }
        Ok(is_changed)
    }

    /// Calls the validating webhooks concurrently.
    pub(crate) async fn validate(&self, object: &Value, old: &Value) -> Result<(), Status> {
        let webhooks = self.api.webhooks(self.state);
        let registry = self.api.registry(self.state);
        let versions = self.versions(&webhooks, &registry);
        let mut invocations = Vec::new();
        for webhook in &webhooks.validating {
            let resource = self.select(webhook, &versions, object, old);
            invocations.extend(resource.map(|resource| Invocation {
                webhook,
                resource,
                is_mutating: false,
            }));
        }
        let calls = Vec::from_iter(invocations.iter().map(|it| self.invoke(it, object, old)));
        try_join_all(calls).await.map(drop)
    }

    /// Calls all webhooks for a request that they may deny, but not change.
    pub(crate) async fn review(&self, object: &Value, old: &Value) -> Result<(), Status> {
        if self.mutate(&mut object.clone(), old).await? {
            return Err(internal(
                "an admission webhook attempted to modify the object, which is not supported for \
                 this operation",
            ));
        }
        self.validate(object, old).await
    }

    /// Returns the versions of the resource that `webhooks` may name, beginning with the requested one.
    fn versions<'r>(&self, webhooks: &Webhooks, registry: &'r Registry) -> Vec<&'r Resource>
    where
        'a: 'r,
    {
        let is_unused = webhooks.mutating.is_empty() && webhooks.validating.is_empty();
        if is_unused || is_configuration(self.resource.kind) {
            return Vec::new();
        }
        let equivalents = registry
            .resources()
            .filter(|resource| resource.key() == self.resource.key());
        std::iter::once(self.resource).chain(equivalents).collect()
    }

    /// Returns the first of `versions` that a webhook's rules name.
    fn version_for<'r>(
        &self,
        webhook: &Webhook,
        versions: &[&'r Resource],
    ) -> Option<&'r Resource> {
        let count = if webhook.matches_equivalent {
            versions.len()
        } else {
            1
        };
        versions.iter().take(count).copied().find(|resource| {
            let mut rules = webhook.rules.iter();
            rules.any(|rule| rule.matches(self.operation, resource, self.subresource))
        })
    }

    /// Returns the version in which a webhook applies, if its rules and its selectors match.
    fn select<'r>(
        &self,
        webhook: &Webhook,
        versions: &[&'r Resource],
        object: &Value,
        old: &Value,
    ) -> Option<&'r Resource> {
        let resource = self.version_for(webhook, versions)?;
        let selects_object = webhook.object_selector.is_empty()
            || [object, old]
                .into_iter()
                .any(|it| k8s::metadata(it).is_set() && selects(&webhook.object_selector, it));
        let selector = &webhook.namespace_selector;
        let selects_namespace = if resource.kind == Kind::Namespace {
            selects(selector, if object.is_null() { old } else { object })
        } else if resource.namespaced && !selector.is_empty() {
            let namespaces = Kind::Namespace.resource();
            let namespace = swarmr_kube_view::get(self.state, namespaces, "", self.namespace);
            selects(selector, &namespace.unwrap_or_default())
        } else {
            true
        };
        (selects_object && selects_namespace).then_some(resource)
    }

    /// Calls one webhook. Returns the object if the webhook has changed it.
    async fn invoke(
        &self,
        invocation: &Invocation<'_>,
        object: &Value,
        old: &Value,
    ) -> Result<Option<Value>, Status> {
        let Invocation {
            webhook, resource, ..
        } = *invocation;
        let object = self.convert(object.clone(), resource).await?;
        let old = self.convert(old.clone(), resource).await?;
        let verdict = match self.call(invocation, &object, &old).await {
            Ok(verdict) => verdict,
            Err(error) => {
                let why = format!("failed calling webhook {:?}: {error:#}", webhook.name);
                if !webhook.ignores_failure {
                    return Err(internal(&why));
                }
                self.warnings.add(format!("ignored a failure: {why}"));
                return Ok(None);
            }
        };
        for warning in verdict.warnings {
            self.warnings.add(warning);
        }
        if let Some(denial) = verdict.denial {
            return Err(denial);
        }
        let Some(patch) = verdict.patch else {
            return Ok(None);
        };
        let patched = patched(resource, &object, &patch).map_err(|error| {
            let name = &webhook.name;
            internal(&format!(
                "cannot apply the patch of admission webhook {name:?}: {error}"
            ))
        })?;
        if patched == object {
            return Ok(None);
        }
        self.convert(patched, self.resource).await.map(Some)
    }

    async fn convert(&self, object: Value, target: &Resource) -> Result<Value, Status> {
        let sent = k8s::Object::new(&object);
        if sent.kind() != target.kind_name || sent.api_version() == target.api_version() {
            return Ok(object);
        }
        conversion::between_versions(self.api, self.state, object, target).await
    }

    async fn call(
        &self,
        invocation: &Invocation<'_>,
        object: &Value,
        old: &Value,
    ) -> anyhow::Result<Verdict> {
        let webhook = invocation.webhook;
        let sent = Sent {
            webhook: &webhook.name,
            version: &webhook.endpoint.review_version,
            uid: &uid(rand::random()),
            is_mutating: invocation.is_mutating,
        };
        let review = json!({
            "apiVersion": format!("admission.k8s.io/{}", sent.version),
            "kind": "AdmissionReview",
            "request": self.request(sent.uid, invocation.resource, object, old),
        });
        let answer = client::post(
            self.api,
            &webhook.endpoint,
            &review,
            webhook.timeout_seconds,
        );
        let answer = answer.await.context("failed to call webhook")?;
        Verdict::parse(&answer, &sent).context("received invalid webhook response")
    }

    fn request(&self, uid: &str, resource: &Resource, object: &Value, old: &Value) -> Value {
        let subject = k8s::Object::new(object).or(k8s::Object::new(old));
        let kind_in = |resource: &Resource| {
            let api_version = if subject.kind() == resource.kind_name {
                &resource.api_version()
            } else {
                subject.api_version()
            };
            let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
            json!({"group": group, "version": version, "kind": subject.kind()})
        };
        let name_of = |it: &Resource| json!({"group": it.group, "version": it.version, "resource": it.plural});
        let name = match self.name {
            "" => subject.metadata().name(),
            name => name,
        };
        let mut request = json!({
            "uid": uid,
            "kind": kind_in(resource),
            "resource": name_of(resource),
            "subResource": self.subresource,
            "requestKind": kind_in(self.resource),
            "requestResource": name_of(self.resource),
            "requestSubResource": self.subresource,
            "name": name,
            "namespace": if resource.kind == Kind::Namespace { name } else { self.namespace },
            "operation": self.operation.as_str(),
            "userInfo": {"username": self.identity.name, "groups": self.identity.groups()},
            "object": object,
            "oldObject": old,
            "dryRun": self.is_dry_run,
            "options": self.options,
        });
        if let Value::Object(fields) = &mut request {
            fields.retain(|_, value| *value != "");
        }
        request
    }
}

fn selects(selector: &LabelSelector, object: &Value) -> bool {
    let labels = k8s::metadata(object).labels();
    selector.matches(|key| labels.find(key))
}

/// Applies a webhook's patch, and fills in the defaults of what it has added.
fn patched(resource: &Resource, object: &Value, patch: &Value) -> Result<Value, Status> {
    let budget = Budget::default();
    let mut patched = patch::apply_within(resource, PatchType::Json, object, patch, &budget)?;
    if k8s::Object::new(object).kind() == resource.kind_name {
        prune(resource, &mut patched)?;
        complete_within(resource, &mut patched, None, &budget)?;
    }
    Ok(patched)
}

fn internal(why: &str) -> Status {
    let mut status = error::internal(why.to_owned());
    status.message.insert_str(0, "Internal error occurred: ");
    status
}
