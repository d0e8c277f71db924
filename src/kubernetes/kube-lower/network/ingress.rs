//! Ingresses and their classes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::INGRESS_CONTROLLER;
use swarmr_kube_model::{Kind, Status};
use swarmr_state::{DocumentKey, State};

use super::annotations::Settings;
use super::certificates;
use super::routes::{Routes, addresses, missing_backend};
use super::scope::Scope;
use super::service::update_routes;
use crate::fields;
use crate::json::name_of;
use crate::lowering::Lowering;

/// The class of the built-in proxy that every cluster has.
pub(crate) const CLASS: &str = "swarmr";
pub(crate) const IS_DEFAULT: &str = "ingressclass.kubernetes.io/is-default-class";

fn class_name(ingress: &Value) -> &str {
    k8s::Ingress::new(ingress).class_name().unwrap_or_default()
}

fn is_own_class(class: &Value) -> bool {
    k8s::IngressClass::new(class).spec().controller() == INGRESS_CONTROLLER
}

/// Returns whether the built-in proxy serves an Ingress.
pub(crate) fn is_served(lowering: &mut Lowering<'_>, ingress: &Value) -> bool {
    has_own_class(ingress, |name| lowering.find(Kind::IngressClass, "", name))
}

/// Returns whether an Ingress is a canary, which has no routes.
pub(super) fn is_canary(ingress: &Value) -> bool {
    Settings::of(k8s::Ingress::new(ingress)).is_canary
}

fn has_own_class(ingress: &Value, find_class: impl FnOnce(&str) -> Option<Value>) -> bool {
    match class_name(ingress) {
        "" => true,
        name => match find_class(name) {
            Some(class) => is_own_class(&class),
            None => name == CLASS,
        },
    }
}

/// Returns the built-in proxy's Ingresses in `state` that lack a Service or its port, or have a path of an
/// older one, with a description. The classes come from `cluster`, because a restricted state has none.
/// It parses every Ingress.
pub fn broken_ingresses(state: &State, cluster: &State) -> Vec<(DocumentKey, String)> {
    let find_class = |name: &str| {
        let key = DocumentKey::new(Kind::IngressClass.key(), "", name);
        cluster.document(&key).map(|class| class.json())
    };
    let mut broken = Vec::new();
    let mut owners = BTreeMap::new();
    let mut documents = Vec::from_iter(state.documents(Kind::Ingress.key(), None));
    documents.sort_by_key(|it| it.meta.created_at);
    for document in documents {
        let (key, ingress) = (&document.key, document.json());
        if !has_own_class(&ingress, find_class) || is_canary(&ingress) {
            continue;
        }
        let mut problem = missing_backend(state, &ingress);
        for address in addresses(&ingress) {
            let owner = owners.entry((&key.namespace, address.clone()));
            let owner = *owner.or_insert(&key.name);
            if problem.is_none() && *owner != key.name {
                problem = Some(format!(
                    "does not serve {address}, because Ingress {owner} does"
                ));
            }
        }
        if let Some(problem) = problem {
            broken.push((key.clone(), format!("Ingress {} {problem}", key.path())));
        }
    }
    broken.sort();
    broken
}

/// Gives a new Ingress without a class to another controller, if that has the newest default class.
pub(crate) fn default_class(lowering: &mut Lowering<'_>, ingress: &mut Value) {
    if lowering.stored().is_some() || !class_name(ingress).is_empty() {
        return;
    }
    let mut classes = lowering.stored_documents(Kind::IngressClass.key(), "");
    classes.sort_by_key(|it| it.meta.created_at);
    let mut classes = classes.into_iter().map(|it| it.json());
    let newest = classes.rfind(|it| k8s::metadata(it).annotations().get(IS_DEFAULT) == "true");
    if let Some(class) = newest.filter(|it| !is_own_class(it)) {
        k8s::Ingress::edit(ingress)
            .spec()
            .ingress_class_name()
            .set(name_of(&class));
    }
}

pub(crate) fn report_other_class(lowering: &mut Lowering<'_>, ingress: &Value) {
    let name = class_name(ingress);
    if lowering.find(Kind::IngressClass, "", name).is_none() {
        lowering.lowered.warnings.push(format!(
            "spec.ingressClassName: nothing serves this Ingress while there is no IngressClass {name:?}; \
             use the class {CLASS}, or create that class with the controller {INGRESS_CONTROLLER}"
        ));
    }
}

/// Updates the routes of the namespace of the Ingress that is written or removed.
pub(crate) fn changed(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    let scope = Scope::affected_by(lowering.state, &namespace, &lowering.versions());
    let routes = Routes::of(lowering, &namespace, &scope);
    if lowering.object.is_some() {
        let name = lowering.name.clone();
        let stored = lowering.stored().map(|it| it.json());
        let stored = stored.filter(|it| is_served(lowering, it) && !is_canary(it));
        let held = stored.map(|it| addresses(&it));
        let errors = routes.errors_of(&name, &held.unwrap_or_default());
        if !errors.is_empty() {
            return Err(lowering.invalid(errors));
        }
        lowering.lowered.warnings.extend(routes.warnings_of(&name));
        for notice in routes.notices_of(&name) {
            lowering.notice(notice);
        }
        let served = lowering.object.filter(|it| is_served(lowering, it));
        for notice in served
            .into_iter()
            .flat_map(|it| certificates::notices(lowering.state, k8s::Ingress::new(it)))
        {
            lowering.notice(notice);
        }
        for service in routes.services_of(&name) {
            if lowering.find(Kind::Service, &namespace, service).is_none() {
                lowering.notice(format!(
                    "Service {service} does not exist, so its paths are not served until it is created"
                ));
            }
        }
    }
    update_routes(lowering, &namespace, &scope, &routes)
}

/// Starts or stops serving the Ingresses of the class that is written or removed.
pub(crate) fn class_changed(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    let documents = lowering.stored_documents(Kind::Ingress.key(), "");
    let mut members = Vec::from_iter(documents.into_iter().map(|it| (&it.key, it.json())));
    members.retain(|(_, ingress)| class_name(ingress) == lowering.name);
    for namespace in BTreeSet::from_iter(members.iter().map(|(key, _)| &key.namespace)) {
        let routes = Routes::of(lowering, namespace, &Scope::All);
        for (key, ingress) in members
            .iter()
            .filter(|(key, _)| key.namespace == *namespace)
        {
            // These were not checked while they belonged to another controller.
            let mut errors = routes.errors_of(&key.name, &addresses(ingress));
            errors.extend(
                fields::check(Kind::Ingress, ingress, None)
                    .err()
                    .into_iter()
                    .flatten(),
            );
            if let Some(error) = errors.first().filter(|_| is_served(lowering, ingress)) {
                let why = format!(
                    "the built-in proxy cannot serve Ingress {namespace}/{}: {error}",
                    key.name
                );
                return Err(lowering.refused("spec.controller", why));
            }
        }
        update_routes(lowering, namespace, &Scope::All, &routes)?;
    }
    Ok(())
}
