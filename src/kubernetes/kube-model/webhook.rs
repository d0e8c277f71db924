//! Admission and conversion webhooks: where they are, and which requests they apply to.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use swarmr_spec::selector::LabelSelector;

use crate::k8s::{self, checked};
use crate::{Kind, Resource, selector};

/// The versions of AdmissionReview and ConversionReview that the server can send.
pub(crate) const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    Url(String),
    Service {
        namespace: String,
        name: String,
        port: u16,
        path: String,
    },
}

/// The server of a webhook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub location: Location,
    /// The certificates to trust, as PEM. If there are none, the host's are trusted.
    pub ca_bundle: Vec<u8>,
    pub review_version: String,
}

impl Endpoint {
    pub(crate) fn new<'a>(
        config: k8s::WebhookClientConfig<'_>,
        mut review_versions: impl Iterator<Item = &'a str>,
    ) -> Self {
        let service = config.service();
        let location = match config.url() {
            Some(url) => Location::Url(url.to_owned()),
            None => Location::Service {
                namespace: service.namespace().to_owned(),
                name: service.name().to_owned(),
                port: checked(service.port()).unwrap_or(443),
                path: service.path().unwrap_or_default().to_owned(),
            },
        };
        let review_version = review_versions.find(|it| REVIEW_VERSIONS.contains(it));
        Self {
            location,
            ca_bundle: STANDARD.decode(config.ca_bundle()).unwrap_or_default(),
            review_version: review_version.unwrap_or(REVIEW_VERSIONS[0]).to_owned(),
        }
    }

    pub fn url(&self) -> String {
        match &self.location {
            Location::Url(url) => url.clone(),
            Location::Service {
                namespace,
                name,
                port,
                path,
            } => format!("https://{name}.{namespace}.svc:{port}{path}"),
        }
    }
}

/// The operations and resources to which a webhook applies.
#[derive(Debug, Clone)]
pub struct Rule {
    operations: Vec<String>,
    groups: Vec<String>,
    versions: Vec<String>,
    resources: Vec<String>,
    scope: String,
}

impl Rule {
    pub fn new(rule: k8s::RuleWithOperations<'_>) -> Self {
        Self {
            operations: rule.operations().to_strings(),
            groups: rule.api_groups().to_strings(),
            versions: rule.api_versions().to_strings(),
            resources: rule.resources().to_strings(),
            scope: rule.scope().unwrap_or("*").to_owned(),
        }
    }

    pub fn matches(&self, operation: Operation, resource: &Resource, subresource: &str) -> bool {
        let covers = |pattern: &str, value: &str| pattern == "*" || pattern == value;
        let lists = |patterns: &[String], value: &str| patterns.iter().any(|it| covers(it, value));
        let scope = if resource.namespaced {
            "Namespaced"
        } else {
            "Cluster"
        };
        let is_resource = self.resources.iter().any(|pattern| {
            let (plural, below) = pattern.split_once('/').unwrap_or((pattern, ""));
            covers(plural, &resource.plural) && covers(below, subresource)
        });
        is_resource
            && covers(&self.scope, scope)
            && lists(&self.operations, operation.as_str())
            && lists(&self.groups, &resource.group)
            && lists(&self.versions, &resource.version)
    }
}

/// A mutating or a validating webhook.
#[derive(Debug, Clone)]
pub struct Webhook {
    pub name: String,
    pub endpoint: Endpoint,
    pub rules: Vec<Rule>,
    /// Whether it also applies to the other API versions of the resources that its rules name.
    pub matches_equivalent: bool,
    pub namespace_selector: LabelSelector,
    pub object_selector: LabelSelector,
    pub ignores_failure: bool,
    pub is_reinvoked: bool,
    pub timeout_seconds: u64,
}

impl Webhook {
    /// Returns the webhooks of a valid configuration of either kind.
    pub fn all_of(configuration: &Value) -> Vec<Self> {
        let webhooks = k8s::MutatingWebhookConfiguration::new(configuration).webhooks();
        webhooks.map(Self::new).collect()
    }

    fn new(webhook: k8s::MutatingWebhook<'_>) -> Self {
        let config = k8s::WebhookClientConfig::new(webhook.client_config().json());
        Self {
            name: webhook.name().to_owned(),
            endpoint: Endpoint::new(config, webhook.admission_review_versions()),
            rules: webhook.rules().map(Rule::new).collect(),
            matches_equivalent: webhook.match_policy() != Some("Exact"),
            namespace_selector: selector::from_json(webhook.namespace_selector())
                .unwrap_or_default(),
            object_selector: selector::from_json(webhook.object_selector()).unwrap_or_default(),
            ignores_failure: webhook.failure_policy() == Some("Ignore"),
            is_reinvoked: webhook.reinvocation_policy() == Some("IfNeeded"),
            timeout_seconds: checked(webhook.timeout_seconds()).unwrap_or(10),
        }
    }
}

/// Returns whether objects of this kind register admission webhooks. No webhook is called for them,
/// so a broken one can always be removed.
pub const fn is_configuration(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule(resource: &str, scope: &str) -> Rule {
        let rule = json!({
            "operations": ["CREATE"],
            "apiGroups": ["*"],
            "apiVersions": ["v1"],
            "resources": [resource],
            "scope": scope,
        });
        Rule::new(k8s::RuleWithOperations::new(&rule))
    }

    #[test]
    fn a_wildcard_resource_excludes_subresources() {
        let pods = Kind::Pod.resource();
        for (pattern, matches_pod, matches_status) in [
            ("*", true, false),
            ("*/*", true, true),
            ("pods", true, false),
            ("pods/*", true, true),
            ("*/status", false, true),
            ("services", false, false),
        ] {
            let matches = |below| rule(pattern, "*").matches(Operation::Create, pods, below);
            assert_eq!(matches(""), matches_pod, "{pattern}");
            assert_eq!(matches("status"), matches_status, "{pattern}");
        }
    }

    #[test]
    fn a_namespace_has_the_cluster_scope() {
        let namespaces = Kind::Namespace.resource();
        assert!(rule("*", "Cluster").matches(Operation::Create, namespaces, ""));
        assert!(!rule("*", "Namespaced").matches(Operation::Create, namespaces, ""));
    }
}
