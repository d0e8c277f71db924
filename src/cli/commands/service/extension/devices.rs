//! `--device` and `--gpus`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::device::{DeviceMapping, DeviceRequest};
use swarmr_spec::parse::{self, ParseError};

use crate::commands::service::heading;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::RESOURCES)]
pub(super) struct DeviceFlags {
    /// Give each task a device of its node, such as /dev/fuse; tasks run only on nodes that have
    /// it; "none" removes all
    #[arg(long, value_name = "PATH[:TARGET[:PERMISSIONS]]", value_parser = device)]
    device: Vec<Given<DeviceMapping>>,
    /// GPUs for each task: a number, all, or device=ID[,ID]; "none" removes them
    #[arg(long, value_name = "GPUS", value_parser = gpus)]
    gpus: Option<Given<DeviceRequest>>,
}

/// A flag's value, or `none`, which clears the setting.
#[derive(Debug, Clone)]
enum Given<T> {
    None,
    Some(T),
}

fn device(text: &str) -> Result<Given<DeviceMapping>, ParseError> {
    if text == "none" {
        return Ok(Given::None);
    }
    parse::device(text).map(Given::Some)
}

fn gpus(text: &str) -> Result<Given<DeviceRequest>, ParseError> {
    if text == "none" {
        return Ok(Given::None);
    }
    parse::gpus(text).map(Given::Some)
}

impl DeviceFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        if !self.device.is_empty() {
            let devices = self.device.iter().filter_map(|given| match given {
                Given::None => None,
                Given::Some(device) => Some(device.clone()),
            });
            spec.swarmr.get_or_insert_default().devices = devices.collect();
        }
        if let Some(given) = &self.gpus {
            let requests = &mut spec.swarmr.get_or_insert_default().device_requests;
            requests.retain(|request| request.kind() != "gpu");
            if let Given::Some(request) = given {
                requests.push(request.clone());
            }
        }
    }
}
