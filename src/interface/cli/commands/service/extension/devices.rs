//! `--device` and `--gpus`.

use clap::Args;
use swarmr_spec::ServiceSpec;
use swarmr_spec::device::{DeviceMapping, DeviceRequest};
use swarmr_spec::parse;

use crate::commands::service::heading;
use crate::commands::values::{Clearable, or_none};

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::RESOURCES)]
pub(super) struct DeviceFlags {
    /// Give each task a device of its node, such as /dev/fuse; tasks run only on nodes that have
    /// it; "none" removes all
    #[arg(long, value_name = "PATH[:TARGET[:PERMISSIONS]]", value_parser = or_none(parse::device))]
    device: Vec<Clearable<DeviceMapping>>,
    /// GPUs for each task: a number, all, or device=ID[,ID]; "none" removes them
    #[arg(long, value_name = "GPUS", value_parser = or_none(parse::gpus))]
    gpus: Option<Clearable<DeviceRequest>>,
}

impl DeviceFlags {
    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        if !self.device.is_empty() {
            spec.swarmr.get_or_insert_default().devices = Clearable::all(&self.device);
        }
        if let Some(given) = &self.gpus {
            let requests = &mut spec.swarmr.get_or_insert_default().device_requests;
            requests.retain(|request| request.kind() != "gpu");
            requests.extend(given.0.clone());
        }
    }
}
