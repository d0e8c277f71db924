//! Metrics of namespaces and selector services. Performs no I/O.

use swarmr_api_types::namespace::{self, QuotaUsage};
use swarmr_metrics::Page;
use swarmr_metrics::table::{
    NAMESPACE_QUOTA, NAMESPACE_SHARE, NAMESPACE_TASKS_WAITING, NAMESPACE_USED, NAMESPACE_WEIGHT,
    SELECTOR_MEMBERS,
};
use swarmr_spec::namespace::QuotaResource;
use swarmr_state::State;

pub(super) fn collect(state: &State, page: &mut Page) {
    for stored in state.namespaces().filter(|_| state.has_namespaces()) {
        let rendered = namespace::render(stored, state);
        let name = rendered.spec.name.as_str();
        for &QuotaUsage {
            resource,
            used,
            limit,
        } in &rendered.usage
        {
            let in_base_unit = |amount: i64| match resource {
                QuotaResource::Cpu | QuotaResource::LimitCpu => amount as f64 / 1e9,
                _ => amount as f64,
            };
            let label = resource.to_string();
            page.add(NAMESPACE_USED, &[name, &label], in_base_unit(used));
            if let Some(limit) = limit {
                page.add(NAMESPACE_QUOTA, &[name, &label], in_base_unit(limit));
            }
        }
        page.add(NAMESPACE_SHARE, &[name], rendered.dominant_share);
        page.add(NAMESPACE_WEIGHT, &[name], rendered.spec.weight());
        page.add(NAMESPACE_TASKS_WAITING, &[name], rendered.waiting_tasks);
    }
    for selector in state.selector_services() {
        let assigned = state.assigned_selector(selector);
        let members = assigned.map(|it| it.members).unwrap_or_default();
        let ready = members.iter().filter(|member| member.serving).count();
        for (label, count) in [("ready", ready), ("not-ready", members.len() - ready)] {
            page.add(SELECTOR_MEMBERS, &[&selector.spec.name, label], count);
        }
    }
}
