//! Builds the engine's request to create a container. Pure, so that tests can check every field.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bollard::models::{
    ContainerCreateBody, DeviceMapping as ApiDevice, DeviceRequest as ApiDeviceRequest,
    EndpointIpamConfig, EndpointSettings, HealthConfig, HostConfig, HostConfigLogConfig,
    NetworkingConfig, PortBinding, PortMap, ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
};
use swarmr_net::overlay::mac_of;
use swarmr_runtime::RuntimeError;
use swarmr_runtime::container::{
    ContainerNetwork, DesiredContainer, HostPort, LocalEndpoint, Networking,
};
use swarmr_spec::container::Healthcheck;
use swarmr_spec::extension::HostConfig as UserHostConfig;
use swarmr_spec::service::PortConfig;

use crate::mounts::mounts;

/// First minor API version whose create request accepts several networks and MAC addresses.
const MULTIPLE_NETWORKS_MIN_API: usize = 44;
/// First minor API version with a separate health check interval for the start period.
const START_INTERVAL_MIN_API: usize = 44;
/// First minor API version that can select the network with the default route.
const GATEWAY_PRIORITY_MIN_API: usize = 48;

/// The engine requests that create a container.
#[derive(Debug)]
pub(crate) struct CreateRequest {
    pub(crate) body: ContainerCreateBody,
    /// Networks to connect, by name, after creating the container and before starting it.
    pub(crate) connect: Vec<(String, EndpointSettings)>,
}

/// Builds the requests for an engine with API version 1.`minor`.
pub(crate) fn create_request(
    desired: &DesiredContainer,
    minor: usize,
) -> Result<CreateRequest, RuntimeError> {
    let spec = &desired.spec;
    let (networking_config, connect) = endpoints(desired, minor);
    let body = ContainerCreateBody {
        image: Some(spec.image.clone()),
        entrypoint: list(&spec.command),
        cmd: list(&spec.args),
        env: list(&spec.env),
        hostname: text(&spec.hostname),
        domainname: text(&desired.domain_name),
        working_dir: text(&spec.dir),
        user: text(&spec.user),
        labels: Some(desired.labels.clone().into_iter().collect()),
        tty: flag(spec.tty),
        open_stdin: flag(spec.open_stdin),
        stdin_once: flag(desired.stdin_once),
        stop_signal: text(&spec.stop_signal),
        // This applies to a manual `docker stop`. The agent passes the timeout with each stop.
        stop_timeout: Some(whole_seconds(spec.stop_grace_period().0)),
        healthcheck: spec
            .healthcheck
            .as_ref()
            .map(|check| health_config(check, minor)),
        exposed_ports: list(
            &desired
                .host_ports
                .iter()
                .map(|it| port_key(&it.port))
                .collect::<Vec<_>>(),
        ),
        host_config: Some(host_config(desired, minor)?),
        networking_config,
        ..ContainerCreateBody::default()
    };
    Ok(CreateRequest { body, connect })
}

fn host_config(desired: &DesiredContainer, minor: usize) -> Result<HostConfig, RuntimeError> {
    let spec = &desired.spec;
    let dns = spec.dns_config.clone().unwrap_or_default();
    let user_host_config = user_host_config(&desired.host_config)?;
    Ok(HostConfig {
        network_mode: network_mode(desired),
        // Tasks run once. The managers decide whether to replace them.
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        mounts: mounts(&spec.mounts, minor)?,
        nano_cpus: non_zero(desired.limits.nano_cpus),
        memory: non_zero(desired.limits.memory_bytes),
        pids_limit: non_zero(desired.limits.pids),
        memory_reservation: non_zero(desired.reservations.memory_bytes),
        ulimits: list(&ulimits(desired)),
        cap_add: list(&spec.capability_add),
        cap_drop: list(&spec.capability_drop),
        sysctls: (!spec.sysctls.is_empty()).then(|| spec.sysctls.clone().into_iter().collect()),
        init: spec.init,
        readonly_rootfs: flag(spec.read_only),
        group_add: list(&spec.groups),
        oom_score_adj: non_zero(spec.oom_score_adj),
        extra_hosts: list(&extra_hosts(&spec.hosts)),
        dns: list(&desired.name_servers),
        dns_search: list(&dns.search),
        dns_options: list(&dns.options),
        port_bindings: port_bindings(&desired.host_ports),
        log_config: desired
            .log_driver
            .as_ref()
            .map(|driver| HostConfigLogConfig {
                typ: text(&driver.name),
                config: Some(driver.options.clone().into_iter().collect()),
            }),
        devices: list(&devices(desired)),
        device_requests: list(&device_requests(desired)),
        security_opt: list(&security_options(desired)),
        memory_swap: memory_swap(desired),
        memory_swappiness: desired.swap.readiness,
        ..user_host_config
    })
}

