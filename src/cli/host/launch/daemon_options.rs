//! The daemon options that a command such as `init` was given, as flags for `swarmr daemon`.

use std::path::Path;

use crate::connect::options::Global;
use crate::connect::options::{DEFAULT_ENGINE, DEFAULT_SOCKET, DEFAULT_STATE_DIR, MachineFlags};

const DEFAULTS: [(&str, &str); 5] = [
    ("--state-dir", DEFAULT_STATE_DIR),
    ("--socket", DEFAULT_SOCKET),
    ("--engine", DEFAULT_ENGINE),
    ("--log-level", "info"),
    ("--log-format", "text"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DaemonOption {
    pub(super) flag: &'static str,
    value: Option<String>,
}

impl DaemonOption {
    pub(super) fn words(&self) -> impl Iterator<Item = String> + use<> {
        std::iter::once(self.flag.to_owned()).chain(self.value.clone())
    }

    /// Returns whether clients use this option too. If so, it does not mean that the user wants a
    /// running daemon changed.
    pub(super) fn is_also_for_clients(&self) -> bool {
        matches!(self.flag, "--socket" | "--log-level" | "--log-format")
    }

    /// Whether a process was started with this option. Both lists are separated by NUL, as in `/proc`.
    pub(super) fn is_set(&self, arguments: &str, environment: &str) -> bool {
        let has =
            |list: &str, entry: String| format!("\0{list}\0").contains(&format!("\0{entry}\0"));
        let flag = self.flag;
        let Some(value) = &self.value else {
            return has(arguments, flag.to_owned());
        };
        let variable = flag.trim_start_matches('-').replace('-', "_");
        has(arguments, format!("{flag}\0{value}"))
            || has(arguments, format!("{flag}={value}"))
            || has(
                environment,
                format!("SWARMR_{}={value}", variable.to_uppercase()),
            )
    }
}

/// The options that differ from their defaults.
pub(super) fn changed(global: &Global, machine: &MachineFlags) -> Vec<DaemonOption> {
    let mut options = all(global, machine);
    options.retain(|it| !DEFAULTS.contains(&(it.flag, it.value.as_deref().unwrap_or_default())));
    options
}

pub(super) fn all(global: &Global, machine: &MachineFlags) -> Vec<DaemonOption> {
    let absolute = |path: &Path| {
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        absolute.display().to_string()
    };
    let mut values = vec![
        ("--state-dir", absolute(&machine.state_dir)),
        ("--socket", absolute(&global.socket())),
        ("--engine", machine.engine.to_string()),
        ("--log-level", global.log_level.clone()),
        ("--log-format", global.log_format.clone()),
    ];
    let resources = machine.node_generic_resource.iter();
    values.extend(resources.map(|it| ("--node-generic-resource", it.to_string())));
    let devices = machine.node_device.iter();
    values.extend(devices.map(|it| ("--node-device", it.to_string())));
    values.extend(machine.metrics.map(|it| ("--metrics", it.to_string())));
    values.extend(machine.traces.iter().map(|it| ("--traces", it.reveal())));
    let timeout = machine.min_election_timeout;
    values.extend(timeout.map(|it| ("--min-election-timeout", it.to_string())));
    let switches = [
        ("--alongside-swarm", machine.alongside_swarm),
        ("--encrypt-in-user-space", machine.encrypt_in_user_space),
    ];
    let switches = switches.into_iter().filter(|(_, is_on)| *is_on);
    let values = values.into_iter().map(|(flag, value)| (flag, Some(value)));
    values
        .chain(switches.map(|(flag, _)| (flag, None)))
        .map(|(flag, value)| DaemonOption { flag, value })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_is_found_in_each_form_that_a_daemon_takes() {
        let option = DaemonOption {
            flag: "--state-dir",
            value: Some("/a".to_owned()),
        };
        assert!(option.is_set("swarmr\0daemon\0--state-dir\0/a\0", ""));
        assert!(option.is_set("swarmr\0daemon\0--state-dir=/a\0", ""));
        assert!(option.is_set("swarmr\0daemon\0", "SWARMR_STATE_DIR=/a\0"));
        assert!(!option.is_set("swarmr\0--state-dir\0/ab\0--socket\0/a\0", "A=/a\0"));
        let switch = DaemonOption {
            flag: "--alongside-swarm",
            value: None,
        };
        assert!(switch.is_set("swarmr\0--alongside-swarm\0", ""));
        assert!(!switch.is_set("swarmr\0daemon\0", ""));
    }
}
