//! Tests of importing a Docker Swarm. The fixture is the API output of a Swarm that uses most
//! features.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use serde_json::{Value, json};
use swarmr_compose::import::{
    ImportAction, ImportOptions, Kind, Plan, Swarm, chosen, moves, parked, plan, unparked,
};
use test_support::golden_file;

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/import")
}

fn docker_swarm() -> Swarm {
    let text = std::fs::read(folder().join("swarm.json")).unwrap();
    serde_json::from_slice(&text).unwrap()
}

/// Returns a cluster that has only nodes.
fn cluster(nodes: &[(&str, &str)]) -> Swarm {
    let node = |(name, address): &(&str, &str)| {
        json!({"ID": format!("id-of-{name}"), "Version": {"Index": 7},
            "Spec": {"Labels": {"disk": "nvme"}, "Role": "manager", "Availability": "active"},
            "Description": {"Hostname": name}, "Status": {"State": "ready", "Addr": address}})
    };
    let nodes: Vec<Value> = nodes.iter().map(node).collect();
    serde_json::from_value(json!({"Nodes": nodes})).unwrap()
}

fn cluster_on_other_hosts() -> Swarm {
    cluster(&[("one", "198.51.100.1"), ("three", "198.51.100.3")])
}

fn cluster_on_same_hosts() -> Swarm {
    cluster(&[
        ("one", "192.0.2.1"),
        ("two", "192.0.2.2"),
        ("three", "192.0.2.3"),
    ])
}

fn import_options(contents: &[&str], moved: &[&str]) -> ImportOptions {
    let owned = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
    ImportOptions {
        contents: owned(contents).into_iter().collect(),
        moved: chosen(&docker_swarm(), &owned(moved)).unwrap(),
        ..ImportOptions::default()
    }
}

/// Returns the cluster after the plan is executed. Every object gets a new ID, by which others
/// refer to it.
fn apply_plan(plan: &Plan, destination: Swarm) -> Swarm {
    let mut value = serde_json::to_value(destination).unwrap();
    for (number, item) in plan.items.iter().enumerate() {
        let ImportAction::Made(body) = &item.fate else {
            continue;
        };
        let id = format!("new-{number}");
        let mut object = match item.kind {
            Kind::Network => {
                let mut network = body.clone();
                network["Scope"] = json!("swarm");
                network["Id"] = json!(id);
                network
            }
            _ => json!({"ID": id, "Spec": body}),
        };
        if item.kind == Kind::Node {
            let nodes = value["Nodes"].as_array_mut().unwrap().iter_mut();
            let node = nodes.into_iter().find(|it| it["ID"] == body["ID"]);
            node.unwrap()["Spec"] = body["Spec"].clone();
            continue;
        }
        let networks = value["Networks"].as_array().unwrap().clone();
        let references = object.pointer_mut("/Spec/TaskTemplate/Networks");
        for reference in references
            .into_iter()
            .flat_map(|it| it.as_array_mut().unwrap())
        {
            let network = networks.iter().find(|it| it["Name"] == reference["Target"]);
            if let Some(network) = network {
                reference["Target"] = network["Id"].clone();
            }
        }
        let list = match item.kind {
            Kind::Network => "Networks",
            Kind::Config => "Configs",
            Kind::Secret => "Secrets",
            _ => "Services",
        };
        value[list].as_array_mut().unwrap().push(object);
    }
    serde_json::from_value(value).unwrap()
}

fn assert_golden(golden: &str, actual: &str) {
    golden_file::assert_matches(folder().join(format!("{golden}.golden")), actual);
}

/// Formats the plan and the requests that it results in.
fn render_plan(plan: &Plan) -> String {
    let mut text = format!("{plan}---\n");
    for item in &plan.items {
        if let ImportAction::Made(body) = &item.fate {
            writeln!(text, "{} {}: {body:#}", item.kind, item.name).unwrap();
        }
    }
    text
}

#[test]
fn import_on_other_hosts_creates_all_supported_objects() {
    let plan = plan(
        &docker_swarm(),
        &cluster_on_other_hosts(),
        &import_options(&["shop_key"], &[]),
    );
    assert!(!plan.is_alongside);
    assert_golden("elsewhere", &render_plan(&plan));
}

