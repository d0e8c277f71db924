//! Runs commands as root on another host. All of them share one login, through ssh's `ControlMaster`.
//!
//! A script travels on standard input, so the user's login shell never parses it and no process list
//! shows it.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use serde::Deserialize;
use swarmr_api_types::SwarmInfo;
use swarmr_client::{SshAddress, socket_directory};
use swarmr_spec::shell::quote;
use tempfile::TempDir;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader,
};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout};
use tokio::time::timeout;

use crate::connect::context::Context;
use crate::host::artifact::{Artifact, Kind};
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, terminal};

/// Leaves time to type a password.
const LOGIN_DEADLINE: Duration = Duration::from_secs(120);
/// A `ProxyCommand` may keep ssh's standard error open after ssh has exited.
const LAST_MESSAGES_DEADLINE: Duration = Duration::from_secs(2);
/// Long enough to install an engine on a slow host.
const COMMAND_DEADLINE: Duration = Duration::from_secs(30 * 60);
const MAX_OUTPUT_BYTES: u64 = 16 << 20;
const ERROR_LINES: usize = 12;
/// Ends what the login shell's startup files print.
const MARKER: &str = "swarmr-shell";
/// Runs the script in the first line of its input, and leaves the other lines to that script.
const INTERPRETER: &str = r#"sh -c 'IFS= read -r script && eval "$(printf %b "$script")"'"#;
/// `-k` makes sudo read the password every time, so that it never reaches the interpreter.
const SUDO_WITH_PASSWORD: &str = "sudo -S -k -p ''";
/// Shows that sudo has read the password.
const ROOT_MARKER: &str = "swarmr-root";
const PASSWORD_DEADLINE: Duration = Duration::from_secs(30);
/// Holds an uploaded artifact. Only root can create it, and `/tmp` is often mounted `noexec`.
const STAGING: &str = "/var/lib/swarmr-setup";
/// [`STAGING`] is a link to this directory if `/var` is mounted `noexec` too.
const EXECUTABLE_STAGING: &str = "/usr/local/.swarmr-setup";

/// A login to one host, which ends when this is dropped.
pub(crate) struct Shell {
    pub(crate) address: SshAddress,
    pub(super) login: Login,
    privilege: Privilege,
    control_directory: TempDir,
    _master: Child,
}

/// The identity of an SSH session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Login {
    pub(super) user: String,
    pub(super) is_root: bool,
    /// The host's own address of the connection. Empty if the server does not report it.
    pub(super) server_address: String,
}

enum Privilege {
    /// Commands run as the user who logged in.
    User,
    Sudo,
    SudoWithPassword(String),
}

/// The paths of an artifact on a host.
#[derive(Debug)]
pub(crate) struct Staged {
    pub(crate) file: String,
    /// The program in it, unpacked.
    pub(crate) program: String,
}

/// The result of a script that has ended.
#[derive(Debug)]
pub(crate) struct Output {
    pub(super) status: ExitStatus,
    pub(crate) stdout: String,
    pub(super) stderr: String,
}

impl Staged {
    pub(crate) fn of(artifact: &Artifact) -> Self {
        let (file, program) = match artifact.kind {
            Kind::Program => ("swarmr", "swarmr"),
            Kind::Archive => ("swarmr.tar.gz", "swarmr"),
            Kind::Deb => ("swarmr.deb", "usr/bin/swarmr"),
            Kind::Rpm => ("swarmr.rpm", "usr/bin/swarmr"),
        };
        Self {
            file: format!("{STAGING}/{file}"),
            program: format!("{STAGING}/{program}"),
        }
    }
}

