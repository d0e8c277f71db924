//! The rule that native objects which Kubernetes owns change only together with their documents.

use swarmr_spec::ServiceSpec;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::namespace::short_name;

use crate::command::{Op, ServiceAction, ServiceChange};
use crate::objects::document::{CLAIMS, DocumentKey};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::volume::VolumeAction;
use crate::{Feature, State};

impl State {
    /// Rejects an operation that would make a native object contradict its document.
    pub fn check_ownership(&self, op: &Op) -> Result<(), Rejected> {
        let spec_of = |id| self.service(id).map(|it| &*it.spec);
        let is_scalable = |spec: &ServiceSpec| {
            spec.is_workload_of(WorkloadKind::Deployment)
                || spec.is_workload_of(WorkloadKind::StatefulSet)
        };
        let rolls =
            |spec: &ServiceSpec| is_scalable(spec) || spec.is_workload_of(WorkloadKind::DaemonSet);
        let is_orphaned = |id| spec_of(id).is_some_and(ServiceSpec::is_orphaned);
        let (spec, verb) = match op {
            Op::Conditional { op, .. } => return self.check_ownership(op),
            Op::RemoveService { id } if is_orphaned(*id) => return Ok(()),
            Op::UpdateService { id, .. }
            | Op::RunJob { id, .. }
            | Op::SteerService { id, .. }
            | Op::Rebalance { service: id }
                if is_orphaned(*id) =>
            {
                (spec_of(*id), "apply")
            }
            Op::CreateService { spec, .. } => (Some(&**spec), "apply"),
            Op::UpdateService { id, change, .. } => match (&**change, spec_of(*id)) {
                (ServiceChange::RollBack, stored) => (stored, "rollout undo"),
                (ServiceChange::Spec(new), Some(stored)) if stored.is_workload() => {
                    let scaled = ServiceSpec {
                        mode: new.mode.clone(),
                        ..stored.clone()
                    };
                    (
                        Some(stored).filter(|it| !is_scalable(it) || scaled != *new),
                        "edit",
                    )
                }
                (ServiceChange::Spec(new), _) => (Some(new), "apply"),
            },
            Op::RemoveService { id } => (spec_of(*id), "delete"),
            Op::RunJob { id, .. } => (
                spec_of(*id).filter(|it| !it.is_workload_of(WorkloadKind::CronJob)),
                "replace --force",
            ),
            Op::Rebalance { service } => (spec_of(*service).filter(|it| !is_scalable(it)), "edit"),
            Op::SteerService { id, steer } => match steer {
                ServiceAction::Restart { .. } => {
                    (spec_of(*id).filter(|it| !rolls(it)), "replace --force")
                }
                ServiceAction::RollBackTo { .. } => (spec_of(*id), "rollout undo"),
                ServiceAction::RemoveRun { .. } => (spec_of(*id), "delete"),
                ServiceAction::Pause => (spec_of(*id), "rollout pause"),
                ServiceAction::Resume | ServiceAction::Promote { .. } => {
                    (spec_of(*id), "rollout resume")
                }
                ServiceAction::Stop
                | ServiceAction::Start
                | ServiceAction::Suspend { .. }
                | ServiceAction::EndSuspension => (spec_of(*id), "edit"),
            },
            _ => return self.check_other_ownership(op),
        };
        match spec.and_then(|spec| Some((spec, spec.workload()?))) {
            Some((spec, workload)) => Err(self.ownership_error(
                (Kind::Service, &spec.name),
                (workload.kind.resource(), &workload.name),
                verb,
            )),
            None => Ok(()),
        }
    }

    fn check_other_ownership(&self, op: &Op) -> Result<(), Rejected> {
        let is_selector = |name: &str| {
            self.selector_service(name)
                .is_some_and(|it| it.spec.kubernetes)
        };
        let is_policy = |name: &str| {
            self.network_policy(name)
                .is_some_and(|it| it.spec.kubernetes)
        };
        let (kind, name, verb) = match op {
            Op::WriteSelectorService { spec, .. } if spec.kubernetes || is_selector(&spec.name) => {
                (Kind::SelectorService, &spec.name, "edit")
            }
            Op::RemoveSelectorService { name } if is_selector(name) => {
                (Kind::SelectorService, name, "delete")
            }
            Op::WriteNetworkPolicy { spec, .. } if spec.kubernetes || is_policy(&spec.name) => {
                (Kind::NetworkPolicy, &spec.name, "edit")
            }
            Op::RemoveNetworkPolicy { name } if is_policy(name) => {
                (Kind::NetworkPolicy, name, "delete")
            }
            // A claim does not own the copies that its volume has left behind.
            Op::ChangeVolume {
                name,
                action: VolumeAction::Remove { node: Some(node) },
            } if self.supports(Feature::ClaimedVolumes) && self.is_outdated_copy(name, *node) => {
                return Ok(());
            }
            Op::ChangeVolume {
                name,
                action: VolumeAction::Remove { .. },
            } => (Kind::Volume, name, "delete"),
            _ => return Ok(()),
        };
        let namespace = self.namespace_of(name);
        let short = short_name(namespace, name);
        let document = match kind {
            Kind::SelectorService => ("services", short.strip_suffix(".lb").unwrap_or(short)),
            Kind::NetworkPolicy => ("networkpolicies.networking.k8s.io", short),
            _ => match short.strip_prefix("pvc-") {
                Some(claim) if self.local_claim(name).is_some() => (CLAIMS, claim),
                _ => return Ok(()),
            },
        };
        Err(self.ownership_error((kind, name), document, verb))
    }

    fn ownership_error(
        &self,
        (kind, name): (Kind, &str),
        (resource, document): (&str, &str),
        verb: &str,
    ) -> Rejected {
        let namespace = self.namespace_of(name);
        let plural = resource.split('.').next().unwrap_or(resource);
        let command = match verb {
            "apply" | "replace --force" => format!("kubectl {verb} -f FILE"),
            _ => format!("kubectl -n {namespace} {verb} {plural}/{document}"),
        };
        Rejected::OwnedByDocument {
            kind,
            name: name.to_owned(),
            document: DocumentKey::new(resource, namespace, document).to_string(),
            command,
        }
    }
}
