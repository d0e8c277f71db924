//! Tests of trusted controllers and lasting tokens, from the side of admins and of operators.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::access::{ACCOUNTS, BINDINGS, ROLES, SECRETS, binding, role};
use super::client::Client;
use super::{Cluster, DEPLOYMENTS, NAMESPACES, PODS, deployment, named};
use crate::cluster::helpers::{run, text};

const CLUSTER_BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";

fn workload(name: &str, account: &str) -> Value {
    let mut workload = deployment(name, 1);
    workload["spec"]["template"]["spec"]["serviceAccountName"] = account.into();
    workload
}

/// Starts a cluster whose workload `vault` has all rights and host access, and awaits the Secret `key`.
fn start() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.create(ACCOUNTS, &named("root"));
    cluster.create(ACCOUNTS, &named("app"));
    cluster.create(
        CLUSTER_BINDINGS,
        &binding("root", ("ClusterRole", "cluster-admin")),
    );
    let mut vault = workload("vault", "root");
    let pod = &mut vault["spec"]["template"]["spec"];
    pod["hostPID"] = true.into();
    pod["containers"][0]["envFrom"] = json!([{"secretRef": {"name": "key"}}]);
    cluster.create(DEPLOYMENTS, &vault);
    cluster
}

fn as_app(requester: &Client, spec: &Value) -> Client {
    let issued = requester.post(&format!("{ACCOUNTS}/app/token"), &json!({"spec": spec}));
    requester.with_token(&text(&issued.expect_status(201), "/status/token"))
}

fn write_key(client: &Client) -> u16 {
    client
        .post(&format!("{SECRETS}?dryRun=All"), &named("key"))
        .code
}

fn token_secret(account: &str) -> Value {
    json!({
        "metadata": {"name": account, "annotations": {"kubernetes.io/service-account.name": account}},
        "type": "kubernetes.io/service-account-token",
    })
}

fn with_lasting_token(reader: &Client, name: &str) -> Client {
    let secret = reader.get(&format!("{SECRETS}/{name}")).expect_status(200);
    let token = BASE64_STANDARD
        .decode(text(&secret, "/data/token"))
        .unwrap();
    reader.with_token(str::from_utf8(&token).unwrap())
}

#[test]
fn controller_acts_on_reserved_workloads_but_adds_no_host_access() {
    let cluster = start();
    cluster.create(BINDINGS, &binding("app", ("ClusterRole", "edit")));
    let app = as_app(&cluster.admin, &json!({}));
    app.post(SECRETS, &named("key")).expect_status(201);
    app.post(DEPLOYMENTS, &workload("server", "root"))
        .expect_status(201);
    app.post(&format!("{ACCOUNTS}/root/token"), &json!({}))
        .expect_status(201);

    let path = format!("{DEPLOYMENTS}/vault");
    let patch = |template: Value| {
        app.patch(
            &path,
            &json!({"spec": {"replicas": 2, "template": template}}),
        )
    };
    patch(json!({"metadata": {"annotations": {"restarted": "1"}}})).expect_status(200);
    let mut container = json!({"name": "main", "image": "web:1", "env": [{"name": "A"}]});
    patch(json!({"spec": {"containers": [container]}})).expect_status(200);
    container["image"] = "other:1".into();
    patch(json!({"spec": {"containers": [container]}})).expect_error(403, "PidMode");
    patch(json!({"spec": {"hostIPC": true}})).expect_error(403, "IpcMode");
    let mut on_host = workload("host", "app");
    on_host["spec"]["template"]["spec"]["hostPID"] = true.into();
    app.post(DEPLOYMENTS, &on_host).expect_error(403, "PidMode");
    app.delete(&path).expect_status(200);
}

#[test]
fn roles_and_bindings_that_an_operator_wrote_confer_no_trust() {
    let cluster = start();
    let admin = &cluster.admin;
    let operator = &cluster.client("otto", "--role operator");
    let app = as_app(admin, &json!({}));
    let writer = role("writer", &["create"], &["secrets"]);
    let role_path = format!("{ROLES}/writer");
    let binding_path = format!("{BINDINGS}/app-writer");
    for (creator, editor, binder, expected) in [
        (admin, admin, admin, 201),
        (operator, admin, admin, 403),
        (admin, operator, admin, 403),
        (admin, admin, operator, 403),
    ] {
        creator
            .post(ROLES, &role("writer", &["get"], &["pods"]))
            .expect_status(201);
        editor.put(&role_path, &writer).expect_status(200);
        binder
            .post(BINDINGS, &binding("app", ("Role", "writer")))
            .expect_status(201);
        assert_eq!(write_key(&app), expected);
        admin.delete(&binding_path).expect_status(200);
        admin.delete(&role_path).expect_status(200);
    }
}

