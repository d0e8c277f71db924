//! Built images outlive their builder, and a departing node hands over its last copies.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_TOOLS, Output, Setup, eventually};

use super::{WAIT_LIMIT, cluster_with_one_manager, init, join_as};

const SHOW_IMAGE: &str = "service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}}";

fn swarmr(hosts: &Hosts, line: &str) -> Result<Output> {
    let output = hosts[0].sh(&format!("cd; swarmr {line}"))?;
    ensure!(output.succeeded(), "{output}");
    Ok(output)
}

/// Builds and deploys a version of the stack, and returns the ID of its image.
fn deploy(hosts: &Hosts, version: &str, volumes: &[&str]) -> Result<String> {
    let source = hosts[0].folder().join("home/source");
    fs::create_dir_all(&source)?;
    let dockerfile = format!(
        "FROM {IMAGE_TOOLS}\nCOPY index.html /www/\nCMD [\"busybox\", \"httpd\", \"-f\", \"-h\", \"/www\"]\n"
    );
    fs::write(source.join("Dockerfile"), dockerfile)?;
    fs::write(source.join("index.html"), version)?;
    let compose = json!({"volumes": {"data": {}}, "services": {"web": {
        "build": ".",
        "image": "localhost/shop",
        "ports": ["8080:80"],
        "volumes": volumes,
        "stop_grace_period": "0s",
        "deploy": {"update_config": {"monitor": "100ms"}},
    }}});
    fs::write(source.join("compose.yaml"), compose.to_string())?;
    swarmr(hosts, "stack deploy -q --build -c source/compose.yaml shop")?;
    let image = swarmr(hosts, &format!("{SHOW_IMAGE} shop_web"))?.ok()?;
    Ok(image.rsplit('@').next().unwrap_or_default().to_owned())
}

fn has_image(host: &Host, image: &str) -> Result<bool> {
    Ok(host.docker(&["image", "inspect", image])?.succeeded())
}

fn wait_for_image(host: &Host, image: &str) -> Result<()> {
    eventually(&format!("{} has {image}", host.name()), WAIT_LIMIT, || {
        ensure!(has_image(host, image)?);
        Ok(())
    })
}

fn wait_for_page(host: &Host, version: &str) -> Result<()> {
    eventually(&format!("version {version} serves"), WAIT_LIMIT, || {
        let page = host.get((host.address(), 8080), "/")?.text();
        ensure!(page == version, "{page}");
        Ok(())
    })
}

#[test]
fn a_stack_serves_and_rolls_back_after_its_builder_is_lost() -> Result<()> {
    let hosts = cluster_with_one_manager(2)?;
    let steps = || {
        swarmr(&hosts, "node update --label-add io.swarmr.builder=true h2")?;
        swarmr(&hosts, "node pause h1")?;
        deploy(&hosts, "one", &[])?;
        deploy(&hosts, "two", &[])?;
        hosts[1].power_off()?;
        swarmr(&hosts, "node activate h1")?;
        wait_for_page(&hosts[0], "two")?;
        swarmr(&hosts, "stack rollback -q shop")?;
        wait_for_page(&hosts[0], "one")
    };
    hosts.explain(steps())
}

#[test]
fn extended_a_build_reaches_only_the_nodes_that_run_it_before_its_deployment() -> Result<()> {
    let hosts = cluster_with_one_manager(4)?;
    let steps = || {
        swarmr(&hosts, "node pause h4")?;
        deploy(&hosts, "one", &[])?;
        swarmr(&hosts, "service scale shop_web=3")?;
        fs::write(hosts[0].folder().join("home/source/index.html"), "two")?;
        swarmr(&hosts, "build -t localhost/shop source")?;
        let inspect = ["image", "inspect", "-f", "{{.Id}}", "localhost/shop"];
        let image = hosts[0].docker(&inspect)?.ok()?;
        ensure!(has_image(&hosts[1], &image)? || has_image(&hosts[2], &image)?);
        wait_for_image(&hosts[1], &image)?;
        wait_for_image(&hosts[2], &image)?;
        ensure!(!has_image(&hosts[3], &image)?, "a needless copy");
        Ok(())
    };
    hosts.explain(steps())
}

#[test]
fn extended_builds_reach_new_nodes_and_the_holders_of_replicas() -> Result<()> {
    let hosts = Hosts::with_engines(&Setup::swarmr(4, env!("CARGO_BIN_EXE_swarmr")))?;
    let steps = || {
        hosts.each(|host| host.start_daemon(&[]))?;
        init(&hosts[0])?;
        let volumes = ["data:/data"];
        let images = [
            deploy(&hosts, "one", &volumes)?,
            deploy(&hosts, "two", &volumes)?,
        ];
        let wait_for_both = |host| images.iter().try_for_each(|it| wait_for_image(host, it));
        join_as(&hosts[0], &hosts[1], "worker")?;
        wait_for_both(&hosts[1])?;
        swarmr(&hosts, "image prune")?;
        ensure!(
            has_image(&hosts[1], &images[0])?,
            "a rollback target was pruned"
        );

        join_as(&hosts[0], &hosts[2], "worker")?;
        hosts[1].power_off()?;
        wait_for_both(&hosts[2])?;

        join_as(&hosts[0], &hosts[3], "worker")?;
        swarmr(
            &hosts,
            "volume update shop_data --replicate every=1m,copies=2",
        )?;
        wait_for_both(&hosts[3])
    };
    hosts.explain(steps())
}

#[test]
fn extended_a_departing_node_hands_over_its_last_copies_or_names_them() -> Result<()> {
    let hosts = cluster_with_one_manager(2)?;
    let manager = &hosts[0];
    let worker = &hosts[1];
    // Unlike a build, such an image gets no second copy beforehand.
    let create_on_worker = |name: &str| -> Result<String> {
        let container = worker.docker(&["create", IMAGE_TOOLS])?.ok()?;
        let image = format!("localhost/{name}:1");
        let id = worker.docker(&["commit", &container, &image])?.ok()?;
        let create = "service create -d --replicas 0 --no-resolve-image";
        swarmr(&hosts, &format!("{create} --name {name} {image}@{id}"))?;
        Ok(id)
    };
    let rejoin = || {
        let output = swarmr(&hosts, "node rm --force h2")?;
        ensure!(!output.stderr.contains("image"), "{output}");
        join_as(manager, worker, "worker")?;
        eventually("the worker is ready", WAIT_LIMIT, || {
            manager.swarmr_api()?.ensure_stable(2, 1)
        })
    };
    let steps = || {
        let image = create_on_worker("drained")?;
        swarmr(&hosts, "node drain --wait h2")?;
        ensure!(has_image(manager, &image)?, "not copied by the drain");
        swarmr(&hosts, "node activate h2")?;

        let image = create_on_worker("left")?;
        manager.stop_engine()?;
        let output = worker.swarmr(&["leave"])?;
        ensure!(
            !output.succeeded() && output.stderr.contains(&image),
            "{output}"
        );
        manager.start_engine()?;
        eventually("the worker leaves", WAIT_LIMIT, || {
            worker.docker_on_swarmr(&["swarm", "leave"])?.ok()
        })?;
        ensure!(has_image(manager, &image)?, "not copied before leaving");
        rejoin()?;

        let image = create_on_worker("lost")?;
        worker.power_off()?;
        let output = swarmr(&hosts, "node rm --force h2")?;
        ensure!(output.stderr.contains(&image), "{output}");
        ensure!(
            output.stderr.matches("needs image").count() == 1,
            "{output}"
        );
        Ok(())
    };
    hosts.explain(steps())
}