#[test]
fn services_with_unavailable_secrets_are_named() {
    let plan = plan(
        &docker_swarm(),
        &cluster_on_other_hosts(),
        &import_options(&[], &[]),
    );
    let missing_secrets: Vec<&str> = plan.lacking().into_iter().collect();
    assert_eq!(missing_secrets, ["shop_key", "token"]);
    assert_golden("lacking", &plan.to_string());
}

#[test]
fn import_on_the_same_hosts_moves_services_one_by_one() {
    let docker_cluster = docker_swarm();
    let destination = cluster_on_same_hosts();
    let import_options = import_options(&["shop_key"], &["shop", "agent"]);
    let plan = plan(&docker_cluster, &destination, &import_options);
    assert!(plan.is_alongside);
    let format_services = |services: &BTreeSet<String>| -> String {
        let moves = moves(&docker_cluster, services, true);
        moves.iter().map(ToString::to_string).collect()
    };
    let all = format_services(&import_options.moved);
    let one = format_services(&["shop_web".to_owned()].into());
    assert_golden("alongside", &format!("{plan}---\n{all}---\n{one}"));
}

#[test]
fn a_second_import_changes_nothing() {
    for (destination, moved) in [
        (cluster_on_other_hosts(), &[][..]),
        (cluster_on_same_hosts(), &["shop", "agent"]),
    ] {
        let mut import_options = import_options(&["shop_key", "token"], moved);
        import_options.with_jobs = true;
        let first = plan(&docker_swarm(), &destination, &import_options);
        assert!(first.changes() > 5, "{first}");
        let destination = apply_plan(&first, destination);
        let second = plan(&docker_swarm(), &destination, &import_options);
        assert_eq!(second.changes(), 0, "{second}");
        let output = second.to_string();
        assert!(!output.contains("although Docker's differs"), "{output}");
    }
}

#[test]
fn overlapping_subnets_cannot_share_hosts() {
    let network = |subnet: &str| {
        let network =
            json!({"Name": "n", "Scope": "swarm", "IPAM": {"Config": [{"Subnet": subnet}]}});
        serde_json::from_value(network).unwrap()
    };
    for (subnet, overlap) in [
        (
            "10.0.0.0/20",
            Some("overlaps 10.0.0.0/24 of Docker's network ingress"),
        ),
        (
            "172.30.8.0/24",
            Some("overlaps 172.30.0.0/16 of Docker's network office"),
        ),
        ("10.64.0.0/20", None),
    ] {
        for mut destination in [cluster_on_same_hosts(), cluster_on_other_hosts()] {
            destination.networks.push(network(subnet));
            let plan = plan(&docker_swarm(), &destination, &import_options(&[], &[]));
            let output = plan.overlap.unwrap_or_default();
            match overlap.filter(|_| plan.is_alongside) {
                Some(overlap) => assert!(output.contains(overlap), "{subnet}: {output}"),
                None => assert_eq!(output, "", "{subnet}"),
            }
        }
    }
}

#[test]
fn subnets_are_kept_unless_in_use() {
    let mut import_options = import_options(&[], &[]);
    import_options.keeps_subnets = true;
    let mut destination = cluster_on_other_hosts();
    let taken =
        json!({"Name": "n", "Scope": "swarm", "IPAM": {"Config": [{"Subnet": "172.30.0.0/20"}]}});
    destination
        .networks
        .push(serde_json::from_value(taken).unwrap());
    let output = plan(&docker_swarm(), &destination, &import_options).to_string();
    assert!(!output.contains("10.0.1.0/24"), "{output}");
    assert!(
        output.contains("the subnet 172.30.0.0/16, which overlaps a network of this cluster"),
        "{output}"
    );
}

#[test]
fn moving_one_service_imports_only_that_one() {
    for destination in [cluster_on_other_hosts(), cluster_on_same_hosts()] {
        let plan = plan(
            &docker_swarm(),
            &destination,
            &import_options(&["shop_key"], &["shop_web"]),
        );
        let services = plan.items.iter().filter(|it| it.kind == Kind::Service);
        let created = services.filter(|it| matches!(it.fate, ImportAction::Made(_)));
        let created: Vec<&str> = created.map(|it| it.name.as_str()).collect();
        assert_eq!(created, ["shop_web"]);
    }
}

