//! The daemon options that a command such as `init` was given, as flags for `swarmr daemon`.

use std::path::Path;

use swarmr_spec::shell::quote;

use crate::connect::options::Global;
use crate::connect::options::{DEFAULT_ENGINE, DEFAULT_SOCKET, DEFAULT_STATE_DIR, MachineFlags};

/// The options that say where a daemon keeps its files and containers.
const PATHS: [&str; 3] = ["--state-dir", "--socket", "--engine"];
const DEFAULTS: [(&str, &str); 5] = [
    ("--state-dir", DEFAULT_STATE_DIR),
    ("--socket", DEFAULT_SOCKET),
    ("--engine", DEFAULT_ENGINE),
    ("--log-level", "info"),
    ("--log-format", "text"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DaemonOption {
    pub(crate) flag: &'static str,
    pub(crate) value: Option<String>,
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
    pub(crate) fn is_set(&self, arguments: &str, environment: &str) -> bool {
        let has =
            |list: &str, entry: String| format!("\0{list}\0").contains(&format!("\0{entry}\0"));
        let flag = self.flag;
        let Some(value) = &self.value else {
            return has(arguments, flag.to_owned());
        };
        has(arguments, format!("{flag}\0{value}"))
            || has(arguments, format!("{flag}={value}"))
            || has(environment, format!("{}={value}", self.variable()))
    }

    fn variable(&self) -> String {
        let name = self.flag.trim_start_matches('-').replace('-', "_");
        format!("SWARMR_{}", name.to_uppercase())
    }

    /// Returns the value that a process was given for this option.
    fn value_in<'a>(&self, arguments: &'a [String], environment: &'a [String]) -> Option<&'a str> {
        let assigned = |list: &'a [String], name: &str| {
            let mut entries = list.iter();
            entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
        };
        let pair = arguments.windows(2).find(|pair| pair[0] == self.flag);
        pair.map(|pair| pair[1].as_str())
            .or_else(|| assigned(arguments, self.flag))
            .or_else(|| assigned(environment, &self.variable()))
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
        ("--state-dir", absolute(&machine.paths.state_dir)),
        ("--socket", absolute(&global.socket())),
        ("--engine", machine.paths.engine.to_string()),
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

/// Returns the paths of a daemon that differ from those of `options`, as options for a shell.
pub(super) fn other_paths(
    options: &[DaemonOption],
    arguments: &[String],
    environment: &[String],
) -> Vec<String> {
    let location = |value: &str| {
        let path = Path::new(value.strip_prefix("unix://").unwrap_or(value));
        let resolved = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        path.is_absolute().then_some(resolved)
    };
    let paths = options.iter().filter(|it| PATHS.contains(&it.flag));
    let others = paths.filter_map(|option| {
        let theirs = option.value_in(arguments, environment)?;
        let differs = Some(location(theirs)?) != option.value.as_deref().and_then(location);
        differs.then(|| format!("{} {}", option.flag, quote(theirs)))
    });
    others.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_that_lead_elsewhere_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        std::os::unix::fs::symlink("/", &link).unwrap();
        let options = [DaemonOption {
            flag: "--state-dir",
            value: Some(link.display().to_string()),
        }];
        let others = |arguments: &[&str], variable: &str| {
            let arguments = Vec::from_iter(arguments.iter().map(|it| (*it).to_owned()));
            other_paths(&options, &arguments, &[variable.to_owned()]).join(" ")
        };
        let variable = "SWARMR_STATE_DIR=/a b";
        assert_eq!(others(&["daemon"], variable), "--state-dir '/a b'");
        assert_eq!(others(&["--state-dir=/c"], variable), "--state-dir /c");
        assert_eq!(others(&["--state-dir", "/"], variable), "");
        assert_eq!(others(&["daemon"], "HOME=/c"), "");
    }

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
