//! Measures the time from a one-line change to the new version serving on three nodes, with swarmr and
//! with Docker Swarm and a registry. `scripts/benchmarks/ship` describes the method.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::{Value, json};
use testhosts::cluster::form_with_client;
use testhosts::{
    Apps, ArgParser, Host, Hosts, IMAGE_POSTGRES, Report, Setup, bench, eventually,
    require_program, unpack_package,
};

/// The classic builder is the client's faster one for this change.
const DOCKER: &str = "env DOCKER_BUILDKIT=0 docker --host unix:///run/docker.sock";
const HOSTS: u8 = 3;
const PORT: u16 = 80;
const REGISTRY_PORT: u16 = 5000;
const WAIT_LIMIT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

struct Options {
    json: bool,
    rounds: usize,
    changes: usize,
    rows: Vec<Row>,
    swarmr: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum System {
    Swarmr,
    Swarm,
}

/// The update settings of the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Row {
    EqualSettings,
    Defaults,
}

impl Row {
    const ALL: [Self; 2] = [Self::Defaults, Self::EqualSettings];

    const fn name(self) -> &'static str {
        match self {
            Self::EqualSettings => "ship",
            Self::Defaults => "ship_defaults",
        }
    }
}

/// A cluster of one system, with the application's source on its first host.
struct Testbed {
    system: System,
    hosts: Hosts,
    source: PathBuf,
    image: String,
}

/// The time that the engines alone take to build a change on one host and to serve it on all.
#[derive(Debug)]
struct Floor {
    /// The other hosts already have the image.
    without_load: Duration,
    /// They first load its new layer.
    with_load: Duration,
    /// Like `without_load`, with the builder that swarmr uses instead of the classic one.
    with_buildkit: Duration,
}

