//! What `swarmr deploy` keeps from other environments and from other machines.

use swarmr_compose::Stack;

use super::application::{project, staging};

fn errors(findings: &str) -> Vec<&str> {
    let lines = findings.lines();
    lines.filter(|line| line.starts_with("error")).collect()
}

fn web(keys: &str) -> String {
    format!("services: {{web: {{image: web, {keys}}}, db: {{image: db, container_name: sql}}}}")
}

#[test]
fn written_credentials_and_outside_hosts_are_refused_until_they_are_repeated() {
    for keys in [
        "environment: {URL: 'postgres://shop:plum@db/shop'}",
        "environment: {URL: 'postgres://shop:plum@db/${COMPOSE_PROJECT_NAME}'}",
        "environment: {URL: 'postgres://rows.example.com/shop'}",
        "environment: [PGHOST=10.0.0.5]",
        "environment: {DB_HOST: s_db}",
        "environment: {DB_HOST: localhost}, network_mode: host",
        "environment: {PASSWORD: '${UNSET:-plum}'}",
        "build: {context: ., args: {NPM_TOKEN: plum}}",
        "command: [migrate, --password, plum]",
        "entrypoint: sh -c 'psql -h rows.example.com'",
        "post_start: [{command: 'notify --token=plum'}]",
        "x-swarmr: {init_containers: !override [{name: a, image: a, env: [PASSWORD=plum]}]}",
    ] {
        let findings = staging(&web(keys), "{}", &[]).unwrap_err();
        assert_eq!(errors(&findings).len(), 1, "{keys}: {findings}");
        assert!(findings.contains("to c.staging.yml"), "{findings}");
        assert!(!findings.contains("plum"), "{findings}");
        staging(&web(keys), &web(keys), &[]).unwrap();
    }
}

#[test]
fn an_environment_inherits_what_stays_within_its_stack() {
    let keys = "environment: {A: 'redis://db:6379', DB_HOST: sql, HOST: 0.0.0.0, \
                B: 'http://localhost', PASSWORD_FILE: /run/secrets/a}, command: 'psql -h db'";
    staging(&web(keys), "{}", &[]).unwrap();
}

#[test]
fn a_variable_is_decided_in_the_environments_env_file() {
    let shared = web("environment: {URL: 'postgres://shop:${DB_PASSWORD}@${DB_HOST}'}");
    let values = "DB_PASSWORD=plum\nDB_HOST=rows.example.com\n";
    let findings = staging(&shared, "{}", &[("/app/.env", values)]).unwrap_err();
    let errors = errors(&findings);
    assert_eq!(errors.len(), 1, "{findings}");
    for words in ["DB_HOST, DB_PASSWORD;", "DB_HOST=VALUE to ./.env.staging"] {
        assert!(errors[0].contains(words), "{findings}");
    }
    let repeated = [("/app/.env", values), ("/app/.env.staging", values)];
    staging(&shared, "{}", &repeated).unwrap();
}

#[test]
fn a_variable_of_an_env_file_is_inherited_if_only_its_harmless_part_differs() {
    for (login, is_refused) in [("shop:plum@db", true), ("rows.test", true), ("db", false)] {
        let line = format!("URL=postgres://{login}/${{COMPOSE_PROJECT_NAME}}");
        let loaded = staging(&web("env_file: web.env"), "{}", &[("/app/web.env", &line)]);
        let advises = loaded
            .err()
            .map(|it| it.contains("URL=VALUE to ./web.env.staging"));
        assert_eq!(advises, is_refused.then_some(true), "{login}");
    }
}

