//! Drills of a PostgreSQL stack.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_POSTGRES, Postgres, eventually};

use super::routes::swarmr;
use super::{WAIT_LIMIT, cluster, leader};

const DRILL: &str = "/swarmr/v1/stacks/shop/drill";
const BACK_UP: &str = "backup run --wait-timeout 120s shop_data";
const TEST: &str = "backup test -q --wait-timeout 120s shop";
/// It connects to the name `db`, which must be the copy's.
const CHECK: &str = "psql -Atc 'select count(*) from orders' | grep -x 1";
const PORT: u16 = 15432;

#[test]
fn extended_a_drill_tells_good_postgres_backups_from_blank_and_damaged_ones() {
    let hosts = cluster(3).unwrap();
    hosts.explain(drill_postgres(&hosts)).unwrap();
}

fn drill_postgres(hosts: &Hosts) -> Result<()> {
    let node = &hosts[0];
    hosts.each(Host::import_postgres)?;
    let location = node.folder().join("backups");
    let password = node.folder().join("password");
    fs::create_dir(&location)?;
    fs::write(&password, "repository-password")?;
    swarmr(
        node,
        &format!(
            "backup destination create offsite {} --password-file {}",
            location.display(),
            password.display()
        ),
    )?;
    deploy(node, CHECK)?;
    let production = find_server(hosts, "shop_db")?;
    swarmr(
        node,
        "volume update shop_data --backup to=offsite,schedule=@yearly,max-pause=20s",
    )?;

    swarmr(node, BACK_UP)?;
    production.query("create table orders as select 1 as id")?;
    fails_with_alert(node, "failed its check command")?;

    swarmr(node, BACK_UP)?;
    production.query("insert into orders values (2)")?;
    swarmr(node, TEST)?;
    wait_for_alert(node, false)?;

    deploy(node, "sleep 280")?;
    swarmr(node, "backup test --detach shop")?;
    check_isolation(hosts, &production)?;
    deploy(node, CHECK)?;
    kill_leader(hosts)?;
    wait_until_clean(hosts)?;
    ensure!(find_server(hosts, "shop_db")?.query("select count(*) from orders")? == ["2"]);

    // The largest pack holds the content of files.
    let damage = format!(
        "pack=$(ls -S {}/volumes/shop_data/data/*/* | head -1); chmod u+w $pack; shred -n 1 --exact $pack",
        location.display()
    );
    node.sh(&damage)?.ok()?;
    fails_with_alert(node, "cannot restore the backup of volume shop_data")?;
    ensure!(
        swarmr(node, BACK_UP).is_err(),
        "the next backup did not verify the repository"
    );
    wait_until_clean(hosts)
}

fn deploy(node: &Host, check: &str) -> Result<()> {
    let file = json!({"volumes": {"data": {}}, "services": {"db": {
        "image": IMAGE_POSTGRES, "command": "serve", "user": "postgres",
        "volumes": ["data:/data"], "ports": [format!("{PORT}:5432")],
        "healthcheck": {"test": "psql -h 127.0.0.1 -c 'select 1'", "interval": "1s", "retries": 100},
        "x-swarmr": {"backup_test": {"command": format!("for _ in 1 2 3 4 5; do psql -c '' && break; sleep 1; done; {check}")}},
    }}});
    let path = node.folder().join("compose.yml");
    fs::write(&path, file.to_string())?;
    swarmr(
        node,
        &format!(
            "stack deploy -q --resolve-image never -c {} shop",
            path.display()
        ),
    )
    .map(drop)
}

fn find_server<'a>(hosts: &'a Hosts, service: &str) -> Result<Postgres<'a>> {
    eventually("the database answers", WAIT_LIMIT, || {
        hosts
            .iter()
            .find_map(|host| Postgres::find(host, service).ok())
            .context("it does on no host")
    })
}

fn fails_with_alert(node: &Host, reason: &str) -> Result<()> {
    let output = node.swarmr(&Vec::from_iter(TEST.split(' ')))?;
    ensure!(
        output.code == Some(1) && output.stderr.contains(reason),
        "{output}"
    );
    wait_for_alert(node, true)
}

fn wait_for_alert(node: &Host, is_expected: bool) -> Result<()> {
    eventually("the alert follows the drill", WAIT_LIMIT, || {
        let status = node.swarmr_api()?.get("/swarmr/v1/status")?.to_string();
        ensure!(status.contains("drill-failed") == is_expected, "{status}");
        Ok(())
    })
}

/// Production has two orders, and its copy has one.
fn check_isolation(hosts: &Hosts, production: &Postgres<'_>) -> Result<()> {
    let node = &hosts[0];
    eventually("the check runs", 2 * WAIT_LIMIT, || {
        let drill = node.swarmr_api()?.get(DRILL)?;
        ensure!(
            drill["Running"]["Progress"] == "checking service shop_db",
            "{drill}"
        );
        Ok(())
    })?;
    let services = swarmr(node, "service ls --format {{.Name}}")?;
    let name = services.lines().find(|it| it.starts_with("swarmr-drill"));
    let copy = find_server(hosts, name.context("there is no copy")?)?;
    let count = |server: &str| format!("psql -h {server} -Atc 'select count(*) from orders'");
    for name in ["db", "shop_db"] {
        let orders = eventually("the name resolves", WAIT_LIMIT, || {
            copy.run_client(&count(name))
        })?;
        ensure!(orders == "1", "{name} is not the copy");
    }
    let mut servers = vec![production.run_client("psql -h db -Atc 'select inet_server_addr()'")?];
    servers.extend(
        hosts
            .iter()
            .map(|host| format!("{} -p {PORT}", host.address())),
    );
    for server in servers {
        ensure!(production.run_client(&count(&server))? == "2");
        ensure!(
            copy.run_client(&count(&server)).is_err(),
            "the copy reaches {server}"
        );
    }
    Ok(())
}

fn kill_leader(hosts: &Hosts) -> Result<()> {
    let killed = leader(hosts)?;
    let survivor = hosts
        .iter()
        .find(|it| it.address() != killed.address())
        .context("there is one host")?;
    killed.kill_daemon()?;
    let drill = eventually("the next leader repeats the drill", 4 * WAIT_LIMIT, || {
        let drill = survivor.swarmr_api()?.get(DRILL)?;
        ensure!(drill["Last"]["Request"] == drill["Request"], "{drill}");
        Ok(drill)
    })?;
    ensure!(drill["Last"]["Error"].is_null(), "{drill}");
    killed.start_daemon(&[])
}

fn wait_until_clean(hosts: &Hosts) -> Result<()> {
    eventually("nothing of the drill is left", 2 * WAIT_LIMIT, || {
        for host in hosts.iter() {
            let mut listed = String::new();
            for words in ["service ls", "network ls", "volume ls --deleted"] {
                listed += &swarmr(host, words)?;
            }
            for words in [["ps", "--all"], ["volume", "ls"], ["network", "ls"]] {
                listed += &host.docker(&words)?.ok()?;
            }
            ensure!(!listed.contains("swarmr-drill"), "{listed}");
        }
        Ok(())
    })
}
