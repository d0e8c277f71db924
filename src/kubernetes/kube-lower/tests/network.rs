//! Tests of Services, Ingresses and network policies.

use swarmr_spec::extension::PortRef;
use swarmr_spec::routing::{HttpRoute, RouteTls};
use swarmr_state::SelectorService;

use super::*;
use crate::pending;

pub(super) fn service(name: &str, spec: Value) -> Value {
    let base = json!({"selector": {"app": name}, "ports": [{"name": "http", "port": 80, "targetPort": "web"}]});
    object(name, json!({"spec": merged(base, spec)}))
}

fn backend(service: &str) -> Value {
    json!({"service": {"name": service, "port": {"name": "http"}}})
}

pub(super) fn ingress(name: &str, path: &str, service: &str, more: Value) -> Value {
    let paths = json!([{"path": path, "pathType": "Prefix", "backend": backend(service)}]);
    merged(
        object(
            name,
            json!({"spec": {"rules": [{"host": "shop.test", "http": {"paths": paths}}]}}),
        ),
        more,
    )
}

pub(super) fn annotated(key: &str, value: &str) -> Value {
    ingress(
        "site",
        "/",
        "web",
        json!({"metadata": {"annotations": {key: value}}}),
    )
}

impl Cluster {
    pub(super) fn selector(&self, name: &str) -> Option<&SelectorService> {
        self.state
            .selector_service(&format!("{SHOP}_{name}"))
            .map(Arc::as_ref)
    }

    pub(super) fn routes(&self, name: &str) -> &[HttpRoute] {
        &self.selector(name).unwrap().spec.routes
    }

    /// Does what the leader's maintenance does after the state `settled`.
    fn refresh_since(&mut self, settled: &State) {
        for write in crate::outdated_services_since(&self.state, settled, 1) {
            self.commit(DocumentKey::new("", "", ""), None, write)
                .unwrap();
        }
    }

    fn addresses(&self, name: &str) -> Vec<String> {
        self.routes(name).iter().map(HttpRoute::address).collect()
    }
}

#[test]
fn a_service_keeps_its_address_and_an_unrelated_edit_changes_nothing() {
    let mut cluster = Cluster::new();
    assert_eq!(
        cluster
            .create(
                Kind::Service,
                service("web", json!({"sessionAffinity": "ClientIP"}))
            )
            .warnings,
        [""; 0]
    );
    let web = cluster.selector("web").unwrap().clone();
    assert_eq!(
        (web.spec.ports[0].target(), web.spec.sticky),
        (PortRef::Name("web".to_owned()), true)
    );
    assert_eq!(
        cluster
            .patch(
                Kind::Service,
                "web",
                json!({"metadata": {"labels": {"a": "b"}}})
            )
            .effects,
        []
    );
    cluster.patch(Kind::Service, "web", json!({"spec": {"type": "NodePort"}}));
    assert_eq!(cluster.selector("web").unwrap().address, web.address);
    cluster.delete(Kind::Service, "web");
    assert!(cluster.selector("web").is_none());
}

#[test]
fn services_of_every_type_are_lowered() {
    let mut cluster = Cluster::new();
    cluster.create(
        Kind::Service,
        service(
            "peers",
            json!({"clusterIP": "None", "publishNotReadyAddresses": true}),
        ),
    );
    let peers = cluster.selector("peers").unwrap();
    assert_eq!((peers.address, peers.spec.publish_not_ready), (None, true));
    cluster.create(
        Kind::Service,
        object(
            "far",
            json!({"spec": {"type": "ExternalName", "externalName": "db.example.com"}}),
        ),
    );
    assert_eq!(
        cluster.selector("far").unwrap().spec.external_name,
        "db.example.com"
    );
    let address = cluster
        .state
        .find_network("kube")
        .unwrap()
        .subnet
        .host(500)
        .unwrap();
    cluster.create(
        Kind::Service,
        service("fixed", json!({"clusterIP": address.to_string()})),
    );
    assert_eq!(cluster.selector("fixed").unwrap().address, Some(address));
    assert_has(
        &cluster.refusal(
            Kind::Service,
            service("out", json!({"clusterIP": "192.0.2.9"})),
        ),
        &["422", "valid range"],
    );
    let empty = cluster.create(Kind::Service, service("empty", json!({"selector": null})));
    assert_eq!(empty.warnings, [""; 0]);
}

