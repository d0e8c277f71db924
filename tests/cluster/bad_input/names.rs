//! Invalid names. Errors must show every character, including lookalikes and invisible ones.

use serde_json::json;

use super::super::helpers::config;
use super::super::refusal::{BadInput, bad_input, command, command_of, request};
use super::bad_service;

/// One character longer than a name may be.
const LONG: &str = "nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn";

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    let network = |name: &str| json!({"Name": name, "Driver": "overlay"});
    vec![
        bad_input(
            "an empty name",
            command_of(
                &["network", "create", "-d", "overlay", ""],
                1,
                &["Name", "1 to 63"],
            ),
            request(
                "POST",
                "/networks/create",
                network(""),
                400,
                &["Name", "1 to 63"],
            ),
        ),
        bad_input(
            "a name of 64 letters",
            command_of(
                &["service", "create", "--name", LONG, "web:1"],
                1,
                &["Name", "1 to 63"],
            ),
            bad_service("/Name", json!(LONG), 400, &["Name", "1 to 63"]),
        ),
        bad_input(
            "an underscore in the name of a host",
            command(
                "registry login --helper ecr-login my_registry.example",
                1,
                &["my_registry.example", "host"],
            ),
            request(
                "POST",
                "/swarmr/v1/registries",
                json!({"Name": "my_registry.example", "Helper": "ecr-login"}),
                400,
                &["Name", "my_registry.example", "host"],
            ),
        ),
        bad_input(
            "an address without its scheme",
            command(
                "webhook create ops hooks.example",
                1,
                &["URL", "http://HOST"],
            ),
            request(
                "POST",
                "/swarmr/v1/webhooks",
                json!({"Name": "ops", "URL": "hooks.example"}),
                400,
                &["URL", "http://HOST"],
            ),
        ),
        bad_input(
            "a dot at the beginning",
            command("service create --name .web web:1", 1, &[".web", "'.' at 1"]),
            bad_service("/Name", json!(".web"), 400, &[".web", "'.' at 1"]),
        ),
        bad_input(
            "a letter that looks like another",
            command(
                "service create --name w\u{435}b web:1",
                1,
                &[r"w\u{435}b", "at 2"],
            ),
            bad_service("/Name", json!("w\u{435}b"), 400, &[r"w\u{435}b", "at 2"]),
        ),
        bad_input(
            "a picture",
            command("config create \u{1f680} /dev/null", 1, &[r"\u{1f680}"]),
            request(
                "POST",
                "/configs/create",
                config("\u{1f680}", "x"),
                400,
                &[r"\u{1f680}", "at 1"],
            ),
        ),
        bad_input(
            "terminal escape sequences",
            command(
                "network create -d overlay \u{1b}[31mred",
                1,
                &[r"\u{1b}[31mred"],
            ),
            request(
                "POST",
                "/networks/create",
                network("\u{1b}[31mred"),
                400,
                &[r"\u{1b}[31mred"],
            ),
        ),
        bad_input(
            "terminal escape sequences in an unknown name",
            command("service rm \u{1b}[2J", 3, &[r"\u{1b}[2J", "not found"]),
            None,
        ),
        bad_input(
            "a path out of a folder",
            command("service create --name ../web web:1", 1, &["../web"]),
            bad_service("/Name", json!("../web"), 400, &["../web", "'.' at 1"]),
        ),
        bad_input(
            "a name that is reserved on every node",
            command("network create -d overlay host", 1, &["host", "every node"]),
            request(
                "POST",
                "/networks/create",
                network("host"),
                400,
                &["host", "every node"],
            ),
        ),
    ]
}
