//! Registry credentials in the engine's format, and Docker's credential helpers (programs named
//! `docker-credential-NAME`).

use std::fmt;
use std::io;
use std::process::Stdio;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::timeout;

/// Deadline for a credential helper, which may query a keyring or a cloud service.
const DEADLINE: Duration = Duration::from_secs(30);
/// The message with which a helper reports that it has no credentials.
const NOT_FOUND: &str = "credentials not found";
/// The user name that marks the secret as an identity token.
const TOKEN: &str = "<token>";
/// The default for `HOME`. Some helpers keep files there, and systemd does not set it for services.
const HOME: &str = "/root";

/// Docker's `AuthConfig`. Its `Debug` output is redacted.
#[derive(Default, PartialEq, Eq, Serialize)]
pub struct AuthConfig {
    #[serde(skip_serializing_if = "String::is_empty")]
    username: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    password: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    identitytoken: String,
    serveraddress: String,
}

impl fmt::Debug for AuthConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(login)")
    }
}

impl AuthConfig {
    /// Creates credentials. If `username` is `<token>`, `secret` is an identity token instead of a
    /// password.
    pub fn new(username: String, secret: String, server: &str) -> Self {
        let serveraddress = server.to_owned();
        if username == TOKEN {
            Self {
                identitytoken: secret,
                serveraddress,
                ..Self::default()
            }
        } else {
            Self {
                username,
                password: secret,
                serveraddress,
                ..Self::default()
            }
        }
    }

    pub fn of_token(token: String, server: &str) -> Self {
        Self::new(TOKEN.to_owned(), token, server)
    }

    /// Serializes the credentials in the format that engines expect.
    pub fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(self)
    }
}

/// Returns the key under which Docker stores a registry's credentials, which differs for
/// `docker.io`.
pub fn server(registry: &str) -> &str {
    match registry {
        "docker.io" => "https://index.docker.io/v1/",
        registry => registry,
    }
}

/// A helper's response.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperResponse {
    username: String,
    secret: String,
}

/// Runs a credential helper, and returns its credentials for `server` if it has any. Fails if the
/// helper cannot be run, times out or reports another error.
pub async fn ask_helper(helper: &str, server: &str) -> io::Result<Option<AuthConfig>> {
    let mut command = Command::new(format!("docker-credential-{helper}"));
    if std::env::var_os("HOME").is_none() {
        command.env("HOME", HOME);
    }
    let mut child = command
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let stdin = child.stdin.take();
    let exchange = async {
        if let Some(mut stdin) = stdin {
            match stdin.write_all(server.as_bytes()).await {
                // A helper that does not need the server name may not read it.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => return Err(error),
                _ => {}
            }
        }
        child.wait_with_output().await
    };
    let output = timeout(DEADLINE, exchange)
        .await
        .map_err(|_| io::Error::other(format!("timed out after {} s", DEADLINE.as_secs())))??;
    if !output.status.success() {
        // Helpers write their error to standard output.
        let why = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        return if why.starts_with(NOT_FOUND) {
            Ok(None)
        } else {
            Err(io::Error::other(why))
        };
    }
    // The error must not include the unparsed output, which may contain a secret.
    let response: HelperResponse = serde_json::from_slice(&output.stdout)
        .map_err(|_| io::Error::other("invalid response: expected Username and Secret"))?;
    Ok(Some(AuthConfig::new(
        response.username,
        response.secret,
        server,
    )))
}