fn main() -> ExitCode {
    bench("bench-ship", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let mut samples: BTreeMap<(Row, System), Vec<f64>> = BTreeMap::new();
    let mut floors: Vec<Floor> = Vec::new();
    for round in 1..=options.rounds {
        for system in [System::Swarmr, System::Swarm] {
            eprintln!("round {round} of {}, {system:?}", options.rounds);
            let testbed = Testbed::start(system, options)?;
            let times = testbed.hosts.explain(testbed.measure(options));
            for (row, time) in times.with_context(|| format!("round {round}, {system:?}"))? {
                let seconds = time.as_secs_f64();
                samples.entry((row, system)).or_default().push(seconds);
            }
        }
        eprintln!("round {round} of {}, the engines alone", options.rounds);
        let hosts = Hosts::new(&Setup::engines(HOSTS))?;
        floors.extend(hosts.explain(floor(&hosts, options.changes))?);
    }
    let equal_settings = samples.get(&(Row::EqualSettings, System::Swarmr));
    let equal_settings = equal_settings.cloned().unwrap_or_default();
    let mut report = Report::default();
    for &row in options.rows.iter().rev() {
        let swarmr = samples.remove(&(row, System::Swarmr)).unwrap_or_default();
        let swarm = samples.remove(&(row, System::Swarm)).unwrap_or_default();
        report.compare_with(row.name(), "s", swarmr, ("docker swarm", swarm));
    }
    let without_load = floors.iter().map(|floor| floor.without_load.as_secs_f64());
    let peer = ("engines alone", without_load.collect());
    report.compare_with("ship_engine", "s", equal_settings.clone(), peer);
    let with_load = floors.iter().map(|floor| floor.with_load.as_secs_f64());
    let peer = ("engines with load", with_load.collect());
    report.compare_with("ship_load", "s", equal_settings.clone(), peer);
    let with_buildkit = floors.iter().map(|floor| floor.with_buildkit.as_secs_f64());
    let peer = ("engines with BuildKit", with_buildkit.collect());
    report.compare_with("ship_buildkit", "s", equal_settings, peer);
    print!("{}", report.text(options.json));
    Ok(())
}

fn floor(hosts: &Hosts, changes: usize) -> Result<Vec<Floor>> {
    hosts.each(|host| {
        host.start_engine()?;
        host.import_postgres()?;
        host.engine()?
            .post("/networks/create", &json!({"Name": "app"}))
    })?;
    let source = hosts[0].folder().join("app");
    write_dockerfile(&source)?;
    let command = format!("exec {DOCKER} build -t app {}", source.display());
    let mut floors = Vec::new();
    for version in 0..=changes {
        let page = format!("version {version}");
        fs::write(source.join("index.html"), &page)?;
        let begin = Instant::now();
        hosts[0].sh(&command)?.ok()?;
        let build = begin.elapsed();
        let buildkit = time_buildkit(&hosts[0], &source)?;
        let archive = save_without_base(&hosts[0])?;
        let load_and_start = |host: &Host| {
            if host.name() != hosts[0].name() {
                host.engine()?.load_images(&archive)?;
            }
            start_container(host)
        };
        // As in the other rows, the first deployment is not measured, and later ones start beside it.
        if version == 0 {
            hosts.each(load_and_start)?;
            continue;
        }
        let with_load = build + time_to_serve(hosts, &page, load_and_start)?;
        let start = time_to_serve(hosts, &page, start_container)?;
        let floor = Floor {
            without_load: build + start,
            with_load,
            with_buildkit: buildkit + start,
        };
        eprintln!("  {floor:.2?}, of which the build took {build:.2?} or {buildkit:.2?}");
        floors.push(floor);
    }
    Ok(floors)
}

/// Builds through the engine's API, because buildx takes several times as long as the build itself.
fn time_buildkit(host: &Host, source: &Path) -> Result<Duration> {
    let archive = host.folder().join("context.tar");
    let pack = format!("tar -cf {} -C {} .", archive.display(), source.display());
    host.sh(&pack)?.ok()?;
    let context = fs::read(&archive)?;
    let engine = host.engine()?.within(WAIT_LIMIT);
    let path = "/build?version=2&t=app-buildkit";
    let begin = Instant::now();
    let reply = engine.send("POST", path, "application/x-tar", &context)?;
    let time = begin.elapsed();
    let output = reply.text();
    ensure!(
        output.contains("moby.image.id"),
        "BuildKit failed: {output}"
    );
    Ok(time)
}

/// Returns an archive of the image that omits its base layer.
fn save_without_base(host: &Host) -> Result<PathBuf> {
    let run = |script: &str| {
        host.sh(&format!("cd {} && {script}", host.folder().display()))?
            .ok()
    };
    let save = "docker --host unix:///run/docker.sock save app";
    run(&format!("mkdir saved && {save} | tar -x -C saved"))?;
    let manifest: Value = serde_json::from_str(&run("cat saved/manifest.json")?)?;
    let base = manifest[0]["Layers"][0].as_str();
    let base = base.context("the image has no layers")?;
    run(&format!("rm saved/{base} && tar -cf app.tar -C saved ."))?;
    // Otherwise the next step would pay for these writes.
    run("rm -r saved && sync -f .")?;
    Ok(host.folder().join("app.tar"))
}

/// Starts a container on each host, and removes them once the time has ended: an update that starts
/// first stops nothing before the new version serves.
fn time_to_serve(
    hosts: &Hosts,
    page: &str,
    start: impl Fn(&Host) -> Result<String> + Sync,
) -> Result<Duration> {
    let mut apps = Apps::new(hosts.iter(), PORT);
    apps.accepting();
    let begin = Instant::now();
    let containers = hosts.each(start)?;
    while !apps.all_serve(page) {
        ensure!(begin.elapsed() < WAIT_LIMIT, "{page:?} is not served");
        thread::sleep(POLL_INTERVAL);
    }
    let time = begin.elapsed();
    for (host, id) in hosts.iter().zip(containers) {
        host.engine()?
            .delete(&format!("/containers/{id}?force=1"))?;
    }
    Ok(time)
}

/// Returns the container's ID.
fn start_container(host: &Host) -> Result<String> {
    let engine = host.engine()?.within(WAIT_LIMIT);
    let container = json!({"Image": "app", "HostConfig": {"NetworkMode": "app"}});
    let created = engine.post("/containers/create", &container)?;
    let id = created["Id"].as_str().context("the engine gave no id")?;
    engine.post(&format!("/containers/{id}/start"), &json!({}))?;
    Ok(id.to_owned())
}

fn write_dockerfile(source: &Path) -> Result<()> {
    fs::create_dir_all(source)?;
    let server = format!("trap exit TERM; busybox httpd -f -p {PORT} -h /www & wait");
    let command = json!(["/bin/sh", "-c", server]);
    let dockerfile = format!("FROM {IMAGE_POSTGRES}\nCMD {command}\nCOPY index.html /www/\n");
    Ok(fs::write(source.join("Dockerfile"), dockerfile)?)
}

impl Testbed {
    fn start(system: System, options: &Options) -> Result<Self> {
        let hosts = Hosts::new(&match system {
            System::Swarmr => Setup::swarmr(HOSTS, &options.swarmr),
            // Docker's swarm mode refuses live-restore.
            System::Swarm => Setup {
                live_restore: false,
                ..Setup::engines(HOSTS)
            },
        })?;
        let registry = format!("{}:{REGISTRY_PORT}", hosts[0].address());
        let testbed = Self {
            system,
            source: hosts[0].folder().join("app"),
            image: match system {
                System::Swarmr => "app:latest".to_owned(),
                System::Swarm => format!("{registry}/app:latest"),
            },
            hosts,
        };
        testbed.hosts.explain(testbed.form_cluster(&registry))?;
        Ok(testbed)
    }

    fn form_cluster(&self, registry: &str) -> Result<()> {
        self.hosts.each(|host| {
            host.start_engine_with(&json!({"insecure-registries": [registry]}))?;
            match self.system {
                System::Swarmr => host.start_daemon(&[]),
                System::Swarm => Ok(()),
            }
        })?;
        let first = &self.hosts[0];
        first.import_postgres()?;
        form_with_client(&self.hosts, "manager", |host, args| {
            self.command(host, &args.join(" "))
        })?;
        let api = match self.system {
            System::Swarmr => first.swarmr_api()?,
            System::Swarm => first.engine()?,
        };
        eventually("the cluster is stable", WAIT_LIMIT, || {
            api.ensure_stable(HOSTS.into(), HOSTS.into())
        })?;
        match self.system {
            System::Swarmr => {
                // Only this host has the base image.
                let label = "node update --label-add io.swarmr.builder=true";
                self.command(first, &format!("{label} {}", first.name()))
                    .map(drop)
            }
            System::Swarm => start_registry(first, registry),
        }
    }

    fn measure(&self, options: &Options) -> Result<Vec<(Row, Duration)>> {
        write_dockerfile(&self.source)?;
        let first = self.ship(Row::EqualSettings, "version 0")?;
        eprintln!("  first deployment: {first:.2?}");
        let mut times = Vec::new();
        for &row in &options.rows {
            for _ in 0..options.changes {
                let time = self.ship(row, &format!("version {}", times.len() + 1))?;
                eprintln!("  {}: {time:.2?}", row.name());
                times.push((row, time));
            }
        }
        Ok(times)
    }

    /// Returns the time until every host serves `page`, after waiting for the update to complete.
    fn ship(&self, row: Row, page: &str) -> Result<Duration> {
        self.write_stack(row)?;
        let mut apps = Apps::new(self.hosts.iter(), PORT);
        // From here on, the old containers get no requests.
        apps.accepting();
        let begin = Instant::now();
        fs::write(self.source.join("index.html"), page)?;
        let time = thread::scope(|scope| -> Result<Duration> {
            // swarmr's command runs until the update is complete, which is later.
            let mut deploying = Some(scope.spawn(|| self.deploy()));
            let mut served_after = None;
            loop {
                if served_after.is_none() && apps.all_serve(page) {
                    served_after = Some(begin.elapsed());
                }
                if let Some(finished) = deploying.take_if(|it| it.is_finished()) {
                    finished.join().map_err(|_| anyhow!("panicked"))??;
                }
                match served_after {
                    Some(time) if deploying.is_none() => return Ok(time),
                    _ if begin.elapsed() > WAIT_LIMIT => bail!("{page:?} was not deployed in time"),
                    _ => thread::sleep(POLL_INTERVAL),
                }
            }
        })?;
        eventually("the update is complete", WAIT_LIMIT, || {
            let state = "{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}";
            let inspect = format!("service inspect --format '{state}' shop_web");
            let state = self.command(&self.hosts[0], &inspect)?;
            ensure!(matches!(state.as_str(), "" | "completed"), "it is {state}");
            Ok(())
        })?;
        apps.wait(HOSTS.into(), WAIT_LIMIT)?;
        Ok(time)
    }

    fn write_stack(&self, row: Row) -> Result<()> {
        let deploy = match row {
            Row::Defaults => json!({"mode": "global"}),
            Row::EqualSettings => json!({"mode": "global", "update_config":
                {"parallelism": 0, "order": "start-first", "delay": "0s", "monitor": "1s"}}),
        };
        let web = json!({"build": ".", "image": self.image, "deploy": deploy});
        let stack = json!({"version": "3.8", "services": {"web": web}});
        Ok(fs::write(self.source.join("stack.yml"), stack.to_string())?)
    }

    fn deploy(&self) -> Result<()> {
        let image = &self.image;
        let commands = match self.system {
            System::Swarmr => vec!["stack deploy --build -c stack.yml shop".to_owned()],
            System::Swarm => vec![
                format!("build -t {image} ."),
                format!("push {image}"),
                "stack deploy -c stack.yml shop".to_owned(),
            ],
        };
        for command in commands {
            let begin = Instant::now();
            self.command(&self.hosts[0], &command)?;
            eprintln!("    {command}: {:.2?}", begin.elapsed());
        }
        Ok(())
    }

    /// Runs the system's client, in the source directory if that exists, and returns its output.
    fn command(&self, host: &Host, arguments: &str) -> Result<String> {
        let program = match self.system {
            System::Swarmr => "swarmr",
            System::Swarm => DOCKER,
        };
        let directory = if self.source.is_dir() {
            self.source.as_path()
        } else {
            host.folder()
        };
        let script = format!("cd {} && exec {program} {arguments}", directory.display());
        host.sh(&script)?.ok()
    }
}

fn start_registry(host: &Host, address: &str) -> Result<()> {
    let program = unpack_package("docker-registry")?.join("usr/bin/docker-registry");
    let config = host.folder().join("registry.yml");
    let storage = host.folder().join("registry");
    let settings = format!(
        "version: 0.1\nlog: {{level: warn}}\nhttp: {{addr: \"{address}\"}}\n\
         storage: {{filesystem: {{rootdirectory: \"{}\"}}}}\n",
        storage.display()
    );
    fs::write(&config, settings)?;
    let arguments = [
        program.display().to_string(),
        "serve".to_owned(),
        config.display().to_string(),
    ];
    host.launch("registry", &arguments)?;
    eventually("the registry responds", WAIT_LIMIT, || {
        host.get((host.address(), REGISTRY_PORT), "/v2/").map(drop)
    })
}

/// Parses the options. Returns `None` if only the usage was requested.
fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 3,
        changes: 2,
        rows: Row::ALL.to_vec(),
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                println!(
                    "bench-ship --swarmr FILE [--json] [--no-defaults] [--rounds N] [--changes N]"
                );
                return Ok(None);
            }
            "--json" => options.json = true,
            "--no-defaults" => options.rows = vec![Row::EqualSettings],
            "--rounds" => options.rounds = args.number(&arg)?,
            "--changes" => options.changes = args.number(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            other => bail!("unknown option {other}; --help lists the options"),
        }
    }
    ensure!(
        options.rounds > 0 && options.changes > 0,
        "--rounds and --changes must be at least 1"
    );
    require_program(&options.swarmr)?;
    Ok(Some(options))
}
