//! Finds what gives a program access to data, in its variables and its command: credentials, and the
//! hosts that it connects to. A database may need no password, so its address is enough.
//!
//! - A credential is the password in a URL, or the value of a variable or option with a name such as
//!   `PASSWORD`.
//! - A host is that of a URL, the value of a name such as `DB_HOST`, an IPv4 address, or `NAME.DOMAIN:PORT`.
//!
//! A false match costs the user one line, and a miss may cost data, so doubtful forms count.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use crate::fields::boolean;

/// The endings of the words that mark a name, as in `PGPASSWORD` or `apiKey`.
const CREDENTIAL_ENDINGS: &str = "PASSWORD PASSWD PASS PASSPHRASE PWD PW SECRET TOKEN KEY KEYS SALT \
                                  CREDENTIAL CREDENTIALS AUTH AUTHORIZATION DSN WEBHOOK";
/// The last words of names that only describe a credential, as in `TOKEN_LIFETIME`.
const SETTINGS: &str = "ALGORITHM DIR FILE LENGTH LIFETIME METHOD MODE PATH STDIN TIMEOUT TTL TYPE";
/// The endings of the names whose values are hosts.
const HOST_ENDINGS: &str = "HOST HOSTS HOSTNAME";
/// The endings of the names whose values are hosts if they have a dot.
const ADDRESS_ENDINGS: &str =
    "ADDR ADDRESS BROKER BROKERS ENDPOINT ENDPOINTS NODES SERVER SERVERS URI URL";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Credential(String),
    /// In lower case.
    Host(String),
}

/// Returns whether the name of a variable suggests that its value is confidential.
pub fn is_credential_name(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let mut words = name.split(|char: char| !char.is_ascii_alphabetic());
    !name.ends_with("_FILE") && words.any(|word| has_ending(word, CREDENTIAL_ENDINGS))
}

pub(super) fn in_variable(name: &str, value: &str) -> BTreeSet<Access> {
    let mut found = in_text(value);
    add_named(name, value, &mut found);
    found
}

/// Searches a command, a script or a connection string.
pub(super) fn in_text(text: &str) -> BTreeSet<Access> {
    let text = text.replace(['"', '\''], "");
    let mut found = BTreeSet::new();
    for word in text.split_whitespace() {
        for url in word.split("://").skip(1) {
            add_url(url, &mut found);
        }
    }
    for statement in text.split([';', '&', '|', '?', '\n']) {
        let words = statement.split([' ', '\t', ',', '(', ')']);
        let mut option = "";
        for word in words.filter(|word| !word.is_empty()) {
            let of_option = (!word.starts_with('-')).then_some((option, word));
            for (name, value) in of_option.into_iter().chain(word.split_once('=')) {
                if !is_reference(value) {
                    add_named(name, value, &mut found);
                }
                if is_address(value) {
                    found.extend(host(value).map(Access::Host));
                }
            }
            option = match word {
                "-h" => "host",
                _ if word.starts_with("--no-") || word.contains('=') => "",
                _ if word.starts_with('-') => word,
                _ => "",
            };
        }
    }
    found
}

/// `url` is what follows the scheme.
fn add_url(url: &str, found: &mut BTreeSet<Access>) {
    // A password may contain a slash, and a path an at sign.
    let login = url
        .rsplit_once('@')
        .filter(|(user, _)| user.contains(':') || !user.contains('/'));
    let (user, address) = login.unwrap_or(("", url));
    if let Some((_, password)) = user.split_once(':')
        && !password.is_empty()
        && !is_reference(password)
    {
        found.insert(Access::Credential(password.to_owned()));
    }
    found.extend(host(address).map(Access::Host));
}

fn add_named(name: &str, value: &str, found: &mut BTreeSet<Access>) {
    // Laravel's stock `.env` writes an unset value as `null`.
    if value.is_empty() || value.eq_ignore_ascii_case("null") || boolean(value).is_some() {
        return;
    }
    let name = name.to_ascii_uppercase();
    let mut words = name.split(|char: char| !char.is_ascii_alphabetic());
    let last = words.rfind(|word| !word.is_empty()).unwrap_or_default();
    let is_setting = SETTINGS.split(' ').any(|it| it == last) || value.starts_with("/run/secrets/");
    if is_credential_name(&name) && !is_setting {
        found.insert(Access::Credential(value.to_owned()));
    }
    let is_host = |host: &String| {
        has_ending(last, HOST_ENDINGS) || (has_ending(last, ADDRESS_ENDINGS) && host.contains('.'))
    };
    let addresses = value.split([',', ' ']).filter(|it| !it.contains("://"));
    found.extend(addresses.filter_map(host).filter(is_host).map(Access::Host));
}

