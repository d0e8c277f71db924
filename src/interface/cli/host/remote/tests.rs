//! Plans for hosts that are described by the output of `facts.sh`.

use std::process::Command;

use swarmr_api_types::SwarmInfo;
use swarmr_api_types::info::RemoteManager;
use swarmr_client::SshAddress;
use swarmr_spec::Role;

use super::facts::Facts;
use super::plan::{EngineChoice, Entry, Goal, HostPlan, after_apt_update, missing_managers, plan};
use crate::host::artifact::{Architecture, Artifact, Kind};
use crate::host::launch::DaemonOption;

const DEBIAN: &str = "machine x86_64\ndistribution debian\nprogram apt-get\nprogram ip\nprogram modprobe\nhas systemd\n";
const EQUIPPED: &str =
    "program dockerd\nprogram nft\nprogram swarmr\nhas engine-socket\ngroup swarmr:x:9:me\n";
const UFW: &str =
    "iptables -P INPUT DROP\niptables -N ufw-before-input\niptables -A INPUT -j ufw-before-input\n";

fn goal() -> Goal {
    Goal {
        cluster: None,
        node_addresses: Vec::new(),
        managers: 1,
        promotions: 0,
        grants_access: true,
        artifacts: vec![artifact(Kind::Program, Architecture::Amd64)],
        has_chosen_artifacts: false,
        engine: EngineChoice::Default,
        daemon_options: Vec::new(),
        opens_firewall: false,
        advertise_addr: String::new(),
        listen_addr: "0.0.0.0:2377".to_owned(),
        data_path_addr: String::new(),
        control_port: 2377,
        vxlan_port: 4789,
        route_ports: [80, 443],
        ready_port: None,
        has_floating_ips: false,
    }
}

fn artifact(kind: Kind, architecture: Architecture) -> Artifact {
    Artifact {
        path: "file".into(),
        kind,
        architecture,
        sha256: String::new(),
        size: 0,
    }
}

fn host(number: u8, lines: &[&str]) -> Facts {
    let address = format!("address 2: eth0 inet 192.0.2.{number}/24 scope global\n");
    let mut facts = Facts::parse(&(address + &lines.concat()));
    facts.login.is_root = true;
    facts
}

fn cluster(manager: &str) -> SwarmInfo {
    SwarmInfo {
        local_node_state: "active".to_owned(),
        remote_managers: Some(vec![RemoteManager {
            node_id: manager.to_owned(),
            addr: String::new(),
        }]),
        ..SwarmInfo::default()
    }
}

fn plans(goal: &Goal, facts: &[Facts]) -> Result<Vec<HostPlan>, String> {
    let name = |number: usize| format!("ssh://h{number}").parse::<SshAddress>().unwrap();
    let hosts = Vec::from_iter((1..=facts.len()).map(name));
    plan(goal, &hosts, facts).map_err(|failure| failure.message.to_string())
}

fn steps(plan: &HostPlan) -> Vec<&str> {
    Vec::from_iter(plan.changes.iter().map(|it| it.description.as_str()))
}

#[test]
fn a_bare_host_gets_an_engine_and_the_program() {
    let plans = plans(&goal(), &[host(1, &[DEBIAN])]).unwrap();
    let expected = [
        "keep containers running while the engine restarts",
        "install docker.io nftables",
        "start the engine",
        "create the group swarmr",
        "install /usr/local/bin/swarmr",
    ];
    assert_eq!(steps(&plans[0]), expected);
    assert_eq!(plans[0].resolved_checks, ["nft", "engine"]);
    assert_eq!(plans[0].advertise_addr, "192.0.2.1");
}

#[test]
fn a_second_run_does_only_what_is_left() {
    let mut goal = goal();
    goal.managers = 3;
    let mut hosts = [1, 2, 3, 4].map(|number| host(number, &[DEBIAN, EQUIPPED]));
    let entries = |goal: &Goal, hosts: &[Facts]| {
        let plans = plans(goal, hosts).unwrap();
        assert!(
            plans
                .iter()
                .all(|it| it.changes.is_empty() && it.artifact.is_none())
        );
        Vec::from_iter(plans.iter().map(|it| it.entry))
    };
    let manager = Some(Entry::Join(Role::Manager));
    let worker = Some(Entry::Join(Role::Worker));
    assert_eq!(
        entries(&goal, &hosts),
        [Some(Entry::Init), manager, manager, worker]
    );

    goal.cluster = Some(cluster("a"));
    hosts[0].membership = Some(cluster("a"));
    hosts[1].membership = Some(cluster("a"));
    assert_eq!(entries(&goal, &hosts), [None, None, manager, worker]);
}

