//! The command line and environment with which restic reaches a destination.
//!
//! Every user of a host can read command lines, and a file would outlast a killed daemon. Passwords
//! and keys are therefore in anonymous memory, which restic and ssh open through `/proc`.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::Path;

use rustix::fs::{MemfdFlags, Mode};
use swarmr_spec::protection::{DestinationSpec, Location};
use swarmr_spec::text_file;
use tempfile::TempDir;
use tokio::process::Command;

/// The variables that restic inherits. Others, such as `RESTIC_REPOSITORY` and `AWS_PROFILE`, would
/// make nodes behave differently.
const INHERITED: &[&str] = &[
    "PATH",
    "TMPDIR",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "no_proxy",
];

/// ssh uses only the destination's key and host keys, never prompts, and notices a dead server.
const SSH: &str = "ssh -F /dev/null -o BatchMode=yes -o IdentitiesOnly=yes -o IdentityAgent=none \
    -o StrictHostKeyChecking=yes -o UpdateHostKeys=no -o GlobalKnownHostsFile=/dev/null \
    -o ConnectTimeout=15 -o ServerAliveInterval=15 -o ServerAliveCountMax=4 -o LogLevel=ERROR";

const SSH_LOG_BYTES_MAX: u64 = 64 << 10;

/// Creates a private file that exists only in memory, and only while it is open.
pub fn memory_file() -> io::Result<File> {
    let file = rustix::fs::memfd_create("swarmr-restic", MemfdFlags::CLOEXEC)?;
    // ssh refuses a key that others may read.
    rustix::fs::fchmod(&file, Mode::RUSR | Mode::WUSR)?;
    Ok(file.into())
}

/// ssh closes the descriptors that it inherits, so the path names the one of this process.
fn path_of(file: &File) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd())
}

/// A command, with the files that must exist for as long as it runs.
#[derive(Debug)]
pub(crate) struct Invocation {
    pub(crate) command: Command,
    secrets: Vec<File>,
    /// restic often exits before it has passed on the reason why ssh failed.
    ssh_log: Option<File>,
    cache: Option<TempDir>,
}

impl Invocation {
    pub(crate) fn new(program: &OsStr) -> Self {
        let mut command = Command::new(program);
        command.env_clear().current_dir("/");
        for name in INHERITED {
            if let Some(value) = std::env::var_os(name) {
                command.env(name, value);
            }
        }
        // `--time` and the days of a retention policy are in restic's local time.
        command.env("TZ", "UTC");
        Self {
            command,
            secrets: Vec::new(),
            ssh_log: None,
            cache: None,
        }
    }

    /// Adds a repository and its credentials. `spec` must be valid: without S3 keys, restic would
    /// look for those of the host.
    pub(crate) fn set_repository(&mut self, url: &str, spec: &DestinationSpec) -> io::Result<()> {
        let password = self.secret_file(spec.password.expose())?;
        self.command
            .args(["--repo", url, "--password-file", &password]);
        if let (Some(id), Some(key)) = (&spec.access_key_id, &spec.secret_access_key) {
            let key = String::from_utf8_lossy(key.expose());
            self.command.env("AWS_ACCESS_KEY_ID", id);
            self.command.env("AWS_SECRET_ACCESS_KEY", &*key);
        }
        if let Some(region) = &spec.region {
            self.command.env("AWS_DEFAULT_REGION", region);
        }
        if let Some(pem) = &spec.ca_certificate {
            let file = self.secret_file(pem.as_bytes())?;
            self.command.args(["--cacert", &file]);
        }
        if let Location::Sftp {
            user, host, port, ..
        } = &spec.location
            && let (Some(key), Some(known_hosts)) = (&spec.ssh_key, &spec.known_hosts)
        {
            let key = plain_lines(&String::from_utf8_lossy(key.expose()));
            let key = self.secret_file(key.as_bytes())?;
            let known_hosts = self.secret_file(plain_lines(known_hosts).as_bytes())?;
            let log = path_of(self.ssh_log.insert(memory_file()?));
            let port = port.unwrap_or(22);
            self.command.arg("--option").arg(format!(
                "sftp.command={SSH} -o UserKnownHostsFile={known_hosts} -i {key} -p {port} \
                 -E {log} -l {user} -s {host} sftp"
            ));
        }
        Ok(())
    }

    /// Returns the path of a file with `content` and a final line break, which ssh requires of a key.
    pub(crate) fn secret_file(&mut self, content: &[u8]) -> io::Result<String> {
        let mut file = memory_file()?;
        file.write_all(content.trim_ascii_end())?;
        file.write_all(b"\n")?;
        let path = path_of(&file);
        self.secrets.push(file);
        Ok(path)
    }

    /// Returns the last error that ssh has logged.
    pub(crate) fn ssh_error(&self) -> Option<String> {
        let log = io::read_to_string(self.ssh_log.as_ref()?.take(SSH_LOG_BYTES_MAX)).ok()?;
        log.lines().next_back().map(str::to_owned)
    }

    /// Gives restic a cache that ends with the call. Without one, it makes a request for each
    /// directory of each backup. A lasting one would grow on the node's disk.
    pub(crate) fn set_cache(&mut self, is_useful: bool) {
        // `/tmp` is often in memory.
        let parent = std::env::var_os("TMPDIR").unwrap_or_else(|| OsString::from("/var/tmp"));
        if is_useful {
            self.cache = TempDir::with_prefix_in("swarmr-restic-", Path::new(&parent)).ok();
        }
        match &self.cache {
            Some(cache) => self.command.arg("--cache-dir").arg(cache.path()),
            None => self.command.arg("--no-cache"),
        };
    }
}

/// OpenSSH cannot load a key with CRLF, or with white space around its first or last line.
fn plain_lines(text: &str) -> String {
    let lines: Vec<_> = text_file::lines(text.trim()).map(str::trim).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssh_gets_trimmed_lines_with_line_feeds() {
        assert_eq!(plain_lines("\r\na b \r\n  c\rd\n"), "a b\nc\nd");
    }
}
