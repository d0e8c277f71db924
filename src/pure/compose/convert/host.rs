//! Converts container isolation settings, which use the syntax of `docker run`.

use swarmr_spec::extension::{DeviceRate, DeviceWeight, HostConfig};
use swarmr_spec::{parse, text_file};

use super::Scope;
use crate::fields::Fields;

/// Consumes the service's isolation keys. Returns `None` if it has none.
pub(super) fn host_config(scope: &Scope<'_>, service: &mut Fields<'_>) -> Option<HostConfig> {
    let number = "a number";
    let mut host = HostConfig {
        privileged: service.boolean("privileged").unwrap_or(false),
        shm_size: service.amount("shm_size", parse::bytes).unwrap_or(0),
        ipc_mode: namespace(service, "ipc"),
        pid_mode: namespace(service, "pid"),
        userns_mode: service.text("userns_mode").unwrap_or_default(),
        uts_mode: service.text("uts").unwrap_or_default(),
        cgroupns_mode: service.text("cgroup").unwrap_or_default(),
        cgroup_parent: service.text("cgroup_parent").unwrap_or_default(),
        runtime: service.text("runtime").unwrap_or_default(),
        security_opt: security_options(scope, service),
        storage_opt: service.pairs("storage_opt"),
        annotations: service.pairs("annotations"),
        device_cgroup_rules: service.strings("device_cgroup_rules"),
        oom_kill_disable: service.boolean("oom_kill_disable").unwrap_or(false),
        cpu_shares: service.number("cpu_shares", number).unwrap_or(0),
        cpu_period: service
            .amount("cpu_period", parse::microseconds)
            .unwrap_or(0),
        cpu_quota: service
            .amount("cpu_quota", parse::microseconds)
            .unwrap_or(0),
        cpu_realtime_period: service
            .amount("cpu_rt_period", parse::microseconds)
            .unwrap_or(0),
        cpu_realtime_runtime: service
            .amount("cpu_rt_runtime", parse::microseconds)
            .unwrap_or(0),
        cpuset_cpus: service.text("cpuset").unwrap_or_default(),
        ..HostConfig::default()
    };
    if let Some(fields) = service.inner("blkio_config") {
        block_devices(&mut host, fields);
    }
    (host != HostConfig::default()).then_some(host)
}

fn namespace(service: &mut Fields<'_>, key: &'static str) -> String {
    let mode = service.text(key).unwrap_or_default();
    if key == "pid" && mode.starts_with("service:") {
        service.warn(format!(
            "pid: {mode} is ignored, because containers cannot share a PID namespace"
        ));
        return String::new();
    }
    if mode.starts_with("service:") || mode.starts_with("container:") {
        service.warn(format!(
            "{key}: {mode} is ignored, because that container may be on another node"
        ));
        return String::new();
    }
    mode
}

/// Replaces the path of a seccomp profile with its content, which the engine expects.
fn security_options(scope: &Scope<'_>, service: &mut Fields<'_>) -> Vec<String> {
    let place = service.place().clone();
    let at = service.at().to_owned();
    let options = service.strings("security_opt").into_iter();
    let given = options.filter_map(|option| {
        let Some(path) = parse::seccomp_file(&option) else {
            return Some(option);
        };
        let profile = scope.file_set.file(path, &place, &at, scope.findings)?;
        let profile = text_file::decode(profile).map_err(|error| {
            scope
                .findings
                .error(&place, &at, format!("{path}:{}: {error}", error.line));
        });
        Some(format!("seccomp={}", profile.ok()?))
    });
    given.collect()
}

fn block_devices(host: &mut HostConfig, mut fields: Fields<'_>) {
    let weight = "a number from 10 to 1000";
    host.blkio_weight = fields.number("weight", weight).unwrap_or(0);
    for mut device in fields.maps("weight_device") {
        host.blkio_weight_device.push(DeviceWeight {
            path: device.text("path").unwrap_or_default(),
            weight: device.number("weight", weight).unwrap_or(0),
        });
        device.end();
    }
    for (key, rates) in [
        ("device_read_bps", &mut host.blkio_device_read_bps),
        ("device_write_bps", &mut host.blkio_device_write_bps),
        ("device_read_iops", &mut host.blkio_device_read_iops),
        ("device_write_iops", &mut host.blkio_device_write_iops),
    ] {
        for mut device in fields.maps(key) {
            rates.push(DeviceRate {
                path: device.text("path").unwrap_or_default(),
                rate: device.amount("rate", parse::bytes).unwrap_or(0),
            });
            device.end();
        }
    }
    fields.end();
}
