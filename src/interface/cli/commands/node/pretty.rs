//! `swarmr node inspect --pretty`.

use std::collections::BTreeMap;

use swarmr_api_types::Node;
use swarmr_api_types::format::age;
use swarmr_api_types::node::Drain;

use crate::output::{Printable as _, SafeText, capitalised, safe_writeln, size, word};

pub(super) fn node(node: &Node) -> SafeText {
    SafeText::build(|text| write_node(text, node))
}

fn write_node(text: &mut SafeText, node: &Node) {
    let description = &node.description;
    safe_writeln!(text, "ID:\t\t\t{}", node.id);
    if !node.spec.name.is_empty() {
        safe_writeln!(text, "Name:\t\t\t{}", node.spec.name);
    }
    if !node.spec.labels.is_empty() {
        safe_writeln!(text, "Labels:");
        for (key, value) in &node.spec.labels {
            safe_writeln!(text, " - {}={}", key, value);
        }
    }
    if node.spec.taints().next().is_some() {
        safe_writeln!(text, "Taints:");
        for taint in node.spec.taints() {
            safe_writeln!(text, " - {}", taint);
        }
    }
    safe_writeln!(text, "Hostname:              \t{}", description.hostname);
    safe_writeln!(
        text,
        "Joined at:             \t{}",
        age::go_instant(node.meta.created_at)
    );
    safe_writeln!(text, "Status:");
    safe_writeln!(
        text,
        " State:\t\t\t{}",
        capitalised(&word(&node.status.state))
    );
    if !node.status.message.is_empty() {
        safe_writeln!(text, " Message:\t\t{}", capitalised(&node.status.message));
    }
    safe_writeln!(
        text,
        " Availability:         \t{}",
        capitalised(&word(&node.spec.availability))
    );
    if let Some(drain) = node.swarmr.as_ref().and_then(|it| it.drain.as_ref()) {
        write_drain(text, drain);
    }
    let certificate = node.swarmr.as_ref().and_then(|it| it.certificate.as_ref());
    if let Some(certificate) = certificate.filter(|it| !it.trouble.is_empty()) {
        safe_writeln!(
            text,
            " Certificate:\t\tnot renewed, expires {}: {}",
            age::go_instant(certificate.expires_at),
            certificate.trouble
        );
    }
    if !node.status.addr.is_empty() {
        safe_writeln!(text, " Address:\t\t{}", node.status.addr);
    }
    if let Some(manager) = &node.manager_status {
        safe_writeln!(text, "Manager Status:");
        safe_writeln!(text, " Address:\t\t{}", manager.addr);
        safe_writeln!(
            text,
            " Raft Status:\t\t{}",
            capitalised(&word(&manager.reachability))
        );
        let is_leader = if manager.leader { "Yes" } else { "No" };
        safe_writeln!(text, " Leader:\t\t{}", is_leader);
    }
    write_description(text, node);
}

/// Keeps the line breaks of PEM text. Each node reports its own, so it may be anything else.
fn certificates(pem: &str) -> SafeText {
    let is_pem = |line: &str| {
        matches!(
            line,
            "-----BEGIN CERTIFICATE-----" | "-----END CERTIFICATE-----"
        ) || line
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "+/=".contains(it))
    };
    if pem.lines().all(is_pem) {
        SafeText::join(pem.split('\n'), "\n")
    } else {
        pem.to_safe_text()
    }
}

fn write_drain(text: &mut SafeText, drain: &Drain) {
    if drain.tasks.is_empty() {
        safe_writeln!(text, " Drain:\t\t\tdone");
        return;
    }
    safe_writeln!(text, " Drain:\t\t\t{} tasks left", drain.tasks.len());
    if let Some(deadline) = drain.deadline {
        safe_writeln!(text, " Drain deadline:\t{}", age::go_instant(deadline));
    }
    for task in &drain.tasks {
        safe_writeln!(text, "  {}: {}", task.name, task.reason);
    }
}

