//! The matrix of every route by the object's namespace by the client's role.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use swarmr_api_types::route::examples::EXAMPLES;
use testhosts::eventually;
use testhosts::http::Reply;

use super::{Client, MARKER, SECRET_VALUE, Tenants, network, policy, selector, service};
use crate::cluster::helpers::{WAIT_LIMIT, config, id, list, run, text};

/// The paths under which no role in a namespace permits anything.
const CLUSTER_WIDE: [&str; 20] = [
    "/swarmr/v1/stacks/a/import/",
    "/swarm/",
    "/metrics/",
    "/networks/a/connect/",
    "/swarmr/v1/audit/",
    "/swarmr/v1/backup/",
    "/swarmr/v1/backup-destinations/",
    "/swarmr/v1/clients/",
    "/swarmr/v1/images/",
    "/swarmr/v1/network/",
    "/swarmr/v1/nodes/",
    "/swarmr/v1/oidc/",
    "/swarmr/v1/registries/",
    "/swarmr/v1/restore/",
    "/swarmr/v1/restore-backup/",
    "/swarmr/v1/routes/a/renew/",
    "/swarmr/v1/tokens/",
    "/swarmr/v1/upgrade/",
    "/swarmr/v1/users/",
    "/swarmr/v1/webhooks/",
];
/// The objects that namespaced clients can read but not change.
const READ_ONLY: [&str; 2] = ["/nodes/", "/swarmr/v1/namespaces/"];
/// The reads that take the operator role.
const OPERATOR_READS: [&str; 4] = [
    "/distribution/",
    "/swarmr/v1/stacks/a/releases/1/check/",
    "/swarmr/v1/volumes/a/backups/",
    "/swarmr/v1/volumes/a/failover/",
];
/// The requests that take the operator role in any one namespace.
const ANY_OPERATOR_PATHS: [&str; 2] = ["/networks/prune/", "/distribution/"];

/// The objects that replace `a` in the paths of the examples.
struct Objects {
    namespace: String,
    name: String,
    task: String,
    container: String,
    node: String,
}

impl Objects {
    fn create(tenants: &Tenants, namespace: &str, name: &str) -> Result<Self> {
        let task = tenants.populate(name)?;
        let mut member = service(&format!("{name}_member"));
        member["Labels"] = json!({"com.docker.stack.namespace": name});
        member["Mode"] = json!({"Replicated": {"Replicas": 0}});
        tenants.api().post("/services/create", &member)?;
        let source = json!({"Source": {"Files": [{"Path": "compose.yaml", "Content": name}]}});
        let releases = format!("/swarmr/v1/stacks/{name}/releases");
        tenants.api().post(&releases, &source)?;
        Ok(Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            task: text(&task, "/ID"),
            container: text(&task, "/Status/ContainerStatus/ContainerID"),
            node: id(tenants.node())?,
        })
    }

    /// Returns objects in the same namespace that do not exist.
    fn missing(&self) -> Self {
        let other = |id: &str| id.chars().rev().collect();
        Self {
            namespace: "nowhere".to_owned(),
            name: format!("{}2", self.name),
            task: other(&self.task),
            container: other(&self.container),
            node: self.node.clone(),
        }
    }

    /// Sends an example. Returns the name or ID that the request has, and the response.
    fn send(&self, client: &Client, (method, example): (&str, &str)) -> Result<(String, Reply)> {
        let name = self.name.as_str();
        let all = format!("{name}-all");
        let kind = example.trim_start_matches("/swarmr/v1").split('/').nth(1);
        let (object, body) = match kind.unwrap_or_default() {
            "services" => (name, service(name)),
            "secrets" | "configs" => (name, config(name, "new")),
            "networks" => (name, network(name)),
            "network-policies" => (name, policy(name)),
            "selector-services" => (&*all, selector(&all, "team_a")),
            "namespaces" => (&*self.namespace, json!({"Name": self.namespace})),
            "builds" => (name, json!({"Name": name, "Namespace": self.namespace})),
            "tasks" => (&*self.task, json!({})),
            "containers" => (&*self.container, json!({})),
            "nodes" => (&*self.node, json!({})),
            "distribution" => ("a", json!({})),
            _ => (name, json!({})),
        };
        let parts = example
            .split('/')
            .map(|it| if it == "a" { object } else { it });
        let path = parts.collect::<Vec<_>>().join("/");
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let query = match example.rsplit('/').next().unwrap_or_default() {
            "events" => format!("?tasks=1&since=1&until={}", now + 1),
            "logs" => "?stdout=1".to_owned(),
            "update" | "renew" => "?version=1".to_owned(),
            "bind" | "move" | "backup" | "restore" => format!("?node={}", self.node),
            "connect" => "?port=80".to_owned(),
            _ => String::new(),
        };
        let reply = client.send(method, &format!("{path}{query}"), &body)?;
        Ok((object.to_owned(), reply))
    }
}

