//! Tests of roles, service accounts, impersonation and revocation.

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::eventually;

use super::client::Client;
use super::{CONFIG_MAPS, Cluster, DEPLOYMENTS, NAMESPACES, PODS, config_map, deployment, named};
use crate::cluster::look::{WAIT_LIMIT, run, text};

const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
const TOKEN_REVIEWS: &str = "/apis/authentication.k8s.io/v1/tokenreviews";

fn role(name: &str, verbs: &[&str], resources: &[&str]) -> Value {
    let rule = json!({"apiGroups": [""], "verbs": verbs, "resources": resources});
    json!({"metadata": {"name": name}, "rules": [rule]})
}

fn binding(account: &str, (kind, role): (&str, &str)) -> Value {
    json!({
        "metadata": {"name": format!("{account}-{role}")},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": "default"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": role},
    })
}

fn token(cluster: &Cluster, account: &str, spec: &Value) -> String {
    let path = format!("{ACCOUNTS}/{account}/token");
    text(
        &cluster.create(&path, &json!({"spec": spec})),
        "/status/token",
    )
}

fn may(client: &Client, verb: &str, resource: &str) -> Value {
    let attributes = json!({"verb": verb, "resource": resource, "namespace": "default"});
    let review = json!({"spec": {"resourceAttributes": attributes}});
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    client.post(path, &review).is(201)["status"]["allowed"].take()
}

#[test]
fn users_have_the_permissions_of_their_roles() {
    let cluster = Cluster::start(1);
    cluster.create(NAMESPACES, &named("team"));
    let viewer = cluster.client("vera", "--role viewer");
    let operator = cluster.client("otto", "--role operator");
    let member = cluster.client("tina", "--grant team=operator");
    let any = json!({"metadata": {"generateName": "a-"}});
    let mut privileged = deployment("root", 1);
    privileged["spec"]["template"]["spec"]["volumes"] =
        json!([{"name": "host", "hostPath": {"path": "/"}}]);
    privileged["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "host", "mountPath": "/host"}]);
    let own = format!("{NAMESPACES}/team/secrets");
    let dry = format!("{DEPLOYMENTS}?dryRun=All");
    #[rustfmt::skip]
    let matrix = [
        ("/api/v1/nodes", None, [200, 200, 200, 200]),
        (CONFIG_MAPS, None, [200, 200, 403, 200]),
        ("/api/v1/configmaps", None, [200, 200, 403, 200]),
        (SECRETS, None, [403, 200, 403, 200]),
        (&own, None, [403, 200, 200, 200]),
        (CONFIG_MAPS, Some(&any), [403, 201, 403, 201]),
        (&own, Some(&any), [403, 201, 201, 201]),
        (NAMESPACES, Some(&any), [403, 403, 403, 201]),
        ("/api/v1/namespaces/team/resourcequotas", Some(&any), [403, 403, 403, 201]),
        (&dry, Some(&privileged), [403, 403, 403, 201]),
        (DEPLOYMENTS, Some(&privileged), [403, 403, 403, 201]),
    ];
    for (path, body, expected) in matrix {
        let codes = [&viewer, &operator, &member, &cluster.admin].map(|client| match body {
            Some(body) => client.post(path, body).code,
            None => client.get(path).code,
        });
        assert_eq!(codes, expected, "{path} {body:?}");
    }
    // Neither a marker nor an owner lets the leader delete what the operator may not.
    let path = format!("{DEPLOYMENTS}/root");
    operator
        .delete(&format!("{path}?propagationPolicy=Foreground"))
        .is(403);
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": "1"});
    operator
        .patch(&path, &json!({"metadata": {"ownerReferences": [owner]}}))
        .is(403);
    viewer
        .get(&format!("{PODS}/any/exec?command=sh"))
        .fails(403, "pods/exec");
    assert_eq!(
        [may(&viewer, "list", "pods"), may(&viewer, "get", "secrets")],
        [true, false]
    );

    eventually("the audit log has writes and denials", WAIT_LIMIT, || {
        let log = run(cluster.node(), "audit");
        let has = |by, what| log.lines().any(|it| it.contains(by) && it.contains(what));
        ensure!(has("otto", "configmaps") && has("vera", SECRETS), "{log}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn an_account_has_the_rights_of_its_bindings_while_they_and_it_exist() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    cluster.create(ACCOUNTS, &named("app"));
    let token = token(&cluster, "app", &json!({}));
    let app = admin.with_token(&token);
    app.get("/api/v1").is(200);
    let refusal = "User \"system:serviceaccount:default:app\" cannot list resource \"configmaps\"";
    app.get(CONFIG_MAPS).fails(403, refusal);
    admin
        .with_token(&format!("{token}x"))
        .get("/api/v1")
        .is(401);
    let review = cluster.create(TOKEN_REVIEWS, &json!({"spec": {"token": token}}));
    assert_eq!(
        review["status"]["user"]["username"],
        "system:serviceaccount:default:app"
    );

    cluster.create(
        ROLES,
        &role("maps", &["list", "watch", "create"], &["configmaps"]),
    );
    cluster.create(BINDINGS, &binding("app", ("Role", "maps")));
    let mut watch = app.watch(CONFIG_MAPS, "fieldSelector=metadata.name%3Da");
    app.post(CONFIG_MAPS, &config_map("a", "1")).is(201);
    assert_eq!(watch.summaries(1), ["ADDED a"]);
    app.delete(&format!("{CONFIG_MAPS}/a")).is(403);
    app.get("/api/v1/namespaces/kube-system/configmaps").is(403);

    admin.delete(&format!("{BINDINGS}/app-maps")).is(200);
    admin.delete(&format!("{CONFIG_MAPS}/a")).is(200);
    watch.is_cut();
    admin.delete(&format!("{ACCOUNTS}/app")).is(200);
    cluster.create(ACCOUNTS, &named("app"));
    app.get("/api/v1")
        .fails(401, "service account does not exist");
}

#[test]
fn a_token_is_valid_only_for_its_audience_and_while_its_pod_lives() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let foreign = token(&cluster, "default", &json!({"audiences": ["vault"]}));
    admin
        .with_token(&foreign)
        .get("/api")
        .fails(401, "audience");
    let review = json!({"spec": {"token": foreign, "audiences": ["vault"]}});
    assert_eq!(
        cluster.create(TOKEN_REVIEWS, &review)["status"]["authenticated"],
        true
    );

    let pod = cluster.deploy("web", 1).remove(0);
    let bound = json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod}});
    let client = admin.with_token(&token(&cluster, "default", &bound));
    client.get("/api").is(200);
    admin.delete(&format!("{PODS}/{pod}")).is(200);
    cluster.wait_until_gone(&format!("{PODS}/{pod}"));
    client.get("/api").fails(401, "pod has ended");
}

