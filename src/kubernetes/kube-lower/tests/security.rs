//! Tests that every security setting either has its effect or is refused.

use swarmr_spec::extension::PodField;

use super::*;

#[test]
fn a_containers_security_context_overrides_its_pods() {
    let shared = json!({
        "runAsUser": 1000, "runAsGroup": 0, "runAsNonRoot": true, "fsGroup": 7, "supplementalGroups": [8, 9],
        "seccompProfile": {"type": "RuntimeDefault"}, "seLinuxOptions": {"level": "s0:c1"},
        "sysctls": [{"name": "net/ipv4/conf/eth0.1/rp_filter", "value": "1"}],
    });
    let own = json!({
        "runAsUser": 0, "runAsNonRoot": false, "readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false,
        "seccompProfile": {"type": "Unconfined"}, "appArmorProfile": {"type": "Unconfined"},
        "capabilities": {"add": ["NET_ADMIN", "chown"], "drop": ["ALL", "CHOWN"]},
    });
    let spec = lowered(
        json!({"securityContext": shared, "hostPID": true, "containers": [
            {"name": "app", "image": "app:1", "securityContext": own},
            {"name": "other", "image": "app:1", "securityContext": {"privileged": true}},
        ]}),
    );
    let [main, other] = Vec::from_iter(spec.containers())[..] else {
        panic!()
    };
    assert_eq!(
        (
            main.spec.user.as_str(),
            main.options.run_as_non_root,
            main.spec.read_only
        ),
        ("0:0", false, true)
    );
    assert_eq!(
        (other.spec.user.as_str(), other.options.run_as_non_root),
        ("1000:0", true)
    );
    assert_eq!(main.spec.capability_add, ["CAP_NET_ADMIN"]);
    assert_eq!(main.spec.capability_drop, ["ALL", "CAP_CHOWN"]);
    assert_eq!(
        main.spec.other["Privileges"],
        json!({
            "NoNewPrivileges": true, "Seccomp": {"Mode": "unconfined"}, "AppArmor": {"Mode": "disabled"},
            "SELinuxContext": {"Level": "s0:c1"},
        })
    );
    assert_eq!(other.spec.other["Privileges"]["Seccomp"]["Mode"], "default");
    let host = other.host_config.unwrap();
    assert_eq!((host.privileged, host.pid_mode.as_str()), (true, "host"));
    assert!(!main.host_config.unwrap().privileged);
    assert_eq!(
        (&other.spec.groups, spec.extension().fs_group),
        (&vec!["8".to_owned(), "9".to_owned()], Some(7))
    );
    assert_eq!(main.spec.sysctls["net.ipv4.conf.eth0/1.rp_filter"], "1");
}

#[test]
fn a_group_alone_keeps_the_images_user() {
    let spec = lowered(pod(
        json!({"securityContext": {"runAsGroup": 5}}),
        json!({}),
    ));
    assert_eq!(spec.task_template.container_spec.user, ":5");
}

#[test]
fn protections_that_would_have_no_effect_are_refused() {
    let local = json!({"type": "Localhost", "localhostProfile": "strict"});
    let token = |source: Value| json!({"volumes": [{"name": "a", "projected": {"sources": [{"serviceAccountToken": source}]}}]});
    let mut cluster = Cluster::new();
    for (spec, field) in [
        (
            json!({"securityContext": {"seccompProfile": local}}),
            "securityContext.seccompProfile.localhostProfile",
        ),
        (
            json!({"securityContext": {"appArmorProfile": local}}),
            "securityContext.appArmorProfile.localhostProfile",
        ),
        (
            json!({"securityContext": {"supplementalGroupsPolicy": "Strict"}}),
            "securityContext.supplementalGroupsPolicy",
        ),
        (json!({"hostUsers": false}), "hostUsers"),
        (json!({"runtimeClassName": "gvisor"}), "runtimeClassName"),
        (
            token(json!({"path": "t", "expirationSeconds": 600})),
            "volumes[0].projected.sources[0].serviceAccountToken.expirationSeconds",
        ),
    ] {
        let refusal = cluster.refusal(
            Kind::Deployment,
            workload("web", json!({}), pod(spec, json!({}))),
        );
        assert_has(
            &refusal,
            &["422", &format!("spec.template.spec.{field}: Forbidden")],
        );
    }
    let balancer = |fields| {
        object(
            "web",
            merged(
                json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}}),
                fields,
            ),
        )
    };
    let ranges = balancer(json!({"spec": {"loadBalancerSourceRanges": ["10.0.0.0/8"]}}));
    assert_has(
        &cluster.refusal(Kind::Service, ranges),
        &["422", "spec.loadBalancerSourceRanges"],
    );
    let internal = balancer(
        json!({"metadata": {"annotations": {"networking.gke.io/load-balancer-type": "Internal"}}}),
    );
    assert_has(
        &cluster.refusal(Kind::Service, internal),
        &[
            "422",
            "metadata.annotations[networking.gke.io/load-balancer-type]",
        ],
    );
}

