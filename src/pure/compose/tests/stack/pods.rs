//! Tasks of several containers, their probes and volumes, and the top-level `x-swarmr`.

use serde_json::json;
use swarmr_compose::{self as stack, Content};
use swarmr_spec::ServiceSpec;

use super::compatibility::load;
use super::routes::convert;
use super::{request, run_with_files};

const POD: &str = "
services:
  web:
    image: web
    ports: ['80:80']
    deploy: {replicas: 3}
    depends_on:
      migrate: {condition: service_completed_successfully}
    post_start: [{command: sh -c 'echo a', user: root, environment: [A=1]}]
    pre_stop: [sleep=2s]
    x-swarmr:
      readiness_probe: http=admin/ready
      scratch: ['shared:/www']
      config_dirs: ['/etc/web,config=site']
      ordered: {partition: 1}
      restart: {in_place: true}
      min_available: 50%
      tolerations: ['gpu:NoSchedule']
      priority: -5
  shipper:
    image: shipper
    network_mode: service:proxy
    ipc: service:web
    stop_grace_period: 1m
    depends_on: [web]
    x-swarmr:
      scratch: ['shared:/logs,ro,memory']
      config_dirs: ['/etc/shipper,secret=token']
      slot_volumes: ['spool:/spool']
      env_secrets: ['TOKEN=token,key=a']
  migrate:
    image: migrate
    network_mode: service:web
    depends_on: [proxy]
  proxy:
    image: proxy
    network_mode: service:web
    ports: ['9000:9000']
    depends_on: {db: {condition: service_healthy}}
    x-swarmr: {named_ports: [admin=9000]}
  db:
    image: db
    x-swarmr: {update: {max_surge: 25%, max_unavailable: 0}}
  client:
    image: client
    depends_on: {web: {condition: service_started}, proxy: {condition: service_healthy}}
configs:
  site: {content: a}
secrets:
  token: {external: true}
";

const OBJECTS: &str = "
services:
  blue: {image: web, labels: {colour: blue}}
networks:
  edge: {external: true}
x-swarmr:
  selector_services:
    live: {selector: 'colour=${COLOUR:-blue}', ports: ['80:8080,published=8000']}
    all: {selector: {app: web}, network: edge, headless: true}
  network_policies:
    closed: {selector: colour, ingress: [nodes;port=8080], egress: []}
";

const ROUTED: &str = "
services:
  blue: {image: web}
secrets:
  users: {external: true, name: staff}
x-swarmr:
  selector_services:
    live:
      selector: colour=blue
      ports: ['80:8080']
      routes:
        - a.test=80
        - {host: a.test, path: /admin, port: 80, basic_auth: users}
";

fn roles(spec: &ServiceSpec) -> String {
    Vec::from_iter(
        spec.containers()
            .map(|it| format!("{}:{}", it.name, it.role)),
    )
    .join(" ")
}

#[test]
fn services_that_share_a_network_namespace_become_one_task() {
    let stack = convert(&[POD]);
    let [web, db, client] = stack.services.as_slice() else {
        panic!("{:?}", stack.services);
    };
    assert_eq!(
        roles(web),
        "proxy:sidecar migrate:init main:main shipper:peer"
    );
    assert_eq!(
        Vec::from_iter(web.ports().iter().map(|it| it.published_port)),
        [80, 9000]
    );
    assert_eq!(
        web.networks()[0].aliases,
        [
            "web",
            "proxy",
            "s_proxy",
            "migrate",
            "s_migrate",
            "shipper",
            "s_shipper"
        ]
    );
    assert_eq!(
        web.main_container().spec.stop_grace_period().to_string(),
        "1m"
    );
    let awaits = |spec: &ServiceSpec| json!(spec.extension().depends_on);
    assert_eq!(
        awaits(web),
        json!([{"Service": "s_db", "Condition": "healthy", "OnUpdate": true}])
    );
    assert_eq!(
        awaits(client),
        json!([{"Service": "s_web", "Condition": "healthy", "OnUpdate": true}])
    );
    assert_eq!(
        json!(db.extension().update),
        json!({"MaxSurge": "25%", "MaxUnavailable": 0})
    );

    let file = |kind, path, name| json!([{"Path": path, "From": {"Kind": kind, "Name": name}}]);
    assert_eq!(
        json!(web.task_volumes()),
        json!([{"Name": "shared", "Memory": true}, {"Name": "files-1", "Files": file("config", "site", "s_site")},
            {"Name": "files-2", "Files": file("secret", "token", "token")}])
    );
    let shipper = web.containers().last().unwrap();
    assert_eq!(shipper.options.volume_mounts[1].name, "files-2");
    assert_eq!(shipper.spec.mounts[0].source, "s_web-spool-{{.Task.Slot}}");
    let main = web.main_container().options;
    assert_eq!(
        json!(main.post_start),
        json!([{"Command": ["sh", "-c", "echo a"], "User": "root", "Env": ["A=1"]}])
    );
    assert_eq!(main.pre_stop[0].to_string(), "sleep=2s");
    assert_eq!(
        (
            web.ordered().unwrap().partition,
            web.disruption_budget().unwrap().required(3)
        ),
        (1, 2)
    );
    assert!(web.restarts_in_place() && web.priority() == -5 && web.tolerations().len() == 1);
}

