//! Tests of the conversion between the form and specs.

use maud::Html;
use serde_json::json;

use super::*;

fn spec(container: serde_json::Value) -> ServiceSpec {
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": container}});
    serde_json::from_value(spec).unwrap()
}

fn with_field(mut spec: ServiceSpec, field: Field, text: &str) -> Result<ServiceSpec, String> {
    let result = field.write(&mut spec, text, &State::default());
    result.map(|()| spec).map_err(|error| error.to_string())
}

#[test]
fn unusual_variables_survive_an_edit_of_others() {
    let env = ["KEY=a\r\nb", "INHERITED", "PAD= x ", "\"Q=1", "D=1", "D=2"];
    let before = spec(json!({"Env": env}));
    let text = Field::Environment.read(&before, &State::default());
    assert_eq!(text.lines().next(), Some(r#""KEY=a\r\nb""#));
    let text = format!("{text}\n\n  NEW=a=b\n\"PEM=1\\n2\"\n");
    let after = with_field(before, Field::Environment, &text).unwrap();
    assert_eq!(
        after.task_template.container_spec.env,
        [&env[..], &["NEW=a=b", "PEM=1\n2"]].concat()
    );
}

#[test]
fn invalid_text_is_refused() {
    for (field, text, error) in [
        (Field::Image, " ", "invalid image \"\": expected a value"),
        (Field::Replicas, "-1", "a whole number"),
        (Field::Command, "echo 'a", "a closing quote"),
        (Field::Environment, "NAME", "NAME=VALUE"),
        (Field::Environment, "export A=1", "without spaces"),
        (Field::Environment, "A=1\nA=2", "each name only once"),
        (Field::Environment, "\"A=1", "a JSON string"),
        (Field::Routes, "shop.test", "invalid route"),
        (Field::Ports, "1-65535\n1-65535/udp", "at most 65535 ports"),
        (Field::Volumes, "data", "NAME:/PATH"),
        (Field::Volumes, "data:/data:z", "NAME:/PATH"),
        (Field::Secrets, "nothing", "an existing secret"),
        (Field::Configs, "source=a,mode=rw", "octal digits"),
        (
            Field::Networks,
            "name=nowhere,alias=a",
            "an existing network",
        ),
        (Field::CpuLimit, "-1", "invalid number of CPUs"),
        (Field::MemoryReservation, "lots", "invalid size"),
    ] {
        let refused = with_field(ServiceSpec::default(), field, text).unwrap_err();
        assert!(refused.contains(error), "{text}: {refused}");
    }
}

#[test]
fn sizes_are_shown_exactly() {
    for (text, shown) in [("512m", "512MiB"), ("1000000001", "1000000001"), ("", "")] {
        let spec = with_field(ServiceSpec::default(), Field::MemoryLimit, text).unwrap();
        assert_eq!(Field::MemoryLimit.read(&spec, &State::default()), shown);
    }
}

#[test]
fn only_a_new_tag_drops_the_digest() {
    let pinned = format!("web:1@sha256:{}", "ab".repeat(32));
    let before = spec(json!({"Image": pinned}));
    assert_eq!(Field::Image.read(&before, &State::default()), "web:1");
    for (text, image) in [("web:1 ", pinned.as_str()), ("web:2", "web:2")] {
        let after = with_field(before.clone(), Field::Image, text).unwrap();
        assert_eq!(after.task_template.container_spec.image, image);
    }
}

#[test]
fn input_stays_text_in_fields_errors_and_differences() {
    let hostile = "A=</textarea>\"><script>";
    let state = State::default();
    let draft = Draft {
        edited: Field::ALL.map(|it| (it, hostile.to_owned())).into(),
        ..Draft::read(&state, None, &Query::default())
    };
    let outcome = Outcome {
        errors: draft.spec().unwrap_err(),
        differences: Some(difference::between(&draft, &ServiceSpec::default())),
        ..Outcome::default()
    };
    let page = page::form(&draft, &outcome, &Html::default()).into_string();
    assert!(!page.contains("<script>"), "{page}");
    let escaped = "A=&lt;/textarea&gt;&quot;&gt;&lt;script&gt;";
    assert!(page.contains(&format!("<ins>+ {escaped}</ins>")), "{page}");
    assert!(page.contains(&format!("\n{escaped}</textarea>")), "{page}");
}

#[test]
fn empty_fields_add_no_extension_and_clearing_keeps_an_empty_one() {
    for (field, text) in [
        (Field::ReadinessProbe, "tcp=80"),
        (Field::MaxUnavailable, "25%"),
        (Field::Priority, "-5"),
    ] {
        let plain = with_field(ServiceSpec::default(), field, "").unwrap();
        assert_eq!(plain.swarmr, None);
        let set = with_field(plain, field, text).unwrap();
        assert_eq!(field.read(&set, &State::default()), text);
        let cleared = with_field(set, field, " ").unwrap();
        assert_eq!(cleared.swarmr, Some(Default::default()));
        assert!(with_field(cleared, field, "soon").is_err(), "{field:?}");
    }
}
