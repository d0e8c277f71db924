//! Tests of behaviour common to all commands: output, errors and exit codes.

use super::canned::{Canned, run_with};

#[test]
fn an_inspected_object_is_printed_as_it_was_sent() {
    let body = r#"{"ID":"x","Zebra":1,"Apple":{"b":[],"a":{}}}"#;
    let daemon = Canned::start(&[("GET /services/x", &[(200, body)])]);
    let result = daemon.run(&["service", "inspect", "x"]);
    assert_eq!(
        result.stdout,
        "[\n    {\n        \"ID\": \"x\",\n        \"Zebra\": 1,\n        \"Apple\": {\n            \
         \"b\": [],\n            \"a\": {}\n        }\n    }\n]\n"
    );
    let result = daemon.run(&[
        "service",
        "inspect",
        "-f",
        "{{.Zebra}} {{json .Apple}}",
        "x",
    ]);
    assert_eq!(result.stdout, "1 {\"b\":[],\"a\":{}}\n");
}

#[test]
fn command_continues_after_a_failure_and_reports_all() {
    let body = r#"{"ID":"x"}"#;
    let daemon = Canned::start(&[
        ("GET /configs/here", &[(200, body)]),
        (
            "GET /configs/gone",
            &[(404, r#"{"message":"config gone not found"}"#)],
        ),
        (
            "GET /configs/lost",
            &[(404, r#"{"message":"config lost not found"}"#)],
        ),
    ]);
    let result = daemon.run(&["config", "inspect", "-f", "{{.ID}}", "gone", "here", "lost"]);
    assert_eq!(result.code, 3);
    assert_eq!(result.stdout, "x\n");
    assert_eq!(
        result.stderr,
        "swarmr: config gone not found\nswarmr: config lost not found\n"
    );
}

#[test]
fn exit_code_reflects_the_error_kind() {
    let refusals: [(u16, &str, i32); 8] = [
        (400, r#"{"message":"name: got \"\": wrong"}"#, 1),
        (404, r#"{"message":"service x not found"}"#, 3),
        (409, r#"{"message":"in use"}"#, 4),
        (403, r#"{"message":"no"}"#, 5),
        (503, r#"{"message":"no quorum","code":"no-quorum"}"#, 6),
        (
            503,
            r#"{"message":"not a manager","code":"not-manager"}"#,
            4,
        ),
        (500, r#"{"message":"maybe","code":"outcome-unknown"}"#, 7),
        (501, r#"{"message":"not built","code":"not-built"}"#, 1),
    ];
    for (status, body, code) in refusals {
        let daemon = Canned::start(&[("DELETE /services/x", &[(status, body)])]);
        let result = daemon.run(&["service", "rm", "x"]);
        assert_eq!(result.code, code, "{status} {body}: {}", result.stderr);
        assert!(result.stderr.starts_with("swarmr: "), "{}", result.stderr);
        assert_eq!(result.stdout, "");
    }
    let nowhere = std::path::Path::new("/nonexistent/docker.sock");
    let result = run_with(nowhere, &["service", "ls"]);
    assert_eq!(result.code, 6);
    assert!(
        result.stderr.contains("the daemon is not running"),
        "{}",
        result.stderr
    );
    assert!(result.stderr.contains("swarmr daemon"), "{}", result.stderr);
    assert_eq!(run_with(nowhere, &["service", "scale", "web=-1"]).code, 2);
    assert_eq!(run_with(nowhere, &["no-such-command"]).code, 2);
    assert_eq!(run_with(nowhere, &["--help"]).code, 0);
}

#[test]
fn completions_are_printed_without_a_daemon() {
    let nowhere = std::path::Path::new("/nonexistent/docker.sock");
    for shell in ["bash", "zsh", "fish"] {
        let result = run_with(nowhere, &["completion", shell]);
        assert_eq!(result.code, 0);
        assert!(result.stdout.contains("swarmr"), "{shell}");
    }
}
