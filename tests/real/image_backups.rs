//! Built images go to backup destinations, and return when no node has them.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{
    Host, Hosts, IMAGE_POSTGRES, IMAGE_TOOLS, Postgres, Setup, eventually, image_archive,
};

use super::disaster::{SECRET_KEY, Storage, write_credentials};
use super::entry_point::write_script;
use super::timed::losses::nodes_ready;
use super::{WAIT_LIMIT, cluster_with_one_manager, init, join_as};

const BACK_UP: &str = "swarmr backup run --wait-timeout 120s";
const RESTIC: &str = "restic --no-cache --no-lock --password-file backup.password --repo";

fn sh(host: &Host, script: &str) -> Result<String> {
    host.sh(&format!("set -euo pipefail; cd\n{script}"))?.ok()
}

fn web_only() -> Value {
    json!({"services": {"web": {
        "build": "web",
        "image": "localhost/shop",
        "stop_grace_period": "0s",
        "deploy": {"update_config": {"monitor": "100ms"}},
    }}})
}

/// Builds and deploys a version of the stack, and returns the ID of the web server's image.
fn deploy(host: &Host, compose: &Value, version: &str) -> Result<String> {
    let script = format!(
        r#"mkdir -p source/web source/db; cd source
        printf 'FROM {IMAGE_TOOLS}\nCOPY version /\nCMD ["busybox", "httpd", "-f", "-h", "/"]\n' >web/Dockerfile
        printf 'FROM {IMAGE_POSTGRES}\nUSER postgres\nCMD ["serve"]\n' >db/Dockerfile
        printf {version} >web/version; printf hunter2 >token; echo '{compose}' >compose.yaml
        swarmr stack deploy -q --build -c compose.yaml shop >&2
        swarmr service inspect --format '{{{{.Spec.TaskTemplate.ContainerSpec.Image}}}}' shop_web | cut -d@ -f2"#
    );
    sh(host, &script)
}

fn create_directory_destination(host: &Host) -> Result<()> {
    write_credentials(host, SECRET_KEY)?;
    let script = "mkdir offsite
        swarmr backup destination create offsite $HOME/offsite --password-file backup.password";
    sh(host, script).map(drop)
}

/// Stops the web server, and removes its image from the engine.
fn lose_image(host: &Host, image: &str) -> Result<()> {
    sh(host, "swarmr service scale shop_web=0")?;
    remove_image(host, image)
}

fn remove_image(host: &Host, image: &str) -> Result<()> {
    eventually("the image is removed", WAIT_LIMIT, || {
        host.docker(&["container", "prune", "--force"])?.ok()?;
        host.docker(&["rmi", "--force", image])?.ok().map(drop)
    })
}

fn wait_for_version(host: &Host, version: &str) -> Result<()> {
    eventually(&format!("version {version} runs"), WAIT_LIMIT, || {
        let found = sh(host, "swarmr service exec shop_web cat /version")?;
        ensure!(found == version, "{found}");
        Ok(())
    })
}

fn ensure_stored(host: &Host, images: &[&str]) -> Result<()> {
    let listed = sh(host, &format!("{RESTIC} offsite/images snapshots --json"))?;
    let count = serde_json::from_str::<Vec<Value>>(&listed)?.len();
    let has_all = images.iter().all(|image| listed.contains(image));
    ensure!(has_all && count == images.len(), "{images:?}: {listed}");
    Ok(())
}

#[test]
fn a_lost_build_returns_from_its_backup() -> Result<()> {
    let hosts = cluster_with_one_manager(1)?;
    let host = &hosts[0];
    let steps = || {
        let image = deploy(host, &web_only(), "one")?;
        create_directory_destination(host)?;
        sh(host, BACK_UP)?;
        ensure_stored(host, &[&image])?;
        lose_image(host, &image)?;
        sh(host, "swarmr service scale --detach shop_web=1")?;
        wait_for_version(host, "one")
    };
    hosts.explain(steps())
}

