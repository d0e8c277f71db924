//! Files with characters that an editor does not show.

use std::process::Command;

use serde_json::{Value, json};

use super::canned::Canned;

fn last_body(daemon: &Canned) -> Value {
    serde_json::from_str(&daemon.received().pop().unwrap().body).unwrap()
}

#[test]
fn an_env_file_comes_before_the_flags_and_its_problems_have_a_line() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.env").display().to_string();
    let daemon = Canned::start(&[("POST /services/create", &[(201, r#"{"ID":"web"}"#)])]);
    let create = [
        "service",
        "create",
        "-d",
        "--no-resolve-image",
        "-e",
        "A=2",
        "--env-file",
        &file,
        "web",
    ];
    std::fs::write(&file, "A=1\r\nNOT_SET_ANYWHERE\nB=1 \n").unwrap();
    let result = daemon.run(&create);
    assert!(
        result
            .stderr
            .contains("a.env:3: B: the value ends with white space"),
        "{}",
        result.stderr
    );
    assert_eq!(
        last_body(&daemon)["TaskTemplate"]["ContainerSpec"]["Env"],
        json!(["A=1", "B=1 ", "A=2"])
    );
    std::fs::write(&file, "\na b=c\n").unwrap();
    let result = daemon.run(&create);
    assert!(
        result.code == 2 && result.stderr.contains("a.env:2: \"a b\""),
        "{}",
        result.stderr
    );
}

#[test]
fn a_password_keeps_its_spaces_with_a_warning_and_loses_blank_lines() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("password");
    for (text, password) in [("\u{feff}a b\r\n  \r\n", "a b"), ("a \n", "a ")] {
        std::fs::write(&file, text).unwrap();
        let daemon = Canned::start(&[]);
        let output = Command::new(env!("CARGO_BIN_EXE_swarmr"))
            .env("SWARMR_SOCKET", daemon.socket())
            .args([
                "registry",
                "login",
                "-u",
                "me",
                "--password-stdin",
                "registry.example",
            ])
            .stdin(std::fs::File::open(&file).unwrap())
            .output()
            .unwrap();
        assert_eq!(last_body(&daemon)["Password"], password);
        let warns = String::from_utf8_lossy(&output.stderr).contains("ends with white space");
        assert_eq!(warns, password.ends_with(' '));
    }
}
