//! Applies `--X-rm` and `--X-add` flags to the lists of a spec.
//!
//! Removals come first, so a command that removes and adds the same item replaces it.

use swarmr_spec::ServiceSpec;
use swarmr_spec::parse::{PortRequest, PortToRemove};
use swarmr_spec::service::PortConfig;

/// Removes the items whose key is in `remove`, then inserts those in `add`. An added item replaces
/// an existing one with the same key in place.
pub(crate) fn by_key<T: Clone, K: PartialEq>(
    items: &mut Vec<T>,
    remove: &[K],
    add: &[T],
    key: impl Fn(&T) -> K,
) {
    items.retain(|item| !remove.contains(&key(item)));
    for new in add {
        match items.iter_mut().find(|item| key(item) == key(new)) {
            Some(found) => found.clone_from(new),
            None => items.push(new.clone()),
        }
    }
}

/// Returns the name in `NAME=VALUE`.
pub(super) fn env_name(entry: &str) -> String {
    entry.split('=').next().unwrap_or(entry).to_owned()
}

/// Removes ports by target, protocol and (if given) mode, then adds the new ones.
///
/// A new port replaces an existing one with the same published port. If both have host addresses
/// and are otherwise equal, the new address is added instead.
pub(super) fn ports(spec: &mut ServiceSpec, remove: &[PortToRemove], add: &[PortRequest]) {
    let endpoint = spec.endpoint_spec.get_or_insert_default();
    endpoint.ports.retain(|port| {
        !remove.iter().any(|removed| {
            removed.target_port == port.target_port
                && removed.protocol == port.protocol
                && removed
                    .publish_mode
                    .is_none_or(|mode| mode == port.publish_mode)
        })
    });
    prune_port_extensions(spec);
    for requested in add {
        if spec.publish_elsewhere(requested) {
            continue;
        }
        let new = &requested.port;
        let same = |port: &PortConfig| {
            port.protocol == new.protocol
                && port.publish_mode == new.publish_mode
                && if new.published_port == 0 {
                    port.published_port == 0 && port.target_port == new.target_port
                } else {
                    port.published_port == new.published_port
                }
        };
        let endpoint = spec.endpoint_spec.get_or_insert_default();
        endpoint.ports.retain(|port| !same(port));
        prune_port_extensions(spec);
        spec.publish_anew(requested);
    }
    let endpoint = spec.endpoint_spec.get_or_insert_default();
    endpoint.ports.sort_by_key(|port| port.published_port);
}

fn prune_port_extensions(spec: &mut ServiceSpec) {
    if let Some(extension) = &mut spec.swarmr {
        let endpoint = spec.endpoint_spec.as_ref();
        extension.keep_ports_of(endpoint.map_or(&[], |endpoint| &endpoint.ports));
    }
}

