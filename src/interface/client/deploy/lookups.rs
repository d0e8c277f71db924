//! Asks the daemon once for each image, so that all containers that name it get the same answer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use hyper::StatusCode;
use swarmr_api_types::image::ResolvedImage;
use swarmr_spec::{ServiceSpec, image};
use tokio::time::timeout;

use super::DeployError;
use crate::{Client, ClientError, api};

/// Deadline for resolving a tag. It exceeds the daemon's own registry timeout, so that the client
/// receives the daemon's error instead of timing out first.
pub const RESOLVE_DEADLINE: Duration = Duration::from_secs(240);
/// Deadline for looking up the platforms of an image that already has a digest.
const PLATFORMS_DEADLINE: Duration = Duration::from_secs(5);
/// Delay before the command reports that it is waiting for a registry.
const NOTICE_AFTER: Duration = Duration::from_secs(5);

/// The reason why a tag has no digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unresolved {
    pub reason: String,
    /// Whether going on could run another image than the registry's current one.
    pub is_fatal: bool,
}

impl Unresolved {
    pub(super) fn new(name: &str, error: &ClientError) -> Self {
        let is_fatal = match error {
            ClientError::Refused { status, .. } => *status == StatusCode::FAILED_DEPENDENCY,
            ClientError::TimedOut { .. } | ClientError::Broken { .. } => true,
            _ => false,
        };
        Self {
            reason: format!("cannot resolve image {name}: {}", error.to_string().trim()),
            is_fatal,
        }
    }
}

/// The images to look up, each with its first spelling and the client to ask with.
#[derive(Default)]
pub(super) struct Lookups(BTreeMap<String, (String, Client)>);

pub(super) struct Answers(BTreeMap<String, Result<ResolvedImage, Unresolved>>);

fn key(reference: &str) -> String {
    if reference.contains('@') {
        reference.to_owned()
    } else {
        image::familiar(reference)
    }
}

impl Lookups {
    /// Adds one of the images of `spec`. `client` may have credentials for the registry of its main image.
    pub(super) fn add(&mut self, reference: &str, spec: &ServiceSpec, client: &Client) {
        let mut client = client.clone();
        if image::registry(reference) != image::registry(&spec.task_template.container_spec.image) {
            client.secret = None;
        }
        let key = key(reference);
        if self
            .0
            .get(&key)
            .is_none_or(|(_, known)| known.secret.is_none())
        {
            self.0.insert(key, (reference.to_owned(), client));
        }
    }

    /// With `is_strict`, the daemon repeats its queries, and lets no older image stand in for the registry's.
    pub(super) async fn run(self, is_strict: bool, notify: &impl Fn(&str)) -> Answers {
        let mut lookups = Vec::new();
        for (name, client) in self.0.values() {
            lookups.push(look_up(client, name, is_strict, notify));
        }
        let answers = join_all(lookups).await;
        Answers(self.0.into_keys().zip(answers).collect())
    }
}

impl Answers {
    pub(super) fn get(&self, reference: &str) -> Option<&Result<ResolvedImage, Unresolved>> {
        self.0.get(&key(reference))
    }

    /// Returns the tags that have no answer. A digest identifies its image without one.
    pub(super) fn unresolved(&self) -> Vec<(&str, &Unresolved)> {
        let tags = self.0.iter().filter(|(name, _)| !name.contains('@'));
        let failed =
            tags.filter_map(|(name, answer)| Some((name.as_str(), answer.as_ref().err()?)));
        failed.collect()
    }

    /// Fails with all fatal errors. `remedy` explains how to proceed without the registry.
    pub(super) fn check(&self, remedy: &'static str) -> Result<(), DeployError> {
        let fatal = self.unresolved().into_iter().filter(|(_, it)| it.is_fatal);
        let reasons: Vec<String> = fatal.map(|(_, it)| it.reason.clone()).collect();
        if reasons.is_empty() {
            Ok(())
        } else {
            Err(DeployError::Unresolved { reasons, remedy })
        }
    }
}

async fn look_up(
    client: &Client,
    name: &str,
    is_strict: bool,
    notify: &impl Fn(&str),
) -> Result<ResolvedImage, Unresolved> {
    let mut query = vec![("warnings", "true")];
    query.extend(is_strict.then_some(("strict", "true")));
    let resolve = api::images::resolve(name)
        .query(&query)
        .decode_as::<ResolvedImage>();
    if name.contains('@') {
        let client = client.with_deadline(PLATFORMS_DEADLINE);
        let reply = client.call(resolve).await;
        return reply.map_err(|error| Unresolved::new(name, &error));
    }
    let client = client.with_deadline(RESOLVE_DEADLINE);
    let mut request = std::pin::pin!(client.call(resolve));
    let reply = match timeout(NOTICE_AFTER, &mut request).await {
        Ok(reply) => reply,
        Err(_) => {
            let registry = image::registry(name);
            notify(&format!(
                "waiting for registry {registry} to resolve {name}"
            ));
            request.await
        }
    };
    let resolved = reply.map_err(|error| Unresolved::new(name, &error))?;
    for warning in &resolved.warnings {
        notify(&format!("warning: {warning}"));
    }
    Ok(resolved)
}
