//! Tests of roles, service accounts, impersonation and revocation.

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::eventually;

use super::client::Client;
use super::{CONFIG_MAPS, Cluster, DEPLOYMENTS, NAMESPACES, PODS, config_map, deployment, named};
use crate::cluster::helpers::{WAIT_LIMIT, run, text};

pub(super) const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
pub(super) const SECRETS: &str = "/api/v1/namespaces/default/secrets";
pub(super) const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
pub(super) const BINDINGS: &str =
    "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
const TOKEN_REVIEWS: &str = "/apis/authentication.k8s.io/v1/tokenreviews";

pub(super) fn role(name: &str, verbs: &[&str], resources: &[&str]) -> Value {
    let rule = json!({"apiGroups": [""], "verbs": verbs, "resources": resources});
    json!({"metadata": {"name": name}, "rules": [rule]})
}

pub(super) fn binding(account: &str, (kind, role): (&str, &str)) -> Value {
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

fn access_review(client: &Client, verb: &str, resource: &str) -> Value {
    let attributes = json!({"verb": verb, "resource": resource, "namespace": "default"});
    let review = json!({"spec": {"resourceAttributes": attributes}});
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    client.post(path, &review).expect_status(201)["status"]["allowed"].take()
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
        .expect_status(403);
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": "1"});
    operator
        .patch(&path, &json!({"metadata": {"ownerReferences": [owner]}}))
        .expect_status(403);
    viewer
        .get(&format!("{PODS}/any/exec?command=sh"))
        .expect_error(403, "pods/exec");
    assert_eq!(
        [
            access_review(&viewer, "list", "pods"),
            access_review(&viewer, "get", "secrets")
        ],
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
fn service_account_permissions_follow_its_bindings_and_lifetime() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    cluster.create(ACCOUNTS, &named("app"));
    let token = token(&cluster, "app", &json!({}));
    let app = admin.with_token(&token);
    app.get("/api/v1").expect_status(200);
    let refusal = "User \"system:serviceaccount:default:app\" cannot list resource \"configmaps\"";
    app.get(CONFIG_MAPS).expect_error(403, refusal);
    admin
        .with_token(&format!("{token}x"))
        .get("/api/v1")
        .expect_status(401);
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
    app.post(CONFIG_MAPS, &config_map("a", "1"))
        .expect_status(201);
    assert_eq!(watch.summaries(1), ["ADDED a"]);
    app.delete(&format!("{CONFIG_MAPS}/a")).expect_status(403);
    app.get("/api/v1/namespaces/kube-system/configmaps")
        .expect_status(403);

    admin
        .delete(&format!("{BINDINGS}/app-maps"))
        .expect_status(200);
    admin.delete(&format!("{CONFIG_MAPS}/a")).expect_status(200);
    watch.assert_closed();
    admin.delete(&format!("{ACCOUNTS}/app")).expect_status(200);
    cluster.create(ACCOUNTS, &named("app"));
    app.get("/api/v1")
        .expect_error(401, "service account does not exist");
}

#[test]
fn a_token_is_valid_only_for_its_audience_and_while_its_pod_lives() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let foreign = token(&cluster, "default", &json!({"audiences": ["vault"]}));
    admin
        .with_token(&foreign)
        .get("/api")
        .expect_error(401, "audience");
    let review = json!({"spec": {"token": foreign, "audiences": ["vault"]}});
    assert_eq!(
        cluster.create(TOKEN_REVIEWS, &review)["status"]["authenticated"],
        true
    );

    let pod = cluster.deploy("web", 1).remove(0);
    let bound = json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod}});
    let client = admin.with_token(&token(&cluster, "default", &bound));
    client.get("/api").expect_status(200);
    admin.delete(&format!("{PODS}/{pod}")).expect_status(200);
    cluster.wait_until_gone(&format!("{PODS}/{pod}"));
    client.get("/api").expect_error(401, "pod has ended");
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
        client.get("/api").expect_status(200);
        client
    };
    cluster.create(NAMESPACES, &named("team"));
    let of_first_namespace = new_client();
    admin.delete(&team).expect_status(200);
    cluster.wait_until_gone(&team);
    cluster.create(NAMESPACES, &named("team"));
    let of_second_namespace = new_client();
    of_first_namespace.get("/api").expect_status(401);

    admin.delete(&account).expect_status(200);
    of_second_namespace.get("/api").expect_status(401);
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
        client.with_token(&text(&issued.expect_status(201), "/status/token"))
    };
    let first = request_token(&cluster.client("ada", "--role admin"));
    let second = request_token(&first);
    let of_other_client = request_token(&cluster.admin);
    second.get("/api").expect_status(200);

    run(cluster.node(), "client rm ada");
    for client in [first, second] {
        client.get("/api").expect_error(401, "was removed");
    }
    of_other_client.get("/api").expect_status(200);
}

