//! Tests of `swarmr secret` on a terminal.

use std::process::{Command, Stdio};

use super::canned::Canned;

#[test]
fn secret_prompt_explains_how_to_end_input() {
    let daemon = Canned::start(&[("POST /secrets/create", &[(201, r#"{"ID":"new"}"#)])]);
    // Run on a pseudo-terminal whose only input is EOF.
    let create = format!("'{}' secret create key -", env!("CARGO_BIN_EXE_swarmr"));
    let output = Command::new("timeout")
        .args(["--signal=KILL", "60", "script", "--quiet", "--command"])
        .args([&create, "/dev/null"])
        .env("SWARMR_SOCKET", daemon.socket())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("Ctrl-D") && text.contains("new"), "{text}");
}