fn is_under(paths: &[&str], example: &str) -> bool {
    let example = format!("{example}/");
    paths.iter().any(|path| example.starts_with(path))
}

/// Returns whether a request is about one object of a namespace.
fn targets_single_object(example: &str) -> bool {
    let others = ["/nodes/", "/distribution/", "/swarmr/v1/operations/"];
    let has_name = example.ends_with("/create") || example.split('/').any(|part| part == "a");
    has_name && !is_under(&others, example)
}

fn is_denied(reply: &Reply) -> bool {
    reply.status == 403 && reply.text().contains("this request needs the role")
}

/// Returns whether a request needs the operator role.
fn is_write((method, example): (&str, &str)) -> bool {
    let is_harmless = example.ends_with("/plan") || example.ends_with("/page");
    (method != "GET" && !is_harmless) || is_under(&OPERATOR_READS, example)
}

/// Returns the examples with reads first and removals last, so that objects exist when they are read.
fn examples() -> Vec<(&'static str, &'static str)> {
    let mut all = EXAMPLES.to_vec();
    // These name their volumes by an operation's ID or in the body. `backups` tests them.
    all.retain(
        |(method, path)| match path.strip_prefix("/swarmr/v1/volume-operations") {
            Some(rest) => *method == "GET" && rest.is_empty(),
            None => true,
        },
    );
    all.sort_by_key(|it| (is_write(*it), it.0 == "DELETE"));
    all
}

/// Returns the IDs and specs of all objects with the marker.
fn marked_objects(tenants: &Tenants) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for path in [
        "/services",
        "/secrets",
        "/configs",
        "/networks",
        "/swarmr/v1/namespaces",
        "/swarmr/v1/selector-services",
        "/swarmr/v1/network-policies",
    ] {
        let objects = list(&tenants.api(), path)?.into_iter();
        let objects = objects.filter(|it| it.to_string().contains(MARKER));
        all.extend(objects.map(|it| json!([it["ID"], it["Id"], it["Spec"]])));
    }
    Ok(all)
}

#[test]
fn no_request_reveals_or_changes_another_namespace() -> Result<()> {
    let tenants = Tenants::start()?;
    let node = id(tenants.node())?;
    run(
        tenants.node(),
        &format!("node update --label-add io.swarmr.builder=true {node}"),
    );
    let own = Objects::create(&tenants, "team", "team_a")?;
    let viewed = Objects::create(&tenants, "lab", "lab_a")?;
    let foreign = [
        Objects::create(&tenants, MARKER, "zebra_a")?,
        Objects::create(&tenants, "default", "plain-zebra")?,
    ];
    let before = marked_objects(&tenants)?;
    let mut hidden = vec![MARKER.to_owned(), SECRET_VALUE.to_owned()];
    let ids = before.iter().flat_map(|it| [&it[0], &it[1]]);
    hidden.extend(ids.filter_map(Value::as_str).map(str::to_owned));
    hidden.extend(
        foreign
            .iter()
            .flat_map(|it| [it.task.clone(), it.container.clone()]),
    );
    // The secret's value as the API would encode it.
    hidden.push(text(&config("a", SECRET_VALUE), "/Data"));
    let check = |output: &str, request: &str| {
        let found = hidden.iter().find(|it| output.contains(it.as_str()));
        ensure!(found.is_none(), "{request} reveals {found:?}: {output}");
        Ok(())
    };

    let viewer = tenants.client("viewer", &json!({"team": "viewer"}))?;
    let operator = tenants.client("operator", &json!({"team": "operator", "lab": "viewer"}))?;
    eventually("the CA exists", WAIT_LIMIT, || {
        viewer.get("/swarmr/v1/routes/ca")
    })?;
    for objects in &foreign {
        for client in [&viewer, &operator] {
            for example in examples()
                .into_iter()
                .filter(|it| targets_single_object(it.1))
            {
                // A response may repeat the name that was sent.
                let response = |objects: &Objects| {
                    let (sent, reply) = objects.send(client, example)?;
                    anyhow::Ok((reply.status, reply.text().replace(&sent, "NAME")))
                };
                let request = format!("{example:?} for {}", objects.name);
                let found = response(objects)?;
                let missing = response(&objects.missing())?;
                check(&found.1, &request)?;
                let is_expected = found.0 >= 400 && found == missing;
                ensure!(
                    is_expected,
                    "{request}: {found:?}, but {missing:?} if it is missing"
                );
            }
        }
    }

    for (client, objects, (is_operator, may_write)) in [
        (&viewer, &own, (false, false)),
        (&operator, &viewed, (true, false)),
        (&operator, &own, (true, true)),
    ] {
        for example @ (method, path) in examples() {
            let (_, reply) = objects.send(client, example)?;
            let request = format!("{example:?} for {}", objects.name);
            let output = reply.text();
            check(&output, &request)?;
            let may_write = may_write || (is_operator && is_under(&ANY_OPERATOR_PATHS, path));
            let is_allowed = !is_under(&CLUSTER_WIDE, path)
                && (!is_write(example) || (may_write && !is_under(&READ_ONLY, path)));
            let needs_engine = path.ends_with("/logs") || path.contains("/containers/");
            // A rebalance fails first because a volume binds the task.
            let fails_first = needs_engine || path.ends_with("/rebalance");
            let is_expected = match (is_allowed, method) {
                (true, "GET") if !is_write(example) && !needs_engine => reply.status == 200,
                (true, _) => !is_denied(&reply),
                (false, _) => is_denied(&reply) || (fails_first && reply.status >= 400),
            };
            ensure!(is_expected, "{request}: {} {output}", reply.status);
        }
    }
    assert_eq!(marked_objects(&tenants)?, before);
    Ok(())
}

