//! Quotas, default limits and priorities, as a client of the namespace meets them.

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::eventually;

use super::{Tenants, network, service};
use crate::cluster::helpers::{WAIT_LIMIT, config, converged, run, running};

const CREATE: &str = "/services/create";

#[test]
fn count_quotas_refuse_writes_and_only_admins_change_them() -> Result<()> {
    let tenants = Tenants::start()?;
    let client = tenants.client("alice", &json!({"team": "operator", "lab": "operator"}))?;
    let quota = "services=1,secrets=1,configs=1,networks=1";
    run(
        tenants.node(),
        &format!("namespace update team --quota {quota}"),
    );
    for kind in ["services", "secrets", "configs", "networks"] {
        let path = format!("/{kind}/create");
        let body = |name| match kind {
            "services" => service(name),
            "networks" => network(name),
            _ => config(name, "x"),
        };
        client.post(&path, &body("team_first"))?;
        client.expect_rejected(&path, &body("team_second"), (409, "quota"))?;
        client.post(&path, &body("lab_first"))?;
    }
    let update = "/swarmr/v1/namespaces/team/update?version=1";
    client.expect_rejected(
        update,
        &json!({"Name": "team"}),
        (403, "needs the role admin"),
    )?;
    Ok(())
}

#[test]
fn tasks_above_the_quota_wait_until_it_is_raised() -> Result<()> {
    let tenants = Tenants::start()?;
    let client = tenants.client("alice", &json!({"team": "operator"}))?;
    run(tenants.node(), "namespace update team --quota tasks=2");
    let mut spec = service("team_web");
    spec["Mode"] = json!({"Replicated": {"Replicas": 3}});
    client.post(CREATE, &spec)?;
    eventually("two tasks run and the third waits", WAIT_LIMIT, || {
        let explained = client.get("/swarmr/v1/services/team_web/explain")?;
        ensure!(explained.to_string().contains("quota"), "{explained}");
        let count = running(&tenants.api(), "team_web")?.len();
        ensure!(count == 2, "{count} tasks run");
        Ok(())
    })?;
    run(tenants.node(), "namespace update team --quota tasks=3");
    converged(tenants.node(), "team_web", 3).map(drop)
}

#[test]
fn a_resource_quota_needs_limits_which_defaults_supply() -> Result<()> {
    let tenants = Tenants::start()?;
    let client = tenants.client("alice", &json!({"team": "operator"}))?;
    client.post(CREATE, &service("team_old"))?;
    run(
        tenants.node(),
        "namespace update team --quota limit-memory=1g",
    );
    client.expect_rejected(CREATE, &service("team_web"), (400, "quota"))?;
    run(
        tenants.node(),
        "namespace update team --default-limit-memory 64m",
    );
    client.post(CREATE, &service("team_web"))?;
    let stored = client.get("/services/team_web")?;
    let limits = &stored["Spec"]["TaskTemplate"]["Resources"]["Limits"];
    assert_eq!(limits["MemoryBytes"], 64 << 20);

    // The revision from before the quota would run without counting against it.
    run(tenants.node(), "service update -d --image web:2 team_old");
    let version = &client.get("/services/team_old")?["Version"]["Index"];
    let rollback_path = format!("/services/team_old/update?rollback=previous&version={version}");
    client.expect_rejected(&rollback_path, &service("team_old"), (400, "quota"))?;
    Ok(())
}

#[test]
fn priorities_are_capped_by_the_namespace() -> Result<()> {
    let tenants = Tenants::start()?;
    let client = tenants.client("alice", &json!({"team": "operator"}))?;
    let mut spec = service("team_web");
    spec["Swarmr"]["Priority"] = json!(10);
    client.expect_rejected(CREATE, &spec, (403, "--max-priority"))?;
    run(tenants.node(), "namespace update team --max-priority 10");
    client.post(CREATE, &spec).map(drop)
}
