//! The grammar of image references: `[HOST[:PORT]/]PATH[:TAG][@ALGORITHM:HEX]`.

use crate::Digest;

/// The node label that turns the automatic collection of images off, with the value `false`.
pub const COLLECTION_LABEL: &str = "io.swarmr.collect-images";

/// The reason why an image reference is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReferenceError {
    #[error("ContainerSpec: image reference must be provided")]
    Empty,
    #[error("repository name must be lowercase")]
    UpperCase,
    #[error(
        "invalid name {0:?}: each component must be letters and digits, separated by '.', '_' or '-'"
    )]
    Name(String),
    #[error("invalid tag {0:?}: expected 1 to 128 letters, digits, '_', '.' and '-'")]
    Tag(String),
    #[error("invalid digest {0:?}: expected ALGORITHM:HEX, with 64 hex digits for sha256")]
    Digest(String),
    #[error("the name is longer than 255 characters")]
    TooLong,
}

const DEFAULT_REGISTRY: &str = "docker.io";
const MAX_NAME_LENGTH: usize = 255;
const MAX_TAG_LENGTH: usize = 128;
const MIN_DIGEST_LENGTH: usize = 32;

/// Checks that `text` is a valid image reference. An image ID of 64 hex digits is also accepted.
pub fn check_reference(text: &str) -> Result<(), ReferenceError> {
    if text.is_empty() {
        return Err(ReferenceError::Empty);
    }
    let (rest, digest) = match text.split_once('@') {
        Some((rest, digest)) => (rest, Some(digest)),
        None => (text, None),
    };
    if let Some(digest) = digest {
        check_digest(digest)?;
    }
    // A colon after the last slash starts the tag. A colon before it starts a port.
    let path_start = rest.rfind('/').map_or(0, |slash| slash + 1);
    let (name, tag) = match rest[path_start..].find(':') {
        Some(colon) => (
            &rest[..path_start + colon],
            Some(&rest[path_start + colon + 1..]),
        ),
        None => (rest, None),
    };
    if let Some(tag) = tag {
        check_tag(tag)?;
    }
    check_name(name)
}

/// Returns the registry of a reference, which defaults to `docker.io`.
pub fn registry(reference: &str) -> &str {
    match reference.split_once('/') {
        Some((host, _)) if is_host(host) => host,
        _ => DEFAULT_REGISTRY,
    }
}

/// Returns a reference as engines list it: with a tag, without a digest, and without the default
/// prefixes `docker.io/` and `library/`.
pub fn familiar(reference: &str) -> String {
    let name = reference.split('@').next().unwrap_or(reference);
    let name = name.strip_prefix("docker.io/").unwrap_or(name);
    let name = name.strip_prefix("library/").unwrap_or(name);
    let last = name.rsplit('/').next().unwrap_or(name);
    if last.contains(':') {
        name.to_owned()
    } else {
        format!("{name}:latest")
    }
}

/// Returns the repository of a reference as engines list it, without tag or digest.
pub fn repository(reference: &str) -> String {
    let mut name = familiar(reference);
    name.truncate(name.rfind(':').unwrap_or(name.len()));
    name
}

/// Returns whether a reference has an explicit tag, with or without a digest.
pub fn has_tag(reference: &str) -> bool {
    let name = reference.split('@').next().unwrap_or(reference);
    name.rsplit('/').next().unwrap_or(name).contains(':')
}

/// Returns the digest of a reference, which is either a registry's manifest digest or an image ID.
pub fn digest(reference: &str) -> Option<Digest> {
    reference.split_once('@')?.1.parse().ok()
}

/// Returns the reference pinned to `digest`.
pub fn pinned(reference: &str, digest: &str) -> String {
    let name = reference.split('@').next().unwrap_or(reference);
    let tag = if has_tag(name) { "" } else { ":latest" };
    format!("{name}{tag}@{digest}")
}

fn check_name(name: &str) -> Result<(), ReferenceError> {
    if name.len() > MAX_NAME_LENGTH {
        return Err(ReferenceError::TooLong);
    }
    let path = match name.split_once('/') {
        Some((host, path)) if is_host(host) => {
            check_host(host)?;
            path
        }
        _ => name,
    };
    if path.chars().any(|char| char.is_ascii_uppercase()) {
        return Err(ReferenceError::UpperCase);
    }
    if path.split('/').all(is_path_component) {
        Ok(())
    } else {
        Err(ReferenceError::Name(name.to_owned()))
    }
}

/// Returns whether the first component of an image name is a registry host instead of the start of
/// the repository path.
fn is_host(first: &str) -> bool {
    first.contains(['.', ':']) || first == "localhost" || first.chars().any(char::is_uppercase)
}

fn check_host(host: &str) -> Result<(), ReferenceError> {
    let invalid = || ReferenceError::Name(host.to_owned());
    let (domain, port) = match host.rsplit_once(':') {
        Some((domain, port)) if !port.ends_with(']') => (domain, Some(port)),
        _ => (host, None),
    };
    if port.is_some_and(|port| port.parse::<u16>().is_err()) {
        return Err(invalid());
    }
    let address = domain
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let is_valid = match address {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => domain.split('.').all(|label| {
            !label.is_empty()
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label
                    .chars()
                    .all(|char| char.is_ascii_alphanumeric() || char == '-')
        }),
    };
    if is_valid { Ok(()) } else { Err(invalid()) }
}