#[test]
fn node_ports_are_allocated_once_and_never_shared() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({"type": "NodePort"})));
    let port = cluster.selector("web").unwrap().published[0].unwrap();
    assert!((30_000..=32_767).contains(&port));
    assert_eq!(
        cluster.get(Kind::Service, "web")["spec"]["ports"][0]["nodePort"],
        port
    );
    assert_eq!(
        cluster
            .create(Kind::Service, service("web", json!({"type": "NodePort"})))
            .effects,
        []
    );
    let requesting = |port: u16| {
        service(
            "other",
            json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": port}]}),
        )
    };
    assert_has(
        &cluster.refusal(Kind::Service, requesting(port)),
        &["422", "spec.ports[0].nodePort", "already allocated"],
    );
    assert_has(
        &cluster.refusal(Kind::Service, requesting(8080)),
        &["422", "30000-32767"],
    );
}

#[test]
fn a_load_balancer_is_pending_until_its_port_is_free() {
    let mut cluster = Cluster::new();
    let notices = ["first", "second", "third"].map(|it| {
        cluster
            .create(Kind::Service, service(it, json!({"type": "LoadBalancer"})))
            .notices
    });
    assert_eq!(cluster.selector("first.lb").unwrap().published, [Some(80)]);
    assert_has(&notices[1][0], &["pending", "port 80/tcp"]);
    assert_eq!(
        (cluster.selector("second.lb"), pending(&cluster.state, 1)),
        (None, vec![])
    );
    cluster.patch(
        Kind::Service,
        "first",
        json!({"spec": {"type": "ClusterIP"}}),
    );
    let [write] = &pending(&cluster.state, 1)[..] else {
        panic!("only the oldest may get the port")
    };
    cluster
        .commit(DocumentKey::new("", "", ""), None, write.clone())
        .unwrap();
    assert_eq!(cluster.selector("second.lb").unwrap().published, [Some(80)]);
    cluster.delete(Kind::Service, "second");
    assert_eq!(cluster.selector("second.lb"), None);
}

#[test]
fn the_api_service_cannot_be_redirected() {
    let mut cluster = Cluster::new();
    assert!(
        cluster
            .state
            .selector_service("kubernetes")
            .unwrap()
            .spec
            .api_server
    );
    let view = swarmr_kube_view::get(
        &cluster.state,
        Kind::Service.resource(),
        "default",
        "kubernetes",
    )
    .unwrap();
    assert_eq!(
        crate::remove(&cluster.state, Kind::Service.resource(), &view, 1)
            .unwrap_err()
            .code,
        403
    );
    let selecting = merged(view, json!({"spec": {"selector": {"app": "web"}}}));
    assert_has(
        &cluster.refusal(Kind::Service, selecting),
        &["422", "spec.selector"],
    );
}

#[test]
fn an_ingress_and_its_service_work_in_any_order() {
    let objects = [
        (Kind::Ingress, ingress("site", "/api", "web", json!({}))),
        (
            Kind::Service,
            service("web", json!({"type": "LoadBalancer"})),
        ),
    ];
    for first in 0..2 {
        let mut cluster = Cluster::new();
        for (kind, object) in objects.iter().cycle().skip(first).take(2) {
            cluster.create(*kind, object.clone());
        }
        let [route] = cluster.routes("web") else {
            panic!()
        };
        assert_eq!(
            (route.address().as_str(), route.port, &route.tls),
            ("shop.test/api", 80, &RouteTls::Off)
        );
        // The proxy needs the load balancer's port.
        assert_eq!(
            (cluster.selector("web.lb"), pending(&cluster.state, 1).len()),
            (None, 0)
        );
        cluster.delete(Kind::Ingress, "site");
        assert_eq!(
            (
                cluster.routes("web").len(),
                pending(&cluster.state, 1).len()
            ),
            (0, 1)
        );
    }
}

