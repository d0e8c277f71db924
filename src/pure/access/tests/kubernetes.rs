//! Roles and bindings, and writes of Kubernetes documents.

use swarmr_spec::NetworkId;
use swarmr_spec::namespace::{NamespaceRoles, NamespaceSpec, qualify};
use swarmr_state::objects::rejected::Kind;
use swarmr_state::{DocumentChange, DocumentContent, DocumentKey, DocumentWrite};

use super::conditions::race;
use super::*;
use crate::rbac::{Attributes, Rbac, Subject, initial_roles};
use crate::{account_proposal, namespaced_proposal};

const KUBE: NetworkId = NetworkId::from_bits(100);
const ROBOT: &str = "system:serviceaccount:team:robot";

fn team() -> NamespaceRoles {
    serde_json::from_value(json!({"team": "operator", "lab": "viewer"})).unwrap()
}

fn person(role: ClientRole, namespaces: NamespaceRoles) -> Subject {
    Subject::Person {
        name: "ann".to_owned(),
        role,
        namespaces,
    }
}

fn robot() -> Subject {
    Subject::account(ROBOT).unwrap()
}

fn object(kind: &str, namespace: &str, name: &str, mut fields: Value) -> Value {
    fields["kind"] = kind.into();
    fields["metadata"] = json!({"namespace": namespace, "name": name});
    fields
}

fn role(namespace: &str, name: &str, [verb, group, resource]: [&str; 3]) -> Value {
    let rule = json!({"verbs": [verb], "apiGroups": [group], "resources": [resource]});
    let kind = if namespace.is_empty() {
        "ClusterRole"
    } else {
        "Role"
    };
    object(kind, namespace, name, json!({"rules": [rule]}))
}

/// Binds a role to the account `robot` of the namespace `team`.
fn binding(namespace: &str, (kind, name): (&str, &str)) -> Value {
    let subject = json!({"kind": "ServiceAccount", "namespace": "team", "name": "robot"});
    let fields = json!({"roleRef": {"kind": kind, "name": name}, "subjects": [subject]});
    let own = if namespace.is_empty() {
        "ClusterRoleBinding"
    } else {
        "RoleBinding"
    };
    object(own, namespace, name, fields)
}

fn key_of(object: &Value) -> DocumentKey {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let kind = text(&object["kind"]).to_lowercase();
    let resource = match kind.as_str() {
        "deployment" => "deployments.apps".to_owned(),
        "ingress" => "ingresses.networking.k8s.io".to_owned(),
        _ if kind.contains("role") => format!("{kind}s.rbac.authorization.k8s.io"),
        _ => format!("{kind}s"),
    };
    let metadata = &object["metadata"];
    DocumentKey::new(
        &resource,
        &text(&metadata["namespace"]),
        &text(&metadata["name"]),
    )
}

fn workload(namespace: &str, container: Value, is_privileged: bool) -> ServiceSpec {
    let mut spec = web(container, is_privileged);
    spec.name = qualify(namespace, "web");
    spec.task_template.networks = serde_json::from_value(json!([{"Target": KUBE}])).unwrap();
    let settings = json!({"Kind": "config", "Name": "settings", "Kubernetes": true});
    let extension = json!({"HostConfig": {"Privileged": is_privileged},
        "TaskVolumes": [{"Name": "settings", "Files": [{"From": settings}]}],
        "Kubernetes": {"Name": "web", "ServiceAccount": "robot", "PullSecrets": ["registry"]}});
    spec.swarmr = serde_json::from_value(extension).unwrap();
    spec
}

impl Cluster {
    fn with_kubernetes() -> Self {
        let mut cluster = Self::new();
        for name in ["team", "lab", "kube-system"] {
            let spec = NamespaceSpec {
                name: name.to_owned(),
                ..NamespaceSpec::default()
            };
            cluster.apply(Op::WriteNamespace {
                version: None,
                spec: Box::new(spec),
            });
        }
        cluster.apply(Op::CreateNetwork {
            id: KUBE,
            spec: serde_json::from_value(json!({"Name": "kube"})).unwrap(),
        });
        initial_roles().iter().for_each(|it| cluster.store(it));
        cluster
    }

