//! Files that are wrong: where, what is there, what is allowed.

use swarmr_compose as stack;
use swarmr_compose::{Content, Files, Outcome};

use super::{read, render_findings, request, run_with_files};

/// The errors and warnings for a file with this content.
fn findings_of(text: &str) -> String {
    let from = |path: &str| match path {
        "c.yml" => Content::Bytes(text.as_bytes().to_vec()),
        "/app/c.yml" => Content::Bytes(text.as_bytes().to_vec()),
        path => read(path),
    };
    match run_with_files(&request(&["c.yml"], &[]), from, stack::convert) {
        Ok((_, findings)) | Err(findings) => render_findings(&findings),
    }
}

#[test]
fn every_error_has_its_line_and_the_allowed_values() {
    let web = "services:\n  web:\n    image: a\n    ";
    let table: &[(&str, &str, &str)] = &[
        ("a tab", "services:\n\tweb:\n", "c.yml:2: "),
        (
            "a key twice",
            "services:\n  a: {image: a}\n  a: {image: b}\n",
            "c.yml:3: duplicate key \"a\": first defined on line 2",
        ),
        (
            "a slip",
            &format!("{web}enviroment: {{}}\n"),
            "c.yml:4: services.web.enviroment: unknown key; did you mean environment?",
        ),
        (
            "a wrong type",
            &format!("{web}deploy: {{replicas: three}}\n"),
            "c.yml:4: services.web.deploy.replicas: expected a number of tasks, 0 or more, got \"three\"",
        ),
        (
            "a negative number",
            &format!("{web}deploy: {{replicas: -1}}\n"),
            "services.web.deploy.replicas: expected a number of tasks",
        ),
        (
            "a list where a map is",
            "services: [a]\n",
            "c.yml:1: services: expected a map, got a list",
        ),
        (
            "a service that is a string",
            "services: {web: nginx}\n",
            "services.web: expected a map, got \"nginx\"",
        ),
        ("no services", "networks: {}\n", "no services are defined"),
        ("an empty file", "", "no services are defined"),
        (
            "only a text",
            "hello\n",
            "c.yml:1: expected a map with \"services\", got \"hello\"",
        ),
        (
            "the first version",
            "web:\n  image: a\n",
            "c.yml:1: web: services must be under the \"services\" key",
        ),
        (
            "no image",
            "services:\n  web:\n    tty: true\n",
            "services.web: \"image\" is required",
        ),
        (
            "an unknown network",
            &format!("{web}networks: [front]\n"),
            "c.yml:4: services.web.networks.front: the network is not defined",
        ),
        (
            "an unknown volume",
            &format!("{web}volumes: ['data:/data']\n"),
            "volume \"data\" is not defined in the top-level \"volumes\"",
        ),
        (
            "an unknown secret",
            &format!("{web}secrets: [key]\n"),
            "\"key\" is not defined in the top-level \"secrets\"",
        ),
        (
            "an unknown config",
            &format!("{web}configs: [key]\n"),
            "\"key\" is not defined in the top-level \"configs\"",
        ),
        (
            "an unknown dependency",
            &format!("{web}depends_on: [db]\n"),
            "services.web.depends_on.db: no such service",
        ),
        (
            "a circle",
            "services:\n  a: {image: a, depends_on: [b]}\n  b: {image: b, depends_on: [a]}\n",
            "dependency cycle between services: s_a, s_b, s_a",
        ),
        (
            "an extends cycle",
            "services:\n  a: {extends: b}\n  b: {extends: {service: a}}\n",
            "extends cycle between services: a, b, a",
        ),
        (
            "extends of nothing",
            "services:\n  a: {extends: b}\n",
            "c.yml:2: services.a.extends: service b is not defined in c.yml",
        ),
        (
            "an include of itself",
            "include: [c.yml]\nservices: {a: {image: a}}\n",
            "c.yml:1: include: include cycle between files",
        ),
        (
            "a missing include",
            "include: [none.yml]\nservices: {a: {image: a}}\n",
            "c.yml:1: file /app/none.yml does not exist",
        ),
        (
            "an open variable",
            &format!("{web}user: ${{X\n"),
            "c.yml:4: services.web.user: \"${X\": \"${\" is not closed",
        ),
        (
            "a required variable",
            &format!("{web}user: ${{X:?say who}}\n"),
            "services.web.user: the variable X is required and has no value: say who",
        ),
        (
            "an undefined alias",
            &format!("{web}labels: *labels\n"),
            "c.yml:4: ",
        ),
        (
            "a port too large",
            &format!("{web}ports: ['99999:80']\n"),
            "c.yml:4: services.web.ports: invalid port \"99999:80\"",
        ),
        (
            "uneven ranges",
            &format!("{web}ports: ['80-82:80-81']\n"),
            "as many published ports as targets",
        ),
        (
            "a port twice",
            &format!("{web}ports: ['80:80', '80:81']\n"),
            "duplicate published ports",
        ),
        (
            "dnsrr with the mesh",
            &format!("{web}ports: ['80:80']\n    deploy: {{endpoint_mode: dnsrr}}\n"),
            "can't be used with dnsrr mode",
        ),
        (
            "a wrong duration",
            &format!("{web}stop_grace_period: 5\n"),
            "services.web.stop_grace_period: invalid duration \"5\": expected numbers with a unit",
        ),
        (
            "a wrong size",
            &format!("{web}mem_limit: 5x\n"),
            "invalid size \"5x\"",
        ),
        (
            "too little memory",
            &format!("{web}mem_limit: 1m\n"),
            "Must be at least 4MiB",
        ),
        (
            "a health check without a type",
            &format!("{web}healthcheck: {{test: [curl]}}\n"),
            "starts with NONE, CMD or CMD-SHELL",
        ),
        (
            "replicas of a global service",
            &format!("{web}deploy: {{mode: global, replicas: 2}}\n"),
            "\"replicas\" applies only to the modes replicated and replicated-job",
        ),
        (
            "an unknown mode",
            &format!("{web}deploy: {{mode: everywhere}}\n"),
            "expected replicated, global, replicated-job, global-job, got \"everywhere\"",
        ),
        (
            "a wrong constraint",
            &format!("{web}deploy: {{placement: {{constraints: ['node.role=worker']}}}}\n"),
            "node.role=worker",
        ),
        (
            "a secret of two sources",
            &format!("secrets: {{a: {{file: /app/motd, content: x}}}}\n{web}tty: true\n"),
            "secrets.a: expected exactly one of file, content, environment",
        ),
        (
            "a secret without its file",
            &format!("secrets: {{a: {{file: nowhere}}}}\n{web}tty: true\n"),
            "file /app/nowhere does not exist",
        ),
        (
            "a mode that is not octal",
            &format!("secrets: {{a: {{content: x}}}}\n{web}secrets: [{{source: a, mode: 0999}}]\n"),
            "expected an octal mode such as 0440, got \"0999\"",
        ),
        (
            "an unknown key at the top",
            "service: {}\nservices: {a: {image: a}}\n",
            "c.yml:1: service: unknown key; did you mean services?",
        ),
        (
            "an invalid x-swarmr setting",
            &format!("{web}x-swarmr: {{strategy: heap}}\n"),
            "x-swarmr: unknown variant `heap`",
        ),
        (
            "an unknown x-swarmr setting",
            &format!("{web}x-swarmr: {{stratgy: binpack}}\n"),
            "Stratgy",
        ),
        (
            "an invalid number of tasks",
            &format!("{web}x-swarmr: {{autoscale: 'max=many'}}\n"),
            "whole number",
        ),
        (
            "a service that scales in two ways",
            &format!(
                "{web}deploy: {{labels: {{swarmr.autoscale: 'max=5,requests=9/s'}}}}\n    \
                 x-swarmr: {{autoscale: 'max=6,requests=9/s'}}\n"
            ),
            "conflict with x-swarmr.autoscale",
        ),
        (
            "an image in capitals",
            "services: {a: {image: Nginx}}\n",
            "invalid image reference",
        ),
        (
            "an open quote",
            &format!("{web}command: \"sh -c 'x\"\n"),
            "expected a closing quote",
        ),
        (
            "a mount twice",
            &format!("{web}volumes: [/a, /b]\n    tmpfs: [/a]\n"),
            "duplicate mount point",
        ),
        (
            "options of another type",
            &format!(
                "{web}volumes: [{{type: bind, source: /a, target: /b, volume: {{nocopy: true}}}}]\n"
            ),
            "these options apply only to mounts of type volume, not bind",
        ),
    ];
    for (what, text, expected) in table {
        let output = findings_of(text);
        assert!(
            output.contains("error: ") && output.contains(expected),
            "{what}: {output}"
        );
    }
}

