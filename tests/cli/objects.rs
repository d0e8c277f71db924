//! Tests of `swarmr namespace`, `swarmr selector` and `swarmr network policy`.

use serde_json::{Value, json};

use super::canned::{Canned, NODE};
use super::services::SERVICE;

fn team() -> Value {
    json!({
        "Version": {"Index": 7},
        "Spec": {"Name": "team", "Labels": {"a": "1\u{1b}"}, "Quota": {"Tasks": 10, "Services": 4}, "Weight": 2},
        "Usage": [{"Resource": swarmr_spec::namespace::QuotaResource::Tasks, "Used": 3, "Limit": 10}],
        "DominantShare": 0.25, "WaitingTasks": 1
    })
}

fn daemon() -> Canned {
    let front = json!({
        "Version": {"Index": 8},
        "Spec": {
            "Name": "team_front", "Network": "n1", "Selector": {"MatchLabels": {"colour": "blue"}},
            "Ports": [{"Protocol": "tcp", "Port": 80, "Target": 8080}, {"Protocol": "udp", "Port": 53}], "Sticky": true
        },
        "NetworkName": "team_net", "VirtualIP": "10.0.1.2",
        "Members": [{"TaskID": "e".repeat(25), "Name": "team_blue.1", "ServiceID": SERVICE, "NodeID": NODE, "Address": "10.0.1.3", "Ready": false}]
    });
    let db = json!({"Version": {"Index": 9}, "Spec": {"Name": "db", "Ingress": [], "Egress": [{}]}, "Services": ["db"]});
    Canned::with_json(&[
        ("GET /swarmr/v1/namespaces/team", team()),
        (
            "GET /swarmr/v1/namespaces",
            json!([team(), {"Spec": {"Name": "default"}}]),
        ),
        ("GET /swarmr/v1/selector-services/team_front", front.clone()),
        ("GET /swarmr/v1/selector-services", json!([front])),
        ("GET /swarmr/v1/network-policies/db", db.clone()),
        ("GET /swarmr/v1/network-policies", json!([db])),
        ("POST /swarmr/v1/", json!({"ID": "written"})),
        ("DELETE /swarmr/v1/namespaces/team", json!({})),
    ])
}

fn normalized_lines(text: &str) -> Vec<String> {
    let line = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    text.lines().map(line).collect()
}

#[test]
fn objects_are_listed_and_inspected() {
    let daemon = daemon();
    assert_eq!(daemon.output("namespace ls -q"), "default\nteam\n");
    assert_eq!(
        normalized_lines(&daemon.output("namespace ls"))[2],
        "team 3/10 2 25% 1"
    );
    assert_eq!(
        normalized_lines(&daemon.output("-n team selector ls")),
        [
            "NAME SELECTOR NETWORK ADDRESS PORTS MEMBERS",
            "front colour=blue net 10.0.1.2 80->8080/tcp, 53/udp 0/1"
        ]
    );
    assert_eq!(
        normalized_lines(&daemon.output("network policy ls"))[1],
        "db all tasks denied 1 rule db"
    );
    assert_eq!(daemon.output("-n team network policy ls -q"), "");
    assert_eq!(
        daemon.output("namespace inspect -f {{.Spec.Weight}} team"),
        "2\n"
    );
    for (line, shown) in [
        ("namespace inspect --pretty team", " a=1\\u{1b}\n"),
        ("namespace inspect --pretty team", " tasks: 3/10\n"),
        (
            "-n team selector inspect --pretty front",
            " team_blue.1 10.0.1.3 (not ready)\n",
        ),
        ("network policy inspect --pretty db", "1 rule\n all\n"),
    ] {
        let output = daemon.output(line);
        assert!(output.contains(shown), "{line}: {output}");
    }
}

