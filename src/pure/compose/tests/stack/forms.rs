//! Less common forms of keys, with the values that Docker Compose 5 reads from them.

use serde_json::{Value, json};
use swarmr_compose as stack;
use swarmr_compose::Content;

use super::compatibility::{SERVICE, at, load};
use super::{render_findings, request, run_with_files};

const FILES: &str = "secrets: {k: {content: k}, l: {content: l}}";

fn file(keys: &str) -> String {
    format!("{FILES}\n{SERVICE}{keys}\n")
}

/// Each row has keys, a pointer into the services, the value there, and part of the warning if there is one.
fn check(rows: &[(&str, &str, Value, &str)]) {
    for (keys, pointer, value, warning) in rows {
        let (services, findings) = load(&[("c.yml", file(keys))], &[("EMPTY", "")]);
        assert!(services.is_array(), "{keys}: {findings}");
        assert_eq!(at(&services, pointer), *value, "{keys}");
        assert_eq!(
            findings.is_empty(),
            warning.is_empty(),
            "{keys}: {findings}"
        );
        assert!(findings.contains(warning), "{keys}: {findings}");
    }
}

#[test]
fn numbers_booleans_and_tags_are_read_as_yaml_defines_them() {
    let replicas = "/0/Mode/Replicated/Replicas";
    let limits = "/0/TaskTemplate/Resources/Limits";
    let mode = "~/Secrets/0/File/Mode";
    check(&[
        ("scale: 010", replicas, json!(8), ""),
        ("scale: '010'", replicas, json!(10), ""),
        ("scale: 0x10", replicas, json!(16), ""),
        ("scale: 1_000", replicas, json!(1000), ""),
        ("scale: 2.0", replicas, json!(2), ""),
        ("cpus: 5e-1", limits, json!({"NanoCPUs": 500_000_000}), ""),
        (
            "mem_limit: 1e9",
            limits,
            json!({"MemoryBytes": 1_000_000_000}),
            "",
        ),
        ("mem_limit: -1", limits, Value::Null, ""),
        (
            "deploy: {resources: {limits: {pids: -1}}}",
            limits,
            Value::Null,
            "",
        ),
        (
            "mem_limit: 1g\n    memswap_limit: 0",
            "/0/TaskTemplate/Resources/SwapBytes",
            Value::Null,
            "",
        ),
        (
            "scale: 2\n    deploy: {replicas: 3}",
            replicas,
            json!(3),
            "scale: ignored",
        ),
        ("init: n", "~/Init", json!(false), ""),
        (
            "secrets: [{source: k, mode: '440'}]",
            mode,
            json!(0o440),
            "",
        ),
        (
            "secrets: [{source: k, mode: '288'}]",
            mode,
            json!(0o440),
            "",
        ),
        (
            "volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1777}}]",
            "~/Mounts/0/TmpfsOptions/Mode",
            json!(1777),
            "is decimal",
        ),
        (
            "environment: {A: !!str null}",
            "~/Env",
            json!(["A=null"]),
            "",
        ),
        ("user: !!binary bWU=", "~/User", json!("me"), ""),
        (
            "user: !overide me",
            "~/User",
            json!("me"),
            "the tag !overide is ignored",
        ),
    ]);
}

#[test]
fn an_empty_variable_leaves_the_default() {
    check(&[
        (
            "restart: $EMPTY",
            "/0/TaskTemplate/RestartPolicy",
            Value::Null,
            "",
        ),
        (
            "network_mode: $EMPTY",
            "/0/TaskTemplate/Networks/0/Target",
            json!("s_default"),
            "",
        ),
        ("dns: $EMPTY", "~/DNSConfig", Value::Null, ""),
        (
            "ports: ['$EMPTY:81:80']",
            "/0/EndpointSpec/Ports/0/PublishedPort",
            json!(81),
            "",
        ),
    ]);
}

#[test]
fn settings_without_a_service_field_pass_to_the_engine() {
    let host = "/0/Swarmr/HostConfig";
    let cdi = json!({"DeviceRequests": [{"Driver": "cdi", "DeviceIDs": ["a.example/gpu=0:1"]}]});
    let reserved = "deploy: {resources: {reservations: {devices: \
                    [{driver: cdi, capabilities: [gpu], device_ids: ['a.example/gpu=0:1']}]}}}";
    check(&[
        (
            "tmpfs: '/t:size=50%'",
            host,
            json!({"Tmpfs": {"/t": "size=50%"}}),
            "",
        ),
        (
            "tmpfs: '/t:exec,uid=1,gid=2'",
            host,
            json!({"Tmpfs": {"/t": "exec,uid=1,gid=2"}}),
            "",
        ),
        ("tmpfs: '/t:exec'", "~/Mounts", Value::Null, ""),
        ("devices: ['a.example/gpu=0:1']", host, cdi.clone(), ""),
        (reserved, host, cdi, ""),
        (reserved, "/0/Swarmr/DeviceRequests", Value::Null, ""),
    ]);
}

