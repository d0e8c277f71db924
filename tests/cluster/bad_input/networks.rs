//! Networks that nodes could not create, or that could not carry packets.

use serde_json::{Value, json};

use super::super::refusal::{BadInput, BadRequest, bad_input, command, request};

const MTU: &str = "com.docker.network.driver.mtu";

fn network(field: &str, value: Value, phrases: &'static [&'static str]) -> BadRequest<'static> {
    let mut body = json!({"Name": "odd", "Driver": "overlay"});
    body[field] = value;
    request("POST", "/networks/create", body, 400, phrases)
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    vec![
        bad_input(
            "a subnet of two addresses",
            command(
                "network create -d overlay --subnet 10.5.0.0/31 odd",
                1,
                &["10.5.0.0/31", "length 8 to 29"],
            ),
            network(
                "IPAM",
                json!({"Config": [{"Subnet": "10.5.0.0/31"}]}),
                &["IPAM.Config.Subnet", "length 8 to 29"],
            ),
        ),
        bad_input(
            "the whole address space",
            command(
                "network create -d overlay --subnet 0.0.0.0/0 odd",
                1,
                &["0.0.0.0/0", "length 8 to 29"],
            ),
            network(
                "IPAM",
                json!({"Config": [{"Subnet": "0.0.0.0/0"}]}),
                &["IPAM.Config.Subnet", "length 8 to 29"],
            ),
        ),
        bad_input(
            "a gateway outside of the subnet",
            command(
                "network create -d overlay --subnet 10.5.0.0/24 --gateway 10.6.0.1 odd",
                2,
                &["--gateway 10.6.0.1", "10.5.0.0/24"],
            ),
            network(
                "IPAM",
                json!({"Config": [{"Subnet": "10.5.0.0/24", "Gateway": "10.6.0.1"}]}),
                &["IPAM.Config.Gateway", "10.6.0.1", "inside the subnet"],
            ),
        ),
        bad_input(
            "packets of ten bytes",
            command(
                "network create -d overlay --opt com.docker.network.driver.mtu=10 odd",
                1,
                &[MTU, "from 68 to 65535"],
            ),
            network("Options", json!({(MTU): "10"}), &[MTU, "from 68 to 65535"]),
        ),
    ]
}