#[test]
fn a_token_ends_with_its_namespace_and_with_the_default_account() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let team = format!("{NAMESPACES}/team");
    let account = format!("{team}/serviceaccounts/default");
    let new_client = || {
        let issued = cluster.create(&format!("{account}/token"), &json!({}));
        let client = admin.with_token(&text(&issued, "/status/token"));
        client.get("/api").is(200);
        client
    };
    cluster.create(NAMESPACES, &named("team"));
    let of_first_namespace = new_client();
    admin.delete(&team).is(200);
    cluster.wait_until_gone(&team);
    cluster.create(NAMESPACES, &named("team"));
    let of_second_namespace = new_client();
    of_first_namespace.get("/api").is(401);

    admin.delete(&account).is(200);
    of_second_namespace.get("/api").is(401);
    new_client();
}

#[test]
fn token_and_derived_tokens_are_revoked_with_the_requesting_client() {
    let cluster = Cluster::start(1);
    cluster.create(ACCOUNTS, &named("app"));
    cluster.create(
        ROLES,
        &role("tokens", &["create"], &["serviceaccounts/token"]),
    );
    cluster.create(BINDINGS, &binding("app", ("Role", "tokens")));
    let request_token = |client: &Client| {
        let issued = client.post(&format!("{ACCOUNTS}/app/token"), &json!({}));
        client.with_token(&text(&issued.is(201), "/status/token"))
    };
    let first = request_token(&cluster.client("ada", "--role admin"));
    let second = request_token(&first);
    let of_other_client = request_token(&cluster.admin);
    second.get("/api").is(200);

    run(cluster.node(), "client rm ada");
    for client in [first, second] {
        client.get("/api").fails(401, "was removed");
    }
    of_other_client.get("/api").is(200);
}