#[test]
fn an_ingress_is_broken_while_its_service_or_port_is_missing() {
    let broken = |cluster: &Cluster| -> String {
        let found = crate::broken_ingresses(&cluster.state, &cluster.state);
        found.into_iter().map(|(_, what)| what).collect()
    };
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({})));
    let unreachable = json!({"spec": {"defaultBackend": backend("none")}});
    cluster.create(Kind::Ingress, ingress("site", "/", "web", unreachable));
    let foreign = json!({"spec": {"ingressClassName": "other"}});
    cluster.create(Kind::Ingress, ingress("foreign", "/a", "none", foreign));
    assert_eq!(broken(&cluster), "");

    let renamed = json!({"spec": {"ports": [{"name": "other", "port": 80}]}});
    cluster.patch(Kind::Service, "web", renamed);
    assert_has(&broken(&cluster), &["shop/site", "has no TCP port http"]);
    cluster.delete(Kind::Service, "web");
    assert_has(&broken(&cluster), &["shop.test", "web does not exist"]);
}

#[test]
fn a_path_stays_closed_while_its_service_or_port_is_missing() {
    let annotations = json!({"nginx.ingress.kubernetes.io/whitelist-source-range": "192.0.2.0/24"});
    let closed = json!({"metadata": {"annotations": annotations}});
    let closed = ingress("admin", "/admin", "admin", closed);
    let renamed = json!({"ports": [{"name": "other", "port": 80}]});
    let renamed = service("admin", renamed);
    let steps = [
        (Kind::Ingress, Some(closed)),
        (Kind::Ingress, None),
        (Kind::Service, Some(service("admin", json!({})))),
        (Kind::Service, Some(renamed)),
        (Kind::Service, None),
    ];
    let mut start = Cluster::new();
    start.create(Kind::Service, service("web", json!({})));
    start.create(Kind::Ingress, ingress("site", "/", "web", json!({})));
    let exists = |cluster: &Cluster, kind: Kind| {
        let key = DocumentKey::new(kind.key(), SHOP, "admin");
        cluster.state.document(&key).is_some()
    };
    // Each digit of `order` chooses a step.
    for order in 0..steps.len().pow(3) {
        let mut cluster = Cluster {
            state: start.state.clone(),
        };
        for digit in 0..3 {
            let (kind, written) = &steps[order / steps.len().pow(digit) % steps.len()];
            match written {
                Some(written) => {
                    cluster.create(*kind, written.clone());
                }
                None if exists(&cluster, *kind) => cluster.delete(*kind, "admin"),
                None => {}
            }
            let mut routes = cluster.state.assigned_routes();
            routes.retain(|it| it.route.address() == "shop.test/admin");
            let has_ingress = exists(&cluster, Kind::Ingress);
            assert_eq!(routes.len(), usize::from(has_ingress), "order {order}");
            assert!(routes.iter().all(|it| it.route.is_protected()));
            assert!(has_ingress || cluster.selector("admin.missing").is_none());
            assert_eq!(crate::outdated_services(&cluster.state, 1), []);
        }
    }
}

