//! Locates a container's cgroups, in cgroup v1 and v2.

use std::collections::BTreeMap;

/// Length of a full container ID. Shorter IDs are rejected, because they could match other cgroups.
const ID_DIGITS: usize = 64;

/// The cgroups of one container, as paths relative to the mounted hierarchies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Cgroups<'a> {
    /// cgroup v2: one cgroup for all controllers.
    Unified(&'a str),
    /// cgroup v1: one cgroup per controller, by controller name.
    Separate(BTreeMap<&'a str, &'a str>),
}

impl<'a> Cgroups<'a> {
    /// Parses `/proc/PID/cgroup`, with lines such as `4:cpu,cpuacct:/docker/ID` or
    /// `0::/system.slice/docker-ID.scope`. Returns `None` if the process does not belong to the
    /// container.
    pub(crate) fn find(text: &'a str, container: &str) -> Option<Self> {
        let mut unified = None;
        let mut separate = BTreeMap::new();
        for line in text.lines() {
            let mut parts = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else {
                continue;
            };
            let Some(path) = container_cgroup(path, container) else {
                continue;
            };
            match controllers {
                "" => unified = Some(path),
                _ => separate.extend(controllers.split(',').map(|name| (name, path))),
            }
        }
        // If both cgroup versions are mounted, prefer v1, because v2 then has no counters.
        if separate.contains_key("cpuacct") {
            Some(Self::Separate(separate))
        } else {
            unified.map(Self::Unified)
        }
    }
}

/// Returns the cgroup named after the container. Its processes may be in child cgroups.
fn container_cgroup<'a>(path: &'a str, container: &str) -> Option<&'a str> {
    let begin = path
        .find(container)
        .filter(|_| container.len() == ID_DIGITS)?;
    let end = begin + container.len();
    let end = path[end..].find('/').map_or(path.len(), |more| end + more);
    Some(path[..end].trim_start_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_cgroups_are_found_in_v1_and_v2() {
        let id = "a1".repeat(32);
        let two = format!("0::/system.slice/docker-{id}.scope/init.scope\n");
        let path = format!("system.slice/docker-{id}.scope");
        assert_eq!(Cgroups::find(&two, &id), Some(Cgroups::Unified(&path)));
        let one = format!(
            "9:name=systemd:/docker/{id}\n4:memory:/docker/{id}\n2:cpu,cpuacct:/docker/{id}\n0::/docker/{id}\n"
        );
        let path = format!("docker/{id}");
        let names = ["cpu", "cpuacct", "memory", "name=systemd"];
        let separate = names.map(|name| (name, path.as_str())).into();
        assert_eq!(Cgroups::find(&one, &id), Some(Cgroups::Separate(separate)));
    }

    #[test]
    fn process_outside_the_container_has_no_cgroups() {
        let one = "a1".repeat(32);
        let other = "b2".repeat(32);
        let groups = format!("0::/docker/{other}\n");
        assert_eq!(Cgroups::find(&groups, &one), None);
        for id in ["", "b2"] {
            assert_eq!(Cgroups::find(&groups, id), None, "{id:?}");
        }
        assert_eq!(Cgroups::find("garbage\n::\n", &one), None);
    }
}
