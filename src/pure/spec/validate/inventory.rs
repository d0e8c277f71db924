//! Validates the generic resources and devices that a service requests.

use std::collections::BTreeSet;

use super::Findings;
use crate::device::{DeviceMapping, DeviceRequest};
use crate::generic::GenericResource;
use crate::parse::is_permissions;

pub(super) fn check_generic(
    at: &str,
    kind: &str,
    resources: &[GenericResource],
    findings: &mut Findings,
) {
    let mut seen = BTreeSet::new();
    for (index, resource) in resources.iter().enumerate() {
        let field = format!("{at}.{kind}.GenericResources[{index}]");
        if kind == "Limits" {
            findings.add(
                field,
                resource.to_string(),
                "generic resources are reserved, not limited",
                "move it to Reservations",
            );
            continue;
        }
        let (is_valid, key) = match resource {
            GenericResource::Named(named) => (
                !named.value.is_empty(),
                (named.kind.as_str(), named.value.as_str()),
            ),
            GenericResource::Discrete(discrete) => {
                (discrete.value > 0, (discrete.kind.as_str(), ""))
            }
        };
        if key.0.is_empty() || !is_valid {
            let incomplete = |findings: &mut Findings| {
                findings.add(
                    field,
                    resource.to_string(),
                    "expected a kind, and a count greater than 0 or a name",
                    "use a value such as ssd=1 or gpu=UUID1",
                );
            };
            // A negative count is an error, not just a warning, because reserving it would increase
            // the node's free resources.
            match resource {
                GenericResource::Discrete(it) if it.value < 0 => incomplete(findings),
                _ => findings.as_warnings(incomplete),
            }
        } else if !seen.insert(key) {
            findings.add(
                field,
                resource.to_string(),
                "each kind or named resource can be reserved only once",
                "combine the entries",
            );
        }
    }
}

pub(super) fn check_devices(devices: &[DeviceMapping], findings: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (index, device) in devices.iter().enumerate() {
        let at = format!("Swarmr.Devices[{index}]");
        if !device.path_on_host.starts_with('/') {
            findings.add(
                format!("{at}.PathOnHost"),
                format!("{:?}", device.path_on_host),
                "expected the absolute path of a device or device directory on the node",
                "use a path such as /dev/NAME",
            );
        }
        if !device.cgroup_permissions.is_empty() && !is_permissions(&device.cgroup_permissions) {
            findings.add(
                format!("{at}.CgroupPermissions"),
                format!("{:?}", device.cgroup_permissions),
                "expected a combination of r (read), w (write) and m (mknod), each at most once",
                "omit it to allow all three",
            );
        }
        if !seen.insert(&device.path_on_host) {
            findings.add(
                format!("{at}.PathOnHost"),
                format!("{:?}", device.path_on_host),
                "each device can be mapped only once",
                "remove one of them",
            );
        }
    }
}

pub(super) fn check_device_requests(requests: &[DeviceRequest], findings: &mut Findings) {
    for (index, request) in requests.iter().enumerate() {
        let at = format!("Swarmr.DeviceRequests[{index}]");
        let ids: BTreeSet<&String> = request.device_ids.iter().collect();
        if request.device_ids.is_empty() && (request.count < -1 || request.count == 0) {
            findings.add(
                format!("{at}.Count"),
                request.count.to_string(),
                "expected at least 1, or -1 for all of the node's devices",
                "set Count or DeviceIDs",
            );
        }
        if !request.device_ids.is_empty() && request.count != 0 {
            findings.add(
                format!("{at}.Count"),
                request.count.to_string(),
                "cannot set both Count and DeviceIDs on device request",
                "remove one of them",
            );
        }
        if ids.len() != request.device_ids.len() {
            findings.add(
                format!("{at}.DeviceIDs"),
                request.device_ids.join(", "),
                "each device can be requested only once",
                "remove one of them",
            );
        }
    }
}
