//! Tests `build`, `run --build` and `stack deploy --build` on a daemon with the fake engine, whose
//! builds list their context and fail on `RUN false`.

use anyhow::ensure;
use serde_json::{Value, json};
use tempfile::TempDir;
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, list, text};

const SHOP: &str = "
services:
  migrate:
    build: &build {context: ., secrets: [pip], args: {MODE: production}}
    deploy: {mode: replicated-job}
  web:
    build: *build
    secrets: [key]
  worker: {image: shop-web}
  proxy: {image: 'proxy:1'}
  exporter:
    image: exporter
    build: {dockerfile_inline: FROM exporter, context: static}
    network_mode: service:proxy
secrets: {pip: {content: for builds}, key: {content: for tasks}}
";

/// The source of an application, in a directory named `shop`.
struct Project(TempDir);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        std::fs::create_dir_all(project.path("static")).unwrap();
        project.write("Dockerfile", "FROM python\nCOPY . .\n");
        project.write(".dockerignore", "*.log\ncompose.yml\n");
        project.write("app.py", "one");
        project.write("debug.log", "one");
        project
    }

    fn path(&self, name: &str) -> String {
        format!("{}/shop/{name}", self.0.path().display())
    }

    fn write(&self, name: &str, content: &str) {
        std::fs::write(self.path(name), content).unwrap();
    }

    /// Runs a command in which `DIR/` stands for the project's directory.
    fn run(&self, node: &LocalNode, line: &str) -> Output {
        let words = line.split(' ').map(|it| it.replace("DIR/", &self.path("")));
        let words: Vec<String> = words.collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        node.swarmr(&words).unwrap()
    }

    fn succeed(&self, node: &LocalNode, line: &str) -> Output {
        let output = self.run(node, line);
        assert!(output.succeeded(), "{line}: {output:?}");
        output
    }

    fn fail(&self, node: &LocalNode, line: &str, expected: &str) -> Output {
        let output = self.run(node, line);
        assert!(!output.succeeded(), "{line}: {output:?}");
        assert!(output.stderr.contains(expected), "{line}: {output:?}");
        output
    }
}

fn specs(node: &LocalNode, kind: &str) -> Vec<Value> {
    let objects = list(&node.api(), &format!("/{kind}")).unwrap();
    objects.iter().map(|it| it["Spec"].clone()).collect()
}

fn spec(node: &LocalNode, name: &str) -> Value {
    let mut services = specs(node, "services").into_iter();
    services.find(|it| it["Name"] == name).unwrap()
}

fn image(node: &LocalNode, name: &str) -> String {
    text(&spec(node, name), "/TaskTemplate/ContainerSpec/Image")
}

#[test]
fn a_stack_ships_changes_to_its_source() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let project = Project::new();
    project.write("compose.yml", SHOP);
    // The migration never completes on the fake engine.
    let deploy = "stack deploy -d --supersede -c DIR/compose.yml shop";
    let build = &format!("{deploy} --build");

    project.fail(node, deploy, "\"swarmr stack deploy --build shop\"");
    let dry = project.succeed(node, &format!("{build} --dry-run"));
    assert!(dry.stdout.contains("+ service shop_web\n"), "{dry:?}");
    assert!(!dry.stderr.contains("Building"), "{dry:?}");

    let first = project.succeed(node, &format!("{build} --build-arg EXTRA=1"));
    assert_eq!(first.stderr.matches("Building ").count(), 2, "{first:?}");
    for line in ["context: app.py", "arg: EXTRA=1", "secret: pip"] {
        assert!(first.stderr.contains(line), "{line}: {first:?}");
    }
    assert!(!first.stderr.contains("debug.log"), "{first:?}");
    let built = image(node, "shop_web");
    assert!(built.starts_with("shop-web:latest@sha256:"), "{built}");
    assert_eq!(image(node, "shop_migrate"), built);
    assert_eq!(image(node, "shop_worker"), built);
    let proxy = spec(node, "shop_proxy");
    let sidecar = text(&proxy, "/Swarmr/Containers/0/ContainerSpec/Image");
    assert!(sidecar.starts_with("exporter:latest@sha256:"), "{proxy}");
    assert_eq!(
        proxy["TaskTemplate"]["Placement"]["Platforms"],
        json!([{"Architecture": "amd64", "OS": "linux"}])
    );
    let secrets = specs(node, "secrets");
    let secrets: Vec<String> = secrets.iter().map(|it| text(it, "/Name")).collect();
    assert_eq!(secrets, ["shop_key"]);

    project.write("app.py", "two");
    let changed = project.succeed(node, build);
    assert!(changed.stdout.contains("Updating service shop_web: image"));
    assert_ne!(image(node, "shop_web"), built);

    let before = specs(node, "services");
    project.write("debug.log", "two");
    let again = project.succeed(node, build);
    assert_eq!(again.stdout, "", "{again:?}");
    let dry = project.succeed(node, &format!("{build} --dry-run"));
    assert_eq!(dry.stdout, "", "{dry:?}");
    let diff = project.succeed(node, "stack diff -c DIR/compose.yml shop");
    assert!(!diff.stdout.contains("shop_web"), "{diff:?}");

    // The last build fails, after the first has made a new image.
    project.write("app.py", "three");
    project.write("compose.yml", &SHOP.replace("FROM exporter", "RUN false"));
    let failed = project.fail(node, build, "cannot build service exporter: ");
    assert!(failed.stderr.ends_with("The stack was not changed.\n"));
    assert_eq!(specs(node, "services"), before);
}

