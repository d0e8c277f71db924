//! The rate of a volume move beside `tar | nc`, and its downtime. `scripts/bench volume-move` explains the rows.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use testhosts::cluster::form_with_one_manager;
use testhosts::{
    ArgParser, Host, Hosts, IMAGE_TOOLS, Report, Setup, bench, eventually, require_program,
};

const WAIT_LIMIT: Duration = Duration::from_secs(120);
const SMALL_FILE_BYTES: u64 = 64 << 10;
const PAGE_BYTES: u64 = 8 << 10;
/// Data at rest. A move reads files that changed in the last two seconds twice.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The task changes the data when it is stopped, which is after the live copy and before the downtime.
const TASK: &str = "trap 'sh /data/on-stop; exit' TERM; sleep 9999 & wait";

struct Options {
    json: bool,
    mib: u64,
    rounds: usize,
    swarmr: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    BigFile,
    ManyFiles,
}

fn main() -> ExitCode {
    bench("bench-volume-move", options(), run)
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        mib: 1024,
        rounds: 3,
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--json" => options.json = true,
            "--mib" => options.mib = args.number(&arg)?,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            other => bail!(
                "unknown option {other}; there are --json, --mib N, --rounds N and --swarmr PATH"
            ),
        }
    }
    require_program(&options.swarmr)?;
    ensure!(
        options.mib > 0 && options.rounds > 0,
        "--mib and --rounds must be at least 1"
    );
    Ok(Some(options))
}

fn run(options: &Options) -> Result<()> {
    let hosts = Hosts::with_engines(&Setup::swarmr(2, &options.swarmr))?;
    let report = hosts.explain(form(&hosts).and_then(|()| measure(options, &hosts)))?;
    print!("{}", report.text(options.json));
    Ok(())
}

fn form(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.start_daemon(&[]))?;
    form_with_one_manager(hosts)
}

fn measure(options: &Options, hosts: &Hosts) -> Result<Report> {
    let mut report = Report::default();
    let mib = options.mib as f64;
    for (shape, label) in [
        (Shape::BigFile, "big_file"),
        (Shape::ManyFiles, "many_files"),
    ] {
        let [mut ours, mut plain, mut synced, mut down, mut start] = [const { Vec::new() }; 5];
        for round in 0..options.rounds {
            let idle = Case::new(hosts, format!("{label}_{round}"), shape, options.mib)?;
            let (copy, copy_and_sync) = idle.tar_and_nc()?;
            plain.push(mib / copy.as_secs_f64());
            synced.push(mib / copy_and_sync.as_secs_f64());
            ours.push(mib / idle.move_volume("")?.total);
            let changing = Case::new(
                hosts,
                format!("{label}_{round}_changing"),
                shape,
                options.mib,
            )?;
            let times = changing.move_volume(&changes(shape, options.mib)?)?;
            down.push(times.down * 1_000.0);
            start.push(times.start * 1_000.0);
        }
        let name = |row| format!("{label}_{row}");
        report.compare_with(&name("rate"), "MiB/s", ours.clone(), ("tar | nc", plain));
        report.compare_with(
            &name("durable_rate"),
            "MiB/s",
            ours,
            ("tar | nc; sync", synced),
        );
        report.add(&name("downtime"), "ms", down);
        report.add(&name("start"), "ms", start);
    }
    Ok(report)
}

/// A script that overwrites 1 % of the data.
fn changes(shape: Shape, mib: u64) -> Result<String> {
    let mut script = String::new();
    let bytes = mib << 20;
    let overwrite = "busybox dd if=/dev/urandom count=1 conv=notrunc status=none";
    let unit = if shape == Shape::BigFile {
        PAGE_BYTES
    } else {
        SMALL_FILE_BYTES
    };
    for number in (0..bytes / unit).step_by(100) {
        match shape {
            Shape::BigFile => writeln!(script, "{overwrite} bs={unit} seek={number} of=/data/big")?,
            Shape::ManyFiles => writeln!(
                script,
                "{overwrite} bs={unit} of=/data/{}",
                small_file(number)
            )?,
        }
    }
    Ok(script)
}

fn small_file(number: u64) -> String {
    format!("{}/{number}", number / 256)
}

/// A service with a filled volume of the same name.
struct Case<'a> {
    name: String,
    manager: &'a Host,
    source: &'a Host,
    target: &'a Host,
    container: String,
}

/// In seconds.
struct Times {
    total: f64,
    down: f64,
    start: f64,
}