#[test]
fn the_ingresses_of_a_host_share_its_certificate_and_not_its_paths() {
    let mut cluster = Cluster::new();
    for name in ["web", "api"] {
        cluster.create(Kind::Service, service(name, json!({})));
    }
    cluster.create(Kind::Ingress, ingress("site", "/", "web", json!({})));
    let tls = json!({"spec": {"tls": [{"hosts": ["*.test"], "secretName": "cert"}]}});
    cluster.create(Kind::Ingress, ingress("more", "/api", "api", tls));
    for name in ["web", "api"] {
        assert_eq!(
            cluster.routes(name)[0].tls,
            RouteTls::KubernetesSecret("cert".to_owned())
        );
    }
    assert_has(
        &cluster.refusal(Kind::Ingress, ingress("copy", "/api/", "web", json!({}))),
        &["422", "Ingress more already serves"],
    );
    cluster.create(Kind::Ingress, ingress("more", "/api", "web", json!({})));
    assert_eq!(
        (cluster.addresses("web"), cluster.addresses("api").len()),
        (vec!["shop.test".to_owned(), "shop.test/api".to_owned()], 0)
    );
    assert_has(
        &cluster.refusal(Kind::Ingress, ingress("odd", "/a(.*)", "none", json!({}))),
        &["422", "spec.rules[0].http.paths[0]"],
    );
}

#[test]
fn a_helm_release_renames_its_ingress_by_creating_the_new_one_first() {
    let of = |release: &str, name: &str| {
        let metadata = json!({"annotations": {"meta.helm.sh/release-name": release}});
        ingress(name, "/", name, json!({"metadata": metadata}))
    };
    for [old, new] in [["api", "web"], ["web", "api"]] {
        let mut cluster = Cluster::new();
        for name in [old, new] {
            cluster.create(Kind::Service, service(name, json!({})));
        }
        let served = |cluster: &Cluster| [old, new].map(|it| cluster.routes(it).len());
        let broken = |cluster: &Cluster| crate::broken_ingresses(&cluster.state, &cluster.state);
        cluster.create(Kind::Ingress, of("shop", old));
        let refusal = cluster.refusal(Kind::Ingress, of("other", new));
        assert_has(&refusal, &["422", "already serves"]);

        let created = cluster.create(Kind::Ingress, of("shop", new));
        assert_eq!((created.warnings.len(), created.notices.len()), (0, 1));
        assert_eq!(served(&cluster), [1, 0]);
        cluster.create(Kind::Ingress, of("shop", old));
        assert_eq!(served(&cluster), [1, 0]);
        assert_eq!(broken(&cluster)[0].0.name, new);

        cluster.delete(Kind::Ingress, old);
        assert_eq!(served(&cluster), [0, 1]);
        assert!(broken(&cluster).is_empty());

        let below = |name: &str| {
            let metadata = of("shop", name)["metadata"].clone();
            ingress(name, "/a", name, json!({"metadata": metadata}))
        };
        cluster.create(Kind::Ingress, below(old));
        let takeover = cluster.refusal(Kind::Ingress, below(new));
        assert_has(&takeover, &["422", "already serves"]);
    }
}

#[test]
fn placeholders_are_written_once_the_level_rises() {
    let mut cluster = Cluster::at_level(ClusterVersion::FIFTH);
    cluster.create(Kind::Ingress, ingress("site", "/a", "gone", json!({})));
    assert_eq!(cluster.selector("gone.missing"), None);
    assert_eq!(crate::outdated_services(&cluster.state, 1), []);
    let held = cluster.state.clone();
    cluster.raise_level();
    cluster.refresh_since(&held);
    assert_eq!(cluster.addresses("gone.missing"), ["shop.test/a"]);
}