    fn write(&self, object: &Value, effects: Vec<Op>) -> Op {
        let key = key_of(object);
        let content = DocumentContent {
            uid: key.to_string(),
            body: SecretPayload::new(object.to_string()),
            service: (object["kind"] == "Deployment").then_some(WEB),
            ..DocumentContent::default()
        };
        let change = DocumentChange {
            version: self.0.document(&key).map(|it| it.meta.version),
            content: Some(content),
            key,
        };
        Op::WriteDocuments(Box::new(DocumentWrite {
            changes: vec![change],
            effects,
            seen: self.0.index(),
            guards: Vec::new(),
        }))
    }

    fn store(&mut self, object: &Value) {
        self.apply(self.write(object, Vec::new()));
    }

    fn deploy(&self, spec: ServiceSpec) -> Op {
        let deployment = object(
            "Deployment",
            self.0.namespace_of(&spec.name),
            "web",
            json!({}),
        );
        self.write(&deployment, vec![create(WEB, spec)])
    }

    fn authorize_team(&self, op: &Op) -> Result<(), Denied> {
        namespaced_proposal(&team(), op, &self.0)
    }

    fn authorize_team_write(&self, object: &Value) -> Result<(), Denied> {
        self.authorize_team(&self.write(object, Vec::new()))
    }

    /// `request` is `VERB RESOURCE[.GROUP][/SUBRESOURCE] [NAMESPACE [NAME]]`, or `VERB /PATH`.
    fn allows(&self, subject: &Subject, request: &str) -> bool {
        let mut words = request.split(' ');
        let [verb, target, namespace, name] = [(); 4].map(|()| words.next().unwrap_or_default());
        let (resource, subresource) = target.split_once('/').unwrap_or((target, ""));
        let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
        let path = if resource.is_empty() { target } else { "" };
        let request = Attributes {
            verb,
            group,
            resource,
            subresource,
            namespace,
            name,
            path,
        };
        let rbac = Rbac::new(&self.0);
        let is_allowed = rbac.allows(subject, &request);
        let by_name = rbac.allows_named(&subject.user_name(), &subject.groups(), &request);
        assert_eq!(by_name, is_allowed, "{request:?}");
        is_allowed
    }
}

#[test]
fn users_have_the_rights_of_their_role() {
    let cluster = Cluster::with_kubernetes();
    let everywhere = |role| person(role, NamespaceRoles::default());
    let users = [
        ('v', everywhere(ClientRole::Viewer)),
        ('n', person(ClientRole::Operator, team())),
        ('o', everywhere(ClientRole::Operator)),
        ('a', everywhere(ClientRole::Admin)),
    ];
    for (request, allowed) in [
        ("get /apis/apps/v1", "vnoa"),
        (
            "create selfsubjectaccessreviews.authorization.k8s.io",
            "vnoa",
        ),
        ("list nodes", "vnoa"),
        ("get pods/log lab", "vnoa"),
        ("get namespaces  team", "vnoa"),
        ("get namespaces team other", "voa"),
        ("list namespaces team", "voa"),
        ("list pods", "voa"),
        ("get pods other", "voa"),
        ("list persistentvolumes team", "voa"),
        ("list secrets team", "noa"),
        ("list secrets lab", "oa"),
        ("get pods/exec team", "noa"),
        ("get pods/proxy lab", "oa"),
        ("create widgets.example.test team", "noa"),
        ("create roles.rbac.authorization.k8s.io team", "noa"),
        ("patch nodes team", "oa"),
        ("delete nodes", "a"),
        ("update resourcequotas team", "a"),
        ("patch namespaces team team", "a"),
        ("create clusterroles.rbac.authorization.k8s.io", "a"),
        ("create tokenreviews.authentication.k8s.io", "a"),
        ("impersonate serviceaccounts team", "a"),
    ] {
        let may = users.iter().filter(|it| cluster.allows(&it.1, request));
        assert_eq!(String::from_iter(may.map(|it| it.0)), allowed, "{request}");
    }
}