#[test]
fn extended_a_restore_waits_for_the_image_of_its_migration() -> Result<()> {
    let hosts = cluster_with_one_manager(1)?;
    let host = &hosts[0];
    let compose = json!({"volumes": {"rows": {}}, "services": {
        "migrate": {"build": "web", "image": "localhost/shop", "command": ["busybox", "true"], "restart": "no"},
        "web": {
            "image": IMAGE_TOOLS, "command": ["sh", "-c", "echo one >/data/row; sleep 9999"],
            "volumes": ["rows:/data"], "stop_grace_period": "0s",
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
        },
    }});
    let steps = || {
        deploy(host, &compose, "one")?;
        create_directory_destination(host)?;
        sh(
            host,
            &format!("swarmr update --backup to=offsite; {BACK_UP}"),
        )?;
        let restic = sh(host, "command -v restic")?;
        let slow_download = format!("case \"$*\" in *dump*) sleep 20;; esac; exec {restic} \"$@\"");
        write_script(&host.folder().join("bin/restic"), &slow_download)?;
        let image = host
            .docker(&["inspect", "--format", "{{.Id}}", "localhost/shop"])?
            .ok()?;
        remove_image(host, &image)?;
        let output = host.sh("swarmr volume restore shop_rows --from offsite --stop --force")?;
        ensure!(output.succeeded(), "{output}");
        let states = sh(
            host,
            "swarmr service ps --format '{{.CurrentState}}' shop_migrate",
        )?;
        ensure!(
            states.starts_with("Complete") && !states.contains("Rejected"),
            "{states}"
        );
        Ok(())
    };
    hosts.explain(steps())
}

#[test]
fn extended_an_image_stays_until_no_backup_of_the_state_needs_it() -> Result<()> {
    let hosts = cluster_with_one_manager(1)?;
    let host = &hosts[0];
    let steps = || {
        let one = deploy(host, &web_only(), "one")?;
        create_directory_destination(host)?;
        sh(host, "swarmr update --backup to=offsite,keep-last=10")?;
        sh(host, BACK_UP)?;
        let two = deploy(host, &web_only(), "two")?;
        let three = deploy(host, &web_only(), "three")?;
        sh(host, BACK_UP)?;
        ensure_stored(host, &[&one, &two, &three])?;
        sh(host, "swarmr update --backup to=offsite,keep-last=1")?;
        sh(host, &format!("{BACK_UP} --verify"))?;
        ensure_stored(host, &[&two, &three])?;

        sh(host, "rm $(ls -S offsite/images/data/*/* | sed -n 1p)")?;
        let output = host.sh(BACK_UP)?;
        let is_explained = output.stderr.contains("damaged");
        ensure!(!output.succeeded() && is_explained, "{output}");
        Ok(())
    };
    hosts.explain(steps())
}

#[test]
fn extended_a_build_that_is_lost_everywhere_is_reported_and_the_state_is_still_stored() -> Result<()>
{
    let hosts = cluster_with_one_manager(1)?;
    let host = &hosts[0];
    let steps = || {
        let image = deploy(host, &web_only(), "one")?;
        create_directory_destination(host)?;
        sh(host, &format!("{BACK_UP}; rm -r offsite/images"))?;
        lose_image(host, &image)?;
        sh(host, "swarmr service scale --detach shop_web=1")?;
        eventually("the status shows the failure", WAIT_LIMIT, || {
            let status = host.swarmr(&["status"])?.stdout;
            ensure!(status.contains("restore from offsite failed"), "{status}");
            ensure!(!status.contains("home/offsite"), "{status}");
            Ok(())
        })?;
        for _ in 0..2 {
            let states = sh(host, "ls offsite/cluster/snapshots")?;
            let output = host.sh(BACK_UP)?;
            let is_explained = output.stderr.contains(&image);
            ensure!(!output.succeeded() && is_explained, "{output}");
            ensure!(sh(host, "ls offsite/cluster/snapshots")? != states);
        }
        Ok(())
    };
    hosts.explain(steps())
}

#[test]
fn extended_builds_and_data_are_recovered_from_the_destination_alone() -> Result<()> {
    let hosts = Hosts::new(&Setup::swarmr(5, env!("CARGO_BIN_EXE_swarmr")))?;
    hosts.explain(recover(&hosts))
}

