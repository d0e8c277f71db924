//! Users that are invalid or do not exist.

use serde_json::{Value, json};

use super::super::refusal::{BadRequest, Mistake, mistake, request};

fn create(field: &str, value: &str, phrases: &'static [&'static str]) -> BadRequest<'static> {
    let mut user = json!({"Name": "alice", "Role": "viewer", "Password": "correct horse"});
    user[field] = value.into();
    request("POST", "/swarmr/v1/users/create", user, 400, phrases)
}

pub(super) fn mistakes() -> Vec<Mistake<'static>> {
    let nobody = "/swarmr/v1/users/nobody";
    let not_found = &["user nobody not found"];
    let update = format!("{nobody}/update");
    let role = json!({"Role": "admin"});
    vec![
        mistake(
            "a short password",
            None,
            create("Password", "1234567", &["Password", "at least 8"]),
        ),
        mistake(
            "a user name with a colon",
            None,
            create("Name", "uid:0", &["Name", "uid:0"]),
        ),
        mistake(
            "an unknown role",
            None,
            create("Role", "root", &["Role", "root", "operator"]),
        ),
        mistake(
            "updating a user who does not exist",
            None,
            request("POST", update, role, 404, not_found),
        ),
        mistake(
            "removing a user who does not exist",
            None,
            request("DELETE", nobody, Value::Null, 404, not_found),
        ),
    ]
}
