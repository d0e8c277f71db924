//! Invalid secrets and configs.

use serde_json::json;

use super::super::refusal::{BadInput, bad_input, command, request};

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    vec![
        bad_input(
            "an empty secret",
            command(
                "secret create none /dev/null",
                1,
                &["0 bytes", "larger than 0"],
            ),
            request(
                "POST",
                "/secrets/create",
                json!({"Name": "none", "Data": ""}),
                400,
                &["0 bytes", "larger than 0"],
            ),
        ),
        bad_input(
            "a folder instead of a file",
            command("config create folder /", 1, &["config file /", "directory"]),
            None,
        ),
        bad_input(
            "new labels for a missing config",
            command(
                "config update nobody --label-add a=b",
                3,
                &["nobody", "not found"],
            ),
            request(
                "POST",
                "/configs/nobody/update?version=1",
                json!({"Name": "nobody"}),
                404,
                &["nobody", "not found"],
            ),
        ),
    ]
}
