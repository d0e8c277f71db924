//! Remote API clients and their roles, and swarmr's extension of the cluster spec.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ClientId;
use crate::autopilot::Autopilot;
use crate::entry_point::EntryPoint;
use crate::kubernetes::KubernetesApi;
use crate::nullable::{is_default, nullable};
use crate::protection::BackupPolicy;
use crate::routing::Routing;
use crate::validate::{Problem, quoted_with};

const MAX_NAME_LENGTH: usize = 63;
/// Maximum length of a DNS name.
const MAX_HOST_LENGTH: usize = 253;

/// A client's permissions. Each role includes the permissions of the roles before it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum ClientRole {
    /// Read-only access, excluding secrets, tokens and files in containers.
    Viewer,
    /// Manages services and the objects that they need, without access to the hosts.
    Operator,
    /// Full access, equivalent to root on every node.
    Admin,
}

impl fmt::Display for ClientRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        })
    }
}

impl ClientId {
    /// Derives the ID from the first half of a certificate's SHA-256, so that the certificate
    /// identifies its client.
    pub fn of_certificate(fingerprint: &[u8; 32]) -> Self {
        let bytes = fingerprint.iter().take(16);
        Self::from_bits(bytes.fold(0, |bits, byte| bits << 8 | u128::from(*byte)))
    }
}

/// Validates a client name, which is used both in Docker contexts and in certificates.
pub fn validate_client_name(name: &str) -> Option<Problem> {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || matches!(char, '_' | '.' | '-');
    let is_valid = (2..=MAX_NAME_LENGTH).contains(&name.len())
        && name.chars().all(is_allowed)
        && name.starts_with(|first: char| first.is_ascii_alphanumeric());
    (!is_valid).then(|| Problem {
        field: "Name".to_owned(),
        got: quoted_with(name, is_allowed),
        allowed: format!(
            "expected 2 to {MAX_NAME_LENGTH} characters from a-z, A-Z, 0-9, _, . and -, starting with a \
             letter or digit"
        ),
        fix: String::new(),
    })
}

/// `Swarmr` in the cluster spec: settings for which Docker's API has no field. An update that omits
/// this key keeps the existing settings, because Docker's clients are unaware of it.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterExtension {
    /// The managers' TLS listener for remote clients. Disabled by default.
    #[serde(rename = "RemoteAPI", skip_serializing_if = "Option::is_none")]
    pub remote_api: Option<RemoteApi>,
    /// Host paths that operators may mount. Only these exact paths are allowed, because a subpath
    /// could be a symlink to anywhere.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub operator_mounts: Vec<String>,
    /// Addresses to which operators may send container logs. Each must equal the value of the log
    /// driver's address option, such as `tcp://logs.example.com:514`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub operator_log_destinations: Vec<String>,
    /// Chooses managers automatically. By default, users choose them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autopilot: Option<Autopilot>,
    /// Keeps the cluster at its format level after all managers have been upgraded, so that they
    /// can still be downgraded.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub hold_level: bool,
    /// Prevents tasks on overlay networks from connecting to the addresses of their own node.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub deny_task_host_access: bool,
    /// How long the daemon of a running host may be unreachable before its node is declared down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub daemon_timeout: Option<crate::Nanos>,
    /// How long nodes keep the data of a deleted volume. 0 deletes it immediately.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_retention: Option<crate::Nanos>,
    /// Backs up the cluster's state, and every bound volume that has no backup setting of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupPolicy>,
    /// How nodes serve HTTP routes, and where their certificates come from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routing: Option<Routing>,
    /// The managers' TLS listener for Kubernetes clients. Disabled by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes_api: Option<KubernetesApi>,
    /// The readiness endpoint and the floating IP addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entry_point: Option<EntryPoint>,
    /// Fields that are unknown to this version. They are rejected in requests but preserved in
    /// stored specs, because a newer manager may have written them.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RemoteApi {
    /// The TCP port.
    pub port: u16,
    /// Additional DNS names or IP addresses by which clients reach the managers, for example the
    /// public address of a NAT gateway.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub names: Vec<String>,
}

