//! The text form of the options in `options`.

use std::fmt;
use std::str::FromStr;

use super::syntax::Quoted;
use super::{AcmeChallenge, BackendTls, ForwardAuth, HeaderChanges, HttpRoute, RateLimit};
use crate::Nanos;
use crate::parse::{self, ParseError};

pub(super) const OPTIONS: &str = "weight=N, exact, sticky, strip-prefix, basic-auth=SECRET, allow=CIDR, timeout=DURATION, \
                       idle-timeout=DURATION, max-body=SIZE, tls=SOURCE, redirect=BOOL, protocol=h2c, \
                       challenge=dns, redirect-to=TARGET, redirect-status=N, redirect-drop-path, \
                       request-header=NAME:VALUE, response-header=NAME:VALUE, remove-request-header=NAME, \
                       remove-response-header=NAME, hsts[=DURATION], hsts-subdomains, hsts-preload, compress, \
                       rate-limit=N/PERIOD, rate-burst=N, forward-auth=SERVICE:PORT[/PATH], \
                       forward-auth-header=NAME, backend-tls=ca:SECRET, backend-tls=insecure or backend-name=NAME";

/// The periods that a rate can name by their unit alone, as in `10/s`.
const PERIODS: [(&str, Nanos); 3] = [
    ("s", Nanos::from_secs(1)),
    ("m", Nanos::from_secs(60)),
    ("h", Nanos::from_secs(60 * 60)),
];

/// Parses a count. Validation reports one that is too large.
fn count(text: &str) -> Result<u32, ParseError> {
    Ok(u32::try_from(parse::count(text)?).unwrap_or(u32::MAX))
}

impl HttpRoute {
    /// Sets an option that `syntax` does not handle itself.
    pub(super) fn set_further_option(
        &mut self,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), ParseError> {
        let switch = || value.map_or(Ok(true), |value| parse::truth("route option", value));
        match (name, value) {
            ("challenge", Some(value)) => self.challenge = value.parse()?,
            ("redirect-to", Some(value)) => {
                value.clone_into(&mut self.redirect_to.get_or_insert_default().target);
            }
            ("redirect-status", Some(value)) => {
                let status = u16::try_from(count(value)?).unwrap_or(u16::MAX);
                self.redirect_to.get_or_insert_default().status = Some(status);
            }
            ("redirect-drop-path", _) => {
                self.redirect_to.get_or_insert_default().drop_path = switch()?;
            }
            ("request-header", Some(value)) => self.request_headers.parse_header(value)?,
            ("response-header", Some(value)) => self.response_headers.parse_header(value)?,
            ("remove-request-header", Some(value)) => {
                self.request_headers.remove.push(value.to_owned());
            }
            ("remove-response-header", Some(value)) => {
                self.response_headers.remove.push(value.to_owned());
            }
            ("hsts", _) => {
                self.hsts.get_or_insert_default().max_age =
                    value.map(parse::duration).transpose()?;
            }
            ("hsts-subdomains", _) => self.hsts.get_or_insert_default().subdomains = switch()?,
            ("hsts-preload", _) => self.hsts.get_or_insert_default().preload = switch()?,
            ("compress", _) => self.compress = switch()?,
            ("rate-limit", Some(value)) => {
                let burst = self.rate_limit.take().and_then(|it| it.burst);
                self.rate_limit = Some(RateLimit {
                    burst,
                    ..value.parse()?
                });
            }
            ("rate-burst", Some(value)) => {
                self.rate_limit.get_or_insert_default().burst = Some(count(value)?);
            }
            ("forward-auth", Some(value)) => {
                let headers = self.forward_auth.take().unwrap_or_default().headers;
                self.forward_auth = Some(ForwardAuth {
                    headers,
                    ..value.parse()?
                });
            }
            ("forward-auth-header", Some(value)) => {
                let auth = self.forward_auth.get_or_insert_default();
                auth.headers.push(value.to_owned());
            }
            ("backend-tls", Some(value)) => {
                let server_name = self.backend_tls.take().and_then(|it| it.server_name);
                self.backend_tls = Some(BackendTls {
                    server_name,
                    ..value.parse()?
                });
            }
            ("backend-name", Some(value)) => {
                self.backend_tls.get_or_insert_default().server_name = Some(value.to_owned());
            }
            _ => return Err(ParseError::new("route option", name, OPTIONS)),
        }
        Ok(())
    }

