//! Converts `x-swarmr.readiness` and `expose`, and notes whether the file sets the pace of updates.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use swarmr_spec::extension::Readiness;

use crate::fields::Fields;
use crate::node::Value;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rules {
    Auto,
    IgnorePorts,
    IgnoreErrors,
    Swarm,
}

/// Consumes the keys, and returns the settings by the names of the services in the file. A service that
/// follows Swarm's rules has no entry, and keeps its `expose`.
pub(super) fn of_services(
    top: &mut Fields<'_>,
    services: &mut [(String, Fields<'_>)],
) -> BTreeMap<String, Readiness> {
    let default = rules(top).unwrap_or(Rules::Swarm);
    let mut settings = BTreeMap::new();
    for (name, service) in services {
        let chosen = rules(service).unwrap_or(default);
        if chosen != Rules::Swarm {
            let readiness = Readiness {
                waits_for_port: chosen != Rules::IgnorePorts,
                checks_responses: chosen != Rules::IgnoreErrors,
                updates_in_batches: !sets_pace(service),
                expose: exposed_ports(service),
                ..Readiness::default()
            };
            settings.insert(name.clone(), readiness);
        }
    }
    settings
}

fn rules(fields: &mut Fields<'_>) -> Option<Rules> {
    let words = [
        ("auto", Rules::Auto),
        ("ignore-ports", Rules::IgnorePorts),
        ("ignore-errors", Rules::IgnoreErrors),
        ("swarm", Rules::Swarm),
    ];
    let mut own = fields.split_off("x-swarmr", &["readiness"]);
    own.word("readiness", &words)
}

/// A spec cannot show this, because it has a parallelism of 1 also by default.
fn sets_pace(service: &Fields<'_>) -> bool {
    let setting = |section: &str, config: &str, key: &str| {
        let value = service.peek(section)?.get(config)?.get(key)?;
        (value.value != Value::Null).then_some(())
    };
    let has_any = |section: &str, configs: [&str; 2], keys: &[&str]| {
        let mut pairs = configs
            .iter()
            .flat_map(|config| keys.iter().map(move |key| (config, key)));
        pairs.any(|(config, key)| setting(section, config, key).is_some())
    };
    let own = ["max_surge", "max_unavailable", "recreate", "steps"];
    has_any(
        "deploy",
        ["update_config", "rollback_config"],
        &["parallelism", "delay"],
    ) || has_any("x-swarmr", ["update", "rollback"], &own)
}

/// Returns the lowest TCP ports of `expose`.
fn exposed_ports(service: &mut Fields<'_>) -> Vec<u16> {
    let mut ports = BTreeSet::new();
    for entry in service.strings("expose") {
        let (numbers, protocol) = entry.split_once('/').unwrap_or((entry.as_str(), "tcp"));
        // An unset variable expands to an empty entry.
        if numbers.is_empty() || !protocol.eq_ignore_ascii_case("tcp") {
            continue;
        }
        match port_range(numbers) {
            Some(range) => ports.extend(range.take(Readiness::EXPOSE_MAX)),
            // Compose loads such a file.
            None => service.warn(format!(
                "expose: {entry:?} is ignored: expected a port or a range, such as 8000-8010"
            )),
        }
    }
    ports.into_iter().take(Readiness::EXPOSE_MAX).collect()
}

/// Some files write an entry as in `ports`, with the container's port last.
fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let own = text.rsplit(':').next()?;
    let (first, last) = own.split_once('-').unwrap_or((own, own));
    let first: u16 = first.parse().ok()?;
    let last: u16 = last.parse().ok()?;
    (1..=last).contains(&first).then_some(first..=last)
}