#[test]
fn accounts_have_the_rights_of_their_bindings() {
    let mut cluster = Cluster::with_kubernetes();
    let before = Rbac::new(&cluster.0);
    assert!(cluster.allows(&robot(), "get /version"));
    assert!(!cluster.allows(&robot(), "get pods team"));
    cluster.store(&binding("team", ("ClusterRole", "admin")));
    assert!(!before.is_current(&cluster.0));
    let mut extra = role("", "widgets", ["get", "example.test", "*/scale"]);
    extra["metadata"]["labels"] = json!({"rbac.authorization.k8s.io/aggregate-to-view": "true"});
    cluster.store(&extra);
    let mut named = role("lab", "one", ["*", "", "secrets"]);
    named["rules"][0]["resourceNames"] = json!(["a"]);
    cluster.store(&named);
    cluster.store(&binding("lab", ("Role", "one")));
    cluster.store(&role("", "reader", ["get", "*", "*"]));
    cluster.store(&binding("kube-system", ("ClusterRole", "reader")));
    for (request, is_allowed) in [
        ("delete deployments.apps team", true),
        ("get pods/exec team", true),
        ("get widgets.example.test/scale team", true),
        ("get widgets.example.test team", false),
        ("list pods", false),
        ("get secrets lab a", true),
        ("get secrets lab b", false),
        ("list secrets lab", false),
        ("get pods/log kube-system", true),
        ("get pods/exec kube-system", false),
        ("get nodes kube-system", false),
    ] {
        assert_eq!(cluster.allows(&robot(), request), is_allowed, "{request}");
    }
    assert!(!Rbac::new(&cluster.0).is_admin(&robot()));
    cluster.store(&binding("", ("ClusterRole", "cluster-admin")));
    assert!(Rbac::new(&cluster.0).is_admin(&robot()));
}

#[test]
fn updated_rights_equal_rebuilt_ones_between_any_two_states() {
    let mut cluster = Cluster::with_kubernetes();
    let plain = role("", "widgets", ["get", "example.test", "widgets"]);
    let mut aggregated = plain.clone();
    aggregated["metadata"]["labels"] =
        json!({"rbac.authorization.k8s.io/aggregate-to-view": "true"});
    let mut of_group = binding("team", ("Role", "one"));
    of_group["subjects"] = json!([{"kind": "Group", "name": "system:authenticated"}]);
    let mut states = vec![cluster.0.clone()];
    for written in [
        binding("team", ("Role", "one")),
        role("team", "one", ["get", "", "secrets"]),
        binding("team", ("ClusterRole", "admin")),
        binding("", ("ClusterRole", "widgets")),
        aggregated,
        role("team", "one", ["list", "", "pods"]),
        plain,
        of_group,
    ] {
        cluster.store(&written);
        states.push(cluster.0.clone());
    }
    let mut rbac = Rbac::new(&cluster.0);
    for first in &states {
        for state in states.iter().flat_map(|second| [first, second]) {
            rbac.update(state);
            assert!(rbac.is_current(state));
            assert_eq!(
                rbac.rules(&robot(), "team"),
                Rbac::new(state).rules(&robot(), "team")
            );
        }
    }
}

#[test]
fn bindings_grant_no_rights_to_users() {
    let mut cluster = Cluster::with_kubernetes();
    let mut all = binding("", ("ClusterRole", "cluster-admin"));
    all["subjects"] =
        json!([{"kind": "User", "name": "ann"}, {"kind": "Group", "name": "system:authenticated"}]);
    cluster.store(&all);
    let viewer = person(ClientRole::Viewer, NamespaceRoles::default());
    assert!(!cluster.allows(&viewer, "get secrets team"));
    assert!(cluster.allows(&robot(), "get secrets team"));
}