impl Shell {
    /// Logs in, and asks for sudo's password if the user needs one to become root.
    pub(crate) async fn open(context: &Context, address: &SshAddress) -> Result<Self, Failure> {
        let logged_in = timeout(LOGIN_DEADLINE, Self::log_in(context, address)).await;
        let logged_in = logged_in.unwrap_or_else(|_| {
            let seconds = LOGIN_DEADLINE.as_secs();
            Err(io::Error::other(format!("no login within {seconds} s")))
        });
        let mut shell = logged_in
            .map_err(|error| Failure::new(Exit::Unreachable, format!("{address}: {error}")))?;
        if !shell.login.is_root {
            shell.privilege = shell.become_root().await?;
        }
        Ok(shell)
    }

    async fn log_in(context: &Context, address: &SshAddress) -> io::Result<Self> {
        let control_directory = socket_directory()?;
        let control_path = control_path(&control_directory);
        let options = [
            "-oControlMaster=yes",
            "-oControlPersist=no",
            "-oClearAllForwardings=yes",
            control_path.as_str(),
        ];
        // `cat` ends the login when this process dies.
        let greet = format!("sh -c 'echo {MARKER} $(id -u) $(id -un) $SSH_CONNECTION; exec cat'");
        let mut master = address.command(&options, &greet).spawn().map_err(|error| {
            io::Error::other(format!(
                "cannot run ssh: {error}; install the OpenSSH client"
            ))
        })?;
        let stderr = master.stderr.take().ok_or_else(no_pipes)?;
        let messages = tokio::spawn(show_messages(context.clone(), stderr));
        let stdout = master.stdout.take().ok_or_else(no_pipes)?;
        let mut lines = BufReader::new(stdout.take(MAX_OUTPUT_BYTES)).split(b'\n');
        while let Some(line) = lines.next_segment().await? {
            if let Some(login) = Login::parse(&String::from_utf8_lossy(&line)) {
                return Ok(Self {
                    address: address.clone(),
                    login,
                    privilege: Privilege::User,
                    control_directory,
                    _master: master,
                });
            }
        }
        let status = master.wait().await?;
        drop(timeout(LAST_MESSAGES_DEADLINE, messages).await);
        Err(io::Error::other(format!("ssh did not log in ({status})")))
    }

    async fn become_root(&self) -> Result<Privilege, Failure> {
        let user = &self.login.user;
        let refused = |output: &Output| {
            let failure = self.failure(&format!("{user} cannot become root with sudo"), output);
            Failure::new(Exit::Denied, failure.message)
                .next("Log in as root, or as a user who may use sudo. Its password can be typed only on a terminal.")
        };
        let output = self.try_script("sudo -n -k sh -c true", "").await?;
        if output.status.success() {
            return Ok(Privilege::Sudo);
        }
        let is_installed = output.status.code() != Some(127);
        if !is_installed || !terminal::stdin_is_terminal() {
            return Err(refused(&output));
        }
        let question = format!("Password of {user} for sudo on {}: ", self.address.host());
        let question = crate::output::escape_controls(&question).into_owned();
        let typed = terminal::prompt_hidden(&question).await;
        let typed = typed.map_err(|error| Failure::error(format!("terminal: {error}")))?;
        let typed = typed.ok_or_else(|| Failure::new(Exit::Interrupted, "interrupted"))?;
        let line = format!("{}\n", typed.trim_end_matches(['\r', '\n']));
        let check = format!("{SUDO_WITH_PASSWORD} sh -c true");
        let output = self.try_script(&check, &line).await?;
        if !output.status.success() {
            return Err(refused(&output));
        }
        Ok(Privilege::SudoWithPassword(line))
    }

    /// Runs a program, and returns its standard output.
    pub(crate) async fn run(&self, words: &[&str], stdin: &str) -> Result<String, Failure> {
        let script = Vec::from_iter(words.iter().copied().map(quote)).join(" ");
        let name = words.first().copied().unwrap_or_default();
        self.run_script(name, &script, stdin).await
    }

    /// Runs a script, which errors call `name`, and returns its standard output.
    pub(crate) async fn run_script(
        &self,
        name: &str,
        script: &str,
        stdin: &str,
    ) -> Result<String, Failure> {
        let output = self.try_script(script, stdin).await?;
        if !output.status.success() {
            return Err(self.failure(&format!("{name}: failed"), &output));
        }
        Ok(output.stdout)
    }