#[test]
fn operator_obtains_no_trusted_token() {
    let cluster = start();
    let operator = cluster.client("otto", "--role operator");
    let earlier = as_app(&operator, &json!({}));
    cluster.create(BINDINGS, &binding("app", ("ClusterRole", "admin")));
    cluster.create(DEPLOYMENTS, &workload("controller", "app"));
    cluster.create(SECRETS, &token_secret("app"));
    let pods = format!("{PODS}?labelSelector=app%3Dcontroller");
    let pods = cluster.wait_for(&pods, "/items/0/status/phase", &json!("Running"));
    let pod = text(&pods, "/items/0/metadata/name");
    // Its account has a right that operators lack, but is not a controller's.
    cluster.create(ROLES, &role("quotas", &["update"], &["resourcequotas"]));
    cluster.create(BINDINGS, &binding("default", ("Role", "quotas")));

    let bound = json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod}});
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    for client in [
        &operator,
        &earlier,
        &as_app(&earlier, &json!({})),
        &as_app(&operator, &bound),
        &with_lasting_token(&operator, "app"),
    ] {
        assert_eq!(write_key(client), 403);
        client
            .get(&format!("{PODS}/{pod}/exec?command=sh&stdout=true"))
            .expect_error(403, "trusted controller");
        client
            .patch(&format!("{DEPLOYMENTS}/controller"), &label)
            .expect_error(403, "trusted controller");
        for name in ["app-admin", "default-quotas"] {
            client
                .delete(&format!("{BINDINGS}/{name}"))
                .expect_error(403, "reserved for admins");
        }
    }
    assert_eq!(write_key(&with_lasting_token(&cluster.admin, "app")), 201);

    // The operator's own workload stays its own, also after an admin's edit.
    operator
        .post(DEPLOYMENTS, &workload("own", "app"))
        .expect_status(201);
    let own = format!("{DEPLOYMENTS}/own");
    cluster.admin.patch(&own, &label).expect_status(200);
    operator.delete(&own).expect_status(200);
}

#[test]
fn service_that_is_open_to_all_users_reserves_no_workload() {
    let cluster = Cluster::start(1);
    cluster.create(NAMESPACES, &named("team"));
    let member = cluster.client("tina", "--grant team=operator");
    for (name, resource, expected) in [("a", "services/proxy", 201), ("b", "secrets", 403)] {
        let mut public = role(name, &["get", "create"], &[resource]);
        public["rules"][0]["resourceNames"] = json!(["sealer"]);
        cluster.create(ROLES, &public);
        let mut everyone = binding("all", ("Role", name));
        everyone["subjects"] = json!([{"kind": "Group", "name": "system:authenticated"}]);
        cluster.create(BINDINGS, &everyone);
        member
            .post(
                &DEPLOYMENTS.replace("default", "team"),
                &deployment(name, 0),
            )
            .expect_status(expected);
    }
}

#[test]
fn lasting_token_is_hidden_from_readers_with_fewer_rights() {
    let cluster = start();
    let admin = &cluster.admin;
    let operator = cluster.client("otto", "--role operator");
    operator
        .post(SECRETS, &token_secret("root"))
        .expect_error(403, "do not hold");
    cluster.create(SECRETS, &token_secret("root"));
    let path = format!("{SECRETS}/root");
    let secret = admin.get(&path).expect_status(200);
    assert_eq!(secret["data"].as_object().unwrap().len(), 3);
    admin.put(&path, &secret).expect_status(200);
    let applied = json!({"kubectl.kubernetes.io/last-applied-configuration": secret.to_string()});
    admin
        .patch(&path, &json!({"metadata": {"annotations": applied}}))
        .expect_status(200);
    let seen = operator.get(&path).expect_status(200).to_string();
    assert!(!seen.contains(&text(&secret, "/data/token")), "{seen}");
    for (reader, data) in [(admin, &secret["data"]), (&operator, &Value::Null)] {
        assert_eq!(&reader.get(&path).expect_status(200)["data"], data);
        assert_eq!(
            &reader.get(SECRETS).expect_status(200)["items"][0]["data"],
            data
        );
        assert_eq!(&reader.watch(SECRETS, "").event()["object"]["data"], data);
    }
    operator.delete(&path).expect_error(403, "do not hold");
}

#[test]
fn lasting_token_is_revocable() {
    let cluster = start();
    let admin = &cluster.admin;
    cluster.create(SECRETS, &token_secret("app"));
    let tokens =
        [("ada", "admin"), ("otto", "operator"), ("olga", "operator")].map(|(name, role)| {
            with_lasting_token(&cluster.client(name, &format!("--role {role}")), "app")
        });
    let codes = || tokens.each_ref().map(|client| client.get("/api").code);
    run(cluster.node(), "client rm ada");
    run(cluster.node(), "client rm otto");
    assert_eq!(codes(), [200, 401, 200]);
    cluster.create(BINDINGS, &binding("app", ("ClusterRole", "cluster-admin")));
    assert_eq!(codes(), [200, 401, 401]);
    admin.delete(&format!("{SECRETS}/app")).expect_status(200);
    cluster.create(SECRETS, &token_secret("app"));
    assert_eq!(codes(), [401; 3]);

    let renewed = with_lasting_token(admin, "app");
    renewed.get("/api").expect_status(200);
    admin.delete(&format!("{ACCOUNTS}/app")).expect_status(200);
    cluster.create(ACCOUNTS, &named("app"));
    renewed.get("/api").expect_status(401);
}
