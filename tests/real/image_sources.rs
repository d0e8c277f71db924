//! The image that runs is the one that was asked for, with real engines and both clients.
//!
//! From engine 28 on, the first two hosts use the containerd image store and the third the classic one.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_TOOLS, Output, Setup, eventually, image_archive};

use super::registry::Registry;
use super::{WAIT_LIMIT, form};

const CREATE: &str = "service create -q --mode global --stop-grace-period 1s --update-monitor 100ms \
                      --update-parallelism 0 --network host";

struct Fixture {
    hosts: Hosts,
    registry: Registry,
    /// `private:1` in the registry.
    image: String,
}

impl Fixture {
    fn new() -> Result<Self> {
        let hosts = Hosts::new(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr")))?;
        let registry = Registry::start(&hosts[0], hosts[0].address())?;
        let address = format!("{}:{}", hosts[0].address(), registry.port);
        let version = hosts[0].run(&["dockerd", "--version"])?.ok()?;
        let major = version.split([' ', '.']).nth(2).context("a version")?;
        let has_containerd_store = major.parse::<u32>()? >= 28;
        hosts.each(|host| {
            let mut config = json!({"insecure-registries": [address]});
            if has_containerd_store && host.name() != hosts[2].name() {
                config["features"] = json!({"containerd-snapshotter": true});
            }
            host.start_engine_with(&config)?;
            host.start_daemon(&[])
        })?;
        form(&hosts)?;
        let login = json!({"Name": address, "Username": "ann", "Password": "correct-horse"});
        hosts[0]
            .swarmr_api()?
            .post("/swarmr/v1/registries", &login)?;
        let image = format!("{address}/private:1");
        Ok(Self {
            hosts,
            registry,
            image,
        })
    }

    fn publish(&self, version: u32) -> Result<String> {
        self.registry
            .publish(&image_archive()?, IMAGE_TOOLS, version)
    }

    /// Runs swarmr's client on the first host, and returns all that it prints.
    fn swarmr(&self, line: &str) -> Result<String> {
        printed(self.hosts[0].swarmr(&words(line))?)
    }

    fn docker(&self, line: &str) -> Result<String> {
        printed(self.hosts[0].docker_on_swarmr(&words(line))?)
    }

    fn template(&self, service: &str) -> Result<String> {
        let service = self.hosts[0]
            .swarmr_api()?
            .get(&format!("/services/{service}"))?;
        Ok(service["Spec"]["TaskTemplate"].to_string())
    }

    /// Waits until every host runs one container of the service, with this `build` label.
    fn wait_for_build(&self, service: &str, build: &str) -> Result<()> {
        let filter = format!("label=com.docker.swarm.service.name={service}");
        let list = [
            "ps",
            "--filter",
            &filter,
            "--format",
            "{{.Label \"build\"}}",
        ];
        eventually(&format!("{service} runs {build}"), WAIT_LIMIT, || {
            let builds = self.hosts.each(|host| host.docker(&list)?.ok())?;
            ensure!(builds == [build; 3], "{builds:?}");
            Ok(())
        })
    }

    /// Builds `name` on a host that has the tools image.
    fn build(host: &Host, name: &str, label: &str) -> Result<()> {
        let id = host.docker(&["create", IMAGE_TOOLS])?.ok()?;
        let change = format!("LABEL build={label}");
        host.docker(&["commit", "--change", &change, &id, name])?
            .ok()?;
        host.docker(&["rm", &id])?.ok().map(drop)
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn printed(output: Output) -> Result<String> {
    let errors = output.stderr.clone();
    Ok(output.ok()? + &errors)
}

fn scenario(steps: fn(&Fixture) -> Result<()>) {
    let fixture = Fixture::new().unwrap();
    fixture.hosts.explain(steps(&fixture)).unwrap();
}

#[test]
fn extended_local_builds_reach_all_hosts_unless_the_registry_has_the_name() {
    scenario(|fixture| {
        let first = &fixture.hosts[0];
        let third = &fixture.hosts[2];
        fixture.publish(1)?;
        first.load_images(&image_archive()?)?;
        Fixture::build(first, &fixture.image, "forgotten")?;
        fixture.docker(&format!("{CREATE} --name published {}", fixture.image))?;
        fixture.wait_for_build("published", "amd64-1")?;

        let image = &fixture.image.replace("/private:1", "/private:unpublished");
        Fixture::build(first, image, "one")?;
        fixture.docker(&format!("{CREATE} --name pinned {image}"))?;
        fixture.swarmr(&format!(
            "{CREATE} --name unpinned --no-resolve-image {image}"
        ))?;
        fixture.wait_for_build("pinned", "one")?;
        fixture.wait_for_build("unpinned", "one")?;

        Fixture::build(first, image, "two")?;
        fixture.swarmr("service restart -q pinned")?;
        fixture.wait_for_build("pinned", "one")?;
        for service in ["pinned", "unpinned"] {
            fixture.docker(&format!("service update -q --force {service}"))?;
            fixture.wait_for_build(service, "two")?;
        }
        fixture.swarmr("service rollback -q pinned")?;
        fixture.wait_for_build("pinned", "one")?;

        // The other direction, from the classic store.
        third.load_images(&image_archive()?)?;
        Fixture::build(third, image, "three")?;
        printed(third.swarmr(&words("service update -q --force pinned"))?)?;
        fixture.wait_for_build("pinned", "three")
    });
}

#[test]
fn tags_follow_the_registry_and_an_outage_is_reported() {
    scenario(|fixture| {
        let image = &fixture.image;
        let file = fixture.hosts[0].folder().join("stack.yml");
        let stack = json!({"version": "3.8", "services": {"app": {"image": image,
            "stop_grace_period": "1s", "deploy": {"mode": "global",
            "update_config": {"parallelism": 0, "monitor": "100ms", "order": "stop-first"}}}}});
        fs::write(&file, stack.to_string())?;
        let deploy = format!("stack deploy -c {} s", file.display());
        fixture.publish(1)?;
        fixture.swarmr(&format!("{CREATE} --name pinned {image}"))?;
        fixture.docker(&format!(
            "{CREATE} --name unpinned --no-resolve-image {image}"
        ))?;
        fixture.swarmr(&deploy)?;
        for service in ["pinned", "s_app"] {
            let template = fixture.template(service)?;
            ensure!(template.contains(r#""Architecture":"arm64""#), "{template}");
        }

        let digest = fixture.publish(2)?;
        fixture.swarmr("service update -q --force pinned")?;
        fixture.wait_for_build("pinned", "amd64-1")?;
        fixture.swarmr("service update -q --force unpinned")?;
        fixture.docker(&format!("service update -q --image {image} pinned"))?;
        fixture.docker(&deploy)?;
        for service in ["pinned", "unpinned", "s_app"] {
            fixture.wait_for_build(service, "amd64-2")?;
        }

        fixture.registry.fail();
        let update = format!("service update -q --image {image} pinned");
        for output in [
            fixture.swarmr(&update)?,
            fixture.docker(&update)?,
            fixture.docker(&deploy)?,
        ] {
            ensure!(
                output.contains(&format!("using {image}@{digest}")),
                "{output}"
            );
        }
        let refused = fixture.hosts[0].swarmr(&words(&deploy))?;
        ensure!(
            refused.stderr.contains("--resolve-image changed"),
            "{}",
            refused.stderr
        );
        ensure!(refused.ok().is_err());
        fixture.swarmr(&format!("{deploy} --resolve-image changed"))?;
        let output = fixture.swarmr("service update -q --force unpinned")?;
        ensure!(
            output.contains(&format!("warning: cannot pull {image}, using")),
            "{output}"
        );
        fixture.wait_for_build("unpinned", "amd64-2")
    });
}

#[test]
fn extended_transfers_keep_the_registry_digest_and_respect_the_platform() {
    scenario(|fixture| {
        let image = &fixture.image;
        let first = &fixture.hosts[0];
        let pull = |host: &Host, platform: &str| {
            let address = image.split('/').next().context("a registry")?;
            host.docker(&["login", "-u", "ann", "-p", "correct-horse", address])?
                .ok()?;
            host.docker(&["pull", "--platform", platform, image])?.ok()
        };
        fixture.publish(1)?;
        pull(first, "linux/arm64")?;
        fixture.swarmr(&format!("{CREATE} --name web {image}"))?;
        fixture.wait_for_build("web", "amd64-1")?;

        let digest = fixture.publish(2)?;
        pull(first, "linux/amd64")?;
        fixture.registry.fail();
        fixture.swarmr(&format!("service update -q --image {image}@{digest} web"))?;
        fixture.wait_for_build("web", "amd64-2")?;

        // Only the third host's copy is left, and its daemon has to remember the digest.
        fixture.swarmr("service rm web")?;
        for host in fixture.hosts.iter().take(2) {
            eventually("the images are removed", WAIT_LIMIT, || {
                host.docker(&["image", "prune", "--all", "--force"])?.ok()?;
                let left = host.docker(&["images", "--all", "--quiet"])?.ok()?;
                ensure!(left.is_empty(), "{left}");
                Ok(())
            })?;
        }
        fixture.hosts[2].stop_daemon()?;
        fixture.hosts[2].start_daemon(&[])?;
        fixture.swarmr(&format!("{CREATE} --name again {image}@{digest}"))?;
        fixture.wait_for_build("again", "amd64-2")
    });
}

#[test]
fn extended_a_rebuild_sends_one_layer_and_prune_clears_the_build_cache() {
    scenario(|fixture| {
        let hosts = &fixture.hosts;
        let source = hosts[0].folder().join("source");
        fs::create_dir(&source)?;
        let log = |host: &Host| fs::read_to_string(host.folder().join("log/swarmr.log"));
        let layers_received =
            || hosts.each(|host| Ok(log(host)?.matches("received a layer of an image").count()));
        let label = "io.swarmr.builder";
        // With engine 28, these builders have different image stores.
        for (index, name) in [(0, "first"), (2, "second")] {
            let builder = &hosts[index];
            let node = builder.name();
            builder.load_images(&image_archive()?)?;
            fixture.swarmr(&format!("node update --label-add {label}=true {node}"))?;
            let build = |version: &str| -> Result<String> {
                let dockerfile =
                    format!("FROM {IMAGE_TOOLS}\nLABEL build={version}\nCOPY page /\n");
                fs::write(source.join("Dockerfile"), dockerfile)?;
                fs::write(source.join("page"), format!("{name} {version}"))?;
                let line = format!("build -t swarmr.internal/test/{name} {}", source.display());
                hosts[0].swarmr(&words(&line))?.ok()
            };
            fixture.swarmr(&format!("{CREATE} --name {name} {}", build("one")?))?;
            fixture.wait_for_build(name, "one")?;
            let mut expected = layers_received()?;
            for (other, count) in expected.iter_mut().enumerate() {
                *count += usize::from(other != index);
            }
            let update = format!("service update -q --image {} {name}", build("two")?);
            fixture.swarmr(&update)?;
            fixture.wait_for_build(name, "two")?;
            let received = layers_received()?;
            ensure!(received == expected, "{received:?}, expected {expected:?}");
            ensure!(!log(builder)?.contains("exporting a whole image"));

            let cache_entries = || -> Result<usize> {
                let usage = builder.engine()?.get("/system/df")?;
                let entries = usage.get("BuildCache").and_then(|it| it.as_array());
                Ok(entries.map_or(0, Vec::len))
            };
            ensure!(cache_entries()? > 0, "{node} has no build cache");
            eventually("the build cache is pruned", WAIT_LIMIT, || {
                fixture.swarmr("image prune")?;
                ensure!(cache_entries()? == 0, "{node} still has a build cache");
                Ok(())
            })?;
            fixture.swarmr(&format!("service rollback -q {name}"))?;
            fixture.wait_for_build(name, "one")?;
            fixture.swarmr(&format!("node update --label-rm {label} {node}"))?;
        }
        Ok(())
    });
}
