//! Releases of an application with gunicorn and Alembic, with one replica and default settings, under
//! requests. gunicorn listens before its workers load the application, so a broken release gets some.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Case, Fixture, Hosts, Output, Probe, Window, assert_cases, eventually};

use super::routes::swarmr;
use super::{WAIT_LIMIT, cluster};

const REQUEST_DEADLINE: Duration = Duration::from_secs(20);
const CRASH_AT_ONCE: &str = "import a_missing_module";
const CRASH_AFTER_3_S: &str = "import time; time.sleep(3); import a_missing_module";

const DOCKERFILE: &str = "FROM gunicorn-test\nWORKDIR /app\nCOPY . .\n";
/// A release reads the table of its newest migration.
const APPLICATION: &str = r#"
import sqlite3
def application(environ, start_response):
    sqlite3.connect("file:/db/shop.db?mode=ro", uri=True).execute(f"select * from t{SCHEMA}")
    body = f"version={RELEASE}\n".encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
"#;
const ALEMBIC_ENVIRONMENT: &str = r#"
import sqlalchemy
from alembic import context
with sqlalchemy.create_engine("sqlite:////db/shop.db").begin() as connection:
    context.configure(connection=connection)
    context.run_migrations()
"#;

#[test]
fn extended_releases_of_gunicorn_and_alembic_leave_no_gap() {
    let cases = [
        Case::new("good_release", good_release),
        Case::new("crash_at_once", |shop| crash(shop, CRASH_AT_ONCE)),
        Case::new("crash_after_3_s", |shop| crash(shop, CRASH_AFTER_3_S)),
        Case::new("failed_migration", failed_migration),
        Case::new("update_of_the_authentication_service", update_login),
        Case::new("broken_release_with_uploads", broken_release_with_uploads),
        Case::new("rollback_after_a_migration", rollback_after_a_migration),
    ];
    assert_cases(Shop::start, cases);
}

#[derive(Clone, Default)]
struct Release {
    number: usize,
    /// Python code that runs when a worker loads the application.
    on_import: &'static str,
    migrations: Vec<String>,
    login_version: usize,
    has_uploads: bool,
}

impl Release {
    fn next(&self) -> Self {
        Self {
            number: self.number + 1,
            ..self.clone()
        }
    }

    fn with_new_table(mut self) -> Self {
        let number = self.migrations.len() + 1;
        self.migrations
            .push(format!("create table t{number} (id int)"));
        self
    }

    fn compose_file(&self) -> Value {
        let gunicorn = "python3 -m gunicorn --bind 0.0.0.0:8000";
        let mut volumes = vec!["db:/db:ro"];
        volumes.extend(self.has_uploads.then_some("uploads:/uploads"));
        let login = format!("sleep 3; exec {gunicorn} wsgiref.simple_server:demo_app");
        json!({
            "services": {
                "migrate": {"build": "app", "command": "python3 -m alembic upgrade head", "volumes": ["db:/db"]},
                "login": {
                    "image": "gunicorn-test",
                    "command": ["sh", "-c", login],
                    "environment": {"VERSION": self.login_version},
                },
                "web": {
                    "build": "app",
                    "command": format!("{gunicorn} shop"),
                    "volumes": volumes,
                    "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
                    "x-swarmr": {"routes": ["*=8000,tls=off,forward-auth=login:8000"]},
                },
            },
            "volumes": {"db": {}, "uploads": {}},
        })
    }

    fn write_source(&self, app: &Path) -> Result<()> {
        if app.exists() {
            fs::remove_dir_all(app)?;
        }
        fs::create_dir_all(app.join("versions"))?;
        fs::write(app.join("Dockerfile"), DOCKERFILE)?;
        fs::write(app.join("alembic.ini"), "[alembic]\nscript_location = .\n")?;
        fs::write(app.join("env.py"), ALEMBIC_ENVIRONMENT)?;
        let code = format!(
            "{}\nRELEASE = {}\nSCHEMA = {}{APPLICATION}",
            self.on_import,
            self.number,
            self.migrations.len()
        );
        fs::write(app.join("shop.py"), code)?;
        let mut parent = "None".to_owned();
        for (index, statement) in self.migrations.iter().enumerate() {
            let revision = format!("'r{index}'");
            let code = format!(
                "from alembic import op\nrevision = {revision}\ndown_revision = {parent}\n\
                 def upgrade(): op.execute('{statement}')\n"
            );
            fs::write(app.join(format!("versions/r{index}.py")), code)?;
            parent = revision;
        }
        Ok(())
    }
}

struct Shop {
    hosts: Hosts,
    /// The release that should serve.
    live: Release,
}

impl Fixture for Shop {
    fn logs(&self) -> String {
        self.hosts.logs()
    }
}

