//! PostgreSQL on one node and its uploads on another, under writes, through a copy, a rollback of the data
//! and a restore.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_POSTGRES, Postgres, eventually};

use super::{WAIT_LIMIT, cluster_with_one_manager};

/// Stores a file before the row that refers to it, as an application does.
const WRITER: &str = r#"trap exit TERM
while :; do
    n=$$(psql -Atc "select nextval('ids')") && echo >/uploads/$$n && psql -qc "insert into orders (n) values ($$n)"
    sleep 0.02
done"#;
const CREATE: &str = "create sequence if not exists ids; \
    create table if not exists orders (n int primary key, note text default md5(random()::text))";
const DROP: &str = "alter table orders drop column if exists note";
const NOTES: &str = "select n || ' ' || note from orders";

struct Shop<'a> {
    hosts: &'a Hosts,
}

#[test]
fn extended_postgres_and_its_uploads_are_copied_rolled_back_and_restored_together() {
    let hosts = cluster_with_one_manager(2).unwrap();
    hosts.explain(Shop { hosts: &hosts }.run()).unwrap();
}

impl Shop<'_> {
    fn run(&self) -> Result<()> {
        self.hosts.each(Host::import_postgres)?;
        self.deploy(CREATE, "")?;
        self.check_files("shop")?;

        let copied = self.query("shop", "select n from orders")?;
        self.deploy(CREATE, "-E staging --data-from production --yes")?;
        self.check_files("shop-staging")?;
        let scrubbed = "select n from orders where note = 'scrubbed'";
        let lacking = &copied - &self.query("shop-staging", scrubbed)?;
        ensure!(lacking.is_empty(), "staging lacks {lacking:?}");
        ensure!(self.query("shop", scrubbed)?.is_empty());

        let notes = self.query("shop", NOTES)?;
        self.deploy(DROP, "")?;
        self.check_files("shop")?;
        ensure!(self.query("shop", NOTES).is_err(), "the column is there");
        self.return_to(&notes, "rollback --data --yes")?;

        let notes = self.query("shop", NOTES)?;
        self.swarmr("stack snapshot create shop")?;
        self.query("shop", "delete from orders")?;
        self.return_to(&notes, "stack restore shop --time 1ms --yes")
    }

    /// Runs a command that must bring `notes` back, and must take a later upload away.
    fn return_to(&self, notes: &BTreeSet<String>, command: &str) -> Result<()> {
        self.in_app("shop", &["touch", "/uploads/later"])?;
        self.swarmr(command)?;
        // The exit code has promised that the stack serves.
        let lacking = notes - &self.query("shop", NOTES)?;
        ensure!(lacking.is_empty(), "{command} has lost {lacking:?}");
        let files = self.in_app("shop", &["ls", "/uploads"])?;
        ensure!(!files.contains("later"), "{command} has kept the uploads");
        self.check_files("shop")
    }

    fn deploy(&self, migration: &str, flags: &str) -> Result<()> {
        let on = |host: &Host| {
            let constraint = format!("node.hostname=={}", host.name());
            json!({"update_config": {"monitor": "1s"}, "placement": {"constraints": [constraint]}})
        };
        let job = |sql: &str| {
            json!({"image": IMAGE_POSTGRES, "command": ["psql", "-c", sql], "restart": "no",
                "depends_on": {"db": {"condition": "service_healthy"}}})
        };
        let mut scrub = job("update orders set note = 'scrubbed'");
        scrub["x-swarmr"] = json!({"on_copy": true});
        let file = json!({"name": "shop", "volumes": {"rows": {}, "uploads": {}}, "services": {
            "db": {
                "image": IMAGE_POSTGRES, "command": "serve", "user": "postgres", "stop_signal": "SIGINT",
                "volumes": ["rows:/data"], "deploy": on(&self.hosts[0]),
                "healthcheck": {"test": "psql -h 127.0.0.1 -c 'select 1'", "interval": "1s", "retries": 100},
            },
            "migrate": job(migration),
            "scrub": scrub,
            "app": {
                "image": IMAGE_POSTGRES, "command": ["sh", "-c", WRITER],
                "volumes": ["uploads:/uploads"], "deploy": on(&self.hosts[1]),
                "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            },
        }});
        let project = self.hosts[0].folder().join("shop");
        fs::create_dir_all(&project)?;
        fs::write(project.join("compose.yaml"), file.to_string())?;
        self.swarmr(&format!("deploy --resolve-image never {flags}"))
    }

    fn swarmr(&self, words: &str) -> Result<()> {
        let manager = &self.hosts[0];
        let script = format!("cd {}/shop && swarmr {words}", manager.folder().display());
        manager.sh(&script)?.ok().map(drop)
    }

    fn query(&self, stack: &str, sql: &str) -> Result<BTreeSet<String>> {
        let server = Postgres::find(&self.hosts[0], &format!("{stack}_db"))?;
        Ok(server.query(sql)?.into_iter().collect())
    }

    fn in_app(&self, stack: &str, command: &[&str]) -> Result<String> {
        let host = &self.hosts[1];
        let container = host.service_containers(&format!("{stack}_app"))?.pop();
        let container = container.context("the application does not run")?;
        let exec = ["exec", container.as_str()];
        host.docker(&[&exec[..], command].concat())?.ok()
    }

    /// Checks that rows are being added, and that each has its file.
    fn check_files(&self, stack: &str) -> Result<()> {
        let all = "select n from orders";
        let before = self.query(stack, all)?.len();
        let rows = eventually("more rows are written", WAIT_LIMIT, || {
            let rows = self.query(stack, all)?;
            ensure!(rows.len() >= before + 10, "{} rows", rows.len());
            Ok(rows)
        })?;
        let files = self.in_app(stack, &["ls", "/uploads"])?;
        let lacking = &rows - &files.lines().map(str::to_owned).collect::<BTreeSet<_>>();
        ensure!(lacking.is_empty(), "rows lack their files: {lacking:?}");
        Ok(())
    }
}
