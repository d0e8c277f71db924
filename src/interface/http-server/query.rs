//! Parsing of request paths and queries: API versions, flags and percent-encoding.

use std::fmt;

use swarmr_api_types::uri::{decode, encode};

use crate::error::ApiError;

/// A version of Docker's Engine API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ApiVersion {
    pub major: u32,
    pub minor: u32,
}

impl ApiVersion {
    /// The version that this server implements.
    pub const OURS: Self = Self::new(1, 53);
    /// `OURS` as text, for a header.
    pub const OURS_TEXT: &str = "1.53";
    /// The oldest version that this server accepts.
    pub const OLDEST: Self = Self::new(1, 24);
    /// The oldest version used in requests to an engine, because recent engines reject older API
    /// versions.
    pub const ENGINE_FLOOR: Self = Self::new(1, 41);

    pub const fn new(major: u32, minor: u32) -> Self {
        Self { major, minor }
    }

    /// Parses a version such as `1.41`.
    pub fn parse(text: &str) -> Option<Self> {
        let (major, minor) = text.split_once('.')?;
        Some(Self::new(major.parse().ok()?, minor.parse().ok()?))
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// Splits `/v1.41/services` into the version, capped at `OURS`, and `/services`. A path without a
/// version gets `OURS`.
pub fn split_version(path: &str) -> Result<(ApiVersion, &str), ApiError> {
    let Some((version, rest)) = path
        .strip_prefix("/v")
        .map(|rest| rest.split_at(rest.find('/').unwrap_or(rest.len())))
        .and_then(|(version, rest)| Some((ApiVersion::parse(version)?, rest)))
    else {
        return Ok((ApiVersion::OURS, path));
    };
    if version < ApiVersion::OLDEST {
        return Err(ApiError::bad_request(format!(
            "client version {version} is too old. Minimum supported API version is {}, please upgrade your client to a newer version",
            ApiVersion::OLDEST
        )));
    }
    if version > ApiVersion::OURS {
        tracing::debug!(%version, ours = %ApiVersion::OURS, "client requested a newer API version");
    }
    let rest = if rest.is_empty() { "/" } else { rest };
    Ok((version.min(ApiVersion::OURS), rest))
}

/// The pairs of a query string, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn parse(text: Option<&str>) -> Self {
        let pairs = text
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty())
            .map(|pair| {
                let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                (decode(name, true), decode(value, true))
            })
            .collect();
        Self(pairs)
    }

    /// Returns the names of all parameters.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the first value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(other, _)| other == name)
            .map(|(_, value)| value.as_str())
    }

    /// Returns all values of a parameter.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let pairs = self.0.iter().filter(move |(other, _)| other == name);
        pairs.map(|(_, value)| value.as_str())
    }

    /// Serializes the query, with `value` as the only value of `name`.
    pub fn with(&self, name: &str, value: &str) -> String {
        let others = self.0.iter().filter(|(other, _)| other != name);
        let pairs = others.map(|(name, value)| (name.as_str(), value.as_str()));
        let pairs = pairs.chain([(name, value)]);
        let texts: Vec<String> = pairs
            .map(|(name, value)| format!("{}={}", encode(name), encode(value)))
            .collect();
        texts.join("&")
    }

    /// Reads a flag that is true unless it is absent, empty, `0`, `no`, `false` or `none` (`force`,
    /// `follow`, …).
    pub fn loose_flag(&self, name: &str) -> bool {
        let value = self.get(name).unwrap_or_default().trim().to_lowercase();
        !matches!(value.as_str(), "" | "0" | "no" | "false" | "none")
    }

    /// Reads a flag that must be a valid boolean (`status`, `insertDefaults`, `rotate…`).
    pub fn strict_flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.get(name) {
            None | Some("" | "0" | "f" | "F" | "false" | "False" | "FALSE") => Ok(false),
            Some("1" | "t" | "T" | "true" | "True" | "TRUE") => Ok(true),
            Some(other) => Err(ApiError::bad_request(format!(
                "invalid value for {name}: got {other:?}, expected true or false"
            ))),
        }
    }

    /// Reads the `version` parameter that updates require.
    pub fn version(&self, kind: &str) -> Result<u64, ApiError> {
        let text = self.get("version").unwrap_or_default();
        text.parse().map_err(|_| {
            ApiError::bad_request(format!(
                "invalid {kind} version '{text}': expected the object's current Version.Index, as version=N"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarmr_api_types::uri::segments;

    #[test]
    fn versions_are_clamped_to_ours_and_refused_below_the_oldest() {
        let split = |path| split_version(path).map(|(version, rest)| (version.minor, rest));
        assert_eq!(split("/v1.41/services"), Ok((41, "/services")));
        assert_eq!(split("/v1.24/_ping"), Ok((24, "/_ping")));
        assert_eq!(split("/v1.99/info"), Ok((53, "/info")));
        assert_eq!(split("/v9.0/info"), Ok((53, "/info")));
        assert_eq!(split("/info"), Ok((53, "/info")));
        assert_eq!(split("/volumes/v1.20"), Ok((53, "/volumes/v1.20")));
        assert_eq!(split("/v1.41"), Ok((41, "/")));
        assert_eq!(ApiVersion::OURS.to_string(), ApiVersion::OURS_TEXT);
        let error = split("/v1.23/info").unwrap_err().body.message;
        assert!(error.contains("1.23 is too old"), "{error}");
        let error = split("/v0.9/info").unwrap_err().body.message;
        assert!(error.contains("0.9 is too old"), "{error}");
    }

    #[test]
    fn flags_read_as_docker_reads_them() {
        let query = Query::parse(Some("force=True&a=1&b=no&c=none&d=&e=x&f=False"));
        for (name, on) in [
            ("force", true),
            ("a", true),
            ("b", false),
            ("c", false),
            ("d", false),
            ("e", true),
            ("f", false),
            ("absent", false),
        ] {
            assert_eq!(query.loose_flag(name), on, "{name}");
        }
        assert_eq!(query.strict_flag("force"), Ok(true));
        assert_eq!(query.strict_flag("f"), Ok(false));
        assert_eq!(query.strict_flag("absent"), Ok(false));
        let error = query.strict_flag("e").unwrap_err().body.message;
        assert!(error.contains("expected true or false"), "{error}");
    }

    #[test]
    fn percent_encoding_round_trips() {
        let text = "{\"name\":[\"a b/ü+%\"]}";
        let query = Query::parse(Some(&format!("x=1&filters={}", encode(text))));
        assert_eq!(query.get("filters"), Some(text));
        assert_eq!(Query::parse(Some("a=b+c%2")).get("a"), Some("b c%2"));
        let query = Query::parse(Some("all=1&filters=old&size"));
        assert_eq!(query.with("filters", "a=b"), "all=1&size=&filters=a%3Db");
        assert_eq!(segments("//services/a%2Fb//"), ["services", "a/b"]);
        assert_eq!(segments("/a%+5%-1%5"), ["a%+5%-1%5"]);
    }
}
