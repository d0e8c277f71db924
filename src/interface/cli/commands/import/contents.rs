//! The contents of imported secrets, read from files or prompted for on the terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use swarmr_compose::import::Swarm;
use swarmr_spec::secret::SecretPayload;
use tokio::sync::oneshot;

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// Secret contents by secret name.
#[derive(Debug, Default)]
pub(super) struct Contents(BTreeMap<String, SecretPayload>);

impl Contents {
    pub(super) fn read(
        named: &[(String, String)],
        dir: Option<&Path>,
        docker_swarm: &Swarm,
    ) -> Result<Self, Failure> {
        let known: BTreeSet<&String> = docker_swarm
            .secrets
            .iter()
            .map(|it| &it.spec.name)
            .collect();
        let mut files: BTreeMap<&String, PathBuf> = BTreeMap::new();
        if let Some(dir) = dir {
            let listed = fs::read_dir(dir);
            listed.map_err(|error| Failure::error(format!("{}: {error}", dir.display())))?;
            let candidates = known.iter().map(|name| (*name, dir.join(name)));
            files.extend(candidates.filter(|(_, file)| file.is_file()));
        }
        for (name, file) in named {
            if !known.contains(name) {
                let message = format!("Docker Swarm has no secret {name}");
                return Err(Failure::new(Exit::NotFound, message));
            }
            files.insert(name, PathBuf::from(file));
        }
        let read = |(name, file): (&String, PathBuf)| match fs::read(&file) {
            Ok(bytes) => Ok((name.clone(), SecretPayload::new(bytes))),
            Err(error) => {
                let file = file.display();
                Err(Failure::error(format!("secret file {file}: {error}")))
            }
        };
        files
            .into_iter()
            .map(read)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.0.keys().cloned().collect()
    }

    pub(super) fn get(&self, name: &str) -> Option<&SecretPayload> {
        self.0.get(name)
    }

    /// Prompts for the missing secrets if there is a terminal. Returns whether any were entered.
    pub(super) async fn prompt_for_missing(
        &mut self,
        context: &Context,
        missing: &BTreeSet<&str>,
    ) -> Result<bool, Failure> {
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            return Ok(false);
        }
        let before = self.0.len();
        for name in missing {
            context.say(&format!(
                "Enter the content of secret {name} (one line, not echoed; leave empty to skip):"
            ));
            let line = read_hidden_line().await?;
            if !line.is_empty() {
                self.0.insert((*name).to_owned(), SecretPayload::new(line));
            }
        }
        Ok(self.0.len() > before)
    }
}

/// Reads a line from the terminal with echo off. Restores echo even after an interrupt.
async fn read_hidden_line() -> Result<String, Failure> {
    let run_stty = |word: &str| {
        let mut stty = Command::new("stty");
        let status = stty.arg(word).stdin(Stdio::inherit()).status();
        status.is_ok_and(|status| status.success())
    };
    if !run_stty("-echo") {
        return Err(Failure::error("cannot disable terminal echo")
            .next("Provide the content with --secret NAME=FILE."));
    }
    let (sender, line) = oneshot::channel();
    // Use a detached thread, so that the blocking read cannot delay process exit.
    std::thread::spawn(move || {
        let mut line = String::new();
        let read = io::stdin().read_line(&mut line).map(|_| line);
        // The receiver is gone after an interrupt.
        drop(sender.send(read));
    });
    let read = tokio::select! {
        read = line => read.ok(),
        _ = tokio::signal::ctrl_c() => None,
    };
    run_stty("echo");
    match read {
        Some(Ok(line)) => Ok(line.trim_end_matches(['\r', '\n']).to_owned()),
        Some(Err(error)) => Err(Failure::error(format!("standard input: {error}"))),
        None => Err(Failure::new(
            Exit::Interrupted,
            "interrupted: nothing was changed",
        )),
    }
}
