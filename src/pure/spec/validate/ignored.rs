//! Warnings for container settings that Docker accepts but that do not work as written.

use std::net::IpAddr;

use super::{Findings, quoted};
use crate::ContainerSpec;

pub(super) fn check_ignored(at: &str, container: &ContainerSpec, findings: &mut Findings) {
    let isolation = container.isolation.as_deref().unwrap_or_default();
    if !matches!(isolation, "" | "default") {
        findings.warn(
            format!("{at}.Isolation"),
            quoted(isolation),
            "it has no effect, because Linux has only the default isolation",
            "remove it",
        );
    }
    let test = container
        .healthcheck
        .as_ref()
        .and_then(|it| it.test.first());
    if let Some(kind) = test.filter(|it| !matches!(it.as_str(), "NONE" | "CMD" | "CMD-SHELL")) {
        findings.warn(
            format!("{at}.Healthcheck.Test"),
            quoted(kind),
            "the engine ignores health checks of this type",
            "start the list with CMD or CMD-SHELL",
        );
    }
    for (index, line) in container.hosts.iter().enumerate() {
        let mut words = line.split_whitespace();
        let is_address = |word: &str| word == "host-gateway" || word.parse::<IpAddr>().is_ok();
        if !(words.next().is_some_and(is_address) && words.next().is_some()) {
            findings.warn(
                format!("{at}.Hosts[{index}]"),
                quoted(line),
                "expected an IP address, a space and a host name",
                "use the format of /etc/hosts",
            );
        }
    }
    if !(-1000..=1000).contains(&container.oom_score_adj) {
        findings.warn(
            format!("{at}.OomScoreAdj"),
            container.oom_score_adj.to_string(),
            "the engine accepts -1000 to 1000",
            "",
        );
    }
    let privileges = container.privileges();
    for (profile, settings, modes) in [
        (
            "Seccomp",
            privileges.seccomp,
            ["default", "unconfined", "custom"].as_slice(),
        ),
        (
            "AppArmor",
            privileges.app_armor,
            ["default", "disabled"].as_slice(),
        ),
    ] {
        let mode = settings.as_ref().map(|it| it.mode.as_str());
        if let Some(mode) = mode.filter(|mode| !mode.is_empty() && !modes.contains(mode)) {
            findings.warn(
                format!("{at}.Privileges.{profile}.Mode"),
                quoted(mode),
                "the mode is unknown, so the default profile is used",
                &format!("use one of {}", modes.join(", ")),
            );
        }
    }
}
