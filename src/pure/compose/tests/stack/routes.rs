//! HTTP routes in `x-swarmr` and in deploy labels.

use serde_json::{Value, json};
use swarmr_compose::{self as stack, Content, Stack};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::StepUnit;

use super::compatibility::{SERVICE, load};
use super::{request, run_with_files};

const SITE: &str = "
services:
  web:
    image: nginx
    configs: [{source: page, target: /index.html}]
    x-swarmr:
      update: {steps: [10%], steps_by: requests, max_error_rate: 5%}
      routes:
        - a.test=80,basic-auth=users
        - host: b.test
          path: /api
          port: 8080
          protocol: h2c
          weight: 0
          sticky: true
          strip_prefix: yes
          basic_auth: shared
          allow: [10.0.0.0/8]
          timeout: 0
          idle_timeout: 5m
          max_body: 10m
          tls: secret:cert
          redirect: false
        - {host: c.test, port: 80, tls: off}
    deploy:
      replicas: 2
      labels:
        swarmr.route: d.test=80,basic-auth=users
        swarmr.route.other: e.test=80,basic-auth=elsewhere
configs:
  page: {content: hello}
secrets:
  users: {content: u}
  shared: {external: true}
  cert: {content: c, name: site-cert}
";

/// Converts files that are merged in the given order.
pub(super) fn convert(texts: &[&str]) -> Stack {
    let names = ["0", "1"];
    let read = |path: &str| {
        let index: usize = path.trim_start_matches("/app/").parse().ok()?;
        Some(Content::Bytes(texts[index].into()))
    };
    let read = |path: &str| read(path).unwrap_or(Content::Missing);
    let request = request(&names[..texts.len()], &[]);
    let (stack, findings) = run_with_files(&request, read, stack::convert).unwrap();
    assert!(findings.is_empty(), "{findings:?}");
    stack
}

fn routes(spec: &ServiceSpec) -> Vec<String> {
    spec.routes().iter().map(ToString::to_string).collect()
}

#[test]
fn routes_in_every_form_use_the_stacks_secrets() {
    let stack = convert(&[SITE]);
    let web = &stack.services[0];
    assert_eq!(
        routes(web),
        [
            "a.test=80,basic-auth=s_users",
            "b.test/api=8080,weight=0,sticky,strip-prefix,basic-auth=shared,allow=10.0.0.0/8,timeout=0s,\
             idle-timeout=5m,max-body=10m,tls=secret:site-cert,redirect=false,protocol=h2c",
            "c.test=80,tls=off",
            "d.test=80,basic-auth=s_users",
            "e.test=80,basic-auth=elsewhere",
        ]
    );
    assert_eq!(web.steps_by(), StepUnit::Requests);
    assert_eq!(web.max_error_rate(), Some(0.05));
    let secrets: Vec<&str> = stack.secrets.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(secrets, ["site-cert", "shared", "s_users"]);
    assert_eq!(stack.configs[0].name, "s_page");
}

#[test]
fn options_in_every_form_use_the_stacks_services() {
    let file = "
services:
  login: {image: login}
  web:
    image: nginx
    x-swarmr:
      routes:
        - www.a.test,redirect-to=old.test
        - a.test=80,forward-auth=login:9091
        - {host: b.test, redirect_to: {target: a.test/, status: 302, drop_path: true}}
        - {host: c.test, redirect_to: a.test, hsts: true, rate_limit: 5/m}
        - {host: d.test, port: 80, forward_auth: 'other:80/a', backend_tls: insecure, hsts: false}
        - host: e.com
          port: 443
          challenge: dns
          request_headers: {remove: [Cookie]}
          response_headers: {set: {Vary: 'A, B'}}
          hsts: {max_age: 1h, subdomains: true, preload: true}
          compress: true
          rate_limit: {requests: 3, period: 10s, burst: 7}
          forward_auth: {service: login, port: 80, path: /a, headers: [User]}
          backend_tls: {ca: root, server_name: web.lan}
    deploy:
      labels:
        swarmr.route: f.test=80,forward-auth=login:1
secrets:
  root: {content: r}
";
    let replacement = "services: {web: {x-swarmr: {routes: ['www.a.test,redirect-to=a.test']}}}";
    let stack = convert(&[file, replacement]);
    assert_eq!(
        routes(&stack.services[1]),
        [
            "www.a.test,redirect-to=a.test",
            "a.test=80,forward-auth=s_login:9091",
            "b.test,redirect-to=a.test/,redirect-status=302,redirect-drop-path",
            "c.test,redirect-to=a.test,hsts,rate-limit=5/m",
            "d.test=80,forward-auth=other:80/a,backend-tls=insecure",
            "e.com=443,challenge=dns,remove-request-header=Cookie,response-header=\"Vary:A, B\",hsts=1h,\
             hsts-subdomains,hsts-preload,compress,rate-limit=3/10s,rate-burst=7,forward-auth=s_login:80/a,\
             forward-auth-header=User,backend-tls=ca:s_root,backend-name=web.lan",
            "f.test=80,forward-auth=s_login:1",
        ]
    );
}

#[test]
fn the_printed_file_and_the_stored_spec_keep_the_routes() {
    let read = |path: &str| match path {
        "c.yml" => Content::Bytes(SITE.into()),
        _ => Content::Missing,
    };
    let (printed, _) = run_with_files(&request(&["c.yml"], &[]), read, stack::compose).unwrap();
    let original = convert(&[SITE]);
    assert_eq!(convert(&[&printed]), original);
    let web = &original.services[0];
    let mut stored: ServiceSpec = serde_json::from_value(json!(stack::filled(web))).unwrap();
    assert!(stack::same(web, &stored));
    stored.swarmr.as_mut().unwrap().routes[1].weight = None;
    assert!(!stack::same(web, &stored));
}

#[test]
fn a_later_file_replaces_the_route_with_the_same_host_and_path() {
    let base = format!("{SERVICE}x-swarmr: {{routes: [a.test/x=80, a.test=80]}}");
    let routes_over = "[{host: A.test, path: /x/, port: 81}, b.test=82]";
    let overlay = format!("{SERVICE}x-swarmr: {{routes: {routes_over}}}");
    let merged = routes(&convert(&[&base, &overlay]).services[0]);
    assert_eq!(merged, ["a.test/x=81", "a.test=80", "b.test=82"]);
}

#[test]
fn invalid_routes_are_refused() {
    for (keys, error) in [
        ("x-swarmr: {routes: a.test=80}", "expected a list"),
        ("x-swarmr: {routes: [a.test]}", "routes[0]: invalid route"),
        ("x-swarmr: {routes: [{host: a.test}]}", "Port: got 0"),
        (
            "x-swarmr: {routes: [{host: a.test, port: 80, stiky: true}]}",
            "stiky",
        ),
        (
            "x-swarmr: {routes: ['a.test=80,tls=secret:cert']}",
            "\"cert\" is not defined in the top-level \"secrets\"",
        ),
        (
            "x-swarmr: {routes: [a.test=80, a.test=81]}",
            "only one route for a host and path",
        ),
        (
            "x-swarmr: {update: {max_error_rate: many}}",
            "invalid error rate",
        ),
        (
            "deploy: {labels: {swarmr.route: a.test}}",
            "expected HOST[/PATH]=PORT",
        ),
    ] {
        let (services, findings) = load(&[("c.yml", format!("{SERVICE}{keys}\n"))], &[]);
        assert_eq!(services, Value::Null, "{keys}");
        assert!(findings.contains(error), "{keys}: {findings}");
    }
}
