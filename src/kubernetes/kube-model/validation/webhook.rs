//! Validation of admission and conversion webhooks.

use std::collections::BTreeSet;

use super::cursor::Cursor;
use super::{metadata, names};
use crate::webhook::REVIEW_VERSIONS;

const URL_FORM: &str = "; desired format: https://host[/path]";

pub(super) fn configuration(root: Cursor<'_, '_>) {
    let mut seen = BTreeSet::new();
    let webhooks = root.get("webhooks");
    for webhook in webhooks.items() {
        let name = webhook.get("name");
        if name.require() {
            name.check(names::subdomain);
            if name.text().split('.').count() < 3 {
                name.invalid("should be a domain with at least three segments separated by dots");
            }
        }
        webhook.get("rules").items().for_each(rule);
        let side_effects = webhook.get("sideEffects");
        if side_effects.require_with("must specify one of None, NoneOnDryRun") {
            side_effects.one_of(&["None", "NoneOnDryRun"]);
        }
        let timeout = webhook.get("timeoutSeconds");
        if timeout.integer().is_some_and(|it| !(1..=30).contains(&it)) {
            timeout.invalid("the timeout value must be between 1 and 30 seconds");
        }
        metadata::selector(webhook.get("namespaceSelector"));
        metadata::selector(webhook.get("objectSelector"));
        webhook
            .get("reinvocationPolicy")
            .one_of(&["IfNeeded", "Never"]);
        client_config(webhook.get("clientConfig"));
        review_versions(webhook.get("admissionReviewVersions"));
        name.unique(&mut seen);
    }
}

pub(super) fn conversion(webhook: Cursor<'_, '_>) {
    let config = webhook.get("clientConfig");
    if config.require_with("required when strategy is set to Webhook") {
        client_config(config);
    }
    review_versions(webhook.get("conversionReviewVersions"));
}

fn rule(rule: Cursor<'_, '_>) {
    for (field, plural) in [
        ("operations", "operations"),
        ("apiGroups", "API groups"),
        ("apiVersions", "API versions"),
    ] {
        let list = rule.get(field);
        if list.require() && list.count() > 1 && list.items().any(|it| it.text() == "*") {
            list.invalid(&format!(
                "if '*' is present, must not specify other {plural}"
            ));
        }
    }
    let resources = rule.get("resources");
    resources.require();
    for entry in rule.get("apiVersions").items().chain(resources.items()) {
        entry.require();
    }
    rule.get("scope").one_of(&["*", "Cluster", "Namespaced"]);
}

fn review_versions(list: Cursor<'_, '_>) {
    let known = REVIEW_VERSIONS.join(", ");
    if list.require_with(&format!("must specify one of {known}"))
        && !list.items().any(|it| REVIEW_VERSIONS.contains(&it.text()))
    {
        list.invalid(&format!("must include at least one of {known}"));
    }
}

fn client_config(config: Cursor<'_, '_>) {
    match (config.optional("url"), config.optional("service")) {
        (Some(field), None) => url(field),
        (None, Some(field)) => service(field),
        _ => config.required("exactly one of url or service is required"),
    }
}

fn url(url: Cursor<'_, '_>) {
    let (scheme, rest) = url.text().split_once("://").unwrap_or(("", url.text()));
    let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let authority = rest.split('/').next().unwrap_or_default();
    if scheme != "https" {
        let why = format!("'https' is the only allowed URL scheme{URL_FORM}");
        url.invalid_as(scheme, &why);
    }
    if authority.is_empty() || scheme.is_empty() {
        url.invalid_as("", &format!("host must be specified{URL_FORM}"));
    }
    if let Some((user, _)) = authority.split_once('@') {
        url.invalid_as(user, "user information is not permitted in the URL");
    }
    if !fragment.is_empty() {
        url.invalid_as(fragment, "fragments are not permitted in the URL");
    }
    if !query.is_empty() {
        url.invalid_as(query, "query parameters are not permitted in the URL");
    }
}

fn service(service: Cursor<'_, '_>) {
    service.get("name").require();
    service.get("namespace").require();
    service.get("port").between(1, 65_535);
    let path = service.get("path");
    if matches!(path.text(), "" | "/") {
        return;
    }
    let Some(steps) = path.text().strip_prefix('/') else {
        return path.invalid("must start with a '/'");
    };
    let steps = steps.strip_suffix('/').unwrap_or(steps);
    for (index, step) in steps.split('/').enumerate() {
        if step.is_empty() {
            path.invalid(&format!("segment[{index}] may not be empty"));
            continue;
        }
        for problem in names::subdomain(step) {
            path.invalid(&format!("segment[{index}]: {problem}"));
        }
    }
}