#[test]
fn a_pods_labels_cannot_configure_its_service() {
    let labels = json!({"template": {"metadata": {"labels": {"swarmr.route": "a.test"}}}});
    let refusal = Cluster::new().refusal(Kind::Deployment, workload("web", labels, plain_pod()));
    assert_has(
        &refusal,
        &["422", "spec.template.metadata.labels[swarmr.route]"],
    );
}

#[test]
fn a_token_for_an_audience_is_not_the_token_for_the_api() {
    let source = json!({"serviceAccountToken": {"path": "token", "audience": "vault"}});
    let volume = json!({"name": "vault", "projected": {"sources": [source]}});
    let spec = lowered(pod(
        json!({"volumes": [volume], "automountServiceAccountToken": false}),
        json!({"volumeMounts": [{"name": "vault", "mountPath": "/vault"}]}),
    ));
    assert_eq!(Vec::from_iter(spec.token_audiences()), ["vault"]);
    assert!(!has_token(&spec));
}

fn has_token(spec: &ServiceSpec) -> bool {
    spec.pod_fields().any(|it| *it == PodField::Token)
}

#[test]
fn an_accounts_settings_apply_whichever_is_created_first() {
    let mut cluster = Cluster::new();
    let with_account = |name, more| {
        workload(
            name,
            json!({}),
            pod(
                merged(json!({"serviceAccountName": "robot"}), more),
                json!({}),
            ),
        )
    };
    let notices = cluster
        .create(Kind::Deployment, with_account("early", json!({})))
        .notices;
    assert_has(&notices[0], &["ServiceAccount robot does not exist"]);
    let account =
        json!({"automountServiceAccountToken": false, "imagePullSecrets": [{"name": "registry"}]});
    cluster.create(Kind::ServiceAccount, object("robot", account));
    cluster.create(Kind::Deployment, with_account("late", json!({})));
    for name in ["early", "late"] {
        let spec = cluster.spec(name);
        assert!(!has_token(&spec));
        assert_eq!(spec.workload().unwrap().pull_secrets, ["registry"]);
        assert_eq!(spec.workload().unwrap().revision, 1);
        assert_eq!(spec.task_template.force_update, u64::from(name == "early"));
    }
    cluster.create(
        Kind::Deployment,
        with_account("own", json!({"automountServiceAccountToken": true})),
    );
    assert!(has_token(&cluster.spec("own")));
    cluster.delete(Kind::ServiceAccount, "robot");
    cluster.patch(Kind::Deployment, "late", json!({"spec": {"replicas": 2}}));
    assert!(!has_token(&cluster.spec("late")));
}

#[test]
fn a_changed_account_changes_only_its_own_settings() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::ServiceAccount, object("robot", json!({})));
    let init = json!({"name": "first", "image": "app:1"});
    let settings = json!({"serviceAccountName": "robot", "initContainers": [init]});
    cluster.create(
        Kind::Deployment,
        workload("web", json!({}), pod(settings, json!({}))),
    );
    cluster.patch(Kind::Deployment, "web", json!({"spec": {"paused": true}}));
    let first = cluster.spec("web");
    // The template would get this limit if it were lowered again.
    let limits = json!([{"type": "Container", "default": {"memory": "64Mi"}}]);
    cluster.create(
        Kind::LimitRange,
        object("defaults", json!({"spec": {"limits": limits}})),
    );
    for mounts_token in [false, true] {
        let change = json!({"automountServiceAccountToken": mounts_token});
        let effects = cluster.patch(Kind::ServiceAccount, "robot", change).effects;
        // Without a planner, the first rollout is still active at the second change, and is paused.
        assert_eq!(effects.len(), if mounts_token { 2 } else { 1 });
        assert_eq!(has_token(&cluster.spec("web")), mounts_token);
    }
    assert_eq!(cluster.spec("web"), first);
}

