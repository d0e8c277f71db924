//! Tests of the specs that a release derives, and of those that it refuses.

use serde_json::{Value, json};
use swarmr_protocol::slot::AnonymousVolume;

use super::*;

const OLD: &str = "/var/lib/db/data";
const NEW: &str = "/var/lib/db";

fn facts() -> SlotFacts {
    let images = [("db:17", OLD), ("db:17.1", OLD), ("db:18", NEW)];
    let mut images =
        BTreeMap::from_iter(images.map(|(image, path)| (image.to_owned(), vec![path.to_owned()])));
    images.insert("db:16".to_owned(), Vec::new());
    SlotFacts {
        images,
        predecessors: BTreeMap::new(),
    }
}

/// Each mount is `TARGET` or `VOLUME:TARGET`.
fn spec(image: &str, mounts: &[&str]) -> ServiceSpec {
    let mounts = mounts.iter().map(|mount| {
        let (source, target) = mount.split_once(':').unwrap_or(("", *mount));
        json!({"Type": "volume", "Source": source, "Target": target})
    });
    let task = json!({"ContainerSpec": {"Image": image, "Mounts": Value::from_iter(mounts)}});
    serde_json::from_value(json!({"Name": "s_db", "TaskTemplate": task})).unwrap()
}

fn cache(mut spec: ServiceSpec, path: &str) -> ServiceSpec {
    let label = format!("{PATH_BACKUP_LABEL}{path}");
    spec.labels.insert(label, "off".to_owned());
    spec
}

/// Returns the result of a deployment, or its first problem.
fn deploy_with(
    facts: &SlotFacts,
    deployed: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Result<ServiceSpec, String> {
    let change = SlotChange {
        spec,
        deployed,
        facts,
    };
    let mut result = change.kept(false);
    let added = change.add_volumes(&mut result, false);
    assert!(change.add_hostname(&mut result, change.predecessors()));
    let problem = change.losses(&added, false).into_iter().next();
    problem.map_or(Ok(result), Err)
}

fn first(spec: &ServiceSpec) -> ServiceSpec {
    deploy_with(&facts(), None, spec).unwrap()
}

fn update(deployed: &ServiceSpec, spec: &ServiceSpec) -> Result<ServiceSpec, String> {
    deploy_with(&facts(), Some(deployed), spec)
}

fn implicit(spec: &ServiceSpec) -> Vec<String> {
    spec.implicit_volumes().map(|(at, _)| at.path).collect()
}

#[test]
fn every_path_that_would_be_anonymous_gets_a_volume_once() {
    let (named, too_high) = (format!("rows:{OLD}/"), format!("rows:{NEW}"));
    for (written, expected) in [
        (spec("db:16", &["/data"]), vec!["/data"]),
        (spec("db:17", &[]), vec![OLD]),
        (spec("db:17", &[OLD]), vec![OLD]),
        (spec("db:17", &[named.as_str()]), vec![]),
        (spec("db:17", &[too_high.as_str()]), vec![OLD]),
        (cache(spec("db:17", &["/data"]), OLD), vec!["/data"]),
    ] {
        let deployed = first(&written);
        assert_eq!(implicit(&deployed), expected);
        assert!(deployed.has_slot_hostname());
        assert_eq!(update(&deployed, &written).as_ref(), Ok(&deployed));
        let without_images = deploy_with(&NO_FACTS, Some(&deployed), &written);
        assert_eq!(without_images, Ok(deployed));
    }
}

#[test]
fn only_the_file_takes_a_volume_away() {
    let deployed = first(&spec("db:17", &["/data"]));
    let older = update(&deployed, &spec("db:16", &[])).unwrap();
    assert_eq!(implicit(&older), [OLD]);
    let cached = update(&deployed, &cache(spec("db:17", &["/data"]), OLD)).unwrap();
    assert_eq!(implicit(&cached), ["/data"]);
}

#[test]
fn a_service_does_not_start_empty_unless_the_file_says_so() {
    let (at_old, at_new) = (format!("rows:{OLD}"), format!("rows:{NEW}"));
    let (at_old, at_new) = (at_old.as_str(), at_new.as_str());
    let moved = "its new image declares /var/lib/db instead";
    for (before, after, problem) in [
        (spec("db:17", &[]), spec("db:17.1", &[]), ""),
        (spec("db:17", &[]), spec("db:18", &[]), moved),
        (spec("db:17", &[]), spec("db:18", &[NEW]), ""),
        (spec("db:17", &[]), cache(spec("db:18", &[]), OLD), ""),
        (spec("db:17", &[at_old]), spec("db:18", &[at_old]), moved),
        (spec("db:17", &[at_new]), spec("db:18", &[at_new]), moved),
        (spec("db:17", &[at_old]), spec("db:18", &[at_new]), ""),
        (
            spec("db:17", &[at_old]),
            spec("db:17", &[]),
            "rows is no longer mounted",
        ),
        (spec("db:17", &[at_old]), spec("db:17", &[OLD]), ""),
        (
            spec("db:16", &[at_new]),
            spec("db:17", &[at_new]),
            "would hide that part of rows",
        ),
    ] {
        let found = update(&first(&before), &after).err().unwrap_or_default();
        assert!(found.contains(problem), "{found}");
        assert_eq!(found.is_empty(), problem.is_empty(), "{found}");
    }
}

#[test]
fn a_running_container_passes_on_its_host_name_and_its_path() {
    let data = ContainerData {
        hostname: "c0ffee".to_owned(),
        image_volumes: vec![OLD.to_owned()],
        anonymous_volumes: vec![AnonymousVolume {
            name: "0a1b".to_owned(),
            path: OLD.to_owned(),
            is_empty: false,
        }],
    };
    let predecessor = Predecessor {
        slot: Slot::Replica(1),
        container: String::new(),
        node: NodeId::from_bits(1),
        data,
        error: None,
    };
    let mut facts = facts();
    facts
        .predecessors
        .insert("s_db".to_owned(), vec![predecessor]);
    let old = spec("db:17", &[]);
    let result = deploy_with(&facts, Some(&old), &spec("db:16", &[])).unwrap();
    assert_eq!(implicit(&result), [OLD]);
    assert!(result.hostname_template().contains("\"1\"}}c0ffee"));
    assert_eq!(update(&result, &spec("db:16", &[])), Ok(result));
    let newer = spec("db:18", &[]);
    assert!(deploy_with(&facts, Some(&old), &newer).is_err());
    // The tag has moved since the container was created.
    assert!(deploy_with(&facts, Some(&newer), &newer).is_err());
}

#[test]
fn a_rollback_keeps_the_mount_where_its_image_has_data() {
    let (facts, target) = (facts(), spec("db:17", &[]));
    let named = format!("rows:{OLD}");
    for written in [spec("db:17.1", &[]), spec("db:17.1", &[named.as_str()])] {
        let deployed = first(&written);
        let change = SlotChange {
            spec: &target,
            deployed: Some(&deployed),
            facts: &facts,
        };
        let restored = change.restored();
        assert!(restored.mounts().eq(deployed.mounts()));
        assert_eq!(restored.hostname_template(), deployed.hostname_template());
    }
}

#[test]
fn the_volume_of_a_job_binds_nothing() {
    let (facts, written) = (facts(), spec("db:17", &[]));
    let change = SlotChange {
        spec: &written,
        deployed: None,
        facts: &facts,
    };
    let mut job = written.clone();
    change.add_volumes(&mut job, true);
    assert_eq!(implicit(&job), [OLD]);
    assert!(job.mounts().all(|mount| mount.pin() == Some(false)));
    assert!(swarmr_spec::validate::validate(&job).is_empty());
}
