//! The engine's `dns` and `log-opts` settings. Its API does not expose them, so they are read from the
//! command line and the configuration file of the `dockerd` process.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::Path;

use serde::Deserialize;
use serde::de::IgnoredAny;

const DEFAULT_CONFIG: &str = "/etc/docker/daemon.json";

/// The log option that limits the size of a file.
pub(crate) const MAX_SIZE: &str = "max-size";

#[derive(Debug, Default)]
pub(crate) struct EngineSettings {
    pub(crate) name_servers: Vec<IpAddr>,
    pub(crate) limits_logs: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct ConfigFile {
    dns: Option<Vec<String>>,
    log_opts: Option<BTreeMap<String, IgnoredAny>>,
}

/// Returns the settings of the `dockerd` in this network namespace, or the defaults if there is none.
/// Performs blocking I/O.
pub(crate) fn find() -> EngineSettings {
    let namespace = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    let own = namespace(Path::new("/proc/self"));
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut engines = processes.map(|entry| entry.path()).filter(|process| {
        let name = fs::read_to_string(process.join("comm"));
        name.is_ok_and(|name| name.trim() == "dockerd") && namespace(process) == own
    });
    let Some(process) = engines.next() else {
        return EngineSettings::default();
    };
    let command = fs::read_to_string(process.join("cmdline")).unwrap_or_default();
    let arguments: Vec<&str> = command.split('\0').collect();
    // The engine may see another file system, as it does when it is installed as a snap.
    let read = |path: &str| {
        let path = match path.strip_prefix('/') {
            Some(absolute) => process.join("root").join(absolute),
            None => process.join("cwd").join(path),
        };
        fs::read(path).ok()
    };
    parse(&arguments, read)
}

/// Collects the settings from the flags and from the configuration file. No precedence is needed,
/// because `dockerd` refuses to start if both have the same one.
fn parse(arguments: &[&str], read: impl Fn(&str) -> Option<Vec<u8>>) -> EngineSettings {
    let path = values_of("--config-file", arguments).pop();
    let file = read(path.unwrap_or(DEFAULT_CONFIG)).unwrap_or_default();
    let json = file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&file);
    let config: ConfigFile = serde_json::from_slice(json).unwrap_or_default();
    let dns_flags = values_of("--dns", arguments);
    let servers = dns_flags.iter().flat_map(|value| value.split(','));
    let servers = servers.chain(config.dns.iter().flatten().map(String::as_str));
    let mut log_flags = values_of("--log-opt", arguments).into_iter();
    EngineSettings {
        name_servers: servers.filter_map(|it| it.trim().parse().ok()).collect(),
        limits_logs: log_flags.any(|it| it.starts_with(MAX_SIZE))
            || config.log_opts.is_some_and(|it| it.contains_key(MAX_SIZE)),
    }
}

/// The values of `--flag VALUE` and `--flag=VALUE`.
fn values_of<'a>(flag: &str, arguments: &[&'a str]) -> Vec<&'a str> {
    let values = arguments
        .iter()
        .enumerate()
        .filter_map(|(index, argument)| match argument.strip_prefix(flag)? {
            "" => arguments.get(index + 1).copied(),
            rest => rest.strip_prefix('='),
        });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name_servers_of(command: &str, file: (&str, &str)) -> Vec<String> {
        let arguments: Vec<&str> = command.split(' ').collect();
        let read = |path: &str| (path == file.0).then(|| file.1.as_bytes().to_vec());
        let servers = parse(&arguments, read).name_servers;
        servers.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn flags_are_read_in_every_form_and_in_order() {
        let command = "dockerd --dns 10.0.0.3 --dns-search 10.9.9.9 --dns=10.0.0.1,fd00::1 --dns";
        assert_eq!(
            name_servers_of(command, ("", "")),
            ["10.0.0.3", "10.0.0.1", "fd00::1"]
        );
    }

    #[test]
    fn the_configuration_file_is_the_one_that_the_engine_uses() {
        let json = "\u{feff}{\"dns\": [\"10.0.0.2\"], \"dns-opts\": [\"ndots:1\"]}";
        assert_eq!(
            name_servers_of("dockerd", (DEFAULT_CONFIG, json)),
            ["10.0.0.2"]
        );
        assert_eq!(
            name_servers_of("dockerd --config-file=/x", ("/x", json)),
            ["10.0.0.2"]
        );
        assert!(name_servers_of("dockerd --config-file /x", (DEFAULT_CONFIG, json)).is_empty());
        assert!(name_servers_of("dockerd", (DEFAULT_CONFIG, "")).is_empty());
    }

    #[test]
    fn a_limit_on_logs_is_found_in_flags_and_in_the_file() {
        let limits = |arguments: &[&str], file: &str| {
            parse(arguments, |_| Some(file.as_bytes().to_vec())).limits_logs
        };
        assert!(limits(&["--log-opt", "max-size=1m"], ""));
        assert!(limits(
            &[],
            r#"{"dns": null, "log-opts": {"max-size": "1m"}}"#
        ));
        assert!(!limits(
            &["--log-opt=tag=a"],
            r#"{"log-opts": {"env": "A"}}"#
        ));
    }
}