impl RemoteApi {
    /// The port that Docker's clients use by default.
    pub const USUAL_PORT: u16 = 2376;
}

impl ClusterExtension {
    /// Returns all validation errors.
    pub fn problems(&self) -> Vec<Problem> {
        let problem = |field: String, got: String, allowed: &str| Problem {
            field,
            got,
            allowed: allowed.to_owned(),
            fix: String::new(),
        };
        let mut found = Vec::new();
        for name in self.other.keys() {
            let allowed = "expected RemoteAPI, OperatorMounts, OperatorLogDestinations, Autopilot, HoldLevel, DenyTaskHostAccess, DaemonTimeout, VolumeRetention, Backup, Routing, KubernetesApi or EntryPoint";
            found.push(problem("Swarmr".to_owned(), format!("{name:?}"), allowed));
        }
        for (name, duration) in [
            ("DaemonTimeout", self.daemon_timeout),
            ("VolumeRetention", self.volume_retention),
        ] {
            if let Some(duration) = duration.filter(|it| it.0 < 0) {
                let field = format!("Swarmr.{name}");
                found.push(problem(field, duration.to_string(), "expected 0 or more"));
            }
        }
        if let Some(Err(error)) = self.backup.as_ref().map(BackupPolicy::validate) {
            found.push(error.into_problem("Swarmr.Backup"));
        }
        let remote = self
            .remote_api
            .iter()
            .map(|it| ("RemoteAPI", it.port, &it.names));
        let kubernetes = self
            .kubernetes_api
            .iter()
            .map(|it| ("KubernetesApi", it.port, &it.names));
        for (api, port, names) in remote.chain(kubernetes) {
            if port == 0 {
                let field = format!("Swarmr.{api}.Port");
                found.push(problem(field, "0".to_owned(), "expected 1 to 65535"));
            }
            for (index, name) in names.iter().enumerate().filter(|(_, name)| !is_host(name)) {
                let field = format!("Swarmr.{api}.Names[{index}]");
                let allowed = "expected an IP address or a DNS name, without a port";
                found.push(problem(field, format!("{name:?}"), allowed));
            }
        }
        let mounts = self.operator_mounts.iter().enumerate();
        for (index, path) in mounts.filter(|(_, path)| !is_plain_path(path)) {
            let field = format!("Swarmr.OperatorMounts[{index}]");
            let allowed =
                "expected an absolute directory path without . or .. components or a trailing /";
            found.push(problem(field, format!("{path:?}"), allowed));
        }
        let destinations = self.operator_log_destinations.iter().enumerate();
        for (index, address) in destinations.filter(|(_, it)| !is_log_destination(it)) {
            let field = format!("Swarmr.OperatorLogDestinations[{index}]");
            let allowed =
                "expected [SCHEME://]HOST[:PORT] or unix://PATH, as in the log driver's option";
            found.push(problem(field, format!("{address:?}"), allowed));
        }
        found.extend(self.autopilot.iter().flat_map(Autopilot::problems));
        found.extend(self.entry_point.iter().flat_map(|it| it.problems(self)));
        found.extend(self.ui_host_problem());
        let api_port = self.remote_api.as_ref().map(|api| api.port);
        found.extend(self.routing.iter().flat_map(|it| it.problems(api_port)));
        if let Some(api) = &self.kubernetes_api
            && (api_port == Some(api.port)
                || self
                    .routing
                    .as_ref()
                    .is_some_and(|it| it.problems(Some(api.port)).len() > it.problems(None).len()))
        {
            let field = "Swarmr.KubernetesApi.Port".to_owned();
            let allowed = "the remote API or the HTTP proxy already listens on this port";
            found.push(problem(field, api.port.to_string(), allowed));
        }
        found
    }

