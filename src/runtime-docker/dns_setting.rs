//! The engine's `dns` setting. Its API does not expose it, so it is read from the command line and
//! the configuration file of the `dockerd` process.

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use serde_json::Value;

const DEFAULT_CONFIG: &str = "/etc/docker/daemon.json";

/// Returns the name servers that are configured for the `dockerd` in this network namespace, or an
/// empty list if there are none. Performs blocking I/O.
pub(crate) fn find() -> Vec<IpAddr> {
    let namespace = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    let own = namespace(Path::new("/proc/self"));
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut engines = processes.map(|entry| entry.path()).filter(|process| {
        let name = fs::read_to_string(process.join("comm"));
        name.is_ok_and(|name| name.trim() == "dockerd") && namespace(process) == own
    });
    let Some(process) = engines.next() else {
        return Vec::new();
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
    name_servers(&arguments, read)
}

/// Collects the name servers from the `--dns` flags and from the configuration file. No precedence
/// is needed, because `dockerd` refuses to start if both set them.
fn name_servers(arguments: &[&str], read: impl Fn(&str) -> Option<Vec<u8>>) -> Vec<IpAddr> {
    let flags = values_of("--dns", arguments);
    let flags = flags.iter().flat_map(|value| value.split(','));
    let path = values_of("--config-file", arguments).pop();
    let file = read(path.unwrap_or(DEFAULT_CONFIG)).unwrap_or_default();
    let json = file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&file);
    let config: Value = serde_json::from_slice(json).unwrap_or_default();
    let configured = config["dns"].as_array().into_iter().flatten();
    let all = flags.chain(configured.filter_map(Value::as_str));
    all.filter_map(|text| text.trim().parse().ok()).collect()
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

    fn found(command: &str, file: (&str, &str)) -> Vec<String> {
        let arguments: Vec<&str> = command.split(' ').collect();
        let read = |path: &str| (path == file.0).then(|| file.1.as_bytes().to_vec());
        let servers = name_servers(&arguments, read);
        servers.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn flags_are_read_in_every_form_and_in_order() {
        let command = "dockerd --dns 10.0.0.3 --dns-search 10.9.9.9 --dns=10.0.0.1,fd00::1 --dns";
        assert_eq!(
            found(command, ("", "")),
            ["10.0.0.3", "10.0.0.1", "fd00::1"]
        );
    }

    #[test]
    fn the_configuration_file_is_the_one_that_the_engine_uses() {
        let json = "\u{feff}{\"dns\": [\"10.0.0.2\"], \"dns-opts\": [\"ndots:1\"]}";
        assert_eq!(found("dockerd", (DEFAULT_CONFIG, json)), ["10.0.0.2"]);
        assert_eq!(
            found("dockerd --config-file=/x", ("/x", json)),
            ["10.0.0.2"]
        );
        assert!(found("dockerd --config-file /x", (DEFAULT_CONFIG, json)).is_empty());
        assert!(found("dockerd", (DEFAULT_CONFIG, "")).is_empty());
    }
}
