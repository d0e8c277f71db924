//! Tests of implicit volumes and of the host names of slots.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;
use crate::UpdateOrder;
use crate::template::{TemplateFields, expand};
use crate::validate::validate;

fn spec(image: &str, mounts: Value) -> ServiceSpec {
    let task = json!({"ContainerSpec": {"Image": image, "Mounts": mounts}});
    serde_json::from_value(json!({"Name": "shop_db", "TaskTemplate": task})).unwrap()
}

fn at(path: &str) -> ContainerPath {
    ContainerPath::new("", path).unwrap()
}

fn with_volume(mut spec: ServiceSpec, path: &str) -> ServiceSpec {
    spec.put_volume("", spec.implicit_volume(&at(path)));
    spec
}

fn in_slot(template: &str, slot: &str) -> String {
    let fields = TemplateFields {
        task_slot: slot.to_owned(),
        ..TemplateFields::default()
    };
    expand(template, &fields).unwrap()
}

#[test]
fn names_never_change() {
    let spec = spec("db:1", json!([]));
    assert_eq!(
        spec.implicit_volume(&at("/var/lib/data/")).source,
        "shop_db-data-bdbf70-{{.Task.Slot}}"
    );
    assert_eq!(spec.slot_hostname(), "shop-db-802347-{{.Task.Slot}}");
}

#[test]
fn an_implicit_volume_replaces_an_anonymous_one_and_stops_first() {
    let anonymous =
        json!({"Type": "volume", "Target": "/data/", "VolumeOptions": {"NoCopy": true}});
    let mut written = spec(
        "db:1",
        json!([anonymous, {"Source": "logs", "Target": "/logs"}]),
    );
    written.update_config = serde_json::from_value(json!({"Order": "start-first"})).unwrap();
    assert!(written.needs_volume(&at("/data")) && written.needs_volume(&at("/logs/old")));
    assert!(!written.needs_volume(&at("/logs")));

    let lowered = with_volume(with_volume(written, "/data"), "/cache");
    let mounts = Vec::from_iter(lowered.mounts().map(|it| (&*it.target, it.origin())));
    let expected = [
        ("/logs", None),
        ("/cache", Some(Origin::Image)),
        ("/data", Some(Origin::File)),
    ];
    assert_eq!(mounts, expected);
    let data = lowered.mount_at(&at("/data")).unwrap();
    assert_eq!(data.options["VolumeOptions"]["NoCopy"], true);
    assert_eq!(lowered.update_policy().order, UpdateOrder::StopFirst);
    assert!(validate(&lowered).is_empty());
}

#[test]
fn a_cache_needs_no_volume() {
    let mut spec = spec("db:1", json!([{"Target": "/cache"}]));
    spec.labels
        .insert("io.swarmr.backup:/cache/".to_owned(), "off".to_owned());
    assert!(!spec.needs_volume(&at("/cache")));
}

#[test]
fn only_plain_paths_get_a_volume() {
    assert_eq!(clean_path("//var/./lib/").as_deref(), Some("/var/lib"));
    for path in [
        "",
        "/",
        "data",
        "[/data]",
        "/a/../b",
        "/{{.Node.ID}}",
        "/a\nb",
    ] {
        assert_eq!(clean_path(path), None, "{path}");
    }
}

#[test]
fn host_names_are_distinct_dns_labels() {
    let long = "x".repeat(150);
    let names = [
        "shop_db".to_owned(),
        "shop-db".to_owned(),
        "Shop._DB".to_owned(),
        format!("{long}_a"),
        format!("{long}_b"),
    ];
    let mut seen = Vec::new();
    for name in names {
        let spec = ServiceSpec {
            name,
            ..ServiceSpec::default()
        };
        for slot in ["1", "2", &"z".repeat(25)] {
            let hostname = in_slot(&spec.slot_hostname(), slot);
            let is_allowed = |char: char| matches!(char, 'a'..='z' | '0'..='9' | '-');
            assert!(hostname.len() <= 63 && hostname.chars().all(is_allowed));
            assert!(!seen.contains(&hostname), "{hostname}");
            seen.push(hostname);
        }
    }
}

#[test]
fn slots_keep_their_host_names_and_new_ones_get_the_default() {
    let mut spec = spec("db:1", json!([]));
    let kept = |slot: &str, name: &str| (slot.to_owned(), name.to_owned());
    let by_slot = BTreeMap::from([kept("1", "c0ffee"), kept("3", "decade")]);
    let template = spec.kept_hostnames(&by_slot).unwrap();
    assert_eq!(in_slot(&template, "1"), "c0ffee");
    assert_eq!(in_slot(&template, "3"), "decade");
    assert_eq!(in_slot(&template, "2"), in_slot(&spec.slot_hostname(), "2"));
    assert_eq!(
        spec.kept_hostnames(&[kept("1", "{{.Task.ID}}")].into()),
        None
    );

    let most = (0..MAX_KEPT_HOSTNAMES).map(|slot| kept(&slot.to_string(), "c0ffee"));
    let template = spec.kept_hostnames(&most.collect()).unwrap();
    assert_eq!(in_slot(&template, "31"), "c0ffee");
    spec.task_template.container_spec.hostname = template;
    assert!(spec.has_kept_hostnames() && !spec.takes_slot_hostname());
    assert!(validate(&spec).is_empty());
}

#[test]
fn a_rollback_keeps_the_volumes_that_its_target_has_data_in() {
    let old = spec("db:1", json!([]));
    let mut current = with_volume(spec("db:2", json!([])), "/data");
    assert_eq!(old.with_slots_of(&current), None);

    let same_image = with_volume(old.clone(), "/data");
    assert_eq!(old.with_slots_of(&same_image), Some(same_image));

    current.mark_adopted(&at("/data"));
    let restored = old.with_slots_of(&current).unwrap();
    assert!(restored.mounts().eq(current.mounts()));
    assert_eq!(restored.image_of(""), Some("db:1"));
    assert_eq!(restored.with_slots_of(&current), None);
}
