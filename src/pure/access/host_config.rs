//! Authorization of an engine's `HostConfig`, which determines a container's isolation from its
//! host.

use serde_json::Value;

use crate::allow_list::{Verdict, check_nested, one_of, require_trivial, texts};
use crate::logging::{log_driver, log_options};
use crate::{Policy, mount};

/// The capabilities that operators may add: a container's defaults, plus `IPC_LOCK` and `SYS_NICE`,
/// which affect only the container's own memory and CPU time.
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

/// A sample of the paths in `/proc` and `/sys` that engines mask by default. A container that masks
/// all of these is assumed to use the default list.
const MASKED: &[&str] = &["/proc/kcore", "/proc/keys", "/sys/firmware"];
const READ_ONLY: &[&str] = &["/proc/bus", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

pub(crate) fn host_config(value: &mut Value, policy: &Policy<'_>) -> Verdict {
    check_nested(value, |key, value| entry(key, value, policy))
}

fn entry(key: &str, value: &mut Value, policy: &Policy<'_>) -> Option<Verdict> {
    Some(match key {
        "Privileged" => require_trivial(value, "it grants root access to the node"),
        "CapAdd" => capabilities(&texts(value)),
        "SecurityOpt" => security_options(&texts(value)),
        "PidMode" | "UTSMode" | "UsernsMode" => require_trivial(
            value,
            "it shares a namespace with the host or another container",
        ),
        "IpcMode" => one_of(
            value,
            &["none", "private", "shareable"],
            "it shares a namespace with the host or another container",
        ),
        "CgroupnsMode" => one_of(value, &["private"], "it shares a namespace with the host"),
        "NetworkMode" => network(value.as_str().unwrap_or_default()),
        "Binds" => all(&texts(value), |bind| mount::bind(bind, policy.mounts)),
        "Mounts" => all_values(value, |it| mount::mount(it, policy.mounts)),
        "VolumeDriver" => mount::driver(value),
        "VolumesFrom" => require_trivial(value, "the other container may mount host paths"),
        "Devices" | "DeviceCgroupRules" => {
            require_trivial(value, "it grants access to host devices")
        }
        "DeviceRequests" => all_values(value, gpus),
        "Runtime" => one_of(
            value,
            &["runc"],
            "a custom runtime has full access to the node",
        ),
        "Cgroup" | "CgroupParent" | "Annotations" => {
            require_trivial(value, "it can bypass the container's resource limits")
        }
        "MaskedPaths" => covers_default_paths(value, MASKED),
        "ReadonlyPaths" => covers_default_paths(value, READ_ONLY),
        "LogConfig" => check_nested(value, |key, value| match key {
            "Type" => Some(log_driver(value.as_str().unwrap_or_default())),
            "Config" => Some(log_options(value, policy.log_destinations)),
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
        if CAPABILITIES.contains(&capability_name(name).as_str()) {
            Ok(())
        } else {
            Err(format!(
                "capability {name} grants privileged access to the node"
            ))
        }
    })
}

/// Returns a capability's name in upper case, without the prefix `CAP_`.
pub(crate) fn capability_name(written: &str) -> String {
    let upper = written.to_ascii_uppercase();
    upper.strip_prefix("CAP_").unwrap_or(&upper).to_owned()
}

fn security_options(options: &[String]) -> Verdict {
    all(options, |option| match option.as_str() {
        "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true" => Ok(()),
        option => Err(format!("{option} changes the container's security profile")),
    })
}

/// Checks the name of a container's network. IDs are rejected, because they could refer to the host
/// network. A name made only of hexadecimal digits counts as an ID.
pub(crate) fn network(name: &str) -> Verdict {
    if name == "host" || name.starts_with("container:") {
        return Err("it shares a namespace with the host or another container".to_owned());
    }
    let is_id = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_id {
        Err(format!(
            "{name} could be a network ID, because it has only hexadecimal digits; use a network \
             name that contains another character"
        ))
    } else {
        Ok(())
    }
}

/// Checks an entry of `DeviceRequests`. Only GPU requests are allowed, because others can expose
/// any host device or path.
pub(crate) fn gpus(request: &mut Value) -> Verdict {
    let sets = request["Capabilities"].as_array();
    let is_of_gpus = |set: &Value| texts(set).iter().any(|capability| capability == "gpu");
    if !sets.is_some_and(|sets| !sets.is_empty() && sets.iter().all(is_of_gpus)) {
        return Err("it requests devices other than GPUs".to_owned());
    }
    check_nested(request, |key, value| {
        Some(match key {
            "Driver" => one_of(value, &["nvidia"], "it can expose any host device"),
            "Options" => require_trivial(value, "it can expose any host device"),
            "Capabilities" | "Count" | "DeviceIDs" => Ok(()),
            _ => return None,
        })
    })
}

fn covers_default_paths(value: &Value, defaults: &[&str]) -> Verdict {
    let hidden = texts(value);
    let covers_default_paths = |path: &&str| hidden.iter().any(|it| it == path);
    if value.is_null() || defaults.iter().all(covers_default_paths) {
        Ok(())
    } else {
        Err("it exposes protected paths in the host's /proc and /sys".to_owned())
    }
}

fn all<T>(items: &[T], check: impl Fn(&T) -> Verdict) -> Verdict {
    items.iter().try_for_each(check)
}

fn all_values(value: &mut Value, check: impl Fn(&mut Value) -> Verdict) -> Verdict {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(check),
        other => require_trivial(other, "expected an array"),
    }
}
