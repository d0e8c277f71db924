use super::super::facts::{Disk, Filters};
use super::*;

fn healthy_facts() -> Facts {
    Facts {
        is_root: true,
        modules: vec![
            ("vxlan", Module::Loaded),
            ("br_netfilter", Module::Loadable),
        ],
        ip_forward: Some(true),
        nft: Some("nftables v1.0.6".to_owned()),
        engine: Engine::Responding(EngineInfo {
            server_version: "20.10.24+dfsg1".to_owned(),
            docker_root_dir: "/var/lib/docker".to_owned(),
            live_restore_enabled: true,
            ..EngineInfo::default()
        }),
        ports: vec![Port {
            number: 2377,
            purpose: "all control traffic",
            bind_error: None,
        }],
        addresses: Vec::new(),
        routes: vec![Route {
            subnet: "192.0.2.0/24".parse().unwrap(),
            device: "eth0".to_owned(),
        }],
        clock_secs: EARLIEST_SECS + 1,
        memory_bytes: Some(8 << 30),
        disks: vec![Disk {
            purpose: "daemon state",
            path: "/var/lib/swarmr".into(),
            free_bytes: 8 << 30,
            is_read_only: false,
        }],
        has_cgroups: true,
        engine_is_swarmr: false,
        filters: Some(Filters::default()),
    }
}

fn failures(facts: &Facts, expected: &Requirements, alongside: bool) -> Vec<String> {
    evaluate(facts, expected, alongside)
        .into_iter()
        .filter(|finding| finding.level == Level::Failed)
        .map(|finding| finding.describe())
        .collect()
}

#[test]
fn healthy_host_has_no_failures_or_warnings() {
    let findings = evaluate(&healthy_facts(), &Requirements::default(), false);
    assert!(
        findings.iter().all(|finding| finding.level == Level::Good),
        "{findings:#?}"
    );
}

#[test]
fn each_missing_requirement_is_reported_with_a_fix() {
    let info = |change: fn(&mut EngineInfo)| {
        let Engine::Responding(mut info) = healthy_facts().engine else {
            panic!("the fit machine has an engine");
        };
        change(&mut info);
        Facts {
            engine: Engine::Responding(info),
            ..healthy_facts()
        }
    };
    let table: Vec<(Facts, &str)> = vec![
        (
            Facts {
                is_root: false,
                ..healthy_facts()
            },
            "user: not root",
        ),
        (
            Facts {
                engine: Engine::Absent {
                    socket: "/x".into(),
                },
                ..healthy_facts()
            },
            "engine: nothing is listening on /x",
        ),
        (
            Facts {
                engine: Engine::NoPermission {
                    socket: "/x".into(),
                },
                ..healthy_facts()
            },
            "engine: permission denied on /x",
        ),
        (
            info(|info| info.server_version = "19.03.15".into()),
            "engine version: 19.03.15; expected 20.10 or newer",
        ),
        (
            info(|info| info.docker_root_dir = "/var/snap/docker/common".into()),
            "engine: is a snap",
        ),
        (
            info(|info| info.security_options = Some(vec!["name=rootless".into()])),
            "engine: is rootless",
        ),
        (
            info(|info| info.swarm.local_node_state = "active".into()),
            "engine: is in Docker Swarm mode (active)",
        ),
        (
            Facts {
                engine_is_swarmr: true,
                ..healthy_facts()
            },
            "engine: --engine points to swarmr's own socket",
        ),
        (
            Facts {
                modules: vec![("vxlan", Module::Missing)],
                ..healthy_facts()
            },
            "kernel module vxlan: missing",
        ),
        (
            Facts {
                nft: None,
                ..healthy_facts()
            },
            "nft: not installed",
        ),
        (
            Facts {
                has_cgroups: false,
                ..healthy_facts()
            },
            "cgroups: ",
        ),
        (
            Facts {
                clock_secs: 0,
                ..healthy_facts()
            },
            "clock: was never set",
        ),
        (
            Facts {
                disks: vec![Disk {
                    purpose: "engine",
                    path: "/var/lib/docker".into(),
                    free_bytes: 1 << 40,
                    is_read_only: true,
                }],
                ..healthy_facts()
            },
            "engine disk: /var/lib/docker is read-only",
        ),
        (
            Facts {
                ports: vec![Port {
                    number: 2377,
                    purpose: "all control traffic",
                    bind_error: Some("Address already in use (os error 98)".into()),
                }],
                ..healthy_facts()
            },
            "UDP port 2377 (all control traffic): Address already in use",
        ),
    ];
    for (facts, expected) in table {
        let got = failures(&facts, &Requirements::default(), false);
        assert_eq!(got.len(), 1, "{expected}: {got:?}");
        assert!(got[0].starts_with(expected), "{got:?}");
        assert!(got[0].contains("; expected "), "{got:?}");
    }
}