    /// Runs a script whose failure the caller handles.
    pub(crate) async fn try_script(&self, script: &str, stdin: &str) -> Result<Output, Failure> {
        self.execute(script, stdin.as_bytes()).await
    }

    /// Copies an artifact to the host, verifies the copy and unpacks it.
    pub(crate) async fn upload(&self, artifact: &Artifact) -> Result<Staged, Failure> {
        let staged = Staged::of(artifact);
        let file = &staged.file;
        let unpack = match artifact.kind {
            Kind::Program => format!("chmod 755 {file}"),
            Kind::Archive => format!("tar -xzf {file} --no-same-owner --strip-components=1"),
            Kind::Deb => format!("dpkg-deb --extract {file} ."),
            Kind::Rpm => format!("rpm2cpio {file} | cpio -id --quiet"),
        };
        let script = format!(
            "rm -rf {STAGING} {EXECUTABLE_STAGING} && mkdir -m 700 {STAGING} && \
             echo '#!/bin/sh' >{STAGING}/probe && chmod 700 {STAGING}/probe && \
             if ! {STAGING}/probe 2>/dev/null; then rm -rf {STAGING} && \
             mkdir -m 700 {EXECUTABLE_STAGING} && ln -s {EXECUTABLE_STAGING} {STAGING}; fi && \
             cd {STAGING} && cat >{file} && \
             echo '{}  {file}' | sha256sum -c >&2 && {unpack}",
            artifact.sha256
        );
        let path = artifact.path.display();
        let content = tokio::fs::File::open(&artifact.path).await;
        let content = content.map_err(|error| Failure::error(format!("{path}: {error}")))?;
        // Each read of a file crosses to another thread.
        let content = BufReader::with_capacity(1 << 20, content);
        let output = self.execute(&script, content).await?;
        if !output.status.success() {
            return Err(self.failure(&format!("cannot copy and unpack {path}"), &output));
        }
        Ok(staged)
    }

