//! Several files, `extends` and `include`, with the values that Docker Compose 5 reads from them.

use serde_json::{Value, json};

use super::compatibility::{SERVICE, at, load};

#[test]
fn documents_extends_and_include_merge_like_compose() {
    for (layers, pointer, value) in [
        (
            &["ports: ['127.0.0.1:80:80']", "ports: ['127.0.0.2:80:80']"][..],
            "/0/Swarmr/Ports/0/HostIPs",
            json!(["127.0.0.1", "127.0.0.2"]),
        ),
        (
            &["user: a", "user: !reset null", "user: c"],
            "~/User",
            json!("c"),
        ),
        (
            &["dns: ['::1']", "dns: !reset []", "dns: ['::2']"],
            "~/DNSConfig/Nameservers",
            json!(["::2"]),
        ),
        (&["command: [a]", "command: null"], "~/Args", Value::Null),
        (
            &["environment: {A: 1, SET: 1}", "environment: [A, SET]"],
            "~/Env",
            json!(["SET=shell"]),
        ),
        (
            &["labels: {a.b: c}", "labels: [a.b]"],
            "~/Labels/a.b",
            json!(""),
        ),
        (
            &["healthcheck: {test: a}", "healthcheck: {disable: true}"],
            "~/Healthcheck/Test",
            json!(["NONE"]),
        ),
        (
            &["tmpfs: '/t:size=1'", "tmpfs: '/t:size=2'"],
            "~/Mounts/0/TmpfsOptions/SizeBytes",
            json!(2),
        ),
        (
            &["logging: {options: {a: b}}", "logging: {driver: d}"],
            "/0/TaskTemplate/LogDriver",
            json!({"Name": "d", "Options": {"a": "b"}}),
        ),
    ] {
        let mut documents = Vec::new();
        let mut extended = Vec::new();
        let mut included = Vec::new();
        for (number, keys) in layers.iter().rev().enumerate() {
            let name = format!("{number}.yml");
            let next = format!("{}.yml", number + 1);
            let text = format!("{SERVICE}{keys}\n");
            let mut extends = String::new();
            let mut include = String::new();
            if number + 1 < layers.len() {
                extends = format!("    extends: {{file: {next}, service: a}}");
                include = format!("include: [{next}]");
            }
            extended.push((name.clone(), format!("{text}{extends}")));
            included.push((name, format!("{text}{include}")));
            documents.insert(0, text);
        }
        for files in [
            vec![("c.yml".to_owned(), documents.join("---\n"))],
            extended,
            included,
        ] {
            let files: Vec<_> = files
                .iter()
                .map(|(name, text)| (name.as_str(), text))
                .collect();
            let (services, findings) = load(&files, &[("SET", "shell")]);
            assert_eq!(findings, "", "{files:?}");
            assert_eq!(at(&services, pointer), value, "{files:?}");
        }
    }
}

#[test]
fn a_short_dependency_is_required_again() {
    let optional = format!("{SERVICE}depends_on: {{b: {{required: false}}}}\n  b: {{image: b}}\n");
    let overridden = format!("{optional}---\n{SERVICE}depends_on: [b]\n");
    for (text, expected) in [(optional, json!(true)), (overridden, Value::Null)] {
        let (services, _) = load(&[("c.yml", text)], &[]);
        assert!(at(&services, "/0/Swarmr/DependsOn/0").is_object());
        assert_eq!(at(&services, "/0/Swarmr/DependsOn/0/Optional"), expected);
    }
}

#[test]
fn an_included_file_has_its_own_variables() {
    let included = format!("{SERVICE}environment: [TAG]\nsecrets: {{s: {{environment: TAG}}}}");
    let files = [
        ("c.yml", "include: [sub/c.yml]"),
        ("sub/c.yml", &included),
        ("sub/.env", "TAG=sub"),
    ];
    let (services, findings) = load(&files, &[]);
    assert_eq!(findings, "");
    assert_eq!(at(&services, "~/Env"), json!(["TAG=sub"]));
}

#[test]
fn misspelt_keys_of_include_and_extends_are_reported() {
    let main =
        "include: [{path: b.yml, envfile: e}]\nservices: {b: {extends: {service: a, fiel: f}}}";
    let (services, findings) = load(&[("c.yml", main), ("b.yml", SERVICE)], &[]);
    assert!(services.is_array(), "{findings}");
    for key in ["include.envfile", "services.b.extends.fiel"] {
        assert!(
            findings.contains(&format!("{key}: unknown key is ignored")),
            "{findings}"
        );
    }
}

#[test]
fn extends_and_env_files_cannot_multiply_without_bound() {
    let chain: String = (1..=101)
        .map(|it| format!("  a{it}: {{extends: a{}}}\n", it - 1))
        .collect();
    let children: String = (0..100)
        .map(|it| format!("  b{it}: {{extends: a}}\n"))
        .collect();
    let large = "x".repeat(1 << 20);
    for (text, error) in [
        (
            format!("services:\n  a0: {{image: a}}\n{chain}"),
            "more than 100 levels deep",
        ),
        (
            format!("{SERVICE}x-large: {large}\n{children}"),
            "bytes in total",
        ),
        (
            format!("{SERVICE}env_file: e\n{children}"),
            "the env and label files exceed",
        ),
    ] {
        let (services, findings) = load(&[("c.yml", text), ("e", format!("#{large}"))], &[]);
        assert!(services.is_null() && findings.contains(error), "{findings}");
    }
}
