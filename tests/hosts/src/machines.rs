//! Virtual machines, for tests that need what namespaces lack: their own kernels, disks and boots.
//!
//! `scripts/vm-cluster` runs them and logs its progress to standard error.

use std::fs::File;
use std::net::Ipv4Addr;
use std::ops::Index;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

use crate::bridge::Client;
use crate::http::Api;
use crate::output::Output;

/// The network namespace of all machines, and the bridge between them.
const NETNS: &str = "swarmr-vm";
const BRIDGE: &str = "switch";
const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 200);
/// A command on a machine is killed after this time. Emulated machines take a minute for what
/// normally takes seconds.
const COMMAND_LIMIT_S: &str = "1800";

/// Virtual machines, indexed from 0, and a client on the same network. Dropping them shuts them
/// down.
#[derive(Debug)]
pub struct Machines {
    machines: Vec<Machine>,
    client: Client,
}

/// One virtual machine, named `m1`, `m2` and so on.
#[derive(Debug)]
pub struct Machine {
    name: String,
    address: Ipv4Addr,
    /// The directory of its sockets.
    folder: PathBuf,
}

impl Machines {
    /// Starts a swarmr cluster of `count` machines, with swarmr from this Debian package.
    pub fn up(count: usize, package: &Path) -> Result<Self> {
        let mut command = script(&["up", &count.to_string()]);
        command.env("SWARMR_VM_PACKAGE", package);
        Self::start(command)
    }

    /// Starts `count` machines with only their engines.
    pub fn boot(count: usize) -> Result<Self> {
        Self::start(script(&["boot", &count.to_string()]))
    }

    fn start(mut command: Command) -> Result<Self> {
        let output = command.output().context("start scripts/vm-cluster")?;
        ensure!(output.status.success(), "no virtual machines were created");
        // From here on, every error path must shut the machines down.
        let mut machines = Self {
            machines: Vec::new(),
            client: Client::on(NETNS, BRIDGE, CLIENT).inspect_err(|_| shut_down())?,
        };
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            machines.machines.push(Machine::parse_line(line)?);
        }
        Ok(machines)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter()
    }

    /// Returns the real seconds per second on the machines' clocks. It is above 1 if they are
    /// emulated.
    pub fn slowdown(&self) -> Result<f64> {
        let output = std::fs::read_to_string(self[0].folder.with_file_name("slowdown"));
        Ok(output.context("the machines' slowdown")?.trim().parse()?)
    }

    /// Returns the client outside the cluster.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }
}

impl Index<usize> for Machines {
    type Output = Machine;

    fn index(&self, number: usize) -> &Machine {
        &self.machines[number]
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        shut_down();
    }
}

impl Machine {
    /// Parses a line of the script's output: name, address and directory.
    fn parse_line(line: &str) -> Result<Self> {
        let words: Vec<_> = line.split_whitespace().collect();
        let [name, address, folder] = words[..] else {
            bail!("scripts/vm-cluster printed an invalid machine description: {line:?}");
        };
        Ok(Self {
            name: name.to_owned(),
            address: address.parse().with_context(|| line.to_owned())?,
            folder: folder.into(),
        })
    }

    /// Returns the name, which is also its host name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Runs a shell script on the machine to completion.
    pub fn run(&self, words: &str) -> Result<Output> {
        let mut command = Command::new("timeout");
        let on = script(&["run", &self.name, words]);
        command
            .args(["--signal=KILL", COMMAND_LIMIT_S])
            .arg(on.get_program())
            .args(on.get_args());
        Ok(Output {
            command: format!("{}$ {words}", self.name),
            ..Output::of(&mut command)?
        })
    }

    /// Copies a file into the machine's `/root`.
    pub fn put(&self, file: &Path) -> Result<()> {
        let name = file.file_name().context("a file")?.to_string_lossy();
        let mut command = script(&["run", &self.name, &format!("cat >'/root/{name}'")]);
        let status = command.stdin(File::open(file)?).status()?;
        ensure!(status.success(), "{name} was not copied to {}", self.name);
        Ok(())
    }

    /// Returns a client for the engine's own API.
    #[must_use]
    pub fn engine(&self) -> Api {
        Api::new(&self.folder.join("docker.sock"))
    }

    /// Returns a client for swarmr's API.
    #[must_use]
    pub fn swarmr_api(&self) -> Api {
        Api::new(&self.folder.join("swarmr.sock"))
    }

    /// Reboots the machine cleanly, and returns when all its services have started.
    pub fn reboot(&self) -> Result<()> {
        self.run_action("reboot")
    }

    /// Cuts the machine's power. Writes that its disk has not confirmed are lost.
    pub fn power_off(&self) -> Result<()> {
        self.run_action("power-off")
    }

    pub fn power_on(&self) -> Result<()> {
        self.run_action("power-on")
    }

    /// Replaces the machine's disk with a pristine one and powers it on.
    pub fn wipe(&self) -> Result<()> {
        self.run_action("wipe")
    }

    fn run_action(&self, what: &str) -> Result<()> {
        let status = script(&[what, &self.name]).status()?;
        ensure!(status.success(), "{}: {what} has failed", self.name);
        Ok(())
    }
}

/// Returns a command that runs the script with these arguments. It logs its progress to standard
/// error.
fn script(words: &[&str]) -> Command {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/vm-cluster");
    let mut command = Command::new(path);
    command
        .args(words)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit());
    command
}

fn shut_down() {
    if let Err(error) = script(&["down"]).status() {
        eprintln!("virtual machines were not ended: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_is_parsed_from_script_output() {
        let machine = Machine::parse_line("m2 10.77.0.2 /cache/machines/m2").unwrap();
        assert_eq!(machine.name(), "m2");
        assert_eq!(machine.address(), Ipv4Addr::new(10, 77, 0, 2));
        let socket = Path::new("/cache/machines/m2/swarmr.sock");
        assert_eq!(machine.swarmr_api().socket(), socket);
        assert!(Machine::parse_line("m2 somewhere").is_err());
    }
}
