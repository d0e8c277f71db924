//! The order of builds that read each other's images. Builds are identified by their position.

use std::collections::BTreeSet;

/// Puts each build after those that it needs, and otherwise keeps the order. The error is a cycle,
/// which ends with its first build.
pub(super) fn sorted(needs: &[BTreeSet<usize>]) -> Result<Vec<usize>, Vec<usize>> {
    let mut order = Vec::new();
    let mut done = BTreeSet::new();
    for first in 0..needs.len() {
        let mut path = vec![first];
        while let Some(&build) = path.last() {
            let Some(&needed) = needs[build].difference(&done).next() else {
                order.extend(path.pop().filter(|it| done.insert(*it)));
                continue;
            };
            let start = path.iter().position(|it| *it == needed);
            path.push(needed);
            if let Some(start) = start {
                return Err(path.split_off(start));
            }
        }
    }
    Ok(order)
}

/// Returns a number for each build, which is the same for all that dependencies connect.
pub(super) fn groups(needs: &[BTreeSet<usize>]) -> Vec<usize> {
    let mut groups: Vec<usize> = (0..needs.len()).collect();
    for (build, needed) in needs.iter().enumerate() {
        let joined: BTreeSet<usize> = needed.iter().map(|it| groups[*it]).collect();
        let own = groups[build];
        for group in groups.iter_mut().filter(|it| joined.contains(it)) {
            *group = own;
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bases_come_first_and_share_the_group_of_their_users() {
        let needs = [[2, 3].into(), [].into(), [4].into(), [].into(), [].into()];
        assert_eq!(sorted(&needs), Ok(vec![4, 2, 3, 0, 1]));
        assert_eq!(groups(&needs), [0, 1, 0, 0, 0]);
    }

    #[test]
    fn a_cycle_is_reported_without_the_builds_that_lead_to_it() {
        assert_eq!(
            sorted(&[[1].into(), [2].into(), [1].into()]),
            Err(vec![1, 2, 1])
        );
        assert_eq!(sorted(&[[0].into()]), Err(vec![0, 0]));
    }
}