#[test]
fn lists_and_options_have_the_values_of_compose() {
    let addresses = "/0/Swarmr/Ports/0/HostIPs";
    check(&[
        ("secrets: [k, k]", "~/Secrets/1", Value::Null, ""),
        (
            "secrets: [k, {source: l, target: /run/secrets/k}]",
            "~/Secrets/0/SecretName",
            json!("s_l"),
            "replaces",
        ),
        (
            "devices: ['/dev/a:/dev/x', '/dev/b:/dev/x']",
            "/0/Swarmr/Devices/0/PathOnHost",
            json!("/dev/b"),
            "replaces",
        ),
        (
            "dns: ['::1', '::1']",
            "~/DNSConfig/Nameservers",
            json!(["::1"]),
            "",
        ),
        ("ports: ['::1:80:80']", addresses, json!(["::1"]), ""),
        (
            "ports: ['80:80', '127.0.0.1:80:80']",
            addresses,
            json!(["127.0.0.1"]),
            "overlaps",
        ),
        ("ports: ['80:80', '[::]:80:80']", addresses, Value::Null, ""),
        (
            "volumes: ['/a:/x:ro,rw']",
            "~/Mounts/0/ReadOnly",
            Value::Null,
            "",
        ),
        (
            "volumes: ['/a:/x:rprivate,shared']",
            "~/Mounts/0/BindOptions/Propagation",
            json!("shared"),
            "",
        ),
        (
            "volumes: ['/a:/x:nocopy']",
            "~/Mounts/0/Source",
            json!("/a"),
            "nocopy of volume",
        ),
        (
            "volumes: [{type: volume, target: /x, volume: {labels: [a=b]}}]",
            "~/Mounts/0/VolumeOptions/Labels",
            json!({"a": "b"}),
            "",
        ),
        (
            "gpus: [{options: [a=b]}]",
            "/0/Swarmr/DeviceRequests/0/Options",
            json!({"a": "b"}),
            "",
        ),
        (
            "pull_refresh_after: 1h",
            "~/Image",
            json!("a:latest"),
            "pull_refresh_after: ignored",
        ),
        (
            "volumes: ['v:/v']\nvolumes: {v: {external: true, driver: d}}",
            "~/Mounts/0/Source",
            json!("v"),
            "driver: ignored",
        ),
    ]);
}

#[test]
fn invalid_values_are_reported_as_errors() {
    let ranges = format!("ports: [{}]", "1-65535, ".repeat(5));
    for (keys, error) in [
        ("ulimits: [nofile=1]", "ulimits: expected a map"),
        (
            "ulimits: {nofile: {soft: 1, hard: 2, sofft: 3}}",
            "did you mean soft?",
        ),
        ("profiles: {a: b}", "profiles: expected a list"),
        (
            "devices: ['/dev/a:/dev/b:rw:more']",
            "expected PATH[:TARGET][:PERMISSIONS]",
        ),
        ("oom_score_adj: 2000", "from -1000 to 1000"),
        ("volumes: [':/x']", "has an empty source"),
        (r"volumes: ['C:\data:/x']", "has a Windows path"),
        ("volumes: ['C:/data:/x']", "has a Windows path"),
        (
            r"volumes: [{type: bind, source: 'C:\data', target: /x}]",
            "has a Windows path",
        ),
        (
            "tmpfs: '/x:exec'\n    volumes: [/x]",
            "duplicate mount point",
        ),
        (&ranges, "more than 200000 ports"),
    ] {
        let (services, findings) = load(&[("c.yml", file(keys))], &[]);
        assert!(
            services.is_null() && findings.contains(error),
            "{keys}: {findings}"
        );
    }
}

#[test]
fn printed_file_is_portable() {
    let optional = "depends_on: {b: {required: false}}\n  b: {image: b, profiles: [p]}";
    for (keys, expands, printed) in [
        ("user: $N", true, "user: \"3\"\n"),
        ("environment: [N]", true, "\"N\": \"3\"\n"),
        (r#"user: "\x7f\u2028""#, true, r#"user: "\u007f\u2028""#),
        (optional, true, "depends_on: {}\n"),
        ("volumes: ['${A:-./a}:/a']", false, "- ${A:-./a}:/a\n"),
        ("ports: ['${A}:80']", false, "- ${A}:80\n"),
        ("env_file: $A", false, "- $A\n"),
    ] {
        let read = |path: &str| match path {
            "c.yml" => Content::Bytes(file(keys).into()),
            _ => Content::Missing,
        };
        let mut request = request(&["c.yml"], &[("N", "3")]);
        request.expands = expands;
        let (text, _) = run_with_files(&request, read, stack::compose)
            .unwrap_or_else(|it| panic!("{}", render_findings(&it)));
        assert!(text.contains(printed), "{keys}: {text}");
    }
}
