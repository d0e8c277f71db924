//! Converts a service's `build`.

use std::collections::BTreeMap;

use swarmr_spec::config::Payload;
use swarmr_spec::image;
use swarmr_spec::service::{Labels, Platform};

use super::container::with_default_tag;
use super::{Scope, ignored};
use crate::fields::Fields;
use crate::finding::{Finding, Findings};
use crate::forms::is_remote_context;
use crate::node::{Node, Place, Value, path};

/// The `build` of one service.
#[derive(Debug, Clone, PartialEq)]
pub struct StackBuild {
    /// The service's name in the file.
    pub service: String,
    pub place: Place,
    /// The name by which the stack's containers refer to the image, with a tag.
    pub image: String,
    /// Whether the service has `image`, so that it can be deployed without a build.
    pub is_named: bool,
    pub options: BuildOptions,
    /// The top-level secrets that the build reads, by their names in the stack.
    pub secret_names: Vec<String>,
    /// The errors and warnings about a build that [is named](Self::is_named). They matter only if it
    /// runs.
    pub findings: Vec<Finding>,
    /// Set by the caller, once it has built the image.
    pub built: Option<PinnedImage>,
}

/// Everything that determines the content of an image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuildOptions {
    /// A directory, or a [URL](is_remote_context).
    pub context: String,
    pub dockerfile: Dockerfile,
    pub args: BTreeMap<String, String>,
    pub target: Option<String>,
    pub platform: Option<String>,
    pub labels: Labels,
    /// The values of secrets, by their IDs in the Dockerfile.
    pub secrets: BTreeMap<String, Payload>,
    pub no_cache: bool,
    pub pull: bool,
    /// By their names in the Dockerfile.
    pub additional_contexts: BTreeMap<String, AdditionalContext>,
    /// The path of a key or of an agent's socket, by its ID in the Dockerfile. `None` is the user's
    /// agent.
    pub ssh: BTreeMap<String, Option<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdditionalContext {
    Directory(String),
    /// The image that another service of the stack builds.
    Service(String),
    Image(String),
    Url(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Dockerfile {
    /// `Dockerfile` in the context.
    #[default]
    Default,
    /// A path that is absolute, or relative to the context.
    Path(String),
    Inline(String),
}

/// A built image, as a service's spec refers to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PinnedImage {
    pub reference: String,
    pub platform: Platform,
}

/// Consumes the `build` of the service `name`. Must run before its other keys are consumed.
pub(super) fn build(scope: &Scope<'_>, name: &str, service: &mut Fields<'_>) -> Option<StackBuild> {
    let node = service.take("build")?;
    let text_of = |key| {
        let text = service.peek(key).and_then(Node::as_text);
        text.filter(|it| !it.is_empty()).map(str::to_owned)
    };
    let image = text_of("image");
    let deferred = Findings::default();
    let findings = if image.is_some() {
        &deferred
    } else {
        scope.findings
    };
    let place = node.place.clone();
    let mut fields = Fields::new(node, path(service.at(), "build"), findings);
    let context = fields.text("context").unwrap_or_default();
    let mut secret_names = Vec::new();
    let args = fields.pairs_or_names("args").into_iter();
    let options = BuildOptions {
        dockerfile: dockerfile(&mut fields, &context),
        // A name without a value leaves the Dockerfile's default.
        args: args
            .filter_map(|(name, value)| Some((name, value?)))
            .collect(),
        target: fields.unless_empty("target").text("target"),
        platform: platform(&mut fields, text_of("platform")),
        labels: fields.pairs("labels"),
        secrets: secrets(scope, &mut fields, &mut secret_names),
        no_cache: fields.boolean("no_cache").unwrap_or(false),
        pull: fields.boolean("pull").unwrap_or(false),
        additional_contexts: additional_contexts(&mut fields),
        ssh: ssh(&mut fields),
        context,
    };
    if image.as_ref().is_some_and(|it| it.contains('@')) {
        fields.error("a built image cannot be named by a digest: remove it from \"image\"");
    }
    warn_of_mounted_context(service, &fields, &options.context);
    fields.warn_ignored(ignored::BUILD);
    fields.end();
    Some(StackBuild {
        service: name.to_owned(),
        place,
        is_named: image.is_some(),
        image: with_default_tag(
            image.unwrap_or_else(|| image_name(&format!("{}-{name}", scope.stack))),
        ),
        options,
        secret_names,
        findings: deferred.into_sorted(),
        built: None,
    })
}

/// Derives the name of an image from that of a service or directory, which may have characters that
/// images do not allow.
pub fn image_name(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    if !name.contains([':', '@', '/']) && image::check_reference(&name).is_ok() {
        return name;
    }
    let words = name.split(|it: char| !it.is_ascii_alphanumeric());
    let words: Vec<&str> = words.filter(|it| !it.is_empty()).collect();
    words.join("-")
}

fn dockerfile(fields: &mut Fields<'_>, context: &str) -> Dockerfile {
    let path = fields.unless_empty("dockerfile").text("dockerfile");
    let inline = fields
        .unless_empty("dockerfile_inline")
        .text("dockerfile_inline");
    let Some(text) = inline else {
        return path.map_or(Dockerfile::Default, Dockerfile::Path);
    };
    if path.is_some() {
        fields.error("dockerfile conflicts with dockerfile_inline: remove one of them");
    } else if is_remote_context(context) {
        fields
            .error("dockerfile_inline needs a local context: add the Dockerfile to the repository");
    }
    Dockerfile::Inline(text)
}

fn additional_contexts(fields: &mut Fields<'_>) -> BTreeMap<String, AdditionalContext> {
    let mut contexts = BTreeMap::new();
    for (name, source) in fields.pairs("additional_contexts") {
        if let Err(error) = image::check_reference(&name) {
            fields.error(format!(
                "additional_contexts: {name:?} must be a valid name for an image: {error}"
            ));
        }
        let context = if let Some(service) = source.strip_prefix("service:") {
            AdditionalContext::Service(service.to_owned())
        } else if let Some(image) = source.strip_prefix("docker-image://") {
            AdditionalContext::Image(image.to_owned())
        } else if matches!(
            source.split_once("://"),
            Some(("https" | "http" | "git", _))
        ) {
            AdditionalContext::Url(source)
        } else if source.is_empty() || is_remote_context(&source) {
            fields.error(format!(
                "additional_contexts: {name} must be a directory, service:NAME, \
                 docker-image://IMAGE, or a URL with https, http or git"
            ));
            continue;
        } else {
            AdditionalContext::Directory(source)
        };
        contexts.insert(name, context);
    }
    contexts
}

fn ssh(fields: &mut Fields<'_>) -> BTreeMap<String, Option<String>> {
    let entries = fields.pairs_or_names("ssh").into_iter();
    entries
        .map(|(id, path)| (id, path.filter(|it| !it.is_empty())))
        .collect()
}

/// Returns the service's platform, or else the only entry of `platforms`.
fn platform(fields: &mut Fields<'_>, of_service: Option<String>) -> Option<String> {
    let mut platforms = fields.strings("platforms");
    if of_service.is_some() && !platforms.is_empty() {
        platforms.retain(|it| Some(it) != of_service.as_ref());
        if !platforms.is_empty() {
            fields.warn("platforms: ignored: the image is built only for the service's platform");
        }
    } else if platforms.len() > 1 {
        fields.warn(
            "platforms: ignored: the image is built for one platform, which the service's \"platform\" selects",
        );
        return None;
    }
    of_service.or(platforms.pop())
}

fn secrets(
    scope: &Scope<'_>,
    build: &mut Fields<'_>,
    names: &mut Vec<String>,
) -> BTreeMap<String, Payload> {
    let mut secrets = BTreeMap::new();
    for mut fields in build.maps("secrets") {
        let source = fields.text("source").unwrap_or_default();
        let id = fields.text("target").unwrap_or_else(|| source.clone());
        fields.warn_ignored(ignored::BUILD_SECRET);
        let secret = scope.secrets.get(&source);
        match secret.map(|it| &it.data) {
            Some(Some(data)) => {
                secrets.insert(id, data.clone());
                names.extend(secret.map(|it| it.name.clone()));
            }
            Some(None) => fields.error(format!(
                "a build cannot read the cluster's secrets: give {source:?} a file or an environment variable"
            )),
            None => fields.error(format!(
                "{source:?} is not defined in the top-level \"secrets\": define it there"
            )),
        }
        fields.end();
    }
    secrets
}

/// Files for development often mount the source over the image's copy of it.
fn warn_of_mounted_context(service: &Fields<'_>, build: &Fields<'_>, context: &str) {
    let Some(Value::List(mounts)) = service.peek("volumes").map(|it| &it.value) else {
        return;
    };
    let mut sources = mounts.iter().filter_map(|it| it.get("source")?.as_text());
    if sources.any(|source| source == context) {
        build.warn(format!(
            "the service also mounts {context}, which must exist on the nodes and hides the built \
             files: move that entry of \"volumes\" to compose.override.yaml"
        ));
    }
}