#[test]
fn a_member_must_already_run_with_the_daemon_options() {
    let mut goal = goal();
    goal.cluster = Some(cluster("a"));
    goal.managers = 0;
    goal.daemon_options = vec![DaemonOption {
        flag: "--metrics",
        value: Some("127.0.0.1:9100".to_owned()),
    }];
    let warnings = |daemon: &str| {
        let mut member = host(1, &[DEBIAN, EQUIPPED, daemon]);
        member.membership = Some(cluster("a"));
        plans(&goal, &[member]).map(|plans| plans[0].warnings.join("\n"))
    };
    for daemon in [
        "daemon-argument --metrics\ndaemon-argument 127.0.0.1:9100\n",
        "daemon-argument daemon\ndaemon-variable SWARMR_METRICS=127.0.0.1:9100\n",
    ] {
        assert_eq!(warnings(daemon).unwrap(), "");
    }
    let error = warnings("daemon-argument daemon\n").unwrap_err();
    assert!(error.contains("without this --metrics"), "{error}");
    assert!(warnings("").unwrap().contains("lacks --metrics"));
}

#[test]
fn a_third_host_makes_three_managers() {
    let manager = SwarmInfo {
        control_available: true,
        managers: 1,
        ..cluster("a")
    };
    let mut goal = goal();
    goal.managers = 3;
    goal.cluster = Some(manager.clone());
    let mut hosts = [1, 2, 3].map(|number| host(number, &[DEBIAN, EQUIPPED]));
    hosts[0].membership = Some(manager);
    hosts[1].membership = Some(cluster("a"));
    goal.promotions = missing_managers(&goal, &hosts);
    let grown = plans(&goal, &hosts).unwrap();
    assert_eq!(
        Vec::from_iter(grown.iter().map(|it| it.is_promoted)),
        [false, true, false]
    );

    hosts[2].membership = Some(cluster("a"));
    goal.promotions = missing_managers(&goal, &hosts);
    let repeated = plans(&goal, &hosts).unwrap();
    assert!(repeated.iter().all(|it| !it.is_promoted));
    assert!(repeated[1].warnings[0].contains("stays a worker"));
}

#[test]
fn the_problems_of_all_hosts_are_reported_together() {
    let rocky = "machine x86_64\ndistribution rocky\nprogram dnf\nhas systemd\n";
    let mut foreign = host(4, &[DEBIAN, EQUIPPED]);
    foreign.membership = Some(cluster("other"));
    let hosts = [
        host(1, &[rocky]),
        host(2, &[DEBIAN, "machine aarch64\n"]),
        host(3, &[DEBIAN, EQUIPPED, "has cluster-state\n"]),
        foreign,
        host(5, &[DEBIAN]),
        host(5, &[DEBIAN]),
    ];
    let message = plans(&goal(), &hosts).unwrap_err();
    for expected in [
        "h1: it has no Docker engine, and its distribution (rocky)",
        "h2: there is no swarmr for arm64",
        "h3: it has the state of a cluster member",
        "h4: it is already in a cluster",
        "h6: its address 192.0.2.5 is also",
    ] {
        assert!(message.contains(expected), "{expected}: {message}");
    }
}

#[test]
fn each_host_gets_an_artifact_that_it_can_install() {
    let mut goal = goal();
    goal.artifacts = vec![
        artifact(Kind::Deb, Architecture::Amd64),
        artifact(Kind::Rpm, Architecture::Amd64),
        artifact(Kind::Archive, Architecture::Arm64),
    ];
    let fedora = "machine x86_64\ndistribution fedora\nprogram dnf\nhas systemd\n";
    let hosts = [
        host(1, &[DEBIAN]),
        host(2, &[fedora]),
        host(3, &[DEBIAN, "machine aarch64\n"]),
    ];
    let plans = plans(&goal, &hosts).unwrap();
    let chosen = Vec::from_iter(plans.iter().filter_map(|it| it.artifact.clone()));
    assert_eq!(chosen, goal.artifacts);
    let install = &plans[1].changes[1].script;
    assert_eq!(install, "dnf -y install moby-engine iproute kmod nftables");
}

