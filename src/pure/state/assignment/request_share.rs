//! The weights that give the new tasks of a staged update their share of the requests.

use swarmr_spec::extension::{StepSize, StepUnit};

use super::routing::RouteBackend;
use crate::objects::service::Service;

/// Returns the percentage of requests that the current step of a service's update prescribes.
pub(super) fn request_share(service: &Service) -> Option<u64> {
    let rollout = service.rollout.as_ref().filter(|it| it.is_update())?;
    if service.spec.steps_by() != StepUnit::Requests {
        return None;
    }
    let steps = service.spec.update_steps();
    match steps.get(usize::try_from(rollout.step).ok()?)?.size {
        StepSize::Percent(percent) => Some(percent.min(100)),
        StepSize::Slots(_) => None,
    }
}

/// Scales the weights so that `new` has `percent` of their sum, and keeps the proportions within
/// each group. If either group is empty, the other one takes all requests.
pub(super) fn split(percent: u64, new: &mut [RouteBackend], old: &mut [RouteBackend]) {
    let new_sum = sum(new);
    let old_sum = sum(old);
    if new_sum == 0 || old_sum == 0 {
        return;
    }
    let for_new = percent * old_sum;
    let for_old = (100 - percent) * new_sum;
    let common = gcd(for_new, for_old);
    let for_new = for_new / common;
    let for_old = for_old / common;
    // Rounding is needed only for thousands of tasks with large weight labels.
    let largest = (max_weight(new) * for_new).max(max_weight(old) * for_old);
    let divisor = largest.div_ceil(u32::MAX.into());
    for (group, factor) in [(new, for_new), (old, for_old)] {
        for backend in group {
            let weight = (u64::from(backend.weight) * factor).div_ceil(divisor);
            backend.weight = u32::try_from(weight).unwrap_or(u32::MAX);
        }
    }
}

fn sum(backends: &[RouteBackend]) -> u64 {
    backends.iter().map(|it| u64::from(it.weight)).sum()
}

fn max_weight(backends: &[RouteBackend]) -> u64 {
    let weights = backends.iter().map(|it| u64::from(it.weight));
    weights.max().unwrap_or(0)
}

const fn gcd(mut a: u64, mut b: u64) -> u64 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use swarmr_spec::{NodeId, TaskId};

    use super::*;

    fn backends(weights: &[u32]) -> Vec<RouteBackend> {
        let backend = |weight: &u32| RouteBackend {
            task: TaskId::from_bits(1),
            node: NodeId::from_bits(1),
            address: Ipv4Addr::LOCALHOST,
            weight: *weight,
            targets: Vec::new(),
        };
        weights.iter().map(backend).collect()
    }

    proptest! {
        #[test]
        fn the_share_is_exact_and_keeps_proportions(
            percent in 1..=100u64,
            new in vec(1..=100u32, 1..30),
            old in vec(1..=100u32, 1..30),
        ) {
            let mut scaled = backends(&new);
            let mut rest = backends(&old);
            split(percent, &mut scaled, &mut rest);
            prop_assert_eq!(sum(&scaled) * 100, (sum(&scaled) + sum(&rest)) * percent);
            let factor = scaled[0].weight / new[0];
            prop_assert_eq!(scaled, backends(&Vec::from_iter(new.iter().map(|it| it * factor))));
        }
    }

    #[test]
    fn weights_that_would_overflow_keep_the_share() {
        let mut old = backends(&vec![100; 50_000]);
        old[0].weight = 1;
        let mut new = backends(&[100, 3]);
        split(37, &mut new, &mut old);
        let share = sum(&new) as f64 / (sum(&new) + sum(&old)) as f64;
        assert!((share - 0.37).abs() < 1e-5, "{share}");
    }
}
