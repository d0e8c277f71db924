//! The fields that have one item per line. An unchanged line keeps its stored item, with anything
//! that the line cannot express.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::ServiceSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::parse::{self, ParseError};
use swarmr_spec::routing::HttpRoute;

/// Maximum number of published ports. Each line can be a range of thousands.
const MAX_PORTS: usize = 65_535;

pub(super) fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.trim().is_empty())
}

pub(super) fn environment_text(spec: &ServiceSpec) -> String {
    let entries = spec.task_template.container_spec.env.iter();
    let lines: Vec<String> = entries.map(|entry| variable_line(entry)).collect();
    lines.join("\n")
}

/// Writes a variable that does not fit on a plain line, such as a certificate, as a JSON string.
fn variable_line(entry: &str) -> String {
    let is_plain =
        !entry.contains(char::is_control) && !entry.starts_with('"') && !entry.trim().is_empty();
    if is_plain {
        entry.to_owned()
    } else {
        serde_json::Value::from(entry).to_string()
    }
}

pub(super) fn set_environment(spec: &mut ServiceSpec, text: &str) -> Result<(), ParseError> {
    let env = &mut spec.task_template.container_spec.env;
    let stored: BTreeMap<String, &String> = env.iter().map(|it| (variable_line(it), it)).collect();
    let mut entries = Vec::new();
    // Whether the last line with each name is a new one.
    let mut names: BTreeMap<String, bool> = BTreeMap::new();
    for line in lines(text) {
        let (entry, is_new) = match stored.get(line) {
            Some(entry) => ((*entry).clone(), false),
            None => (variable(line.trim_start())?, true),
        };
        let name = entry.split('=').next().unwrap_or_default();
        let earlier = names.insert(name.to_owned(), is_new);
        if earlier.is_some_and(|was_new| was_new || is_new) {
            return Err(ParseError::new("variable", name, "each name only once"));
        }
        entries.push(entry);
    }
    *env = entries;
    Ok(())
}

fn variable(line: &str) -> Result<String, ParseError> {
    let invalid = |expected| ParseError::new("variable", line, expected);
    let entry = if line.starts_with('"') {
        serde_json::from_str(line)
            .map_err(|_| invalid(r#"a JSON string, such as "NAME=first line\nsecond line""#))?
    } else {
        line.to_owned()
    };
    let name = entry.split_once('=').map_or("", |(name, _)| name);
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err(invalid("NAME=VALUE, without spaces in the name"));
    }
    Ok(entry)
}

/// Returns the routes that the service's labels define. The form edits only the others.
pub(super) fn label_routes(spec: &ServiceSpec) -> Vec<HttpRoute> {
    spec.routes().split_off(spec.listed_routes().len())
}

pub(super) fn routes_text(spec: &ServiceSpec) -> String {
    let lines: Vec<String> = spec
        .listed_routes()
        .iter()
        .map(ToString::to_string)
        .collect();
    lines.join("\n")
}

pub(super) fn set_routes(spec: &mut ServiceSpec, text: &str) -> Result<(), ParseError> {
    let labelled: BTreeSet<String> = label_routes(spec).iter().map(HttpRoute::address).collect();
    let stored = spec.listed_routes().iter();
    let stored: BTreeMap<String, &HttpRoute> = stored.map(|it| (it.to_string(), it)).collect();
    let mut routes = Vec::new();
    for line in lines(text).map(str::trim) {
        let route: HttpRoute = match stored.get(line) {
            Some(route) => (*route).clone(),
            None => line.parse()?,
        };
        if labelled.contains(&route.address()) {
            let expected = "another host or path, because a label of the service defines this one";
            return Err(ParseError::new("route", line, expected));
        }
        routes.push(route);
    }
    // An emptied extension stays, because an update without one keeps the stored routes.
    if routes != spec.listed_routes() {
        spec.swarmr.get_or_insert_default().routes = routes;
    }
    Ok(())
}

pub(super) fn add_ports(spec: &mut ServiceSpec, text: &str) -> Result<(), ParseError> {
    for line in lines(text).map(str::trim) {
        for request in parse::port(line)?.0 {
            let endpoint = spec.endpoint_spec.get_or_insert_default();
            endpoint.ports.push(request.port);
            if !request.extension.is_empty() {
                let extension = spec.swarmr.get_or_insert_default();
                extension.ports.push(request.extension);
            }
        }
        if spec.ports().len() > MAX_PORTS {
            let expected = format!("at most {MAX_PORTS} ports in total");
            return Err(ParseError::new("port", line, expected));
        }
    }
    Ok(())
}

pub(super) fn add_volumes(spec: &mut ServiceSpec, text: &str) -> Result<(), ParseError> {
    for line in lines(text).map(str::trim) {
        spec.task_template.container_spec.mounts.push(mount(line)?);
    }
    Ok(())
}

/// Parses `SOURCE:TARGET[:ro|rw]`, or the syntax of `--mount`.
fn mount(line: &str) -> Result<Mount, ParseError> {
    if line.contains('=') {
        return parse::mount(line);
    }
    let (source, target, read_only) = match line.split(':').collect::<Vec<_>>()[..] {
        [source, target] | [source, target, "rw"] => (source, target, false),
        [source, target, "ro"] => (source, target, true),
        _ => ("", "", false),
    };
    if source.is_empty() || !target.starts_with('/') {
        let expected = "NAME:/PATH, /HOST/PATH:/PATH, either with :ro, or the syntax of --mount";
        return Err(ParseError::new("volume", line, expected));
    }
    let kind = if source.starts_with('/') {
        "bind"
    } else {
        "volume"
    };
    Ok(Mount {
        kind: Some(kind.to_owned()),
        source: source.to_owned(),
        target: target.to_owned(),
        read_only,
        ..Mount::default()
    })
}
