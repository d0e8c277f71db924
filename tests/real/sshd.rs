//! OpenSSH on test hosts. Its users, keys and configuration are in the hosts' private files.

use std::fs;

use anyhow::{Result, ensure};
use testhosts::{Host, eventually, unpack_package};

use super::WAIT_LIMIT;

/// A user who may log in, but not use the daemon's socket.
pub(super) const GUEST: &str = "guest";

/// `ssh` takes the home directory from the user database, which would name that of the real root.
fn replace_users(host: &Host) -> Result<()> {
    let script = format!(
        r#"printf '%s\n' "root:*:0:0::$HOME:/bin/bash" 'sshd:*:54320:65534::/run/sshd:/bin/false' \
               '{GUEST}:*:54321:65534::/:/bin/sh' >/etc/passwd
           echo 'root:*:::::::' >/etc/shadow && rm -rf /etc/ssh && mkdir -p ~/.ssh /run/sshd && chmod 755 /run"#
    );
    host.sh(&script)?.ok().map(drop)
}

/// Gives root on `client` a key.
pub(super) fn prepare_client(client: &Host) -> Result<()> {
    replace_users(client)?;
    let generate = "ssh-keygen -q -N '' -t ed25519 -f ~/.ssh/id_ed25519";
    client.sh(generate)?.ok().map(drop)
}

/// Starts sshd on `server` with further `options`. `client` may log in, and knows it as `name`.
pub(super) fn start(server: &Host, name: &str, client: &Host, options: &[&str]) -> Result<()> {
    replace_users(server)?;
    let generate = "ssh-keygen -q -N '' -t ed25519 -f /run/host_key && cat /run/host_key.pub";
    let host_key = server.sh(generate)?.ok()?;
    let address = server.address();
    let introduce = format!(
        "echo {address} {name} >>/etc/hosts && echo '{name} {host_key}' >>~/.ssh/known_hosts && \
         cat ~/.ssh/id_ed25519.pub"
    );
    let client_key = client.sh(&introduce)?.ok()?;
    fs::write(server.path("/run/authorized_keys")?, client_key)?;

    let libraries = unpack_package("libwrap0")?.join("usr/lib");
    let sshd = unpack_package("openssh-server")?.join("usr/sbin/sshd");
    let script = format!(
        r#"LD_LIBRARY_PATH=$(echo {}/*-linux-*) exec {} -D -e -f /dev/null -h /run/host_key "$@" \
           -oAuthorizedKeysFile=/run/authorized_keys -oPasswordAuthentication=no \
           -oKbdInteractiveAuthentication=no -oKexAlgorithms=curve25519-sha256 -oSetEnv=PATH="$PATH""#,
        libraries.display(),
        sshd.display()
    );
    let words = ["sh", "-c", script.as_str(), "sshd"].into_iter();
    let words: Vec<String> = words
        .chain(options.iter().copied())
        .map(str::to_owned)
        .collect();
    server.launch("sshd", &words)?;
    eventually("sshd listens", WAIT_LIMIT, || {
        let log = log(server)?;
        ensure!(log.contains("Server listening on 0.0.0.0"), "{log}");
        Ok(())
    })
}

/// Returns how often a client has logged in.
pub(super) fn logins(server: &Host) -> Result<usize> {
    Ok(log(server)?.matches("Accepted publickey").count())
}

fn log(server: &Host) -> Result<String> {
    Ok(fs::read_to_string(server.folder().join("log/sshd.log"))?)
}
