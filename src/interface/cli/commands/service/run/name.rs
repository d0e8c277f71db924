//! The name of the service that `swarmr run` writes, and whether it may replace one of that name.

use swarmr_compose::NAMESPACE;
use swarmr_spec::build::{internal_name, namespace_of};
use swarmr_spec::shell::quote;
use swarmr_spec::{ServiceSpec, image};

use crate::output::failure::{Exit, Failure};

/// The label of services that `run` wrote.
pub(super) const CREATED_BY_RUN: &str = "io.swarmr.run";
const MAX_LABEL_LENGTH: usize = 63;

/// Derives a service's name from the last part of the image's repository.
pub(super) fn of_image(reference: &str) -> Result<String, Failure> {
    image::check_reference(reference)
        .map_err(|error| Failure::usage(format!("invalid image {reference:?}: {error}")))?;
    let repository = image::repository(reference);
    Ok(label(repository.rsplit('/').next().unwrap_or_default()))
}

/// Suggests what to run if a path is given in place of the image.
pub(super) fn reject_directory(image: &str) -> Result<(), Failure> {
    if !image.starts_with(['.', '/']) {
        return Ok(());
    }
    Err(
        Failure::usage(format!("{image} is a path, not an image")).next(format!(
            "To build and run it, use \"swarmr run --build {}\".",
            quote(image)
        )),
    )
}

/// Turns a name into a label of a host name.
pub(super) fn label(name: &str) -> String {
    let words = name.split(|it: char| !it.is_ascii_alphanumeric());
    let words: Vec<&str> = words.collect();
    let mut label = words.join("-").to_ascii_lowercase();
    label.truncate(MAX_LABEL_LENGTH);
    label.trim_matches('-').to_owned()
}

/// Refuses to replace a stack's service, or an unrelated one that happens to have the derived name.
pub(super) fn check_replaceable(
    existing: &ServiceSpec,
    reference: &str,
    is_named: bool,
) -> Result<(), Failure> {
    let name = &existing.name;
    if let Some(stack) = existing.labels.get(NAMESPACE) {
        let message = format!("service {name} belongs to the stack {stack}");
        return Err(Failure::new(Exit::Conflict, message)
            .next("Change it with \"swarmr stack deploy\", or choose another --name."));
    }
    let running = image::repository(&existing.task_template.container_spec.image);
    // A non-admin's build of `reference` is named after its namespace.
    let built = namespace_of(&running).map(|namespace| internal_name(namespace, reference));
    let is_same = |reference: &str| running == image::repository(reference);
    let reason = if is_named {
        return Ok(());
    } else if !existing.labels.contains_key(CREATED_BY_RUN) {
        "was not created by \"swarmr run\"".to_owned()
    } else if is_same(reference) || built.as_deref().is_some_and(is_same) {
        return Ok(());
    } else {
        format!("runs another image, {running}")
    };
    let message = format!("service {name} already exists and {reason}");
    Err(Failure::new(Exit::Conflict, message).next(format!(
        "Choose another --name, or replace it with --name {name}."
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_derived_name_is_a_host_label() {
        let pinned = format!("redis:7@sha256:{}", "a".repeat(64));
        let long = format!("{}_b", "a".repeat(62));
        for (reference, name) in [
            ("nginx", "nginx"),
            ("registry.test:5000/acme/my_shop.api:2", "my-shop-api"),
            (&pinned, "redis"),
            (&long, &long[..62]),
        ] {
            assert_eq!(of_image(reference).unwrap(), name);
        }
        assert_eq!(of_image("a b").unwrap_err().exit, Exit::Usage);
        assert_eq!(label("My_Shop"), "my-shop");
    }

    #[test]
    fn only_a_related_or_named_service_is_replaced() {
        let mut spec = ServiceSpec::default();
        spec.task_template.container_spec.image = "acme/app:1".to_owned();
        let allows = |spec: &ServiceSpec| {
            [
                ("acme/app:2", false),
                ("other/app", false),
                ("other/app", true),
            ]
            .map(|(image, is_named)| check_replaceable(spec, image, is_named).is_ok())
        };
        assert_eq!(allows(&spec), [false, false, true]);
        spec.labels
            .insert(CREATED_BY_RUN.to_owned(), "true".to_owned());
        assert_eq!(allows(&spec), [true, false, true]);
        spec.labels.insert(NAMESPACE.to_owned(), "shop".to_owned());
        assert_eq!(allows(&spec), [false; 3]);
    }
}