#[test]
fn an_operator_grants_only_what_it_holds() {
    let mut cluster = Cluster::with_kubernetes();
    for held in [
        role("team", "a", ["*", "", "secrets"]),
        role("team", "a", ["get", "*", "*"]),
        role("team", "a", ["*", "example.test", "*"]),
        role("team", "a", ["delete", "", "nodes"]),
        binding("team", ("ClusterRole", "admin")),
    ] {
        assert_eq!(cluster.authorize_team_write(&held), Ok(()), "{held}");
    }
    let rbac = "rbac.authorization.k8s.io";
    let mut foreign = binding("team", ("ClusterRole", "view"));
    foreign["subjects"][0]["namespace"] = "lab".into();
    let mut everyone = foreign.clone();
    everyone["subjects"] = json!([{"kind": "Group", "name": "system:serviceaccounts"}]);
    let mut huge = role("team", "a", ["get", "", "pods"]);
    for list in ["verbs", "apiGroups", "resources"] {
        huge["rules"][0][list] = json!(vec!["a"; 1_000]);
    }
    for (object, reason) in [
        (role("team", "a", ["*", "", "*"]), "not currently held"),
        (
            role("team", "a", ["update", "", "resourcequotas"]),
            "update resourcequotas in namespace team",
        ),
        (
            role("team", "a", ["*", rbac, "roles"]),
            "not currently held",
        ),
        (role("team", "a", ["bind", rbac, "clusterroles"]), "bind"),
        (binding("team", ("ClusterRole", "cluster-admin")), "* *.*"),
        (binding("team", ("Role", "later")), "does not exist"),
        (foreign, "outside namespace team"),
        (everyone, "in the whole cluster"),
        (huge, "too large"),
    ] {
        assert_denied(cluster.authorize_team_write(&object), reason);
    }
    let quota = object("ResourceQuota", "team", "a", json!({}));
    for reserved in [quota, binding("", ("ClusterRole", "view"))] {
        let op = cluster.write(&reserved, Vec::new());
        assert_denied(cluster.authorize(&op), "only admins write");
    }
    let outside = cluster.authorize_team_write(&object("ConfigMap", "lab", "a", json!({})));
    assert_eq!(outside.unwrap_err().needs, ClientRole::Operator);
    cluster.store(&role("team", "a", ["*", "*", "*"]));
    let weaker = role("team", "a", ["get", "", "pods"]);
    assert_denied(cluster.authorize_team_write(&weaker), "reserved for admins");
}

#[test]
fn an_account_grants_what_it_holds_or_may_bind() {
    let mut cluster = Cluster::with_kubernetes();
    cluster.store(&binding("team", ("ClusterRole", "view")));
    let writes = |cluster: &Cluster, object: &Value| {
        let op = cluster.write(object, Vec::new());
        account_proposal(ROBOT, Some(&team()), &op, &cluster.0)
    };
    let edit = binding("team", ("ClusterRole", "edit"));
    assert_eq!(
        writes(&cluster, &role("team", "a", ["get", "", "pods"])),
        Ok(())
    );
    assert_denied(
        writes(&cluster, &role("team", "a", ["get", "", "secrets"])),
        "get secrets",
    );
    assert_denied(writes(&cluster, &edit), "not currently held");
    cluster.store(&role(
        "team",
        "binder",
        ["bind", "rbac.authorization.k8s.io", "clusterroles"],
    ));
    cluster.store(&binding("team", ("Role", "binder")));
    assert_eq!(writes(&cluster, &edit), Ok(()));
}

