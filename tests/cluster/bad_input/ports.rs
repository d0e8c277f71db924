//! Ports that are invalid or already in use.

use serde_json::{Value, json};

use super::super::refusal::{BadInput, BadRequest, bad_input, command};
use super::bad_service;

fn publish(port: Value, phrases: &'static [&'static str]) -> BadRequest<'static> {
    bad_service("/EndpointSpec/Ports", json!([port]), 400, phrases)
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    vec![
        bad_input(
            "port 65536",
            command("service create --publish 65536:80 web:1", 2, &["65536"]),
            publish(
                json!({"TargetPort": 80, "PublishedPort": 65536}),
                &["PublishedPort", "0 to 65535"],
            ),
        ),
        bad_input(
            "a range that ends before it begins",
            command(
                "service create --publish 80-79:80-79 web:1",
                2,
                &["80-79", "range"],
            ),
            None,
        ),
        bad_input(
            "one published port for two targets",
            command(
                "service create --publish 80:90-91 web:1",
                2,
                &["got 1 published ports and 2 targets"],
            ),
            None,
        ),
        bad_input(
            "a protocol without ports",
            command(
                "service create --publish 80:80/icmp web:1",
                2,
                &["icmp", "tcp", "udp"],
            ),
            publish(
                json!({"TargetPort": 80, "Protocol": "icmp"}),
                &["icmp", "tcp", "udp"],
            ),
        ),
        bad_input(
            "a port twice in a service",
            command(
                "service create --publish 81:80 --publish 81:82 web:1",
                1,
                &["81", "duplicate published ports"],
            ),
            bad_service(
                "/EndpointSpec/Ports",
                json!([{"TargetPort": 80, "PublishedPort": 81}, {"TargetPort": 82, "PublishedPort": 81}]),
                400,
                &["81", "duplicate published ports"],
            ),
        ),
        bad_input(
            "a host port that the routing mesh uses",
            command(
                "service create --publish mode=host,published=18081,target=80 web:1",
                4,
                &["18081", "service web", "another"],
            ),
            publish(
                json!({"TargetPort": 80, "PublishedPort": 18081, "PublishMode": "host"}),
                &["18081", "service web", "another"],
            ),
        ),
        bad_input(
            "a port that is reserved for cluster traffic",
            command(
                "service create --publish 4789:80/udp web:1",
                1,
                &["4789/udp", "nodes", "unencrypted overlay networks"],
            ),
            publish(
                json!({"TargetPort": 80, "PublishedPort": 2378, "Protocol": "udp"}),
                &["2378/udp", "nodes", "for encrypted overlay networks"],
            ),
        ),
        bad_input(
            "an IPv6 address without brackets",
            command(
                "service create --publish ::1:80:80 web:1",
                2,
                &["brackets", "[::1]:80:80"],
            ),
            None,
        ),
    ]
}
