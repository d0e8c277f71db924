//! Merges the services that share a network namespace into one service of several containers.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::extension::{
    ConfigDirectory, ContainerOptions, ContainerRole, Extension, ScratchMount, TaskContainer,
    TaskVolume,
};
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Placement;
use swarmr_spec::{RestartPolicy, ServiceSpec};

use super::service::ConvertedService;
use super::{IMAGE, Scope, networks};

/// Returns the specs of the stack's services, in which the members of each task are merged into its
/// owner, and validates them.
pub(super) fn merge<'a>(
    scope: &Scope<'_>,
    services: Vec<ConvertedService<'a>>,
) -> Vec<ServiceSpec> {
    let mut groups: BTreeMap<&str, Vec<ConvertedService<'a>>> = BTreeMap::new();
    let mut owners = Vec::new();
    for service in services {
        match scope.owners.get(&service.name) {
            Some(owner) => groups.entry(owner).or_default().push(service),
            None => owners.push(service),
        }
    }
    // By a member's full name, that of its owner and its role.
    let mut moved = BTreeMap::new();
    let mut tasks = Vec::new();
    for mut owner in owners {
        if owner.role.is_some() {
            owner
                .fields
                .error("x-swarmr.role applies only to a service with network_mode: service:NAME");
        }
        let group = groups.remove(owner.name.as_str()).unwrap_or_default();
        let mut members = in_start_order(scope, &owner, group);
        for (member, role) in &members {
            moved.insert(member.spec.name.clone(), (owner.spec.name.clone(), *role));
            check_task_settings(&owner, member, *role);
            add_task_settings(&mut owner, member);
            add_container(&mut owner.spec, member, *role);
        }
        networks::add_container_name(scope, &mut owner.spec, &mut owner.fields);
        for (member, _) in &mut members {
            networks::add_container_name(scope, &mut owner.spec, &mut member.fields);
        }
        add_waits(&mut owner.spec, &members);
        tasks.push((owner, members));
    }
    let finished = tasks.into_iter().map(|(mut owner, members)| {
        if !moved.is_empty() {
            redirect_dependencies(&mut owner, &moved);
        }
        owner.finish(members.into_iter().map(|(member, _)| member).collect())
    });
    finished.collect()
}

fn dependencies<'a>(service: &'a ConvertedService<'_>) -> &'a [Dependency] {
    service
        .spec
        .swarmr
        .as_ref()
        .map_or(&[], |it| &it.depends_on)
}

/// Gives each member its role, and sorts the members so that each follows those that it depends on. A
/// member starts before the main container if that depends on it, directly or through other members.
fn in_start_order<'a>(
    scope: &Scope<'_>,
    owner: &ConvertedService<'_>,
    members: Vec<ConvertedService<'a>>,
) -> Vec<(ConvertedService<'a>, ContainerRole)> {
    let names = members.iter().map(|it| it.spec.name.as_str());
    let indexes: BTreeMap<&str, usize> = names.zip(0..).collect();
    let needs = |service: &ConvertedService<'_>| {
        let awaited = dependencies(service).iter();
        Vec::from_iter(awaited.filter_map(|it| indexes.get(it.service.as_str()).copied()))
    };
    // A depth-first search without recursion, which numbers a member after its dependencies.
    let mut ranks = BTreeMap::new();
    let mut seen = BTreeSet::new();
    let mut visit = |starts: Vec<usize>| {
        let mut stack = Vec::from_iter(starts.into_iter().rev().map(|index| (index, false)));
        while let Some((index, is_expanded)) = stack.pop() {
            if is_expanded {
                ranks.insert(index, ranks.len());
            } else if seen.insert(index) {
                stack.push((index, true));
                stack.extend(
                    needs(&members[index])
                        .into_iter()
                        .rev()
                        .map(|it| (it, false)),
                );
            }
        }
        ranks.len()
    };
    let is_early = |index: &usize| {
        matches!(
            members[*index].role,
            Some(ContainerRole::Init | ContainerRole::Sidecar)
        )
    };
    let early = visit(
        (0..members.len())
            .filter(is_early)
            .chain(needs(owner))
            .collect(),
    );
    visit((0..members.len()).collect());

    let late = indexes.iter().filter(|(_, index)| ranks[*index] >= early);
    let late: BTreeSet<String> = late
        .map(|(name, _)| (*name).to_owned())
        .chain([owner.spec.name.clone()])
        .collect();
    let mut ranked = BTreeMap::new();
    for (index, member) in members.into_iter().enumerate() {
        let role = match member.role {
            Some(role) => role,
            None if late.contains(&member.spec.name) => ContainerRole::Peer,
            None if scope.run_once.contains(&member.name) => ContainerRole::Init,
            None => ContainerRole::Sidecar,
        };
        check_order(owner, &member, role, &late);
        ranked.insert(ranks[&index], (member, role));
    }
    ranked.into_values().collect()
}