/// Converts the `HostConfig` that the user specified in the engine's own format.
fn user_host_config(host_config: &UserHostConfig) -> Result<HostConfig, RuntimeError> {
    let converted = serde_json::to_value(host_config).and_then(serde_json::from_value);
    converted.map_err(|error| RuntimeError::Refused(format!("invalid HostConfig: {error}")))
}

/// Returns the engine's `MemorySwap`, which is the total of memory and swap.
fn memory_swap(desired: &DesiredContainer) -> Option<i64> {
    let swap_bytes = desired.swap.bytes?;
    Some(match swap_bytes {
        ..0 => -1,
        _ => desired.limits.memory_bytes.saturating_add(swap_bytes),
    })
}

fn network_mode(desired: &DesiredContainer) -> Option<String> {
    match &desired.networking {
        Networking::Overlays(networks) => {
            networks.first().map(|network| network.engine_name.clone())
        }
        Networking::EngineDefault => {
            let first = desired.local_networks.first();
            first.map(|network| network.engine_name.clone())
        }
        Networking::Host => Some("host".to_owned()),
        Networking::None => Some("none".to_owned()),
        Networking::Container(owner) => Some(format!("container:{owner}")),
    }
}

fn endpoints(
    desired: &DesiredContainer,
    minor: usize,
) -> (Option<NetworkingConfig>, Vec<(String, EndpointSettings)>) {
    let networks = match &desired.networking {
        Networking::Overlays(networks) => networks.as_slice(),
        Networking::EngineDefault if !desired.local_networks.is_empty() => &[],
        _ => return (None, Vec::new()),
    };
    let gateway_index = networks.iter().position(|network| !network.internal);
    let gateway_index = gateway_index.or(desired.local_networks.is_empty().then_some(0));
    let mut all: Vec<(String, EndpointSettings)> = networks
        .iter()
        .enumerate()
        .map(|(index, network)| {
            let settings = endpoint(network, Some(index) == gateway_index, minor);
            (network.engine_name.clone(), settings)
        })
        .collect();
    let local = desired.local_networks.iter();
    all.extend(local.map(|it| {
        (
            it.engine_name.clone(),
            local_endpoint(it, gateway_index, minor),
        )
    }));
    let later = if minor < MULTIPLE_NETWORKS_MIN_API && !all.is_empty() {
        all.split_off(1)
    } else {
        Vec::new()
    };
    let config = NetworkingConfig {
        endpoints_config: Some(all.into_iter().collect()),
    };
    (Some(config), later)
}

fn endpoint(network: &ContainerNetwork, gateway_index: bool, minor: usize) -> EndpointSettings {
    EndpointSettings {
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: Some(network.address.to_string()),
            ipv6_address: network.address6.map(|address| address.to_string()),
            ..EndpointIpamConfig::default()
        }),
        // Older engines derive this same MAC address from the IP address. Newer ones would pick a
        // random one.
        mac_address: (minor >= MULTIPLE_NETWORKS_MIN_API)
            .then(|| mac_of(network.address).to_string()),
        gw_priority: (gateway_index && minor >= GATEWAY_PRIORITY_MIN_API).then_some(1),
        ..EndpointSettings::default()
    }
}

/// Builds the endpoint on a node-local network, which has the default route unless an overlay does.
fn local_endpoint(local: &LocalEndpoint, overlay: Option<usize>, minor: usize) -> EndpointSettings {
    let options = &local.driver_opts;
    EndpointSettings {
        aliases: list(&local.aliases),
        driver_opts: (!options.is_empty()).then(|| options.clone().into_iter().collect()),
        gw_priority: (overlay.is_none() && minor >= GATEWAY_PRIORITY_MIN_API).then_some(1),
        ..EndpointSettings::default()
    }
}

fn health_config(check: &Healthcheck, minor: usize) -> HealthConfig {
    HealthConfig {
        test: list(&check.test),
        interval: non_zero(check.interval.0),
        timeout: non_zero(check.timeout.0),
        retries: non_zero(check.retries),
        start_period: non_zero(check.start_period.0),
        start_interval: non_zero(check.start_interval.0)
            .filter(|_| minor >= START_INTERVAL_MIN_API),
    }
}

