//! Converts a service's container settings.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::container::{DnsConfig, Healthcheck, Ulimit};
use swarmr_spec::file::FileKind;
use swarmr_spec::service::Labels;
use swarmr_spec::{ContainerSpec, parse};

use super::files::references;
use super::{Scope, mounts};
use crate::braces::escape;
use crate::dotenv;
use crate::fields::Fields;
use crate::node::Value;

pub(super) fn container(
    scope: &Scope<'_>,
    image: String,
    fields: &mut Fields<'_>,
) -> ContainerSpec {
    if image.is_empty() {
        fields.error("\"image\" is required, or \"build\"");
    }
    let add: BTreeSet<String> = fields
        .parsed_each("cap_add", parse::capability)
        .into_iter()
        .collect();
    let drop: BTreeSet<String> = fields
        .parsed_each("cap_drop", parse::capability)
        .into_iter()
        .collect();
    ContainerSpec {
        image: with_default_tag(image),
        labels: scope.with_stack_label(labels(scope, fields)),
        command: entrypoint(fields),
        args: fields.strings("command"),
        hostname: fields.text("hostname").unwrap_or_default(),
        env: environment(scope, fields),
        dir: fields.text("working_dir").unwrap_or_default(),
        user: fields.text("user").unwrap_or_default(),
        groups: fields.strings("group_add"),
        stop_signal: fields.text("stop_signal").unwrap_or_default(),
        tty: fields.boolean("tty").unwrap_or(false),
        open_stdin: fields.boolean("stdin_open").unwrap_or(false),
        read_only: fields.boolean("read_only").unwrap_or(false),
        mounts: mounts::mounts(scope, fields),
        stop_grace_period: fields.duration("stop_grace_period"),
        healthcheck: fields.inner("healthcheck").map(healthcheck),
        hosts: fields.parsed_each("extra_hosts", parse::host),
        dns_config: dns(fields),
        secrets: references(scope, FileKind::Secret, fields),
        configs: references(scope, FileKind::Config, fields),
        isolation: fields.text("isolation"),
        init: fields.boolean("init"),
        sysctls: fields.pairs("sysctls"),
        capability_drop: drop.difference(&add).cloned().collect(),
        capability_add: add.into_iter().collect(),
        ulimits: ulimits(fields),
        oom_score_adj: fields.amount("oom_score_adj", oom_score).unwrap_or(0),
        other: BTreeMap::new(),
    }
}

fn oom_score(text: &str) -> Result<i64, String> {
    let score = text.parse().ok().filter(|it| (-1000..=1000).contains(it));
    score.ok_or_else(|| format!("expected a number from -1000 to 1000, got {text:?}"))
}

/// Converts `entrypoint`. An empty list clears the image's entrypoint, which the engine expects as
/// a list with one empty string.
fn entrypoint(fields: &mut Fields<'_>) -> Vec<String> {
    let is_cleared = fields
        .peek("entrypoint")
        .is_some_and(|node| node.value == Value::List(Vec::new()));
    let mut words = fields.strings("entrypoint");
    words.extend(is_cleared.then(String::new));
    words
}

/// Adds `:latest` to an image without a tag or digest, as Docker's client does.
pub(super) fn with_default_tag(image: String) -> String {
    let last = image.rsplit('/').next().unwrap_or_default();
    if last.is_empty() || last.contains([':', '@']) {
        image
    } else {
        format!("{image}:latest")
    }
}

/// Reads the env files, then applies the service's `environment` on top.
fn environment(scope: &Scope<'_>, fields: &mut Fields<'_>) -> Vec<String> {
    let mut all: BTreeMap<String, String> = BTreeMap::new();
    let explicit = fields.pairs_or_names("environment");
    let values = explicit
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), value.clone()?)));
    let values: BTreeMap<String, String> = values.collect();
    let outer = scope.variables.lookup().or(&values);
    for mut file in fields.maps("env_file") {
        let path = file.text("path").unwrap_or_default();
        let required = file.boolean("required").unwrap_or(true);
        let is_raw = file.word("format", &[("raw", true)]).unwrap_or(false);
        let place = file.place().clone();
        let at = file.at().to_owned();
        let bytes = if required {
            scope.file_set.file(&path, &place, &at, scope.findings)
        } else {
            scope
                .file_set
                .optional_file(&path, &place, &at, scope.findings)
        };
        let bytes = scope.charge_budget(bytes, &file);
        let read = if is_raw {
            dotenv::read_raw
        } else {
            dotenv::read
        };
        read(&path, bytes, &outer, &mut all, scope.findings);
        file.end();
    }
    for (name, value) in explicit {
        // A name without a value is omitted if that variable is not set.
        let value = value.or_else(|| scope.variables.get(&name).map(str::to_owned));
        match value {
            Some(value) => all.insert(name, value),
            None => all.remove(&name),
        };
    }
    all.iter()
        .map(|(name, value)| format!("{name}={}", escape(value)))
        .collect()
}

fn labels(scope: &Scope<'_>, fields: &mut Fields<'_>) -> Labels {
    let mut labels = Labels::new();
    let place = fields.place().clone();
    let at = fields.at().to_owned();
    for file in fields.strings("label_file") {
        let bytes = scope.file_set.file(&file, &place, &at, scope.findings);
        dotenv::read(
            &file,
            scope.charge_budget(bytes, fields),
            &scope.variables.lookup(),
            &mut labels,
            scope.findings,
        );
    }
    labels.extend(fields.pairs("labels"));
    labels
}

fn dns(fields: &mut Fields<'_>) -> Option<DnsConfig> {
    let mut nameservers = fields.strings("dns");
    // An unset variable expands to an empty entry.
    nameservers.retain(|it| !it.is_empty());
    let config = DnsConfig {
        nameservers,
        search: fields.strings("dns_search"),
        options: fields.strings("dns_opt"),
    };
    (config != DnsConfig::default()).then_some(config)
}

fn healthcheck(mut fields: Fields<'_>) -> Healthcheck {
    let disabled = fields.boolean("disable").unwrap_or(false);
    let mut health = Healthcheck {
        test: fields.strings("test"),
        interval: fields.duration("interval").unwrap_or_default(),
        timeout: fields.duration("timeout").unwrap_or_default(),
        start_period: fields.duration("start_period").unwrap_or_default(),
        start_interval: fields.duration("start_interval").unwrap_or_default(),
        retries: fields.number("retries", "a number").unwrap_or(0),
    };
    if disabled {
        // Discard the test instead of reporting a conflict, because it may come from a base file
        // that this file overrides.
        health = Healthcheck {
            test: vec!["NONE".to_owned()],
            ..Healthcheck::default()
        };
    }
    let kind = health.test.first().map(String::as_str);
    if !matches!(kind, None | Some("NONE" | "CMD" | "CMD-SHELL")) {
        fields
            .error("\"test\" must be a string, or a list that starts with NONE, CMD or CMD-SHELL");
    }
    fields.end();
    health
}

fn ulimits(fields: &mut Fields<'_>) -> Vec<Ulimit> {
    let mut limits = Vec::new();
    for (name, mut limit) in fields.named("ulimits") {
        let [soft, hard] = ["soft", "hard"].map(|key| {
            let number = limit.number::<i64>(key, "a number");
            number.map(|it| it.to_string()).unwrap_or_default()
        });
        match parse::ulimit(&format!("{name}={soft}:{hard}")) {
            Ok(limit) => limits.push(limit),
            Err(error) => limit.error(error.to_string()),
        }
        limit.end();
    }
    limits.sort_by(|left, right| left.name.cmp(&right.name));
    limits
}
