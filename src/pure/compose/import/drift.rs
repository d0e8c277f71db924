//! Finds what a stack would silently change about the Compose containers that it replaces.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::image;
use swarmr_spec::import::ComposeContainer;
use swarmr_spec::shell::quote;

use crate::braces;

/// Refuses other values than those of a running container, as when Compose took them from a shell.
/// `env` is the spec's. The values may be secret, so the refusal has only the names.
pub(super) fn check_variables(env: &[String], container: &ComposeContainer) -> Option<String> {
    let running = by_name(&container.variables);
    let mut changed = by_name(env);
    changed.retain(|name, value| {
        let old = running.get(name);
        old.is_some_and(|old| braces::escape(old) != *value)
    });
    if changed.is_empty() || !container.is_running {
        return None;
    }
    Some(format!(
        "service {} runs with other values than these files give it: {}; set them in .env or in the \
         shell, or run \"docker compose up -d\" first",
        container.service,
        Vec::from_iter(changed.into_keys()).join(", ")
    ))
}

fn by_name(pairs: &[String]) -> BTreeMap<&str, &str> {
    pairs.iter().filter_map(|it| it.split_once('=')).collect()
}

/// Refuses a tag that has left the container's image, because another version may not read the data.
/// `reference` is the spec's image, and `built` has the familiar names of the stack's builds.
pub(super) fn check_image(
    reference: &str,
    built: &BTreeSet<String>,
    container: &ComposeContainer,
) -> Option<String> {
    let tag = image::familiar(container.moved_tag.as_deref()?);
    if reference.contains('@') || image::familiar(reference) != tag || built.contains(&tag) {
        return None;
    }
    Some(format!(
        "{tag} is no longer the image of service {}; run \"docker compose up -d\" first, or keep its \
         image with \"docker tag {} {}\" on its node",
        container.service,
        quote(&container.image),
        quote(&tag)
    ))
}