#[test]
fn a_token_lives_for_at_most_a_day() {
    let cluster = Cluster::start(1);
    let request = json!({"spec": {"expirationSeconds": 10 * 365 * 86_400}});
    let issued = cluster.create(&format!("{ACCOUNTS}/default/token"), &request);
    assert_eq!(issued["spec"]["expirationSeconds"], 86_400);
}

#[test]
fn an_emergency_rotation_ends_all_tokens() {
    let cluster = Cluster::start(1);
    // The rotation keeps the client's record, so only the new key can invalidate this token.
    let old = token(&cluster, "default", &json!({}));
    let output = run(cluster.node(), "ca --rotate --emergency --yes");
    assert!(!output.contains("below format level"), "{output}");

    let admin = cluster.client("successor", "--role admin");
    let issued = admin.post(&format!("{ACCOUNTS}/default/token"), &json!({}));
    let new = text(&issued.is(201), "/status/token");
    admin.with_token(&new).get("/api").is(200);
    admin.with_token(&old).get("/api").is(401);
}

#[test]
fn bindings_tokens_and_pods_allow_no_privilege_escalation() {
    let cluster = Cluster::start(1);
    let operator = cluster.client("otto", "--role operator");
    let everywhere = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    let all = binding("root", ("ClusterRole", "cluster-admin"));
    cluster.create(ACCOUNTS, &named("root"));
    operator.post(BINDINGS, &all).is(403);
    cluster.create(everywhere, &all);
    operator
        .post(&format!("{ACCOUNTS}/root/token"), &json!({}))
        .is(403);
    let mut workload = deployment("web", 1);
    workload["spec"]["template"]["spec"]["serviceAccountName"] = json!("root");
    operator.post(DEPLOYMENTS, &workload).is(403);
    cluster.create(DEPLOYMENTS, &workload);
    let pods = cluster.wait_for(PODS, "/items/0/status/phase", &json!("Running"));
    let pod = text(&pods, "/items/0/metadata/name");
    for stream in ["exec?command=sh&stdout=true", "attach", "portforward"] {
        operator.get(&format!("{PODS}/{pod}/{stream}")).is(403);
    }
}

#[test]
fn only_admins_impersonate() {
    let cluster = Cluster::start(1);
    let viewer = cluster.client("vera", "--role viewer");
    let as_user = |user| cluster.admin.with("Impersonate-User", user);
    as_user("vera").get(CONFIG_MAPS).is(200);
    as_user("vera").get(SECRETS).fails(403, "User \"vera\"");
    as_user("stranger").get(CONFIG_MAPS).is(403);
    let account = as_user("system:serviceaccount:default:default");
    assert_eq!(may(&account, "list", "pods"), false);
    cluster.create(BINDINGS, &binding("default", ("ClusterRole", "view")));
    assert_eq!(may(&account, "list", "pods"), true);
    let in_group = as_user("vera").with("Impersonate-Group", "system:masters");
    in_group.get(SECRETS).fails(400, "system:masters");
    let as_admin = viewer.with("Impersonate-User", "root");
    as_admin.get(SECRETS).fails(403, "cannot impersonate");
}

#[test]
fn revoking_a_client_cuts_its_watches() {
    let cluster = Cluster::start(1);
    let viewer = cluster.client("vera", "--role viewer");
    let mut watch = viewer.watch(CONFIG_MAPS, "labelSelector=none");
    run(cluster.node(), "client rm vera");
    watch.is_cut();
    viewer.get(CONFIG_MAPS).fails(401, "no longer valid");
}

#[test]
fn a_client_that_deletes_a_built_in_object_has_nothing_to_wait_for() {
    let cluster = Cluster::start(1);
    for (path, pointer) in [
        (format!("{ACCOUNTS}/default"), "/metadata/uid"),
        (format!("{CONFIG_MAPS}/kube-root-ca.crt"), "/details/uid"),
    ] {
        let deleted = text(&cluster.admin.delete(&path).is(200), pointer);
        let present = text(&cluster.admin.get(&path).is(200), "/metadata/uid");
        assert!(!deleted.is_empty());
        assert_ne!(deleted, present, "{path}");
    }
}