    /// Returns the membership of the host's daemon, or `None` if none responds.
    pub(crate) async fn membership(&self) -> Result<Option<SwarmInfo>, Failure> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Info {
            swarm: SwarmInfo,
        }
        let socket = self.address.socket();
        let script = format!("swarmr --socket {socket} info --format json");
        let output = self.try_script(&script, "").await?;
        match output.status.code() {
            // The daemon is unreachable, or the program is not installed.
            Some(6 | 127) => Ok(None),
            Some(0) => match serde_json::from_str::<Info>(&output.stdout) {
                Ok(info) => Ok(Some(info.swarm)),
                Err(error) => Err(self.failure(&format!("swarmr info: {error}"), &output)),
            },
            _ => Err(self.failure("swarmr info: failed", &output)),
        }
    }

    /// Makes the user's own shared connection refuse new sessions if its login predates their
    /// membership of the group `swarmr`. Its open sessions continue. Returns whether it did so.
    pub(crate) async fn retire_stale_connection(&self) -> bool {
        let ssh = |option: &'static str| async move {
            let options = [option, "-oControlMaster=no", "-oClearAllForwardings=yes"];
            let mut command = self.address.command(&options, "id -Gn");
            let output = timeout(LOGIN_DEADLINE, command.output()).await.ok()?.ok()?;
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            output.status.success().then_some(text)
        };
        if self.login.is_root || ssh("-Ocheck").await.is_none() {
            return false;
        }
        let groups = ssh("-oBatchMode=yes").await.unwrap_or_default();
        let is_member = groups.split_whitespace().any(|group| group == "swarmr");
        !is_member && ssh("-Ostop").await.is_some()
    }

    /// Removes what [`Self::upload`] left on the host. If that fails, the next upload does it.
    pub(crate) async fn close(&self) {
        drop(
            self.run(&["rm", "-rf", STAGING, EXECUTABLE_STAGING], "")
                .await,
        );
    }

    /// Describes a failed script, with the end of its error output.
    pub(crate) fn failure(&self, what: &str, output: &Output) -> Failure {
        let heading = format!("{}: {what} ({})", self.address, output.status);
        let lines = Vec::from_iter(output.stderr.lines());
        let last = lines.iter().skip(lines.len().saturating_sub(ERROR_LINES));
        let lines = std::iter::once(heading).chain(last.map(|line| format!("    {line}")));
        Failure::error(SafeText::join(lines, "\n"))
    }

    async fn execute(
        &self,
        script: &str,
        stdin: impl AsyncRead + Unpin,
    ) -> Result<Output, Failure> {
        let address = &self.address;
        match timeout(COMMAND_DEADLINE, self.communicate(script, stdin)).await {
            Ok(Ok(output)) if output.status.code() == Some(255) => {
                let failure = self.failure("the SSH connection failed", &output);
                Err(Failure::new(Exit::Unreachable, failure.message))
            }
            Ok(Ok(output)) => Ok(output),
            Ok(Err(error)) => Err(Failure::error(format!("{address}: ssh: {error}"))),
            Err(_) => Err(Failure::new(
                Exit::TimedOut,
                format!(
                    "{address}: a command did not end within {} minutes, and may still be running",
                    COMMAND_DEADLINE.as_secs() / 60
                ),
            )),
        }
    }

    async fn communicate(&self, script: &str, stdin: impl AsyncRead + Unpin) -> io::Result<Output> {
        let (command, password) = match &self.privilege {
            Privilege::User => (INTERPRETER.to_owned(), ""),
            Privilege::Sudo => (format!("sudo -n {INTERPRETER}"), ""),
            Privilege::SudoWithPassword(line) => {
                (after_password(SUDO_WITH_PASSWORD), line.as_str())
            }
        };
        let control_path = control_path(&self.control_directory);
        let options = [
            "-oControlMaster=no",
            "-oBatchMode=yes",
            "-oClearAllForwardings=yes",
            control_path.as_str(),
        ];
        let mut process = self.address.command(&options, &command).spawn()?;
        let mut pipe = process.stdin.take().ok_or_else(no_pipes)?;
        let mut stdout = BufReader::new(process.stdout.take().ok_or_else(no_pipes)?);
        if !password.is_empty() {
            // After a failure, the exit status and sudo's message give the reason.
            let sending = send_password(password, &mut pipe, &mut stdout);
            drop(timeout(PASSWORD_DEADLINE, sending).await);
        }
        let head = encode(script);
        let mut input = head.as_bytes().chain(stdin);
        let write = async move {
            match tokio::io::copy(&mut input, &mut pipe).await {
                // A script that fails does not read all of its input.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
                _ => Ok(()),
            }
        };
        let stdout = read_text(stdout);
        let stderr = read_text(process.stderr.take().ok_or_else(no_pipes)?);
        let ((), stdout, stderr) = tokio::try_join!(write, stdout, stderr)?;
        let status = process.wait().await?;
        let stdout = match stdout.split_once(&format!("{MARKER}\n")) {
            Some((_, own)) => own.to_owned(),
            None if status.success() => {
                return Err(io::Error::other(
                    "the login ran another program; check for a forced command",
                ));
            }
            None => String::new(),
        };
        Ok(Output {
            status,
            stdout,
            stderr,
        })
    }
}

impl Login {
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_once(MARKER)?.1.split_whitespace();
        Some(Self {
            is_root: words.next()? == "0",
            user: words.next()?.to_owned(),
            // `SSH_CONNECTION` starts with the client's address and port.
            server_address: words.nth(2).unwrap_or_default().to_owned(),
        })
    }
}

