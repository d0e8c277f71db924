//! Tests of the three body formats.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::{differences, resource_of};
use crate::decode::{MAX_DEPTH, body};
use crate::{Registry, complete, prepare, prune, validate};

const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const YAML: &str = "application/yaml";

fn captures() -> Vec<(Vec<u8>, Value)> {
    let lines = include_str!("protobuf.txt").lines();
    let lines = Vec::from_iter(lines.filter(|it| !it.starts_with('#')));
    let byte = |hex: &str, at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let bytes = |hex: &str| (0..hex.len()).step_by(2).map(|at| byte(hex, at)).collect();
    let pairs = lines.chunks(2);
    pairs
        .map(|it| (bytes(it[0]), serde_json::from_str(it[1]).unwrap()))
        .collect()
}

#[test]
fn protobuf_bodies_equal_their_json_form() {
    assert!(captures().len() > 10);
    for (bytes, mut expected) in captures() {
        let mut decoded = body(PROTOBUF, &bytes).unwrap().value;
        let resource = resource_of(&Registry::default(), &expected);
        assert_eq!(prune(&resource, &mut decoded), Ok(Vec::new()));
        complete(&resource, &mut decoded, None);
        complete(&resource, &mut expected, None);
        // kubectl leaves the namespace to the URL in some commands.
        decoded["metadata"]["namespace"] = expected["metadata"]["namespace"].clone();
        assert_eq!(
            differences(&resource.kind_name, &decoded, &expected),
            [""; 0]
        );
    }
}

#[test]
fn protobuf_keeps_only_the_zero_values_that_were_set() {
    let spec = &body(PROTOBUF, &captures()[0].0).unwrap().value["spec"];
    assert_eq!(spec["replicas"], 0);
    assert_eq!(spec.get("minReadySeconds"), None);
    assert_eq!(spec["template"]["spec"].get("hostNetwork"), None);
}

#[test]
fn malformed_protobuf_is_refused() {
    let message = |bytes: &[u8]| body(PROTOBUF, bytes).unwrap_err().message;
    assert!(message(b"{}").contains("does not start with"));
    assert!(message(b"k8s\0\x0a\x7f").contains("ends in the middle"));
    assert!(message(b"k8s\0\x0a\x07\x0a\x02v1\x12\x01X").contains("no kind \"X\""));
    let number_as_name = b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x04\x0a\x02\x08\x01";
    assert!(message(number_as_name).ends_with("metadata.name: expected a string or a message"));
}

#[test]
fn nesting_is_limited_in_every_format() {
    let nested = |depth| format!("{}1{}", "[".repeat(depth), "]".repeat(depth));
    for (format, prefix) in [("application/json", ""), (YAML, "--- ")] {
        let decode = |depth| body(format, format!("{prefix}{}", nested(depth)).as_bytes());
        assert!(decode(MAX_DEPTH).is_ok());
        assert!(
            decode(MAX_DEPTH + 1)
                .unwrap_err()
                .message
                .contains("100 levels")
        );
        assert!(decode(100_000).is_err());
    }
    let aliased = format!("a: &a {}\nb: {}", nested(60), nested(60).replace('1', "*a"));
    assert!(
        body(YAML, aliased.as_bytes())
            .unwrap_err()
            .message
            .contains("100 levels")
    );

    let field = |tag: &[u8], inner: &[u8]| {
        let length = [inner.len() as u8 | 0x80, (inner.len() >> 7) as u8];
        [tag, &length, inner].concat()
    };
    // The schema's field 28 is `not`.
    let schema = (0..200).fold(Vec::new(), |inner, _| field(&[0xe2, 0x01], &inner));
    let object = [0x0a, 0x22, 0x3a, 0x12]
        .iter()
        .fold(schema, |inner, tag| field(&[*tag], &inner));
    let kind = [
        field(&[0x0a], b"apiextensions.k8s.io/v1"),
        field(&[0x12], b"CustomResourceDefinition"),
    ];
    let bytes = [
        b"k8s\0".to_vec(),
        field(&[0x0a], &kind.concat()),
        field(&[0x12], &object),
    ];
    assert!(
        body(PROTOBUF, &bytes.concat())
            .unwrap_err()
            .message
            .contains("100 levels")
    );
}

