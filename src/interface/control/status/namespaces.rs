//! Status findings about quotas and selector services.

use swarmr_api_types::status::StatusReport;
use swarmr_spec::namespace::QuotaResource;
use swarmr_state::State;

use super::MAX_PROBLEMS;
use super::alerts::SELECTOR_EMPTY;

/// Warns of quotas that are used up. Tasks that wait for one are reported with their service.
pub(super) fn describe_quotas(state: &State, report: &mut StatusReport) {
    let warnings = state.namespaces().filter_map(|namespace| {
        let name = &namespace.spec.name;
        let reached = QuotaResource::ALL.into_iter().filter_map(|resource| {
            let limit = namespace.spec.quota.limit(resource)?;
            let used = state.quota_used(name, resource);
            // A quota of zero forbids the resource, and is always reached.
            (used >= limit && used > 0).then(|| {
                let used = resource.format(used);
                let limit = resource.format(limit);
                format!("{resource} ({used} of {limit})")
            })
        });
        let reached: Vec<String> = reached.collect();
        (!reached.is_empty()).then(|| {
            format!(
                "namespace {name} has reached its quota for {}",
                reached.join(", ")
            )
        })
    });
    report.warnings.extend(warnings.take(MAX_PROBLEMS));
}

pub(super) fn describe_selectors(state: &State, report: &mut StatusReport) {
    let empty = state.selector_services().filter_map(|selector| {
        // In Kubernetes a Service without ready pods is usual, such as that of an optional component.
        if selector.spec.kubernetes {
            return None;
        }
        let members = state.assigned_selector(selector)?.members;
        let is_empty = !members.iter().any(|member| member.serving);
        is_empty.then_some((&selector.spec, members.len()))
    });
    let limit = report.warnings.len() + MAX_PROBLEMS;
    for (spec, members) in empty {
        let name = &spec.name;
        let what = format!("selector service {name} has no ready member");
        let next = match members {
            0 => format!("no task on its network matches {}", spec.selector),
            _ => format!("swarmr selector inspect {name} lists the tasks that are not ready"),
        };
        report.warning(SELECTOR_EMPTY, name, &what, &next);
    }
    let more = report.warnings.len().saturating_sub(limit);
    if more > 0 {
        report.warnings.truncate(limit);
        report.warnings.push(format!(
            "{more} more selector services have no ready member"
        ));
    }
}