#[test]
fn own_objects_appear_in_lists_events_and_pages() -> Result<()> {
    let tenants = Tenants::start()?;
    let own = Objects::create(&tenants, "team", "team_a")?;
    tenants.populate("zebra_a")?;
    tenants.populate("plain-zebra")?;
    let client = tenants.client("alice", &json!({"team": "operator"}))?;
    for path in [
        "/services",
        "/services?stale=true",
        "/secrets",
        "/configs",
        "/networks",
        "/tasks",
        "/events",
        "/swarmr/v1/routes?traffic=true",
        "/swarmr/v1/volumes?size=true",
        "/swarmr/v1/selector-services",
        "/swarmr/v1/network-policies",
        "/page/services",
        "/page/volumes",
        "/page/routes",
    ] {
        let output = own.send(&client, ("GET", path))?.1.text();
        ensure!(
            output.contains("team_a") && !output.contains(MARKER),
            "{path}: {output}"
        );
    }
    let node = format!("/page/nodes/{}", own.node);
    for path in ["/page", "/page/nodes", &node, "/page/find?q=a"] {
        let reply = client.send("GET", path, &Value::Null)?;
        let output = reply.text();
        ensure!(
            reply.status < 400 && !output.contains(MARKER),
            "{path}: {output}"
        );
    }
    let page = client.send("GET", "/page/services/zebra_a", &Value::Null)?;
    assert_eq!(page.status, 404);
    Ok(())
}

#[test]
fn links_and_operations_stay_within_the_clients_namespaces() -> Result<()> {
    let tenants = Tenants::start()?;
    let roles = json!({"team": "operator", "lab": "viewer"});
    let client = tenants.client("alice", &roles)?;
    let page = "/swarmr/v1/page";
    assert_eq!(client.post(page, &json!({}))?["Namespaces"], roles);
    let narrower = client.post(page, &json!({"Role": "viewer"}))?;
    assert_eq!(
        narrower["Namespaces"],
        json!({"team": "viewer", "lab": "viewer"})
    );
    for wider in [
        json!({"Role": "admin"}),
        json!({"Namespaces": {"lab": "operator"}}),
        json!({"Namespaces": {"default": "viewer"}}),
    ] {
        client.expect_rejected(page, &wider, (403, "cannot grant a higher role"))?;
    }

    let admin = tenants.api().named("deploy-1");
    admin.post("/configs/create", &config("zebra_a", "x"))?;
    let recorded = admin.get("/swarmr/v1/operations/deploy-1")?;
    for key in ["deploy-1".to_owned(), text(&recorded, "/Record/Operation")] {
        let found = client.get(&format!("/swarmr/v1/operations/{key}"))?;
        assert_eq!(found["Record"], Value::Null, "{found}");
    }

    for (namespaces, reason) in [
        (json!({"team": "admin"}), "use viewer or operator"),
        (json!({"nowhere": "viewer"}), "nowhere"),
    ] {
        let error = tenants.client("bob", &namespaces).err();
        let output = format!("{error:?}");
        assert!(output.contains(reason), "{output}");
    }
    Ok(())
}
