//! What routes may not share with other routes and with published ports, and the secrets that they
//! need.

use super::super::files::{create as create_secret, secret};
use super::*;

#[test]
fn a_host_and_path_are_shared_only_by_weighted_routes_with_the_same_options() {
    for (first, second, reason) in [
        ("a.test=80", "b.test=80", ""),
        ("a.test=80", "*.test=80,tls=off", ""),
        ("a.test=80", "a.test/api=80,sticky,tls=cluster", ""),
        ("a.test=80,weight=9", "a.test=81,weight=0,protocol=h2c", ""),
        ("a.test/api=80", "A.test/api/=81", "same host and path"),
        ("a.test=80,weight=9", "a.test=80", "same host and path"),
        ("a.test=80", "a.test=80,weight=9", "same host and path"),
        ("a.test=80", "a.test/api=80,tls=off", "same TLS setting"),
        ("a.test=80,weight=1", "a.test=80,weight=1,tls=off", "TLS"),
        (
            "a.test=80,weight=1",
            "a.test=80,weight=1,sticky",
            "in sticky",
        ),
        (
            "a.test=80,weight=1,allow=10.0.0.0/8",
            "a.test=80,weight=1",
            "in allow",
        ),
    ] {
        let mut log = Log::started();
        accepted(log.create(1, routed("shop", &[first])));
        let reply = log.create(2, routed("blog", &[second]));
        if reason.is_empty() {
            accepted(reply);
        } else {
            refused(reply.clone(), "a route of service shop");
            refused(reply, reason);
        }
    }
}

#[test]
fn a_service_conflicts_with_its_new_routes_but_not_with_those_that_it_replaces() {
    let mut log = Log::started();
    log.create(1, routed("web", &["a.test=80"]));
    accepted(update_spec(
        &mut log,
        1,
        routed("web", &["a.test=81,tls=off"]),
    ));
    for second in ["a.test=82,tls=off", "a.test/api=82"] {
        let spec = routed("web", &["a.test=81,tls=off", second]);
        refused(
            update_spec(&mut log, 1, spec),
            "another route of this service",
        );
    }
    log.apply(Op::RemoveService { id: service(1) });
    accepted(log.create(2, routed("blog", &["a.test=80"])));
}

#[test]
fn only_an_automatic_rollback_may_leave_a_conflict() {
    let mut log = Log::started();
    log.create(1, image(routed("shop", &["a.test=80,tls=off"]), "shop:1"));
    update_spec(&mut log, 1, image(routed("shop", &["b.test=80"]), "shop:2"));
    accepted(log.create(2, routed("blog", &["a.test=80"])));
    refused(update(&mut log, 1, ServiceChange::RollBack), "service blog");
    log.apply(fail_rollout(&log, 1));
    let routes = routing(&log, 1).routes;
    let routes = routes.iter().map(|it| (&*it.service_name, &*it.route.host));
    assert!(routes.eq([("shop", "a.test"), ("blog", "a.test")]));
    assert!(
        log.state.certificate_hosts().is_empty(),
        "the first decides"
    );
    let unrelated = image(routed("blog", &["a.test=80"]), "blog:2");
    accepted(update_spec(&mut log, 2, unrelated));
}

#[test]
fn the_proxy_and_services_never_share_a_port() {
    for mode in [PublishMode::Ingress, PublishMode::Host] {
        let mut log = Log::started();
        let nginx = |port| publishing(named("nginx"), port, mode);
        let web = routed("web", &["a.test=80"]);
        let both = publishing(web.clone(), 80, mode);
        refused(log.create(2, both), "port 80/tcp is in use by the proxy");
        accepted(log.create(1, nginx(443)));
        refused(log.create(2, web.clone()), "service nginx publishes it");
        accepted(update_spec(&mut log, 1, nginx(8443)));
        accepted(log.create(2, web));
        refused(update_spec(&mut log, 1, nginx(80)), "routes of service web");
        let onto_nginx = configure(&log, &ports(80, 8443));
        refused(log.apply(onto_nginx), "service nginx publishes it");
        accepted(log.apply(configure(&log, &ports(30_000, 443))));
        accepted(update_spec(&mut log, 1, nginx(80)));
        log.create(3, publishing(named("any"), 0, PublishMode::Ingress));
        let endpoint = &log.state.service(service(3)).unwrap().endpoint;
        assert_eq!(endpoint.ports[0].published_port, 30_001);
    }
}

fn ports(http: u16, https: u16) -> Value {
    json!(swarmr_spec::routing::Routing {
        http_port: Some(http),
        https_port: Some(https),
        ..Default::default()
    })
}

#[test]
fn a_secret_exists_for_as_long_as_a_route_uses_it() {
    for route in ["a.test=80,basic-auth=key", "a.test=80,tls=secret:key"] {
        let mut log = Log::started();
        refused(
            log.create(1, routed("web", &[route])),
            "secret key not found",
        );
        create_secret(&mut log, 1, "key", "value");
        accepted(log.create(1, routed("web", &[route])));
        let remove = Op::RemoveSecret { id: secret(1) };
        refused(log.apply(remove.clone()), "the following service: web");
        update_spec(&mut log, 1, named("web"));
        accepted(log.apply(remove));
    }
}

#[test]
fn a_secret_exists_for_as_long_as_a_webhook_uses_it() {
    let mut log = Log::started();
    let mut webhook = monitoring::create_webhook("chat");
    if let Op::CreateWebhook { want, .. } = &mut webhook {
        want.authorization_secret = Some("key".to_owned());
    }
    refused(log.apply(webhook.clone()), "secret key not found");
    create_secret(&mut log, 1, "key", "value");
    accepted(log.apply(webhook));
    let remove = Op::RemoveSecret { id: secret(1) };
    refused(log.apply(remove), "secret key is in use by webhook chat");
}
