//! Users that are invalid or do not exist.

use serde_json::{Value, json};

use super::super::refusal::{BadInput, BadRequest, bad_input, request};

fn create(field: &str, value: &str, phrases: &'static [&'static str]) -> BadRequest<'static> {
    let mut user = json!({"Name": "alice", "Role": "viewer", "Password": "correct horse"});
    user[field] = value.into();
    request("POST", "/swarmr/v1/users/create", user, 400, phrases)
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    let missing_user = "/swarmr/v1/users/nobody";
    let not_found = &["user nobody not found"];
    let update = format!("{missing_user}/update");
    let role = json!({"Role": "admin"});
    vec![
        bad_input(
            "a short password",
            None,
            create("Password", "1234567", &["Password", "at least 8"]),
        ),
        bad_input(
            "a user name with a colon",
            None,
            create("Name", "uid:0", &["Name", "uid:0"]),
        ),
        bad_input(
            "an unknown role",
            None,
            create("Role", "root", &["Role", "root", "operator"]),
        ),
        bad_input(
            "updating a user who does not exist",
            None,
            request("POST", update, role, 404, not_found),
        ),
        bad_input(
            "removing a user who does not exist",
            None,
            request("DELETE", missing_user, Value::Null, 404, not_found),
        ),
    ]
}
