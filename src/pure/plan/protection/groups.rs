//! Derives each volume's declared settings and its group from the mounts and the claims.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::protection::{ProtectionSpec, Setting};
use swarmr_state::objects::protection::{PlannedProtection, VolumeProtection};
use swarmr_state::objects::volume::Affinity;
use swarmr_state::{Service, ServiceFeature, State};

use super::copies;
use super::scope::Scope;

/// A service's mount of a volume.
#[derive(Debug)]
pub(super) struct Mounted<'a> {
    pub(super) service: &'a Service,
    pub(super) affinity: Affinity,
}

/// What refers to one volume.
#[derive(Debug, Default)]
struct References<'a> {
    mounts: Vec<Mounted<'a>>,
    /// The settings of each service by its name, and those of a claim by the volume's.
    settings: BTreeMap<String, ProtectionSpec>,
}

/// The services and claims of the volumes in a scope, found in one scan.
#[derive(Debug, Default)]
pub(super) struct Users<'a> {
    volumes: BTreeMap<String, References<'a>>,
    /// For each bound volume, others of its group.
    links: BTreeMap<String, BTreeSet<String>>,
    /// The service and the source of each bind mount that has a policy, by the name of its backups.
    pub(super) binds: BTreeMap<String, (&'a Service, &'a str)>,
}

impl<'a> Users<'a> {
    pub(super) fn of(state: &'a State, scope: &Scope) -> Self {
        let mut users = Self::default();
        for (name, settings) in scope.claims(state) {
            let references = users.volumes.entry(name.clone()).or_default();
            references.settings.insert(name, settings.clone());
        }
        for service in scope.services(state) {
            for slot in state.declared_volumes(service) {
                let bound = slot.iter().filter(|it| {
                    it.used.nodes.is_none()
                        && it
                            .used
                            .bound_node()
                            .is_some_and(|node| state.volume_node(&it.used.name) == Some(node))
                });
                let bound: Vec<&str> = bound.map(|it| it.used.name.as_str()).collect();
                for pair in bound.windows(2) {
                    users.link(state, pair[0], pair[1]);
                }
                for declared in slot.into_iter().filter(|it| scope.contains(&it.used.name)) {
                    let references = users.volumes.entry(declared.used.name).or_default();
                    references.mounts.push(Mounted {
                        service,
                        affinity: declared.used.affinity,
                    });
                    let settings = references
                        .settings
                        .entry(service.name().to_owned())
                        .or_default();
                    *settings = merge(std::mem::take(settings), &declared.settings);
                }
            }
        }
        users.add_binds(state, scope);
        // A volume that nothing mounts stays in its group, so that a stack can be deployed again.
        for record in scope.records(state) {
            if users.mounts(&record.name).is_empty() {
                for companion in &record.companions {
                    users.link(state, &record.name, companion);
                }
            }
        }
        users
    }

    fn add_binds(&mut self, state: &'a State, scope: &Scope) {
        for service in state.services_with(ServiceFeature::Protection) {
            for (mount, policy) in service.spec.backed_up_binds() {
                let name = service.spec.bind_backup_name(&mount.target);
                if !scope.contains(&name)
                    || self.volumes.contains_key(&name)
                    || state.has_volume_data(&name)
                {
                    continue;
                }
                let settings = ProtectionSpec {
                    replicate: None,
                    backup: Some(Setting::On(policy)),
                };
                let references = self.volumes.entry(name.clone()).or_default();
                references
                    .settings
                    .insert(service.name().to_owned(), settings);
                self.binds.insert(name, (service, &mount.source));
            }
        }
    }

    /// Puts two volumes into one group, if they are bound to the same node. A lost volume stays in its
    /// group while the others are restored elsewhere, so that it is restored to the same node.
    fn link(&mut self, state: &State, one: &str, other: &str) {
        let nodes = state.volume_node(one).zip(state.volume_node(other));
        let is_lost = || state.is_volume_lost(one) || state.is_volume_lost(other);
        if nodes.is_some_and(|(here, there)| here == there || is_lost()) {
            self.links
                .entry(one.to_owned())
                .or_default()
                .insert(other.to_owned());
            self.links
                .entry(other.to_owned())
                .or_default()
                .insert(one.to_owned());
        }
    }

    pub(super) fn mounts(&self, volume: &str) -> &[Mounted<'a>] {
        self.volumes
            .get(volume)
            .map_or(&[], |it| it.mounts.as_slice())
    }