#[test]
fn a_placeholder_leaves_out_the_hosts_of_another_namespace() {
    let mut cluster = Cluster::at_level(ClusterVersion::FIFTH);
    for name in ["a", "b"] {
        let path = format!("/{name}");
        cluster.create(Kind::Ingress, ingress(name, &path, "web", json!({})));
    }
    let mut free = ingress("free", "/", "web", json!({}));
    free["spec"]["rules"][0]["host"] = json!("free.test");
    cluster.create(Kind::Ingress, free);
    let moved = json!({"metadata": {"namespace": "default"}});
    cluster.create(
        Kind::Service,
        merged(service("web", json!({})), moved.clone()),
    );
    cluster.create(Kind::Ingress, ingress("site", "/", "web", moved));
    let held = cluster.state.clone();
    cluster.raise_level();
    cluster.refresh_since(&held);
    assert_eq!(cluster.addresses("web.missing"), ["free.test"]);
    assert!(crate::outdated_services(&cluster.state, 1)[0].has_blocked_routes);

    let added = cluster.refusal(Kind::Ingress, ingress("c", "/c", "web", json!({})));
    assert_has(&added, &["another namespace"]);
    let edit = json!({"metadata": {"labels": {"a": "b"}}});
    for name in ["free", "a", "b"] {
        cluster.patch(Kind::Ingress, name, edit.clone());
        cluster.delete(Kind::Ingress, name);
    }
    assert_eq!(crate::outdated_services(&cluster.state, 1), []);
}

#[test]
fn a_protected_pattern_that_matches_within_a_segment_is_refused() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({})));
    let protected = |path: &str| {
        let metadata = json!({"annotations": {
            "nginx.ingress.kubernetes.io/use-regex": "true",
            "nginx.ingress.kubernetes.io/allowlist-source-range": "192.0.2.0/24",
        }});
        ingress("site", path, "web", json!({"metadata": metadata}))
    };
    for path in ["/admin(.*)", "/admin/?(.*)$"] {
        let refusal = cluster.refusal(Kind::Ingress, protected(path));
        assert_has(&refusal, &["422", "whole segments"]);
    }
    for path in ["/admin(/|$)(.*)", "/admin/(.*)", "/(.*)", "/?(.*)"] {
        cluster.create(Kind::Ingress, protected(path));
    }
}

#[test]
fn a_canary_ingress_gets_no_requests() {
    let mut cluster = Cluster::new();
    for name in ["web", "next"] {
        cluster.create(Kind::Service, service(name, json!({})));
    }
    let metadata = json!({"annotations": {"nginx.ingress.kubernetes.io/canary": "true"}});
    let canary = ingress("canary", "/", "next", json!({"metadata": metadata}));
    let warnings = cluster.create(Kind::Ingress, canary).warnings;
    assert_has(&warnings.concat(), &["no requests"]);
    cluster.create(Kind::Ingress, ingress("site", "/", "web", json!({})));
    assert_eq!(cluster.addresses("web"), ["shop.test"]);
    assert_eq!(cluster.routes("next"), []);
    assert!(crate::broken_ingresses(&cluster.state, &cluster.state).is_empty());
}

#[test]
fn a_working_load_balancer_refuses_a_port_that_is_in_use() {
    let balancer = |name: &str, ports: &[u16]| {
        let ports = ports
            .iter()
            .map(|it| json!({"name": format!("p{it}"), "port": it}));
        service(
            name,
            json!({"type": "LoadBalancer", "ports": Vec::from_iter(ports)}),
        )
    };
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, balancer("other", &[8303]));
    cluster.create(Kind::Service, balancer("git", &[8302]));
    let refusal = cluster.refusal(Kind::Service, balancer("git", &[8302, 8303]));
    assert_has(&refusal, &["422", "spec.ports", "8303/tcp"]);
    cluster.create(Kind::Service, balancer("git", &[8302, 8304]));
    let published = &cluster.selector("git.lb").unwrap().published;
    assert_eq!(*published, [Some(8302), Some(8304)]);
}

