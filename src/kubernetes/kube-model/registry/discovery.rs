//! The discovery documents, in their plain and their aggregated form.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Kind, Registry, Resource, group_version};

impl Registry {
    /// Returns the document at `/version`, `/api`, `/apis`, or that of a group or group version.
    pub fn discovery(&self, path: &str) -> Option<Value> {
        let segments = Vec::from_iter(path.trim_matches('/').split('/'));
        match segments.as_slice() {
            ["version"] => Some(version()),
            ["api"] => Some(json!({
                "kind": "APIVersions",
                "versions": ["v1"],
                "serverAddressByClientCIDRs": [],
            })),
            ["api", version] => self.resource_list("", version),
            ["apis"] => {
                let names = self.group_names();
                let groups = Vec::from_iter(names.iter().filter_map(|name| self.group(name)));
                Some(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}))
            }
            ["apis", name] => {
                let mut group = self.group(name)?;
                group["kind"] = "APIGroup".into();
                group["apiVersion"] = "v1".into();
                Some(group)
            }
            ["apis", group, version] if !group.is_empty() => self.resource_list(group, version),
            _ => None,
        }
    }

    /// Returns the document at `/api` or `/apis` that describes all their resources at once.
    /// `format` is the version of the API group `apidiscovery.k8s.io`.
    pub fn aggregated_discovery(&self, path: &str, format: &str) -> Option<Value> {
        let mut names = self.group_names();
        match path.trim_matches('/') {
            "api" => names.retain(|it| it.is_empty()),
            "apis" => names.retain(|it| !it.is_empty()),
            _ => return None,
        }
        let groups = names.into_iter().map(|name| {
            let versions = self.versions(name).into_iter().map(|version| {
                let members = self.members(name, version).into_iter();
                let resources = Vec::from_iter(members.map(aggregated_entry));
                json!({"version": version, "resources": resources, "freshness": "Current"})
            });
            let metadata = match name {
                "" => json!({}),
                _ => json!({"name": name}),
            };
            json!({"metadata": metadata, "versions": Vec::from_iter(versions)})
        });
        Some(json!({
            "kind": "APIGroupDiscoveryList",
            "apiVersion": format!("apidiscovery.k8s.io/{format}"),
            "metadata": {},
            "items": Vec::from_iter(groups),
        }))
    }

    fn group_names(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        let names = self.resources().map(|resource| resource.group.as_str());
        names.filter(|name| seen.insert(*name)).collect()
    }

    /// Returns a group's versions, with the preferred one first.
    fn versions(&self, name: &str) -> Vec<&str> {
        let members = self.resources_in(name).into_iter();
        let mut versions = Vec::from_iter(members.map(|it| it.version.as_str()));
        versions.sort_by_key(|it| (Reverse(priority(it)), *it));
        versions.dedup();
        versions
    }

    fn members(&self, group: &str, version: &str) -> Vec<&Resource> {
        let mut members = self.resources_in(group);
        members.retain(|resource| resource.version == version);
        members.sort_by_key(|it| &it.plural);
        members
    }

    fn group(&self, name: &str) -> Option<Value> {
        let versions = self.versions(name);
        let entry = |it: &&str| json!({"groupVersion": group_version(name, it), "version": it});
        let versions = Vec::from_iter(versions.iter().map(entry));
        let preferred = versions.first().filter(|_| !name.is_empty())?;
        Some(json!({"name": name, "versions": versions, "preferredVersion": preferred}))
    }

    fn resource_list(&self, group: &str, version: &str) -> Option<Value> {
        let mut resources = Vec::new();
        for resource in self.members(group, version) {
            resources.push(entry(resource));
            let subresources = resource.subresources.iter();
            resources.extend(subresources.map(|name| subresource_entry(resource, name)));
        }
        (!resources.is_empty()).then(|| {
            json!({
                "kind": "APIResourceList",
                "apiVersion": "v1",
                "groupVersion": group_version(group, version),
                "resources": resources,
            })
        })
    }
}

