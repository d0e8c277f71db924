//! The discovery documents, in their plain (not aggregated) form.

use std::cmp::Reverse;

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
                let mut names = Vec::new();
                for resource in self.resources() {
                    if !names.contains(&resource.group.as_str()) {
                        names.push(resource.group.as_str());
                    }
                }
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

    fn group(&self, name: &str) -> Option<Value> {
        let members = self.resources().filter(|it| it.group == name);
        let mut versions = Vec::from_iter(members.map(|it| it.version.as_str()));
        versions.sort_by_key(|it| (Reverse(priority(it)), *it));
        versions.dedup();
        let entry = |it: &&str| json!({"groupVersion": group_version(name, it), "version": it});
        let versions = Vec::from_iter(versions.iter().map(entry));
        let preferred = versions.first().filter(|_| !name.is_empty())?;
        Some(json!({"name": name, "versions": versions, "preferredVersion": preferred}))
    }

    fn resource_list(&self, group: &str, version: &str) -> Option<Value> {
        let is_member = |it: &&Resource| it.group == group && it.version == version;
        let mut members = Vec::from_iter(self.resources().filter(is_member));
        members.sort_by_key(|it| &it.plural);
        let mut resources = Vec::new();
        for resource in members {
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
    let mut entry = json!({
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "kind": resource.kind_name,
        "verbs": resource.verbs,
    });
    for (name, list) in [
        ("shortNames", &resource.short_names),
        ("categories", &resource.categories),
    ] {
        if !list.is_empty() {
            entry[name] = json!(list);
        }
    }
    entry
}

fn subresource_entry(parent: &Resource, name: &str) -> Value {
    let verbs: &[&str] = match name {
        "attach" | "exec" | "portforward" => &["create", "get"],
        "eviction" | "token" => &["create"],
        "proxy" => &["create", "delete", "get", "patch", "update"],
        "scale" | "status" if parent.verbs.contains(&"update") => &["get", "patch", "update"],
        _ => &["get"],
    };
    let (options, body) = match name {
        "attach" => ("AttachOptions", None),
        "exec" => ("ExecOptions", None),
        "portforward" => ("PortForwardOptions", None),
        "proxy" => ("ProxyOptions", None),
        "eviction" => ("", Some(Kind::Eviction)),
        "scale" => ("", Some(Kind::Scale)),
        "token" => ("", Some(Kind::TokenRequest)),
        _ => ("", None),
    };
    let mut entry = json!({
        "name": format!("{}/{name}", parent.plural),
        "singularName": "",
        "namespaced": parent.namespaced,
        "kind": format!("{}{options}", parent.kind_name),
        "verbs": verbs,
    });
    if let Some(body) = body.map(Kind::resource) {
        entry["group"] = json!(body.group);
        entry["version"] = json!(body.version);
        entry["kind"] = json!(body.kind_name);
    }
    entry
}
