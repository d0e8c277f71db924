//! Placeholders for the variables of a release whose values are unknown. With them, files load that
//! use such a variable only for what stays as it is deployed: secrets, builds and disabled services.

use crate::finding::Findings;
use crate::load::Project;
use crate::node::{Node, Value, is_foreign_extension, path};
use crate::variables::name_of;

const PREFIX: &str = "swarmr-unknown-";
const SUFFIX: &str = "-value";

/// Returns the placeholder of a variable. If the value is needed, an error of [`crate::convert_again`]
/// contains the placeholder.
pub fn unknown_value(name: &str) -> String {
    format!("{PREFIX}{name}{SUFFIX}")
}

pub(crate) fn is_unknown(text: &str) -> bool {
    text.strip_prefix(PREFIX)
        .is_some_and(|rest| text == unknown_value(name_of(rest)))
}

/// Reports each placeholder that would be deployed.
pub(crate) fn refuse_placeholders(project: &Project, findings: &Findings) {
    let sections = project.tree.as_map().into_iter().flatten();
    for section in sections.filter(|section| !is_foreign_extension(&section.key)) {
        for object in section.node.as_map().into_iter().flatten() {
            for entry in object.node.as_map().into_iter().flatten() {
                if entry.key == "environment"
                    && let Some(content) = project.contents.get(&path(&section.key, &object.key))
                {
                    check_text(content, &entry.node, findings);
                }
                if section.key != "services" || entry.key != "build" {
                    check(&entry.node, findings);
                }
            }
        }
    }
}

fn check(node: &Node, findings: &Findings) {
    match &node.value {
        Value::Null => {}
        Value::Text { text, .. } => check_text(text, node, findings),
        Value::List(items) => items.iter().for_each(|item| check(item, findings)),
        Value::Map(entries) => {
            for entry in entries {
                check_text(&entry.key, &entry.node, findings);
                check(&entry.node, findings);
            }
        }
    }
}

fn check_text(text: &str, node: &Node, findings: &Findings) {
    for rest in text.split(PREFIX).skip(1) {
        let message = format!("cannot deploy {}", unknown_value(name_of(rest)));
        findings.error(&node.place, "", message);
    }
}
