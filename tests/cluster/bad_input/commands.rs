//! Tests invalid command lines.

use std::fs;

use super::super::helpers::{cluster, replicated_state};
use super::super::refusal::{BadCommand, command, verify_all};
use super::create_fixtures;

#[test]
fn invalid_service_commands_are_explained() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    create_fixtures(node);
    let before = replicated_state(node).unwrap();
    let table: &[BadCommand] = &[
        // Names.
        command("service create --name -bad web:1", 1, &["-bad"]),
        command(
            "service create --name=_bad web:1",
            1,
            &["_bad", "name", "another"],
        ),
        command(
            "service create --name two.words web:1",
            1,
            &["two.words", "name"],
        ),
        command(
            "service create --name web web:1",
            4,
            &["web", "already exists"],
        ),
        // Counts.
        command(
            "service create --replicas=many web:1",
            2,
            &["--replicas", "many"],
        ),
        command(
            "service create --replicas=-1 web:1",
            2,
            &["--replicas", "-1"],
        ),
        command(
            "service create --mode global --replicas 2 web:1",
            2,
            &["--replicas", "replicated"],
        ),
        command(
            "service create --mode sometimes web:1",
            2,
            &["--mode", "sometimes", "replicated", "global"],
        ),
        command(
            "service create --update-parallelism=-2 web:1",
            2,
            &["--update-parallelism", "-2"],
        ),
        command(
            "service create --update-max-failure-ratio 7 web:1",
            2,
            &["7", "0", "1"],
        ),
        command(
            "service create --restart-max-attempts=-1 web:1",
            2,
            &["--restart-max-attempts", "-1"],
        ),
        command("service scale web", 2, &["web", "="]),
        command("service scale web=many", 2, &["web=many"]),
        command("service scale every=3", 1, &["every", "replicated"]),
        command("service scale nobody=3", 3, &["nobody", "not found"]),
        // Durations.
        command(
            "service create --update-monitor soon web:1",
            2,
            &["--update-monitor", "soon"],
        ),
        command(
            "service create --stop-grace-period=-3s web:1",
            2,
            &["--stop-grace-period", "-3s"],
        ),
        command(
            "service create --restart-delay 1fortnight web:1",
            2,
            &["--restart-delay", "1fortnight"],
        ),
        // Sizes.
        command(
            "service create --limit-memory 12xx web:1",
            2,
            &["--limit-memory", "12xx"],
        ),
        command(
            "service create --limit-memory 1m web:1",
            1,
            &["memory", "4MiB"],
        ),
        command(
            "service create --limit-cpu two web:1",
            2,
            &["--limit-cpu", "two"],
        ),
        command(
            "service create --limit-cpu 0.0001 web:1",
            1,
            &["cpu", "0.001"],
        ),
        // Placement.
        command(
            "service create --constraint node.role web:1",
            1,
            &["node.role", "==", "!="],
        ),
        command("service create --constraint ==x web:1", 1, &["==x"]),
        command(
            "service create --placement-pref zone web:1",
            2,
            &["zone", "spread"],
        ),
        command(
            "service create --network nowhere web:1",
            3,
            &["nowhere", "not found"],
        ),
        // Images.
        command(
            "service create UPPER/Case:1",
            1,
            &["UPPER/Case:1", "lower case"],
        ),
        command(
            "service create web:tag:tag",
            1,
            &["web:tag:tag", "reference"],
        ),
        command("service create", 2, &["IMAGE"]),
        // Ports.
        command("service create --publish 99999:80 web:1", 2, &["99999"]),
        command("service create --publish 80:0 web:1", 2, &["0"]),
        command(
            "service create --publish 18081:80 web:1",
            4,
            &["18081", "web", "another"],
        ),
        // Values from a fixed set.
        command(
            "service create --update-failure-action explode web:1",
            2,
            &["explode", "pause", "continue", "rollback"],
        ),
        command(
            "service create --rollback-failure-action rollback web:1",
            2,
            &["rollback", "pause", "continue"],
        ),
        command(
            "service create --restart-condition never web:1",
            2,
            &["never", "none", "on-failure", "any"],
        ),
        command(
            "service create --endpoint-mode ipvs web:1",
            2,
            &["ipvs", "vip", "dnsrr"],
        ),
        command(
            "service create --update-order middle web:1",
            2,
            &["middle", "start-first", "stop-first"],
        ),
        command(
            "service create --mount type=cloud,target=/x web:1",
            2,
            &["cloud"],
        ),
        command(
            "service create --env =value web:1",
            2,
            &["=value", "NAME=VALUE"],
        ),
        // Objects that do not exist.
        command("service update nobody", 3, &["nobody", "not found"]),
        command("service rollback web", 1, &["web", "previous"]),
        command("service inspect nobody", 3, &["nobody", "not found"]),
        command("service ps nobody", 3, &["nobody", "not found"]),
        command("service rm nobody", 3, &["nobody", "not found"]),
        command(
            "service update --label-rm nothing --env-rm NOTHING --mode global web",
            2,
            &["--mode"],
        ),
        // Output.
        command("service ls --filter color=red", 1, &["color"]),
        command("service ls --filter color", 2, &["color", "="]),
        command("service ls --format {{.Nothing}}", 2, &["Nothing"]),
        command("service ls --format {{.Name", 2, &["template", "}}"]),
        command("service paint web", 2, &["paint"]),
        command("service ls --colour", 2, &["--colour"]),
    ];
    verify_all(table.iter().map(|bad| bad.verify(node))).unwrap();
    assert_eq!(replicated_state(node).unwrap(), before);
}