/// Returns the command that prints [`ROOT_MARKER`] through `sudo`, and then runs [`INTERPRETER`].
fn after_password(sudo: &str) -> String {
    format!(r#"{sudo} sh -c 'echo {ROOT_MARKER} && exec "$@"' sh {INTERPRETER}"#)
}

/// Waits until sudo has read the password. sudo-rs before 0.2.7 would swallow what follows it.
async fn send_password(
    line: &str,
    stdin: &mut ChildStdin,
    stdout: &mut BufReader<ChildStdout>,
) -> io::Result<()> {
    stdin.write_all(line.as_bytes()).await?;
    let mut lines = stdout.take(MAX_OUTPUT_BYTES).split(b'\n');
    while let Some(printed) = lines.next_segment().await? {
        if printed.ends_with(ROOT_MARKER.as_bytes()) {
            break;
        }
    }
    Ok(())
}

/// Returns the line that makes [`INTERPRETER`] run `script`.
fn encode(script: &str) -> String {
    // The search path of sudo and of a plain user may lack these directories.
    let script = format!(
        "echo {MARKER}; export LC_ALL=C PATH=\"$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin\"\n{script}"
    );
    script.replace('\\', r"\\").replace('\n', r"\n") + "\n"
}

fn control_path(directory: &TempDir) -> String {
    let path = directory.path().join("control");
    format!("-oControlPath=\"{}\"", path.display())
}

fn no_pipes() -> io::Error {
    io::Error::other("ssh has no pipes")
}

async fn read_text(stream: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut limited = stream.take(MAX_OUTPUT_BYTES);
    limited.read_to_end(&mut bytes).await?;
    if limited.limit() == 0 {
        return Err(io::Error::other("the command printed too much"));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Shows ssh's messages at once, because some ask the user to touch a key or to open a link.
async fn show_messages(context: Context, stderr: ChildStderr) {
    let mut lines = BufReader::new(stderr.take(MAX_OUTPUT_BYTES)).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        context.say(String::from_utf8_lossy(&line).trim_end());
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn words_and_input_reach_the_script_unchanged() {
        let word = "it's $HOME `id` \\n \\c %s \"é\"\n!";
        let script = format!("printf '%s|' {} {}\ncat", quote(word), quote(""));
        let mut shell = Command::new("sh")
            .args(["-c", INTERPRETER])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = encode(&script) + "token\n";
        let mut pipe = shell.stdin.take().unwrap();
        pipe.write_all(input.as_bytes()).unwrap();
        drop(pipe);
        let output = String::from_utf8(shell.wait_with_output().unwrap().stdout);
        assert_eq!(output.unwrap(), format!("{MARKER}\n{word}||token\n"));
    }

    #[tokio::test]
    async fn a_sudo_that_reads_ahead_does_not_get_the_script() {
        let sudo = r#"sh -c 'dd bs=4096 count=1 >/dev/null 2>&1; exec "$@"' sudo"#;
        let mut shell = tokio::process::Command::new("sh")
            .args(["-c", &after_password(sudo)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stdin = shell.stdin.take().unwrap();
        let mut stdout = BufReader::new(shell.stdout.take().unwrap());
        let sent = send_password("word\n", &mut stdin, &mut stdout).await;
        sent.unwrap();
        let script = encode("echo ran");
        stdin.write_all(script.as_bytes()).await.unwrap();
        drop(stdin);
        assert_eq!(read_text(stdout).await.unwrap(), format!("{MARKER}\nran\n"));
        assert!(shell.wait().await.unwrap().success());
    }

    #[test]
    fn the_greeting_follows_the_output_of_startup_files() {
        let login = Login::parse("Helloswarmr-shell 1000 me 192.0.2.9 5000 192.0.2.1 22").unwrap();
        assert!(!login.is_root);
        assert_eq!(login.user, "me");
        assert_eq!(login.server_address, "192.0.2.1");
        assert!(Login::parse("swarmr-shell 0 root").unwrap().is_root);
        assert_eq!(Login::parse("Welcome"), None);
    }
}