impl<'a> Case<'a> {
    fn new(hosts: &'a Hosts, name: String, shape: Shape, mib: u64) -> Result<Self> {
        let mount = format!("type=volume,src={name},dst=/data");
        let mut create = vec!["service", "create", "--no-resolve-image", "--name", &name];
        create.extend(["--stop-grace-period", "2m", "--mount", &mount]);
        create.extend([IMAGE_TOOLS, "sh", "-c", TASK]);
        hosts[0].swarmr(&create)?.ok()?;
        let first = usize::from(hosts[0].service_containers(&name)?.is_empty());
        let case = Self {
            container: container(&hosts[first], &name)?,
            manager: &hosts[0],
            source: &hosts[first],
            target: &hosts[1 - first],
            name,
        };
        let root = case.source.path(&case.directory(case.source)?)?;
        let random = File::open("/dev/urandom")?;
        let write = |path: PathBuf, bytes| {
            fs::create_dir_all(path.parent().unwrap_or(&root))?;
            io::copy(&mut (&random).take(bytes), &mut File::create(&path)?).map(drop)
        };
        match shape {
            Shape::BigFile => write(root.join("big"), mib << 20)?,
            Shape::ManyFiles => (0..(mib << 20) / SMALL_FILE_BYTES)
                .try_for_each(|number| write(root.join(small_file(number)), SMALL_FILE_BYTES))?,
        }
        case.source.run(&["sync"])?.ok()?;
        thread::sleep(SETTLE_TIME);
        Ok(case)
    }

    fn directory(&self, host: &Host) -> Result<String> {
        let args = [
            "volume",
            "inspect",
            "--format",
            "{{.Mountpoint}}",
            &self.name,
        ];
        Ok(host.docker(&args)?.ok()?.trim().to_owned())
    }

    /// The time until the files are extracted, and until they are on disk.
    fn tar_and_nc(&self) -> Result<(Duration, Duration)> {
        let from = self.directory(self.source)?;
        let to = self.target.folder().join("tar");
        fs::create_dir(&to)?;
        let address = self.target.address();
        let to_dir = to.display();
        let listen = format!("timeout 120 nc.openbsd -dl {address} 7000 | tar -xC {to_dir}");
        let send = format!("tar -cC {from} . | nc.openbsd -N {address} 7000");
        let began = thread::scope(|scope| {
            let receiver = scope.spawn(|| self.target.sh(&listen)?.ok());
            eventually("nc listens", WAIT_LIMIT, || {
                self.target.sh("ss -ltn | grep :7000")?.ok()
            })?;
            let began = Instant::now();
            self.source.sh(&send)?.ok()?;
            let received = receiver
                .join()
                .map_err(|_| anyhow!("the receiver panicked"))?;
            received.map(|_| began)
        })?;
        let copied = began.elapsed();
        self.target.sh(&format!("sync -f {to_dir}"))?.ok()?;
        let synced = began.elapsed();
        self.target.sh(&format!("rm -r {to_dir} && sync"))?.ok()?;
        Ok((copied, synced))
    }

    /// Moves the volume, compares the copy with the source, and removes both.
    fn move_volume(self, on_stop: &str) -> Result<Times> {
        let from = self.directory(self.source)?;
        fs::write(self.source.path(&from)?.join("on-stop"), on_stop)?;
        let began = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        let args = ["volume", "move", &self.name, self.target.name()];
        self.manager.swarmr(&args)?.ok()?;
        let new = container(self.target, &self.name)?;
        let started = time_of(self.target, &new, ".State.StartedAt")?;
        let times = Times {
            total: started - began,
            down: started - time_of(self.source, &self.container, ".State.FinishedAt")?,
            start: started - time_of(self.target, &new, ".Created")?,
        };
        let to = self.directory(self.target)?;
        let sum = |host: &Host, root: &str| {
            host.sh(&format!(
                "set -o pipefail; tar --sort=name -cC {root} . | cksum"
            ))?
            .ok()
        };
        ensure!(
            sum(self.source, &from)? == sum(self.target, &to)?,
            "the copy differs"
        );
        fs::write(self.target.path(&to)?.join("on-stop"), "")?;
        self.manager.swarmr(&["service", "rm", &self.name])?.ok()?;
        for host in [self.source, self.target] {
            let remove = || host.docker(&["volume", "rm", &self.name])?.ok();
            eventually("the volume is removed", WAIT_LIMIT, remove)?;
        }
        Ok(times)
    }
}

fn container(host: &Host, service: &str) -> Result<String> {
    eventually("the task runs", WAIT_LIMIT, || {
        host.service_containers(service)?
            .pop()
            .context("no container")
    })
}

/// A time of a container, in seconds since the Unix epoch.
fn time_of(host: &Host, container: &str, field: &str) -> Result<f64> {
    let format = format!("{{{{{field}}}}}");
    let text = host
        .docker(&["inspect", "--format", &format, container])?
        .ok()?;
    let seconds = host.run(&["date", "-d", text.trim(), "+%s.%N"])?.ok()?;
    Ok(seconds.trim().parse()?)
}
