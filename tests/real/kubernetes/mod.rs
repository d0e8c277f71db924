//! Unmodified kubectl, Helm and k9s against one manager and two workers.
//!
//! Each file in `cases/` is a shell session of a user on the manager, in a namespace of its own. The
//! ignored tests are run by `scripts/test kubernetes-clients`.

mod failures;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use testhosts::{Hosts, Output, Setup};

use super::{cluster_with_one_manager, form_with_one_manager};

/// Timeout of one case.
const LIMIT_SECONDS: &str = "1200";

#[test]
fn the_kubernetes_basics_tutorial_streams_and_pod_settings_work() {
    on_engines(&["basics", "streams", "pods"]).unwrap();
}

#[test]
fn helm_installs_upgrades_and_rolls_back_a_chart() {
    on_engines(&["helm"]).unwrap();
}

#[test]
fn extended_services_lead_to_dns_and_outside_servers() {
    on_engines(&["outside"]).unwrap();
}

#[test]
fn extended_claim_modes_and_persistent_volumes() {
    on_engines(&["volumes"]).unwrap();
}

#[test]
fn extended_cases_of_networking_controllers_and_swarm_services() {
    on_engines(&["network", "controllers", "swarm"]).unwrap();
}

#[test]
fn extended_kopf_webhooks_answer_as_under_kube_apiserver() {
    on_engines(&["webhooks"]).unwrap();
}

#[test]
#[ignore = "long: run scripts/test kubernetes-clients"]
fn kube_controller_manager_and_coredns_work_in_pods() {
    on_engines(&["go-controllers"]).unwrap();
}

#[test]
fn extended_termination_messages_and_ephemeral_containers() {
    on_engines(&["pod-lifecycle"]).unwrap();
}

#[test]
#[ignore = "long: run scripts/test kubernetes-clients"]
fn k9s_and_prometheus_work() {
    on_engines(&["k9s", "prometheus"]).unwrap();
}

#[test]
#[ignore = "needs charts: run scripts/test kubernetes-clients"]
fn published_charts_keep_their_data() {
    on_engines(&["charts-with-data"]).unwrap();
}

#[test]
#[ignore = "needs charts: run scripts/test kubernetes-clients"]
fn published_charts_install_on_the_fake_engine() {
    let hosts = Hosts::new(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.each(|host| host.start_fake_daemon(&[])).unwrap();
    form_with_one_manager(&hosts).unwrap();
    hosts.explain(run(&hosts, &["charts"])).unwrap();
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn directory() -> PathBuf {
    root().join("tests/real/kubernetes")
}

fn on_engines(cases: &[&str]) -> Result<()> {
    let hosts = cluster_with_one_manager(3)?;
    hosts.explain(run(&hosts, cases))
}

/// Fetches the programs and images of these cases, because the hosts cannot download anything. Returns
/// their paths as `NAME=VALUE` lines.
fn prepare(cases: &[&str]) -> Result<String> {
    Output::of(Command::new(directory().join("prepare")).args(cases))?.ok()
}

/// Runs all cases, and reports every one that failed.
fn run(hosts: &Hosts, cases: &[&str]) -> Result<()> {
    let variables = prepare(cases)?;
    let variables: Vec<_> = variables
        .lines()
        .filter_map(|it| it.split_once('='))
        .collect();
    hosts[0].swarmr(&["kubeconfig"])?.ok()?;
    let mut failed = Vec::new();
    for case in cases {
        let mut command = hosts[0].command()?;
        command.args(["timeout", "--kill-after=10", LIMIT_SECONDS]);
        command.arg(directory().join("run-case")).arg(case);
        command.envs(variables.iter().copied());
        for host in hosts.iter() {
            command.env(host.name().to_uppercase(), host.address().to_string());
        }
        let began = Instant::now();
        match Output::of(&mut command)?.ok() {
            Ok(output) => println!("{case} passed in {:.0?}\n{output}", began.elapsed()),
            Err(error) => failed.push(format!("{case}: {error:#}")),
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}
