//! Authorization of an engine's `HostConfig`, which determines a container's isolation from its
//! host.

use serde_json::Value;

use crate::known::{Verdict, one_of, texts, unless_trivial, within};
use crate::mount;

/// The default Linux capabilities of a container, and two that affect only its own memory and CPU
/// time.
const CAPABILITIES: &[&str] = &[
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "SYS_NICE",
];

/// A sample of the paths in `/proc` and `/sys` that engines mask. If these are masked, the defaults
/// are taken to be in effect.
const MASKED: &[&str] = &["/proc/kcore", "/proc/keys", "/sys/firmware"];
const READ_ONLY: &[&str] = &["/proc/bus", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Authorizes a `HostConfig`. `allowed` lists the host paths that operators may mount.
pub(crate) fn host_config(value: &mut Value, allowed: &[String]) -> Verdict {
    within(value, |key, value| entry(key, value, allowed))
}

fn entry(key: &str, value: &mut Value, allowed: &[String]) -> Option<Verdict> {
    Some(match key {
        "Privileged" => unless_trivial(value, "it gives all that root on the node may do"),
        "CapAdd" => capabilities(&texts(value)),
        "SecurityOpt" => security_options(&texts(value)),
        "PidMode" | "UTSMode" | "UsernsMode" => {
            unless_trivial(value, "it is shared with the node or another container")
        }
        "IpcMode" => one_of(
            value,
            &["none", "private", "shareable"],
            "it is shared with the node or another container",
        ),
        "NetworkMode" => network(value.as_str().unwrap_or_default()),
        "Binds" => all(&texts(value), |bind| {
            let from = bind.split(':').next().unwrap_or_default();
            match bind.contains(':') {
                true => mount::source(from, "", allowed),
                // A path in the container only, for which the engine creates an anonymous volume.
                false => Ok(()),
            }
        }),
        "Mounts" => all_values(value, |it| mount::mount(it, allowed)),
        "VolumeDriver" => mount::driver(value),
        "VolumesFrom" => unless_trivial(value, "another container may have paths of the node"),
        "Devices" | "DeviceCgroupRules" => unless_trivial(value, "it gives devices of the node"),
        "DeviceRequests" => all_values(value, gpus),
        "Runtime" => one_of(
            value,
            &["runc"],
            "another runtime can do anything on its node",
        ),
        "Cgroup" | "CgroupParent" | "Annotations" => {
            unless_trivial(value, "it can take the container out of its limits")
        }
        "MaskedPaths" => hides(value, MASKED),
        "ReadonlyPaths" => hides(value, READ_ONLY),
        "LogConfig" => within(value, |key, value| match key {
            "Type" => Some(log_driver(value.as_str().unwrap_or_default())),
            "Config" => Some(log_options(value)),
            _ => None,
        }),
        key if is_harmless(key) => Ok(()),
        _ => return None,
    })
}

/// Returns whether a key only sets resource limits or affects the container alone.
fn is_harmless(key: &str) -> bool {
    matches!(
        key,
        "AutoRemove"
            | "BlkioDeviceReadBps"
            | "BlkioDeviceReadIOps"
            | "BlkioDeviceWriteBps"
            | "BlkioDeviceWriteIOps"
            | "BlkioWeight"
            | "BlkioWeightDevice"
            | "CapDrop"
            | "CgroupnsMode"
            | "ConsoleSize"
            | "ContainerIDFile"
            | "CpuCount"
            | "CpuPercent"
            | "CpuPeriod"
            | "CpuQuota"
            | "CpuRealtimePeriod"
            | "CpuRealtimeRuntime"
            | "CpuShares"
            | "CpusetCpus"
            | "CpusetMems"
            | "Dns"
            | "DnsOptions"
            | "DnsSearch"
            | "ExtraHosts"
            | "GroupAdd"
            | "IOMaximumBandwidth"
            | "IOMaximumIOps"
            | "Init"
            | "Isolation"
            | "KernelMemory"
            | "KernelMemoryTCP"
            | "Links"
            | "Memory"
            | "MemoryReservation"
            | "MemorySwap"
            | "MemorySwappiness"
            | "NanoCpus"
            | "OomKillDisable"
            | "OomScoreAdj"
            | "PidsLimit"
            | "PortBindings"
            | "PublishAllPorts"
            | "ReadonlyRootfs"
            | "RestartPolicy"
            | "ShmSize"
            | "StorageOpt"
            | "Sysctls"
            | "Tmpfs"
            | "Ulimits"
    )
}

/// Checks the capabilities that are added to a container's defaults.
pub(crate) fn capabilities(added: &[String]) -> Verdict {
    all(added, |name| {
        let upper = name.to_ascii_uppercase();
        let known = upper.strip_prefix("CAP_").unwrap_or(&upper);
        match CAPABILITIES.contains(&known) {
            true => Ok(()),
            false => Err(format!("{name} gives power over the node")),
        }
    })
}

fn security_options(options: &[String]) -> Verdict {
    all(options, |option| match option.as_str() {
        "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true" => Ok(()),
        option => Err(format!("{option} changes what guards the node")),
    })
}

/// Checks the name of a container's network. IDs are rejected, because they could refer to the host
/// network. A name made only of hexadecimal digits counts as an ID.
pub(crate) fn network(name: &str) -> Verdict {
    if name == "host" || name.starts_with("container:") {
        return Err("it is shared with the node or another container".to_owned());
    }
    let is_id = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    match is_id {
        true => Err(format!("{name} could be an id; use the network's name")),
        false => Ok(()),
    }
}

/// Checks an entry of `DeviceRequests`. Requests other than for GPUs can map to any device or path.
pub(crate) fn gpus(request: &mut Value) -> Verdict {
    let sets = request["Capabilities"].as_array();
    let is_of_gpus = |set: &Value| texts(set).iter().any(|capability| capability == "gpu");
    if !sets.is_some_and(|sets| !sets.is_empty() && sets.iter().all(is_of_gpus)) {
        return Err("it gives devices other than GPUs".to_owned());
    }
    within(request, |key, value| {
        Some(match key {
            "Driver" => one_of(value, &["nvidia"], "it can give any device of the node"),
            "Options" => unless_trivial(value, "it can give any device of the node"),
            "Capabilities" | "Count" | "DeviceIDs" => Ok(()),
            _ => return None,
        })
    })
}

pub(crate) fn log_driver(name: &str) -> Verdict {
    match name {
        "" | "none" | "json-file" | "local" | "journald" | "syslog" | "fluentd" | "gelf" => Ok(()),
        _ => Err(format!("the log driver {name} can do anything on its node")),
    }
}

/// Allows logging to the engine's files and to other hosts, but not to Unix sockets of the node.
pub(crate) fn log_options(options: &Value) -> Verdict {
    let mut values = options.as_object().into_iter().flat_map(|it| it.values());
    let is_socket = |value: &str| value.to_ascii_lowercase().starts_with("unix");
    match values.any(|value| value.as_str().is_none_or(is_socket)) {
        true => Err("logs would go to a socket of the node".to_owned()),
        false => Ok(()),
    }
}

fn hides(value: &Value, usual: &[&str]) -> Verdict {
    let hidden = texts(value);
    let hides = |path: &&str| hidden.iter().any(|it| it == path);
    match value.is_null() || usual.iter().all(hides) {
        true => Ok(()),
        false => Err("the container would see the node's own /proc and /sys".to_owned()),
    }
}

fn all<T>(items: &[T], judge: impl Fn(&T) -> Verdict) -> Verdict {
    items.iter().try_for_each(judge)
}

fn all_values(value: &mut Value, judge: impl Fn(&mut Value) -> Verdict) -> Verdict {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(judge),
        other => unless_trivial(other, "it is no list"),
    }
}
