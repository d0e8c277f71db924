//! Invalid constraints, filters and templates. Each error lists the valid choices.

use serde_json::json;

use super::super::helpers::{cluster, replicated_state};
use super::super::refusal::{
    BadInput, BadRequest, bad_input, command, command_of, request, verify_all,
};
use super::{bad_service, create_fixtures};
use crate::api::harness::encoded;

/// Commands that list something, `--filter` taken.
const FILTERED: [&str; 13] = [
    "node ls",
    "node ps",
    "service ls",
    "service ps web",
    "stack services s",
    "network ls",
    "config ls",
    "secret ls",
    "client ls",
    "registry ls",
    "token ls",
    "webhook ls",
    "events",
];
/// The same in the API.
const LISTS: [&str; 11] = [
    "/nodes",
    "/services",
    "/tasks",
    "/networks",
    "/configs",
    "/secrets",
    "/events",
    "/swarmr/v1/clients",
    "/swarmr/v1/registries",
    "/swarmr/v1/tokens",
    "/swarmr/v1/webhooks",
];
/// Commands that print a table. Most of them have nothing to list here.
const TABLES: [&str; 15] = [
    "node ls",
    "node ps",
    "service ls",
    "service ps web",
    "service history web",
    "stack ls",
    "network ls",
    "config ls",
    "secret ls",
    "image ls",
    "client ls",
    "registry ls",
    "token ls",
    "webhook ls",
    "audit",
];

fn constraint(text: &str, phrases: &'static [&'static str]) -> BadRequest<'static> {
    let pointer = "/TaskTemplate/Placement/Constraints";
    bad_service(pointer, json!([text]), 400, phrases)
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    let wrong = |what, text: &'static str, phrases: &'static [&'static str]| {
        let words = ["service", "create", "--constraint", text, "web:1"];
        bad_input(
            what,
            command_of(&words, 1, phrases),
            constraint(text, phrases),
        )
    };
    vec![
        wrong(
            "a constraint without a value",
            "node.role==",
            &["Constraints[0]", "invalid value", "letters"],
        ),
        wrong(
            "one equals sign instead of two",
            "node.role=worker",
            &["Constraints[0]", "no operator", "KEY==VALUE"],
        ),
        wrong(
            "a quote that is not closed",
            "node.labels.zone==\"a",
            &["Constraints[0]", "invalid value"],
        ),
        bad_input(
            "a quote that is not closed in a mount",
            command(
                "service create --mount type=bind,\"source=/a web:1",
                2,
                &["closing double quote"],
            ),
            None,
        ),
    ]
}

#[test]
fn every_list_names_its_filters_and_fields() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    create_fixtures(node);
    let before = replicated_state(node).unwrap();
    let filters = encoded(r#"{"nonsense":["x"]}"#);
    let by_command = FILTERED.iter().map(|list| {
        let words = format!("{list} --filter nonsense=x");
        command(&words, 1, &["nonsense", "expected one of"]).verify(node)
    });
    let by_request = LISTS.iter().map(|list| {
        let path = format!("{list}?filters={filters}");
        request(
            "GET",
            path,
            json!(null),
            400,
            &["nonsense", "expected one of"],
        )
        .verify(node)
    });
    let by_template = TABLES.iter().map(|list| {
        let words = format!("{list} --format {{{{.Nothing}}}}");
        command(&words, 2, &[".Nothing", "expected one of ."]).verify(node)
    });
    verify_all(by_command.chain(by_request).chain(by_template)).unwrap();
    assert_eq!(replicated_state(node).unwrap(), before);
}
