//! Unmodified kubectl, Helm and k9s against one manager and two workers.
//!
//! Each file in `cases/` is a shell session of a user on the manager, in a namespace of its own. The
//! ignored tests are run by `scripts/test kubernetes-clients`.

mod failures;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use testhosts::{Case, Fixture, Hosts, Output, Setup, assert_cases};

use super::{cluster_with_one_manager, form_with_one_manager};

/// Timeout of one case.
const LIMIT_SECONDS: &str = "1200";

#[test]
fn the_kubernetes_basics_tutorial_streams_and_pod_settings_work() {
    on_engines(&["basics", "streams", "pods"]);
}

#[test]
fn helm_installs_upgrades_and_rolls_back_a_chart() {
    on_engines(&["helm"]);
}

#[test]
fn extended_services_lead_to_dns_and_outside_servers() {
    on_engines(&["outside"]);
}

#[test]
fn extended_claim_modes_and_persistent_volumes() {
    on_engines(&["volumes"]);
}

#[test]
fn extended_cases_of_networking_controllers_and_swarm_services() {
    on_engines(&["network", "controllers", "swarm"]);
}

#[test]
fn extended_kopf_webhooks_answer_as_under_kube_apiserver() {
    on_engines(&["webhooks"]);
}

#[test]
#[ignore = "long: run scripts/test kubernetes-clients"]
fn kube_controller_manager_and_coredns_work_in_pods() {
    on_engines(&["go-controllers"]);
}

#[test]
fn extended_termination_messages_and_ephemeral_containers() {
    on_engines(&["pod-lifecycle"]);
}

#[test]
#[ignore = "long: run scripts/test kubernetes-clients"]
fn k9s_and_prometheus_work() {
    on_engines(&["k9s", "prometheus"]);
}

#[test]
#[ignore = "needs charts: run scripts/test kubernetes-clients"]
fn published_charts_keep_their_data() {
    on_engines(&["charts-with-data"]);
}

#[test]
#[ignore = "needs charts: run scripts/test kubernetes-clients"]
fn published_charts_install_on_the_fake_engine() {
    let create_hosts = || {
        let hosts = Hosts::new(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr")))?;
        hosts.each(|host| host.start_fake_daemon(&[]))?;
        form_with_one_manager(&hosts)?;
        Ok(hosts)
    };
    on_hosts(create_hosts, &["charts"]);
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn directory() -> PathBuf {
    root().join("tests/real/kubernetes")
}

fn on_engines(names: &[&'static str]) {
    on_hosts(|| cluster_with_one_manager(3), names);
}

fn on_hosts(create_hosts: impl FnOnce() -> Result<Hosts>, names: &[&'static str]) {
    let create = || {
        let variables = prepare(names)?;
        let hosts = create_hosts()?;
        hosts.explain(hosts[0].swarmr(&["kubeconfig"])?.ok())?;
        Ok(Cluster { hosts, variables })
    };
    let case =
        |&name: &&'static str| Case::new(name, move |cluster: &mut Cluster| cluster.run(name));
    assert_cases(create, names.iter().map(case));
}

/// Fetches the programs and images of these cases, because the hosts cannot download anything. Returns
/// their paths as `NAME=VALUE` lines.
fn prepare(cases: &[&str]) -> Result<String> {
    Output::of(Command::new(directory().join("prepare")).args(cases))?.ok()
}

struct Cluster {
    hosts: Hosts,
    /// The output of [`prepare`].
    variables: String,
}

impl Cluster {
    fn run(&self, case: &str) -> Result<()> {
        let mut command = self.hosts[0].command()?;
        command.args(["timeout", "--kill-after=10", LIMIT_SECONDS]);
        command.arg(directory().join("run-case")).arg(case);
        command.envs(self.variables.lines().filter_map(|it| it.split_once('=')));
        for host in self.hosts.iter() {
            command.env(host.name().to_uppercase(), host.address().to_string());
        }
        println!("{}", Output::of(&mut command)?.ok()?);
        Ok(())
    }
}

impl Fixture for Cluster {
    fn logs(&self) -> String {
        self.hosts.logs()
    }
}
