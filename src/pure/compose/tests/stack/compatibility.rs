//! Files that Docker Compose 5 or `docker stack deploy` accepts, with the values that it reads from them.

use serde_json::{Value, json};
use swarmr_compose as stack;
use swarmr_compose::Content;
use swarmr_spec::template::{TemplateFields, expand};

use super::{render_findings, request, run_with_files};

pub(super) const SERVICE: &str = "services:\n  a:\n    image: a\n    ";
const CONTAINER: &str = "/0/TaskTemplate/ContainerSpec";

/// The services' specs, or `null` if the files are refused, and the findings. The first file is deployed.
pub(super) fn load<T: AsRef<[u8]>>(files: &[(&str, T)], shell: &[(&str, &str)]) -> (Value, String) {
    let read = |path: &str| {
        let file = files
            .iter()
            .find(|(name, _)| *name == path.trim_start_matches("/app/"));
        file.map_or(Content::Missing, |(_, text)| {
            Content::Bytes(text.as_ref().to_vec())
        })
    };
    match run_with_files(&request(&[files[0].0], shell), read, stack::convert) {
        Ok((stack, findings)) => (json!(stack.services), render_findings(&findings)),
        Err(findings) => (Value::Null, render_findings(&findings)),
    }
}

pub(super) fn at(services: &Value, pointer: &str) -> Value {
    assert!(services.is_array(), "the files were refused");
    let pointer = pointer.replace('~', CONTAINER);
    services.pointer(&pointer).cloned().unwrap_or_default()
}

#[test]
fn partly_supported_keys_convert_with_a_warning() {
    let condition = "/0/TaskTemplate/RestartPolicy/Condition";
    for (key, pointer, value, warning) in [
        ("entrypoint: []", "~/Command", json!([""]), ""),
        ("entrypoint: ''", "~/Command", json!([""]), ""),
        ("entrypoint:", "~/Command", Value::Null, ""),
        (
            "command: [$(date) $1, ^a$]",
            "~/Args",
            json!(["$(date) $1", "^a$"]),
            "",
        ),
        (
            "volumes: ['/a:/x', '/c:/y', '/b:/x/']",
            "~/Mounts/0/Source",
            json!("/b"),
            "replaces the entry on line 4",
        ),
        ("volumes: ['/a:/x', '/a:/x']", "~/Mounts/1", Value::Null, ""),
        (
            "tmpfs: '/t:noexec,size=1k'",
            "~/Mounts/0/TmpfsOptions/SizeBytes",
            json!(1024),
            "",
        ),
        (
            "ports: [{target: 53, protocol: UDP}]",
            "/0/EndpointSpec/Ports/0/Protocol",
            json!("udp"),
            "",
        ),
        (
            "ports: [{target: 80, published: 81-82}]",
            "/0/EndpointSpec/Ports/1/PublishedPort",
            json!(82),
            "",
        ),
        (
            "ports: ['80:80', '80:80']",
            "/0/EndpointSpec/Ports/1",
            Value::Null,
            "",
        ),
        (
            "ports: ['80:80']\n    network_mode: host",
            "/0/EndpointSpec/Ports",
            Value::Null,
            "on network host",
        ),
        (
            "ipc: service:b",
            "/0/Swarmr/HostConfig",
            Value::Null,
            "ipc: service:b is ignored",
        ),
        (
            "pid: container:b",
            "/0/Swarmr/HostConfig",
            Value::Null,
            "pid: container:b is ignored",
        ),
        (
            "pre_start: [{command: [x]}]\n    volumes: [/cache]",
            "/1/TaskTemplate/ContainerSpec/Args",
            json!(["x"]),
            "cannot share the anonymous volume at /cache",
        ),
        (
            "deploy: {restart_policy: {condition: always}}",
            condition,
            json!("any"),
            "",
        ),
        (
            "deploy: {rollback_config: {failure_action: rollback}}",
            "/0/RollbackConfig/FailureAction",
            json!("rollback"),
            "pauses",
        ),
        (
            "depends_on: [other]\nversion: '3.8'",
            "/0/Swarmr/DependsOn",
            Value::Null,
            "has no such service",
        ),
        (
            "user: one\n---\nservices: {a: {user: two}}\n---",
            "~/User",
            json!("two"),
            "",
        ),
    ] {
        let (services, findings) = load(&[("c.yml", format!("{SERVICE}{key}\n"))], &[]);
        assert!(services.is_array(), "{key}: {findings}");
        assert_eq!(at(&services, pointer), value, "{key}");
        assert_eq!(findings.is_empty(), warning.is_empty(), "{key}: {findings}");
        assert!(findings.contains(warning), "{key}: {findings}");
    }
}

