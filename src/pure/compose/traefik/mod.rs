//! Translates a stack's Traefik labels to routes, for a warning that the user can paste.
//!
//! `labels` is the tree that the labels form, `rule` parses a router's rule, `middleware` turns
//! middlewares into route options, and `router` puts these together.

mod labels;
mod middleware;
mod router;
mod rule;
#[cfg(test)]
mod tests;

use swarmr_spec::ServiceSpec;

use self::labels::Section;
use self::router::Suggestion;
use crate::Stack;

/// Returns whether a service runs Traefik, judging by its image or its arguments.
pub fn runs_traefik(spec: &ServiceSpec) -> bool {
    spec.container_specs().any(|container| {
        let mut arguments = container.command.iter().chain(&container.args);
        let name = container.image.rsplit('/').next().unwrap_or_default();
        name.split([':', '@']).next() == Some("traefik")
            || arguments.any(|it| it.starts_with("--providers."))
    })
}

/// Returns the lines of a Compose file with the routes that are equivalent to the stack's Traefik
/// labels, or no lines if no service relies on such labels. What has no equivalent is in comments.
pub fn equivalent_routes(stack: &Stack) -> Vec<String> {
    // A router may use a middleware that another service defines.
    let all_labels = Section::of(&stack.services);
    let mut lines = Vec::new();
    for spec in &stack.services {
        let labels = Section::of(std::slice::from_ref(spec));
        if spec.has_routes() || labels.is_empty() || labels.value("enable") == Some("false") {
            continue;
        }
        let name = short_name(stack, &spec.name);
        let suggestions = router::suggestions(stack, spec, &labels, &all_labels);
        lines.push(format!("  {name}:"));
        lines.push("    x-swarmr:".to_owned());
        lines.push("      routes:".to_owned());
        let items = suggestions.iter().flat_map(list_item);
        lines.extend(items.map(|line| format!("        {line}")));
    }
    if !lines.is_empty() {
        lines.insert(0, "services:".to_owned());
    }
    lines
}

/// Returns a service's name in the Compose file.
fn short_name<'a>(stack: &Stack, name: &'a str) -> &'a str {
    let rest = name.strip_prefix(stack.name.as_str());
    rest.and_then(|it| it.strip_prefix('_')).unwrap_or(name)
}

/// An incomplete route is commented out, because what it lacks may be what protected the service.
fn list_item(suggestion: &Suggestion) -> Vec<String> {
    let comments = suggestion.notes.iter().chain(&suggestion.problems);
    let mut lines: Vec<String> = comments
        .map(|text| format!("# {}", text.replace(char::is_control, " ")))
        .collect();
    if let Some(route) = &suggestion.route {
        let text = route.to_string().replace(char::is_control, " ");
        let item = format!("- '{}'", text.replace('\'', "''").replace('$', "$$"));
        if suggestion.problems.is_empty() {
            lines.push(item);
        } else {
            lines.push(format!("# {item}"));
        }
    }
    lines
}