fn has_ending(word: &str, endings: &str) -> bool {
    endings.split(' ').any(|ending| word.ends_with(ending))
}

/// Returns whether the container's shell replaces a value, as it does `$PASSWORD` or `$(cat FILE)`.
fn is_reference(value: &str) -> bool {
    let rest = value.strip_prefix('$');
    value.starts_with('`')
        || rest.is_some_and(|rest| {
            rest.chars()
                .next()
                .is_none_or(|it| it.is_ascii_uppercase() || "{(_".contains(it))
        })
}

/// Returns whether a word is an address, whatever it is the value of.
fn is_address(word: &str) -> bool {
    let has_port = word.split_once(':').is_some_and(|(host, port)| {
        host.contains('.') && !host.contains('/') && port.parse::<u16>().is_ok()
    });
    has_port || word.parse::<Ipv4Addr>().is_ok()
}

/// Returns the host of `HOST[:PORT][/PATH]`, if it is a name or an IP address.
fn host(address: &str) -> Option<String> {
    let host = match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next()?,
        None => address.split([':', '/', '?', '#', ';', ',', ')']).next()?,
    };
    let is_name = host.starts_with(|it: char| it.is_ascii_alphanumeric())
        && host.contains(|it: char| it.is_ascii_alphabetic())
        && host
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    (is_name || host.parse::<IpAddr>().is_ok()).then(|| host.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a credential with a leading `!`.
    fn shown(found: BTreeSet<Access>) -> String {
        let words = found.into_iter().map(|access| match access {
            Access::Credential(value) => format!("!{value}"),
            Access::Host(host) => host,
        });
        Vec::from_iter(words).join(" ")
    }

    #[test]
    fn variables_have_credentials_and_hosts() {
        for (name, value, expected) in [
            ("MAIL_PASSWORD", "null", ""),
            ("AUTH_ENABLED", "False", ""),
            ("AUTH", "true-story", "!true-story"),
            ("TOKEN_LIFETIME", "60", ""),
            ("PASSWORD_FILE", "/a", ""),
            ("A", "postgres://u:p/w@DB.test:5432/a", "!p/w db.test"),
            ("A", "postgres://u@db/a", "db"),
            ("A", "https://npm.test/@scope", "npm.test"),
            ("A", "redis://[2001:db8::1]:1", "2001:db8::1"),
            ("A", "sqlite:///data/a.db", ""),
            ("A", "Server=a.test;Password=p", "!p a.test"),
            ("A", "jdbc:mysql://db/a?user=u&password=p", "!p db"),
            ("A", "10.0.0.5", "10.0.0.5"),
            ("A", "a.test:1,b.test:1", "a.test b.test"),
            ("A", "python:3.13 config.settings 10.0.0.0/8", ""),
            ("PGHOST", "pg", "pg"),
            ("DB_SERVER", "a.test", "a.test"),
            ("APP_SERVER", "puma", ""),
            ("ALLOWED_HOSTS", "*", ""),
            ("MAIL_FROM_ADDRESS", "a@b.test", ""),
        ] {
            assert_eq!(shown(in_variable(name, value)), expected, "{name}={value}");
        }
    }

    #[test]
    fn commands_have_credentials_and_hosts() {
        for (command, expected) in [
            ("redis-server --requirepass p --port 1", "!p"),
            ("migrate --password='p' --host pg up", "!p pg"),
            ("sh -c PGPASSWORD=p psql -h pg", "!p pg"),
            ("sh -c PGPASSWORD=$(cat /run/secrets/a) psql -h $HOST", ""),
            ("sh -c psql postgres://u:$PASSWORD@pg", "pg"),
            ("serve --no-auth all --password-file /a", ""),
            ("httpd -f -h /www; df -h; sleep 1", ""),
        ] {
            assert_eq!(shown(in_text(command)), expected, "{command}");
        }
    }
}