#[test]
fn run_ships_changes_to_its_source() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let project = Project::new();
    let run = "run -d --build DIR/ serve --port 80";

    project.fail(node, "run .", "\"swarmr run --build .\"");
    project.fail(node, "run --build DIR/ shop:1", "Leave the image out.");
    let first = project.succeed(node, run);
    assert_eq!(first.stdout, "shop\n");
    let before = spec(node, "shop");
    let arguments = &before["TaskTemplate"]["ContainerSpec"]["Args"];
    assert_eq!(*arguments, json!(["serve", "--port", "80"]));
    let built = project.succeed(node, "build -q DIR/");
    assert_eq!(built.stderr, "");
    assert_eq!(built.stdout.trim_end(), image(node, "shop"));
    assert!(built.stdout.starts_with("shop:build@sha256:"), "{built:?}");

    project.succeed(node, run);
    assert_eq!(spec(node, "shop"), before);
    project.write("app.py", "two");
    let dry = project.succeed(node, &run.replace("-d", "--dry-run"));
    assert_eq!(dry.stdout, "", "{dry:?}");
    project.succeed(node, run);
    assert_ne!(image(node, "shop"), built.stdout.trim_end());

    // A quiet build shows its output once it has failed.
    project.write("Dockerfile", "RUN false");
    project.fail(node, "build -q DIR/", "context: app.py\n");
}

#[test]
fn mistakes_are_found_before_anything_is_built() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let project = Project::new();
    let build = "stack deploy -d --build -c DIR/compose.yml shop";
    for (second, expected) in [
        ("{build: nowhere}", "nowhere is not a directory"),
        ("{build: static}", "static/Dockerfile does not exist"),
        ("{image: b, build: {contxt: .}}", "did you mean context?"),
        ("{image: a, build: {target: t}}", "in different ways"),
    ] {
        let file = format!("services: {{a: {{image: a, build: .}}, b: {second}}}");
        project.write("compose.yml", &file);
        let failed = project.fail(node, build, expected);
        assert!(!failed.stderr.contains("Building"), "{failed:?}");
    }
    let unbuilt = project.succeed(node, &build.replace(" --build", ""));
    let warning = "build: ignored without --build";
    assert!(unbuilt.stderr.contains(warning), "{unbuilt:?}");
    assert_eq!(image(node, "shop_a"), "a:latest");

    project.write(".dockerignore", "a\n[z-a]\n");
    project.fail(node, "build DIR/", ".dockerignore:2: invalid pattern");
}

#[test]
fn a_built_stack_without_its_certificate_is_not_reported_as_ready() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let project = Project::new();
    project.succeed(node, "update --acme-directory https://127.0.0.1:1/dir");
    let compose =
        |host: &str| format!("services: {{web: {{build: ., x-swarmr: {{routes: [{host}=80]}}}}}}");
    let deploy = "stack deploy --build -c DIR/compose.yml shop";

    project.write("compose.yml", &compose("shop.test"));
    let private = project.succeed(node, deploy);
    assert!(
        private.stderr.contains("shop_web: http://shop.test"),
        "{private:?}"
    );
    assert!(!private.stderr.contains("route ls"), "{private:?}");

    project.write("compose.yml", &compose("shop.example.com"));
    let limited = format!("{deploy} --wait-timeout 1s");
    // On a busy host, the first attempts time out before the tasks have converged.
    let public = eventually("only the certificate is missing", WAIT_LIMIT, || {
        let output = project.run(node, &limited);
        assert!(!output.succeeded(), "{output:?}");
        ensure!(
            output.stderr.contains("The stack is deployed"),
            "{output:?}"
        );
        Ok(output)
    })
    .unwrap();
    assert!(public.stderr.contains("shop.example.com"), "{public:?}");
}

