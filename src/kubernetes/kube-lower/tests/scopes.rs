//! Routes that are computed for a part of a namespace equal those computed for all of it.

use super::*;
use crate::{outdated_services, outdated_services_since};

const HOSTS: [&str; 9] = [
    "a.test",
    "www.a.test",
    "x.a.test",
    "*.a.test",
    "www.x.a.test",
    "b.example",
    "www.b.example",
    "c.invalid",
    "d.invalid",
];
const NAMES: [&str; 5] = ["one", "two", "three", "four", "five"];

/// A fixed sequence of choices.
struct Choices(u64);

impl Choices {
    fn of<T: Copy>(&mut self, values: &[T]) -> T {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        values[(self.0 >> 33) as usize % values.len()]
    }

    fn ingress(&mut self) -> Value {
        let [backend, fallback] = [self.of(&NAMES), self.of(&NAMES)]
            .map(|name| json!({"service": {"name": name, "port": {"number": 80}}}));
        let path =
            json!({"path": self.of(&["/", "/a", "/b"]), "pathType": "Prefix", "backend": backend});
        let has_host = self.of(&[true, true, true, true, true, true, true, false]);
        let host = if has_host { self.of(&HOSTS) } else { "" };
        json!({
            "metadata": {"annotations": {
                "kubernetes.io/tls-acme": self.of(&["true", "false"]),
                "nginx.ingress.kubernetes.io/from-to-www-redirect": self.of(&["true", "false"]),
            }},
            "spec": {
                "rules": [{"host": host, "http": {"paths": [path]}}],
                "defaultBackend": self.of(&[true, false, false]).then_some(fallback),
                "tls": [{"hosts": [self.of(&HOSTS)], "secretName": self.of(&NAMES)}],
            },
        })
    }
}

#[test]
fn partial_routes_equal_complete_ones() {
    let mut cluster = Cluster::new();
    let mut choices = Choices(1);
    let mut refreshes = 0;
    for step in 0..1_000 {
        let before = cluster.state.clone();
        let kind = choices.of(&[Kind::Ingress, Kind::Ingress, Kind::Service, Kind::Secret]);
        let name = choices.of(&NAMES);
        let fields = match kind {
            Kind::Ingress => choices.ingress(),
            Kind::Service => json!({"spec": {"ports": [{"port": 80}]}}),
            _ => json!({}),
        };
        let exists = before
            .document(&DocumentKey::new(kind.key(), SHOP, name))
            .is_some();
        if exists && choices.of(&[true, false]) {
            cluster.delete(kind, name);
        } else if let Err(status) = cluster.try_write(kind, object(name, fields)) {
            assert_ne!(status.code, 409, "step {step}: {status}");
        }
        let effects = |writes: Vec<Lowered>| -> Vec<Op> {
            writes.into_iter().flat_map(|write| write.effects).collect()
        };
        let complete = effects(outdated_services(&cluster.state, 1));
        let partial = effects(outdated_services_since(&cluster.state, &before, 1));
        assert_eq!(partial, complete, "step {step}");
        if !complete.is_empty() {
            assert_eq!(kind, Kind::Secret, "step {step}: {complete:?}");
            refreshes += 1;
            cluster.run(Op::WriteDocuments(Box::new(DocumentWrite {
                changes: Vec::new(),
                effects: complete,
                seen: cluster.state.index(),
                guards: Vec::new(),
            })));
        }
    }
    assert!(refreshes > 0);
}