#[test]
fn one_of_several_addresses_is_chosen_by_ssh_or_by_the_user() {
    let more = "address 3: eth1 inet 10.1.0.1/16\naddress 4: docker0 inet 172.17.0.1/16\n";
    let mut hosts = [host(1, &[DEBIAN, more])];
    let mut goal = goal();
    let error = plans(&goal, &hosts).unwrap_err();
    assert!(
        error.contains("(192.0.2.1 on eth0, 10.1.0.1 on eth1)"),
        "{error}"
    );
    hosts[0].login.server_address = "10.1.0.1".to_owned();
    assert_eq!(plans(&goal, &hosts).unwrap()[0].advertise_addr, "10.1.0.1");
    goal.advertise_addr = "eth0".to_owned();
    assert_eq!(plans(&goal, &hosts).unwrap()[0].advertise_addr, "eth0");
    goal.advertise_addr = "eth7".to_owned();
    assert!(plans(&goal, &hosts).unwrap_err().contains("\"eth7\""));
}

#[test]
fn a_sudo_user_is_given_the_socket_of_the_first_host_only() {
    let mut hosts = [1, 2].map(|number| host(number, &[DEBIAN, EQUIPPED]));
    for host in &mut hosts {
        host.login.is_root = false;
        host.login.user = "you".to_owned();
    }
    let first = plans(&goal(), &hosts).unwrap();
    assert_eq!(first[0].changes[0].script, "gpasswd -a you swarmr");
    assert!(first[1].changes.is_empty());
    hosts[0].login.user = "me".to_owned();
    assert!(plans(&goal(), &hosts).unwrap()[0].changes.is_empty());
}

#[test]
fn a_firewall_is_opened_only_on_request_and_only_once() {
    let mut goal = goal();
    let mut hosts = [
        host(1, &[DEBIAN, EQUIPPED, UFW]),
        host(2, &[DEBIAN, EQUIPPED]),
    ];
    let error = plans(&goal, &hosts).unwrap_err();
    assert!(
        error.contains("h1: its firewall drops 2377/udp, 2378/udp, 4789/udp"),
        "{error}"
    );
    assert!(error.contains("add --open-firewall"), "{error}");
    let alone = plans(&goal, &hosts[..1]).unwrap();
    assert!(alone[0].changes.is_empty() && alone[0].warnings.len() == 1);

    goal.opens_firewall = true;
    let opened = plans(&goal, &hosts).unwrap();
    let expected = "ufw allow 2377,2378/udp && ufw allow 80,443/tcp && \
                    ufw allow from 192.0.2.2 to any port 4789 proto udp";
    assert_eq!(opened[0].changes[0].script, expected);
    assert!(opened[1].changes.is_empty());

    hosts[0].iptables.push_str(
        "-A ufw-before-input -p udp -m multiport --dports 2377,2378 -j ACCEPT\n\
         -A ufw-before-input -p tcp -m multiport --dports 80,443 -j ACCEPT\n\
         -A ufw-before-input -s 192.0.2.2/32 -p udp -m udp --dport 4789 -j ACCEPT\n",
    );
    assert_eq!(plans(&goal, &hosts).unwrap()[0].changes, []);
}

#[test]
fn rules_that_would_not_survive_a_reboot_are_left_to_the_user() {
    let mut goal = goal();
    goal.opens_firewall = true;
    let hosts = [1, 2].map(|number| host(number, &[DEBIAN, "iptables -P INPUT DROP\n"]));
    let error = plans(&goal, &hosts).unwrap_err();
    assert!(
        error.contains("443/tcp; run there: iptables -I INPUT"),
        "{error}"
    );
}

#[test]
fn floating_ips_bring_keepalived_and_open_vrrp() {
    let mut goal = goal();
    goal.has_floating_ips = true;
    goal.ready_port = Some(8099);
    let hosts = [host(1, &[DEBIAN, EQUIPPED, UFW])];
    let closed = plans(&goal, &hosts).unwrap().remove(0);
    assert_eq!(steps(&closed), ["install keepalived"]);
    assert!(closed.warnings.iter().any(|it| it.contains("drops VRRP")));

    goal.opens_firewall = true;
    let hosts = [host(1, &[DEBIAN, EQUIPPED, UFW, "program keepalived\n"])];
    let opened = plans(&goal, &hosts).unwrap().remove(0);
    assert_eq!(steps(&opened), ["open the firewall"]);
    let script = &opened.changes[0].script;
    assert!(script.contains("80,443,8099/tcp"), "{script}");
    assert!(script.contains("ufw allow proto vrrp"), "{script}");
}

