//! `swarmr import` of a project that Docker Compose runs on another node, and the manual's way back.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, Hosts, IMAGE_POSTGRES, IMAGE_TOOLS, IMAGE_WEB_1, WEB_PORT, eventually};

use super::tools::script;
use super::{WAIT_LIMIT, cluster};

/// Expands to the directory of the anonymous volume of Compose's container.
const STATE_DIRECTORY: &str = "$(engine inspect -f '{{range .Mounts}}{{println .Destination .Source}}{{end}}' \
                               shop-web-1 | sed -n 's|^/state ||p')";
const CONTAINERS: [&str; 2] = ["shop-db-1", "shop-web-1"];

#[test]
fn extended_a_compose_project_moves_in_and_out_with_its_data() {
    let hosts = cluster(2).unwrap();
    hosts.explain(check(&hosts)).unwrap();
}

fn project() -> Value {
    let db = json!({
        "image": IMAGE_POSTGRES, "user": "postgres", "command": ["serve"], "restart": "always",
        "volumes": ["./pg:/data"],
        "healthcheck": {
            "test": ["CMD", "psql", "-h", "127.0.0.1", "-c", "select 1"],
            "interval": "1s", "start_period": "60s",
        },
    });
    let web = json!({
        "image": IMAGE_WEB_1, "restart": "always", "stop_grace_period": "1s",
        "ports": [format!("{WEB_PORT}:80")],
        "volumes": ["uploads:/uploads", "/state"],
        "depends_on": {"db": {"condition": "service_healthy"}},
    });
    json!({"services": {"db": db, "web": web}, "volumes": {"uploads": {}}})
}

fn write_project(host: &Host, project: &Value) -> Result<()> {
    let directory = host.folder().join("shop");
    fs::create_dir_all(&directory)?;
    Ok(fs::write(
        directory.join("compose.yaml"),
        project.to_string(),
    )?)
}

/// Adds `word` to the table and to both files, and checks that they had `earlier`.
fn append(server: &Host, [db, web]: [&str; 2], earlier: &[&str], word: &str) -> Result<()> {
    let sql = |query: &str| {
        let words = ["exec", db, "psql", "-h", "127.0.0.1", "-qAtc", query];
        server.docker(&words)?.ok()
    };
    let shell = |line: &str| server.docker(&["exec", web, "sh", "-c", line])?.ok();
    eventually("the project answers", WAIT_LIMIT, || {
        sql("create table if not exists words (n serial, word text)")?;
        server.get((server.address(), WEB_PORT), "/").map(drop)
    })?;
    sql(&format!("insert into words (word) values ('{word}')"))?;
    shell(&format!(
        "echo {word} >> /uploads/words; echo {word} >> /state/words"
    ))?;
    let expected = [earlier, &[word]].concat().join("\n");
    for found in [
        sql("select word from words order by n")?,
        shell("cat /uploads/words")?,
        shell("cat /state/words")?,
    ] {
        ensure!(found.trim() == expected, "{found:?} is not {expected:?}");
    }
    Ok(())
}

fn check_containers(server: &Host, expected: &str) -> Result<()> {
    let format = "{{.State.Running}} {{.HostConfig.RestartPolicy.Name}}";
    for name in CONTAINERS {
        let state = server.docker(&["inspect", "-f", format, name])?.ok()?;
        ensure!(state.trim() == expected, "{name}: {state}");
    }
    Ok(())
}

fn check(hosts: &Hosts) -> Result<()> {
    let (laptop, server) = (&hosts[0], &hosts[1]);
    let compose = format!("{}/docker-compose", script("tool", &["docker-compose"])?);
    let in_project = |host: &Host, line: &str| {
        let directory = host.folder().join("shop");
        host.sh(&format!(
            "set -e; cd {}; compose() {{ DOCKER_HOST=unix:///run/docker.sock {compose} \"$@\"; }}; \
             engine() {{ docker -H unix:///run/docker.sock \"$@\"; }}; {line}",
            directory.display()
        ))
    };
    server.import_postgres()?;
    write_project(server, &project())?;
    in_project(server, "mkdir pg; chown 999:999 pg; compose up -d")?.ok()?;
    append(server, CONTAINERS, &[], "compose")?;
    in_project(server, &format!("chown 7 {STATE_DIRECTORY}"))?.ok()?;

    let mut broken = project();
    broken["services"]["seed"] = json!({
        "image": IMAGE_TOOLS, "entrypoint": ["sh", "-c", "exit 3"], "restart": "no",
        "depends_on": {"web": {"condition": "service_started"}},
    });
    write_project(laptop, &broken)?;
    let refused = in_project(laptop, "swarmr deploy")?;
    ensure!(
        !refused.succeeded() && refused.stderr.contains("swarmr import"),
        "{refused}"
    );
    let plan = in_project(laptop, "swarmr import --dry-run")?.ok()?;
    ensure!(plan.contains("/pg to volume shop_pg-"), "{plan}");
    check_containers(server, "true always")?;

    let failed = in_project(laptop, "swarmr import")?;
    ensure!(
        !failed.succeeded() && failed.stderr.contains("Docker Compose's again"),
        "{failed}"
    );
    check_containers(server, "true always")?;
    append(server, CONTAINERS, &["compose"], "again")?;

    write_project(laptop, &project())?;
    in_project(laptop, "swarmr import")?.ok()?;
    check_containers(server, "false no")?;
    let task = |service: &str| {
        let container = server.service_containers(service)?.pop();
        container.with_context(|| format!("{service} does not run on the project's node"))
    };
    let (db, web) = (task("shop_db")?, task("shop_web")?);
    append(server, [&db, &web], &["compose", "again"], "swarmr")?;
    let repeated = in_project(laptop, "swarmr deploy")?;
    ensure!(
        repeated.succeeded() && repeated.stderr.contains("nothing to change"),
        "{repeated}"
    );

    laptop.swarmr(&["stack", "rm", "shop"])?.ok()?;
    eventually("the tasks have stopped", WAIT_LIMIT, || {
        ensure!(task("shop_db").is_err() && task("shop_web").is_err());
        Ok(())
    })?;
    let way_back = format!(
        "mv pg pg.old; mkdir pg; \
         swarmr volume backup $(engine volume ls -q | grep ^shop_pg-) | tar -x --numeric-owner -C pg; \
         compose create >&2; \
         swarmr volume backup $(engine volume ls -q | grep ^shop_web-state-) \
         | tar -x --numeric-owner -C {STATE_DIRECTORY}; \
         compose up -d --force-recreate >&2; stat -c %u {STATE_DIRECTORY}"
    );
    let owner = in_project(server, &way_back)?.ok()?;
    ensure!(owner.trim() == "7", "{owner}");
    check_containers(server, "true always")?;
    append(server, CONTAINERS, &["compose", "again", "swarmr"], "back")
}
