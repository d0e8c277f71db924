//! Isolation and resource flags that `docker run` has and `docker service` lacks.

use anyhow::anyhow;
use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{DeviceRate, DeviceWeight, HostConfig};
use swarmr_spec::parse::{self, ParseError};

use crate::commands::service::heading;
use crate::connect::input;

/// Flags for the container's `HostConfig`. Each sets one field and keeps the others. An empty
/// string, 0, `false` or "none" restores the default.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::SECURITY)]
pub(super) struct HostFlags {
    /// Give containers full root privileges on their node
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    privileged: Option<bool>,
    /// Size of /dev/shm, such as 256m [default: the engine's, usually 64m]
    #[arg(long, value_name = "BYTES", value_parser = parse::bytes, help_heading = heading::RESOURCES)]
    shm_size: Option<i64>,
    /// IPC namespace: none, private, shareable or host
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// Set to "host" to share the node's PID namespace
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// Set to "host" to turn off the engine's user namespace remapping
    #[arg(long, value_name = "MODE")]
    userns: Option<String>,
    /// Set to "host" to share the node's host name (UTS namespace)
    #[arg(long, value_name = "MODE")]
    uts: Option<String>,
    /// Cgroup namespace: private or host
    #[arg(long, value_name = "MODE")]
    cgroupns: Option<String>,
    /// Parent cgroup of the containers
    #[arg(long, value_name = "PATH")]
    cgroup_parent: Option<String>,
    /// Container runtime that is configured in the engine, such as runc or runsc
    #[arg(long, value_name = "NAME")]
    runtime: Option<String>,
    /// Security option, such as no-new-privileges or seccomp=FILE; "none" removes all
    #[arg(long, value_name = "OPTION", value_parser = security_option)]
    security_opt: Vec<String>,
    /// Storage driver option; "none" removes all
    #[arg(long, value_name = "KEY=VALUE", help_heading = heading::RESOURCES)]
    storage_opt: Vec<String>,
    /// Annotation passed to the runtime; "none" removes all
    #[arg(long, value_name = "KEY=VALUE", help_heading = heading::LABELS)]
    annotation: Vec<String>,
    /// Rule for the cgroup's allowed devices, such as "c 13:* rwm"; "none" removes all
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
    /// Do not kill the container when it runs out of memory
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = heading::RESOURCES)]
    oom_kill_disable: Option<bool>,
    #[command(flatten)]
    shares: ShareFlags,
}

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::TUNING)]
struct ShareFlags {
    /// Share of CPU time relative to other containers when the CPUs are busy [default: 1024]
    #[arg(long, value_name = "SHARES")]
    cpu_shares: Option<i64>,
    /// Length of the period for --cpu-quota, in microseconds or with a unit, such as 100ms
    #[arg(long, value_name = "TIME", value_parser = parse::microseconds)]
    cpu_period: Option<i64>,
    /// CPU time that a task may use in each --cpu-period, in microseconds or with a unit
    #[arg(long, value_name = "TIME", value_parser = parse::microseconds)]
    cpu_quota: Option<i64>,
    /// Length of the period for --cpu-rt-runtime, in microseconds or with a unit
    #[arg(long, value_name = "TIME", value_parser = parse::microseconds)]
    cpu_rt_period: Option<i64>,
    /// Real-time CPU time that a task may use in each --cpu-rt-period, in microseconds or with a
    /// unit
    #[arg(long, value_name = "TIME", value_parser = parse::microseconds)]
    cpu_rt_runtime: Option<i64>,
    /// CPUs that tasks may run on, such as 0-2,7
    #[arg(long, value_name = "LIST")]
    cpuset_cpus: Option<String>,
    /// NUMA memory nodes that tasks may use, such as 0,1
    #[arg(long, value_name = "LIST")]
    cpuset_mems: Option<String>,
    /// Relative block I/O weight, 10 to 1000
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u16>,
    /// Relative block I/O weight for one device, such as /dev/sda:200
    #[arg(long, value_name = "PATH:WEIGHT", value_parser = weight)]
    blkio_weight_device: Vec<DeviceWeight>,
    /// Limit the read rate from a device, in bytes per second, such as /dev/sda:10m
    #[arg(long, value_name = "PATH:BYTES", value_parser = rate)]
    device_read_bps: Vec<DeviceRate>,
    /// Limit the write rate to a device, in bytes per second, such as /dev/sda:10m
    #[arg(long, value_name = "PATH:BYTES", value_parser = rate)]
    device_write_bps: Vec<DeviceRate>,
    /// Limit the read rate from a device, in operations per second
    #[arg(long, value_name = "PATH:COUNT", value_parser = rate)]
    device_read_iops: Vec<DeviceRate>,
    /// Limit the write rate to a device, in operations per second
    #[arg(long, value_name = "PATH:COUNT", value_parser = rate)]
    device_write_iops: Vec<DeviceRate>,
}

