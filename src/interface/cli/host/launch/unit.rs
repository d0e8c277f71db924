//! The systemd unit, and the drop-in file that holds the daemon options of `init` and `join`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use swarmr_os::systemd::quote;

use crate::connect::options::Global;
use crate::connect::options::MachineFlags;
use crate::output::failure::{Exit, Failure};

pub(crate) const UNIT: &str = "swarmr.service";
/// In systemd's order of precedence. The first is the administrator's.
const DIRECTORIES: [&str; 4] = [
    "etc/systemd/system",
    "run/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
];
const DROP_INS: &str = "swarmr.service.d";
const OPTIONS: &str = "daemon-options.conf";
const START: &str = "ExecStart=";

/// Returns whether the systemd unit should run this daemon. A daemon with both a custom socket and
/// a custom state directory may be a second one on the host, so it runs outside the unit.
pub(crate) fn applies(global: &Global, machine: &MachineFlags) -> bool {
    global.is_default_socket() || machine.is_default_state_dir()
}

/// systemd's unit directories.
#[derive(Debug)]
pub(crate) struct Units {
    directories: [PathBuf; 4],
}

impl Units {
    /// `None` if the host does not run systemd.
    pub(crate) fn of_host() -> Option<Self> {
        let runs = Path::new("/run/systemd/system").is_dir();
        runs.then(|| Self::under(Path::new("/")))
    }

    fn under(root: &Path) -> Self {
        Self {
            directories: DIRECTORIES.map(|directory| root.join(directory)),
        }
    }

    pub(crate) fn is_installed(&self) -> bool {
        self.unit_file().is_some()
    }

    /// Writes the unit for a program that no package installed.
    pub(super) fn install(&self, program: &Path) -> Result<(), Failure> {
        let start = format!("{START}{} daemon", quote(&program.to_string_lossy()));
        let lines = include_str!("../../../../../scripts/swarmr.service").lines();
        let lines = lines.map(|line| {
            if line.starts_with(START) {
                format!("{start}\n")
            } else {
                format!("{line}\n")
            }
        });
        write(&self.directories[0].join(UNIT), &lines.collect::<String>())
    }

    /// Replaces the stored daemon options, and returns their file. `program` is used only if the
    /// unit names none.
    pub(super) fn store_options(
        &self,
        program: &Path,
        arguments: &[String],
    ) -> Result<PathBuf, Failure> {
        let arguments: Vec<String> = arguments.iter().map(|word| quote(word)).collect();
        if let Some(other) = self.other_override() {
            return Err(Failure::new(
                Exit::Conflict,
                format!(
                    "cannot save the daemon's options: {} already sets {START}",
                    other.display()
                ),
            )
            .next("Add the options to that file, run \"systemctl daemon-reload\", and repeat this command without them."));
        }
        let program = self
            .program()
            .unwrap_or_else(|| quote(&program.to_string_lossy()));
        // The boot does not wait for a disk that is mounted with `nofail`, or over the network.
        let state_dir = arguments.windows(2).find(|pair| pair[0] == "--state-dir");
        let mounts = state_dir.map(|pair| format!("[Unit]\nRequiresMountsFor={}\n", pair[1]));
        let mounts = mounts.unwrap_or_default();
        let text = format!(
            "# The daemon options of \"swarmr init\" or \"swarmr join\".\n\
             {mounts}[Service]\n{START}\n{START}{program} daemon {}\n",
            arguments.join(" ")
        );
        let path = self.options_file();
        write(&path, &text)?;
        Ok(path)
    }

    /// Returns the words of the stored command line, or none.
    pub(super) fn stored_arguments(&self) -> Vec<String> {
        let text = fs::read_to_string(self.options_file()).unwrap_or_default();
        let command = text.lines().rev().find_map(|line| line.strip_prefix(START));
        split(command.unwrap_or_default())
    }

    /// Removes the files that `init` and `join` wrote, and returns those that existed.
    pub(crate) fn remove(&self) -> Result<Vec<PathBuf>, Failure> {
        let mut files = vec![self.options_file(), self.directories[0].join(UNIT)];
        files.retain(|file| file.exists());
        for file in &files {
            fs::remove_file(file).map_err(|error| failure("remove", file, &error))?;
        }
        // This fails, as intended, if the administrator has other drop-in files in the directory.
        drop(fs::remove_dir(self.directories[0].join(DROP_INS)));
        Ok(files)
    }

    fn options_file(&self) -> PathBuf {
        self.directories[0].join(DROP_INS).join(OPTIONS)
    }

    fn unit_file(&self) -> Option<PathBuf> {
        let mut files = self.directories.iter().map(|it| it.join(UNIT));
        files.find(|file| file.exists())
    }

    /// Returns the program in the unit's `ExecStart`. It may be the packaged binary even if this
    /// command runs from another copy.
    fn program(&self) -> Option<String> {
        let text = fs::read_to_string(self.unit_file()?).ok()?;
        let command = text.lines().find_map(|line| line.strip_prefix(START))?;
        let end = match command.find(" daemon ") {
            Some(end) => end,
            None => command.strip_suffix(" daemon")?.len(),
        };
        Some(command[..end].to_owned())
    }