#[test]
fn a_namespaces_operator_runs_ordinary_workloads() {
    let mut cluster = Cluster::with_kubernetes();
    cluster.store(&binding("team", ("ClusterRole", "edit")));
    let claim = |source| json!({"Mounts": [{"Source": source, "Target": "/d"}]});
    let deploy = |spec| cluster.authorize_team(&cluster.deploy(spec));
    let own = claim("team_pvc-data-web-{{.Task.Ordinal}}");
    assert_eq!(deploy(workload("team", own, false)), Ok(()));
    assert_denied(
        deploy(workload("team", claim("lab_pvc-data"), false)),
        "not in namespace team",
    );
    assert_denied(deploy(workload("team", json!({}), true)), "Privileged");
    let mut aliased = workload("team", json!({}), false);
    aliased.task_template.networks[0].aliases = vec!["example.com".to_owned()];
    assert_denied(deploy(aliased), "has a dot");

    let expose = |mut spec: Value| {
        spec["Name"] = "team_web".into();
        spec["Network"] = json!(KUBE);
        let effect = Op::WriteSelectorService {
            version: None,
            spec: serde_json::from_value(spec).unwrap(),
        };
        cluster.authorize_team(
            &cluster.write(&object("Service", "team", "web", json!({})), vec![effect]),
        )
    };
    let route = |host| json!({"Routes": [{"Host": host, "Port": 80}]});
    assert_eq!(expose(route("a.test")), Ok(()));
    assert!(expose(route("*")).unwrap_err().why.contains("all hosts"));
    assert_denied(expose(json!({"ApiServer": true})), "Kubernetes API");
    let ingress = |rule| object("Ingress", "team", "a", json!({"spec": {"rules": [rule]}}));
    assert_eq!(
        cluster.authorize_team_write(&ingress(json!({"host": "a.test"}))),
        Ok(())
    );
    assert!(cluster.authorize_team_write(&ingress(json!({}))).is_err());
}

#[test]
fn a_workload_with_a_stronger_account_is_reserved_with_all_that_it_uses() {
    let mut cluster = Cluster::with_kubernetes();
    cluster.store(&binding("", ("ClusterRole", "view")));
    let claim = json!({"Mounts": [{"Source": "team_pvc-data", "Target": "/d"}]});
    let deploy = cluster.deploy(workload("team", claim, false));
    assert_denied(
        cluster.authorize_team(&deploy),
        "service account team/robot",
    );
    assert_eq!(cluster.authorize(&deploy), Ok(()));
    assert_eq!(
        account_proposal(ROBOT, Some(&team()), &deploy, &cluster.0),
        Ok(())
    );
    let other = "system:serviceaccount:team:other";
    assert_denied(
        account_proposal(other, Some(&team()), &deploy, &cluster.0),
        "do not hold",
    );
    cluster.apply(deploy);
    for (kind, name) in [
        ("Deployment", "web"),
        ("ConfigMap", "settings"),
        ("Secret", "registry"),
        ("ServiceAccount", "robot"),
        ("PersistentVolumeClaim", "data"),
    ] {
        let used = object(kind, "team", name, json!({}));
        assert_denied(cluster.authorize_team_write(&used), "team_web");
    }
    let unused = object("Secret", "team", "settings", json!({}));
    assert_eq!(cluster.authorize_team_write(&unused), Ok(()));
    let roles = team();
    let service = cluster.0.service(WEB).unwrap();
    let policy = cluster.policy().limited_to(Some(&roles));
    assert_denied(policy.existing_service(service), "service account");
}

fn by_admin(mut op: Op) -> Op {
    if let Op::WriteDocuments(write) = &mut op {
        let change = &mut write.changes[0];
        let content = change.content.as_mut().unwrap();
        content.by_admin = crate::rbac::records_author(&change.key, content);
    }
    op
}

/// Returns a cluster with an admin's release `shop`, whose workload the Service `front` selects.
fn with_release(is_privileged: bool) -> Cluster {
    let mut cluster = Cluster::with_kubernetes();
    let mut deployment = object("Deployment", "team", "web", json!({}));
    deployment["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": "shop"});
    let mut spec = workload("team", json!({"Labels": {"app": "web"}}), is_privileged);
    let extension = spec.swarmr.as_mut().unwrap();
    extension.kubernetes.as_mut().unwrap().uid = key_of(&deployment).to_string();
    cluster.apply(by_admin(
        cluster.write(&deployment, vec![create(WEB, spec)]),
    ));
    let front = json!({"Name": "team_front", "Network": KUBE, "Kubernetes": true,
        "Selector": {"MatchLabels": {"app": "web"}}});
    let effect = Op::WriteSelectorService {
        version: None,
        spec: serde_json::from_value(front).unwrap(),
    };
    cluster.apply(cluster.write(&object("Service", "team", "front", json!({})), vec![effect]));
    cluster
}

