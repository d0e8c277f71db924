//! The daemon's messages to systemd's watchdog, as `sd_notify(3)` defines them.

use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

use anyhow::Result;

use super::helpers::WAIT_LIMIT;

/// Starts a daemon as systemd does, with further `variables`, and returns its first two messages.
fn first_messages(variables: &[(&str, &str)]) -> Result<Vec<String>> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(WAIT_LIMIT))?;
    let script = "export SYSTEMD_EXEC_PID=$$ WATCHDOG_PID=$$; \
        exec \"$0\" daemon --engine fake --state-dir \"$1/state\" --socket \"$1/socket\"";
    let mut daemon = Command::new("sh")
        .args(["-c", script, env!("CARGO_BIN_EXE_swarmr")])
        .arg(directory.path())
        .env("NOTIFY_SOCKET", &path)
        .envs(variables.iter().copied())
        .stderr(Stdio::null())
        .spawn()?;
    let receive = || {
        let mut buffer = [0; 100];
        let length = socket.recv(&mut buffer)?;
        Ok(str::from_utf8(&buffer[..length])?.trim().to_owned())
    };
    let messages = (0..2).map(|_| receive()).collect();
    daemon.kill()?;
    daemon.wait()?;
    messages
}

#[test]
fn the_daemon_turns_the_watchdog_on() {
    let messages = first_messages(&[]).unwrap();
    assert_eq!(messages, ["WATCHDOG_USEC=120000000", "WATCHDOG=1"]);
}

#[test]
fn the_timeout_of_the_unit_takes_precedence() {
    let messages = first_messages(&[("WATCHDOG_USEC", "400000")]).unwrap();
    assert_eq!(messages, ["WATCHDOG=1", "WATCHDOG=1"]);
}
