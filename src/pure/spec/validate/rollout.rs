//! Validates ordering, surge and unavailability, disruption budgets and tolerations.

use super::extension::check_unknown_fields;
use super::{Findings, MAX_LABEL_LENGTH, MAX_REPLICAS, quoted};
use crate::extension::{Amount, DisruptionBudget, Extension, Ordered, RollingExtension};
use crate::policy::UpdateConfig;
use crate::{ServiceSpec, UpdateOrder, taint};

pub(super) const MAX_TOLERATIONS: usize = 64;

pub(super) fn check_rollout(spec: &ServiceSpec, extension: &Extension, findings: &mut Findings) {
    for (name, rolling, config) in [
        ("Update", &extension.update, &spec.update_config),
        ("Rollback", &extension.rollback, &spec.rollback_config),
    ] {
        if let Some(rolling) = rolling {
            check_strategy(spec, rolling, config.as_ref(), name, findings);
        }
        if let Some(config) = config.as_ref().filter(|_| extension.ordered.is_some()) {
            check_ordered_config(config, name, findings);
        }
    }
    if let Some(ordered) = &extension.ordered {
        check_ordered(spec, ordered, findings);
    }
    if let Some(budget) = &extension.disruption_budget {
        check_budget(spec, budget, findings);
    }
    findings.at_most(
        "Swarmr.Tolerations",
        extension.tolerations.len(),
        MAX_TOLERATIONS,
    );
    for (index, toleration) in extension.tolerations.iter().enumerate() {
        let at = format!("Swarmr.Tolerations[{index}]");
        check_unknown_fields(&at, &toleration.other, findings);
        if !toleration.is_valid() {
            let allowed = format!("expected no key and no value, or {}", taint::CHARACTERS);
            findings.add(at, quoted(&toleration.to_string()), &allowed, "");
        }
    }
}

fn check_amount(field: String, amount: Option<Amount>, findings: &mut Findings) {
    if let Some(amount) = amount
        && !matches!(
            amount,
            Amount::Count(..=MAX_REPLICAS) | Amount::Percent(..=100)
        )
    {
        let allowed = format!("expected at most {MAX_REPLICAS} tasks or 100%");
        findings.add(field, amount.to_string(), &allowed, "");
    }
}

/// Checks surge, unavailability and the recreate strategy. `name` is `Update` or `Rollback`.
fn check_strategy(
    spec: &ServiceSpec,
    rolling: &RollingExtension,
    config: Option<&UpdateConfig>,
    name: &str,
    findings: &mut Findings,
) {
    if !rolling.has_bounds() && !rolling.recreate {
        return;
    }
    let at = format!("Swarmr.{name}");
    if !findings.is_workload {
        check_amount(format!("{at}.MaxSurge"), rolling.max_surge, findings);
    }
    check_amount(
        format!("{at}.MaxUnavailable"),
        rolling.max_unavailable,
        findings,
    );
    let starts_first = config.is_some_and(|it| it.order == Some(UpdateOrder::StartFirst));
    let is_zero = |amount: Option<Amount>| amount.is_some_and(Amount::is_zero);
    let conflict = if spec.mode.is_job() {
        "jobs have no rolling updates"
    } else if spec.ordered().is_some() {
        "an ordered service replaces one slot at a time, and stops its old task first"
    } else if rolling.recreate
        && (rolling.has_bounds() || starts_first || !rolling.steps.is_empty())
    {
        "Recreate stops all old tasks first, so it excludes MaxSurge, MaxUnavailable, steps and start-first order"
    } else if is_zero(rolling.max_surge) && rolling.max_unavailable.is_none_or(Amount::is_zero) {
        "with no surge and no unavailability, no task could ever be replaced"
    } else if rolling.surges() && spec.is_strict_single() {
        "a surge runs two tasks of a slot at once, which StrictSingle forbids"
    } else {
        if starts_first || config.is_some_and(|it| it.parallelism > 1) {
            findings.warn(
                format!("{name}Config"),
                "a parallelism or order".to_owned(),
                &format!("it has no effect together with {}", settings(rolling)),
                "remove it",
            );
        }
        return;
    };
    findings.add(
        at,
        settings(rolling),
        conflict,
        "change or remove one of the settings",
    );
}

fn settings(rolling: &RollingExtension) -> String {
    let surge = rolling.max_surge.map(|it| format!("MaxSurge {it}"));
    let unavailable = rolling
        .max_unavailable
        .map(|it| format!("MaxUnavailable {it}"));
    let recreate = rolling.recreate.then(|| "Recreate".to_owned());
    Vec::from_iter([surge, unavailable, recreate].into_iter().flatten()).join(" and ")
}

fn check_replicated(spec: &ServiceSpec, field: &str, findings: &mut Findings) {
    if spec.replicas().is_none() {
        let got = if spec.mode.is_job() {
            "a job"
        } else {
            "a global service"
        };
        findings.add(
            field,
            got.to_owned(),
            "it applies only to replicated services",
            "remove the setting",
        );
    }
}

fn check_ordered(spec: &ServiceSpec, ordered: &Ordered, findings: &mut Findings) {
    let at = "Swarmr.Ordered";
    check_unknown_fields(at, &ordered.other, findings);
    check_replicated(spec, at, findings);
    check_amount(
        format!("{at}.Partition"),
        Some(Amount::Count(ordered.partition)),
        findings,
    );
    let max_length = MAX_LABEL_LENGTH - format!("-{MAX_REPLICAS}").len();
    if spec.task_template.container_spec.hostname.is_empty()
        && spec.name.len() > max_length
        && !findings.is_workload
    {
        findings.add(
            "Name",
            quoted(&spec.name),
            &format!("an ordered service's name is part of its host names, so it can have at most {max_length} characters"),
            "shorten it, or set --hostname",
        );
    }
}

fn check_ordered_config(config: &UpdateConfig, name: &str, findings: &mut Findings) {
    if config.order == Some(UpdateOrder::StartFirst) {
        findings.add(
            format!("{name}Config.Order"),
            "start-first".to_owned(),
            "two tasks of an ordered service's slot would share one name and volume",
            "use stop-first order",
        );
    }
    let field = format!("{name}Config.Parallelism");
    let allowed = "an ordered service replaces one slot at a time";
    match config.parallelism {
        1 => {}
        // Clients send 0 when they set only other fields.
        0 => findings.warn(field, "0".to_owned(), allowed, "set it to 1"),
        more => findings.add(field, more.to_string(), allowed, "set it to 1"),
    }
}

fn check_budget(spec: &ServiceSpec, budget: &DisruptionBudget, findings: &mut Findings) {
    let at = "Swarmr.DisruptionBudget";
    check_unknown_fields(at, &budget.other, findings);
    check_replicated(spec, at, findings);
    check_amount(format!("{at}.MinAvailable"), budget.min_available, findings);
    check_amount(
        format!("{at}.MaxUnavailable"),
        budget.max_unavailable,
        findings,
    );
    if budget.min_available.is_some() == budget.max_unavailable.is_some() {
        let got = if budget.min_available.is_some() {
            "both"
        } else {
            "neither"
        };
        findings.add(
            at,
            got.to_owned(),
            "expected exactly one of MinAvailable and MaxUnavailable",
            "",
        );
    }
}
