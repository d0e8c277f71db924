//! Tests invalid image references and images that cannot be pulled.

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::eventually;

use super::super::helpers::{
    RESPONSE_TIMEOUT, WAIT_LIMIT, brief, cluster, converged, image, run, running, tasks, text,
};
use super::super::refusal::{BadInput, bad_input, command_of};
use super::bad_service;

const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";
const LONG_TAG: &str = "web:ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttt";

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    let image = |what, image: &'static str, phrases: &'static [&'static str]| {
        let command = command_of(&["service", "create", image], 1, phrases);
        bad_input(
            what,
            command,
            bad_service(IMAGE, json!(image), 400, phrases),
        )
    };
    vec![
        image("no image", "", &["Image", "must be provided"]),
        image("a tag of 129 letters", LONG_TAG, &["Image", "1 to 128"]),
        image(
            "a digest that was cut off",
            "web@sha256:0123456789abcdef0123456789abcdef",
            &["Image", "64 hex digits"],
        ),
    ]
}

#[test]
fn unavailable_image_gives_advice_and_the_old_one_keeps_serving() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(node, "service create -d --name web --replicas 2 web:1");
    converged(node, "web", 2)?;
    // The fake engine's registry requires a password for this image.
    run(
        node,
        "service update -d --image reg.example/private-hunter2:1 web",
    );
    let api = node.api().within(RESPONSE_TIMEOUT);
    eventually("the rejection is reported", WAIT_LIMIT, || {
        let all = tasks(&api, "web")?;
        let is_reported = all.iter().any(|task| {
            let why = text(task, "/Status/Err");
            why.contains("registry reg.example: ")
                && why.contains("swarmr registry login reg.example")
        });
        ensure!(
            is_reported,
            "{:?}",
            all.iter().map(brief).collect::<Vec<_>>()
        );
        Ok(())
    })?;
    let serving = running(&api, "web")?;
    let old = serving.iter().filter(|task| image(task) == "web:1").count();
    ensure!(
        old == 2,
        "a task stopped for a successor without an image: {old}"
    );
    Ok(())
}
