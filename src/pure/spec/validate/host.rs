//! Validates container isolation settings (`Swarmr.HostConfig`).

use std::collections::BTreeSet;

use super::Findings;
use super::extension::check_unknown_fields;
use crate::extension::{ContainerRef, HostConfig};

/// The weights that the kernel's block I/O scheduler accepts.
const WEIGHTS: std::ops::RangeInclusive<u16> = 10..=1000;

pub(super) fn check_host_config(at: &str, container: ContainerRef<'_>, findings: &mut Findings) {
    let Some(host) = container.host_config else {
        return;
    };
    check_unknown_fields(at, &host.other, findings);
    check_modes(at, host, findings);
    check_cpu(at, container, host, findings);
    check_devices(at, host, findings);
    check_tmpfs(at, container, host, findings);
    if host.shm_size < 0 {
        findings.add(
            format!("{at}.ShmSize"),
            host.shm_size.to_string(),
            "expected a non-negative number of bytes",
            "use a size such as 64m",
        );
    }
}

fn check_tmpfs(at: &str, container: ContainerRef<'_>, host: &HostConfig, findings: &mut Findings) {
    let mounts = container.spec.mounts.iter();
    let mut targets: BTreeSet<&str> = mounts.map(|it| it.target.trim_end_matches('/')).collect();
    for target in host.tmpfs.keys() {
        let (allowed, fix) = if !target.starts_with('/') {
            (
                "expected an absolute path inside the container",
                "start it with /",
            )
        } else if !targets.insert(target.trim_end_matches('/')) {
            (
                "duplicate mount point: each path can be mounted once",
                "remove one of the mounts",
            )
        } else {
            continue;
        };
        findings.add(format!("{at}.Tmpfs"), format!("{target:?}"), allowed, fix);
    }
}

/// Validates the namespace modes. Sharing another container's namespace is not allowed, because
/// that container may be on another node.
fn check_modes(at: &str, host: &HostConfig, findings: &mut Findings) {
    let modes: [(&str, &str, &[&str]); 5] = [
        (
            "IpcMode",
            &host.ipc_mode,
            &["none", "private", "shareable", "host"],
        ),
        ("PidMode", &host.pid_mode, &["host"]),
        ("UsernsMode", &host.userns_mode, &["host"]),
        ("UTSMode", &host.uts_mode, &["host"]),
        ("CgroupnsMode", &host.cgroupns_mode, &["private", "host"]),
    ];
    for (name, mode, allowed) in modes {
        if !mode.is_empty() && !allowed.contains(&mode) {
            findings.add(
                format!("{at}.{name}"),
                format!("{mode:?}"),
                &format!("expected {}", allowed.join(", ")),
                "omit it to use the engine's default",
            );
        }
    }
}

fn check_cpu(at: &str, container: ContainerRef<'_>, host: &HostConfig, findings: &mut Findings) {
    let limits = container.limits();
    let is_limited = limits.is_some_and(|limits| limits.nano_cpus != 0);
    if is_limited && (host.cpu_period != 0 || host.cpu_quota != 0) {
        findings.add(
            format!("{at}.CpuQuota"),
            host.cpu_quota.to_string(),
            "a CPU limit already sets the period and quota",
            "remove the limit, or CpuPeriod and CpuQuota",
        );
    }
}

fn check_devices(at: &str, host: &HostConfig, findings: &mut Findings) {
    let devices = host.blkio_weight_device.iter();
    let weights = devices.map(|device| ("BlkioWeightDevice", device.weight));
    let all = (host.blkio_weight != 0).then_some(("BlkioWeight", host.blkio_weight));
    for (name, weight) in all.into_iter().chain(weights) {
        if !WEIGHTS.contains(&weight) {
            findings.add(
                format!("{at}.{name}"),
                weight.to_string(),
                "expected a weight from 10 to 1000",
                "the default is 500",
            );
        }
    }
    let rates = [
        ("BlkioDeviceReadBps", &host.blkio_device_read_bps),
        ("BlkioDeviceWriteBps", &host.blkio_device_write_bps),
        ("BlkioDeviceReadIOps", &host.blkio_device_read_iops),
        ("BlkioDeviceWriteIOps", &host.blkio_device_write_iops),
    ];
    for (name, rates) in rates {
        for limit in rates {
            if !limit.path.starts_with('/') || limit.rate <= 0 {
                findings.add(
                    format!("{at}.{name}"),
                    format!("{:?} at {}", limit.path, limit.rate),
                    "expected the absolute path of a block device and a rate greater than 0",
                    "use values such as /dev/sda and 1048576",
                );
            }
        }
    }
}