/// Inlines a seccomp profile, because the engine expects its content and not a file name.
fn security_option(text: &str) -> anyhow::Result<String> {
    let Some(file) = parse::seccomp_file(text) else {
        return Ok(text.to_owned());
    };
    match input::file_text(file) {
        Ok(profile) => Ok(format!("seccomp={profile}")),
        Err(error) => Err(anyhow!("cannot read the seccomp profile {file}: {error}")),
    }
}

fn rate(text: &str) -> Result<DeviceRate, ParseError> {
    let (path, rate) = parse::of_block_device(text, parse::bytes)?;
    Ok(DeviceRate { path, rate })
}

fn weight(text: &str) -> Result<DeviceWeight, ParseError> {
    let number = |text: &str| {
        let invalid = |_| ParseError::new("weight", text, "a number from 10 to 1000");
        text.parse().map_err(invalid)
    };
    let (path, weight) = parse::of_block_device(text, number)?;
    Ok(DeviceWeight { path, weight })
}

impl HostFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        let before = spec.extension().host_config;
        let mut host = before.clone().unwrap_or_default();
        self.change(&mut host);
        self.shares.change(&mut host);
        let after = (host != HostConfig::default()).then_some(host);
        if after != before {
            spec.swarmr.get_or_insert_default().host_config = after;
        }
    }

    fn change(&self, host: &mut HostConfig) {
        set(&mut host.privileged, &self.privileged);
        set(&mut host.shm_size, &self.shm_size);
        set(&mut host.ipc_mode, &self.ipc);
        set(&mut host.pid_mode, &self.pid);
        set(&mut host.userns_mode, &self.userns);
        set(&mut host.uts_mode, &self.uts);
        set(&mut host.cgroupns_mode, &self.cgroupns);
        set(&mut host.cgroup_parent, &self.cgroup_parent);
        set(&mut host.runtime, &self.runtime);
        set(&mut host.oom_kill_disable, &self.oom_kill_disable);
        for (list, given) in [
            (&mut host.security_opt, &self.security_opt),
            (&mut host.device_cgroup_rules, &self.device_cgroup_rule),
        ] {
            if !given.is_empty() {
                *list = without_none(given).cloned().collect();
            }
        }
        for (pairs, given) in [
            (&mut host.storage_opt, &self.storage_opt),
            (&mut host.annotations, &self.annotation),
        ] {
            if !given.is_empty() {
                let split = |pair: &String| {
                    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
                    (key.to_owned(), value.to_owned())
                };
                *pairs = without_none(given).map(split).collect();
            }
        }
    }
}

impl ShareFlags {
    fn change(&self, host: &mut HostConfig) {
        set(&mut host.cpu_shares, &self.cpu_shares);
        set(&mut host.cpu_period, &self.cpu_period);
        set(&mut host.cpu_quota, &self.cpu_quota);
        set(&mut host.cpu_realtime_period, &self.cpu_rt_period);
        set(&mut host.cpu_realtime_runtime, &self.cpu_rt_runtime);
        set(&mut host.cpuset_cpus, &self.cpuset_cpus);
        set(&mut host.cpuset_mems, &self.cpuset_mems);
        set(&mut host.blkio_weight, &self.blkio_weight);
        if !self.blkio_weight_device.is_empty() {
            host.blkio_weight_device
                .clone_from(&self.blkio_weight_device);
        }
        for (rates, given) in [
            (&mut host.blkio_device_read_bps, &self.device_read_bps),
            (&mut host.blkio_device_write_bps, &self.device_write_bps),
            (&mut host.blkio_device_read_iops, &self.device_read_iops),
            (&mut host.blkio_device_write_iops, &self.device_write_iops),
        ] {
            if !given.is_empty() {
                rates.clone_from(given);
            }
        }
    }
}

fn set<T: Clone>(value: &mut T, given: &Option<T>) {
    if let Some(given) = given {
        value.clone_from(given);
    }
}

fn without_none(given: &[String]) -> impl Iterator<Item = &String> {
    given.iter().filter(|text| *text != "none")
}