#[test]
fn token_of_a_running_job_cannot_be_removed() {
    let mut cluster = Cluster::new();
    let spec = pod(
        json!({"serviceAccountName": "robot", "restartPolicy": "Never"}),
        json!({}),
    );
    cluster.create(
        Kind::Job,
        object("work", json!({"spec": {"template": {"spec": spec}}})),
    );
    let account = object("robot", json!({"automountServiceAccountToken": false}));
    assert_has(
        &cluster.refusal(Kind::ServiceAccount, account),
        &["422", "Job work already mount the token"],
    );
    assert_eq!(
        cluster
            .create(Kind::ServiceAccount, object("robot", json!({})))
            .effects,
        []
    );
}

fn enforcing(level: &str) -> Value {
    json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": level}}})
}

#[test]
fn the_baseline_standard_refuses_host_access() {
    let mut cluster = Cluster::new();
    cluster.patch(Kind::Namespace, SHOP, enforcing("baseline"));
    cluster.create(Kind::Deployment, workload("plain", json!({}), plain_pod()));
    for (spec, container, rule) in [
        (json!({"hostNetwork": true}), json!({}), "hostNetwork"),
        (
            json!({"volumes": [{"name": "a", "hostPath": {"path": "/"}}]}),
            json!({}),
            "hostPath",
        ),
        (
            json!({"securityContext": {"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}}),
            json!({}),
            "safe sysctls",
        ),
        (
            json!({"securityContext": {"seccompProfile": {"type": "Unconfined"}}}),
            json!({}),
            "seccomp",
        ),
        (
            json!({}),
            json!({"securityContext": {"privileged": true}}),
            "privileged",
        ),
        (
            json!({}),
            json!({"securityContext": {"capabilities": {"add": ["NET_RAW"]}}}),
            "capabilities",
        ),
        (
            json!({}),
            json!({"ports": [{"containerPort": 80, "hostPort": 80}]}),
            "hostPort",
        ),
    ] {
        let refusal = cluster.refusal(
            Kind::Pod,
            object("one", json!({"spec": pod(spec, container)})),
        );
        assert_has(
            &refusal,
            &["403", "violates PodSecurity \"baseline:latest\"", rule],
        );
    }
}

#[test]
fn the_restricted_standard_needs_every_workload_to_comply() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Deployment, workload("plain", json!({}), plain_pod()));
    let refusal = cluster.refused_patch(Kind::Namespace, SHOP, enforcing("restricted"));
    assert_has(
        &refusal,
        &[
            "422",
            "Deployment plain violates",
            "runAsNonRoot=true",
            "drop ALL",
        ],
    );
    cluster.delete(Kind::Deployment, "plain");
    cluster.patch(Kind::Namespace, SHOP, enforcing("restricted"));
    let strict = pod(
        json!({"securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}}}),
        json!({"securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}}}),
    );
    cluster.create(Kind::Deployment, workload("strict", json!({}), strict));
    assert_has(
        &cluster.refusal(Kind::Deployment, workload("plain", json!({}), plain_pod())),
        &["403", "restricted:latest"],
    );
    assert_has(
        &cluster.refused_patch(Kind::Namespace, SHOP, enforcing("strict")),
        &["422", "baseline or restricted"],
    );
}

#[test]
fn the_mode_warn_accepts_the_workload() {
    let mut cluster = Cluster::new();
    cluster.patch(
        Kind::Namespace,
        SHOP,
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/warn": "restricted"}}}),
    );
    let notices = cluster
        .create(Kind::Deployment, workload("plain", json!({}), plain_pod()))
        .notices;
    assert_has(
        &notices[0],
        &["would violate PodSecurity \"restricted:latest\""],
    );
}

#[test]
fn a_token_that_may_live_longer_than_the_default_gets_a_warning() {
    for (seconds, count) in [(3600, 0), (3607, 0), (86_400, 1)] {
        let source = json!({"serviceAccountToken": {"path": "t", "expirationSeconds": seconds}});
        let spec = json!({"volumes": [{"name": "a", "projected": {"sources": [source]}}]});
        let web = workload("web", json!({}), pod(spec, json!({})));
        let warnings = Cluster::new().create(Kind::Deployment, web).warnings;
        assert_eq!(warnings.len(), count, "{warnings:?}");
        assert!(warnings.iter().all(|it| it.contains("expirationSeconds")));
    }
}