#[test]
fn other_invalid_commands_are_explained() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    create_fixtures(node);
    let folder = node.state_dir();
    let file = |name: &str, content: &[u8]| {
        let path = folder.parent().unwrap().join(name);
        fs::write(&path, content).unwrap();
        path.display().to_string()
    };
    let good = file("good", b"x");
    let empty = file("empty", b"");
    let big = file("big", &vec![b'x'; 1_024_001]);
    let before = replicated_state(node).unwrap();
    let table: &[BadCommand] = &[
        command("node inspect nobody", 3, &["nobody", "not found"]),
        command("node ps nobody", 3, &["nobody", "not found"]),
        command("node rm nobody", 3, &["nobody", "not found"]),
        command("node promote nobody", 3, &["nobody", "not found"]),
        command(
            "node update --availability asleep self",
            2,
            &["asleep", "active", "pause", "drain"],
        ),
        command(
            "node update --role king self",
            2,
            &["king", "worker", "manager"],
        ),
        command("node ls --filter role=king", 1, &["role", "king"]),
        BadCommand {
            words: vec!["config", "create", "bad/name", &good],
            code: 1,
            phrases: &["bad/name", "name"],
        },
        BadCommand {
            words: vec!["config", "create", "settings", &good],
            code: 4,
            phrases: &["settings", "already exists"],
        },
        BadCommand {
            words: vec!["config", "create", "none", &empty],
            code: 1,
            phrases: &["0 bytes", "larger than 0"],
        },
        BadCommand {
            words: vec!["config", "create", "huge", &big],
            code: 1,
            phrases: &["1024001", "1024000"],
        },
        BadCommand {
            words: vec!["secret", "create", "huge", &big],
            code: 1,
            phrases: &["1024001", "less than 512000"],
        },
        command("config create absent /no/such/file", 1, &["/no/such/file"]),
        command("config create nothing", 2, &["FILE"]),
        command("config inspect nobody", 3, &["nobody", "not found"]),
        command("config rm nobody", 3, &["nobody", "not found"]),
        command(
            "network create -d overlay app",
            4,
            &["app", "already exists"],
        ),
        command(
            "network create -d overlay --subnet 10.0.300.0/24 odd",
            1,
            &["10.0.300.0/24", "ADDRESS/LENGTH"],
        ),
        command(
            "network create -d overlay --subnet 10.77.0.128/25 odd",
            4,
            &["10.77.0.128/25", "overlaps", "app"],
        ),
        command(
            "network create -d overlay --opt encrypted=false odd/name",
            1,
            &["odd/name", "name"],
        ),
        command("network rm nobody", 3, &["nobody", "not found"]),
        command("network rm app", 4, &["app", "in use", "web"]),
        command(
            "network create -d overlay --ingress mesh",
            4,
            &["ingress", "already present"],
        ),
        command("join-token king", 2, &["king", "worker", "manager"]),
        command("swarm update --cert-expiry 5m", 2, &["--cert-expiry", "1h"]),
        command("swarm update --task-history-limit few", 2, &["few"]),
        command("swarm unlock-key", 4, &["no unlock key", "--autolock"]),
        command("no-such-command", 2, &["no-such-command"]),
    ];
    verify_all(table.iter().map(|bad| bad.verify(node))).unwrap();
    assert_eq!(replicated_state(node).unwrap(), before);
}