#[test]
fn a_default_backend_takes_the_remaining_requests() {
    let mut cluster = Cluster::new();
    for name in ["web", "rest"] {
        cluster.create(Kind::Service, service(name, json!({})));
    }
    let fallback = json!({"spec": {"defaultBackend": backend("rest")}});
    cluster.create(
        Kind::Ingress,
        ingress("site", "/api", "web", fallback.clone()),
    );
    cluster.create(Kind::Ingress, object("all", fallback));
    assert_eq!(cluster.addresses("rest"), ["*", "shop.test"]);
    let second = object("more", json!({"spec": {"defaultBackend": backend("web")}}));
    assert_eq!(cluster.create(Kind::Ingress, second).effects, []);
    let edit = json!({"metadata": {"labels": {"a": "b"}}});
    assert_eq!(cluster.patch(Kind::Ingress, "all", edit).effects, []);
}

#[test]
fn rewrite_targets_keep_or_remove_a_prefix() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({})));
    let rewritten = |path: &str, target: &str| {
        let annotations = json!({
            "nginx.ingress.kubernetes.io/rewrite-target": target,
            "nginx.ingress.kubernetes.io/use-regex": "true",
        });
        ingress(
            "site",
            path,
            "web",
            json!({"metadata": {"annotations": annotations}}),
        )
    };
    for (path, target, expected) in [
        ("/api(/|$)(.*)", "/$2", ("/api", true, 0)),
        ("/api/v1/?(.*)$", "/$1", ("/api/v1", true, 0)),
        ("/api(/.*)", "$1", ("/api", true, 0)),
        ("/api/(.*)", "/api/$1", ("/api", false, 0)),
        ("/api/.*", "", ("/api", false, 0)),
        ("/(.*)", "/$1", ("/", false, 0)),
        ("/", "/", ("/", false, 0)),
        ("/api", "/", ("/api", true, 1)),
        ("/api", "/v2", ("/api", false, 1)),
    ] {
        let warnings = cluster
            .create(Kind::Ingress, rewritten(path, target))
            .warnings;
        let route = &cluster.routes("web")[0];
        let actual = (route.path(), route.strip_prefix, warnings.len());
        assert_eq!(actual, expected, "{path} to {target}");
    }
    for (path, target) in [
        ("/api(/|$)(.*)", "/$1"),
        ("/api/(.*)", "/v2/$1"),
        ("/v[12]/(.*)", "/$1"),
    ] {
        let refusal = cluster.refusal(Kind::Ingress, rewritten(path, target));
        assert_has(&refusal, &["422", "paths[0]"]);
    }
}

#[test]
fn the_longest_path_gets_a_shared_prefix_and_the_other_is_served_or_reported() {
    for (plain, pattern, target, is_served) in [
        ("/api", "/api/(.*)", "/$1", true),
        ("/api/", "/api/(.*)", "/$1", false),
        ("/api", "/api(/|$)(.*)", "/$2", false),
    ] {
        let pair = [(plain, "index"), (pattern, "web")];
        for order in [[0, 1], [1, 0]] {
            let mut cluster = Cluster::new();
            let paths = order.map(|position| {
                let (path, name) = pair[position];
                cluster.create(Kind::Service, service(name, json!({})));
                json!({"path": path, "pathType": "Prefix", "backend": backend(name)})
            });
            let mut site = annotated("nginx.ingress.kubernetes.io/rewrite-target", target);
            site["spec"]["rules"][0]["http"]["paths"] = json!(paths);
            let warnings = cluster.create(Kind::Ingress, site).warnings;
            assert_eq!(warnings.is_empty(), is_served, "{pair:?}: {warnings:?}");
            assert_eq!(cluster.addresses("web"), ["shop.test/api"]);
            assert!(cluster.routes("web")[0].strip_prefix);
            if is_served {
                assert_eq!(cluster.addresses("index"), ["shop.test/api$"]);
                assert!(cluster.routes("index")[0].strip_prefix);
            }
        }
    }
}

