//! Simulated namespaces: their settings and their usage.

use std::fmt::Write as _;

use swarmr_spec::namespace::NamespaceSpec;
use swarmr_state::{Op, Reply};

use crate::world::World;

impl World {
    /// Creates or updates a namespace with settings such as `weight=2` and `quota=cpu=4,tasks=3`.
    pub(crate) fn write_namespace(&mut self, name: &str, words: &[&str]) -> Reply {
        let known = self.state.namespace(name);
        let version = known.map(|it| it.meta.version);
        let mut spec = known
            .map(|it| it.spec.clone())
            .unwrap_or_else(|| NamespaceSpec {
                name: name.to_owned(),
                ..NamespaceSpec::default()
            });
        for word in words {
            match word.split_once('=').expect("KEY=VALUE") {
                ("weight", weight) => spec.weight = Some(weight.parse().expect("a weight")),
                ("quota", quota) => spec.quota.set(quota).expect("a quota"),
                (key, _) => panic!("no such setting: {key}"),
            }
        }
        self.propose(Op::WriteNamespace {
            version,
            spec: Box::new(spec),
        })
    }

    /// Shows what the namespaces with tasks occupy, and how many of their tasks have no node.
    pub(crate) fn shares(&self) -> String {
        let state = &self.state;
        let mut text = String::new();
        for name in state.namespaces().map(|it| it.spec.name.as_str()) {
            let used = state.namespace_usage(name);
            let waiting = state.unassigned();
            let waiting = waiting
                .filter(|it| state.namespace_of_service(it.service) == name)
                .count();
            if used.tasks > 0 || waiting > 0 {
                let _ = writeln!(
                    text,
                    "{name}: {} tasks, {} CPUs, {} GiB, dominant share {:.2}, {waiting} waiting",
                    used.tasks,
                    used.nano_cpus / 1_000_000_000,
                    used.memory_bytes >> 30,
                    used.dominant_share(&state.cluster_capacity()),
                );
            }
        }
        text
    }
}
