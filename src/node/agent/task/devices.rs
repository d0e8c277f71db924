//! Converts a task's assigned devices to its container's device configuration.

use swarmr_spec::device::{Device, DeviceMapping, DeviceRequest};

use super::config::TaskConfig;

const ALL_PERMISSIONS: &str = "rwm";

/// Returns the device mappings, and the requests to the engine's device drivers.
pub(crate) fn given(config: &TaskConfig) -> (Vec<DeviceMapping>, Vec<DeviceRequest>) {
    let extension = config.spec.extension();
    let mut mappings: Vec<DeviceMapping> = extension.devices.iter().map(with_defaults).collect();
    let unscheduled = extension
        .host_config
        .iter()
        .flat_map(|it| &it.device_requests);
    let mut requests: Vec<DeviceRequest> = unscheduled.cloned().collect();
    for (position, request) in extension.device_requests.iter().enumerate() {
        let given = || {
            let of_request =
                |it: &&swarmr_state::assignment::AssignedDevice| it.request == Some(position);
            config
                .devices
                .iter()
                .filter(of_request)
                .map(|it| &it.device)
        };
        let driver = |device: &&Device| !device.driver.is_empty();
        mappings.extend(given().filter(|device| !driver(device)).map(mapping_of));
        let ids: Vec<String> = given().filter(driver).map(|it| it.id.clone()).collect();
        let Some(first) = given().find(driver) else {
            continue;
        };
        requests.push(DeviceRequest {
            driver: first.driver.clone(),
            count: 0,
            device_ids: ids,
            ..request.clone()
        });
    }
    (mappings, requests)
}

fn with_defaults(mapping: &DeviceMapping) -> DeviceMapping {
    let or = |text: &str, default: &str| if text.is_empty() { default } else { text }.to_owned();
    DeviceMapping {
        path_on_host: mapping.path_on_host.clone(),
        path_in_container: or(&mapping.path_in_container, &mapping.path_on_host),
        cgroup_permissions: or(&mapping.cgroup_permissions, ALL_PERMISSIONS),
    }
}

fn mapping_of(device: &Device) -> DeviceMapping {
    with_defaults(&DeviceMapping {
        path_on_host: device.path.clone(),
        ..DeviceMapping::default()
    })
}
