//! Runs `lego`, which orders a certificate with the DNS-01 challenge.
//!
//! lego uses the cluster's ACME account, and gets only a signing request. The account's key stays
//! in memory, so a daemon that is killed leaves nothing secret in the temporary directory.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use aws_lc_rs::encoding::{AsDer as _, EcPrivateKeyRfc5915Der};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarmr_restic::memory_file;
use swarmr_spec::routing::{AcmeDns, Routing};
use swarmr_spec::secret_variables::SecretVariables;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::timeout;

/// Some providers take a quarter of an hour to publish a record.
const DEADLINE: Duration = Duration::from_secs(30 * 60);
/// How much of the end of lego's output is read.
const OUTPUT_BYTES_MAX: u64 = 64 << 10;
/// Old versions insist on an address. It only names the account's directory, and is never sent.
const ACCOUNT: &str = "swarmr@cluster.invalid";
const REQUEST_FILE: &str = "request.pem";
const ROOT_FILE: &str = "root.pem";
/// The daemon's variables that lego inherits. Others could make managers behave differently.
const INHERITED: [&str; 9] = [
    "PATH",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "no_proxy",
];

#[derive(Debug, thiserror::Error)]
pub(super) enum LegoError {
    #[error("DNS-01 needs lego, which is not installed on the leader; install it on every manager")]
    NotInstalled,
    #[error("cannot run lego on the leader: {0}")]
    Io(#[from] io::Error),
    #[error("the key of the cluster's ACME account is not a P-256 key")]
    AccountKey,
    #[error("lego did not finish within {} minutes", DEADLINE.as_secs() / 60)]
    TimedOut,
    #[error("lego failed: {0}")]
    Failed(String),
}

/// Everything that lego needs for one certificate.
pub(super) struct DnsOrder<'a> {
    pub(super) routing: &'a Routing,
    pub(super) dns: &'a AcmeDns,
    pub(super) credentials: &'a SecretVariables,
    /// In PKCS #8.
    pub(super) account_key: &'a [u8],
    /// The certificate signing request, as PEM.
    pub(super) request: &'a str,
}

impl DnsOrder<'_> {
    /// Returns the certificate chain, as PEM. Dropping the future kills lego.
    pub(super) async fn run(&self) -> Result<String, LegoError> {
        let mut key = memory_file()?;
        key.write_all(sec1_pem(self.account_key)?.as_bytes())?;
        let directory = self.prepare_directory(&key)?;
        let order = async {
            // Debian's lego does not know its own version.
            let help = self.lego(&directory, &["run", "--help"]).await?;
            let flags_follow_command = help.contains("--dns.resolvers");
            let arguments = self.arguments(flags_follow_command);
            self.lego(&directory, &arguments).await
        };
        let finished = timeout(DEADLINE, order).await;
        finished.map_err(|_| LegoError::TimedOut)??;
        for entry in fs::read_dir(directory.path().join("certificates"))? {
            let path = entry?.path();
            let is_chain = path.extension().is_some_and(|it| it == "crt");
            if is_chain && !path.to_string_lossy().ends_with(".issuer.crt") {
                return Ok(fs::read_to_string(path)?);
            }
        }
        Err(LegoError::Failed("it wrote no certificate".to_owned()))
    }

    /// Writes the request, and an account without a registration, which lego looks up by its key.
    fn prepare_directory(&self, key: &File) -> io::Result<TempDir> {
        let directory = tempfile::Builder::new()
            .prefix("swarmr-lego-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let path = directory.path();
        fs::write(path.join(REQUEST_FILE), self.request)?;
        if let Some(root) = &self.routing.acme_root {
            fs::write(path.join(ROOT_FILE), root)?;
        }
        let mut url = self.routing.acme_directory().split(['/', '?', '#']);
        let server = url.nth(2).unwrap_or_default().replace(':', "_");
        let account = path.join("accounts").join(server).join(ACCOUNT);
        fs::create_dir_all(account.join("keys"))?;
        let json = format!("{{\"email\": \"{ACCOUNT}\"}}");
        fs::write(account.join("account.json"), json)?;
        let key = format!("/proc/{}/fd/{}", std::process::id(), key.as_raw_fd());
        // The places of version 4 and of version 5.
        symlink(&key, account.join(format!("keys/{ACCOUNT}.key")))?;
        symlink(&key, account.join(format!("{ACCOUNT}.key")))?;
        Ok(directory)
    }

    /// Version 5 takes its flags after the command, and earlier versions before it.
    fn arguments(&self, flags_follow_command: bool) -> Vec<String> {
        let mut arguments = vec![
            "--path=.".to_owned(),
            format!("--server={}", self.routing.acme_directory()),
            format!("--email={ACCOUNT}"),
            format!("--csr={REQUEST_FILE}"),
            format!("--dns={}", self.dns.provider),
        ];
        let resolvers = self.dns.resolvers.iter();
        arguments.extend(resolvers.map(|it| format!("--dns.resolvers={it}")));
        let position = if flags_follow_command {
            0
        } else {
            arguments.len()
        };
        arguments.insert(position, "run".to_owned());
        arguments
    }

    /// Runs lego to its end, and returns the end of its output.
    async fn lego(
        &self,
        directory: &TempDir,
        arguments: &[impl AsRef<str> + Sync],
    ) -> Result<String, LegoError> {
        let mut output = memory_file()?;
        let mut command = Command::new("lego");
        command.env_clear().env("HOME", directory.path());
        for name in INHERITED {
            if let Some(value) = std::env::var_os(name) {
                command.env(name, value);
            }
        }
        command.envs(self.credentials.variables());
        if self.routing.acme_root.is_some() {
            command.env("LEGO_CA_CERTIFICATES", ROOT_FILE);
        }
        command
            .args(arguments.iter().map(|it| it.as_ref().to_owned()))
            .current_dir(directory.path())
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output.try_clone()?)
            .kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => LegoError::NotInstalled,
            _ => LegoError::Io(error),
        })?;
        let status = child.wait().await?;
        let length = output.metadata()?.len();
        output.seek(SeekFrom::Start(length.saturating_sub(OUTPUT_BYTES_MAX)))?;
        let mut bytes = Vec::new();
        output.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        if status.success() {
            Ok(text.into_owned())
        } else {
            Err(self.failure(status, &text))
        }
    }

    fn failure(&self, status: ExitStatus, output: &str) -> LegoError {
        let message = self.credentials.redact(last_message(output));
        LegoError::Failed(if status.code().is_none() || message.is_empty() {
            status.to_string()
        } else if message.contains("unrecognized DNS provider") {
            // Debian builds lego without some providers, although `lego dnshelp` lists them.
            format!("{message}; correct --acme-dns, or install an official release of lego")
        } else {
            message
        })
    }
}