#[test]
fn binary_or_missing_files_are_reported() {
    let from = |content: &Content| {
        let outcome = run_with_files(
            &request(&["c.yml"], &[]),
            |path| {
                if path == "c.yml" {
                    content.clone()
                } else {
                    Content::Missing
                }
            },
            stack::convert,
        );
        render_findings(&outcome.unwrap_err())
    };
    let binary = Content::Bytes(b"services:\n  a: \xff\n".to_vec());
    assert!(from(&binary).contains("c.yml:2: the file is not UTF-8 text"));
    assert!(from(&Content::Missing).contains("file c.yml does not exist"));
    let denied = Content::Unreadable("permission denied".to_owned());
    assert!(from(&denied).contains("cannot read c.yml: permission denied"));
    assert!(matches!(
        stack::convert(&request(&["c.yml"], &[]), &Default::default()),
        Outcome::Wants(_)
    ));
}

#[test]
fn excessive_file_references_are_reported() {
    let mut files: Files = [("/app/.env".to_owned(), Content::Missing)].into();
    for level in 0..14 {
        let next = vec![format!("/app/{}.yml", level + 1); 20].join(", ");
        let text = format!("include: [{next}]\n");
        files.insert(format!("/app/{level}.yml"), Content::Bytes(text.into()));
    }
    let last = Content::Bytes(b"services: {a: {image: a}}\n".to_vec());
    files.insert("/app/14.yml".to_owned(), last);
    let Outcome::Refused(findings) = stack::convert(&request(&["/app/0.yml"], &[]), &files) else {
        panic!("the oversized input was accepted");
    };
    let output = render_findings(&findings);
    assert!(
        output.contains("counting each file once per reference"),
        "{output}"
    );
}