impl Shop {
    fn start() -> Result<Self> {
        let hosts = cluster(1)?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/build-gunicorn-image");
        let archive = Output::of(&mut Command::new(script))?.ok()?;
        let host = &hosts[0];
        host.docker(&["import", "-c", "ENV PATH=/usr/bin", &archive, "packages"])?
            .ok()?;
        // Otherwise every container would compile what it imports.
        let imports = "import alembic.config, gunicorn.app.wsgiapp, gunicorn.workers.sync, sqlite3";
        host.docker(&[
            "run",
            "--name=compiled",
            "--network=none",
            "packages",
            "python3",
            "-c",
            imports,
        ])?
        .ok()?;
        host.docker(&["commit", "compiled", "gunicorn-test"])?
            .ok()?;
        let mut shop = Self {
            hosts,
            live: Release::default(),
        };
        shop.ship(shop.live.next().with_new_table())?;
        Ok(shop)
    }

    fn deploy(&self, release: &Release) -> Result<Output> {
        let host = &self.hosts[0];
        release.write_source(&host.folder().join("app"))?;
        let file = host.folder().join("compose.yaml");
        fs::write(&file, release.compose_file().to_string())?;
        host.sh(&format!(
            "swarmr stack deploy --build --resolve-image never -c {} shop",
            file.display()
        ))
    }

    fn ship(&mut self, release: Release) -> Result<()> {
        self.deploy(&release)?.ok()?;
        self.live = release;
        Ok(())
    }

    fn fail_to_ship(&self, release: &Release) -> Result<Output> {
        let output = self.deploy(release)?;
        ensure!(!output.succeeded(), "{output}");
        Ok(output)
    }

    fn tasks(&self, service: &str) -> Result<BTreeSet<String>> {
        let ids = swarmr(&self.hosts[0], &format!("service ps -q {service}"))?;
        Ok(ids.lines().map(str::to_owned).collect())
    }

    /// Sends requests from before `change` until only the tasks of the live release are left.
    fn observe(&mut self, change: impl FnOnce(&mut Self) -> Result<()>) -> Result<Window> {
        let target = (self.hosts[0].address(), 80).into();
        let probe = Probe::start_within(self.hosts.client(), vec![target], 10, REQUEST_DEADLINE)?;
        change(self)?;
        eventually("only the live release serves", WAIT_LIMIT, || {
            for service in ["shop_web", "shop_login"] {
                ensure!(self.hosts[0].service_containers(service)?.len() == 1);
            }
            let reply = self.hosts.client().get(target, "/", REQUEST_DEADLINE)?;
            let version = reply.word("version").context("no version")?;
            ensure!(version == self.live.number.to_string(), "{version} does");
            Ok(())
        })?;
        probe.take()
    }

    fn without_loss(&mut self, change: impl FnOnce(&mut Self) -> Result<()>) -> Result<String> {
        let window = self.observe(change)?;
        ensure!(window.sent > 0 && window.failed == 0, "{window}");
        Ok(window.to_string())
    }
}

fn good_release(shop: &mut Shop) -> Result<String> {
    shop.without_loss(|shop| shop.ship(shop.live.next().with_new_table()))
}

fn crash(shop: &mut Shop, on_import: &'static str) -> Result<String> {
    let broken = Release {
        on_import,
        ..shop.live.next()
    };
    let before = shop.tasks("shop_web")?;
    let observed = shop.without_loss(|shop| shop.fail_to_ship(&broken).map(drop))?;
    let started = &shop.tasks("shop_web")? - &before;
    ensure!(started.len() == 1, "new tasks: {started:?}");
    Ok(observed)
}

fn failed_migration(shop: &mut Shop) -> Result<String> {
    let mut broken = shop.live.next();
    broken.migrations.push("drop table nowhere".to_owned());
    shop.without_loss(|shop| {
        let output = shop.fail_to_ship(&broken)?;
        ensure!(output.stderr.contains("no such table"), "{output}");
        Ok(())
    })
}

fn update_login(shop: &mut Shop) -> Result<String> {
    let mut release = shop.live.clone();
    release.login_version += 1;
    let before = shop.tasks("shop_login")?;
    let observed = shop.without_loss(|shop| shop.ship(release))?;
    ensure!(shop.tasks("shop_login")? != before, "no task was replaced");
    Ok(observed)
}

fn broken_release_with_uploads(shop: &mut Shop) -> Result<String> {
    let good = Release {
        has_uploads: true,
        ..shop.live.next()
    };
    let one_start = shop.observe(|shop| shop.ship(good))?.failing;
    let broken = Release {
        on_import: CRASH_AT_ONCE,
        ..shop.live.next()
    };
    let before = shop.tasks("shop_web")?;
    let gap = shop
        .observe(|shop| shop.fail_to_ship(&broken).map(drop))?
        .failing;
    // One task of the broken release, and one of the previous release.
    let started = &shop.tasks("shop_web")? - &before;
    ensure!(started.len() == 2, "new tasks: {started:?}");
    Ok(format!(
        "down for {gap:.1?}; {one_start:.1?} for a good release"
    ))
}

fn rollback_after_a_migration(shop: &mut Shop) -> Result<String> {
    let earlier = Release {
        has_uploads: false,
        ..shop.live.next()
    };
    shop.ship(earlier.clone())?;
    shop.ship(earlier.next().with_new_table())?;
    shop.live = earlier;
    shop.without_loss(|shop| swarmr(&shop.hosts[0], "stack rollback shop").map(drop))
}
