//! Pods that belong to no workload. Each is a service with one task, which is never replaced.

use serde_json::Value;
use swarmr_kube_model::{Kind, Status, complete};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ReplaceAfter;
use swarmr_spec::kubernetes::JobLimits;

use super::{Subject, references, replicated};
use crate::cluster::limit_range;
use crate::json::{changes, labels, seconds};
use crate::lowering::Lowering;
use crate::pod::account::Account;

const DEADLINE: &str = "activeDeadlineSeconds";

/// Fills in what Kubernetes' admission adds to a new pod, or refuses a change of an existing one.
pub(crate) fn admit(lowering: &mut Lowering<'_>, pod: &mut Value) -> Result<(), Status> {
    if let Some(stored) = lowering.stored() {
        return check_unchanged(lowering, stored.json(), pod);
    }
    let namespace = lowering.namespace.clone();
    let spec = &mut pod["spec"];
    limit_range::apply_to_pod(lowering, &namespace, spec).map_err(|why| lowering.forbidden(why))?;
    let account = Value::from(Account::name_in(spec));
    spec["serviceAccountName"] = account.clone();
    spec["serviceAccount"] = account;
    let class = references::priority_class(lowering, spec).unwrap_or_default();
    for (name, value, default) in [
        ("priorityClassName", &class["metadata"]["name"], Value::Null),
        ("priority", &class["value"], 0.into()),
        (
            "preemptionPolicy",
            &class["preemptionPolicy"],
            "PreemptLowerPriority".into(),
        ),
    ] {
        let value = if value.is_null() {
            default
        } else {
            value.clone()
        };
        if spec[name].is_null() && !value.is_null() {
            spec[name] = value;
        }
    }
    Ok(())
}

fn check_unchanged(lowering: &Lowering<'_>, mut stored: Value, pod: &Value) -> Result<(), Status> {
    // A newer release may fill in more defaults than the one that stored it.
    complete(Kind::Pod.resource(), &mut stored, None);
    let changed = changes(&stored["spec"], &pod["spec"]);
    match changed.into_iter().find(|(name, _)| *name != DEADLINE) {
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
    let metadata = &subject.object["metadata"];
    spec.mode = replicated(1);
    spec.labels = labels(&metadata["labels"]);
    let extension = spec.swarmr.get_or_insert_default();
    extension.replace_after = Some(ReplaceAfter::Never);
    if let Some(workload) = &mut extension.kubernetes {
        workload.annotations = labels(&metadata["annotations"]);
        workload.job = seconds(&subject.spec()[DEADLINE]).map(|deadline| JobLimits {
            backoff_limit: u64::MAX,
            deadline: Some(deadline),
            indexed: false,
        });
    }
    match lowering
        .state
        .quota_wait(spec)
        .filter(|_| subject.service.is_none())
    {
        Some(wait) => Err(subject.forbidden(format!("exceeded quota: {wait}"))),
        None => Ok(()),
    }
}
