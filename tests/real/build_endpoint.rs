//! Builds with the BuildKit of real engines, on a manager and on a worker.
//!
//! From engine 28 on, the manager uses the containerd image store and the worker the classic one.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Output, Setup, eventually, image_archive};

use super::registry::Registry;
use super::{WAIT_LIMIT, form_with_one_manager};

const DOCKERFILE: &str = "\
FROM tools AS base
ARG GREETING
RUN --mount=type=secret,id=token echo \"$GREETING $(cat /run/secrets/token)\" >/result; cat /result
COPY version /version
FROM base
RUN echo about-to-$((1 + 1))-fail; exit 3
";
const BUILD: &str =
    "swarmr build app -t app --build-arg GREETING=hello --secret id=token,src=token";

struct Fixture {
    hosts: Hosts,
    /// `HOST:PORT` of a registry with the image `private:1`.
    registry: String,
    engine_major: u32,
    _server: Registry,
}

impl Fixture {
    fn new() -> Result<Self> {
        let hosts = Hosts::new(&Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr")))?;
        let server = Registry::start(&hosts[0], hosts[0].address())?;
        server.publish(&image_archive()?, IMAGE_TOOLS, 1)?;
        let registry = format!("{}:{}", hosts[0].address(), server.port);
        let version = hosts[0].run(&["dockerd", "--version"])?.ok()?;
        let major = version.split([' ', '.']).nth(2).context("a version")?;
        let engine_major: u32 = major.parse()?;
        let has_containerd_store = engine_major >= 28;
        hosts.each(|host| {
            // The BuildKit of engine 20.10 uses plain HTTP only with the scheme.
            let mut config = json!({"insecure-registries": [format!("http://{registry}")]});
            if has_containerd_store && host.name() == hosts[0].name() {
                config["features"] = json!({"containerd-snapshotter": true});
            }
            host.start_engine_with(&config)?;
            host.load_images(&image_archive()?)?;
            host.start_daemon(&[])
        })?;
        form_with_one_manager(&hosts)?;
        super::client_only::use_on(&hosts[0])?;
        let fixture = Self {
            hosts,
            registry,
            engine_major,
            _server: server,
        };
        fixture.write("app/Dockerfile", DOCKERFILE)?;
        fixture.write("token", "hunter2")?;
        Ok(fixture)
    }

    /// Runs a script in the home directory on the manager.
    fn sh(&self, script: &str) -> Result<Output> {
        self.hosts[0].sh(&format!("set -e; cd; {script}"))
    }

    fn write(&self, path: &str, content: &str) -> Result<()> {
        let path = self.hosts[0].folder().join("home").join(path);
        std::fs::create_dir_all(path.parent().context("a directory")?)?;
        Ok(std::fs::write(path, content)?)
    }

    fn make_builder(&self, host: &Host, namespaces: &str) -> Result<()> {
        let name = host.name();
        let command =
            format!("swarmr node update --label-add io.swarmr.builder={namespaces} {name}");
        self.sh(&command)?.ok().map(drop)
    }
}

fn id_of(builder: &Host, name: &str) -> Result<String> {
    let inspect = ["image", "inspect", "--format", "{{.Id}}", name];
    builder.docker(&inspect)?.ok()
}

fn read_in_image(builder: &Host, name: &str, path: &str) -> Result<String> {
    let run = [
        "run",
        "--rm",
        "--network=none",
        "--pull=never",
        name,
        "cat",
        path,
    ];
    builder.docker(&run)?.ok()
}

fn builds_with_arguments_secrets_and_a_target(fixture: &Fixture, builder: &Host) -> Result<()> {
    let build = format!("{BUILD} --target base");
    fixture.write("app/version", "1")?;
    let output = fixture.sh(&build)?;
    ensure!(output.succeeded(), "{output}");
    ensure!(output.stderr.contains(" hello hunter2"), "{output}");
    ensure!(read_in_image(builder, "app", "/result")? == "hello hunter2");
    let first = id_of(builder, "app")?;

    // Only the file's time changes.
    fixture.sh("touch -d 2020-01-01 app/version")?.ok()?;
    let output = fixture.sh(&build)?;
    ensure!(output.stderr.contains("CACHED"), "{output}");
    ensure!(id_of(builder, "app")? == first, "{output}");

    fixture.write("app/version", "2")?;
    let output = fixture.sh(BUILD)?;
    ensure!(!output.succeeded(), "{output}");
    for expected in ["about-to-2-fail", "exit code: 3"] {
        ensure!(output.stderr.contains(expected), "{output}");
    }
    ensure!(
        id_of(builder, "app")? == first,
        "a failed build moved the tag"
    );

    fixture.sh(&build)?.ok()?;
    ensure!(read_in_image(builder, "app", "/version")? == "2");
    let permanent = format!("app:swarmr-build-{}", &first["sha256:".len()..][..12]);
    ensure!(id_of(builder, &permanent)? == first);
    Ok(())
}

fn pulls_base_images_with_the_clusters_login(fixture: &Fixture, builder: &Host) -> Result<()> {
    let registry = &fixture.registry;
    fixture.write(
        "private/Dockerfile",
        &format!("FROM {registry}/private:1\nENV A=1\n"),
    )?;
    let build = "swarmr build private -t derived";
    let output = fixture.sh(build)?;
    ensure!(!output.succeeded(), "built without a login: {output}");
    let login = json!({"Name": registry, "Username": "ann", "Password": "correct-horse"});
    let api = fixture.hosts[0].swarmr_api()?;
    api.post("/swarmr/v1/registries", &login)?;
    fixture.sh(build)?.ok()?;
    id_of(builder, "derived").map(drop)
}

fn builds_a_git_repository(fixture: &Fixture, builder: &Host) -> Result<()> {
    fixture.write("git/site/Dockerfile", "FROM tools\nCOPY page /page\n")?;
    fixture.write("git/site/page", "from git")?;
    let commit = "cd git/site; git init -q -b release; git add .; \
                  git -c user.name=a -c user.email=a@example.test commit -qm first";
    fixture.sh(commit)?.ok()?;
    let manager = &fixture.hosts[0];
    let daemon = [
        "git".to_owned(),
        "daemon".to_owned(),
        "--export-all".to_owned(),
        format!("--listen={}", manager.address()),
        format!("--base-path={}/home/git", manager.folder().display()),
    ];
    manager.launch("git", &daemon)?;
    let url = format!("git://{}/site", manager.address());
    eventually("the repository is served", WAIT_LIMIT, || {
        fixture.sh(&format!("git ls-remote {url}"))?.ok()
    })?;
    fixture
        .sh(&format!("swarmr build -t site '{url}#release'"))?
        .ok()?;
    ensure!(read_in_image(builder, "site", "/page")? == "from git");
    Ok(())
}

fn a_client_that_disconnects_cancels_its_build(fixture: &Fixture, builder: &Host) -> Result<()> {
    fixture.write("slow/Dockerfile", "FROM tools\nRUN [\"sleep\", \"597\"]\n")?;
    let context = fixture.hosts[0].folder().join("home/slow");
    let command = ["swarmr", "build", "-t", "slow", &context.to_string_lossy()].map(str::to_owned);
    fixture.hosts[0].launch("slow-build", &command)?;
    let wait_for_steps = |count: usize| {
        eventually(&format!("{count} steps run"), WAIT_LIMIT, || {
            ensure!(builder.processes_named(&["sleep", "597"]).len() == count);
            Ok(())
        })
    };
    wait_for_steps(1)?;
    for client in fixture.hosts[0].processes_named(&["swarmr", "build"]) {
        client.kill();
    }
    wait_for_steps(0)
}

/// Builds a stack of services without tasks, each given as its name and its `build`.
fn build_stack(fixture: &Fixture, services: &[(&str, Value)], flags: &str) -> Result<Output> {
    let mut file = json!({});
    for (name, build) in services {
        let image = format!("localhost/{name}");
        file["services"][name] = json!({"image": image, "build": build, "deploy": {"replicas": 0}});
    }
    fixture.write("stack/compose.yaml", &file.to_string())?;
    fixture.sh(&format!(
        "cd stack; swarmr stack deploy --build --detach {flags} shop"
    ))
}

fn a_stack_builds_its_bases_first(fixture: &Fixture, builder: &Host) -> Result<()> {
    let application = json!({
        "dockerfile_inline": "ARG BASE\nFROM $$BASE\nCOPY --from=library /version /copied",
        "args": ["BASE=localhost/base"],
        "additional_contexts": ["library=service:base"],
    });
    let private = format!("{}/private:1", fixture.registry);
    let base = json!({"dockerfile_inline": format!("FROM {private}\nCOPY version /")});
    let mixed = format!("FROM {private}\nCOPY --from=localhost/application /copied /");
    let mixed = json!({"dockerfile_inline": mixed});
    let mut services = [
        ("application", application),
        ("base", base),
        ("mixed", mixed),
    ];
    for (version, flags) in [("1", ""), ("2", "--pull")] {
        fixture.write("stack/version", version)?;
        build_stack(fixture, &services, flags)?.ok()?;
        ensure!(read_in_image(builder, "localhost/application", "/version")? == version);
        ensure!(read_in_image(builder, "localhost/mixed", "/copied")? == version);
    }
    services[1].1 = json!({"dockerfile_inline": "FROM localhost/application"});
    let output = build_stack(fixture, &services, "")?;
    ensure!(
        output.stderr.contains("application -> base -> application"),
        "{output}"
    );
    Ok(())
}

fn additional_directories_need_engine_23(fixture: &Fixture, builder: &Host) -> Result<()> {
    fixture.write("assets/logo", "logo")?;
    fixture.write("assets/draft", "")?;
    fixture.write("assets/.dockerignore", "draft")?;
    let build = json!({
        "dockerfile_inline": "FROM tools\nCOPY --from=assets . /a\nRUN test ! -e /a/draft",
        "additional_contexts": ["assets=../assets"],
    });
    let output = build_stack(fixture, &[("pages", build)], "")?;
    if fixture.engine_major < 23 {
        ensure!(output.stderr.contains("needs Docker 23"), "{output}");
    } else {
        output.ok()?;
        ensure!(read_in_image(builder, "localhost/pages", "/a/logo")? == "logo");
    }
    Ok(())
}

fn a_build_reaches_the_clients_ssh_key(fixture: &Fixture, builder: &Host) -> Result<()> {
    let setup = "ssh-keygen -q -t ed25519 -N '' -f key; mkdir -p ssh/root; cp key.pub ssh/root; \
                 cp -L /usr/bin/ssh-add $(ldd /usr/bin/ssh-add | grep -o '/[^ ]*') ssh/root";
    fixture.sh(setup)?.ok()?;
    let dockerfile = "FROM tools\nCOPY root /ssh\n\
        RUN --mount=type=ssh,id=git add='/ssh/ld-* --library-path /ssh /ssh/ssh-add'; \
        ! $add -D && $add -T /ssh/key.pub && $add -L >/keys";
    fixture.write("ssh/Dockerfile", dockerfile)?;
    let build = json!({"context": "../ssh", "ssh": ["git=../key"]});
    build_stack(fixture, &[("signer", build)], "")?.ok()?;
    let keys = read_in_image(builder, "localhost/signer", "/keys")?;
    ensure!(keys == fixture.sh("cat key.pub")?.ok()?, "{keys}");
    Ok(())
}

fn a_context_replaces_the_last_one(fixture: &Fixture, builder: &Host) -> Result<()> {
    fixture.write("large/Dockerfile", "FROM tools\nCOPY version /")?;
    let target = "long".repeat(40);
    let setup = format!("head -c 4M /dev/zero >large/assets; ln -s {target} large/.first");
    fixture.sh(&setup)?.ok()?;
    let root = builder
        .docker(&["info", "--format", "{{.DockerRootDir}}"])?
        .ok()?;
    let build = |version: &str| -> Result<u64> {
        // Neither the size nor the time shows the change.
        fixture.write("large/version", version)?;
        fixture
            .sh("touch -d 2020-01-01 large/version; swarmr build -t large large")?
            .ok()?;
        ensure!(read_in_image(builder, "large", "/version")? == version);
        Ok(builder
            .sh(&format!("du -smx {root} | cut -f1"))?
            .ok()?
            .parse()?)
    };
    let before = build("1")?;
    build("2")?;
    let after = build("3")?;
    ensure!(after < before + 4, "from {before} to {after} MiB");
    Ok(())
}

fn steps_yield_memory_to_tasks(fixture: &Fixture) -> Result<()> {
    let dockerfile = "FROM tools\nRUN for s in 1 4 9 30 0; do \
                      grep -x 1000 /proc/self/oom_score_adj && exit; sleep $s; done; false";
    fixture.write("score/Dockerfile", dockerfile)?;
    let output = fixture.sh("swarmr build score")?;
    ensure!(
        output.succeeded() && !output.stderr.contains("without a memory limit"),
        "{output}"
    );
    Ok(())
}

fn a_namespace_builds_on_its_builder(fixture: &Fixture, builder: &Host) -> Result<()> {
    let setup = "swarmr update --api-port 2376; for name in team lab; do \
                 swarmr namespace create $name; swarmr client create $name --grant $name=operator; \
                 docker context import $name $name/client.dockercontext; done";
    fixture.sh(setup)?.ok()?;
    eventually("the remote API listens", WAIT_LIMIT, || {
        fixture.sh("swarmr --context team service ls")?.ok()
    })?;
    let dockerfile = "FROM tools\nARG WHO\n\
                      RUN --mount=type=cache,target=/cache echo $WHO >>/cache/users; cat /cache/users >/users\n";
    fixture.write("cached/Dockerfile", dockerfile)?;
    let build = |namespace: &str, who: &str| {
        fixture.sh(&format!(
            "swarmr --context {namespace} build cached -t app --build-arg WHO={who}"
        ))
    };
    fixture.make_builder(builder, "default")?;
    let output = build("team", "ann")?;
    ensure!(
        output.stderr.contains("--label-add io.swarmr.builder=team"),
        "{output}"
    );

    fixture.make_builder(builder, "team,lab")?;
    let admins = id_of(builder, "app")?;
    for (namespace, who) in [("team", "ann"), ("lab", "bob"), ("team", "cy")] {
        build(namespace, who)?.ok()?;
    }
    ensure!(
        id_of(builder, "app")? == admins,
        "an operator replaced the admin's image"
    );
    for (namespace, expected) in [("team", "ann\ncy"), ("lab", "bob")] {
        let name = format!("swarmr.internal/{namespace}/app");
        let users = read_in_image(builder, &name, "/users")?;
        ensure!(users == expected, "the cache of {namespace} has {users:?}");
    }

    fixture.write("cached/Dockerfile", "FROM tools\nRUN --network=host id\n")?;
    let output = build("team", "ann")?;
    ensure!(
        !output.succeeded() && output.stderr.contains("network"),
        "{output}"
    );
    Ok(())
}

#[test]
fn extended_builds_run_on_managers_and_workers() {
    let fixture = Fixture::new().unwrap();
    let worker = &fixture.hosts[1];
    let steps = || -> Result<()> {
        builds_with_arguments_secrets_and_a_target(&fixture, &fixture.hosts[0])?;
        fixture.make_builder(worker, "true")?;
        builds_with_arguments_secrets_and_a_target(&fixture, worker)?;
        builds_a_git_repository(&fixture, worker)?;
        a_client_that_disconnects_cancels_its_build(&fixture, worker)?;
        pulls_base_images_with_the_clusters_login(&fixture, worker)?;
        a_stack_builds_its_bases_first(&fixture, worker)?;
        additional_directories_need_engine_23(&fixture, worker)?;
        a_build_reaches_the_clients_ssh_key(&fixture, worker)?;
        a_context_replaces_the_last_one(&fixture, worker)?;
        steps_yield_memory_to_tasks(&fixture)?;
        a_namespace_builds_on_its_builder(&fixture, worker)
    };
    fixture.hosts.explain(steps()).unwrap();
}