#[test]
fn annotations_are_applied_reported_or_refused() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({})));
    let nginx =
        |name: &str, value| annotated(&format!("nginx.ingress.kubernetes.io/{name}"), value);
    assert_eq!(
        cluster
            .create(
                Kind::Ingress,
                nginx("whitelist-source-range", "10.0.0.0/8, 192.0.2.1")
            )
            .warnings,
        [""; 0]
    );
    assert_eq!(cluster.routes("web")[0].allow, ["10.0.0.0/8", "192.0.2.1"]);
    cluster.create(Kind::Ingress, nginx("proxy-body-size", "8m"));
    assert_eq!(cluster.routes("web")[0].max_body_bytes, Some(8 << 20));
    cluster.create(Kind::Ingress, nginx("proxy-body-size", "0"));
    assert_eq!(cluster.routes("web")[0].max_body_bytes, None);
    assert_has(
        &cluster
            .create(Kind::Ingress, nginx("rewrite-target", "/other"))
            .warnings[0],
        &["rewrite-target"],
    );
    assert_eq!(
        cluster
            .create(Kind::Ingress, annotated("example.com/author", "me"))
            .warnings,
        [""; 0]
    );
    for refused in [
        nginx("auth-url", "https://login.test"),
        nginx("denylist-source-range", "10.0.0.0/8"),
        nginx("configuration-snippet", "deny all;"),
        nginx("auth-url", "http://login.other.svc.cluster.local"),
        nginx("auth-url", "http://login.shop.svc.cluster.local/$host"),
        nginx("proxy-ssl-verify", "on"),
        nginx("limit-rps", "many"),
        nginx("permanent-redirect", "ftp://a.test"),
        nginx("force-ssl-redirect", "true"),
        nginx("whitelist-source-range", ""),
        nginx("whitelist-source-range", "10.0.0.0/99"),
        annotated(
            "traefik.ingress.kubernetes.io/router.middlewares",
            "auth@file",
        ),
        annotated("alb.ingress.kubernetes.io/scheme", "internal"),
    ] {
        assert_has(
            &cluster.refusal(Kind::Ingress, refused),
            &["422", "metadata.annotations"],
        );
    }
}

#[test]
fn annotations_become_route_options() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({})));
    for (annotations, expected) in [
        (
            "backend-protocol=GRPCS",
            "shop.test/a=80,tls=off,protocol=h2c,backend-tls=insecure",
        ),
        (
            "upstream-vhost=web.lan",
            "shop.test/a=80,tls=off,request-header=Host:web.lan",
        ),
        (
            "limit-rps=2",
            "shop.test/a=80,tls=off,rate-limit=2/s,rate-burst=10",
        ),
        (
            "limit-rps=2 limit-rpm=30 limit-burst-multiplier=1",
            "shop.test/a=80,tls=off,rate-limit=30/m,rate-burst=30",
        ),
        (
            "auth-url=http://login.shop.svc.cluster.local:9091/check auth-response-headers=User,Group",
            "shop.test/a=80,tls=off,forward-auth=shop_login:9091/check,forward-auth-header=User,\
             forward-auth-header=Group",
        ),
        (
            "permanent-redirect=https://b.test/?c affinity=cookie",
            "shop.test/a,tls=off,redirect-to=https://b.test/?c,redirect-status=301,redirect-drop-path",
        ),
        (
            "temporal-redirect=https://b.test/old$request_uri temporal-redirect-code=307",
            "shop.test/a,tls=off,redirect-to=https://b.test/old/a,redirect-status=307",
        ),
        (
            "from-to-www-redirect=true",
            "shop.test/a=80,tls=off www.shop.test,tls=off,redirect-to=shop.test",
        ),
    ] {
        let pairs = annotations.split(' ').map(|it| it.split_once('=').unwrap());
        let pairs =
            pairs.map(|(name, it)| (format!("nginx.ingress.kubernetes.io/{name}"), json!(it)));
        let metadata = json!({"metadata": {"annotations": serde_json::Map::from_iter(pairs)}});
        let written = cluster.create(Kind::Ingress, ingress("site", "/a", "web", metadata));
        assert_eq!(written.warnings, [""; 0]);
        let routes: Vec<String> = cluster
            .routes("web")
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(routes.join(" "), expected);
    }
}