#[test]
fn earlier_ufw_rules_neither_replace_nor_hide_the_new_ones() {
    let with_rule = |goal: &Goal, rule: &str| {
        let jump = "iptables -A ufw-before-input -j ufw-user-input\n";
        let rule = format!("iptables -A ufw-user-input {rule}\n");
        let hosts = [1, 2].map(|number| host(number, &[DEBIAN, EQUIPPED, UFW, jump, &rule]));
        plans(goal, &hosts).map(|mut plans| plans.remove(0))
    };
    let mut goal = goal();
    let others = with_rule(&goal, "-s 198.51.100.0/24 -j ACCEPT").unwrap();
    assert!(others.warnings[0].contains("add --open-firewall"));
    let peers = with_rule(&goal, "-s 192.0.2.0/24 -j ACCEPT").unwrap();
    assert!(peers.warnings.is_empty());

    goal.opens_firewall = true;
    for rule in [
        "-s 198.51.100.1/32 -j ACCEPT",
        "-i vpn0 -j ACCEPT",
        "-i vpn0 -p tcp -m tcp --dport 443 -j ACCEPT",
    ] {
        let script = with_rule(&goal, rule).unwrap().changes.remove(0).script;
        for part in ["2377,2378/udp", "80,443/tcp", "192.0.2.2 to any port 4789"] {
            assert!(script.contains(part), "{rule}: {script}");
        }
    }
    let error = with_rule(&goal, "-p udp -m udp --dport 4789 -j DROP").unwrap_err();
    assert!(error.contains("4789/udp; an earlier rule"), "{error}");
}

#[test]
fn firewalld_is_opened_in_the_zones_of_the_traffic() {
    let zones = "uplink eth1\ndefault-zone public\n\
        firewalld dmz\nfirewalld   sources: 10.0.0.0/8\n\
        firewalld internal (active)\nfirewalld   interfaces: eth0\nfirewalld   ports: 80/tcp\n\
        firewalld public\nfirewalld \n\
        firewalld work\nfirewalld   sources: 192.0.2.2\n";
    let mut goal = goal();
    goal.opens_firewall = true;
    let hosts = [1, 2].map(|number| host(number, &[DEBIAN, EQUIPPED, zones]));
    let plans = plans(&goal, &hosts).unwrap();
    let script = &plans[0].changes[0].script;
    for part in [
        "--zone=internal --add-port=2377/udp --add-port=2378/udp --add-port=443/tcp &&",
        "--zone=public --add-port=80/tcp --add-port=443/tcp &&",
        "--zone=work --add-rich-rule='rule family=ipv4 source address=192.0.2.2 ",
    ] {
        assert!(script.contains(part), "{part}: {script}");
    }
    assert!(!script.contains("dmz"), "{script}");
}

#[test]
fn restic_is_installed_if_possible() {
    let plans = plans(&goal(), &[host(1, &[DEBIAN, EQUIPPED, "lacks restic\n"])]).unwrap();
    assert_eq!(steps(&plans[0]), ["install restic"]);
    assert!(plans[0].changes[0].is_optional);
}

#[test]
fn a_host_that_denies_outgoing_traffic_may_reach_the_other_nodes() {
    let goal = Goal {
        opens_firewall: true,
        ..goal()
    };
    let rules = "iptables -P OUTPUT DROP\niptables -A ufw-user-output -p udp -m udp --dport 2377 -j ACCEPT\n";
    let plans = plans(&goal, &[host(1, &[DEBIAN, EQUIPPED, UFW, rules])]).unwrap();
    let script = &plans[0].changes.last().unwrap().script;
    assert!(
        script.ends_with("tcp && ufw allow out 2378/udp && ufw allow out 4789/udp"),
        "{script}"
    );
}

#[test]
fn a_dead_apt_source_does_not_stop_an_installation_but_a_lock_does() {
    for (error, installs) in [
        ("E: Failed to fetch", true),
        ("E: Could not get lock", false),
    ] {
        let step = after_apt_update("true").replace("apt-get", "failing");
        let script = format!("failing() {{ echo '{error}' >&2; return 100; }}; {step}");
        let output = Command::new("sh").arg("-c").arg(script).output().unwrap();
        assert_eq!(output.status.success(), installs, "{error}");
        assert!(output.stderr.starts_with(error.as_bytes()));
    }
}
