//! Translation of security contexts. A container's settings override its pod's.

use swarmr_kube_model::k8s;
use swarmr_spec::extension::TaskContainer;
use swarmr_spec::privileges::{Privileges, SeLinuxContext, SecurityProfile};
use swarmr_spec::service::Labels;

use super::Pod;

/// The start of the annotations that choose a container's AppArmor profile. Its name follows.
pub(crate) const APP_ARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

pub(super) fn apply(pod: &Pod<'_>, container: k8s::Container<'_>, lowered: &mut TaskContainer) {
    let own = container.security_context();
    let shared = pod.spec.security_context();
    let spec = &mut lowered.container_spec;
    let user = own.run_as_user().or(shared.run_as_user());
    spec.user = user.map(|it| it.to_string()).unwrap_or_default();
    if let Some(group) = own.run_as_group().or(shared.run_as_group()) {
        spec.user = format!("{}:{group}", spec.user);
    }
    let groups = shared.supplemental_groups().flatten();
    spec.groups = groups.map(|it| it.to_string()).collect();
    spec.read_only = own.read_only_root_filesystem() == Some(true);
    spec.capability_drop = capabilities(own.capabilities().drop());
    spec.capability_add = capabilities(own.capabilities().add());
    // In Kubernetes, dropping a capability wins over adding it. In Docker, adding wins.
    spec.capability_add
        .retain(|it| !spec.capability_drop.contains(it));
    spec.set_privileges(&privileges(pod, container));
    lowered.options.run_as_non_root =
        own.run_as_non_root().or(shared.run_as_non_root()) == Some(true);
    if own.privileged() == Some(true) {
        lowered.host_config.get_or_insert_default().privileged = true;
    }
    if pod.spec.host_pid() {
        lowered.host_config.get_or_insert_default().pid_mode = "host".to_owned();
    }
}

fn capabilities(names: k8s::List<'_, &str>) -> Vec<String> {
    let canonical = |name: &str| match name.to_ascii_uppercase() {
        name if name == "ALL" || name.starts_with("CAP_") => name,
        name => format!("CAP_{name}"),
    };
    names.map(canonical).collect()
}

/// Returns `Privileges` of Docker's service API.
fn privileges(pod: &Pod<'_>, container: k8s::Container<'_>) -> Privileges {
    let own = container.security_context();
    let shared = pod.spec.security_context();
    let seccomp = own.seccomp_profile().or(shared.seccomp_profile()).if_set();
    let annotation = format!("{APP_ARMOR_ANNOTATION}{}", container.name());
    let profile_type =
        |profile: k8s::AppArmorProfile<'_>| profile.if_set().map(|it| it.type_().to_owned());
    let app_armor = profile_type(own.app_armor_profile())
        .or_else(|| {
            pod.metadata
                .annotations()
                .find(&annotation)
                .map(str::to_owned)
        })
        .or_else(|| profile_type(shared.app_armor_profile()));
    let options = own.se_linux_options().or(shared.se_linux_options());
    let selinux = SeLinuxContext {
        user: options.user().to_owned(),
        role: options.role().to_owned(),
        kind: options.type_().to_owned(),
        level: options.level().to_owned(),
        disable: false,
    };
    Privileges {
        no_new_privileges: own.allow_privilege_escalation() == Some(false),
        seccomp: seccomp.map(|it| match it.type_() {
            "Unconfined" => SecurityProfile::with_mode("unconfined"),
            _ => SecurityProfile::with_mode("default"),
        }),
        app_armor: app_armor.map(|it| match it.as_str() {
            "Unconfined" | "unconfined" => SecurityProfile::with_mode("disabled"),
            _ => SecurityProfile::with_mode("default"),
        }),
        selinux: Some(selinux).filter(|it| *it != SeLinuxContext::default()),
        credential_spec: None,
    }
}

pub(super) fn sysctls(pod: k8s::PodSpec<'_>) -> Labels {
    let sysctls = pod.security_context().sysctls();
    sysctls
        .map(|it| (dotted(it.name()), it.value().to_owned()))
        .collect()
}

/// If a sysctl's first separator is a slash, the two kinds of separator have swapped their roles.
fn dotted(name: &str) -> String {
    if name.chars().find(|it| matches!(it, '.' | '/')) != Some('/') {
        return name.to_owned();
    }
    let swap = |it| match it {
        '/' => '.',
        '.' => '/',
        other => other,
    };
    name.chars().map(swap).collect()
}