#[test]
fn every_encoding_and_line_ending_gives_the_same_services() {
    let compose = format!(
        "{SERVICE}env_file: e\n    label_file: l\n    user: $U\n    command: |\n      x\n      y\n"
    );
    let files = [
        ("c.yml", compose.as_str()),
        ("e", "A=é\nB='1\n2'\n"),
        ("l", "k=v\n"),
        (".env", "U=me\n"),
    ];
    let expected = load(&files, &[]);
    assert_eq!(at(&expected.0, "~/Env"), json!(["A=é", "B=1\n2"]));
    assert_eq!(
        (at(&expected.0, "~/User"), at(&expected.0, "~/Labels/k")),
        (json!("me"), json!("v"))
    );
    let encodings: [fn(&str) -> Vec<u8>; 3] = [
        |text| text.into(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encodings {
        for (mark, ending) in [
            ("", "\n"),
            ("", "\r\n"),
            ("\u{feff}", "\n"),
            ("\u{feff}", "\r\n"),
        ] {
            let saved = files.map(|(name, text)| {
                (
                    name,
                    encode(&format!("{mark}{}", text.replace('\n', ending))),
                )
            });
            assert_eq!(load(&saved, &[]), expected, "{mark:?} {ending:?}");
        }
    }
    let (services, findings) = load(
        &[
            ("c.yml", compose.as_bytes()),
            ("e", b"\nA=caf\xe9\n"),
            ("l", b""),
        ],
        &[],
    );
    assert!(
        services.is_null() && findings.contains("/app/e:2: the file is not UTF-8"),
        "{findings}"
    );
}

#[test]
fn variable_precedence_matches_compose() {
    let compose =
        format!("{SERVICE}env_file: [e, f]\n    environment: [URL=$URL, OWN=own, GONE]\n");
    let files = [
        ("c.yml", compose.as_str()),
        (".env", "TAG=dev\nURL=x-$TAG\n"),
        ("e", "A=1\nGONE=1\n"),
        ("f", "B=$A-$OWN\n"),
    ];
    let (services, _) = load(&files, &[("TAG", "prod")]);
    assert_eq!(
        at(&services, "~/Env"),
        json!(["A=1", "B=1-own", "OWN=own", "URL=x-prod"])
    );
}

#[test]
fn the_env_file_selects_profiles_unless_it_is_disabled() {
    let compose = "services: {a: {image: a}, b: {image: b, profiles: [y]}}";
    let files = [("c.yml", compose), (".env", "COMPOSE_PROFILES=x, y")];
    assert_eq!(at(&load(&files, &[]).0, "/1/Name"), "s_b");
    let (services, _) = load(&files, &[("COMPOSE_DISABLE_ENV_FILE", "true")]);
    assert_eq!(at(&services, "/1"), Value::Null);
}

#[test]
fn a_file_overrides_what_it_includes() {
    let files = [
        ("c.yml", "include: [b.yml]\nservices: {b: {user: own}}"),
        ("b.yml", "services: {b: {image: 'b:1', user: included}}"),
    ];
    let (services, findings) = load(&files, &[]);
    assert_eq!(
        (at(&services, "~/Image"), at(&services, "~/User")),
        (json!("b:1"), json!("own"))
    );
    assert_eq!(findings, "");
    let other = ("d.yml", "services: {b: {user: later}}");
    let (services, findings) = load(
        &[
            ("c.yml", "include: [b.yml, d.yml]\nservices:"),
            files[1],
            other,
        ],
        &[],
    );
    assert_eq!(at(&services, "~/User"), "included");
    assert!(
        findings.contains("is merged with the definition at /app/b.yml:1"),
        "{findings}"
    );
}

#[test]
fn a_service_whose_completion_is_awaited_runs_once() {
    let waiter = "  b: {image: b, depends_on: {a: {condition: service_completed_successfully}}}";
    for (key, condition, warns) in [
        ("tty: true", "none", false),
        ("restart: on-failure", "on-failure", false),
        ("restart: always", "any", true),
    ] {
        let (services, findings) = load(&[("c.yml", format!("{SERVICE}{key}\n{waiter}"))], &[]);
        assert_eq!(
            at(&services, "/0/TaskTemplate/RestartPolicy/Condition"),
            condition
        );
        assert_eq!(at(&services, "/1/TaskTemplate/RestartPolicy"), Value::Null);
        assert_eq!(findings.contains("runs it again"), warns, "{findings}");
    }
}

#[test]
fn harmless_keys_share_one_warning() {
    let compose = format!("{SERVICE}expose: [1]\n  b: {{image: b, expose: [2], attach: false}}");
    let (_, findings) = load(&[("c.yml", compose)], &[]);
    assert_eq!(findings, "warning: c.yml:4: ignored in a cluster: expose\n");
}

#[test]
fn the_objects_of_a_stack_may_have_long_names() {
    let file = |length: usize| {
        let name = "n".repeat(length);
        format!(
            "services: {{{name}: {{image: a, networks: [{name}], x-swarmr: {{env_secrets: ['A={name}']}}}}}}\n\
             networks: {{{name}: {{}}}}\nsecrets: {{{name}: {{content: a}}}}"
        )
    };
    let (services, findings) = load(&[("c.yml", file(158))], &[]);
    assert_eq!(findings, "");
    let aliases = at(&services, "/0/TaskTemplate/Networks/0/Aliases");
    assert_eq!(aliases, json!(["n".repeat(158)]));
    let (_, findings) = load(&[("c.yml", file(159))], &[]);
    assert!(findings.contains("1 to 160 letters"), "{findings}");
}

#[test]
fn many_warnings_do_not_hide_an_error() {
    let unset: String = (0..1_100).map(|number| format!("A=$V{number},")).collect();
    let (services, findings) = load(
        &[(
            "c.yml",
            format!("{SERVICE}environment: [{unset}]\n    usr: a"),
        )],
        &[],
    );
    assert!(services.is_null() && findings.contains("did you mean user?"));
}

#[test]
fn a_file_that_many_services_extend_counts_once_towards_the_size_limit() {
    let services: String = (0..100)
        .map(|number| format!("  s{number}: {{extends: {{file: b.yml, service: b}}}}\n"))
        .collect();
    let base = format!(
        "services: {{b: {{image: 'b:1'}}}}\n#{}",
        "x".repeat(1 << 20)
    );
    let (services, _) = load(
        &[("c.yml", format!("services:\n{services}")), ("b.yml", base)],
        &[],
    );
    assert_eq!(at(&services, "/99/TaskTemplate/ContainerSpec/Image"), "b:1");
}

#[test]
fn a_container_name_is_an_alias_on_the_stacks_own_networks() {
    let external = "db\nnetworks: {default: {external: true, name: proxy}}";
    let member = "a\n  b: {image: b, network_mode: 'service:a', container_name: db}";
    for (rest, aliases, warning) in [
        ("db", json!(["a", "db"]), ""),
        ("a", json!(["a"]), ""),
        (member, json!(["a", "b", "s_b", "db"]), ""),
        ("b\n  b: {image: b}", json!(["a"]), "b is another service"),
        (external, json!(["a"]), "external network proxy"),
    ] {
        let compose = format!("{SERVICE}container_name: {rest}");
        let (services, findings) = load(&[("c.yml", compose)], &[]);
        assert_eq!(at(&services, "/0/TaskTemplate/Networks/0/Aliases"), aliases);
        assert!(findings.contains(warning), "{findings}");
        assert_eq!(findings.is_empty(), warning.is_empty(), "{findings}");
    }
}

#[test]
fn the_alias_of_a_link_resolves_unless_it_could_take_other_traffic() {
    let rival = "  c: {image: c, links: ['b:db']}";
    let external = "networks: {default: {external: true, name: proxy}}";
    for (link, rest, aliases, warning) in [
        ("a:db", "", json!(["a", "db"]), ""),
        ("a", "", json!(["a"]), ""),
        ("a:b", "", json!(["a"]), "names another service"),
        ("a:db", rival, json!(["a"]), "names another service"),
        ("a:db", external, json!(["a"]), "own networks"),
        ("z:db", "", json!(["a"]), "no such service"),
    ] {
        let client = format!("b: {{image: b, depends_on: [a], links: ['{link}']}}");
        let compose = format!("services:\n  a: {{image: a}}\n  {client}\n{rest}");
        let (services, findings) = load(&[("c.yml", compose)], &[]);
        assert_eq!(at(&services, "/0/TaskTemplate/Networks/0/Aliases"), aliases);
        assert!(findings.contains(warning), "{findings}");
        assert_eq!(findings.is_empty(), warning.is_empty(), "{findings}");
    }
}

#[test]
fn braces_in_a_variable_reach_the_container_unless_they_are_placeholders() {
    let fields = TemplateFields {
        task_slot: "3".to_owned(),
        ..TemplateFields::default()
    };
    let in_container = |value: &str| {
        let compose = format!("{SERVICE}environment: ['V={value}']");
        let (services, _) = load(&[("c.yml", compose)], &[]);
        let entry = services.pointer(&format!("{CONTAINER}/Env/0"))?.as_str()?;
        Some(expand(entry, &fields).unwrap())
    };
    for value in ["{{x}}", "a{{b", "{{{x}}}", "{{ .ServiceName }}"] {
        assert_eq!(in_container(value), Some(format!("V={value}")));
    }
    assert!(in_container("{{json .}}").unwrap().contains("Slot"));
    assert_eq!(in_container("{{.Task.Slot}}").unwrap(), "V=3");
    assert_eq!(in_container(r#"{{"{{"}}x}}"#).unwrap(), "V={{x}}");
    assert_eq!(in_container("{{.Task.Nope}}"), None);
}