#[test]
fn a_token_lives_for_at_most_a_day() {
    let cluster = Cluster::start(1);
    let request = json!({"spec": {"expirationSeconds": 10 * 365 * 86_400}});
    let issued = cluster.create(&format!("{ACCOUNTS}/default/token"), &request);
    assert_eq!(issued["spec"]["expirationSeconds"], 86_400);
}

#[test]
fn emergency_rotation_revokes_all_tokens() {
    let cluster = Cluster::start(1);
    // The rotation keeps the client's record, so only the new key can invalidate this token.
    let old = token(&cluster, "default", &json!({}));
    run(cluster.node(), "ca --rotate --emergency --yes");

    let admin = cluster.client("successor", "--role admin");
    let issued = admin.post(&format!("{ACCOUNTS}/default/token"), &json!({}));
    let new = text(&issued.expect_status(201), "/status/token");
    admin.with_token(&new).get("/api").expect_status(200);
    admin.with_token(&old).get("/api").expect_status(401);
}

#[test]
fn emergency_rotation_closes_the_watches_of_tokens() {
    let cluster = Cluster::start(1);
    cluster.create(ACCOUNTS, &named("app"));
    cluster.create(ROLES, &role("maps", &["list", "watch"], &["configmaps"]));
    cluster.create(BINDINGS, &binding("app", ("Role", "maps")));
    let app = cluster
        .admin
        .with_token(&token(&cluster, "app", &json!({})));
    let mut watch = app.watch(CONFIG_MAPS, "labelSelector=none");
    run(cluster.node(), "ca --rotate --emergency --yes");
    watch.assert_closed();
}

#[test]
fn bindings_tokens_and_pods_allow_no_privilege_escalation() {
    let cluster = Cluster::start(1);
    let operator = cluster.client("otto", "--role operator");
    let cluster_bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    let all = binding("root", ("ClusterRole", "cluster-admin"));
    cluster.create(ACCOUNTS, &named("root"));
    operator.post(BINDINGS, &all).expect_status(403);
    cluster.create(cluster_bindings, &all);
    operator
        .post(&format!("{ACCOUNTS}/root/token"), &json!({}))
        .expect_status(403);
    let mut workload = deployment("web", 1);
    workload["spec"]["template"]["spec"]["serviceAccountName"] = json!("root");
    operator.post(DEPLOYMENTS, &workload).expect_status(403);
    cluster.create(DEPLOYMENTS, &workload);
    let pods = cluster.wait_for(PODS, "/items/0/status/phase", &json!("Running"));
    let pod = text(&pods, "/items/0/metadata/name");
    for stream in ["exec?command=sh&stdout=true", "attach", "portforward"] {
        operator
            .get(&format!("{PODS}/{pod}/{stream}"))
            .expect_status(403);
    }
}

#[test]
fn only_admins_impersonate() {
    let cluster = Cluster::start(1);
    let viewer = cluster.client("vera", "--role viewer");
    let as_user = |user| cluster.admin.with("Impersonate-User", user);
    as_user("vera").get(CONFIG_MAPS).expect_status(200);
    as_user("vera")
        .get(SECRETS)
        .expect_error(403, "User \"vera\"");
    as_user("stranger").get(CONFIG_MAPS).expect_status(403);
    let account = as_user("system:serviceaccount:default:default");
    assert_eq!(access_review(&account, "list", "pods"), false);
    cluster.create(BINDINGS, &binding("default", ("ClusterRole", "view")));
    assert_eq!(access_review(&account, "list", "pods"), true);
    let in_group = as_user("vera").with("Impersonate-Group", "system:masters");
    in_group.get(SECRETS).expect_error(400, "system:masters");
    let as_admin = viewer.with("Impersonate-User", "root");
    as_admin
        .get(SECRETS)
        .expect_error(403, "cannot impersonate");
}

#[test]
fn revoking_a_client_closes_its_watches() {
    let cluster = Cluster::start(1);
    let viewer = cluster.client("vera", "--role viewer");
    let mut watch = viewer.watch(CONFIG_MAPS, "labelSelector=none");
    run(cluster.node(), "client rm vera");
    watch.assert_closed();
    viewer.get(CONFIG_MAPS).expect_error(401, "no longer valid");
}

#[test]
fn deleted_built_in_object_is_recreated_with_a_new_uid() {
    let cluster = Cluster::start(1);
    for (path, pointer) in [
        (format!("{ACCOUNTS}/default"), "/metadata/uid"),
        (format!("{CONFIG_MAPS}/kube-root-ca.crt"), "/details/uid"),
    ] {
        let deleted = text(&cluster.admin.delete(&path).expect_status(200), pointer);
        let present = text(
            &cluster.admin.get(&path).expect_status(200),
            "/metadata/uid",
        );
        assert!(!deleted.is_empty());
        assert_ne!(deleted, present, "{path}");
    }
}