const DEPLOY_PROJECT: &str = "deploy --detach --resolve-image never -c DIR/compose.yml";

#[test]
fn a_volume_may_not_hide_the_source() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let project = Project::new();
    project.write("Dockerfile", "FROM php\nWORKDIR /var/www\nCOPY . .\n");
    let write = |target: &str| {
        let app = json!({"build": ".", "volumes": [format!("files:{target}")]});
        let file = json!({"name": "shop", "services": {"app": app}, "volumes": {"files": {}}});
        project.write("compose.yml", &file.to_string());
    };
    write("/var/www");
    project.fail(node, DEPLOY_PROJECT, "would never be deployed");
    write("/var/www/storage");
    project.succeed(node, DEPLOY_PROJECT);

    let app = json!({"build": ".", "volumes": ["/var/www"]});
    let file = json!({"name": "blog", "services": {"app": app}});
    project.write("compose.yml", &file.to_string());
    project.fail(node, DEPLOY_PROJECT, "io.swarmr.backup:/var/www=off");
}

/// Returns the files that the builds of a command were sent, without directories and `.dockerignore`.
fn context(output: &Output) -> String {
    let lines = output.stderr.lines();
    let entries = lines.filter_map(|line| line.strip_prefix("context: "));
    let files = entries.filter(|it| !["", ".dockerignore", ".git", "static"].contains(it));
    Vec::from_iter(files).join(" ")
}

#[test]
fn private_files_reach_a_build_only_if_the_project_asks() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let project = Project::new();
    let file = "
name: shop
services:
  web: {build: ., env_file: web.env}
  tls: {image: 'tls:1', profiles: [tools], volumes: ['./tls.key:/k:ro', './mounted.env:/.env:ro']}
  tool: {image: 'tool:1', profiles: [tools], env_file: 'static/${SWARMR_ENVIRONMENT:-live}.conf'}
secrets: {key: {file: '${KEY_FILE:-key.txt}'}}
";
    project.write("compose.yml", file);
    project.write(
        "compose.staging.yml",
        "services: {web: {env_file: !override other.list}}",
    );
    project.write(".env.preview", "KEY_FILE=preview.pem");
    std::fs::create_dir(project.path(".git")).unwrap();
    let private = ".env .env.staging .git/config web.env web.env.staging key.txt key.txt.staging \
                   other.list preview.pem mounted.env tls.key.staging static/live.conf static/staging.conf";
    for name in private.split(' ') {
        project.write(name, "MARKER=plum-4711");
    }
    project.write("tls.key", "-----BEGIN PRIVATE KEY-----");
    let public = "Dockerfile app.py";
    let stack_deploy =
        "stack deploy -d --supersede --resolve-image never --build -c DIR/compose.yml plain";
    for command in [
        DEPLOY_PROJECT,
        &format!("{DEPLOY_PROJECT} -E staging"),
        stack_deploy,
    ] {
        let output = project.succeed(node, command);
        assert_eq!(context(&output), public, "{output:?}");
    }
    let plan = project.succeed(node, &format!("{DEPLOY_PROJECT} --dry-run --supersede"));
    assert!(
        plan.stderr.contains("Left out of the build: .env, "),
        "{plan:?}"
    );
    let run = project.succeed(
        node,
        "run -d --name one --env-file DIR/web.env --build DIR/",
    );
    // `run` reads no Compose file, so it knows of no mounts.
    let sent = context(&run).replace("mounted.env", "");
    assert!(!sent.contains("env"), "{run:?}");
    let built = project.succeed(node, "build DIR/");
    assert!(
        context(&built).contains(".env .env.preview .env.staging .git/config"),
        "{built:?}"
    );

    project.write("Dockerfile", "FROM python\nRUN false\n");
    project.fail(
        node,
        &format!("{stack_deploy} -q"),
        "\n  Left out of the build: .env, ",
    );
    project.write("Dockerfile", "FROM python\nCOPY .env key.txt /\n");
    let refused = project.fail(node, stack_deploy, "add \"!.env\" to ");
    assert!(
        refused.stderr.contains("add \"!key.txt\" to "),
        "{refused:?}"
    );
    assert!(!refused.stderr.contains("Building"), "{refused:?}");
    project.write(".dockerignore", "*.log\n!.env\n!key.txt\n");
    let asked = project.succeed(node, stack_deploy);
    assert_eq!(context(&asked), ".env Dockerfile app.py key.txt");
}