    fn ui_host_problem(&self) -> Option<Problem> {
        let host = self.routing.as_ref()?.ui_host.as_ref()?;
        let is_name = is_host(host) && host.parse::<IpAddr>().is_err();
        let (allowed, fix) = match &self.remote_api {
            _ if !is_name || *host != host.to_lowercase() => (
                "expected a DNS name in lower case, without a wildcard or port",
                "use a name such as admin.example.com",
            ),
            None => (
                "the web UI is served on the port of the remote API, which is disabled",
                "set --api-port 2376, or remove the name with --ui-host \"\"",
            ),
            Some(api) if api.names.iter().any(|name| name.eq_ignore_ascii_case(host)) => (
                "it is also an --api-name, whose clients trust only the cluster's CA",
                "give the web UI a name of its own",
            ),
            Some(_) => return None,
        };
        Some(Problem {
            field: "Swarmr.Routing.UiHost".to_owned(),
            got: format!("{host:?}"),
            allowed: allowed.to_owned(),
            fix: fix.to_owned(),
        })
    }
}

/// Returns whether `text` is an IP address or a DNS name.
pub fn is_host(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let is_name = text.len() <= MAX_HOST_LENGTH && text.split('.').all(is_label);
    // If the last label is numeric, the text is an IP address or a mistyped one.
    let ends_with_number = text
        .rsplit('.')
        .next()
        .is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    text.parse::<IpAddr>().is_ok() || (is_name && !ends_with_number)
}

fn is_log_destination(text: &str) -> bool {
    let address = match text.split_once("://") {
        Some(("unix" | "unixgram", path)) => return is_plain_path(path),
        Some(("tcp" | "tcp+tls" | "tls" | "udp", address)) => address,
        Some(_) => return false,
        None => text,
    };
    let host = match address.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => address,
    };
    is_host(host.trim_start_matches('[').trim_end_matches(']'))
}

pub(crate) fn is_plain_path(path: &str) -> bool {
    path.strip_prefix('/').is_some_and(|rest| {
        let mut parts = rest.split('/');
        parts.all(|part| !matches!(part, "" | "." | ".."))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_clients_can_be_names_of_contexts() {
        for good in ["alice", "ci-2", "A.b_c", "42"] {
            assert_eq!(validate_client_name(good), None, "{good}");
        }
        let long = "a".repeat(64);
        for bad in ["", "a", "-ab", "a b", "a/b", "ä1", "a\n", &long] {
            assert!(validate_client_name(bad).is_some(), "{bad:?}");
        }
    }

    #[test]
    fn each_invalid_setting_is_reported() {
        let sent = serde_json::json!({
            "RemoteAPI": {"Port": 0, "Names": ["10.0.0.1", "::1", "a.example", "a:1", "", "10.0.0.256"]},
            "OperatorMounts": ["/mnt/a", "/", "mnt", "/a/../b", "/a/"],
            "Autopilot": {"Managers": 4, "ReplaceAfter": 999_999_999},
            "Other": 1
        });
        let extension: ClusterExtension = serde_json::from_value(sent).unwrap();
        let fields: Vec<String> = extension
            .problems()
            .into_iter()
            .map(|problem| problem.field)
            .collect();
        assert_eq!(
            fields,
            [
                "Swarmr",
                "Swarmr.RemoteAPI.Port",
                "Swarmr.RemoteAPI.Names[3]",
                "Swarmr.RemoteAPI.Names[4]",
                "Swarmr.RemoteAPI.Names[5]",
                "Swarmr.OperatorMounts[1]",
                "Swarmr.OperatorMounts[2]",
                "Swarmr.OperatorMounts[3]",
                "Swarmr.OperatorMounts[4]",
                "Swarmr.Autopilot.Managers",
                "Swarmr.Autopilot.ReplaceAfter",
            ]
        );
    }

    #[test]
    fn each_role_includes_the_lower_roles() {
        assert!(
            ClientRole::Viewer < ClientRole::Operator && ClientRole::Operator < ClientRole::Admin
        );
    }

    #[test]
    fn log_destinations_are_single_addresses() {
        for valid in [
            "tcp://logs.example.com:514",
            "udp://[fd00::1]:12201",
            "tcp+tls://logs",
            "localhost:24224",
            "unix:///dev/log",
        ] {
            assert!(is_log_destination(valid), "{valid}");
        }
        for invalid in [
            "",
            "*",
            "tcp://",
            "tcp://*.a:1",
            "http://a",
            "a:99999",
            "unix://log",
        ] {
            assert!(!is_log_destination(invalid), "{invalid}");
        }
    }
}