#[test]
fn an_ingress_of_another_class_is_served_only_once_that_class_is_ours() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({})));
    let protected = merged(
        annotated("nginx.ingress.kubernetes.io/auth-type", "basic"),
        json!({"spec": {"ingressClassName": "nginx"}}),
    );
    assert_has(
        &cluster.create(Kind::Ingress, protected).warnings[0],
        &["no IngressClass \"nginx\""],
    );
    assert_eq!(cluster.routes("web"), []);
    let class = object(
        "nginx",
        json!({"spec": {"controller": "swarmr.io/ingress"}}),
    );
    assert_has(
        &cluster.refusal(Kind::IngressClass, class.clone()),
        &["422", "Ingress shop/site", "auth-type"],
    );
    cluster.patch(
        Kind::Ingress,
        "site",
        json!({"metadata": {"annotations": null}}),
    );
    cluster.create(Kind::IngressClass, class);
    assert_eq!(cluster.addresses("web"), ["shop.test"]);
    cluster.delete(Kind::IngressClass, "nginx");
    assert_eq!(cluster.routes("web"), []);
}

#[test]
fn a_network_policy_restricts_only_its_listed_directions() {
    let mut cluster = Cluster::new();
    let from = json!([
        {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "ops"}}, "podSelector": {}},
        {"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16"]}},
    ]);
    cluster.create(Kind::NetworkPolicy, object("web", json!({"spec": {
        "podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress"],
        "ingress": [{"from": from, "ports": [{"port": 80, "endPort": 90}, {"protocol": "UDP"}]}], "egress": [{}],
    }})));
    let spec = cluster
        .state
        .network_policy("shop_web")
        .unwrap()
        .spec
        .clone();
    assert_eq!(
        (spec.selector.to_string().as_str(), &spec.egress),
        ("app=web", &None)
    );
    let rule = &spec.ingress.unwrap()[0];
    assert_eq!(
        rule.peers[0]
            .namespace_selector
            .as_ref()
            .unwrap()
            .to_string(),
        "swarmr.namespace=ops"
    );
    assert!(rule.peers[0].selector.as_ref().unwrap().is_empty());
    assert_eq!(
        (rule.peers[1].cidr.as_deref(), rule.peers[1].except.len()),
        (Some("10.0.0.0/8"), 1)
    );
    assert_eq!(
        (rule.ports[0].end_port, &rule.ports[1].port),
        (Some(90), &None)
    );
    cluster.create(
        Kind::NetworkPolicy,
        object(
            "deny",
            json!({"spec": {"podSelector": {}, "policyTypes": ["Egress"]}}),
        ),
    );
    assert_eq!(
        cluster
            .state
            .network_policy("shop_deny")
            .unwrap()
            .spec
            .egress,
        Some(Vec::new())
    );
    cluster.delete(Kind::NetworkPolicy, "web");
    assert!(cluster.state.network_policy("shop_web").is_none());
}

#[test]
fn exposing_a_swarm_service_needs_another_name_and_the_pods_network() {
    let mut cluster = Cluster::new();
    let spec = json!({"Name": "shop_old", "TaskTemplate": {"ContainerSpec": {"Image": "old:1"}}});
    cluster.run(Op::CreateService {
        id: swarmr_spec::ServiceId::from_bits(77),
        spec: serde_json::from_value(spec).unwrap(),
        login: None,
    });
    assert_has(
        &cluster.refusal(Kind::Service, service("old", json!({}))),
        &["422", "metadata.name", "Swarm service shop_old", "--name"],
    );
    let selector = json!({"selector": {"app": null, "swarmr.io/service": "old"}});
    let exposed = cluster.create(Kind::Service, service("other", selector));
    assert_has(&exposed.notices.concat(), &["--network-add kube shop_old"]);
}
