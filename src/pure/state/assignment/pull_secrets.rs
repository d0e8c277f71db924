//! The registry credentials in the Secrets that a pod lists as `imagePullSecrets`.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ServiceSpec, image};

use crate::State;
use crate::objects::document::{DocumentKey, SECRETS};

impl State {
    /// Returns Docker's `AuthConfig` for `registry`, from the first of a workload's Secrets that has one.
    pub fn pull_secret_auth(&self, spec: &ServiceSpec, registry: &str) -> Option<SecretPayload> {
        spec.workload()?.pull_secrets.iter().find_map(|name| {
            let key = DocumentKey::new(SECRETS, self.namespace_of(&spec.name), name);
            let entries = entries(&self.document(&key)?.json())?;
            let images = || spec.images().filter(|it| image::registry(it) == registry);
            let matching = entries
                .as_object()?
                .iter()
                .filter(|(key, _)| images().any(|it| covers(key, it)));
            let (_, entry) = matching.max_by_key(|(key, _)| key.len())?;
            let (username, password) = credentials(entry)?;
            let auth =
                json!({"username": username, "password": password, "serveraddress": registry});
            Some(SecretPayload::new(auth.to_string()))
        })
    }
}

/// Returns the logins by registry, from either format of Docker's configuration file.
fn entries(secret: &Value) -> Option<Value> {
    let file = |key: &str| -> Option<Value> {
        serde_json::from_slice(&BASE64_STANDARD.decode(secret["data"][key].as_str()?).ok()?).ok()
    };
    match file(".dockerconfigjson") {
        Some(mut config) => config.get_mut("auths").map(Value::take),
        None => file(".dockercfg"),
    }
}

/// Returns whether a key such as `https://*.example.com/team` applies to an image.
fn covers(key: &str, reference: &str) -> bool {
    let key = key.split_once("://").map_or(key, |(_, rest)| rest);
    let (host, path) = key.split_once('/').unwrap_or((key, ""));
    let host = match host {
        "index.docker.io" | "registry-1.docker.io" => "docker.io",
        host => host,
    };
    let registry = image::registry(reference);
    let patterns = host.split('.');
    let labels = registry.split('.');
    let is_host = patterns.clone().count() == labels.clone().count()
        && patterns
            .zip(labels)
            .all(|(pattern, label)| pattern == "*" || pattern == label);
    let repository = reference
        .strip_prefix(registry)
        .map_or(reference, |it| it.trim_start_matches('/'));
    let path = path.trim_end_matches('/');
    is_host && (matches!(path, "v1" | "v2") || repository.starts_with(path))
}

fn credentials(entry: &Value) -> Option<(String, String)> {
    let Some(auth) = entry["auth"].as_str().filter(|it| !it.is_empty()) else {
        return Some((
            entry["username"].as_str()?.to_owned(),
            entry["password"].as_str()?.to_owned(),
        ));
    };
    let pair = String::from_utf8(BASE64_STANDARD.decode(auth).ok()?).ok()?;
    let (username, password) = pair.split_once(':')?;
    Some((username.to_owned(), password.to_owned()))
}
