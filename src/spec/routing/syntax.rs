//! The text form of a route, for flags, labels and Compose files: `HOST[/PATH]=PORT[,OPTION]…`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use super::{BackendProtocol, HttpRoute, RouteTls};
use crate::parse::{self, ParseError};
use crate::validate::Problem;

const SYNTAX: &str = "HOST[/PATH]=PORT[,OPTION]..., such as shop.example.com=8080";
const OPTIONS: &str = "weight=N, exact, sticky, strip-prefix, basic-auth=SECRET, allow=CIDR, timeout=DURATION, \
                       idle-timeout=DURATION, max-body=SIZE, tls=SOURCE, redirect=BOOL or protocol=h2c";

/// Parses `HOST[/PATH]`, or `HOST/PATH$` for an exact path, and returns it in the form of
/// [`HttpRoute::address`].
pub fn parse_address(text: &str) -> Result<String, ParseError> {
    let exact = text.strip_suffix('$');
    let mut route = route_at(exact.unwrap_or(text), text)?;
    route.exact = exact.is_some();
    Ok(route.address())
}

/// Returns a route without a port for `address`, which is the first part of `text`.
fn route_at(address: &str, text: &str) -> Result<HttpRoute, ParseError> {
    if address.contains("://") {
        let allowed = "HOST[/PATH] without a scheme, such as shop.example.com/api";
        return Err(ParseError::new("route", text, allowed));
    }
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let mut route = HttpRoute {
        host: host.to_owned(),
        path: path.to_owned(),
        ..HttpRoute::default()
    };
    require_none(route.address_problems(), text)?;
    route.host = route.host();
    Ok(route)
}

fn require_none(problems: Vec<Problem>, text: &str) -> Result<(), ParseError> {
    let Some(problem) = problems.into_iter().next() else {
        return Ok(());
    };
    let allowed = problem.allowed.trim_start_matches("expected ");
    let allowed = format!("{allowed}; {}", problem.fix);
    Err(ParseError::new("route", text, allowed))
}

impl FromStr for HttpRoute {
    type Err = ParseError;

    /// Parses and validates a route.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = |allowed: &str| ParseError::new("route", text, allowed);
        let mut parts = text.split(',').map(str::trim);
        let target = parts.next().and_then(|first| first.split_once('='));
        let (address, port) = target.ok_or_else(|| invalid(SYNTAX))?;
        let mut route = route_at(address, text)?;
        route.port = port
            .parse()
            .map_err(|_| invalid("a port from 1 to 65535 after the first ="))?;
        let mut seen = BTreeSet::new();
        for option in parts {
            let (name, value) = match option.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (option, None),
            };
            route.set_option(name, value)?;
            if !seen.insert(name) && name != "allow" {
                return Err(invalid(&format!("the option {name} at most once")));
            }
        }
        route.path = route.prefix().to_owned();
        require_none(route.problems(), text)?;
        Ok(route)
    }
}

impl HttpRoute {
    fn set_option(&mut self, name: &str, value: Option<&str>) -> Result<(), ParseError> {
        let switch = |what| value.map_or(Ok(true), |value| parse::truth(what, value));
        match (name, value) {
            ("exact", _) => self.exact = switch("value of exact")?,
            ("sticky", _) => self.sticky = switch("value of sticky")?,
            ("strip-prefix", _) => self.strip_prefix = switch("value of strip-prefix")?,
            ("redirect", _) => self.redirect = Some(switch("value of redirect")?),
            ("weight", Some(value)) => {
                // Validation reports a weight that is too large.
                self.weight = Some(u32::try_from(parse::count(value)?).unwrap_or(u32::MAX));
            }
            ("basic-auth", Some(value)) => self.basic_auth = Some(value.to_owned()),
            ("allow", Some(value)) => self.allow.push(value.to_owned()),
            ("timeout", Some(value)) => self.timeout = Some(parse::duration(value)?),
            ("idle-timeout", Some(value)) => self.idle_timeout = Some(parse::duration(value)?),
            ("max-body", Some(value)) => {
                self.max_body_bytes = Some(parse::bytes(value)?.unsigned_abs());
            }
            ("tls", Some(value)) => self.tls = value.parse()?,
            ("protocol", Some(value)) => self.protocol = value.parse()?,
            _ => return Err(ParseError::new("route option", name, OPTIONS)),
        }
        Ok(())
    }
}

impl fmt::Display for HttpRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}={}", self.host(), self.prefix(), self.port)?;
        if self.exact {
            f.write_str(",exact")?;
        }
        if let Some(weight) = self.weight {
            write!(f, ",weight={weight}")?;
        }
        if self.sticky {
            f.write_str(",sticky")?;
        }
        if self.strip_prefix {
            f.write_str(",strip-prefix")?;
        }
        if let Some(secret) = &self.basic_auth {
            write!(f, ",basic-auth={secret}")?;
        }
        for range in &self.allow {
            write!(f, ",allow={range}")?;
        }
        if let Some(timeout) = self.timeout {
            write!(f, ",timeout={timeout}")?;
        }
        if let Some(timeout) = self.idle_timeout {
            write!(f, ",idle-timeout={timeout}")?;
        }
        if let Some(bytes) = self.max_body_bytes {
            write!(f, ",max-body={}", parse::exact_size(bytes))?;
        }
        if self.tls != RouteTls::Auto {
            write!(f, ",tls={}", self.tls)?;
        }
        if let Some(redirect) = self.redirect {
            write!(f, ",redirect={redirect}")?;
        }
        if self.protocol != BackendProtocol::Http {
            write!(f, ",protocol={}", self.protocol)?;
        }
        Ok(())
    }
}

impl FromStr for BackendProtocol {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        match text {
            "http" => Ok(Self::Http),
            "h2c" => Ok(Self::H2c),
            _ => Err(ParseError::new("protocol", text, "http or h2c")),
        }
    }
}

impl fmt::Display for BackendProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Http => "http",
            Self::H2c => "h2c",
        })
    }
}