#[test]
fn a_namespace_is_created_changed_and_removed() {
    let daemon = daemon();
    let line = "namespace create team --quota tasks=10 --default-limit-memory 1k --max-priority -1 --shared-network edge";
    assert_eq!(daemon.output(line), "written\n");
    let sent = daemon.sent("POST /swarmr/v1/namespaces/create");
    assert_eq!(sent["Quota"], json!({"Tasks": 10}));
    assert_eq!(sent["DefaultLimits"], json!({"MemoryBytes": 1024}));
    assert_eq!(sent["MaxPriority"], -1);
    assert_eq!(sent["SharedNetworks"], json!(["edge"]));

    daemon.output(
        "namespace update team --quota tasks=none,secrets=2 --weight none --label-add b=2 --label-rm a",
    );
    let sent = daemon.sent("POST /swarmr/v1/namespaces/team/update?version=7");
    assert_eq!(sent["Quota"], json!({"Services": 4, "Secrets": 2}));
    assert_eq!(sent["Labels"], json!({"b": "2"}));
    assert_eq!(sent["Weight"], Value::Null);

    let result = daemon.run_line("namespace rm gone team");
    assert_eq!((result.code, result.stdout.as_str()), (3, "team\n"));
}

#[test]
fn an_update_is_retried_on_the_newer_version() {
    let mut newer = team();
    newer["Version"]["Index"] = json!(8);
    let stale = r#"{"message":"update out of sequence","code":"stale"}"#;
    let daemon = Canned::start(&[
        (
            "GET",
            &[(200, &team().to_string()), (200, &newer.to_string())],
        ),
        ("POST", &[(409, stale), (200, r#"{"ID":"team"}"#)]),
    ]);
    daemon.output("namespace update team --weight 3");
    assert!(daemon.last_line().ends_with("/team/update?version=8"));
}

#[test]
fn a_selector_service_keeps_what_an_update_does_not_name() {
    let daemon = daemon();
    daemon.output(
        "-n team selector create front --selector a=b --network net --port 80:http --headless",
    );
    let sent = daemon.sent("POST /swarmr/v1/selector-services/create");
    assert_eq!(sent["Name"], "team_front");
    assert_eq!(sent["Network"], "team_net");
    assert_eq!(sent["Ports"][0]["Target"], "http");
    assert_eq!(sent["Headless"], true);

    daemon.output(
        "-n team selector update front --selector colour=green --port-rm 53/udp --port-add 80:9090",
    );
    let sent = daemon.sent("POST /swarmr/v1/selector-services/team_front/update?version=8");
    assert_eq!(
        sent["Selector"],
        json!({"MatchLabels": {"colour": "green"}})
    );
    assert_eq!(sent["Ports"].as_array().unwrap().len(), 1);
    assert_eq!(sent["Ports"][0]["Target"], 9090);
    assert_eq!(
        (&sent["Network"], &sent["Sticky"]),
        (&json!("n1"), &json!(true))
    );
}

#[test]
fn a_policy_distinguishes_denied_from_unrestricted() {
    let daemon = daemon();
    let rules = |line: &str| {
        daemon.output(&format!("network policy {line}"));
        let sent = daemon.sent("POST");
        ["Ingress", "Egress"].map(|direction| sent[direction].as_array().map(Vec::len))
    };
    assert_eq!(rules("create db --deny-ingress"), [Some(0), None]);
    assert_eq!(
        rules("create db --egress nodes --egress port=53/udp"),
        [None, Some(2)]
    );
    assert_eq!(
        rules("update db --ingress tasks=app=api;port=5432"),
        [Some(1), Some(1)]
    );
    assert_eq!(
        rules("update db --unrestrict-ingress --deny-egress"),
        [None, Some(0)]
    );
}

#[test]
fn bad_input_writes_nothing() {
    let daemon = daemon();
    for (line, code, expected_text) in [
        ("namespace create a --quota cpus=1", 2, "--quota"),
        ("namespace create a --weight -1", 2, "-1"),
        (
            "namespace update team --shared-network-rm x",
            3,
            "namespace team: --shared-network-rm x",
        ),
        ("selector create a --network n", 2, "--selector"),
        (
            "selector create a --network n --selector a=b --port 70000",
            2,
            "--port",
        ),
        ("selector update team_front --port-rm 53", 3, "--port-rm 53"),
        ("network policy create a", 2, "restricts nothing"),
        ("network policy create a --ingress from=x", 2, "--ingress"),
        (
            "network policy create a --ingress all --deny-ingress",
            2,
            "cannot be used with",
        ),
    ] {
        daemon.assert_fails(line, code, expected_text);
    }
    assert!(
        daemon
            .received()
            .iter()
            .all(|it| it.line.starts_with("GET "))
    );
}
