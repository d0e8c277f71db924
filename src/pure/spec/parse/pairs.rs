//! Parsers for name-value pairs: labels, hosts, limits, networks, mounted files and
//! `SERVICE=REPLICAS`.

use super::{ParseError, fields};
use crate::container::Ulimit;
use crate::service::{NetworkAttachmentConfig, PlacementPreference, SpreadOver};
use crate::topology::Topology;

/// A config or a secret to mount: `name`, or `source=…,target=…,uid=…,gid=…,mode=…`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileReference {
    /// The name of the config or secret.
    pub source: String,
    /// Where it is mounted.
    pub target: String,
    pub uid: String,
    pub gid: String,
    pub mode: u32,
}

/// Parses `key` or `key=value`. A key on its own has an empty value.
pub fn key_value(text: &str) -> Result<(String, String), ParseError> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.trim().is_empty() {
        return Err(ParseError::new("label", text, "KEY or KEY=VALUE"));
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// Parses a driver option, `key=value`.
pub fn driver_opt(text: &str) -> Result<(String, String), ParseError> {
    text.split_once('=')
        .filter(|(key, _)| !key.trim().is_empty())
        .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
        .ok_or_else(|| ParseError::new("driver option", text, "KEY=VALUE"))
}

/// Parses a kernel parameter, `key=value`.
pub fn sysctl(text: &str) -> Result<(String, String), ParseError> {
    text.split_once('=')
        .filter(|(key, _)| !key.is_empty())
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or_else(|| ParseError::new("sysctl", text, "NAME=VALUE"))
}

/// Parses `name:address` and returns it as an `/etc/hosts` line: `address name`.
pub fn host(text: &str) -> Result<String, ParseError> {
    let invalid = || ParseError::new("host", text, "NAME:ADDRESS, such as db:10.0.0.5");
    let (name, address) = text.split_once(':').ok_or_else(invalid)?;
    if name.is_empty() {
        return Err(invalid());
    }
    // Each node's engine replaces `host-gateway` with the address of its host.
    if address == "host-gateway" {
        return Ok(format!("{address} {name}"));
    }
    let address: std::net::IpAddr = address
        .trim_start_matches('[')
        .trim_end_matches(']')
        .parse()
        .map_err(|_| invalid())?;
    Ok(format!("{address} {name}"))
}

/// Parses a network attachment: `name`, or `name=N,alias=A,driver-opt=k=v`.
pub fn network(text: &str) -> Result<NetworkAttachmentConfig, ParseError> {
    let invalid = |allowed: &str| ParseError::new("network", text, allowed);
    if !text.contains('=') {
        if text.is_empty() {
            return Err(invalid("a network name"));
        }
        return Ok(NetworkAttachmentConfig {
            target: text.to_owned(),
            ..NetworkAttachmentConfig::default()
        });
    }
    let mut network = NetworkAttachmentConfig::default();
    for field in fields(text)? {
        let (key, value) = field
            .split_once('=')
            .ok_or_else(|| invalid("NAME, or name=NAME,alias=ALIAS,driver-opt=KEY=VALUE"))?;
        match key.trim().to_ascii_lowercase().as_str() {
            "name" => value.clone_into(&mut network.target),
            "alias" => network.aliases.push(value.to_owned()),
            "driver-opt" => {
                let (key, value) = driver_opt(value)?;
                network.driver_opts.insert(key, value);
            }
            _ => return Err(invalid("the keys name, alias and driver-opt")),
        }
    }
    if network.target.is_empty() {
        return Err(invalid("name=NAME"));
    }
    Ok(network)
}

/// Parses a placement preference: `spread=node.labels.X` or `spread=engine.labels.X`.
pub fn placement_preference(text: &str) -> Result<PlacementPreference, ParseError> {
    text.split_once('=')
        .filter(|(strategy, descriptor)| {
            strategy.eq_ignore_ascii_case("spread") && Topology::parse(descriptor).is_some()
        })
        .map(|(_, descriptor)| PlacementPreference {
            spread: Some(SpreadOver {
                spread_descriptor: descriptor.to_owned(),
            }),
        })
        .ok_or_else(|| {
            ParseError::new(
                "placement preference",
                text,
                "spread=node.labels.NAME or spread=engine.labels.NAME",
            )
        })
}

/// Parses `name=soft[:hard]`. A limit of -1 means unlimited.
pub fn ulimit(text: &str) -> Result<Ulimit, ParseError> {
    let invalid = || ParseError::new("ulimit", text, "NAME=SOFT[:HARD], such as nofile=1024:2048");
    let (name, limits) = text.split_once('=').ok_or_else(invalid)?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let soft: i64 = soft.parse().map_err(|_| invalid())?;
    let hard: i64 = hard.parse().map_err(|_| invalid())?;
    if name.is_empty() || (hard != -1 && (soft == -1 || soft > hard)) {
        return Err(ParseError::new(
            "ulimit",
            text,
            "NAME=SOFT[:HARD] with SOFT not above HARD",
        ));
    }
    Ok(Ulimit {
        name: name.to_owned(),
        soft,
        hard,
    })
}

/// Normalizes a capability name as Docker stores it: upper case with a `CAP_` prefix, except for
/// `ALL` and `RESET`.
pub fn capability(text: &str) -> Result<String, ParseError> {
    let upper = text.trim().to_ascii_uppercase();
    let well_formed = |name: &str| {
        !name.is_empty()
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    match upper.as_str() {
        "ALL" | "RESET" => Ok(upper),
        name if !well_formed(name) => Err(ParseError::new(
            "capability",
            text,
            "a capability name, such as NET_ADMIN, or ALL",
        )),
        name if name.starts_with("CAP_") => Ok(upper),
        name => Ok(format!("CAP_{name}")),
    }
}

/// Parses `SERVICE=REPLICAS`.
pub fn scale(text: &str) -> Result<(String, u64), ParseError> {
    text.split_once('=')
        .filter(|(service, _)| !service.is_empty())
        .and_then(|(service, replicas)| Some((service.to_owned(), replicas.parse().ok()?)))
        .ok_or_else(|| ParseError::new("scale", text, "SERVICE=REPLICAS, such as web=3"))
}

/// Parses `name` or `source=…,target=…,uid=…,gid=…,mode=…`. The mode is octal. The target defaults
/// to the name, which resolves to `/<name>` for a config and `/run/secrets/<name>` for a secret.
pub fn file_reference(text: &str) -> Result<FileReference, ParseError> {
    let invalid = |allowed: &str| ParseError::new("reference", text, allowed);
    let mut reference = FileReference {
        source: String::new(),
        target: String::new(),
        uid: "0".to_owned(),
        gid: "0".to_owned(),
        mode: 0o444,
    };
    if !text.contains('=') {
        text.clone_into(&mut reference.source);
    } else {
        for field in fields(text)? {
            let (key, value) = field
                .split_once('=')
                .ok_or_else(|| invalid("NAME, or source=NAME,target=PATH,uid=N,gid=N,mode=0444"))?;
            match key.to_ascii_lowercase().as_str() {
                "source" | "src" => value.clone_into(&mut reference.source),
                "target" => value.clone_into(&mut reference.target),
                "uid" => value.clone_into(&mut reference.uid),
                "gid" => value.clone_into(&mut reference.gid),
                "mode" => {
                    reference.mode = u32::from_str_radix(value, 8)
                        .map_err(|_| invalid("a mode in octal digits, such as 0440"))?;
                }
                _ => return Err(invalid("the keys source, target, uid, gid and mode")),
            }
        }
    }
    if reference.source.is_empty() {
        return Err(invalid("a source"));
    }
    if reference.target.is_empty() {
        reference.target.clone_from(&reference.source);
    }
    Ok(reference)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_split_at_the_first_equals_sign() {
        assert_eq!(key_value("a=b=c").unwrap(), ("a".into(), "b=c".into()));
        assert_eq!(key_value("a").unwrap(), ("a".into(), String::new()));
        assert_eq!(key_value("=b").unwrap_err().allowed, "KEY or KEY=VALUE");
        assert_eq!(
            sysctl("net.core.somaxconn").unwrap_err().allowed,
            "NAME=VALUE"
        );
        assert_eq!(scale("web=3"), Ok(("web".into(), 3)));
        for text in ["web", "web=", "web=-1", "web=x", "=3"] {
            assert_eq!(scale(text).unwrap_err().what, "scale", "{text}");
        }
    }

    #[test]
    fn hosts_become_lines_of_the_hosts_file() {
        assert_eq!(host("db:10.0.0.5").unwrap(), "10.0.0.5 db");
        assert_eq!(host("db:::1").unwrap(), "::1 db");
        assert_eq!(host("db:[::1]").unwrap(), "::1 db");
        for text in ["db", ":10.0.0.5", "db:five"] {
            assert_eq!(host(text).unwrap_err().what, "host", "{text}");
        }
    }

    #[test]
    fn networks_may_carry_aliases_and_options() {
        assert_eq!(network("app").unwrap().target, "app");
        let long = network("name=app,alias=a,alias=b,driver-opt=x=y").unwrap();
        assert_eq!(
            (long.target.as_str(), long.aliases),
            ("app", vec!["a".into(), "b".into()])
        );
        assert_eq!(long.driver_opts["x"], "y");
        for (text, reason) in [
            ("", "a network name"),
            ("alias=a", "name=NAME"),
            ("name=app,color=red", "the keys"),
            ("name=app,driver-opt=x", "KEY=VALUE"),
        ] {
            let error = network(text).unwrap_err().allowed;
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn limits_resources_and_capabilities_are_checked() {
        let limit = ulimit("nofile=1024:2048").unwrap();
        assert_eq!((limit.soft, limit.hard), (1024, 2048));
        assert_eq!(ulimit("core=-1").unwrap().hard, -1);
        for (text, reason) in [
            ("nofile", "such as nofile="),
            ("nofile=2:1", "SOFT not above HARD"),
            ("nofile=x", "such as nofile="),
            ("=1", "SOFT not above HARD"),
            ("nofile=-1:5", "SOFT not above HARD"),
        ] {
            let error = ulimit(text).unwrap_err().allowed;
            assert!(error.contains(reason), "{text}: {error}");
        }
        assert_eq!(capability("net_admin").unwrap(), "CAP_NET_ADMIN");
        assert_eq!(capability("CAP_CHOWN").unwrap(), "CAP_CHOWN");
        assert_eq!(capability("all").unwrap(), "ALL");
        assert_eq!(capability("net admin").unwrap_err().what, "capability");
        assert!(placement_preference("spread=node.labels.zone").is_ok());
        for text in ["binpack=node.labels.zone", "spread=", "spread"] {
            assert_eq!(
                placement_preference(text).unwrap_err().what,
                "placement preference",
                "{text}"
            );
        }
    }

    #[test]
    fn file_references_have_dockers_defaults() {
        let short = file_reference("site").unwrap();
        assert_eq!((short.target.as_str(), short.mode), ("site", 0o444));
        let long = file_reference("source=site,target=/etc/site,uid=5,gid=6,mode=0440").unwrap();
        assert_eq!(
            (long.uid.as_str(), long.gid.as_str(), long.mode),
            ("5", "6", 0o440)
        );
        for (text, reason) in [
            ("", "a source"),
            ("target=/x", "a source"),
            ("source=a,mode=9", "octal digits"),
            ("source=a,owner=b", "the keys"),
        ] {
            let error = file_reference(text).unwrap_err().allowed;
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
