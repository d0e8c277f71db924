//! Addresses of the form `ssh://[USER@]HOST[:PORT][/SOCKET]`.
//!
//! The parts become arguments of `ssh`, are expanded in its configuration (`ProxyCommand`), and reach
//! the remote shell. Each therefore has only characters that mean nothing to any of those.

use std::fmt;
use std::net::Ipv6Addr;
use std::num::NonZeroU16;
use std::str::FromStr;

const DEFAULT_SOCKET: &str = "/run/swarmr/docker.sock";

/// A daemon's socket on a host that `ssh` can log in to. `ssh`'s configuration supplies a missing user or port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SshAddress {
    user: Option<String>,
    host: String,
    port: Option<NonZeroU16>,
    socket: Option<String>,
}

/// The reason why a text is not an [`SshAddress`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SshAddressError {
    #[error("expected ssh://[USER@]HOST[:PORT][/SOCKET]")]
    Syntax,
    #[error("an ssh:// address cannot contain a password; use a key, or let ssh ask for it")]
    Password,
    #[error(
        "the user must not start with \"-\", and may have only letters, digits and . _ - + @; \
         set other names in ~/.ssh/config"
    )]
    User,
    #[error(
        "the host must be a name of letters, digits and . _ - that does not start with \"-\", \
         or an IPv6 address in brackets"
    )]
    Host,
    #[error("the port must be a number from 1 to 65535")]
    Port,
    #[error("the socket's path may have only letters, digits and / . _ - + @")]
    Socket,
}

impl SshAddress {
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn socket(&self) -> &str {
        self.socket.as_deref().unwrap_or(DEFAULT_SOCKET)
    }

    /// Returns the same address, which names its socket even if that is the default.
    #[must_use]
    pub fn with_explicit_socket(&self) -> Self {
        Self {
            socket: Some(self.socket().to_owned()),
            ..self.clone()
        }
    }

    /// Returns the same login on another host, unless that is no valid one.
    pub fn with_host(&self, host: &str) -> Option<Self> {
        let is_valid = is_plain(host, "._-") || host.parse::<Ipv6Addr>().is_ok();
        is_valid.then(|| Self {
            host: host.to_owned(),
            ..self.clone()
        })
    }

    /// Returns the arguments that select this destination for `ssh`. Only a remote command may follow them.
    pub fn destination(&self) -> Vec<String> {
        let mut arguments = Vec::new();
        if let Some(user) = &self.user {
            arguments.extend(["-l".to_owned(), user.clone()]);
        }
        if let Some(port) = self.port {
            arguments.extend(["-p".to_owned(), port.to_string()]);
        }
        arguments.push(self.host.clone());
        arguments
    }
}

impl FromStr for SshAddress {
    type Err = SshAddressError;

    fn from_str(text: &str) -> Result<Self, SshAddressError> {
        let rest = text.strip_prefix("ssh://").ok_or(SshAddressError::Syntax)?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        // The names of directory services' users contain an `@` themselves.
        let (user, host_and_port) = match authority.rsplit_once('@') {
            Some((user, _)) if user.contains(':') => return Err(SshAddressError::Password),
            Some((user, _)) if !is_plain(user, "._-+@") => return Err(SshAddressError::User),
            Some((user, rest)) => (Some(user.to_owned()), rest),
            None => (None, authority),
        };
        let (host, port) = match host_and_port.rsplit_once(':') {
            Some((host, port)) if !host_and_port.ends_with(']') => (host, Some(port)),
            _ => (host_and_port, None),
        };
        let host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(address) if address.parse::<Ipv6Addr>().is_ok() => address,
            None if is_plain(host, "._-") => host,
            _ => return Err(SshAddressError::Host),
        };
        let port = port.map(str::parse::<NonZeroU16>).transpose();
        let socket = match path {
            "" | "/" => None,
            path if is_plain(path, "/._-+@") => Some(path.to_owned()),
            _ => return Err(SshAddressError::Socket),
        };
        Ok(Self {
            user,
            host: host.to_owned(),
            port: port.map_err(|_| SshAddressError::Port)?,
            socket,
        })
    }
}

fn is_plain(text: &str, punctuation: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || punctuation.contains(it);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}

impl fmt::Display for SshAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ssh://")?;
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        if self.host.contains(':') {
            write!(f, "[{}]", self.host)?;
        } else {
            f.write_str(&self.host)?;
        }
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        f.write_str(self.socket.as_deref().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_become_arguments_of_ssh() {
        for (text, destination, socket) in [
            ("ssh://prod", "prod", DEFAULT_SOCKET),
            (
                "ssh://me@a.example:22",
                "-l me -p 22 a.example",
                DEFAULT_SOCKET,
            ),
            (
                "ssh://me@corp@a_1/run/b.sock",
                "-l me@corp a_1",
                "/run/b.sock",
            ),
            ("ssh://[fd00::1]", "fd00::1", DEFAULT_SOCKET),
            ("ssh://me@[::1]:2222/s", "-l me -p 2222 ::1", "/s"),
        ] {
            let address: SshAddress = text.parse().unwrap();
            assert_eq!(address.destination().join(" "), destination);
            assert_eq!(address.socket(), socket);
            assert_eq!(address.to_string(), text);
        }
        assert_eq!("ssh://a/".parse::<SshAddress>(), "ssh://a".parse());
    }

    #[test]
    fn options_and_shell_syntax_are_refused() {
        for (text, expected) in [
            ("tcp://a", SshAddressError::Syntax),
            ("ssh://me:word@a", SshAddressError::Password),
            ("ssh://@a", SshAddressError::User),
            ("ssh://-v@a", SshAddressError::User),
            ("ssh://$USER@a", SshAddressError::User),
            ("ssh://", SshAddressError::Host),
            ("ssh://-v", SshAddressError::Host),
            ("ssh://me@-oPort=1", SshAddressError::Host),
            ("ssh://a b", SshAddressError::Host),
            ("ssh://a?b=c", SshAddressError::Host),
            ("ssh://%h", SshAddressError::Host),
            ("ssh://[a]", SshAddressError::Host),
            ("ssh://fd00::1", SshAddressError::Host),
            ("ssh://a:", SshAddressError::Port),
            ("ssh://a:0", SshAddressError::Port),
            ("ssh://a:65536", SshAddressError::Port),
            ("ssh://a/b'c", SshAddressError::Socket),
            ("ssh://a/b;c", SshAddressError::Socket),
            ("ssh://a/b:1", SshAddressError::Socket),
            ("ssh://a/b\n", SshAddressError::Socket),
        ] {
            assert_eq!(text.parse::<SshAddress>(), Err(expected), "{text}");
        }
    }
}