    /// Returns the options that need format level 4, each as it is written in a route.
    pub fn further_options(&self) -> Vec<String> {
        let mut options = Vec::new();
        if self.challenge == AcmeChallenge::Dns {
            options.push("challenge=dns".to_owned());
        }
        if let Some(redirect) = &self.redirect_to {
            options.push(format!("redirect-to={}", Quoted(&redirect.target)));
            options.extend(redirect.status.map(|it| format!("redirect-status={it}")));
            options.extend(redirect.drop_path.then(|| "redirect-drop-path".to_owned()));
        }
        self.request_headers.write_options("request", &mut options);
        self.response_headers
            .write_options("response", &mut options);
        if let Some(hsts) = &self.hsts {
            options.push(match hsts.max_age {
                Some(age) => format!("hsts={age}"),
                None => "hsts".to_owned(),
            });
            options.extend(hsts.subdomains.then(|| "hsts-subdomains".to_owned()));
            options.extend(hsts.preload.then(|| "hsts-preload".to_owned()));
        }
        options.extend(self.compress.then(|| "compress".to_owned()));
        if let Some(limit) = &self.rate_limit {
            options.push(format!("rate-limit={limit}"));
            options.extend(limit.burst.map(|it| format!("rate-burst={it}")));
        }
        if let Some(auth) = &self.forward_auth {
            options.push(format!("forward-auth={}", Quoted(&auth.to_string())));
            let headers = auth.headers.iter();
            options.extend(headers.map(|it| format!("forward-auth-header={it}")));
        }
        if let Some(tls) = &self.backend_tls {
            options.push(match &tls.ca {
                Some(secret) => format!("backend-tls=ca:{secret}"),
                None => "backend-tls=insecure".to_owned(),
            });
            let name = tls.server_name.as_ref();
            options.extend(name.map(|it| format!("backend-name={it}")));
        }
        options
    }
}

impl HeaderChanges {
    fn parse_header(&mut self, text: &str) -> Result<(), ParseError> {
        let invalid = |allowed: &str| ParseError::new("header", text, allowed);
        let parts = text.split_once(':');
        let (name, value) =
            parts.ok_or_else(|| invalid("NAME:VALUE, such as X-Frame-Options:DENY"))?;
        match self.set.insert(name.to_owned(), value.trim().to_owned()) {
            Some(_) => Err(invalid("each header at most once")),
            None => Ok(()),
        }
    }

    fn write_options(&self, direction: &str, options: &mut Vec<String>) {
        for (name, value) in &self.set {
            let header = format!("{name}:{value}");
            options.push(format!("{direction}-header={}", Quoted(&header)));
        }
        for name in &self.remove {
            options.push(format!("remove-{direction}-header={name}"));
        }
    }
}

impl FromStr for AcmeChallenge {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        match text {
            "auto" => Ok(Self::Auto),
            "dns" => Ok(Self::Dns),
            _ => Err(ParseError::new("challenge", text, "auto or dns")),
        }
    }
}

impl FromStr for RateLimit {
    type Err = ParseError;

    /// Parses `N/PERIOD`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = || ParseError::new("rate", text, "N/PERIOD, such as 10/s, 100/m or 5/30s");
        let (requests, period) = text.split_once('/').ok_or_else(invalid)?;
        let period = match PERIODS.iter().find(|(unit, _)| *unit == period) {
            Some((_, period)) => *period,
            None => parse::duration(period).map_err(|_| invalid())?,
        };
        Ok(Self {
            requests: count(requests).map_err(|_| invalid())?,
            period: Some(period).filter(|it| *it != Self::PERIOD),
            ..Self::default()
        })
    }
}

impl fmt::Display for RateLimit {
    /// Writes `N/PERIOD`, without the burst.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match PERIODS.iter().find(|(_, period)| *period == self.period()) {
            Some((unit, _)) => write!(f, "{}/{unit}", self.requests),
            None => write!(f, "{}/{}", self.requests, self.period()),
        }
    }
}

impl FromStr for ForwardAuth {
    type Err = ParseError;

    /// Parses `SERVICE:PORT[/PATH]`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let allowed = "SERVICE:PORT[/PATH] without a scheme, such as auth:9091/verify";
        let invalid = || ParseError::new("authentication service", text, allowed);
        let (address, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let (service, port) = address.split_once(':').ok_or_else(invalid)?;
        Ok(Self {
            service: service.to_owned(),
            port: port.parse().map_err(|_| invalid())?,
            path: path.to_owned(),
            ..Self::default()
        })
    }
}

impl fmt::Display for ForwardAuth {
    /// Writes `SERVICE:PORT[/PATH]`, without the headers.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}{}", self.service, self.port, self.path)
    }
}

impl FromStr for BackendTls {
    type Err = ParseError;

    /// Parses `ca:SECRET` or `insecure`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let ca = text.strip_prefix("ca:");
        if ca.is_none() && text != "insecure" {
            let allowed = "ca:SECRET, or insecure to accept any certificate";
            return Err(ParseError::new("value of backend-tls", text, allowed));
        }
        Ok(Self {
            ca: ca.map(str::to_owned),
            insecure: ca.is_none(),
            ..Self::default()
        })
    }
}
