//! A pod through restarts of its node's daemon and host, and the loss of a manager.

use anyhow::{Result, ensure};
use testhosts::{Hosts, eventually};

use super::prepare;
use crate::real::{WAIT_LIMIT, cluster};

const POD: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  nodeName: h2
  containers:
    - name: app
      image: curl:1
      command: [sleep, "3600"]
      volumeMounts: [{name: settings, mountPath: /settings}]
  volumes: [{name: settings, configMap: {name: settings}}]
"#;

/// Enough requests to meet every manager.
const CALL_API: &str = r#"kubectl exec app -- sh -ec 'cd /var/run/secrets/kubernetes.io/serviceaccount
    for i in $(seq 12); do
        curl -fsS --max-time 2 --cacert ca.crt -H "Authorization: Bearer $(cat token)" https://kubernetes.default/api
    done'"#;

#[test]
fn extended_a_pod_keeps_running_and_reaching_the_api() {
    let hosts = cluster(3).unwrap();
    hosts.explain(run(&hosts)).unwrap();
}

/// Returns a function that runs a script with kubectl.
fn start_pod(hosts: &Hosts) -> Result<impl Fn(&str) -> Result<String>> {
    let variables = prepare(&[])?;
    let sh = move |script: &str| {
        let script = format!("set -e\n{variables}\nPATH=$PATH:$KUBECTL_BIN\n{script}");
        hosts[2].sh(&script)?.ok()
    };
    sh(&format!(
        "swarmr kubeconfig
        docker import $CURL_ROOTFS curl:1
        kubectl create configmap settings --from-literal=colour=red
        kubectl apply -f - <<'END'{POD}END
        kubectl wait --for=condition=Ready --timeout=120s pod/app"
    ))?;
    eventually("the pod reaches the API", WAIT_LIMIT, || sh(CALL_API))?;
    Ok(sh)
}

fn run(hosts: &Hosts) -> Result<()> {
    let sh = start_pod(hosts)?;
    sh("kubectl exec app -- touch /tmp/same-container")?;

    hosts[1].kill_daemon()?;
    hosts[1].start_daemon(&[])?;
    eventually("its files follow the ConfigMap", WAIT_LIMIT, || {
        let colour = sh(
            r#"kubectl patch configmap settings -p '{"data":{"colour":"blue"}}' >&2
            kubectl exec app -- cat /settings/colour"#,
        )?;
        ensure!(colour == "blue", "{colour}");
        Ok(())
    })?;

    hosts[0].power_off()?;
    eventually("the pod reaches the other managers", WAIT_LIMIT, || {
        sh(CALL_API)
    })?;
    sh("kubectl exec app -- test -e /tmp/same-container").map(drop)
}

#[test]
fn extended_a_bare_pod_survives_the_loss_of_its_sandbox_and_a_reboot() {
    let hosts = cluster(3).unwrap();
    hosts.explain(restart_under_a_pod(&hosts)).unwrap();
}

fn restart_under_a_pod(hosts: &Hosts) -> Result<()> {
    let sh = start_pod(hosts)?;
    let serves_after = |restarts: &str| {
        eventually("the pod runs again", WAIT_LIMIT, || {
            let count = sh("kubectl get pod app -o jsonpath={..restartCount}")?;
            ensure!(count == restarts, "{count} restarts");
            sh("kubectl exec app -- grep red /settings/colour")?;
            sh(CALL_API).map(drop)
        })
    };
    // The engines of test hosts have live-restore, so theirs would not stop the sandbox.
    hosts[1]
        .sh("docker kill $(docker ps --quiet --filter name=sandbox)")?
        .ok()?;
    serves_after("1")?;

    hosts[1].power_off()?;
    hosts[1].power_on()?;
    hosts[1].start_engine()?;
    hosts[1].start_daemon(&[])?;
    serves_after("2")
}