fn whole_shop() -> Value {
    let mut compose = web_only();
    compose["volumes"] = json!({"pgdata": {}, "uploads": {}});
    compose["secrets"] = json!({"token": {"file": "token"}});
    compose["services"]["db"] =
        json!({"build": "db", "image": "localhost/db", "volumes": ["pgdata:/data"]});
    let web = &mut compose["services"]["web"];
    web["volumes"] = json!(["uploads:/uploads"]);
    web["secrets"] = json!(["token"]);
    web["x-swarmr"] = json!({"routes": ["shop.localhost=80"]});
    web["deploy"]["replicas"] = json!(2);
    web["deploy"]["placement"] = json!({"constraints": ["node.role == worker"]});
    compose
}

/// Starts an empty engine and the daemon. On engine 28, workers use the containerd image store.
fn install(manager: &Host, worker: &Host) -> Result<()> {
    let major: u32 = sh(worker, "dockerd --version | tr . ' ' | cut -d' ' -f3")?.parse()?;
    manager.start_engine()?;
    worker.start_engine_with(&json!({"features": {"containerd-snapshotter": major >= 28}}))?;
    manager.start_daemon(&[])?;
    worker.start_daemon(&[])?;
    write_credentials(manager, SECRET_KEY)
}

fn database<'a>(manager: &'a Host, worker: &'a Host) -> Result<Postgres<'a>> {
    eventually("the database answers", WAIT_LIMIT, || {
        Postgres::find(manager, "shop_db").or_else(|_| Postgres::find(worker, "shop_db"))
    })
}

/// Runs two releases on a cluster, backs it up and destroys it.
fn run_and_destroy(storage: &Storage<'_>, manager: &Host, worker: &Host) -> Result<()> {
    install(manager, worker)?;
    worker.load_images(&image_archive()?)?;
    worker.import_postgres()?;
    init(manager)?;
    join_as(manager, worker, "worker")?;
    nodes_ready(manager, 2)?;
    let label = "swarmr node update --label-add io.swarmr.builder=true";
    sh(manager, &format!("{label} {}", worker.name()))?;
    deploy(manager, &whole_shop(), "one")?;
    deploy(manager, &whole_shop(), "two")?;
    database(manager, worker)?.query("create table orders as select 'first'::text as name")?;
    let upload = "swarmr service exec shop_web.1 sh -c 'echo photo >/uploads/cat'";
    sh(manager, upload)?;
    storage.run_block(manager, "create-destination")?;
    storage.run_block(manager, "back-up-now")?;
    sh(manager, "rm -r source")?;
    manager.power_off()?;
    worker.power_off()
}

fn recover(hosts: &Hosts) -> Result<()> {
    let storage = Storage::new(&hosts[4])?;
    run_and_destroy(&storage, &hosts[0], &hosts[1])?;

    let manager = &hosts[2];
    let worker = &hosts[3];
    install(manager, worker)?;
    storage.run_block(manager, "restore-cluster")?;
    storage.run_block(manager, "remove-old-nodes")?;
    join_as(manager, worker, "worker")?;
    nodes_ready(manager, 2)?;
    sh(manager, "swarmr volume restore --lost")?;

    let orders = database(manager, worker)?.query("select name from orders")?;
    ensure!(orders == ["first"], "{orders:?}");
    let serves = |path: &str, expected: &str| {
        let curl = format!(
            "swarmr route ca >ca.pem
             curl -sSf --noproxy '*' --max-time 10 --cacert ca.pem --connect-to ::{}: https://shop.localhost/{path}",
            worker.address()
        );
        eventually(&format!("{path} is {expected}"), WAIT_LIMIT, || {
            let body = sh(manager, &curl)?;
            ensure!(body == expected, "{body}");
            Ok(())
        })
    };
    serves("version", "two")?;
    serves("uploads/cat", "photo")?;
    serves("run/secrets/token", "hunter2")?;
    sh(manager, "swarmr stack rollback -q shop")?;
    serves("version", "one")?;
    serves("uploads/cat", "photo")?;
    sh(manager, &format!("{BACK_UP} --verify")).map(drop)
}
