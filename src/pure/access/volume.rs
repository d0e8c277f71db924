//! Authorization of named volumes. A mount by name gets whatever volume has that name on the node,
//! and a volume that an admin created can expose any host directory.

use std::borrow::Cow;

use serde_json::Value;
use swarmr_spec::NodeId;
use swarmr_spec::drill::is_drill_object;
use swarmr_spec::volume::host_path;
use swarmr_spec::volume_name::NamePattern;

use crate::allow_list::Verdict;
use crate::namespace::is_anonymous_volume;
use crate::{Denied, Policy};

/// A volume that exposes a host path that operators may not mount.
#[derive(Debug)]
pub(crate) struct HostVolume<'a> {
    /// The name as it was written, which may be a template.
    name: &'a str,
    pattern: NamePattern,
    path: Cow<'a, str>,
}

impl<'a> Policy<'a> {
    /// Checks that no volume with such a name exposes the host, on any node.
    pub(crate) fn mount_volume(&self, name: &NamePattern) -> Verdict {
        let mut volumes = self.host_volumes.get_or_init(|| self.collect()).iter();
        match volumes.find(|volume| volume.pattern.overlaps(name)) {
            Some(volume) => Err(self.host_path_denial(volume.name, &volume.path)),
            None => Ok(()),
        }
    }

    /// Collects the volumes that nodes have reported, and those that services create when they start.
    fn collect(&self) -> Vec<HostVolume<'a>> {
        let nodes = self.state.nodes();
        let reported = nodes.flat_map(|node| node.description.volumes.iter().flatten());
        let reported = reported.filter_map(|volume| {
            Some(HostVolume {
                path: volume.host_path.as_deref()?.into(),
                name: &volume.name,
                pattern: NamePattern::Exact(volume.name.clone()),
            })
        });
        let specs = self.state.services().flat_map(|it| it.specs.values());
        let declared = specs.flat_map(|spec| {
            spec.named_volumes().filter_map(move |mount| {
                Some(HostVolume {
                    path: mount.volume_host_path()?.into(),
                    name: &mount.source,
                    pattern: NamePattern::of(mount, spec),
                })
            })
        });
        let volumes = reported.chain(declared);
        volumes.filter(|it| !self.may_mount(&it.path)).collect()
    }

    fn may_mount(&self, path: &str) -> bool {
        self.mounts.iter().any(|allowed| allowed == path)
    }

    /// Authorizes the use of a volume, given the result of inspecting it on an engine.
    pub fn engine_volume(&self, inspected: &Value) -> Result<(), Denied> {
        let text = |key: &str| inspected[key].as_str().unwrap_or_default();
        if is_drill_object(text("Name")) {
            return Err(Denied::admin_required(
                "a drill's volume can hold the backup of a host's directory",
            ));
        }
        let options = serde_json::from_value(inspected["Options"].clone()).unwrap_or_default();
        match host_path(text("Driver"), &options).filter(|path| !self.may_mount(path)) {
            Some(path) => Err(Denied::admin_required(
                self.host_path_denial(text("Name"), path),
            )),
            None => Ok(()),
        }
    }

    /// Authorizes reading a volume.
    pub(crate) fn read_volume(&self, name: &str) -> Result<(), Denied> {
        self.own("volume", name)?;
        if is_anonymous_volume(name) {
            self.cluster_wide("access to an anonymous volume")?;
        }
        self.mount_volume(&NamePattern::Exact(name.to_owned()))
            .map_err(Denied::admin_required)
    }

    /// Authorizes reading a volume, and those that its snapshots also cover.
    pub(crate) fn read_volume_group(&self, name: &str) -> Result<(), Denied> {
        self.read_volume(name)?;
        self.state
            .protection_group(name)
            .iter()
            .try_for_each(|member| {
                self.visible("volume", member)?;
                self.read_volume(member)
            })
    }

    /// Authorizes creating or removing a volume, or pausing the containers that mount it.
    pub fn change_volume(&self, name: &str) -> Result<(), Denied> {
        self.read_volume(name)?;
        self.volume_users(&[name])
    }

    /// Authorizes the removal of all unused named volumes of a node.
    pub fn prune_volumes(&self, node: NodeId) -> Result<(), Denied> {
        let tasks = self.state.tasks_on(node).filter(|task| task.is_serving());
        let mounted = tasks.flat_map(|task| self.state.task_volumes(task));
        let mounted: Vec<String> = mounted.map(|used| used.name).collect();
        let node = self.state.node(node).into_iter();
        let volumes = node.flat_map(|node| node.description.volumes.iter().flatten());
        // Engines do not prune volumes that have driver options.
        let unused = volumes.filter(|it| it.host_path.is_none() && !mounted.contains(&it.name));
        self.volume_users(&Vec::from_iter(unused.map(|it| it.name.as_str())))
    }

    /// Checks that the operator may act on every service that mounts one of these volumes.
    fn volume_users(&self, names: &[&str]) -> Result<(), Denied> {
        self.state.services().try_for_each(|service| {
            let specs = service.specs.values();
            let mounts = specs.flat_map(|spec| spec.named_volumes().map(move |it| (it, spec)));
            let mut patterns = mounts.map(|(mount, spec)| NamePattern::of(mount, spec));
            match patterns.find_map(|pattern| names.iter().find(|name| pattern.matches(name))) {
                Some(name) => self
                    .existing_service(service)
                    .map_err(|it| it.about(format_args!("volume {name} belongs to a service"))),
                None => Ok(()),
            }
        })
    }

    fn host_path_denial(&self, name: &str, path: &str) -> String {
        match self.namespaces {
            // The volume's template can be that of a service in another namespace.
            Some(_) => "the volume binds a host path".to_owned(),
            None => format!(
                "volume {name} binds the host path {path} (an admin can allow it with swarmr \
                 update --operator-mount)"
            ),
        }
    }
}
