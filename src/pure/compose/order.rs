//! The order in which a stack's services are deployed.

use std::collections::{BTreeMap, BTreeSet};
use std::slice::Iter;

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::dependency::Dependency;

/// Sorts the services that determine the node of a shared volume to the front: the volume's
/// writers, starting with those that have placement constraints. The volume is then already bound
/// to a node when the tasks of the other services are scheduled.
pub fn volume_owners_first(services: &mut [ServiceSpec]) {
    let mut users: BTreeMap<String, usize> = BTreeMap::new();
    for spec in services.iter() {
        let sources: BTreeSet<&String> = spec.named_volumes().map(|it| &it.source).collect();
        for source in sources {
            *users.entry(source.clone()).or_default() += 1;
        }
    }
    services.sort_by_cached_key(|spec| {
        let mut shared = spec
            .named_volumes()
            .filter(|mount| users[&mount.source] > 1);
        let binds = shared.any(|it| it.pin().unwrap_or(!it.read_only && spec.is_single()));
        let is_constrained = !spec.task_template.constraints().is_empty();
        (!binds, !(binds && is_constrained))
    });
}

/// Returns the services with each after its dependencies, and otherwise in their order.
pub fn dependencies_first(services: &[ServiceSpec]) -> Vec<&ServiceSpec> {
    let mut unvisited: BTreeMap<&str, &ServiceSpec> =
        services.iter().map(|it| (it.name.as_str(), it)).collect();
    let mut sorted = Vec::new();
    for root in services {
        let mut path = Vec::from_iter(unvisited.remove(root.name.as_str()).map(with_dependencies));
        while let Some((_, dependencies)) = path.last_mut() {
            match dependencies.find_map(|it| unvisited.remove(it.service.as_str())) {
                Some(dependency) => path.push(with_dependencies(dependency)),
                None => sorted.extend(path.pop().map(|(spec, _)| spec)),
            }
        }
    }
    sorted
}

fn with_dependencies(spec: &ServiceSpec) -> (&ServiceSpec, Iter<'_, Dependency>) {
    (spec, spec.depends_on().iter())
}

#[cfg(test)]
mod tests {
    use swarmr_spec::parse;

    use super::*;

    #[test]
    fn the_writer_of_a_shared_volume_comes_before_its_readers() {
        let service = |name: &str, mount: &str| {
            let mut spec = ServiceSpec {
                name: name.to_owned(),
                ..ServiceSpec::default()
            };
            spec.task_template.container_spec.mounts = vec![parse::mount(mount).unwrap()];
            spec
        };
        let mut services = [
            service("cache", "src=cache,dst=/c"),
            service("nginx", "src=site,dst=/s,ro"),
            service("php", "src=site,dst=/s"),
        ];
        volume_owners_first(&mut services);
        assert_eq!(services.map(|it| it.name), ["php", "cache", "nginx"]);
    }
}
