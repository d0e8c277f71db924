//! Converts a task's assigned devices to its container's device configuration.

use swarmr_spec::device::{Device, DeviceMapping, DeviceRequest};

use super::config::TaskConfig;

const ALL_PERMISSIONS: &str = "rwm";

/// Returns the device mappings, and the requests to the engine's device drivers.
pub(crate) fn given(config: &TaskConfig) -> (Vec<DeviceMapping>, Vec<DeviceRequest>) {
    let extension = config.spec.extension();
    let mut mappings: Vec<DeviceMapping> = extension.devices.iter().map(complete).collect();
    let unscheduled = extension
        .host_config
        .iter()
        .flat_map(|it| &it.device_requests);
    let mut requests: Vec<DeviceRequest> = unscheduled.cloned().collect();
    for (place, request) in extension.device_requests.iter().enumerate() {
        let given = || {
            let of_request =
                |it: &&swarmr_state::assignment::AssignedDevice| it.request == Some(place);
            config
                .devices
                .iter()
                .filter(of_request)
                .map(|it| &it.device)
        };
        let driver = |device: &&Device| !device.driver.is_empty();
        mappings.extend(given().filter(|device| !driver(device)).map(node_of));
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

fn complete(mapping: &DeviceMapping) -> DeviceMapping {
    let or = |text: &str, usual: &str| if text.is_empty() { usual } else { text }.to_owned();
    DeviceMapping {
        path_on_host: mapping.path_on_host.clone(),
        path_in_container: or(&mapping.path_in_container, &mapping.path_on_host),
        cgroup_permissions: or(&mapping.cgroup_permissions, ALL_PERMISSIONS),
    }
}

fn node_of(device: &Device) -> DeviceMapping {
    complete(&DeviceMapping {
        path_on_host: device.path.clone(),
        ..DeviceMapping::default()
    })
}
