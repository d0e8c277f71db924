//! Recovers the variables of a release from its specs, because a release stores only their names.
//!
//! The files are converted with a marker in place of each value. Where the result has a marker, the
//! deployed spec has the value. This needs no knowledge of single keys, and never reads a secret.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_spec::ServiceSpec;

use crate::braces::unescape;
use crate::convert::{IMAGE, Stack, StackFile};
use crate::file_set::{Content, FileSet};
use crate::finding::Findings;
use crate::load::Request;
use crate::redeploy::{Deployed, convert_files};
use crate::variables::Variables;

/// Bounds the work. Further variables are not recovered.
const MAX_VARIABLES: usize = 500;

/// The forms of markers, which are tried in turn, because a key refuses a value of another type.
const FORMS: [fn(u16) -> String; 4] = [
    |number| number.to_string(),
    |number| format!("v{number}.test"),
    |number| format!("/{number}"),
    |number| format!("10.{}.{}.254", number >> 8, number & 0xff),
];

/// A text with markers, and what is deployed in its place.
struct Observation {
    pattern: String,
    deployed: String,
    /// The service, if the conversion has parsed the text, and so may have left out part of a value.
    parsed_for: Option<String>,
}

/// Returns those of the variables `names` whose values show in the deployed services, or in `configs`,
/// which has the content of their configs by name.
pub fn recover_variables(
    request: &Request,
    names: &[String],
    deployed: &Deployed,
    configs: &BTreeMap<String, String>,
) -> Variables {
    let taken = format!("{:?}{configs:?}", deployed.services);
    let numbers = (61_000..62_000_u16).filter(|number| !taken.contains(&number.to_string()));
    let numbered: Vec<(&String, u16)> = names.iter().zip(numbers).take(MAX_VARIABLES).collect();
    let mut known = BTreeMap::new();
    let mut parsed = Vec::new();
    let mut markers = BTreeMap::new();
    for form in FORMS {
        let unknown = numbered
            .iter()
            .filter(|(name, _)| !known.contains_key(*name));
        markers = unknown
            .map(|(name, number)| ((*name).clone(), form(*number)))
            .collect();
        if markers.is_empty() {
            break;
        }
        let stack = probe(request, &known, &markers, deployed);
        let mut observations = observe(&stack, deployed, configs);
        // Exact and unambiguous ones come first.
        observations.sort_by_cached_key(|seen| {
            (
                seen.parsed_for.is_some(),
                positions(&seen.pattern, &markers).len(),
            )
        });
        for seen in observations {
            for (name, value) in solve(&seen, &markers, &known).unwrap_or_default() {
                parsed.extend(
                    seen.parsed_for
                        .clone()
                        .map(|service| (service, name.clone())),
                );
                known.insert(name, value);
            }
        }
    }
    if !parsed.is_empty() {
        let stack = probe(request, &known, &markers, deployed);
        for (service, name) in parsed {
            let mut specs = pairs(&stack, deployed);
            if !specs.any(|(new, old)| new.name == service && has_same_attachments(new, old)) {
                known.remove(&name);
            }
        }
    }
    Variables(known)
}

/// Converts the deployed files as far as the markers allow.
fn probe(
    request: &Request,
    known: &BTreeMap<String, String>,
    markers: &BTreeMap<String, String>,
    deployed: &Deployed,
) -> Stack {
    let mut request = request.clone();
    request.environment = Variables(known.clone());
    request.environment.fill_in(markers);
    request.environment.allow_redacted_secrets();
    let mut files = deployed.files.clone();
    // No file is requested twice, so the loop terminates.
    loop {
        let file_set = FileSet::new(&files);
        let converted = convert_files(&request, &file_set, &Findings::default(), deployed);
        let wanted = file_set.into_pending_reads();
        if wanted.is_empty() {
            return converted.stack;
        }
        files.extend(wanted.into_iter().map(|path| (path, Content::Missing)));
    }
}

fn pairs<'a>(
    stack: &'a Stack,
    deployed: &'a Deployed,
) -> impl Iterator<Item = (&'a ServiceSpec, &'a ServiceSpec)> {
    stack.services.iter().filter_map(|new| {
        Some((
            new,
            deployed.services.iter().find(|old| old.name == new.name)?,
        ))
    })
}

