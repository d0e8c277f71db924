//! Plans how the anonymous volumes of running containers become the named volumes at their paths.
//!
//! The nodes do that before the release is committed. If it is not, the containers keep writing to the named
//! volumes, and their anonymous ones are empty. The next plan then has nothing left to adopt.

use swarmr_protocol::slot::Adoption;
use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::protection::PATH_BACKUP_LABEL;
use swarmr_spec::slot::ContainerPath;
use swarmr_spec::template::{TemplateFields, expand};
use swarmr_spec::volume::NameScope;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::Feature;
use swarmr_state::objects::task::Slot;

use super::{Addition, Predecessor};
use crate::releases::Planner;
use crate::status::name;

impl Planner<'_> {
    pub(super) fn plan_adoptions(&self, predecessor: &Predecessor, addition: &mut Addition) {
        for volume in &predecessor.data.anonymous_volumes {
            let spec = &addition.spec;
            let at = ContainerPath::new(&predecessor.container, &volume.path);
            let Some(at) = at.filter(|at| !spec.is_cache(at)) else {
                continue;
            };
            let Some(mount) = spec.mount_at(&at) else {
                continue;
            };
            let Some(to) = self.own_volume(spec, mount, predecessor.slot) else {
                continue;
            };
            let is_here = |node: NodeId| node == predecessor.node || !spec.is_global();
            let mut planned = self.adoptions.iter().chain(&addition.adoptions);
            let exists = self.state.volume_copies(&to).any(is_here)
                || (!spec.is_global() && self.state.has_volume_data(&to))
                || planned.any(|(node, it)| is_here(*node) && it.to == to);
            let obstacle = match self.obstacle(spec, predecessor) {
                // The user has chosen other data.
                _ if exists && !volume.is_empty && mount.origin().is_none() => continue,
                None if exists && !volume.is_empty => Some(format!(
                    "volume {to} exists already; remove that with \"swarmr volume rm\", or use it after \
                     \"swarmr service stop {}\"",
                    spec.name
                )),
                obstacle => obstacle,
            };
            match obstacle {
                Some(_) if volume.is_empty => {}
                Some(obstacle) => addition.problems.push(format!(
                    "service {} cannot keep its data in {at}, because {obstacle}. If it is a cache, add \
                     {PATH_BACKUP_LABEL}{}=off to the service's deploy.labels",
                    spec.name, at.path
                )),
                None => {
                    let adoption = Adoption {
                        from: volume.name.clone(),
                        to,
                        labels: mount.option_map(MountOption::VolumeLabels),
                    };
                    if !exists {
                        addition.adoptions.push((predecessor.node, adoption));
                        addition.adopts_data |= !volume.is_empty;
                    }
                    addition.spec.mark_adopted(&at);
                }
            }
        }
        addition.problems.dedup();
    }

    /// Returns the name of a mount's volume, if that is a directory of the engine for this slot alone.
    fn own_volume(&self, spec: &ServiceSpec, mount: &Mount, slot: Slot) -> Option<String> {
        let deployed = self.stored(spec);
        let is_own = match mount.name_scope() {
            NameScope::Slot => true,
            NameScope::Service => {
                spec.is_global()
                    || (spec.is_single() && deployed.is_none_or(|it| it.spec.is_single()))
            }
            NameScope::Node | NameScope::Task => false,
        };
        let is_plain = mount.is_named_volume()
            && !mount.read_only
            && mount.sub_path().is_none()
            && matches!(mount.volume_driver(), "" | "local")
            && mount.option_map(MountOption::DriverOptions).is_empty();
        let fields = TemplateFields {
            service_id: deployed.map(|it| it.id.to_string()).unwrap_or_default(),
            service_name: spec.name.clone(),
            service_labels: spec.labels.clone(),
            task_slot: slot.to_string(),
            ..TemplateFields::default()
        };
        let name = expand(&mount.source, &fields).ok();
        name.filter(|_| is_own && is_plain)
    }

    /// Returns why the container's volumes cannot be adopted, and the remedy.
    fn obstacle(&self, spec: &ServiceSpec, predecessor: &Predecessor) -> Option<String> {
        // Below that level, a rollback after a failure would return to a spec without the volume.
        if !self.state.supports(Feature::AdoptedVolumes) {
            return Some(
                "the cluster has the format level of an older release; upgrade all nodes, and run \
                 \"swarmr update --hold-level=false\""
                    .to_owned(),
            );
        }
        let node = self.state.node(predecessor.node)?;
        if let Some(error) = &predecessor.error {
            return Some(format!(
                "node {} cannot be asked ({error}); start or upgrade that node",
                name(node)
            ));
        }
        let constraint = node.unmet_constraint(spec)?;
        Some(format!(
            "the constraint {constraint} excludes its node {}; deploy without that first, and move the \
             volume with \"swarmr volume move\"",
            name(node)
        ))
    }
}