/// Returns whether `part` is a valid path component: runs of lower-case letters and digits, joined
/// by one `.`, one or two `_`, or any number of `-`.
fn is_path_component(part: &str) -> bool {
    let alphanumeric = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = part.as_bytes();
    let edges = bytes.first().is_some_and(alphanumeric) && bytes.last().is_some_and(alphanumeric);
    edges
        && bytes.split(alphanumeric).all(|separator| {
            matches!(separator, b"" | b"." | b"_" | b"__") || separator.iter().all(|b| *b == b'-')
        })
}

fn check_tag(tag: &str) -> Result<(), ReferenceError> {
    let is_valid = tag.len() <= MAX_TAG_LENGTH
        && tag.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '_')
        && tag
            .chars()
            .all(|char| char.is_ascii_alphanumeric() || matches!(char, '_' | '.' | '-'));
    if is_valid {
        Ok(())
    } else {
        Err(ReferenceError::Tag(tag.to_owned()))
    }
}

fn check_digest(digest: &str) -> Result<(), ReferenceError> {
    let is_valid = digest.split_once(':').is_some_and(|(algorithm, hex)| {
        algorithm.starts_with(|first: char| first.is_ascii_alphabetic())
            && algorithm
                .chars()
                .all(|char| char.is_ascii_alphanumeric() || matches!(char, '+' | '.' | '_' | '-'))
            && match algorithm {
                "sha256" => hex.len() == 64,
                "sha512" => hex.len() == 128,
                _ => hex.len() >= MIN_DIGEST_LENGTH,
            }
            && hex.chars().all(|char| char.is_ascii_hexdigit())
    });
    if is_valid {
        Ok(())
    } else {
        Err(ReferenceError::Digest(digest.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_image_references_are_accepted() {
        for text in [
            "nginx",
            "nginx:1.27",
            "library/nginx",
            "registry.example/team/app:v1",
            "localhost/app",
            "localhost:5000/app:latest",
            "10.0.0.1:5000/a/b/c",
            "[::1]:5000/a",
            "a__b/c---d/e.f_g",
            "app@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
            "app:1@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
        ] {
            assert_eq!(check_reference(text), Ok(()), "{text}");
        }
    }

    #[test]
    fn a_reference_has_a_registry_a_familiar_name_and_perhaps_a_digest() {
        let id = format!("sha256:{}", "0a".repeat(32));
        for (text, host, name) in [
            ("web", "docker.io", "web:latest"),
            ("docker.io/library/web:1", "docker.io", "web:1"),
            ("team/web:1", "docker.io", "team/web:1"),
            (
                "10.0.0.1:5000/web",
                "10.0.0.1:5000",
                "10.0.0.1:5000/web:latest",
            ),
        ] {
            assert_eq!((registry(text), familiar(text).as_str()), (host, name));
            assert_eq!(digest(text), None);
            let pinned = pinned(text, &id);
            assert_eq!(
                (registry(&pinned), familiar(&pinned).as_str()),
                (host, name)
            );
            assert_eq!(digest(&pinned), id.parse().ok());
            assert_eq!(check_reference(&pinned), Ok(()));
            assert!(has_tag(&pinned));
            let repository = repository(&pinned);
            assert_eq!(name.rsplit_once(':').unwrap().0, repository);
            assert!(!has_tag(&format!("{repository}@{id}")));
        }
    }

    #[test]
    fn invalid_image_references_are_rejected() {
        for (text, error) in [
            ("", ReferenceError::Empty),
            ("Nginx", ReferenceError::UpperCase),
            ("nginx:", ReferenceError::Tag("".into())),
            ("nginx:-a", ReferenceError::Tag("-a".into())),
            (
                "nginx@sha256:12",
                ReferenceError::Digest("sha256:12".into()),
            ),
            (
                "nginx@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcde",
                ReferenceError::Digest(
                    "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcde".into(),
                ),
            ),
            ("nginx@sha256", ReferenceError::Digest("sha256".into())),
            ("a//b", ReferenceError::Name("a//b".into())),
            ("/nginx", ReferenceError::Name("/nginx".into())),
            ("nginx/", ReferenceError::Name("nginx/".into())),
            ("a..b", ReferenceError::Name("a..b".into())),
            ("a___b", ReferenceError::Name("a___b".into())),
            ("-a", ReferenceError::Name("-a".into())),
            ("a b", ReferenceError::Name("a b".into())),
            (
                "registry.example:port/app",
                ReferenceError::Name("registry.example:port".into()),
            ),
            (
                "not a valid image",
                ReferenceError::Name("not a valid image".into()),
            ),
        ] {
            assert_eq!(check_reference(text), Err(error), "{text}");
        }
    }
}