    /// Returns the services whose tasks run on the node that a volume is bound to.
    pub(super) fn following(&self, volume: &str) -> impl Iterator<Item = &'a Service> {
        let mounts = self.mounts(volume).iter();
        mounts
            .filter(|it| matches!(it.affinity, Affinity::Bound(_)))
            .map(|it| it.service)
    }

    /// Describes the first setting of a volume's users that loses against another's, unless the
    /// volume's own `overrides` replace both.
    pub(super) fn conflict(&self, record: &VolumeProtection) -> Option<String> {
        fn differs<T: PartialEq>(own: Option<&T>, applied: Option<&T>) -> bool {
            own.is_some() && own != applied
        }
        let applied = &record.declared;
        let overrides = &record.overrides;
        let mut users = self.volumes.get(&record.name)?.settings.iter();
        users.find_map(|(user, own)| {
            let (kind, setting) = if overrides.replicate.is_none()
                && differs(own.replicate.as_ref(), applied.replicate.as_ref())
            {
                ("replication", applied.replicate?.to_string())
            } else if overrides.backup.is_none()
                && differs(own.backup.as_ref(), applied.backup.as_ref())
            {
                ("backup", applied.backup.as_ref()?.to_string())
            } else {
                return None;
            };
            Some(format!(
                "the {kind} setting of {user} is ignored, because another user of the volume sets \
                 {setting}; give both the same setting"
            ))
        })
    }

    fn group(&self, volume: &str) -> BTreeSet<String> {
        let mut group = BTreeSet::from([volume.to_owned()]);
        let mut pending = vec![volume];
        while let Some(member) = pending.pop() {
            for other in self.links.get(member).into_iter().flatten() {
                if group.insert(other.clone()) {
                    pending.push(other);
                }
            }
        }
        group
    }
}

/// Returns the changes that bring the volumes' records up to date.
pub(super) fn declarations(
    state: &State,
    scope: &Scope,
    users: &Users<'_>,
) -> Vec<PlannedProtection> {
    let mut changes = Vec::new();
    let mut protected = BTreeSet::new();
    for record in scope.records(state) {
        let name = record.name.as_str();
        if state.has_volume_data(name) || users.volumes.contains_key(name) {
            protected.insert(name);
        } else {
            let volume = name.to_owned();
            changes.push(PlannedProtection::Forget { volume });
        }
    }
    for (name, references) in &users.volumes {
        if references.settings.values().any(|it| !it.is_empty()) {
            protected.insert(name.as_str());
        }
    }
    if state
        .cluster()
        .is_some_and(|it| it.spec.backup_policy().is_some())
    {
        protected.extend(scope.bound_volumes(state));
        let names = users.volumes.keys().map(String::as_str);
        protected.extend(names.filter(|name| !copies::in_use(state, users, name).is_empty()));
    }
    let mut seen = BTreeSet::new();
    for name in protected {
        if seen.contains(name) {
            continue;
        }
        let group = users.group(name);
        changes.extend(
            group
                .iter()
                .filter_map(|it| declaration(state, users, it, &group)),
        );
        seen.extend(group);
    }
    changes
}

/// Returns the change of one volume's record, unless it is up to date.
fn declaration(
    state: &State,
    users: &Users<'_>,
    volume: &str,
    group: &BTreeSet<String>,
) -> Option<PlannedProtection> {
    let none = BTreeMap::new();
    let settings = users.volumes.get(volume).map_or(&none, |it| &it.settings);
    let mut declared = settings.values().fold(ProtectionSpec::default(), merge);
    let declaring = settings.iter().filter(|(_, it)| !it.is_empty());
    let mut declarers: BTreeSet<String> = declaring.map(|(name, _)| name.clone()).collect();
    let record = state.protection(volume);
    if let Some(record) = record {
        // Removing a service does not withdraw its settings, even if another still mounts the volume.
        let gone = record
            .declarers
            .iter()
            .filter(|it| !settings.contains_key(*it));
        let gone: Vec<String> = gone.cloned().collect();
        let kept = declared.clone().or(record.declared.clone());
        if !gone.is_empty() && kept != declared {
            declared = kept;
            declarers.extend(gone);
        }
    }
    let companions: Vec<String> = group.iter().filter(|it| *it != volume).cloned().collect();
    let is_current = record.is_some_and(|it| {
        it.declared == declared && it.declarers == declarers && it.companions == companions
    });
    (!is_current).then(|| PlannedProtection::Declare {
        volume: volume.to_owned(),
        declared,
        declarers,
        companions,
    })
}

/// Combines the settings of two users of a volume. The first policy wins, and any wins over `off`.
fn merge(first: ProtectionSpec, second: &ProtectionSpec) -> ProtectionSpec {
    fn choose<T>(first: Option<Setting<T>>, second: Option<Setting<T>>) -> Option<Setting<T>> {
        match first {
            Some(Setting::On(_)) => first,
            _ => second.or(first),
        }
    }
    ProtectionSpec {
        replicate: choose(first.replicate, second.replicate),
        backup: choose(first.backup, second.backup.clone()),
    }
}