/// Compares the settings with short forms, in which one variable can span several fields, as
/// `127.0.0.1:80` does.
fn has_same_attachments(new: &ServiceSpec, old: &ServiceSpec) -> bool {
    new.ports() == old.ports()
        && new
            .ports()
            .iter()
            .all(|port| new.host_ips(port) == old.host_ips(port))
        && new.routes() == old.routes()
        && as_written(new).mounts().eq(as_written(old).mounts())
}

/// Leaves out the anonymous volumes, and those that a release has put in their place.
fn as_written(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    spec.remove_implicit_volumes();
    for container in spec.container_specs_mut() {
        container.mounts.retain(|it| !it.is_anonymous_volume());
    }
    spec
}

fn observe(
    stack: &Stack,
    deployed: &Deployed,
    configs: &BTreeMap<String, String>,
) -> Vec<Observation> {
    let mut exact = Vec::new();
    let mut observations = Vec::new();
    for (new, old) in pairs(stack, deployed) {
        exact.extend(
            new.labels
                .get(IMAGE)
                .cloned()
                .zip(old.labels.get(IMAGE).cloned()),
        );
        for (new, old) in new.container_specs().zip(old.container_specs()) {
            let values: BTreeMap<&str, &str> = old
                .env
                .iter()
                .filter_map(|entry| entry.split_once('='))
                .collect();
            for (name, pattern) in new.env.iter().filter_map(|entry| entry.split_once('=')) {
                exact.extend(
                    values
                        .get(name)
                        .map(|value| (unescape(pattern), unescape(value))),
                );
            }
        }
        let json = |spec: &ServiceSpec| serde_json::to_value(as_written(spec)).unwrap_or_default();
        compare(&json(new), &json(old), &new.name, &mut observations);
    }
    for config in &stack.configs {
        let old = configs
            .iter()
            .find(|(name, _)| StackFile::generation(name, &config.name).is_some());
        if let Some((data, (_, content))) = config.data.as_ref().zip(old) {
            exact.push((
                String::from_utf8_lossy(&data.0).into_owned(),
                content.clone(),
            ));
        }
    }
    observations.extend(exact.into_iter().map(|(pattern, deployed)| Observation {
        pattern,
        deployed,
        parsed_for: None,
    }));
    observations
}

/// Collects the scalars that differ.
fn compare(new: &Value, old: &Value, service: &str, observations: &mut Vec<Observation>) {
    let (pattern, deployed) = match (new, old) {
        _ if new == old => return,
        // References to secrets and configs correspond only if they have the same target.
        (Value::Object(new), Value::Object(old)) if new.get("File") == old.get("File") => {
            for (key, value) in new.iter().filter(|(key, _)| *key != "Env") {
                compare(
                    value,
                    old.get(key).unwrap_or(&Value::Null),
                    service,
                    observations,
                );
            }
            return;
        }
        (Value::Array(new), Value::Array(old)) if new.len() == old.len() => {
            // In a sorted list, a marker has another position than its value.
            let mut others: Vec<&Value> = old.iter().collect();
            let mut changed = Vec::new();
            for item in new {
                if let Some(index) = others.iter().position(|other| *other == item) {
                    others.remove(index);
                } else {
                    changed.push(item);
                }
            }
            for (item, other) in changed.into_iter().zip(others) {
                compare(item, other, service, observations);
            }
            return;
        }
        (Value::String(new), Value::String(old)) => {
            let unpinned = old.split("@sha256:").next().unwrap_or_default();
            (new.clone(), unpinned.to_owned())
        }
        (Value::Number(new), Value::Number(old)) => (new.to_string(), old.to_string()),
        _ => return,
    };
    observations.push(Observation {
        pattern,
        deployed,
        parsed_for: Some(service.to_owned()),
    });
}

/// Returns the start, the end and the variable of each marker in a text, in order.
fn positions<'a>(
    pattern: &str,
    markers: &'a BTreeMap<String, String>,
) -> Vec<(usize, usize, &'a String)> {
    let mut found = Vec::new();
    for (name, marker) in markers {
        found.extend(
            pattern
                .match_indices(marker.as_str())
                .map(|(start, _)| (start, start + marker.len(), name)),
        );
    }
    found.sort_unstable();
    found
}