/// Reports dependencies within a task that its start order cannot follow. `late` holds the full names of
/// the main container and its peers.
fn check_order(
    owner: &ConvertedService<'_>,
    member: &ConvertedService<'_>,
    role: ContainerRole,
    late: &BTreeSet<String>,
) {
    let main = &owner.name;
    let is_peer = role == ContainerRole::Peer;
    if is_peer && !late.contains(&member.spec.name) {
        member.fields.error(format!(
            "x-swarmr.role: a peer starts together with {main}, but must start before it because of depends_on: remove one of them"
        ));
    }
    for dependency in dependencies(member)
        .iter()
        .filter(|it| late.contains(&it.service))
    {
        let Dependency {
            service, condition, ..
        } = dependency;
        if !is_peer {
            member.fields.error(format!("depends_on: as {role} container it starts before {service}, so it cannot wait for it"));
        } else if *condition == Condition::Completed {
            member.fields.warn(format!(
                "depends_on: it does not wait until {service} is {condition}, because both start together in the tasks of {main}"
            ));
        }
    }
}

/// Reports the settings of a member that apply to a whole service, unless its owner has the same.
fn check_task_settings(
    owner: &ConvertedService<'_>,
    member: &ConvertedService<'_>,
    role: ContainerRole,
) {
    fn conflicts<T: Default + PartialEq>(
        owner: &ServiceSpec,
        member: &ServiceSpec,
        get: impl Fn(&ServiceSpec) -> T,
    ) -> bool {
        !is_default(&get(member)) && get(member) != get(owner)
    }
    let main = &owner.name;
    let owner_spec = &owner.spec;
    let member_spec = &member.spec;
    let is_single = |spec: &ServiceSpec| spec.replicas() == Some(1);
    let placement = |spec: &ServiceSpec| Placement {
        constraints: Vec::new(),
        ..spec.task_template.placement()
    };
    let devices = |spec: &ServiceSpec| (spec.extension().devices, spec.extension().device_requests);
    let rest = |spec: &ServiceSpec| Extension {
        container: None,
        containers: Vec::new(),
        task_volumes: Vec::new(),
        host_config: None,
        depends_on: Vec::new(),
        routes: Vec::new(),
        ports: Vec::new(),
        devices: Vec::new(),
        device_requests: Vec::new(),
        ..spec.extension()
    };
    for (key, differs) in [
        (
            "deploy.mode and replicas",
            conflicts(owner_spec, member_spec, |it| it.mode.clone())
                && !(is_single(owner_spec) && is_single(member_spec)),
        ),
        (
            "deploy.placement and platform",
            conflicts(owner_spec, member_spec, placement),
        ),
        (
            "deploy.update_config",
            conflicts(owner_spec, member_spec, |it| it.update_config.clone()),
        ),
        (
            "deploy.rollback_config",
            conflicts(owner_spec, member_spec, |it| it.rollback_config.clone()),
        ),
        (
            "deploy.endpoint_mode",
            conflicts(owner_spec, member_spec, |it| {
                it.endpoint_spec.as_ref()?.mode
            }),
        ),
        ("devices and gpus", !is_default(&devices(member_spec))),
        (
            "the service-wide keys of x-swarmr",
            conflicts(owner_spec, member_spec, rest),
        ),
    ] {
        if differs {
            member.fields.error(format!(
                "{key}: it is a container in the tasks of {main}, so set this there"
            ));
        }
    }
    let restart = |policy: Option<&RestartPolicy>| {
        policy.map(|it| (it.condition(), it.delay(), it.max_attempts(), it.window()))
    };
    let always = RestartPolicy::default();
    let applied = match role {
        ContainerRole::Sidecar => &always,
        _ => owner_spec
            .task_template
            .restart_policy
            .as_ref()
            .unwrap_or(&always),
    };
    let written = restart(member_spec.task_template.restart_policy.as_ref());
    if role != ContainerRole::Init && written.is_some() && written != restart(Some(applied)) {
        member.fields.warn(format!(
            "the restart policy is ignored: sidecars always restart, and peers follow the policy of {main}"
        ));
    }
    if conflicts(owner_spec, member_spec, |it| {
        it.task_template.log_driver.clone()
    }) {
        member.fields.warn(format!(
            "logging: ignored, because that of {main} applies to the whole task"
        ));
    }
}

/// Adds the settings of a member that can be combined with its owner's.
fn add_task_settings(owner: &mut ConvertedService<'_>, member: &ConvertedService<'_>) {
    let spec = &mut owner.spec;
    let member_spec = &member.spec;
    for (key, value) in member_spec.labels.iter().filter(|(key, _)| *key != IMAGE) {
        if spec
            .labels
            .entry(key.clone())
            .or_insert_with(|| value.clone())
            != value
        {
            member.fields.error(format!(
                "deploy.labels: {key:?} has another value in {}, whose tasks it joins: rename or remove one",
                owner.name
            ));
        }
    }
    let template = &mut spec.task_template;
    let constraints = &mut template.placement.get_or_insert_default().constraints;
    for constraint in member_spec.task_template.constraints() {
        if !constraints.contains(constraint) {
            constraints.push(constraint.clone());
        }
    }
    if let Some(grace) = member_spec.task_template.container_spec.stop_grace_period {
        let main = &mut template.container_spec;
        main.stop_grace_period = Some(grace.max(main.stop_grace_period()));
    }
    for network in template
        .networks
        .iter_mut()
        .filter(|it| !is_nodes_own(&it.target))
    {
        network
            .aliases
            .extend([member.name.clone(), member_spec.name.clone()]);
    }
    let extension = spec.swarmr.get_or_insert_default();
    extension
        .routes
        .extend_from_slice(member_spec.listed_routes());
    extension.depends_on.extend_from_slice(dependencies(member));
}

