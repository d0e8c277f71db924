//! The URL of a webhook that sends e-mail. Performs no I/O.

use std::fmt;
use std::str::FromStr;

use hyper::Uri;

use crate::uri::decode;

/// Servers must accept 100.
const RECIPIENTS_MAX: usize = 50;

/// A mail server, and the addresses of the messages that are sent through it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MailTarget {
    pub host: String,
    pub port: u16,
    pub encryption: MailEncryption,
    /// Never set without encryption.
    pub user: Option<String>,
    pub from: String,
    /// Never empty.
    pub to: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MailEncryption {
    /// A server that does not offer it is refused.
    StartTls,
    Tls,
    None,
}

/// The reason why a text is not a [`MailTarget`]. It never quotes the text, which may have a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MailTargetError {
    Syntax,
    Password,
    Unencrypted,
    Addresses,
}

impl fmt::Display for MailTargetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax => f.write_str(
                "expected smtp://[USER@]HOST[:PORT]?from=ADDRESS&to=ADDRESS, or smtps://…",
            ),
            Self::Password => f.write_str(
                "the URL cannot contain a password; store it in a secret, and name that with --authorization-secret",
            ),
            Self::Unencrypted => f.write_str("tls=none works only with smtp:// and without a user"),
            Self::Addresses => write!(
                f,
                "expected from=ADDRESS, and to=ADDRESS with up to {RECIPIENTS_MAX} addresses, separated by commas"
            ),
        }
    }
}

impl std::error::Error for MailTargetError {}

impl FromStr for MailTarget {
    type Err = MailTargetError;

    fn from_str(text: &str) -> Result<Self, MailTargetError> {
        let uri: Uri = text.parse().map_err(|_| MailTargetError::Syntax)?;
        let authority = uri.authority().ok_or(MailTargetError::Syntax)?;
        let (user, server) = match authority.as_str().rsplit_once('@') {
            Some((user, _)) if user.contains(':') => return Err(MailTargetError::Password),
            Some((user, server)) => (Some(decode(user, false)), server),
            None => (None, authority.as_str()),
        };
        let host = authority.host().trim_matches(['[', ']']);
        if host.is_empty() || uri.path() != "/" || user.as_deref() == Some("") {
            return Err(MailTargetError::Syntax);
        }
        let mut from = None;
        let mut to = Vec::new();
        let mut is_plain = false;
        // An address may contain a `+`, which is therefore not decoded as a space.
        for parameter in uri.query().ok_or(MailTargetError::Addresses)?.split('&') {
            match parameter.split_once('=') {
                Some(("from", address)) if from.is_none() => from = Some(decode(address, false)),
                Some(("to", list)) => to.extend(list.split(',').map(|it| decode(it, false))),
                Some(("tls", "none")) => is_plain = true,
                _ => return Err(MailTargetError::Syntax),
            }
        }
        let (encryption, default_port) = match (uri.scheme_str(), is_plain) {
            (Some("smtp"), false) => (MailEncryption::StartTls, 587),
            (Some("smtps"), false) => (MailEncryption::Tls, 465),
            (Some("smtp"), true) if user.is_none() => (MailEncryption::None, 25),
            (Some("smtp" | "smtps"), true) => return Err(MailTargetError::Unencrypted),
            _ => return Err(MailTargetError::Syntax),
        };
        // The URI parser treats an invalid port as absent.
        let port = if server == authority.host() {
            default_port
        } else {
            authority.port_u16().ok_or(MailTargetError::Syntax)?
        };
        let from = from.filter(|_| (1..=RECIPIENTS_MAX).contains(&to.len()));
        Ok(Self {
            host: host.to_owned(),
            port,
            encryption,
            user,
            from: from.ok_or(MailTargetError::Addresses)?,
            to,
        })
    }
}

/// Shows only the server.
impl fmt::Display for MailTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.encryption {
            MailEncryption::Tls => "smtps",
            MailEncryption::StartTls | MailEncryption::None => "smtp",
        };
        write!(
            f,
            "{scheme}://{}",
            crate::join_host_port(&self.host, self.port)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_is_encrypted_unless_the_url_says_otherwise() {
        let text = "smtp://ops@a.test@mail.test?from=ops@a.test&to=b+x@a.test,c%40a.test";
        let target: MailTarget = text.parse().unwrap();
        assert_eq!(target.user.as_deref(), Some("ops@a.test"));
        assert_eq!(target.to, ["b+x@a.test", "c@a.test"]);
        for (text, encryption, server) in [
            (text, MailEncryption::StartTls, "smtp://mail.test:587"),
            (
                "smtps://m/?from=a&to=b",
                MailEncryption::Tls,
                "smtps://m:465",
            ),
            (
                "smtp://[::1]:26?from=a&to=b&tls=none",
                MailEncryption::None,
                "smtp://[::1]:26",
            ),
        ] {
            let target: MailTarget = text.parse().unwrap();
            assert_eq!(target.encryption, encryption);
            assert_eq!(target.to_string(), server);
        }
    }

    #[test]
    fn passwords_in_clear_text_and_incomplete_urls_are_refused() {
        for (text, expected) in [
            ("smtp://me:word@m?from=a&to=b", MailTargetError::Password),
            (
                "smtp://me@m?from=a&to=b&tls=none",
                MailTargetError::Unencrypted,
            ),
            ("smtp://m", MailTargetError::Addresses),
            ("smtp://m?from=a", MailTargetError::Addresses),
            ("smtp://m?to=b", MailTargetError::Addresses),
            ("smtp://m:99999?from=a&to=b", MailTargetError::Syntax),
            ("smtp://m/x?from=a&to=b", MailTargetError::Syntax),
            ("smtp://m?from=a&to=b&password=c", MailTargetError::Syntax),
        ] {
            assert_eq!(text.parse::<MailTarget>(), Err(expected), "{text}");
        }
    }
}
