//! The `build` of services.

use std::collections::BTreeMap;

use swarmr_compose::{AdditionalContext, Content, Dockerfile, IMAGE, Stack, convert};

use super::{render_findings, request, run_with_files};

/// Deploys `names` from `files`. Returns the stack and its warnings, or the errors.
fn load(names: &[&str], files: &[(&str, &str)]) -> Result<(Stack, String), String> {
    let read = |path: &str| {
        let path = path.trim_start_matches("/app/");
        let file = files.iter().find(|(name, _)| *name == path);
        file.map_or(Content::Missing, |(_, text)| {
            Content::Bytes(text.as_bytes().to_vec())
        })
    };
    match run_with_files(&request(names, &[("SET", "value")]), read, convert) {
        Ok((stack, findings)) => Ok((stack, render_findings(&findings))),
        Err(findings) => Err(render_findings(&findings)),
    }
}

fn load_service(keys: &str) -> Result<(Stack, String), String> {
    let secrets = "secrets: {token: {environment: SET}, outside: {external: true}}";
    let text = format!("services: {{Web: {{{keys}}}}}\n{secrets}");
    load(&["c.yml"], &[("c.yml", &text)])
}

#[test]
fn a_service_without_an_image_is_named_after_the_stack() {
    let (stack, warnings) = load_service("build: ./src").unwrap();
    assert_eq!(warnings, "");
    let spec = &stack.services[0];
    assert_eq!(spec.task_template.container_spec.image, "s-web:latest");
    assert_eq!(spec.labels[IMAGE], "s-web:latest");
    let build = &stack.builds[0];
    assert_eq!(build.image, "s-web:latest");
    assert_eq!(build.options.context, "/app/src");
    assert!(!build.is_named);
}

#[test]
fn the_long_form_is_read() {
    let (stack, warnings) = load_service(
        "image: shop, platform: linux/arm64, build: {dockerfile: prod.Dockerfile, target: app, \
         args: [A=1, SET, UNSET], labels: {l: 010}, no_cache: true, pull: true, \
         secrets: [token, {source: token, target: pip}]}",
    )
    .unwrap();
    let build = &stack.builds[0];
    assert_eq!(warnings + &render_findings(&build.findings), "");
    assert_eq!(build.image, "shop:latest");
    let options = &build.options;
    assert_eq!(options.context, "/app");
    let dockerfile = Dockerfile::Path("prod.Dockerfile".to_owned());
    assert_eq!(options.dockerfile, dockerfile);
    let text = |pairs: &BTreeMap<String, String>| format!("{pairs:?}");
    assert_eq!(text(&options.args), r#"{"A": "1", "SET": "value"}"#);
    assert_eq!(text(&options.labels), r#"{"l": "010"}"#);
    assert_eq!(options.target.as_deref(), Some("app"));
    assert_eq!(options.platform.as_deref(), Some("linux/arm64"));
    assert!(options.no_cache && options.pull);
    for id in ["token", "pip"] {
        assert_eq!(options.secrets[id].0, "value");
    }
}

#[test]
fn contexts_are_relative_to_their_file_and_survive_overrides() {
    let main = "include: [part/c.yml]\nservices:\n  \
                overridden: {build: {context: src, args: {A: 1, B: 2}}}\n  \
                extending: {extends: {file: base/c.yml, service: base}}\n  \
                remote: {build: 'git@git.test:shop.git#main'}";
    let over = "services: {overridden: {build: {target: app, args: [A, C=3]}}}";
    let files = [
        ("c.yml", main),
        ("over.yml", over),
        ("part/c.yml", "services: {included: {build: {target: a}}}"),
        ("base/c.yml", "services: {base: {build: .}}"),
    ];
    let (stack, _) = load(&["c.yml", "over.yml"], &files).unwrap();
    let options = |service: &str| {
        let build = stack.builds.iter().find(|it| it.service == service);
        &build.unwrap().options
    };
    for (service, context) in [
        ("included", "/app/part"),
        ("overridden", "/app/src"),
        ("extending", "/app/base"),
        ("remote", "git@git.test:shop.git#main"),
    ] {
        assert_eq!(options(service).context, context);
    }
    let args = format!("{:?}", options("overridden").args);
    assert_eq!(args, r#"{"B": "2", "C": "3"}"#);
}

#[test]
fn mistakes_count_only_if_the_service_has_no_image_to_fall_back_on() {
    for (build, expected) in [
        ("[a]", "build: expected a map, got a list"),
        ("{contxt: .}", "unknown key; did you mean context?"),
        ("{args: a}", "args: expected a map, or a list"),
        ("{dockerfile: a, dockerfile_inline: b}", "conflicts with"),
        (
            "{context: 'https://git.test/a.git', dockerfile_inline: b}",
            "needs a local context",
        ),
        ("{additional_contexts: [a]}", "a must be a directory"),
        (
            "{additional_contexts: [a=oci-layout://b]}",
            "a must be a directory",
        ),
        ("{additional_contexts: [A=b]}", "must be a valid name"),
        ("{secrets: [nothing]}", "\"nothing\" is not defined"),
        ("{secrets: [outside]}", "cannot read the cluster's secrets"),
    ] {
        let errors = load_service(&format!("build: {build}")).unwrap_err();
        assert!(errors.contains(expected), "{errors}");
        let (stack, warnings) = load_service(&format!("image: a, build: {build}")).unwrap();
        assert_eq!(warnings, "");
        assert_eq!(render_findings(&stack.builds[0].findings), errors);
    }
}

#[test]
fn what_a_build_does_not_follow_gets_a_warning() {
    for (keys, expected) in [
        ("build: {cache_from: [a]}", "build.cache_from: ignored: "),
        ("build: {platforms: [a/b, a/c]}", "platforms: ignored: "),
        (
            "build: {secrets: [{source: token, mode: 0400}]}",
            "mode: ignored: ",
        ),
        ("build: ., volumes: ['.:/code']", "also mounts /app, "),
    ] {
        let (_, warnings) = load_service(keys).unwrap();
        assert!(warnings.contains(expected), "{keys}: {warnings}");
    }
}

#[test]
fn additional_contexts_and_ssh_are_read() {
    let (stack, warnings) = load_service(
        "build: {context: src, ssh: [default, git=key], additional_contexts: \
         {a: assets, b: 'service:base', c: 'docker-image://c:1', d: 'https://git.test/d.git'}}",
    )
    .unwrap();
    assert_eq!(warnings, "");
    let options = stack.builds[0].options.clone();
    assert_eq!(options.ssh["default"], None);
    assert_eq!(options.ssh["git"].as_deref(), Some("/app/key"));
    let expected = [
        AdditionalContext::Directory("/app/assets".to_owned()),
        AdditionalContext::Service("base".to_owned()),
        AdditionalContext::Image("c:1".to_owned()),
        AdditionalContext::Url("https://git.test/d.git".to_owned()),
    ];
    assert_eq!(
        Vec::from_iter(options.additional_contexts.into_values()),
        expected
    );
}