/// Converts a key to the only form that lego 4.9 reads.
fn sec1_pem(pkcs8: &[u8]) -> Result<String, LegoError> {
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8);
    let pair = pair.map_err(|_| LegoError::AccountKey)?;
    let der: Result<EcPrivateKeyRfc5915Der<'static>, _> = pair.private_key().as_der();
    let der = der.map_err(|_| LegoError::AccountKey)?;
    let body = STANDARD.encode(der.as_ref());
    let label = "EC PRIVATE KEY";
    Ok(format!(
        "-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"
    ))
}

/// Returns the last entry of lego's log without its timestamp. An entry may have several lines.
fn last_message(output: &str) -> &str {
    let is_timestamp = |word: &str| word.starts_with(|it: char| it.is_ascii_digit());
    let starts = output.match_indices('\n').map(|(at, _)| &output[at + 1..]);
    let mut message = starts
        .rev()
        .find(|rest| is_timestamp(rest))
        .unwrap_or(output);
    while let Some((_, rest)) = message.split_once(' ').filter(|it| is_timestamp(it.0)) {
        message = rest;
    }
    message.trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_surround_the_command_as_each_version_needs() {
        let dns = AcmeDns {
            provider: "rfc2136".to_owned(),
            resolvers: vec!["127.0.0.1:53".to_owned()],
            ..AcmeDns::default()
        };
        let routing = Routing {
            acme_directory: Some("https://ca.test/dir".to_owned()),
            ..Routing::default()
        };
        let order = DnsOrder {
            routing: &routing,
            dns: &dns,
            credentials: &SecretVariables::default(),
            account_key: &[],
            request: "",
        };
        let flags = "--path=. --server=https://ca.test/dir --email=swarmr@cluster.invalid \
                     --csr=request.pem --dns=rfc2136 --dns.resolvers=127.0.0.1:53";
        assert_eq!(order.arguments(false).join(" "), format!("{flags} run"));
        assert_eq!(order.arguments(true).join(" "), format!("run {flags}"));
    }

    #[test]
    fn the_error_is_the_last_entry_of_the_log() {
        for (output, expected) in [
            (
                "2030/01/02 03:04:05 [INFO] a\n2030/01/02 03:04:06 Could not:\n\t[a.test] b\n",
                "Could not:\n\t[a.test] b",
            ),
            ("2030-01-02T03:04:05.6Z ERROR a=1\n", "ERROR a=1"),
            ("flag not defined\n", "flag not defined"),
            ("", ""),
        ] {
            assert_eq!(last_message(output), expected);
        }
    }
}
