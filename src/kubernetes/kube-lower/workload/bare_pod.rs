//! Pods that belong to no workload. Each is a service with one task, which is never replaced.

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Status, complete};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ReplaceAfter;
use swarmr_spec::kubernetes::JobLimits;

use super::{Subject, references, replicated};
use crate::cluster::{limit_range, quota};
use crate::json::{changes, seconds};
use crate::lowering::Lowering;
use crate::pod::account::Account;
use crate::pod::node_selection;

/// The fields that can change without replacing the pod.
const MUTABLE: [&str; 2] = ["activeDeadlineSeconds", "tolerations"];

/// Fills in what Kubernetes' admission adds to a new pod, or refuses a change of an existing one.
pub(crate) fn admit(lowering: &mut Lowering<'_>, pod: &mut Value) -> Result<(), Status> {
    if let Some(stored) = lowering.stored() {
        return check_unchanged(lowering, stored.json(), pod);
    }
    let namespace = lowering.namespace.clone();
    let mut pod = k8s::Pod::edit(pod);
    let mut spec = pod.spec();
    limit_range::apply_to_pod(lowering, &namespace, spec.json())
        .map_err(|it| it.into_status(lowering.resource, &lowering.name, "spec"))?;
    let written = k8s::PodSpec::new(spec.json());
    let account = Account::name_in(written).to_owned();
    let lacks_secrets = written.image_pull_secrets().is_empty();
    let class = references::priority_class(lowering, written).unwrap_or_default();
    let class = k8s::PriorityClass::new(&class);
    let names_class = !written.priority_class_name().is_empty();
    let priority = written.priority().or(class.value()).unwrap_or(0);
    let policy = written.preemption_policy().or(class.preemption_policy());
    let policy = policy.unwrap_or("PreemptLowerPriority").to_owned();
    if lacks_secrets && let Some(found) = lowering.find(Kind::ServiceAccount, &namespace, &account)
    {
        for secret in k8s::ServiceAccount::new(&found).image_pull_secrets() {
            spec.image_pull_secrets().push(secret.json().clone());
        }
    }
    spec.service_account_name().set(account.as_str());
    spec.service_account().set(account);
    spec.priority().set(priority);
    spec.preemption_policy().set(policy);
    if class.is_set() && !names_class {
        spec.priority_class_name().set(class.metadata().name());
    }
    Ok(())
}

fn check_unchanged(lowering: &Lowering<'_>, mut stored: Value, pod: &Value) -> Result<(), Status> {
    // A newer release may fill in more defaults than the one that stored it.
    complete(Kind::Pod.resource(), &mut stored, None);
    let changed = changes(
        k8s::Object::new(&stored).spec(),
        k8s::Object::new(pod).spec(),
    );
    match changed
        .into_iter()
        .find(|(name, _)| !MUTABLE.contains(name))
    {
        Some((name, _)) => Err(lowering.refused(
            format!("spec.{name}"),
            "a pod cannot change after it is created; use kubectl replace --force, or a Deployment",
        )),
        None => Ok(()),
    }
}

pub(super) fn apply(
    lowering: &Lowering<'_>,
    subject: &Subject<'_>,
    spec: &mut ServiceSpec,
) -> Result<(), Status> {
    let metadata = subject.metadata();
    spec.mode = replicated(1);
    spec.labels = metadata.labels().to_labels();
    let extension = spec.swarmr.get_or_insert_default();
    extension.replace_after = Some(ReplaceAfter::Never);
    extension.tolerations = node_selection::tolerations(subject.template().spec());
    if let Some(workload) = &mut extension.kubernetes {
        workload.annotations = metadata.annotations().to_labels();
        workload.job =
            seconds(subject.template().spec().active_deadline_seconds()).map(|deadline| {
                JobLimits {
                    backoff_limit: u64::MAX,
                    deadline: Some(deadline),
                    indexed: false,
                }
            });
    }
    match quota::exceeded_by_pod(lowering.state, spec).filter(|_| subject.service.is_none()) {
        Some(why) => Err(subject.forbidden(why)),
        None => Ok(()),
    }
}
