//! The text form of a route, for flags, labels and Compose files: `HOST[/PATH]=PORT[,OPTION]…`.
//! A route that redirects has no `=PORT`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use super::{BackendProtocol, HttpRoute, RouteTls};
use crate::parse::{self, ParseError};
use crate::validate::Problem;

const SYNTAX: &str = "HOST[/PATH]=PORT[,OPTION]..., such as shop.example.com=8080";
const REPEATABLE_OPTIONS: [&str; 6] = [
    "allow",
    "request-header",
    "response-header",
    "remove-request-header",
    "remove-response-header",
    "forward-auth-header",
];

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

fn split_at_comma(text: &str) -> (&str, Option<&str>) {
    match text.split_once(',') {
        Some((first, rest)) => (first, Some(rest)),
        None => (text, None),
    }
}

/// `NAME`, `NAME=VALUE`, or `NAME="VALUE"`, in which commas are literal and quotes are doubled.
struct WrittenOption<'a> {
    name: &'a str,
    value: Option<String>,
    /// The options that follow it.
    rest: Option<&'a str>,
}

impl<'a> WrittenOption<'a> {
    /// Returns `None` if a quoted value is not closed, or if text follows its closing quote.
    fn first_of(options: &'a str) -> Option<Self> {
        let options = options.trim_start();
        let (first, rest) = split_at_comma(options);
        let Some((name, value)) = first.split_once('=') else {
            let name = first.trim_end();
            return Some(Self {
                name,
                value: None,
                rest,
            });
        };
        let Some(mut quoted) = options[name.len()..].strip_prefix("=\"") else {
            let value = Some(value.trim_end().to_owned());
            return Some(Self { name, value, rest });
        };
        let mut value = String::new();
        loop {
            let (part, after) = quoted.split_once('"')?;
            value.push_str(part);
            let Some(more) = after.strip_prefix('"') else {
                let (trailing, rest) = split_at_comma(after);
                let value = Some(value);
                return (trailing.trim().is_empty()).then_some(Self { name, value, rest });
            };
            value.push('"');
            quoted = more;
        }
    }
}

/// An option's value, which is written in quotes if it has a comma.
pub(super) struct Quoted<'a>(pub(super) &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.contains(',') {
            write!(f, "\"{}\"", self.0.replace('"', "\"\""))
        } else {
            f.write_str(self.0)
        }
    }
}

impl FromStr for HttpRoute {
    type Err = ParseError;

    /// Parses and validates a route.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = |allowed: &str| ParseError::new("route", text, allowed);
        let (first, mut rest) = split_at_comma(text);
        let (address, port) = match first.trim().split_once('=') {
            Some((address, port)) => (address, Some(port)),
            None if text.contains("redirect-to=") => (first.trim(), None),
            None => return Err(invalid(SYNTAX)),
        };
        let mut route = route_at(address, text)?;
        route.port = port
            .map_or(Ok(0), str::parse)
            .map_err(|_| invalid("a port from 1 to 65535 after the first ="))?;
        let mut seen = BTreeSet::new();
        while let Some(options) = rest {
            let option = WrittenOption::first_of(options)
                .ok_or_else(|| invalid("a closing quote at the end of a quoted value"))?;
            let name = option.name;
            route.set_option(name, option.value.as_deref())?;
            if !seen.insert(name) && !REPEATABLE_OPTIONS.contains(&name) {
                return Err(invalid(&format!("the option {name} at most once")));
            }
            rest = option.rest;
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
            _ => self.set_further_option(name, value)?,
        }
        Ok(())
    }
}

impl fmt::Display for HttpRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host(), self.prefix())?;
        if self.redirect_to.is_none() {
            write!(f, "={}", self.port)?;
        }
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
        for option in self.further_options() {
            write!(f, ",{option}")?;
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
