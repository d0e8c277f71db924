//! Translation of the body of `POST /containers/create`.

use serde_json::{Map, Value};
use swarmr_http_server::error::ApiError;

use super::Gap;
use crate::json_path::{at, entry, is_set, items, object, text};

const MOUNTS: [&str; 2] = ["HostConfig", "Mounts"];
const ENDPOINTS: [&str; 2] = ["NetworkingConfig", "EndpointsConfig"];
const ENDPOINT_SYSCTLS: &str = "com.docker.network.endpoint.sysctls";
const PROPAGATIONS: [&str; 6] = [
    "private", "rprivate", "shared", "rshared", "slave", "rslave",
];

pub(super) fn translate(gap: Gap, body: &mut Value) -> Result<(), ApiError> {
    require(gap, body, 43, &["HostConfig", "Annotations"])?;
    require(gap, body, 44, &["Healthcheck", "StartInterval"])?;
    if gap.imposes(42) && is_set(body, &["HostConfig", "KernelMemory"]) {
        return Err(ApiError::bad_request(
            "this node's engine no longer supports HostConfig.KernelMemory; leave it out",
        ));
    }
    for (_, settings) in endpoints(body) {
        check_endpoint(gap, settings)?;
    }
    if gap.lacks(44) {
        copy_mac_address_to_container(body);
    }
    let mounts = items(body, &MOUNTS).to_vec();
    if !mounts.is_empty() {
        let mut kept = Vec::new();
        for mount in mounts {
            kept.extend(translate_mount(gap, mount, body)?);
        }
        *entry(body, &MOUNTS) = kept.into();
    }
    Ok(())
}

/// Checks the settings of one network of a container.
pub(super) fn check_endpoint(gap: Gap, settings: &Value) -> Result<(), ApiError> {
    require(gap, settings, 46, &["DriverOpts", ENDPOINT_SYSCTLS])?;
    require(gap, settings, 48, &["GwPriority"])
}

/// Whether `network` is the one that the network mode `mode` selects.
pub fn is_primary(mode: &str, network: &str) -> bool {
    match mode {
        "" | "default" | "bridge" => matches!(network, "default" | "bridge"),
        mode => network == mode,
    }
}

/// Copies the primary network's MAC address to the container's settings, where API versions before
/// 1.44 expect it.
pub fn copy_mac_address_to_container(body: &mut Value) {
    let mode = text(body, &["HostConfig", "NetworkMode"]);
    let is_alone = endpoints(body).count() == 1;
    let primary = endpoints(body).find(|(network, _)| is_alone || is_primary(mode, network));
    let mac = primary.map(|(_, settings)| text(settings, &["MacAddress"]).to_owned());
    if let Some(mac) = mac.filter(|mac| !mac.is_empty()) {
        *entry(body, &["MacAddress"]) = mac.into();
    }
}

fn endpoints(body: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let endpoints = at(body, &ENDPOINTS).and_then(Value::as_object);
    endpoints.into_iter().flat_map(Map::iter)
}

fn require(gap: Gap, value: &Value, minor: u32, path: &[&str]) -> Result<(), ApiError> {
    if is_set(value, path) {
        gap.require(minor, &path.join("."))
    } else {
        Ok(())
    }
}

/// Returns the mount to send, or `None` if it was moved to an older field of `body`.
fn translate_mount(
    gap: Gap,
    mut mount: Value,
    body: &mut Value,
) -> Result<Option<Value>, ApiError> {
    let kind = text(&mount, &["Type"]).to_owned();
    if gap.lacks(42) {
        check_options_match(&mount, &kind)?;
    }
    if kind == "image" {
        gap.require(48, "a mount of type image")?;
    }
    // `ReadOnlyNonRecursive` needs no check, because it requests what older engines always do.
    require(gap, &mount, 44, &["BindOptions", "ReadOnlyForceRecursive"])?;
    require(gap, &mount, 45, &["VolumeOptions", "Subpath"])?;
    if gap.imposes(44) && kind == "bind" && is_set(&mount, &["ReadOnly"]) {
        *entry(&mut mount, &["BindOptions", "ReadOnlyNonRecursive"]) = true.into();
    }
    if gap.lacks(42) && is_set(&mount, &["BindOptions", "CreateMountpoint"]) {
        if let Some(bind) = as_bind(&mount) {
            let mut binds = items(body, &["HostConfig", "Binds"]).to_vec();
            binds.push(bind.into());
            *entry(body, &["HostConfig", "Binds"]) = binds.into();
            return Ok(None);
        }
        gap.require(42, "BindOptions.CreateMountpoint on this mount")?;
    }
    if gap.lacks(46) && is_set(&mount, &["TmpfsOptions", "Options"]) {
        let tmpfs = object(entry(body, &["HostConfig", "Tmpfs"]));
        let target = text(&mount, &["Target"]);
        if let Some(options) = as_tmpfs(&mount).filter(|_| !tmpfs.contains_key(target)) {
            tmpfs.insert(target.to_owned(), options.into());
            return Ok(None);
        }
        gap.require(46, "TmpfsOptions.Options on this mount")?;
    }
    Ok(Some(mount))
}

fn check_options_match(mount: &Value, kind: &str) -> Result<(), ApiError> {
    let groups = [
        ("BindOptions", "bind"),
        ("VolumeOptions", "volume"),
        ("TmpfsOptions", "tmpfs"),
    ];
    let mut others = groups.into_iter().filter(|(_, of)| *of != kind);
    match others.find(|(group, _)| at(mount, &[group]).is_some_and(Value::is_object)) {
        Some((group, _)) => Err(ApiError::bad_request(format!(
            "{group} must not be specified on mount type {kind:?}"
        ))),
        None => Ok(()),
    }
}

/// Converts the mount to an entry of `Binds`, for which the engine creates a missing source
/// directory. Returns `None` if `Binds` cannot express the mount.
fn as_bind(mount: &Value) -> Option<String> {
    let source = text(mount, &["Source"]);
    let target = text(mount, &["Target"]);
    let propagation = text(mount, &["BindOptions", "Propagation"]);
    // In `Binds`, a relative source would be read as a volume name.
    let is_plain = |path: &str| path.starts_with('/') && !path.contains(':');
    if !is_plain(source) || !is_plain(target) || is_set(mount, &["BindOptions", "NonRecursive"]) {
        return None;
    }
    let access = if is_set(mount, &["ReadOnly"]) {
        "ro"
    } else {
        "rw"
    };
    match propagation {
        "" => Some(format!("{source}:{target}:{access}")),
        known if PROPAGATIONS.contains(&known) => {
            Some(format!("{source}:{target}:{access},{known}"))
        }
        _ => None,
    }
}

/// Converts the mount's options to a value of `Tmpfs`. Returns `None` if the mount has an option
/// that `Mounts` does not allow.
fn as_tmpfs(mount: &Value) -> Option<String> {
    let mut options = Vec::new();
    for option in items(mount, &["TmpfsOptions", "Options"]) {
        match option.as_array()?.as_slice() {
            [name] if name == "exec" || name == "noexec" => options.push(name.as_str()?.to_owned()),
            _ => return None,
        }
    }
    let number = |name| {
        at(mount, &["TmpfsOptions", name])?
            .as_u64()
            .filter(|it| *it > 0)
    };
    options.extend(number("SizeBytes").map(|bytes| format!("size={bytes}")));
    options.extend(number("Mode").map(|mode| format!("mode={mode:o}")));
    options.extend(is_set(mount, &["ReadOnly"]).then(|| "ro".to_owned()));
    Some(options.join(","))
}