#[test]
fn active_docker_swarm_requires_alongside_swarm() {
    let mut facts = healthy_facts();
    facts.engine = Engine::Responding(EngineInfo {
        server_version: "28.0.0".into(),
        swarm: super::super::facts::EngineSwarm {
            local_node_state: "active".into(),
        },
        ..EngineInfo::default()
    });
    assert_eq!(failures(&facts, &Requirements::default(), false).len(), 1);
    assert!(failures(&facts, &Requirements::default(), true).is_empty());
}

#[test]
fn a_chosen_pool_must_not_overlap_a_route_and_the_default_one_may() {
    let mut facts = healthy_facts();
    facts.routes.push(Route {
        subnet: "10.20.0.0/24".parse().unwrap(),
        device: "eth1".into(),
    });
    let chosen = Requirements {
        address_pools: vec!["10.20.0.0/16".parse().unwrap()],
        ..Requirements::default()
    };
    assert_eq!(
        failures(&facts, &chosen, false),
        [
            "address pool: 10.20.0.0/16 overlaps the route to 10.20.0.0/24 on eth1; expected a pool \
          that overlaps no route on this host; choose another with --default-addr-pool"
        ]
    );
    assert!(failures(&facts, &Requirements::default(), false).is_empty());
    facts.routes[1].device = "swr-abc".into();
    assert!(failures(&facts, &chosen, false).is_empty());
}

#[test]
fn fake_engine_skips_host_requirements() {
    let facts = Facts {
        clock_secs: EARLIEST_SECS,
        ..Facts::default()
    };
    assert!(failures(&facts, &Requirements::default(), false).is_empty());
}

#[test]
fn problems_that_the_daemon_fixes_do_not_block() {
    let facts = Facts {
        ip_forward: Some(false),
        ..healthy_facts()
    };
    let found = evaluate(&facts, &Requirements::default(), false);
    let forward = found.iter().find(|it| it.level != Level::Good).unwrap();
    assert_eq!(forward.level, Level::Warning);
    let summary = forward.describe();
    assert!(
        summary.starts_with("sysctl net.ipv4.ip_forward: 0; expected 1"),
        "{summary}"
    );
}

#[test]
fn an_ipv6_only_host_is_unsupported() {
    let local = "lo=127.0.0.1 docker0=172.17.0.1 br-0123456789ab=172.18.0.1 swr-1=10.0.0.1 \
                 clat=192.0.0.2 eth0=fe80::1";
    for (external, is_supported) in [
        ("", true),
        ("eth0=2001:db8::1", false),
        ("eth0=2001:db8::1 tailscale0=100.64.0.1", true),
        ("br-lan=2001:db8::1 br-lan=192.0.2.1", true),
    ] {
        let all = local.split_whitespace().chain(external.split_whitespace());
        let addresses = all.map(|it| {
            let (device, address) = it.split_once('=').unwrap();
            swarmr_net_core::Address {
                address: address.parse().unwrap(),
                device: device.to_owned(),
            }
        });
        let facts = Facts {
            addresses: addresses.collect(),
            ..healthy_facts()
        };
        let found = failures(&facts, &Requirements::default(), false).concat();
        assert_eq!(found.is_empty(), is_supported, "{external}: {found}");
        assert!(is_supported || found.contains("IPv6-only hosts are unsupported"));
    }
}
