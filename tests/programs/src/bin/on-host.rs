//! Runs a command on a fresh test host that has an engine with the tests' images.
//!
//! `DOCKER_HOST` is swarmr's socket, or the engine's own with `--engine`: so a client's own tests, or a
//! few commands by hand, show how the two differ. Exits as the command does.
//!
//! `--copy` gives each host its own copies of the programs, so that the command may upgrade swarmr.
//!
//! `--peer` adds a second host of the same kind. Its socket is `PEER_DOCKER_HOST`. The hosts'
//! addresses are `HOST_ADDRESS` and `PEER_ADDRESS`.
//!
//! With `--reboot`, the first host loses power once the command has succeeded. When it is up again,
//! the command runs a second time, with `HOST_REBOOTED` set.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread;

use anyhow::{Context, Result, bail};
use testhosts::{Hosts, Setup};

const USAGE: &str = "on-host --swarmr PATH|--engine [--copy] [--peer|--reboot] COMMAND [WORD...]";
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
    let copy_programs = args.next_if_eq("--copy").is_some();
    let has_peer = args.next_if_eq("--peer").is_some();
    let reboots = !has_peer && args.next_if_eq("--reboot").is_some();
    let program = args.next().context(USAGE)?;
    let words: Vec<String> = args.collect();
    // Docker's own swarm mode refuses engines whose containers outlive them.
    let setup = Setup {
        swarmr: swarmr.clone(),
        live_restore: swarmr.is_some(),
        copy_programs,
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
    let host = &hosts[0];
    let new_command = || -> Result<Command> {
        let mut command = host.command()?;
        command
            .arg(&program)
            .args(&words)
            .env("HOST_ADDRESS", host.address().to_string())
            .env("DOCKER_HOST", format!("unix://{socket}"));
        Ok(command)
    };
    let mut command = new_command()?;
    if has_peer {
        relay(&host.path(PEER_SOCKET)?, hosts[1].path(socket)?)?;
        command
            .env("PEER_DOCKER_HOST", format!("unix://{PEER_SOCKET}"))
            .env("PEER_ADDRESS", hosts[1].address().to_string());
    }
    let mut status = command.status().with_context(|| format!("run {program}"))?;
    if reboots && status.success() {
        host.power_off()?;
        host.power_on()?;
        host.start_engine()?;
        if swarmr.is_some() {
            host.start_daemon(&[])?;
        }
        status = new_command()?
            .env("HOST_REBOOTED", "1")
            .status()
            .with_context(|| format!("run {program} after the reboot"))?;
    }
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