/// Returns the further values that turn the pattern into the deployed text.
fn solve(
    seen: &Observation,
    markers: &BTreeMap<String, String>,
    known: &BTreeMap<String, String>,
) -> Option<BTreeMap<String, String>> {
    // One literal comes before each unknown variable, and one after the last.
    let mut literals = vec![String::new()];
    let mut names = Vec::new();
    let mut done = 0;
    for (start, end, name) in positions(&seen.pattern, markers) {
        let literal = literals.last_mut()?;
        literal.push_str(seen.pattern.get(done..start)?);
        if let Some(value) = known.get(name) {
            literal.push_str(value);
        } else {
            names.push(name);
            literals.push(String::new());
        }
        done = end;
    }
    let suffix = literals.pop()? + &seen.pattern[done..];
    let (prefix, separators) = literals.split_first()?;
    let mut rest = seen
        .deployed
        .strip_prefix(prefix.as_str())?
        .strip_suffix(suffix.as_str())?;
    let mut values = BTreeMap::new();
    for (index, name) in names.into_iter().enumerate() {
        let (value, after) = match separators.get(index) {
            Some(separator) if separator.is_empty() => return None,
            Some(separator) => rest.split_once(separator.as_str())?,
            None => (rest, ""),
        };
        if values
            .insert(name.clone(), value.to_owned())
            .is_some_and(|earlier| earlier != value)
        {
            return None;
        }
        rest = after;
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{Files, Folder, Outcome};

    /// Deploys a service with these keys and `NAME=VALUE` pairs, and returns the recovered pairs.
    fn recovered(keys: &str, values: &str) -> String {
        let pairs = values.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let request = Request {
            name: "s".to_owned(),
            files: vec!["/app/compose.yaml".to_owned()],
            folder: Folder {
                path: "/app".to_owned(),
                home: None,
            },
            env_files: Vec::new(),
            environment: Variables(pairs.collect()),
            profiles: BTreeSet::new(),
            expands: true,
        };
        let file = format!("services:\n  web:\n    image: web:${{TAG:-1}}\n    {keys}\n");
        let files = Files::from([
            ("/app/.env".to_owned(), Content::Missing),
            ("/app/compose.yaml".to_owned(), Content::Bytes(file.into())),
        ]);
        let outcome = crate::convert(&request, &files);
        let Outcome::Made(stack, _) = outcome else {
            panic!("{outcome:?}");
        };
        let configs = stack.configs.into_iter().map(|config| {
            let content = String::from_utf8(config.data.unwrap().0.to_vec());
            (config.name, content.unwrap())
        });
        let deployed = Deployed {
            files,
            services: stack.services,
            ..Deployed::default()
        };
        let names = Vec::from_iter(request.environment.0.keys().cloned());
        let found = recover_variables(&request, &names, &deployed, &configs.collect());
        let found = found
            .0
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        found.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn values_are_recovered_from_specs_and_configs() {
        for (keys, values) in [
            ("environment: [A, 'X=${B-b}']", "A=$a=61000 B= TAG=v2"),
            ("environment: ['U=db://$A:$B@db/$C']", "A=a B=b:@ C=c"),
            ("environment: ['U=$A$B', 'V=${B:?}']", "A=a B=b"),
            ("environment: [A]", "A={{x}}"),
            ("command: serve --workers $A", "A=4"),
            ("deploy: {replicas: $A}", "A=3"),
            ("ports: ['$A:80', '9000:90']", "A=8080"),
            ("ports: ['$A:80:80']", "A=127.0.0.1"),
            ("volumes: ['$A/db:/data']", "A=/srv"),
            ("x-swarmr: {routes: ['$A=80']}", "A=shop.test"),
            ("x-swarmr: {routes: ['$A.shop.test=$B']}", "A=pr-1 B=80"),
            ("configs: [c]\nconfigs: {c: {content: a $A}}", "A=b"),
        ] {
            assert_eq!(recovered(keys, values), values, "{keys}");
        }
    }

    #[test]
    fn partial_ambiguous_and_secret_values_are_not_recovered() {
        for (keys, values) in [
            ("ports: ['$A:80']", "A=127.0.0.1:8080"),
            ("volumes: [$A]", "A=/srv:/data"),
            ("environment: [U=$A$B]", "A=a B=b"),
            ("secrets: [k]\nsecrets: {k: {environment: A}}", "A=a"),
        ] {
            assert_eq!(recovered(keys, values), "", "{keys}");
        }
    }
}
