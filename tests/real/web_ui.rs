//! The web UI on real engines, driven by curl. The tests in `page` use a browser and the fake engine.

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, eventually};

use super::{WAIT_LIMIT, cluster_with_one_manager, running};

#[test]
fn web_ui_shows_the_logs_of_a_remote_task_and_stops_its_service() {
    let hosts = cluster_with_one_manager(2).unwrap();
    hosts.explain(show_logs_and_stop(&hosts)).unwrap();
}

fn show_logs_and_stop(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let create = format!(
        "swarmr service create --detach --name counter --constraint node.hostname==h2 \
         {IMAGE_TOOLS} sh -c 'echo sum=$((40 + 2)); exec /bin/idle'"
    );
    manager.sh(&create)?.ok()?;
    running(hosts, "counter", 1)?;

    let base = sign_in(manager)?;
    eventually("the log is shown", WAIT_LIMIT, || {
        let page = curl(manager, &[&format!("{base}/logs?of=counter")])?;
        ensure!(page.contains("sum=42"), "{page}");
        Ok(())
    })?;

    let page = curl(manager, &[&format!("{base}/services/counter")])?;
    let (_, after_field) = page
        .split_once(r#"name="token" value=""#)
        .with_context(|| format!("no form in {page}"))?;
    let (token, _) = after_field.split_once('"').context("unterminated token")?;
    let stop = format!("{base}/services/counter/stop");
    curl(manager, &["--data", &format!("token={token}"), &stop])?;
    running(hosts, "counter", 0)?;
    Ok(())
}

/// Signs in with the link that `swarmr ui` prints, and returns the base URL of the UI.
fn sign_in(host: &Host) -> Result<String> {
    let output = host.swarmr(&["ui"])?.ok()?;
    let (base, code) = output
        .split_whitespace()
        .filter(|word| word.starts_with("http://"))
        .find_map(|link| link.split_once("/login?"))
        .with_context(|| format!("no link in {output}"))?;
    curl(host, &["--data", code, &format!("{base}/login")])?;
    Ok(base.to_owned())
}

/// Sends a request that must succeed, and keeps cookies between calls.
fn curl(host: &Host, arguments: &[&str]) -> Result<String> {
    let command = "curl --silent --show-error --fail-with-body --max-time 20 \
                   --cookie /run/cookies --cookie-jar /run/cookies";
    let mut words: Vec<&str> = command.split_whitespace().collect();
    words.extend(arguments);
    host.run(&words)?.ok()
}
