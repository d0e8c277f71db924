//! Tests that the table is complete and that the manual matches it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use swarmr_kube_model::Registry;
use test_support::golden_file;

use super::rule::When;
use super::*;

/// Returns every struct of a writable kind whose fields need entries, by its full name.
fn reachable() -> BTreeMap<String, Schema<'static>> {
    let registry = Registry::new(std::iter::empty());
    let writable = registry
        .resources()
        .filter(|it| it.verbs.contains(&"update"));
    let mut open = Vec::from_iter(writable.map(|it| it.kind.resource().schema()));
    let mut found = BTreeMap::new();
    while let Some(schema) = open.pop() {
        let name = short_name(schema);
        match schema.shape() {
            Shape::AtomicList | Shape::KeyedList(_) => open.extend(schema.items()),
            Shape::Map { .. } => {
                let values = schema.field("any").unwrap();
                assert!(
                    values.field_names().is_empty(),
                    "the check skips maps of structs"
                );
            }
            Shape::Struct { .. } if !OPAQUE.contains(&name) && !schema.field_names().is_empty() => {
                let is_new = found
                    .insert(schema.type_name().to_owned(), schema)
                    .is_none();
                let known = table::find(name).filter(|_| is_new);
                let fields = schema.field_names().into_iter();
                let fields = fields.filter(|it| known.is_some_and(|known| known.descends_into(it)));
                open.extend(fields.filter_map(|it| schema.field(it)));
            }
            _ => {}
        }
    }
    found
}

#[test]
fn every_field_of_every_writable_kind_is_in_the_table() {
    let schemas = reachable();
    assert!(
        schemas.len() > 150,
        "only {} structs were found",
        schemas.len()
    );
    let mut missing = Vec::new();
    for schema in schemas.into_values() {
        let name = short_name(schema);
        let is_listed = |field: &&str| table::find(name).is_some_and(|it| it.lists(field));
        let unlisted = schema.field_names().into_iter().filter(|it| !is_listed(it));
        missing.extend(unlisted.map(|field| format!("{name}.{field}")));
    }
    assert_eq!(missing, [""; 0]);
}

#[test]
fn the_table_names_only_what_exists_and_nothing_twice() {
    let schemas = reachable();
    let mut names = BTreeSet::new();
    let mut wrong = Vec::new();
    for known in table::all() {
        let name = known.name;
        assert!(names.insert(name), "{name} is listed twice");
        let Some(schema) = schemas.values().find(|it| short_name(**it) == name) else {
            wrong.push(format!("{name} is not reachable"));
            continue;
        };
        let ruled = Vec::from_iter(known.rules.iter().flat_map(|it| it.names()));
        for field in known
            .acted_on
            .split_whitespace()
            .chain(ruled.iter().copied())
        {
            if field.split('.').try_fold(*schema, Schema::field).is_none() {
                wrong.push(format!("{name}.{field} does not exist"));
            }
        }
        let both = ruled.iter().filter(|it| known.acts_on(it));
        wrong.extend(both.map(|field| format!("{name}.{field} is acted on and has a rule")));
    }
    assert_eq!(wrong, [""; 0]);
}

#[test]
fn every_refusal_suggests_a_fix() {
    let rules = table::all().flat_map(|it| it.rules);
    for rule in rules.filter(|it| it.verdict == Verdict::Refused) {
        assert!(rule.why.contains("; "), "{}: {}", rule.fields, rule.why);
    }
}

#[test]
fn no_security_context_field_is_only_stored() {
    let names = [
        "SecurityContext",
        "PodSecurityContext",
        "Capabilities",
        "SeccompProfile",
        "AppArmorProfile",
        "SELinuxOptions",
    ];
    let rules = names.iter().flat_map(|it| table::find(it).unwrap().rules);
    let warned = rules
        .filter(|it| it.verdict == Verdict::Warned)
        .map(|it| it.fields);
    // It only chooses between two ways of applying the same labels.
    assert_eq!(Vec::from_iter(warned), ["seLinuxChangePolicy"]);
}

#[test]
fn a_field_in_no_list_is_refused() {
    let object = json!({"metadata": {"name": "a"}, "spec": {"newField": 1}});
    let errors = check(Kind::Lease, &object, None).unwrap_err();
    assert_eq!(errors[0].path, "spec.newField");
}

#[test]
fn a_value_that_the_server_shows_can_be_sent_back() {
    let site = |value, previous| FieldContext {
        value,
        previous,
        parent: &Value::Null,
        namespace: "",
    };
    let one = json!("a");
    let other = json!("b");
    assert!(When::Changed.matches(&site(&one, &one)).is_empty());
    assert_eq!(When::Changed.matches(&site(&one, &other)), [None]);
}

#[test]
fn the_manual_matches_the_table() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/kubernetes-fields.md"
    );
    golden_file::assert_matches(path, &manual());
}