fn ulimits(desired: &DesiredContainer) -> Vec<ResourcesUlimits> {
    desired
        .spec
        .ulimits
        .iter()
        .map(|limit| ResourcesUlimits {
            name: Some(limit.name.clone()),
            soft: Some(limit.soft),
            hard: Some(limit.hard),
        })
        .collect()
}

/// Converts `/etc/hosts` lines (`10.0.0.1 a b`) to the engine's form (`a:10.0.0.1`, `b:10.0.0.1`).
fn extra_hosts(lines: &[String]) -> Vec<String> {
    lines
        .iter()
        .flat_map(|line| {
            let mut converted = line.split_whitespace();
            let address = converted.next().unwrap_or_default();
            converted.map(move |name| format!("{name}:{address}"))
        })
        .collect()
}

fn devices(desired: &DesiredContainer) -> Vec<ApiDevice> {
    let devices = desired.devices.iter().map(|device| ApiDevice {
        path_on_host: text(&device.path_on_host),
        path_in_container: text(&device.path_in_container),
        cgroup_permissions: text(&device.cgroup_permissions),
    });
    devices.collect()
}

fn device_requests(desired: &DesiredContainer) -> Vec<ApiDeviceRequest> {
    let requests = desired
        .device_requests
        .iter()
        .map(|request| ApiDeviceRequest {
            driver: text(&request.driver),
            count: non_zero(request.count),
            device_ids: list(&request.device_ids),
            capabilities: list(&request.capabilities),
            options: (!request.options.is_empty())
                .then(|| request.options.clone().into_iter().collect()),
        });
    requests.collect()
}

fn port_key(port: &PortConfig) -> String {
    let protocol = match port.protocol {
        swarmr_spec::service::Protocol::Tcp => "tcp",
        swarmr_spec::service::Protocol::Udp => "udp",
        swarmr_spec::service::Protocol::Sctp => "sctp",
    };
    format!("{}/{protocol}", port.target_port)
}

fn port_bindings(ports: &[HostPort]) -> Option<PortMap> {
    let mut bindings: HashMap<String, Option<Vec<PortBinding>>> = HashMap::new();
    for HostPort { port, host_ips } in ports {
        let at = |host_ip| PortBinding {
            host_ip,
            // 0 requests any free port.
            host_port: Some(port.published_port.to_string()),
        };
        let all = match &host_ips[..] {
            [] => vec![at(None)],
            ips => ips.iter().map(|ip| at(Some(ip.to_string()))).collect(),
        };
        let known = bindings.entry(port_key(port)).or_default();
        known.get_or_insert_default().extend(all);
    }
    (!bindings.is_empty()).then_some(bindings)
}

/// Returns the security options, including those translated from Docker's `Privileges`.
fn security_options(desired: &DesiredContainer) -> Vec<String> {
    let mut options = desired.host_config.security_opt.clone();
    let privileges = desired.spec.privileges();
    if privileges.no_new_privileges {
        options.push("no-new-privileges".to_owned());
    }
    let seccomp = privileges.seccomp.unwrap_or_default();
    if seccomp.mode == "unconfined" {
        options.push("seccomp=unconfined".to_owned());
    }
    // The service API has the profile in Base64, but the engine expects plain JSON.
    let profile = seccomp
        .profile
        .and_then(|profile| STANDARD.decode(profile).ok());
    if let Some(profile) = profile.and_then(|profile| String::from_utf8(profile).ok())
        && seccomp.mode == "custom"
    {
        options.push(format!("seccomp={profile}"));
    }
    if privileges.app_armor.is_some_and(|it| it.mode == "disabled") {
        options.push("apparmor=unconfined".to_owned());
    }
    let selinux = privileges.selinux.unwrap_or_default();
    if selinux.disable {
        options.push("label=disable".to_owned());
    }
    for (option, value) in [
        ("user", selinux.user),
        ("role", selinux.role),
        ("type", selinux.kind),
        ("level", selinux.level),
    ] {
        if !value.is_empty() {
            options.push(format!("label={option}:{value}"));
        }
    }
    options
}

fn whole_seconds(nanos: i64) -> i64 {
    nanos.max(0).saturating_add(999_999_999) / 1_000_000_000
}

pub(crate) fn text(value: &str) -> Option<String> {
    (!value.is_empty()).then(|| value.to_owned())
}

pub(crate) fn list<T: Clone>(values: &[T]) -> Option<Vec<T>> {
    (!values.is_empty()).then(|| values.to_vec())
}

/// Zero means "not set".
fn non_zero(value: i64) -> Option<i64> {
    (value != 0).then_some(value)
}

fn flag(value: bool) -> Option<bool> {
    value.then_some(true)
}

#[cfg(test)]
mod tests;