/// Merges capabilities. Adding a dropped capability only cancels the drop, and vice versa. If one
/// command both adds and drops a capability, adding wins.
pub(super) fn capabilities(
    added: &mut Vec<String>,
    dropped: &mut Vec<String>,
    add: &[String],
    drop: &[String],
) {
    if add.iter().any(|name| name == "RESET") {
        added.clear();
    }
    if drop.iter().any(|name| name == "RESET") {
        dropped.clear();
    }
    let put = |name: &String, into: &mut Vec<String>, out_of: &mut Vec<String>| {
        if name == "RESET" {
            return;
        }
        if let Some(found) = out_of.iter().position(|other| other == name) {
            out_of.remove(found);
        } else if !into.contains(name) && !into.iter().any(|other| other == "ALL") {
            into.push(name.clone());
        }
    };
    for name in drop.iter().filter(|name| !add.contains(name)) {
        put(name, dropped, added);
    }
    for name in add {
        put(name, added, dropped);
    }
    for list in [added, dropped] {
        if list.iter().any(|name| name == "ALL") {
            *list = vec!["ALL".to_owned()];
        }
        list.sort();
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::parse;

    use super::*;

    fn texts(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn items_are_removed_then_added_and_keep_their_place() {
        let mut env = texts(&["A=1", "B=2", "C=3"]);
        by_key(
            &mut env,
            &texts(&["A", "Z"]),
            &texts(&["B=9", "A=7", "D"]),
            |entry| env_name(entry),
        );
        assert_eq!(env, ["B=9", "C=3", "A=7", "D"]);
    }

    #[test]
    fn ports_are_removed_then_added() {
        let requested = |words: &[&str]| -> Vec<PortRequest> {
            let ports = words.iter().map(|word| parse::port(word).unwrap());
            ports.flat_map(|ports| ports.0).collect()
        };
        let of = |words: &[&str]| -> ServiceSpec {
            let mut spec = ServiceSpec::default();
            spec.endpoint_spec.get_or_insert_default();
            for port in requested(words) {
                spec.publish(&port);
            }
            spec
        };
        // existing, removed, added, outcome
        type Case = (
            &'static [&'static str],
            &'static [&'static str],
            &'static [&'static str],
            &'static [&'static str],
        );
        let table: &[Case] = &[
            (&["8080:80"], &["80"], &[], &[]),
            (&["8080:80"], &["80/udp"], &[], &["8080:80"]),
            (&["8080:80"], &[], &["8080:80"], &["8080:80"]),
            (&["8080:80"], &[], &["8080:81"], &["8080:81"]),
            (&["8080:80"], &[], &["8081:80"], &["8080:80", "8081:80"]),
            (&["8080:80"], &["80"], &["9090:80"], &["9090:80"]),
            (&["80"], &[], &["80"], &["80"]),
            (
                &["published=8080,target=80,mode=host", "9090:80"],
                &["target=80,mode=host"],
                &[],
                &["9090:80"],
            ),
            (&["published=8080,target=80,mode=host"], &["80"], &[], &[]),
            (&["9000:90"], &[], &["8000:80"], &["8000:80", "9000:90"]),
            (
                &["192.0.2.5:80:80"],
                &[],
                &["[::1]:80:80"],
                &["published=80,target=80,host-ip=192.0.2.5,host-ip=::1"],
            ),
            (
                &["80:80"],
                &[],
                &["published=80,target=80,proxy-protocol=v2"],
                &["published=80,target=80,proxy-protocol=v2"],
            ),
            (&["192.0.2.5:80:80"], &[], &["80:80"], &["80:80"]),
            (&["80:80"], &[], &["[::1]:80:80"], &["[::1]:80:80"]),
            (&["192.0.2.5:80:80", "81:81"], &["80"], &[], &["81:81"]),
            (
                &["8000-8005:80-85"],
                &["82-84"],
                &["9000-9001:90"],
                &["8000-8001:80-81", "8005:85", "9000-9001:90"],
            ),
        ];
        for (existing, removed, added, expected) in table {
            let mut got = of(existing);
            let removed: Vec<_> = removed
                .iter()
                .flat_map(|word| parse::ports_to_remove(word).unwrap().0)
                .collect();
            ports(&mut got, &removed, &requested(added));
            let expected = of(expected);
            let case = format!("{existing:?} -{removed:?} +{added:?}");
            assert_eq!(got.endpoint_spec, expected.endpoint_spec, "{case}");
            assert_eq!(got.extension().ports, expected.extension().ports, "{case}");
        }
    }

    #[test]
    fn capability_adds_and_drops_are_merged() {
        // added, dropped, add, drop, added after, dropped after
        let table: &[[&[&str]; 6]] = &[
            [&[], &[], &["A"], &["B"], &["A"], &["B"]],
            [&[], &["A"], &["A"], &[], &[], &[]],
            [&["A"], &[], &[], &["A"], &[], &[]],
            [&[], &[], &["A"], &["A"], &["A"], &[]],
            [&["ALL"], &[], &["A"], &[], &["ALL"], &[]],
            [&["A"], &[], &["ALL"], &[], &["ALL"], &[]],
            [&["A", "B"], &["C"], &["RESET"], &[], &[], &["C"]],
            [&["A"], &["C"], &["D", "RESET"], &[], &["D"], &["C"]],
            [&["A"], &[], &["A"], &[], &["A"], &[]],
        ];
        for [added, dropped, add, drop, expected_added, expected_dropped] in table {
            let mut got_added = texts(added);
            let mut got_dropped = texts(dropped);
            capabilities(&mut got_added, &mut got_dropped, &texts(add), &texts(drop));
            assert_eq!(got_added, texts(expected_added), "{add:?} {drop:?}");
            assert_eq!(got_dropped, texts(expected_dropped), "{add:?} {drop:?}");
        }
    }
}
