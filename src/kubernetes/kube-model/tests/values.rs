//! Tests of quantities, times, selectors, patterns and statuses.

use proptest::prelude::*;
use serde_json::json;

use crate::custom::pattern;
use crate::k8s;
use crate::quantity::Quantity;
use crate::selector::{self, Filter};
use crate::{FieldError, Kind, Status, time};

fn quantity(text: &str) -> Quantity {
    text.parse().unwrap()
}

#[test]
fn quantities_have_a_canonical_form() {
    let pairs = "0.01=10m 1024Ki=1Mi 1.5Gi=1536Mi 1000m=1 1000=1k 1500=1500 0.5Ki=512 0Gi=0 \
                 1e3=1e3 12e4=120e3 1E=1E 1.1Ki=1126400m -0.5=-500m 0.0000000001=1n 1e-999=1e-9 \
                 9Ei=9223372036854775807";
    for (text, canonical) in pairs.split(' ').filter_map(|it| it.split_once('=')) {
        assert_eq!(quantity(text).to_string(), canonical, "{text}");
    }
    for text in ["", "Mi", "1GB", "1mi", "1.2.3", "1 Gi", "1e", "1e999"] {
        assert!(text.parse::<Quantity>().is_err(), "{text}");
    }
}

#[test]
fn quantities_round_up_and_compare_by_value() {
    assert_eq!(
        (quantity("1001u").milli(), quantity("1001m").whole()),
        (2, 2)
    );
    assert_eq!(quantity("100E").whole(), i64::MAX);
    assert_eq!(quantity("1Ki"), quantity("1024"));
    assert!(quantity("1G") < quantity("1Gi"));
    assert_eq!(Quantity::from_bytes(3 << 20).to_string(), "3Mi");
}

proptest! {
    #[test]
    fn formatting_keeps_a_quantity(text in "-?[0-9]{1,6}(\\.[0-9]{0,12})?(|[numkMG]|[KMG]i|e-?[0-9])") {
        prop_assert_eq!(quantity(&quantity(&text).to_string()), quantity(&text));
    }
}

#[test]
fn times_are_written_in_utc() {
    let instant = time::parse("2025-01-01T01:00:00.25+01:00").unwrap();
    assert_eq!(time::format(instant), "2025-01-01T00:00:00Z");
    assert_eq!(time::format_micros(instant), "2025-01-01T00:00:00.250000Z");
    assert_eq!(time::parse("2025-01-01"), None);
}

#[test]
fn selectors_are_written_in_key_order() {
    let expressions = json!([
        {"key": "c", "operator": "NotIn", "values": ["y", "x"]},
        {"key": "a", "operator": "DoesNotExist"},
    ]);
    let value = json!({"matchLabels": {"b": "1"}, "matchExpressions": expressions});
    let parsed = selector::from_json(k8s::LabelSelector::new(&value)).unwrap();
    assert_eq!(selector::to_text(&parsed), "!a,b=1,c notin (x,y)");
    let without_values = json!({"matchExpressions": [{"key": "a", "operator": "In"}]});
    assert!(selector::from_json(k8s::LabelSelector::new(&without_values)).is_err());
}

#[test]
fn filters_match_labels_and_fields() {
    let pod =
        json!({"metadata": {"name": "a,b", "labels": {"x": "1"}}, "status": {"phase": "Running"}});
    let parse = |labels, fields| Filter::parse(Kind::Pod.resource(), labels, fields);
    for (labels, fields, is_match) in [
        ("x in (1,2),!y", "", true),
        ("x!=1", "", false),
        (
            "",
            "status.phase!=Failed,spec.nodeName=,spec.hostNetwork==false",
            true,
        ),
        ("x", "metadata.name=a\\,b", true),
        ("x", "status.phase=Failed", false),
    ] {
        assert_eq!(
            parse(labels, fields).unwrap().matches(&pod),
            is_match,
            "{labels} {fields}"
        );
    }
    assert_eq!(parse("", "metadata.name=a").unwrap().name(), Some("a"));
    assert_eq!(parse("", "metadata.name!=a").unwrap().name(), None);
    let unsupported = parse("", "spec.type=a").unwrap_err();
    assert_eq!(unsupported.message, "field label not supported: spec.type");
    for (labels, fields) in [("a in b", ""), ("a=b/c", ""), ("", "metadata.name")] {
        assert_eq!(parse(labels, fields).unwrap_err().code, 400);
    }
    let events = Filter::parse(Kind::Event.resource(), "", "regarding.name=a").unwrap();
    assert_eq!(events.field("involvedObject.name"), Some("a"));
}

#[test]
fn patterns_have_the_meaning_that_they_have_in_go() {
    for (source, accepted, refused) in [
        (r"^[\w-.]+$", "a-b.c", "a,b"),
        (r"^[^[]+$", "a]", "a["),
        (r"^[]a]$", "]", "b"),
        (r"^{a}\<b{2,3}$", "{a}<bb", "{a}<b"),
        (r"^[[:alpha:]&&~]+$", "a&~", "1"),
        (r"^\x{41}\/é$", "A/é", "A"),
    ] {
        let regex = pattern::compile(source).unwrap();
        assert!(
            regex.is_match(accepted) && !regex.is_match(refused),
            "{source}"
        );
    }
    assert!(pattern::compile("a\\").is_err());
}

#[test]
fn statuses_have_the_texts_of_kubernetes() {
    let resource = Kind::Deployment.resource();
    let missing = Status::not_found(resource, "web").to_json();
    assert_eq!(missing["message"], "deployments.apps \"web\" not found");
    assert_eq!(
        missing["details"],
        json!({"name": "web", "group": "apps", "kind": "deployments"})
    );
    let errors = vec![
        FieldError::required("a", ""),
        FieldError::invalid("b", &json!(1), "no"),
    ];
    let invalid = Status::invalid(resource, "web", errors);
    assert_eq!(
        invalid.message,
        "Deployment.apps \"web\" is invalid: [a: Required value, b: Invalid value: 1: no]"
    );
    assert_eq!(invalid.details["causes"][0]["reason"], "FieldValueRequired");
}

#[test]
fn a_request_can_compare_labels_with_numbers() {
    let parse = |labels| Filter::parse(Kind::Pod.resource(), labels, "");
    let object = json!({"metadata": {"labels": {"rank": "10", "tier": "web"}}});
    for (selector, matches) in [
        ("rank>9", true),
        ("rank > 10", false),
        ("tier in (db,web),rank<11", true),
        ("tier=db,rank<11", false),
        ("tier>0", false),
        ("none<1", false),
    ] {
        assert_eq!(
            parse(selector).unwrap().matches(&object),
            matches,
            "{selector}"
        );
    }
    assert_eq!(parse("rank>a").unwrap_err().code, 400);
}