#[test]
fn an_admins_service_and_ingress_are_reserved_with_their_workload() {
    let paths = json!([{"backend": {"service": {"name": "front"}}}]);
    let rules = json!({"spec": {"rules": [{"host": "a.test", "http": {"paths": paths}}]}});
    for stored in [
        object("Service", "team", "front", json!({})),
        object("Ingress", "team", "site", rules),
    ] {
        for is_privileged in [false, true] {
            let mut cluster = with_release(is_privileged);
            let mut changed = stored.clone();
            changed["metadata"]["labels"] = json!({"a": "b"});
            cluster.store(&stored);
            assert_eq!(cluster.authorize_team_write(&changed), Ok(()));

            cluster.apply(by_admin(cluster.write(&stored, Vec::new())));
            assert_eq!(
                cluster.authorize_team_write(&changed).is_err(),
                is_privileged
            );
            let write_as = |account: &str, object: &Value| {
                let op = cluster.write(object, Vec::new());
                account_proposal(account, Some(&team()), &op, &cluster.0)
            };
            assert_eq!(write_as(ROBOT, &changed), Ok(()));
            let other = "system:serviceaccount:team:other";
            assert_eq!(write_as(other, &changed).is_err(), is_privileged);
            let mut reported = stored.clone();
            reported["status"] = json!({"loadBalancer": {}});
            assert_eq!(write_as(other, &reported), Ok(()));
        }
    }
}

#[test]
fn an_admins_helm_release_is_reserved_with_its_workload() {
    let write = |is_privileged, release: &str| {
        let name = format!("sh.helm.release.v1.{release}.v2");
        with_release(is_privileged).authorize_team_write(&object(
            "Secret",
            "team",
            &name,
            json!({}),
        ))
    };
    assert_denied(write(true, "shop"), "an admin installed release shop");
    assert_eq!(write(true, "shop.v1"), Ok(()));
    assert_eq!(write(false, "shop"), Ok(()));
}

#[test]
fn an_untrusted_account_is_told_to_restart_adopted_pods() {
    let cluster = with_release(true);
    let op = cluster.write(&object("Secret", "team", "registry", json!({})), Vec::new());
    assert_denied(
        account_proposal(ROBOT, Some(&team()), &op, &cluster.0),
        "kubectl rollout restart",
    );
}

#[test]
fn write_fails_if_rights_changed_after_authorization() {
    let deploy = |written: Value| {
        let cluster = Cluster::with_kubernetes();
        let op = cluster.deploy(workload("team", json!({}), false));
        race(cluster, op, |it| it.store(&written))
    };
    for namespace in ["", "team", "lab"] {
        let granted = binding(namespace, ("ClusterRole", "cluster-admin"));
        assert_eq!(deploy(granted), Err(Kind::Document), "{namespace}");
    }
    assert_eq!(deploy(role("lab", "a", ["*", "*", "*"])), Ok(()));

    let bind = |written: Value| {
        let mut cluster = Cluster::with_kubernetes();
        cluster.store(&role("team", "a", ["get", "", "pods"]));
        let op = cluster.write(&binding("team", ("Role", "a")), Vec::new());
        race(cluster, op, |it| it.store(&written))
    };
    assert_eq!(
        bind(role("team", "a", ["*", "*", "*"])),
        Err(Kind::Document)
    );
    assert_eq!(bind(binding("team", ("ClusterRole", "view"))), Ok(()));

    let cluster = Cluster::with_kubernetes();
    let op = cluster.write(
        &object("ConfigMap", "team", "settings", json!({})),
        Vec::new(),
    );
    let admin = |it: &mut Cluster| it.apply(it.deploy(workload("team", json!({}), true)));
    assert_eq!(race(cluster, op, admin), Err(Kind::Service));
}
