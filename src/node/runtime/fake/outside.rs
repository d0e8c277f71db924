//! The fake engine's containers that are not tasks.

use swarmr_spec::extension::PortBinding;
use swarmr_spec::service::Protocol;

use super::FakeRuntime;
use crate::ContainerPort;

impl FakeRuntime {
    /// Reads the file with the extension `ports`, whose lines are `NAME PORT`.
    pub(super) fn outside_ports(&self) -> Vec<ContainerPort> {
        let file = self.inner.file.as_ref();
        let text = file.and_then(|it| std::fs::read_to_string(it.with_extension("ports")).ok());
        text.unwrap_or_default().lines().filter_map(parse).collect()
    }
}

fn parse(line: &str) -> Option<ContainerPort> {
    let (name, port) = line.split_once(' ')?;
    Some(ContainerPort {
        binding: PortBinding {
            protocol: Protocol::Tcp,
            port: port.parse().ok()?,
            host_ip: None,
        },
        container: name.to_owned(),
        is_task: false,
    })
}