#[test]
fn the_decoded_size_is_limited_in_every_format() {
    let list = format!("[{}{{}}]", r#"{"a":0},"#.repeat(60_000));
    // A Role with 60,000 rules of one verb; 300,000 is e0 a7 12 as a varint.
    let header = b"k8s\0\x0a\x24\x0a\x1crbac.authorization.k8s.io/v1\x12\x04Role\x12\xe0\xa7\x12";
    let role = [header.to_vec(), b"\x12\x03\x0a\x01a".repeat(60_000)].concat();
    let yaml = "- a: 0\n".repeat(60_000);
    for (format, bytes) in [
        ("", list.as_bytes()),
        (YAML, yaml.as_bytes()),
        (PROTOBUF, &role),
    ] {
        let message = body(format, bytes).unwrap_err().message;
        assert!(message.contains("more than 20 MiB"), "{message}");
    }
}

#[test]
fn duplicate_keys_are_reported_and_the_last_one_wins() {
    for (format, text) in [
        (
            "application/json; charset=utf-8",
            r#"{"a":[{"b":1,"b":2}]}"#,
        ),
        ("application/apply-patch+yaml", "a:\n- b: 1\n  b: 2\n"),
    ] {
        let decoded = body(format, text.as_bytes()).unwrap();
        assert_eq!(decoded.value, json!({"a": [{"b": 2}]}));
        assert_eq!(decoded.duplicates, ["a[0].b"]);
    }
}

#[test]
fn yaml_has_the_types_of_version_1_1() {
    let text = "a: [0644, 0x1f, 1_000, -2, 1.0, 1.5e3, .5, yes, Off, ~, '1', !!str 2, 1e, 1.2.3, \
                500m, 2025-01-01, --1]\n80: &m {b: 1, c: 2}\nd: {<<: *m, c: 3}\n---\nignored";
    let list = json!([
        420,
        31,
        1000,
        -2,
        1,
        1500,
        0.5,
        true,
        false,
        null,
        "1",
        "2",
        "1e",
        "1.2.3",
        "500m",
        "2025-01-01",
        "--1"
    ]);
    assert_eq!(
        body(YAML, text.as_bytes()).unwrap().value,
        json!({"a": list, "80": {"b": 1, "c": 2}, "d": {"b": 1, "c": 3}})
    );
}

#[test]
fn bad_bodies_are_refused() {
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let aliases = format!("*a{}, ", level - 1).repeat(8);
        bomb += &format!("a{level}: &a{level} [{aliases}]\n");
    }
    assert!(
        body(YAML, bomb.as_bytes())
            .unwrap_err()
            .message
            .contains("aliases expand")
    );
    assert!(
        body(YAML, b"a: 1\n b: [")
            .unwrap_err()
            .message
            .contains("line 2")
    );
    for (format, text, code) in [
        (YAML, "", 400),
        (YAML, "&a [*a]", 400),
        ("", "{} x", 400),
        ("text/plain", "{}", 415),
    ] {
        assert_eq!(
            body(format, text.as_bytes()).unwrap_err().code,
            code,
            "{text}"
        );
    }
}

proptest! {
    #[test]
    fn a_damaged_body_is_refused_or_has_a_stable_form(
        which: prop::sample::Index,
        position: prop::sample::Index,
        byte: u8,
    ) {
        let (mut bytes, original) = which.get(&captures()).clone();
        *position.get_mut(&mut bytes) = byte;
        let resource = resource_of(&Registry::default(), &original);
        if let Ok(mut object) = body(PROTOBUF, &bytes).map(|it| it.value)
            && prune(&resource, &mut object).is_ok()
        {
            complete(&resource, &mut object, None);
            let once = object.clone();
            complete(&resource, &mut object, None);
            prop_assert_eq!(&object, &once);
            prepare(&resource, &mut object, None);
            validate(&resource, &object, None);
        }
    }
}