#[test]
fn one_refusal_has_the_lines_that_settle_every_decision() {
    let shared = "
services:
  web:
    image: web
    command: migrate --password=plum
    environment: {TOKEN: plum, TZ: UTC, DB_HOST: pg}
    networks: [data]
networks: {data: {external: true}, unused: {external: true}}
configs: {site: {external: true}, app: {content: 'url = mysql://shop:plum@db'}}
";
    let findings = staging(shared, "{}", &[]).unwrap_err();
    let lines = errors(&findings).into_iter();
    let lines = Vec::from_iter(lines.filter_map(|line| line.split('"').nth(1)));
    assert_eq!(
        lines,
        [
            "services: {web: {command: COMMAND}}",
            "services: {web: {environment: {TOKEN: VALUE, DB_HOST: VALUE}}}",
            "networks: {data: {name: data}}",
            "configs: {app: {content: TEXT}}",
            "configs: {site: {name: site}}",
        ]
    );
    let (stack, _) = staging(shared, &lines.join("\n---\n"), &[]).unwrap();
    assert!(stack.networks[0].external);
}

fn addresses(stack: &Stack) -> String {
    let spec = &stack.services[0];
    let addresses = spec.ports().iter().flat_map(|port| spec.host_ips(port));
    Vec::from_iter(addresses.map(ToString::to_string)).join(" ")
}

#[test]
fn a_databases_port_needs_an_address_to_leave_the_node() {
    for (port, expected, is_reported) in [
        ("'15432:5432'", "127.0.0.1", true),
        ("6379", "127.0.0.1", true),
        (
            "{target: 3306, published: 3306, mode: host}",
            "127.0.0.1",
            true,
        ),
        ("'0.0.0.0:5432:5432'", "0.0.0.0", false),
        ("'127.0.0.1:5432:5432'", "127.0.0.1", false),
        ("'5432:80'", "", false),
        ("'11211:11211/udp'", "", false),
    ] {
        let file = format!("services: {{db: {{image: db, ports: [{port}]}}}}");
        let (stack, warnings) = project(&file, Vec::new()).unwrap();
        assert_eq!(addresses(&stack), expected, "{port}");
        assert_eq!(
            warnings.contains("only on 127.0.0.1"),
            is_reported,
            "{port}"
        );
    }
}

#[test]
fn a_port_without_an_address_does_not_bypass_a_protected_route() {
    let allowed = "x-swarmr: {routes: ['a.test=80,allow=192.0.2.0/24']}";
    let selector = "x-swarmr: {selector_services: {all: {selector: app=a, ports: ['81:80'], \
                    routes: ['a.test=81,allow=192.0.2.0/24']}}}";
    for (port, keys, rest, is_refused) in [
        ("8000:80", allowed, "", true),
        ("80", allowed, "", true),
        (
            "8000:80",
            "x-swarmr: {routes: [{host: a.test, path: /admin, port: 80, basic_auth: users}]}",
            "secrets: {users: {external: true}}",
            true,
        ),
        (
            "8000:80",
            "deploy: {labels: {swarmr.route: 'a.test=80,forward-auth=login:81'}}",
            "",
            true,
        ),
        ("8000:80", "labels: {app: a}", selector, true),
        ("8000:80", "labels: {app: b}", selector, false),
        ("127.0.0.1:8000:80", allowed, "", false),
        ("0.0.0.0:8000:80", allowed, "", false),
        ("2222:22", allowed, "", false),
        ("8000:80", "x-swarmr: {routes: [a.test=80]}", "", false),
    ] {
        let file = format!("services: {{web: {{image: web, ports: ['{port}'], {keys}}}}}\n{rest}");
        let error = project(&file, Vec::new()).err();
        let explains = error.map(|it| it.contains("bypass the protection of route a.test"));
        assert_eq!(explains, is_refused.then_some(true), "{file}");
    }
}

#[test]
fn keys_that_would_misplace_data_or_traffic_are_refused() {
    for (key, value) in [
        ("network_mode", "'container:vpn'"),
        ("volumes_from", "[db]"),
        ("volume_driver", "nfs"),
    ] {
        let findings = project(&web(&format!("{key}: {value}")), Vec::new()).unwrap_err();
        let errors = errors(&findings);
        assert!(errors.len() == 1 && errors[0].contains(key), "{findings}");
    }
    project(&web("volume_driver: local"), Vec::new()).unwrap();
}
