//! The task sections of `service inspect --pretty`: placement, container, resources and health
//! check.

use swarmr_api_types::Service;
use swarmr_api_types::format::age;
use swarmr_spec::container::{ContainerSpec, Healthcheck};
use swarmr_spec::service::{Placement, ResourceRequirements, Resources};

use crate::commands::service::references::{mount_target, name_of};
use crate::output::{SafeText, safe_writeln, size};

pub(super) fn write_placement(text: &mut SafeText, placement: &Placement) {
    safe_writeln!(text, "Placement:");
    if !placement.constraints.is_empty() {
        safe_writeln!(text, " Constraints:\t[{}]", placement.constraints.join(" "));
    }
    let preferences: Vec<String> = placement
        .preferences
        .iter()
        .filter_map(|preference| preference.spread.as_ref())
        .map(|spread| format!("spread={}", spread.spread_descriptor))
        .collect();
    if !preferences.is_empty() {
        safe_writeln!(text, " Preferences:\t[{}]", preferences.join(" "));
    }
    if placement.max_replicas > 0 {
        safe_writeln!(text, " Max Replicas Per Node:\t{}", placement.max_replicas);
    }
}

pub(super) fn write_container(text: &mut SafeText, container: &ContainerSpec) {
    safe_writeln!(text, "ContainerSpec:");
    safe_writeln!(text, " Image:\t\t{}", container.image);
    // Docker prints a space after every word of a list.
    let words =
        |words: &[String]| -> String { words.iter().map(|word| format!("{word} ")).collect() };
    let values = [
        (" Command:\t", words(&container.command)),
        (" Args:\t\t", words(&container.args)),
        (" Env:\t\t", words(&container.env)),
        (" Dir:\t\t", container.dir.clone()),
        (" User:\t\t", container.user.clone()),
        (" Hostname:\t", container.hostname.clone()),
    ];
    for (heading, value) in values {
        if !value.is_empty() {
            text.push_line(&SafeText::exact(heading).then(&value));
        }
    }
    if let Some(init) = container.init {
        safe_writeln!(text, " Init:\t\t{}", init);
    }
    if !container.capability_add.is_empty() || !container.capability_drop.is_empty() {
        safe_writeln!(text, " Capabilities:");
    }
    for (heading, names) in [
        ("  Add: ", &container.capability_add),
        ("  Drop: ", &container.capability_drop),
    ] {
        if !names.is_empty() {
            safe_writeln!(text, "{}{}", heading, names.join(", "));
        }
    }
    if !container.mounts.is_empty() {
        safe_writeln!(text, "Mounts:");
        for mount in &container.mounts {
            safe_writeln!(text, " Target:\t{}", mount.target);
            safe_writeln!(text, "  Source:\t{}", mount.source);
            if let Some(path) = mount.sub_path() {
                safe_writeln!(text, "  Subpath:\t{}", path);
            }
            safe_writeln!(text, "  ReadOnly:\t{}", mount.read_only);
            safe_writeln!(
                text,
                "  Type:\t\t{}",
                mount.kind.as_deref().unwrap_or("volume")
            );
            let protection = mount.protection();
            if let Some(setting) = protection.replicate {
                safe_writeln!(text, "  Replicate:\t{}", setting);
            }
            if let Some(setting) = protection.backup {
                safe_writeln!(text, "  Backup:\t{}", setting);
            }
        }
    }
    for (heading, references) in [
        ("Configs:", &container.configs),
        ("Secrets:", &container.secrets),
    ] {
        if !references.is_empty() {
            safe_writeln!(text, "{}", heading);
            for reference in references {
                safe_writeln!(text, " Target:\t{}", mount_target(reference));
                safe_writeln!(text, "  Source:\t{}", name_of(reference));
            }
        }
    }
}

pub(super) fn write_resources(text: &mut SafeText, service: &Service) {
    let template = &service.spec.task_template;
    if let Some(driver) = &template.log_driver {
        safe_writeln!(text, "Log Driver:");
        safe_writeln!(text, " Name:\t\t{}", driver.name);
        if !driver.options.is_empty() {
            safe_writeln!(text, " LogOpts:");
            for (key, value) in &driver.options {
                safe_writeln!(text, "  {}:\t\t{}", key, value);
            }
        }
    }
    write_requirements(text, template.resources.as_ref());
}

pub(super) fn write_requirements(text: &mut SafeText, resources: Option<&ResourceRequirements>) {
    let Some(resources) = resources else {
        return;
    };
    safe_writeln!(text, "Resources:");
    write_amounts(text, "Reservations", resources.reservations.as_ref());
    write_amounts(text, "Limits", resources.limits.as_ref());
}

pub(crate) fn write_amounts(text: &mut SafeText, name: &str, amounts: Option<&Resources>) {
    let Some(amounts) = amounts.filter(|amounts| **amounts != Resources::default()) else {
        return;
    };
    safe_writeln!(text, " {}:", name);
    if amounts.nano_cpus != 0 {
        safe_writeln!(text, "  CPU:\t\t{}", amounts.nano_cpus as f64 / 1e9);
    }
    if amounts.memory_bytes != 0 {
        safe_writeln!(text, "  Memory:\t{}", size(amounts.memory_bytes));
    }
    if amounts.pids != 0 {
        safe_writeln!(text, "  PIDs:\t\t{}", amounts.pids);
    }
}

pub(super) fn write_healthcheck(text: &mut SafeText, healthcheck: &Healthcheck) {
    safe_writeln!(text, "Healthcheck:");
    let times = [
        ("Interval", healthcheck.interval),
        ("StartPeriod", healthcheck.start_period),
        ("StartInterval", healthcheck.start_interval),
        ("Timeout", healthcheck.timeout),
    ];
    if healthcheck.retries != 0 {
        safe_writeln!(text, " Retries = {}", healthcheck.retries);
    }
    for (name, length) in times {
        if length.0 != 0 {
            safe_writeln!(text, " {} = {}", name, age::go_duration(length));
        }
    }
    if !healthcheck.test.is_empty() {
        safe_writeln!(text, " Tests:");
        for word in &healthcheck.test {
            safe_writeln!(text, "\t Test = {}", word);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_and_dropped_capabilities_share_one_heading() {
        let container = ContainerSpec {
            image: "web:1".to_owned(),
            capability_add: vec!["CAP_NET_ADMIN".to_owned()],
            capability_drop: vec!["CAP_CHOWN".to_owned()],
            ..ContainerSpec::default()
        };
        assert_eq!(
            SafeText::build(|text| write_container(text, &container)),
            "ContainerSpec:\n Image:\t\tweb:1\n Capabilities:\n  Add: CAP_NET_ADMIN\n  Drop: CAP_CHOWN\n"
        );
    }
}