fn write_description(text: &mut SafeText, node: &Node) {
    let description = &node.description;
    safe_writeln!(text, "Platform:");
    safe_writeln!(text, " Operating System:\t{}", description.platform.os);
    safe_writeln!(
        text,
        " Architecture:\t\t{}",
        description.platform.architecture
    );
    safe_writeln!(text, "Resources:");
    safe_writeln!(
        text,
        " CPUs:\t\t\t{}",
        description.resources.nano_cpus / 1_000_000_000
    );
    safe_writeln!(
        text,
        " Memory:\t\t{}",
        size(description.resources.memory_bytes)
    );
    if !description.resources.generic_resources.is_empty() {
        let texts = description.resources.generic_resources.iter();
        let texts: Vec<String> = texts.map(ToString::to_string).collect();
        safe_writeln!(text, " Generic:\t\t{}", texts.join(", "));
    }
    if !description.resources.devices.is_empty() {
        safe_writeln!(text, "Devices:");
        for device in &description.resources.devices {
            let shared = if device.shared { ", shared" } else { "" };
            safe_writeln!(
                text,
                " {}={}:\t\t{}{}",
                device.kind,
                device.id,
                device.path,
                shared
            );
        }
    }
    let mut plugins: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for plugin in &description.engine.plugins {
        plugins.entry(&plugin.kind).or_default().push(&plugin.name);
    }
    if !plugins.is_empty() {
        safe_writeln!(text, "Plugins:");
        for (kind, names) in plugins {
            safe_writeln!(text, " {}:\t\t{}", kind, names.join(", "));
        }
    }
    safe_writeln!(
        text,
        "Engine Version:\t\t{}",
        description.engine.engine_version
    );
    if let Some(release) = node.swarmr.as_ref().and_then(|it| it.release.as_ref()) {
        safe_writeln!(text, "Swarmr Version:\t\t{}", release.version);
    }
    if !description.engine.labels.is_empty() {
        safe_writeln!(text, "Engine Labels:");
        for (key, value) in &description.engine.labels {
            safe_writeln!(text, " - {}={}", key, value);
        }
    }
    let tls = &description.tls_info;
    if !tls.trust_root.is_empty() {
        safe_writeln!(text, "TLS Info:");
        text.push_line(" TrustRoot:");
        text.push_line(&certificates(&tls.trust_root));
        safe_writeln!(text, " Issuer Subject:\t{}", tls.cert_issuer_subject);
        safe_writeln!(text, " Issuer Public Key:\t{}", tls.cert_issuer_public_key);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn node_is_pretty_printed() {
        let text = node(
            &serde_json::from_value(json!({
                "ID": "d84zq49y3q1bkq6fne00uydd8",
                "Version": {"Index": 37},
                "CreatedAt": "2026-11-23T02:29:23.103920027Z",
                "UpdatedAt": "2026-11-23T02:29:50.338570951Z",
                "Spec": {"Labels": {"zone": "a"}, "Role": "manager", "Availability": "active"},
                "Description": {
                    "Hostname": "h1",
                    "Platform": {"Architecture": "x86_64", "OS": "linux"},
                    "Resources": {"NanoCPUs": 2_000_000_000_i64, "MemoryBytes": 25_276_510_208_i64,
                        "GenericResources": [{"DiscreteResourceSpec": {"Kind": "ssd", "Value": 3}}],
                        "Devices": [
                            {"Kind": "gpu", "ID": "0", "Path": "/dev/fake0"},
                            {"Kind": "dri", "ID": "card0", "Path": "/dev/dri/card0", "Shared": true}
                        ]},
                    "Engine": {"EngineVersion": "20.10.24", "Plugins": [
                        {"Type": "Log", "Name": "json-file"},
                        {"Type": "Log", "Name": "local"},
                        {"Type": "Network", "Name": "bridge"}
                    ]}
                },
                "Status": {"State": "ready", "Addr": "10.0.0.1"},
                "ManagerStatus":
                    {"Leader": true, "Reachability": "reachable", "Addr": "10.0.0.1:2377"}
            }))
            .unwrap(),
        );
        let expected = "ID:\t\t\td84zq49y3q1bkq6fne00uydd8\n\
            Labels:\n - zone=a\n\
            Hostname:              \th1\n\
            Joined at:             \t2026-11-23 02:29:23.103920027 +0000 utc\n\
            Status:\n State:\t\t\tReady\n Availability:         \tActive\n Address:\t\t10.0.0.1\n\
            Manager Status:\n Address:\t\t10.0.0.1:2377\n Raft Status:\t\tReachable\n Leader:\t\tYes\n\
            Platform:\n Operating System:\tlinux\n Architecture:\t\tx86_64\n\
            Resources:\n CPUs:\t\t\t2\n Memory:\t\t23.54GiB\n Generic:\t\tssd=3\n\
            Devices:\n gpu=0:\t\t/dev/fake0\n dri=card0:\t\t/dev/dri/card0, shared\n\
            Plugins:\n Log:\t\tjson-file, local\n Network:\t\tbridge\n\
            Engine Version:\t\t20.10.24\n";
        assert_eq!(text, expected);
    }
}
