//! The flags that give a destination's credentials. Secret ones are read from files, so that they
//! stay out of the process list and the shell's history.

use std::path::{Path, PathBuf};

use clap::Args;
use swarmr_api_types::destination::DestinationCredentials;

use crate::connect::input;
use crate::output::failure::Failure;

/// The ID of the group of all these flags.
pub(super) const GROUP: &str = "credentials";

#[derive(Debug, Args)]
#[group(id = GROUP, multiple = true)]
pub(crate) struct CredentialFlags {
    /// File with the password that encrypts the backups
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// S3: access key ID
    #[arg(long, value_name = "ID")]
    access_key_id: Option<String>,
    /// S3: file with the secret access key
    #[arg(long, value_name = "FILE")]
    secret_key_file: Option<PathBuf>,
    /// S3: region of the bucket
    #[arg(long)]
    region: Option<String>,
    /// S3: PEM file with the CA that signed the server's certificate, if it is a private one
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// SFTP: file with a private key that has no passphrase
    #[arg(long, value_name = "FILE")]
    ssh_key_file: Option<PathBuf>,
    /// SFTP: file with the server's public keys, as ssh-keyscan prints them
    #[arg(long, value_name = "FILE")]
    known_hosts_file: Option<PathBuf>,
}

impl CredentialFlags {
    pub(super) fn read(&self) -> Result<DestinationCredentials, Failure> {
        // restic trims its password file too, so the same file works with both programs.
        let trimmed = |text: String| text.trim().to_owned();
        Ok(DestinationCredentials {
            password: read("--password-file", self.password_file.as_deref())?.map(trimmed),
            access_key_id: self.access_key_id.clone(),
            secret_access_key: read("--secret-key-file", self.secret_key_file.as_deref())?
                .map(trimmed),
            region: self.region.clone(),
            ca_certificate: read("--ca-file", self.ca_file.as_deref())?,
            ssh_key: read("--ssh-key-file", self.ssh_key_file.as_deref())?,
            known_hosts: read("--known-hosts-file", self.known_hosts_file.as_deref())?,
        })
    }
}

fn read(flag: &str, file: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(file) = file else {
        return Ok(None);
    };
    let name = file.display();
    let text = input::file_text(file)
        .map_err(|error| Failure::error(format!("{flag}: cannot read {name}: {error}")))?;
    if text.trim().is_empty() {
        return Err(Failure::usage(format!("{flag}: {name} is empty")));
    }
    Ok(Some(text))
}
