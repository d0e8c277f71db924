//! The ServiceAccounts and PriorityClasses that pods refer to by name.

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::ServiceSpec;
use swarmr_spec::kubernetes::WorkloadKind;

use super::{Subject, TEMPLATED, stored, update};
use crate::lowering::Lowering;
use crate::pod::account::{Account, DEFAULT_ACCOUNT, has_token};

/// Returns a pod's account, or `None` if that does not exist.
pub(super) fn account(
    lowering: &mut Lowering<'_>,
    subject: &Subject<'_>,
    pod: k8s::PodSpec<'_>,
) -> Result<Option<Account>, Status> {
    let namespace = subject.namespace();
    let name = Account::name_in(pod);
    let found = lowering.find(Kind::ServiceAccount, namespace, name);
    if found.is_some() || name == DEFAULT_ACCOUNT {
        return Ok(Some(Account::new(
            pod,
            k8s::ServiceAccount::new(&found.unwrap_or_default()),
        )));
    }
    match (subject.kind, subject.service) {
        (WorkloadKind::Pod, None) => Err(subject.forbidden(format!(
            "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
        ))),
        (WorkloadKind::Pod, Some(_)) => Ok(None),
        _ => {
            lowering.notice(format!(
                "ServiceAccount {name} does not exist, so new pods of {} {} do not start until it is created",
                subject.kind,
                subject.name()
            ));
            Ok(None)
        }
    }
}

/// Returns whether the write creates an account that forbids the token which the pods of `spec` mount.
/// A pod that waits for the account has that spec already, so it must be replaced.
pub(super) fn withdraws_token(
    lowering: &Lowering<'_>,
    account: &Account,
    spec: &ServiceSpec,
) -> bool {
    let creates_account = lowering.resource.kind == Kind::ServiceAccount
        && lowering.stored().is_none()
        && account.name != DEFAULT_ACCOUNT;
    creates_account && !account.mounts_token && has_token(spec)
}

/// Gives an account's settings to the future pods of the workloads that use it.
pub(crate) fn on_account_write(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    let name = lowering.name.clone();
    for workload in stored(lowering, &TEMPLATED, &namespace) {
        let spec = &workload.service.spec;
        let title = workload.title();
        if spec.workload().is_none_or(|it| it.service_account != name) {
            continue;
        }
        let account = Account::new(
            k8s::PodTemplateSpec::new(&workload.running_template()).spec(),
            lowering
                .object
                .map(k8s::ServiceAccount::new)
                .unwrap_or_default(),
        );
        if account.is_applied_to(spec) {
            continue;
        }
        if workload.kind != WorkloadKind::Job {
            update(lowering, &workload)?;
            if withdraws_token(lowering, &account, spec) {
                lowering.notice(format!(
                    "the pods of {title} are replaced, because they already mount the token"
                ));
            }
        } else if workload
            .service
            .job
            .iter()
            .any(|it| it.live_runs().next().is_some())
        {
            if withdraws_token(lowering, &account, spec) {
                return Err(lowering.refused(
                    "automountServiceAccountToken",
                    format!("the pods of {title} already mount the token; delete the Job, and create it after the account"),
                ));
            }
            lowering.notice(format!(
                "the pods of {title} keep their settings until the Job is created again"
            ));
        }
    }
    Ok(())
}

/// Returns the class that a pod names, or else the global default with the lowest value.
pub(super) fn priority_class(lowering: &mut Lowering<'_>, pod: k8s::PodSpec<'_>) -> Option<Value> {
    match pod.priority_class_name() {
        "" => {
            let classes = lowering.objects(Kind::PriorityClass, "").into_iter();
            let defaults = classes.filter(|it| k8s::PriorityClass::new(it).global_default());
            defaults.min_by_key(|it| k8s::PriorityClass::new(it).value())
        }
        name => lowering.find(Kind::PriorityClass, "", name),
    }
}

/// Sets the priority. The global default applies only to a template that is new.
pub(super) fn apply_priority(
    lowering: &mut Lowering<'_>,
    subject: &Subject<'_>,
    pod: k8s::PodSpec<'_>,
    is_new: bool,
    spec: &mut ServiceSpec,
) -> Result<(), Status> {
    let name = pod.priority_class_name();
    if name.is_empty() && !is_new {
        return Ok(());
    }
    let class = priority_class(lowering, pod);
    if class.is_none() && !name.is_empty() {
        let missing = format!("no PriorityClass with name {name} was found");
        match (is_new, subject.kind) {
            (true, WorkloadKind::Pod) => return Err(subject.forbidden(missing)),
            (true, _) => lowering.notice(format!(
                "{missing}, so the pods have priority 0 until it is created"
            )),
            (false, _) => {}
        }
        return Ok(());
    }
    let class = class.unwrap_or_default();
    let class = k8s::PriorityClass::new(&class);
    let priority = class.value().unwrap_or(0);
    if let Some(own) = pod.priority().filter(|own| is_new && *own != priority) {
        return Err(subject.forbidden(format!(
            "the integer value of priority ({own}) must not be provided in pod spec; its PriorityClass gives it {priority}"
        )));
    }
    let extension = spec.swarmr.get_or_insert_default();
    extension.priority = priority.try_into().unwrap_or(0);
    let never_preempts =
        [class.preemption_policy(), pod.preemption_policy()].contains(&Some("Never"));
    extension.preempt = never_preempts.then_some(false);
    Ok(())
}

/// Gives a new class's priority to the workloads that already name it. Its value is immutable.
pub(crate) fn on_priority_class_write(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    if lowering.stored().is_some() {
        return Ok(());
    }
    for workload in stored(lowering, &TEMPLATED, "") {
        let template = workload
            .service
            .spec
            .workload()
            .map_or("", |it| &it.template);
        if template.contains(&lowering.name)
            && k8s::PodTemplateSpec::new(&workload.running_template())
                .spec()
                .priority_class_name()
                == lowering.name
        {
            update(lowering, &workload)?;
        }
    }
    Ok(())
}
