//! The program without the daemon. `scripts/test client` runs it against clusters.

use std::process::Command;

#[test]
fn commands_for_the_local_host_show_their_ssh_form() {
    for command in ["daemon", "check", "init", "swarm init"] {
        let output = Command::new(env!("CARGO_BIN_EXE_swarmr-cli"))
            .args(command.split(' '))
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{command}: {error}");
        assert!(error.contains("swarmr init ssh://"), "{command}: {error}");
    }
}
