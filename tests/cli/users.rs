//! Tests of `swarmr user`.

use std::io::{Read as _, Write as _};
use std::process::{Child, Command, Stdio};

use serde_json::json;

use super::canned::Canned;

fn daemon() -> Canned {
    let at = "2026-11-23T02:29:50Z";
    let ann = json!({"Name": "ann", "Role": "admin", "CreatedAt": at, "UpdatedAt": at});
    Canned::with_json(&[
        ("GET /swarmr/v1/users", json!([ann])),
        ("POST /swarmr/v1/users/", json!({})),
        ("DELETE /swarmr/v1/users/ann", json!({})),
    ])
}

fn spawn(daemon: &Canned, arguments: &[&str]) -> Child {
    Command::new("timeout")
        .args(["--signal=KILL", "60"])
        .args(arguments)
        .env("SWARMR_SOCKET", daemon.socket())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

#[test]
fn users_are_created_changed_listed_and_removed() {
    let daemon = daemon();
    let program = env!("CARGO_BIN_EXE_swarmr");
    let mut child = spawn(
        &daemon,
        &[
            program,
            "user",
            "create",
            "--role=admin",
            "--password-stdin",
            "ann",
        ],
    );
    child
        .stdin
        .take()
        .unwrap()
        .write_all(b"two words\n")
        .unwrap();
    assert_eq!(child.wait_with_output().unwrap().stdout, b"ann\n");
    assert_eq!(
        daemon.sent("POST /swarmr/v1/users/create"),
        json!({"Name": "ann", "Role": "admin", "Password": "two words"})
    );
    daemon.run_line("user update --role viewer ann");
    assert_eq!(
        daemon.sent("POST /swarmr/v1/users/ann/update"),
        json!({"Role": "viewer"})
    );
    assert_eq!(
        daemon
            .run_line("user ls --format {{.Name}}:{{.Role}}")
            .stdout,
        "ann:admin\n"
    );
    assert_eq!(daemon.run_line("user rm ann").stdout, "ann\n");
}

#[test]
fn a_password_is_never_an_argument_and_never_empty() {
    let daemon = daemon();
    for (line, expected_text) in [
        ("user create --role admin ann", "Use --password-stdin."),
        (
            "user create --role admin --password-stdin ann",
            "the password is empty",
        ),
        (
            "user create --role admin --password x ann",
            "unexpected argument",
        ),
        ("user update ann", "--password-prompt"),
    ] {
        let result = daemon.run_line(line);
        assert_eq!(result.code, 2, "{line}");
        assert!(
            result.stderr.contains(expected_text),
            "{line}: {}",
            result.stderr
        );
    }
    assert!(daemon.received().is_empty());
}

#[test]
fn password_prompt_repeats_without_echo() {
    for (second, is_created) in [("hidden-1\n", true), ("hidden-2\n", false)] {
        let daemon = daemon();
        let create = format!(
            "'{}' user create --role admin ann",
            env!("CARGO_BIN_EXE_swarmr")
        );
        let mut child = spawn(
            &daemon,
            &["script", "--quiet", "--command", &create, "/dev/null"],
        );
        let mut input = child.stdin.take().unwrap();
        let mut output = child.stdout.take().unwrap();
        let mut screen = String::new();
        for (prompt, answer) in [("Password: ", "hidden-1\n"), ("the password: ", second)] {
            while !screen.ends_with(prompt) {
                let mut byte = [0];
                output.read_exact(&mut byte).expect(prompt);
                screen.push(byte[0].into());
            }
            input.write_all(answer.as_bytes()).unwrap();
        }
        output.read_to_string(&mut screen).unwrap();
        child.wait().unwrap();
        assert!(!screen.contains("hidden"), "{screen}");
        assert_eq!(
            screen.contains("the passwords differ"),
            !is_created,
            "{screen}"
        );
        assert_eq!(daemon.received().len(), usize::from(is_created));
        if is_created {
            assert_eq!(daemon.sent("POST")["Password"], "hidden-1");
        }
    }
}
