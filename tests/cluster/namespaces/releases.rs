//! Tests that each part of a release is authorized like a request of its own.

use anyhow::Result;
use serde_json::{Value, json};

use super::{SECRET_VALUE, Tenants, network, service};
use crate::cluster::helpers::{config, replicated_state};

const PLAN: &str = "/swarmr/v1/stacks/team_shop/plan";
const APPLY: &str = "/swarmr/v1/stacks/team_shop/apply";

fn request(secret_value: &str) -> Value {
    let mut web = service("team_shop_web");
    web["Labels"] = json!({"com.docker.stack.namespace": "team_shop"});
    web["TaskTemplate"]["Networks"] = json!([{"Target": "team_shop_default"}]);
    web["TaskTemplate"]["ContainerSpec"]["Secrets"] =
        json!([{"SecretName": "team_shop_key", "File": {"Name": "key"}}]);
    json!({"Stack": {"Services": [web], "Networks": [network("team_shop_default")], "Secrets": [config("team_shop_key", secret_value)]}})
}

#[test]
fn one_forbidden_part_refuses_the_whole_release() -> Result<()> {
    let tenants = Tenants::start()?;
    let operator = tenants.client("operator", &json!({"team": "operator"}))?;
    let before = replicated_state(tenants.node())?;
    let mut mounting = request("a");
    mounting["Stack"]["Services"][0]["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/", "Target": "/host"}]);
    let mut foreign = request("a");
    foreign["Stack"]["Configs"] = json!([config("lab_settings", "a")]);
    for body in [mounting, foreign] {
        operator.expect_rejected(APPLY, &body, (403, "needs the role"))?;
    }
    assert_eq!(replicated_state(tenants.node())?, before);
    assert_eq!(operator.post(APPLY, &request("a"))?, json!({"Release": 1}));
    Ok(())
}

#[test]
fn a_viewers_preview_does_not_confirm_a_guessed_secret() -> Result<()> {
    let tenants = Tenants::start()?;
    let admin = tenants.api();
    admin.post(APPLY, &request(SECRET_VALUE))?;
    let viewer = tenants.client("viewer", &json!({"team": "viewer"}))?;
    let guesses = [request(SECRET_VALUE), request("wrong")];
    let [right, wrong] = guesses.each_ref().map(|it| viewer.post(PLAN, it).unwrap());
    for field in ["Changes", "Digest", "Notes", "Warnings"] {
        assert_eq!(right[field], wrong[field]);
    }
    let [right, wrong] = guesses.each_ref().map(|it| admin.post(PLAN, it).unwrap());
    assert_ne!(right["Changes"], wrong["Changes"]);
    Ok(())
}
