//! The retained logs of a removed service stay within its namespace.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::eventually;

use super::Tenants;
use crate::cluster::helpers::{WAIT_LIMIT, run};

#[test]
fn retained_logs_are_read_only_within_their_namespace() -> Result<()> {
    let tenants = Tenants::start()?;
    let node = tenants.node();
    let team = tenants.client("team", &json!({"team": "viewer"}))?;
    let other = tenants.client("other", &json!({"lab": "viewer", "default": "viewer"}))?;
    run(
        node,
        "service create -q --no-resolve-image --name team_web chatty:1",
    );
    run(node, "service rm team_web");
    let path = "/swarmr/v1/logs?stdout=1&service=team_web";
    eventually("the namespace's client reads the log", WAIT_LIMIT, || {
        let text = team.send("GET", path, &Value::Null)?.text();
        ensure!(text.contains("output of chatty:1"), "{text}");
        Ok(())
    })?;
    assert_eq!(other.send("GET", path, &Value::Null)?.status, 404);

    // Neither `default` nor a new namespace of the same name inherits it.
    run(node, "client rm team");
    run(node, "namespace rm team");
    assert_eq!(other.send("GET", path, &Value::Null)?.status, 404);
    run(node, "namespace create team");
    let successor = tenants.client("successor", &json!({"team": "viewer"}))?;
    assert_eq!(successor.send("GET", path, &Value::Null)?.status, 404);
    assert!(
        tenants
            .api()
            .send("GET", path, "", b"")?
            .text()
            .contains("output of")
    );
    Ok(())
}
