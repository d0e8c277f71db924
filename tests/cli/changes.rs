//! Tests of CLI commands that change state, against a stateful daemon.

use serde_json::Value;

use super::against_api::swarmr;
use crate::api::harness::{Server, run};

/// Runs `swarmr`, asserts that it succeeds, and returns its output.
async fn run_swarmr(server: &Server, arguments: &[&str]) -> String {
    let (success, stdout, stderr) = run(swarmr(), server, arguments).await;
    assert!(success, "{arguments:?}: {stderr}");
    stdout
}

#[tokio::test]
async fn service_actions_work_from_the_cli() {
    let server = Server::manager();
    let create = "service create -d --name web --replicas 2 --update-steps 50%,100% \
        --update-progress-deadline 2m --rollback-progress-deadline 0 --update-step-delay 1h \
        --restart-delay 1s --restart-max-delay 1m --restart-backoff 3 --restart-reset 5m \
        --revisions-limit 4 web:1";
    run_swarmr(&server, &create.split_whitespace().collect::<Vec<_>>()).await;
    let shown = run_swarmr(&server, &["service", "inspect", "web"]).await;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let minute = 60_000_000_000_i64;
    assert_eq!(
        shown[0]["Spec"]["Swarmr"],
        serde_json::json!({
            "Update": {
                "ProgressDeadline": 2 * minute, "Steps": ["50%", "100%"], "StepDelay": 60 * minute
            },
            "Rollback": {"ProgressDeadline": 0},
            "Restart": {"MaxDelay": minute, "Backoff": 3.0, "Reset": 5 * minute},
            "RevisionsLimit": 4
        })
    );
    run_swarmr(
        &server,
        &["service", "update", "-d", "--image", "web:2", "web"],
    )
    .await;
    let history = run_swarmr(&server, &["service", "history", "web"]).await;
    assert!(history.contains("2 (current)"), "{history}");
    assert!(history.contains("image web:1 to web:2"), "{history}");
    run_swarmr(&server, &["service", "pause", "web"]).await;
    let (success, _, stderr) = run(swarmr(), &server, &["service", "promote", "-d", "web"]).await;
    assert!(
        !success && stderr.contains("does not wait for a promotion"),
        "{stderr}"
    );
    run_swarmr(&server, &["service", "resume", "-d", "web"]).await;
    run_swarmr(
        &server,
        &["service", "rollback", "-d", "--to-revision", "1", "web"],
    )
    .await;
    let first = run_swarmr(&server, &["service", "inspect", "--revision", "2", "web"]).await;
    assert!(first.contains("web:2"), "{first}");
    let pretty = ["service", "inspect", "--pretty", "--revision", "2", "web"];
    assert!(run_swarmr(&server, &pretty).await.contains("web:2"));
    run_swarmr(&server, &["service", "stop", "web"]).await;
    let list = run_swarmr(&server, &["service", "ls"]).await;
    assert!(list.contains("0/2 (stopped)"), "{list}");
    run_swarmr(&server, &["service", "start", "-d", "web"]).await;
    let (success, _, stderr) = run(swarmr(), &server, &["service", "restart", "-d", "web"]).await;
    assert!(!success && stderr.contains("is not finished"), "{stderr}");
    run_swarmr(
        &server,
        &["service", "update", "-d", "--update-steps", "none", "web"],
    )
    .await;
    let shown = run_swarmr(&server, &["service", "inspect", "web"]).await;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let update = &shown[0]["Spec"]["Swarmr"]["Update"];
    assert_eq!(update.get("Steps"), None, "{update}");
    assert_eq!(update["ProgressDeadline"], 2 * minute);
}

#[tokio::test]
async fn new_file_content_triggers_a_rollout_and_labels_do_not() {
    let server = Server::manager();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("payload");
    std::fs::write(&file, "hello").unwrap();
    let file = file.to_str().unwrap();
    for kind in ["secret", "config"] {
        let inspect = [kind, "inspect", "-f", "{{.ID}} {{json .Spec.Labels}}", "it"];
        let old = run_swarmr(&server, &[kind, "create", "-l", "a=b", "it", file]).await;
        let flag = format!("--{kind}");
        let create = [
            "service", "create", "-d", "--name", kind, &flag, "it", "web:1",
        ];
        run_swarmr(&server, &create).await;
        let labels = ["--label-add", "c=d", "--label-rm", "a"];
        run_swarmr(&server, &[&[kind, "update", "it"], &labels[..]].concat()).await;
        let shown = run_swarmr(&server, &inspect).await;
        assert_eq!(shown.trim(), format!("{} {{\"c\":\"d\"}}", old.trim()));
        let (success, new, output) = run(swarmr(), &server, &[kind, "update", "it", file]).await;
        assert!(success && new != old, "{output}");
        assert!(
            output.contains(&format!("services that use it: {kind}")),
            "{output}"
        );
        let shown = run_swarmr(&server, &inspect).await;
        assert_eq!(shown.trim(), format!("{} {{\"c\":\"d\"}}", new.trim()));
        let (success, _, output) = run(swarmr(), &server, &[kind, "update", "it"]).await;
        assert!(!success && output.contains("nothing to change"), "{output}");
    }
}