#[test]
fn service_from_the_including_file_is_reported() {
    let text = |text: &str| Content::Bytes(text.into());
    let files = Files::from([
        ("/app/.env".to_owned(), Content::Missing),
        (
            "/app/a.yml".to_owned(),
            text("include: [b.yml]\nservices: {a: {image: a}}\n"),
        ),
        (
            "/app/b.yml".to_owned(),
            text("services: {b: {extends: {file: a.yml, service: a}}}\n"),
        ),
    ]);
    let Outcome::Refused(findings) = stack::convert(&request(&["/app/a.yml"], &[]), &files) else {
        panic!("endless references were accepted");
    };
    let output = render_findings(&findings);
    let cycle = "cycle between files: /app/a.yml, /app/b.yml, /app/a.yml";
    assert!(output.contains(cycle), "{output}");
}

#[test]
fn excessive_variable_expansion_is_reported() {
    let large_value = "x".repeat(1_000_000);
    let text = format!(
        "services: {{a: {{image: a, command: [{}]}}}}\n",
        "$MUCH, ".repeat(100)
    );
    let read = |path: &str| match path {
        "c.yml" => Content::Bytes(text.clone().into()),
        _ => Content::Missing,
    };
    let request = request(&["c.yml"], &[("MUCH", &large_value)]);
    let findings = run_with_files(&request, read, stack::convert).unwrap_err();
    assert!(render_findings(&findings).contains("too long after interpolation"));
}
