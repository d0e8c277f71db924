//! Runs a command on a fresh test host that has an engine with the tests' images.
//!
//! `DOCKER_HOST` is swarmr's socket, or the engine's own with `--engine`: so a client's own tests, or a
//! few commands by hand, show how the two differ. Exits as the command does.
//!
//! `--peer` adds a second host of the same kind. Its socket is `PEER_DOCKER_HOST`. The hosts'
//! addresses are `HOST_ADDRESS` and `PEER_ADDRESS`.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;

use anyhow::{Context, Result, bail};
use testhosts::{Hosts, Setup};

const USAGE: &str = "on-host --swarmr PATH|--engine [--peer] COMMAND [WORD...]";
const PEER_SOCKET: &str = "/run/peer.sock";

fn main() -> ExitCode {
    match run() {
        Ok(code) => code,
        Err(error) => {
            eprintln!("on-host: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<ExitCode> {
    let mut args = std::env::args().skip(1).peekable();
    let swarmr = match args.next().as_deref() {
        Some("--swarmr") => Some(PathBuf::from(args.next().context(USAGE)?)),
        Some("--engine") => None,
        _ => bail!(USAGE),
    };
    let has_peer = args.next_if_eq("--peer").is_some();
    let program = args.next().context(USAGE)?;
    // Docker's own swarm mode refuses engines whose containers outlive them.
    let setup = Setup {
        swarmr: swarmr.clone(),
        live_restore: swarmr.is_some(),
        ..Setup::engines(1 + u8::from(has_peer))
    };
    let hosts = Hosts::with_engines(&setup)?;
    let socket = match swarmr {
        Some(_) => {
            hosts.each(|host| host.start_daemon(&[]))?;
            "/run/swarmr/docker.sock"
        }
        None => "/run/docker.sock",
    };
    let mut command = hosts[0].command()?;
    command.env("HOST_ADDRESS", hosts[0].address().to_string());
    if has_peer {
        relay(&hosts[0].path(PEER_SOCKET)?, hosts[1].path(socket)?)?;
        command
            .env("PEER_DOCKER_HOST", format!("unix://{PEER_SOCKET}"))
            .env("PEER_ADDRESS", hosts[1].address().to_string());
    }
    let status = command
        .arg(&program)
        .args(args)
        .env("DOCKER_HOST", format!("unix://{socket}"))
        .status()
        .with_context(|| format!("run {program}"))?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Forwards connections to a socket of another host, whose files the command cannot see.
fn relay(listen: &Path, target: PathBuf) -> Result<()> {
    let listener = UnixListener::bind(listen).context("listen on the peer's socket")?;
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            // A failed connection is closed, which the client reports.
            if let Ok(server) = UnixStream::connect(&target) {
                thread::spawn(move || {
                    thread::scope(|scope| {
                        scope.spawn(|| forward(&client, &server));
                        forward(&server, &client);
                    });
                });
            }
        }
    });
    Ok(())
}

fn forward(mut from: &UnixStream, mut to: &UnixStream) {
    let _ = io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Write);
}
