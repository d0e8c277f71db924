//! Parses the rule of a Traefik router into the hosts and paths that it matches.

/// Maximum number of alternatives. Each `&&` can multiply them.
const MAX_ALTERNATIVES: usize = 100;
/// Maximum nesting of parentheses.
const MAX_DEPTH: usize = 16;

/// One alternative of a rule.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Match<'a> {
    pub(super) host: Option<&'a str>,
    pub(super) path: Option<&'a str>,
    pub(super) exact: bool,
}

/// Parses a rule of Traefik 2 or 3. Returns `None` if it is malformed, or has any condition other
/// than a host and a path.
pub(super) fn parse(rule: &str) -> Option<Vec<Match<'_>>> {
    let mut parser = Parser { rest: rule };
    let matches = parser.disjunction(0)?;
    parser.rest.trim().is_empty().then_some(matches)
}

/// Parses a rule of Traefik 1, such as `Host:a,b;PathPrefix:/api`.
pub(super) fn parse_frontend(rule: &str) -> Option<Vec<Match<'_>>> {
    let mut conditions = rule.split(';');
    conditions.try_fold(vec![Match::default()], |matches, condition| {
        let (name, values) = condition.split_once(':')?;
        let values = values.split(',').map(|it| matcher(name.trim(), it.trim()));
        intersect(&matches, &values.collect::<Option<Vec<_>>>()?)
    })
}

fn matcher<'a>(name: &str, value: &'a str) -> Option<Match<'a>> {
    let mut result = Match::default();
    match name.to_lowercase().as_str() {
        "host" | "hostheader" => result.host = Some(value),
        // Traefik 2 has patterns in braces.
        _ if value.contains('{') => return None,
        "pathprefix" => result.path = Some(value),
        "path" => {
            result.path = Some(value);
            result.exact = true;
        }
        _ => return None,
    }
    Some(result)
}

fn intersect<'a>(left: &[Match<'a>], right: &[Match<'a>]) -> Option<Vec<Match<'a>>> {
    if left.len() * right.len() > MAX_ALTERNATIVES {
        return None;
    }
    let mut matches = Vec::new();
    for one in left {
        for other in right {
            if one
                .host
                .and(other.host)
                .or(one.path.and(other.path))
                .is_some()
            {
                return None;
            }
            matches.push(Match {
                host: one.host.or(other.host),
                path: one.path.or(other.path),
                exact: one.exact || other.exact,
            });
        }
    }
    Some(matches)
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn consume(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn disjunction(&mut self, depth: usize) -> Option<Vec<Match<'a>>> {
        let mut matches = self.conjunction(depth)?;
        while self.consume("||") {
            matches.extend(self.conjunction(depth)?);
            if matches.len() > MAX_ALTERNATIVES {
                return None;
            }
        }
        Some(matches)
    }

    fn conjunction(&mut self, depth: usize) -> Option<Vec<Match<'a>>> {
        let mut matches = self.operand(depth)?;
        while self.consume("&&") {
            matches = intersect(&matches, &self.operand(depth)?)?;
        }
        Some(matches)
    }

    fn operand(&mut self, depth: usize) -> Option<Vec<Match<'a>>> {
        let matches = if depth < MAX_DEPTH && self.consume("(") {
            self.disjunction(depth + 1)?
        } else {
            let (name, rest) = self.rest.split_once('(')?;
            self.rest = rest;
            let mut matches = vec![matcher(name.trim(), self.string()?)?];
            while matches.len() < MAX_ALTERNATIVES && self.consume(",") {
                matches.push(matcher(name.trim(), self.string()?)?);
            }
            matches
        };
        self.consume(")").then_some(matches)
    }

    fn string(&mut self) -> Option<&'a str> {
        let quote = ["`", "\""].into_iter().find(|it| self.consume(it))?;
        let (value, rest) = self.rest.split_once(quote)?;
        self.rest = rest;
        Some(value)
    }
}