#[test]
fn a_later_file_overrides_variables_and_directories() {
    let later = "services: {shipper: {x-swarmr: {role: peer, env_secrets: ['TOKEN=token,key=b'], \
                 config_dirs: ['/etc/shipper,config=site']}}}";
    let web = &convert(&[POD, later]).services[0];
    let references = Vec::from_iter(
        web.value_refs()
            .map(|it| (it.name.as_str(), it.key.as_str())),
    );
    assert_eq!(references, [("token", "b"), ("s_site", "")]);
}

#[test]
fn numbers_and_switches_may_be_quoted() {
    let file = |quote: &str| {
        "services: {a: {image: a, x-swarmr: {priority: '-5', fs_group: '1000', preempt: 'false', \
         restart: {in_place: 'true'}, update: {recreate: 'true'}}}}"
            .replace('\'', quote)
    };
    assert_eq!(convert(&[&file("'")]), convert(&[&file("")]));
}

#[test]
fn applications_wait_for_a_healthy_vpn_container() {
    let file = "
services:
  vpn: {image: vpn}
  a: {image: a, network_mode: 'service:vpn', depends_on: {b: {condition: service_healthy}, vpn: {condition: service_started}}}
  b: {image: b, network_mode: 'service:vpn', depends_on: {vpn: {condition: service_healthy}}}
";
    let containers = convert(&[file]).services[0].extension().containers;
    let waits = containers
        .iter()
        .map(|it| format!("{}: {}", it.name, it.wait_for.join(",")));
    assert_eq!(Vec::from_iter(waits), ["b: main", "a: b"]);
}

#[test]
fn joining_a_container_by_name_points_to_the_supported_form() {
    let file = "services: {a: {image: a, network_mode: 'container:vpn'}}";
    let (services, findings) = load(&[("c.yml", file)], &[]);
    assert!(
        services.is_array() && findings.contains("use service:NAME"),
        "{findings}"
    );
}

#[test]
fn container_merge_conflicts_are_reported_at_their_service() {
    for (owner, member, expected) in [
        (
            "network_mode: service:b",
            "",
            "services.a: network_mode: the services refer to each other in a cycle",
        ),
        (
            "",
            "networks: [default]",
            "services.b: \"network_mode\" and \"networks\" are mutually exclusive",
        ),
        (
            "",
            "deploy: {replicas: 2}",
            "services.b: deploy.mode and replicas: it is a container in the tasks of a",
        ),
        (
            "",
            "x-swarmr: {ordered: true}",
            "services.b: the service-wide keys of x-swarmr",
        ),
        ("", "devices: [/dev/fuse]", "services.b: devices and gpus"),
        (
            "",
            "hostname: b",
            "services.b: Swarmr.Containers[0].ContainerSpec.Hostname",
        ),
        ("", "imagge: b", "services.b.imagge: unknown key"),
        (
            "deploy: {labels: {k: a}}",
            "deploy: {labels: {k: b}}",
            "services.b: deploy.labels: \"k\"",
        ),
        (
            "depends_on: [b]",
            "depends_on: [a]",
            "dependency cycle between services: s_a, s_b, s_a",
        ),
        (
            "depends_on: [b]",
            "x-swarmr: {role: peer}",
            "services.b: x-swarmr.role: a peer starts together with a",
        ),
        (
            "",
            "depends_on: [a], x-swarmr: {role: init}",
            "services.b: depends_on: as init container it starts before s_a",
        ),
        (
            "x-swarmr: {role: init}",
            "",
            "services.a: x-swarmr.role applies only",
        ),
        (
            "x-swarmr: {env_secrets: [A=k]}",
            "",
            "services.a.x-swarmr.env_secrets: \"k\" is not defined",
        ),
        (
            "x-swarmr: {liveness_probe: tcp}",
            "",
            "services.a.x-swarmr.liveness_probe: invalid probe",
        ),
        (
            "pre_stop: [{user: a}]",
            "",
            "services.a.pre_stop[0]: \"command\" is required",
        ),
    ] {
        let file = format!(
            "services:\n  a: {{image: a, {owner}}}\n  b: {{image: b, network_mode: 'service:a', {member}}}\n"
        );
        let (services, findings) = load(&[("c.yml", file)], &[]);
        assert!(
            services.is_null() && findings.contains(expected),
            "{expected}: {findings}"
        );
    }
    let (_, findings) = load(
        &[(
            "c.yml",
            "services: {a: {image: a, network_mode: 'service:b'}}",
        )],
        &[],
    );
    assert!(findings.contains("there is no service \"b\""), "{findings}");
}