fn version() -> Value {
    let architecture = if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        "amd64"
    };
    json!({
        "major": "1",
        "minor": "34",
        "gitVersion": crate::VERSION,
        "gitCommit": "",
        "gitTreeState": "",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "",
        "compiler": "rustc",
        "platform": format!("linux/{architecture}"),
    })
}

/// Ranks stable versions above beta ones, those above alpha ones, and those above other names.
fn priority(version: &str) -> Option<(u8, u32, u32)> {
    let numbers = version.strip_prefix('v')?;
    for (stability, word) in [(0, "alpha"), (1, "beta")] {
        if let Some((major, minor)) = numbers.split_once(word) {
            return Some((stability, major.parse().ok()?, minor.parse().ok()?));
        }
    }
    Some((2, numbers.parse().ok()?, 0))
}

fn entry(resource: &Resource) -> Value {
    without_empty_lists(json!({
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "kind": resource.kind_name,
        "verbs": resource.verbs,
        "shortNames": resource.short_names,
        "categories": resource.categories,
    }))
}

fn aggregated_entry(resource: &Resource) -> Value {
    let response_kind = |resource: &Resource, kind: &str| json!({"group": resource.group, "version": resource.version, "kind": kind});
    let subresources = resource.subresources.iter().map(|name| {
        json!({
            "subresource": name,
            "responseKind": response_kind(
                subresource_body(name).unwrap_or(resource),
                &subresource_kind(resource, name),
            ),
            "verbs": subresource_verbs(resource, name),
        })
    });
    without_empty_lists(json!({
        "resource": resource.plural,
        "responseKind": response_kind(resource, &resource.kind_name),
        "scope": if resource.namespaced { "Namespaced" } else { "Cluster" },
        "singularResource": resource.singular,
        "verbs": resource.verbs,
        "shortNames": resource.short_names,
        "categories": resource.categories,
        "subresources": Vec::from_iter(subresources),
    }))
}

fn without_empty_lists(mut entry: Value) -> Value {
    if let Value::Object(fields) = &mut entry {
        fields.retain(|_, value| !value.as_array().is_some_and(Vec::is_empty));
    }
    entry
}

fn subresource_entry(parent: &Resource, name: &str) -> Value {
    let mut entry = json!({
        "name": format!("{}/{name}", parent.plural),
        "singularName": "",
        "namespaced": parent.namespaced,
        "kind": subresource_kind(parent, name),
        "verbs": subresource_verbs(parent, name),
    });
    if let Some(body) = subresource_body(name) {
        entry["group"] = json!(body.group);
        entry["version"] = json!(body.version);
    }
    entry
}

fn subresource_verbs(parent: &Resource, name: &str) -> &'static [&'static str] {
    match name {
        "attach" | "exec" | "portforward" => &["create", "get"],
        "eviction" | "token" => &["create"],
        "proxy" if parent.namespaced => &["create", "delete", "get", "patch", "update"],
        "approval" | "ephemeralcontainers" | "scale" | "status"
            if parent.verbs.contains(&"update") =>
        {
            &["get", "patch", "update"]
        }
        _ => &["get"],
    }
}

/// Returns the type of a subresource's body, if that belongs to another API group.
fn subresource_body(name: &str) -> Option<&'static Resource> {
    match name {
        "eviction" => Some(Kind::Eviction.resource()),
        "scale" => Some(Kind::Scale.resource()),
        "token" => Some(Kind::TokenRequest.resource()),
        _ => None,
    }
}

/// Returns the kind of a subresource's body, or of the options of a stream.
pub fn subresource_kind(parent: &Resource, name: &str) -> String {
    let options = match name {
        "attach" => "AttachOptions",
        "exec" => "ExecOptions",
        "portforward" => "PortForwardOptions",
        "proxy" => "ProxyOptions",
        _ => "",
    };
    let body = subresource_body(name).unwrap_or(parent);
    format!("{}{options}", body.kind_name)
}
