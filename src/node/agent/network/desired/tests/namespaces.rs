//! Tests of the names that each namespace sees, through the resolver's own lookup.

use swarmr_net::dns::{Answer, ClientConfig, Index, Kind};

use super::*;
use crate::network::names::stack_key;

/// A service with the VIP `.LAST`, the alias `db`, and a local task at `.LAST - 80` whose host name
/// is `host-NAME`.
fn member(namespace: &str, name: &str, last: u8) -> NetworkService {
    let mut task = endpoint(u64::from(last - 100), 1, LOCAL_NODE, true);
    task.slot = Slot::Replica(1);
    task.hostname = format!("host-{}", name.replace('_', "-"));
    NetworkService {
        namespace: namespace.to_owned(),
        aliases: vec!["db".to_owned()],
        endpoints: vec![task],
        ..service(name, Some(ip(1, last)))
    }
}

fn shared(owner: &str, services: Vec<NetworkService>) -> Assignment {
    let mut assignment = assignment();
    owner.clone_into(&mut assignment.networks[0].namespace);
    assignment.networks[0].services = services.into_iter().map(Arc::new).collect();
    assignment
}

/// Returns the last bytes of the addresses that a container of `namespace` in the stack `shop`
/// gets for `name`.
fn resolve(assignment: &Assignment, namespace: &str, name: &str) -> Vec<u8> {
    let mut table = desired_state_of(assignment).dns;
    let config = ClientConfig {
        namespace: namespace.to_owned(),
        stack: Some(stack_key(namespace, "shop")),
        ..ClientConfig::default()
    };
    table.clients.insert(ip(1, 21), config);
    match Index::new(&table).lookup(ip(1, 21), ip(1, 3), name, Kind::V4) {
        Answer::V4(all) => all.iter().map(|it| it.octets()[3]).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn a_service_has_its_short_name_on_its_own_network() {
    let assignment = shared("team", vec![member("team", "team_web", 101)]);
    for name in ["team_web", "web", "web.team", "db"] {
        assert_eq!(resolve(&assignment, "team", name), [101], "{name}");
    }
    for name in ["tasks.web", "web.1", "team_web.1", "host-team-web"] {
        assert_eq!(resolve(&assignment, "team", name), [21], "{name}");
    }
    let scopes = &desired_state_of(&assignment).dns.networks[0].namespaces;
    assert!(scopes.private.is_empty() && scopes.hidden.is_empty());
}

#[test]
fn shared_network_exposes_only_qualified_and_owner_names() {
    let services = vec![
        member("", "cache", 101),
        member("team", "team_web", 102),
        member("other", "other_web", 103),
    ];
    let assignment = shared("", services);
    for (name, default, team, other) in [
        ("db", &[101][..], &[102][..], &[103][..]),
        ("web", &[], &[102], &[103]),
        ("web.1", &[], &[22], &[23]),
        ("web.app", &[], &[102], &[103]),
        ("host-team-web", &[], &[22], &[]),
        ("team_web", &[102], &[102], &[102]),
        ("web.team", &[102], &[102], &[102]),
        ("tasks.team_web", &[22], &[22], &[22]),
        ("team_web.1", &[22], &[22], &[22]),
        ("cache", &[101], &[101], &[101]),
        ("cache.default", &[101], &[101], &[101]),
        ("host-cache", &[21], &[21], &[21]),
    ] {
        let seen = ["", "team", "other"].map(|it| resolve(&assignment, it, name));
        assert_eq!(seen, [default, team, other], "{name}");
    }
    let hidden = &desired_state_of(&assignment).dns.networks[0]
        .namespaces
        .hidden;
    assert!(hidden.contains("host-team-web"), "{hidden:?}");
}

#[test]
fn no_namespace_shadows_or_joins_a_name_of_another() {
    let mut services = vec![
        member("infra", "infra_web", 101),
        member("team", "team_web", 102),
        member("other", "other_web", 103),
        member("", "web", 104),
    ];
    let claims = ["team_web", "Web.Team.", "team_later", "tasks.team_web"];
    for position in [0, 2] {
        services[position].aliases.extend(claims.map(str::to_owned));
    }
    for service in &mut services {
        service.stack = Some("shop".to_owned());
    }
    services[3].aliases.clear();
    let assignment = shared("infra", services);
    for caller in ["", "team"] {
        for (name, expected) in [
            ("team_web", &[102][..]),
            ("web.team", &[102]),
            ("tasks.team_web", &[22]),
            ("team_later", &[]),
        ] {
            assert_eq!(
                resolve(&assignment, caller, name),
                expected,
                "{caller} {name}"
            );
        }
    }
    let seen = ["infra", "team", "other", ""].map(|it| resolve(&assignment, it, "web"));
    assert_eq!(seen, [[101], [102], [103], [104]]);
    assert_eq!(resolve(&assignment, "team", "db"), [102]);
}

#[test]
fn a_name_on_an_own_network_wins_over_the_same_name_on_a_shared_one() {
    let mut assignment = shared(
        "",
        vec![member("", "db", 101), member("team", "team_web", 102)],
    );
    Arc::make_mut(&mut assignment.networks[0].services[1])
        .aliases
        .clear();
    let own = &mut assignment.networks[1];
    "team".clone_into(&mut own.namespace);
    own.services = vec![Arc::new(NetworkService {
        namespace: "team".to_owned(),
        ..service("team_db", Some(ip(2, 120)))
    })];
    assert_eq!(resolve(&assignment, "team", "db"), [120]);
    assert_eq!(resolve(&assignment, "", "db"), [101]);
}