#[test]
fn selector_services_and_policies_belong_to_the_stack() {
    let stack = convert(&[OBJECTS]);
    let labels = json!({"com.docker.stack.namespace": "s"});
    assert_eq!(
        json!(stack.selector_services),
        json!([{"Name": "s_live", "Labels": labels, "Selector": {"MatchLabels": {"colour": "blue"}}, "Network": "s_default",
                "Aliases": ["live"], "Ports": [{"Protocol": "tcp", "Port": 80, "Target": 8080, "Published": 8000}]},
            {"Name": "s_all", "Labels": labels, "Selector": {"MatchLabels": {"app": "web"}}, "Network": "edge",
                "Aliases": ["all"], "Headless": true}])
    );
    let policy = &stack.network_policies[0];
    assert_eq!(
        policy.ingress.as_ref().unwrap()[0].to_string(),
        "nodes;port=8080"
    );
    assert_eq!(
        (policy.name.as_str(), &policy.egress),
        ("s_closed", &Some(Vec::new()))
    );
    assert_eq!(
        Vec::from_iter(stack.networks.iter().map(|it| &it.spec.name)),
        ["s_default", "edge"]
    );

    for (objects, expected) in [
        (
            "selector_services: {a: {selector: b}}",
            "a service has the same name",
        ),
        ("selector_services: {b: {}}", "expected at least one label"),
        (
            "selector_services: {b: {selector: b, network: c}}",
            "network \"c\" is not defined",
        ),
        (
            "selector_services: {b: {selector: b, routes: a.test=80}}",
            "routes: expected a list",
        ),
        (
            "selector_services: {b: {selector: b, routes: ['a.test=80,basic-auth=c']}}",
            "\"c\" is not defined in the top-level \"secrets\"",
        ),
        (
            "network_policies: {b: {ingress: , egress: []}}",
            "or [] to allow nothing",
        ),
        (
            "network_policies: {b: {selectr: a, egress: []}}",
            "did you mean selector?",
        ),
    ] {
        let file = format!("services: {{a: {{image: a}}}}\nx-swarmr: {{{objects}}}");
        let (services, findings) = load(&[("c.yml", file)], &[]);
        assert!(
            services.is_null() && findings.contains(expected),
            "{expected}: {findings}"
        );
    }
}

#[test]
fn the_routes_of_a_selector_service_use_the_stacks_secrets() {
    let later = "x-swarmr: {selector_services: {live: {routes: ['a.test=80,sticky']}}}";
    let mut stack = convert(&[ROUTED, later]);
    let routes = &stack.selector_services[0].routes;
    assert_eq!(
        Vec::from_iter(routes.iter().map(ToString::to_string)),
        ["a.test=80,sticky", "a.test/admin=80,basic-auth=staff"]
    );
    stack.qualify("s", &[]);
    let route = &stack.selector_services[0].routes[1];
    assert_eq!(route.basic_auth.as_deref(), Some("s_staff"));
}

#[test]
fn the_printed_file_converts_to_the_same_stack() {
    for file in [POD, OBJECTS, ROUTED] {
        let read = |path: &str| {
            if path.ends_with(".env") {
                Content::Missing
            } else {
                Content::Bytes(file.into())
            }
        };
        let (printed, _) = run_with_files(&request(&["0"], &[]), read, stack::compose).unwrap();
        assert_eq!(convert(&[&printed]), convert(&[file]), "{printed}");
    }
}

#[test]
fn explicit_names_move_into_the_namespace() {
    for (shared, expected) in [(Vec::new(), "s_edge"), (vec!["edge".to_owned()], "edge")] {
        let mut stack = convert(&[POD, OBJECTS]);
        stack.qualify("s", &shared);
        assert_eq!(
            [
                &stack.networks[1].spec.name,
                &stack.selector_services[1].network
            ],
            [expected; 2]
        );
        assert_eq!(stack.secrets[0].name, "s_token");
        assert_eq!(
            Vec::from_iter(stack.services[0].value_refs().map(|it| &it.name)),
            ["s_token", "s_site", "s_token"]
        );
    }
}

#[test]
fn extension_keys_that_compose_has_itself_get_a_warning() {
    for (key, value) in [
        ("depends_on", "[{service: db}]"),
        ("device_requests", "[{count: 1}]"),
    ] {
        let text = format!("services: {{web: {{image: a, x-swarmr: {{{key}: {value}}}}}}}");
        let (services, warnings) = load(&[("c.yml", text)], &[]);
        assert!(services.is_array(), "{warnings}");
        let expected = format!("services.web.x-swarmr.{key}: ignored: use ");
        assert!(warnings.contains(&expected), "{warnings}");
    }
}