fn add_container(spec: &mut ServiceSpec, member: &ConvertedService<'_>, role: ContainerRole) {
    let container = member.spec.main_container();
    let extension = spec.swarmr.get_or_insert_default();
    let mut added = TaskContainer {
        name: member.name.clone(),
        role,
        container_spec: container.spec.clone(),
        resources: container.resources.filter(|it| !is_default(*it)).cloned(),
        host_config: container.host_config.cloned(),
        options: container.options.clone(),
        ..TaskContainer::default()
    };
    added.container_spec.stop_grace_period = None;
    share_volumes(
        member.spec.task_volumes(),
        &mut extension.task_volumes,
        &mut added.options,
    );
    extension.containers.push(added);
    if member.name == ContainerOptions::MAIN {
        // The main container gives up its default name.
        extension.container.get_or_insert_default().name = spec.name.clone();
    }
}

/// Makes each peer wait for the main container and the peers that it needs to be healthy.
fn add_waits(spec: &mut ServiceSpec, members: &[(ConvertedService<'_>, ContainerRole)]) {
    let peers = members.iter().filter(|it| it.1 == ContainerRole::Peer);
    let peers = peers.map(|(member, _)| member);
    // By full service name, the name of its container.
    let mut names = BTreeMap::from([(spec.name.clone(), spec.main_container().name.to_owned())]);
    for peer in peers {
        let awaited = dependencies(peer).iter();
        let awaited = awaited.filter(|it| it.condition == Condition::Healthy);
        let mut containers = spec.swarmr.iter_mut().flat_map(|it| &mut it.containers);
        if let Some(container) = containers.find(|it| it.name == peer.name) {
            container.wait_for =
                Vec::from_iter(awaited.filter_map(|it| names.get(&it.service).cloned()));
        }
        names.insert(peer.spec.name.clone(), peer.name.clone());
    }
}

/// Moves the mounts in `options` from the volumes in `member_volumes` to those of the task.
fn share_volumes(
    member_volumes: &[TaskVolume],
    volumes: &mut Vec<TaskVolume>,
    options: &mut ContainerOptions,
) {
    for mount in std::mem::take(&mut options.volume_mounts) {
        let Some(volume) = member_volumes.iter().find(|it| it.name == mount.name) else {
            continue;
        };
        if volume.files.is_empty() {
            let scratch = ScratchMount {
                name: mount.name,
                target: mount.target,
                read_only: mount.read_only,
                memory: volume.memory,
                size_bytes: volume.size_bytes,
                sub_path: mount.sub_path,
            };
            scratch.add_to(volumes, options);
        } else {
            let target = mount.target;
            let files = volume.files.clone();
            ConfigDirectory { target, files }.add_to(volumes, options);
        }
    }
}

/// Points dependencies on members at their owners, and removes those within the service's own task.
fn redirect_dependencies(
    service: &mut ConvertedService<'_>,
    moved: &BTreeMap<String, (String, ContainerRole)>,
) {
    let extension = service.spec.swarmr.get_or_insert_default();
    let mut indexes = BTreeMap::new();
    for mut dependency in std::mem::take(&mut extension.depends_on) {
        if let Some((owner, role)) = moved.get(&dependency.service) {
            let is_inside = *owner == service.spec.name;
            match (dependency.condition, role) {
                // A task is running only after its init containers have completed.
                (Condition::Completed, ContainerRole::Init) => dependency.condition = Condition::Healthy,
                (Condition::Completed, ContainerRole::Peer) if is_inside => {}
                (Condition::Completed, _) => service.fields.error(format!(
                    "depends_on: {} is a {role} in the tasks of {owner}, and does not complete on its own: \
                     give it x-swarmr.role: init, or use another condition",
                    dependency.service
                )),
                _ => {}
            }
            dependency.service.clone_from(owner);
            if is_inside {
                continue;
            }
        } else if dependency.service == service.spec.name && !extension.containers.is_empty() {
            continue;
        }
        let index = *indexes
            .entry(dependency.service.clone())
            .or_insert(extension.depends_on.len());
        match extension.depends_on.get_mut(index) {
            None => extension.depends_on.push(dependency),
            // Of several conditions for one service, the latest in a task's life counts.
            Some(known)
                if known.condition == Condition::Started
                    || dependency.condition == Condition::Completed =>
            {
                *known = dependency
            }
            Some(_) => {}
        }
    }
}