    /// Returns another drop-in file that sets `ExecStart`, if there is one. systemd would silently
    /// ignore either that file's command line or ours.
    fn other_override(&self) -> Option<PathBuf> {
        let listings = self.directories.iter();
        let listings = listings.filter_map(|it| fs::read_dir(it.join(DROP_INS)).ok());
        let mut files = listings.flatten().flatten().map(|entry| entry.path());
        files.find(|file| {
            let sets_start = |text: String| text.lines().any(|it| it.trim().starts_with(START));
            *file != self.options_file()
                && file.extension().is_some_and(|it| it == "conf")
                && fs::read_to_string(file).is_ok_and(sets_start)
        })
    }
}

/// Splits a command line into the words that [`quote`] was given.
fn split(command: &str) -> Vec<String> {
    let command = command.replace("%%", "%").replace("$$", "$");
    let mut characters = command.chars();
    let mut words = Vec::new();
    let mut word = String::new();
    let mut is_quoted = false;
    while let Some(character) = characters.next() {
        match character {
            '"' => is_quoted = !is_quoted,
            '\\' => match characters.next() {
                Some('n') => word.push('\n'),
                escaped => word.extend(escaped),
            },
            ' ' if !is_quoted => words.push(std::mem::take(&mut word)),
            _ => word.push(character),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
    let written = directory.and_then(|()| fs::write(path, text));
    written.map_err(|error| failure("write", path, &error))
}

fn failure(verb: &str, path: &Path, error: &io::Error) -> Failure {
    let message = format!("cannot {verb} {}: {error}", path.display());
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            Failure::new(Exit::Denied, message).next("Run the command as root.")
        }
        _ => Failure::error(message),
    }
}

/// Returns the process ID of the unit's daemon, which is 0 if it is not running.
pub(super) fn main_pid() -> Option<i32> {
    let output = systemctl(&["show", "--property=MainPID", "--value", UNIT]);
    output.ok()?.trim().parse().ok()
}

/// Runs `systemctl` and returns its output.
pub(crate) fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    let output = Command::new("systemctl")
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| Failure::error(format!("systemctl: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(Failure::error(format!(
        "systemctl {} failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    ))
    .next(format!("\"journalctl -u {UNIT} -e\" shows why.")))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Cli, Command};

    fn words(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn only_a_daemon_with_its_own_socket_and_state_runs_outside_the_unit() {
        for (socket, state, expected) in [
            ("/run/swarmr/docker.sock", "/var/lib/swarmr", true),
            ("/run/swarmr/docker.sock", "/data", true),
            ("/run/other.sock", "/var/lib/swarmr", true),
            ("/run/other.sock", "/data", false),
        ] {
            let cli = Cli::parse_from(["swarmr", "init", "--socket", socket, "--state-dir", state]);
            let Command::Init(init) = cli.command else {
                panic!("not init");
            };
            let found = applies(&cli.global, init.machine());
            assert_eq!(found, expected, "{socket} {state}");
        }
    }

    #[test]
    fn options_are_stored_for_the_units_own_program_and_removed_with_it() {
        let root = tempfile::tempdir().unwrap();
        let units = Units::under(root.path());
        assert!(!units.is_installed());
        units.install(Path::new("/opt/my tools/swarmr")).unwrap();
        let unit = fs::read_to_string(units.unit_file().unwrap()).unwrap();
        assert!(unit.contains("\nExecStart=\"/opt/my tools/swarmr\" daemon\nRestart=always\n"));
        assert!(!unit.contains("\nStateDirectory="), "it refuses links");

        let arguments = words(&["--state-dir", "/a b", "--traces", "http://u:50%$x@h"]);
        let path = units.store_options(Path::new("/tmp/copy"), &arguments);
        let text = fs::read_to_string(path.unwrap()).unwrap();
        let expected = "[Service]\nExecStart=\nExecStart=\"/opt/my tools/swarmr\" daemon \
                        --state-dir \"/a b\" --traces http://u:50%%$$x@h\n";
        assert!(text.ends_with(expected), "{text}");
        assert!(text.contains("[Unit]\nRequiresMountsFor=\"/a b\"\n"));
        assert_eq!(units.stored_arguments()[2..], arguments);

        assert_eq!(units.remove().unwrap().len(), 2);
        assert_eq!(fs::read_dir(&units.directories[0]).unwrap().count(), 0);
    }

    #[test]
    fn an_administrators_command_line_is_never_overridden() {
        let root = tempfile::tempdir().unwrap();
        let units = Units::under(root.path());
        let store = || units.store_options(Path::new("/swarmr"), &words(&["--alongside-swarm"]));
        let theirs = units.options_file().with_file_name("override.conf");
        write(&theirs, "[Service]\nNoNewPrivileges=yes\n").unwrap();
        store().unwrap();
        store().unwrap();
        write(&theirs, "[Service]\nExecStart=\nExecStart=/swarmr daemon\n").unwrap();
        let refused = store().unwrap_err().report();
        assert!(refused.contains("override.conf"), "{refused}");
        units.remove().unwrap();
        assert!(theirs.exists());
    }

    #[test]
    fn arguments_are_quoted_for_systemd() {
        for (word, quoted) in [
            ("gpu=/dev/fake*", "gpu=/dev/fake*"),
            ("", r#""""#),
            (";", r#"";""#),
            ("it's", r#""it's""#),
            ("a\"b\\c\n", r#""a\"b\\c\n""#),
        ] {
            assert_eq!(quote(word), quoted);
        }
    }
}