#[test]
fn differences_are_reported_and_left_unchanged() {
    let import_options = import_options(&["shop_key"], &[]);
    let mut docker_cluster = docker_swarm();
    let destination = apply_plan(
        &plan(&docker_cluster, &cluster_on_other_hosts(), &import_options),
        cluster_on_other_hosts(),
    );
    let mut services = docker_cluster.services.iter_mut();
    let web = services.find(|it| it.spec.name == "shop_web").unwrap();
    web.spec.task_template.container_spec.user = "nobody".to_owned();
    docker_cluster.configs[0].spec.data = "Yg==".to_owned();
    let again = plan(&docker_cluster, &destination, &import_options);
    assert_eq!(again.changes(), 0, "{again}");
    let output = again.to_string();
    for line in [
        "= config shop_site: already exists with different content; not changed",
        "= service shop_web: already exists and is not changed, although Docker's differs: other \
         container settings",
    ] {
        assert!(output.lines().any(|it| it == line), "{output}");
    }
}

#[test]
fn moved_service_has_no_tasks_and_can_move_back() {
    let docker_cluster = docker_swarm();
    for name in ["shop_web", "agent"] {
        let spec = serde_json::to_value(&docker_cluster.service(name).unwrap().spec).unwrap();
        let parked_spec = parked(&spec).unwrap();
        assert_ne!(parked_spec, spec);
        assert_eq!(parked(&parked_spec), None, "repeating it changes nothing");
        let back = unparked(&parked_spec).unwrap();
        let back: swarmr_spec::ServiceSpec = serde_json::from_value(back).unwrap();
        let spec = serde_json::from_value(spec).unwrap();
        assert!(swarmr_compose::same(&back, &spec));
    }
    let job = serde_json::to_value(&docker_cluster.service("migrate").unwrap().spec).unwrap();
    assert_eq!((parked(&job), unparked(&job)), (None, None));
}

#[test]
fn interrupted_import_resumes() {
    let import_options = import_options(&["shop_key"], &["shop_web"]);
    let mut docker_cluster = docker_swarm();
    let destination = cluster_on_same_hosts();
    let destination = apply_plan(
        &plan(&docker_cluster, &destination, &import_options),
        destination,
    );
    // The service was created in swarmr, but has not been stopped in Docker yet.
    assert_eq!(moves(&docker_cluster, &import_options.moved, true).len(), 1);
    let mut services = docker_cluster.services.iter_mut();
    let web = services.find(|it| it.spec.name == "shop_web").unwrap();
    let parked_spec = parked(&serde_json::to_value(&web.spec).unwrap()).unwrap();
    web.spec = serde_json::from_value(parked_spec).unwrap();
    assert_eq!(moves(&docker_cluster, &import_options.moved, true), []);
    let done = plan(&docker_cluster, &destination, &import_options).to_string();
    assert!(done.contains("= service shop_web: already moved"), "{done}");
    // If a user removes it from swarmr, it is imported again with its original scale.
    let again = plan(&docker_cluster, &cluster_on_same_hosts(), &import_options);
    let mut items = again.items.iter();
    let ImportAction::Made(body) = &items.find(|it| it.name == "shop_web").unwrap().fate else {
        panic!("{again}");
    };
    assert_eq!(body["Mode"]["Replicated"]["Replicas"], 3);
    assert!(body["Labels"]["io.swarmr.moved"].is_null());
}

#[test]
fn unknown_names_are_refused() {
    let unknown = chosen(&docker_swarm(), &["shop".to_owned(), "shap".to_owned()]);
    assert_eq!(
        unknown,
        Err("Docker Swarm has no service or stack shap".to_owned())
    );
    let shop: BTreeSet<String> = chosen(&docker_swarm(), &["shop".to_owned()]).unwrap();
    assert_eq!(shop, ["shop_db".to_owned(), "shop_web".to_owned()].into());
}
