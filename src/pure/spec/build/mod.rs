//! The names of built images, and the node label that reserves nodes for builds.

use crate::service::Labels;
use crate::{Digest, image};

/// The node label of builders. Its value is `true`, or namespaces separated by commas.
pub const BUILDER_LABEL: &str = "io.swarmr.builder";
/// The registry in the names of images that non-admins build. No such registry exists.
pub const INTERNAL_REGISTRY: &str = "swarmr.internal";
/// The start of the tag that a built image keeps when a later build takes its name.
const PERMANENT_TAG_PREFIX: &str = "swarmr-build-";
/// Number of hex digits of the image's ID in that tag.
const PERMANENT_TAG_DIGITS: usize = 12;

/// Returns whether a reference names an image that exists only on the cluster's nodes.
pub fn is_internal(reference: &str) -> bool {
    image::registry(reference) == INTERNAL_REGISTRY
}

/// Returns the namespace that built an internal image.
pub fn namespace_of(reference: &str) -> Option<&str> {
    let path = reference
        .strip_prefix(INTERNAL_REGISTRY)?
        .strip_prefix('/')?;
    path.split_once('/').map(|(namespace, _)| namespace)
}

/// Returns the name that a non-admin's build of `name` gets in `namespace`, with a tag.
pub fn internal_name(namespace: &str, name: &str) -> String {
    let name = image::familiar(name);
    if namespace_of(&name) == Some(namespace) {
        return name;
    }
    // A registry's host becomes a path component, which has no port and no capitals.
    let path = match name.split_once('/') {
        Some((host, path)) => format!("{}/{path}", host.replace(':', "-").to_lowercase()),
        None => name,
    };
    format!("{INTERNAL_REGISTRY}/{namespace}/{path}")
}

/// Returns the second name of a built image, in the repository of `name`. Without it, the engine
/// would treat the image as garbage once a later build has taken `name`.
pub fn permanent_name(name: &str, id: Digest) -> String {
    let hex = id.hex();
    let short = &hex[..PERMANENT_TAG_DIGITS];
    format!("{}:{PERMANENT_TAG_PREFIX}{short}", image::repository(name))
}

/// Returns whether `name` has the kind of tag that [`permanent_name`] gives.
pub fn is_permanent_name(name: &str) -> bool {
    let name = image::familiar(name);
    let tag = name.rsplit(':').next().unwrap_or_default();
    tag.starts_with(PERMANENT_TAG_PREFIX)
}

/// The namespaces for which a node is reserved as a builder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BuilderScope<'a>(&'a str);

impl<'a> BuilderScope<'a> {
    /// Returns the scope of a node with these labels, or `None` if it is not a builder.
    pub fn of(labels: &'a Labels) -> Option<Self> {
        let value = labels.get(BUILDER_LABEL)?;
        match value.as_str() {
            "false" => None,
            "" => Some(Self("true")),
            value => Some(Self(value)),
        }
    }

    pub fn includes(self, namespace: &str) -> bool {
        self.0 == "true" || self.0.split(',').any(|listed| listed.trim() == namespace)
    }
}

/// Returns a node's labels without `namespace` in [`BUILDER_LABEL`], or `None` if that does not list it.
pub fn without_builder_for(labels: &Labels, namespace: &str) -> Option<Labels> {
    let scope =
        BuilderScope::of(labels).filter(|scope| scope.0 != "true" && scope.includes(namespace))?;
    let listed = scope.0.split(',').map(str::trim);
    let others = Vec::from_iter(listed.filter(|name| !name.is_empty() && *name != namespace));
    let mut labels = labels.clone();
    match others[..] {
        [] => labels.remove(BUILDER_LABEL),
        // Without a comma, these would not be read as names.
        [name @ ("true" | "false")] => labels.insert(BUILDER_LABEL.to_owned(), format!("{name},")),
        _ => labels.insert(BUILDER_LABEL.to_owned(), others.join(",")),
    };
    Some(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_builder_that_loses_a_namespace_gains_no_other() {
        let labels = |value: &str| Labels::from([(BUILDER_LABEL.to_owned(), value.to_owned())]);
        for (before, after) in [
            ("true", None),
            ("shops", None),
            ("shop,", Some(Labels::new())),
            ("a, shop,b", Some(labels("a,b"))),
            ("shop,true", Some(labels("true,"))),
        ] {
            assert_eq!(without_builder_for(&labels(before), "shop"), after);
        }
    }

    #[test]
    fn internal_names_stay_in_their_namespace() {
        for (name, expected) in [
            ("web", "swarmr.internal/shop/web:latest"),
            ("docker.io/library/web:2", "swarmr.internal/shop/web:2"),
            ("acme/web:V2", "swarmr.internal/shop/acme/web:V2"),
            ("Hub:5000/web", "swarmr.internal/shop/hub-5000/web:latest"),
            ("swarmr.internal/shop/web:2", "swarmr.internal/shop/web:2"),
            (
                "swarmr.internal/blog/web:2",
                "swarmr.internal/shop/swarmr.internal/blog/web:2",
            ),
        ] {
            let internal = internal_name("shop", name);
            assert_eq!(internal, expected);
            assert_eq!(image::check_reference(&internal), Ok(()));
            assert_eq!(namespace_of(&internal), Some("shop"));
            assert!(is_internal(&internal));
        }
        assert!(!is_internal("swarmr.internal.example/shop/web"));
    }

    #[test]
    fn the_permanent_name_has_the_start_of_the_id() {
        let id = format!("sha256:{}", "0123456789abcdef".repeat(4));
        let name = permanent_name("hub:5000/web:2", id.parse().unwrap());
        assert_eq!(name, "hub:5000/web:swarmr-build-0123456789ab");
        assert!(is_permanent_name(&name));
        assert!(!is_permanent_name("swarmr-build-web"));
    }

    #[test]
    fn the_label_lists_namespaces_or_allows_all() {
        for (value, expected) in [
            ("true", Some(true)),
            ("blog, shop", Some(true)),
            ("shop2", Some(false)),
            ("false", None),
        ] {
            let labels = Labels::from([(BUILDER_LABEL.to_owned(), value.to_owned())]);
            let scope = BuilderScope::of(&labels);
            assert_eq!(scope.map(|it| it.includes("shop")), expected, "{value}");
        }
    }
}
