//! HTTP routes and routing settings that are invalid.

use serde_json::{Value, json};

use super::super::refusal::{BadInput, BadRequest, bad_input, command, request};
use super::bad_service;

fn route(route: Value, phrases: &'static [&'static str]) -> BadRequest<'static> {
    bad_service("/Swarmr", json!({"Routes": [route]}), 400, phrases)
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    let settings = json!({"Swarmr": {"Routing": {"HttpPort": 443}}});
    vec![
        bad_input(
            "a URL as a route's host",
            command(
                "service create --route https://a.test=80 web:1",
                2,
                &["https://a.test", "without a scheme"],
            ),
            route(
                json!({"Host": "https://a.test", "Port": 80}),
                &["Routes[0].Host", "https://a.test"],
            ),
        ),
        bad_input(
            "a route without a port",
            command("service create --route a.test web:1", 2, &["=PORT"]),
            route(json!({"Host": "a.test"}), &["Routes[0].Port", "1 to 65535"]),
        ),
        bad_input(
            "an unknown route option",
            command(
                "service create --route a.test=80,cache web:1",
                2,
                &["cache", "strip-prefix"],
            ),
            route(
                json!({"Host": "a.test", "Port": 80, "Cache": true}),
                &["Routes[0]", "Cache"],
            ),
        ),
        bad_input(
            "ACME for a wildcard",
            None,
            route(
                json!({"Host": "*.a.test", "Port": 80, "Tls": "acme"}),
                &["Routes[0].Tls", "wildcard", "secret:NAME"],
            ),
        ),
        bad_input(
            "a malformed route label",
            None,
            bad_service(
                "/Labels",
                json!({"swarmr.route": "a.test:80"}),
                400,
                &["swarmr.route", "a.test:80", "=PORT"],
            ),
        ),
        bad_input(
            "one port for HTTP and HTTPS",
            None,
            request(
                "POST",
                "/swarm/update?version=0",
                settings,
                400,
                &["Routing.HttpsPort", "443", "different ports"],
            ),
        ),
    ]
}
