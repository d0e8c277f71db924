//! Validates probes and lifecycle hooks.

use super::extension::check_unknown_fields;
use super::selector::check_port;
use super::{Findings, quoted};
use crate::extension::{ContainerRef, ContainerRole, Hook, HttpAction, NamedPort, PortRef, Probe};
use crate::service::Protocol;
use crate::{Nanos, ServiceSpec};

/// Minimum period of a probe, which bounds the agent's work for one container.
pub(super) const MIN_PERIOD: Nanos = Nanos::from_millis(100);
const MIN_TIMEOUT: Nanos = Nanos::from_millis(1);
pub(super) const MAX_DURATION: Nanos = Nanos::from_secs(24 * 60 * 60);
pub(super) const MAX_HOOKS: usize = 16;
const MAX_HEADERS: usize = 32;
/// Maximum length of a request's path, of a header and of a gRPC service name.
const MAX_TEXT_BYTES: usize = 4_096;

pub(super) fn check_probes(
    spec: &ServiceSpec,
    container: ContainerRef<'_>,
    at: &str,
    findings: &mut Findings,
) {
    let options = container.options;
    for (name, probe) in [
        ("StartupProbe", &options.startup_probe),
        ("ReadinessProbe", &options.readiness_probe),
        ("LivenessProbe", &options.liveness_probe),
    ] {
        let Some(probe) = probe else {
            continue;
        };
        let at = format!("{at}.{name}");
        reject_on_init(container, &at, "probes", findings);
        check_probe(spec, probe, &at, findings);
        if name != "ReadinessProbe" && probe.success_threshold() > 1 {
            findings.add(
                format!("{at}.SuccessThreshold"),
                probe.success_threshold().to_string(),
                "it must be 1 for startup and liveness probes",
                "remove it",
            );
        }
    }
}

fn reject_on_init(container: ContainerRef<'_>, field: &str, what: &str, findings: &mut Findings) {
    if container.role == ContainerRole::Init {
        findings.add(
            field,
            format!("init container {}", quoted(container.name)),
            &format!("init containers run to completion, and have no {what}"),
            "remove it, or make the container a sidecar",
        );
    }
}

fn check_probe(spec: &ServiceSpec, probe: &Probe, at: &str, findings: &mut Findings) {
    check_unknown_fields(at, &probe.other, findings);
    if probe.action_count() != 1 {
        let got = format!("{} actions", probe.action_count());
        findings.add(
            at,
            got,
            "expected exactly one of Http, Tcp, Grpc and Command",
            "",
        );
    }
    if let Some(http) = &probe.http {
        check_http(spec, http, &format!("{at}.Http"), findings);
    }
    if let Some(port) = &probe.tcp {
        check_own_port(spec, port, format!("{at}.Tcp"), findings);
    }
    if let Some(grpc) = &probe.grpc {
        check_unknown_fields(&format!("{at}.Grpc"), &grpc.other, findings);
        check_own_port(spec, &grpc.port, format!("{at}.Grpc.Port"), findings);
        if grpc.service.len() > MAX_TEXT_BYTES {
            let allowed = format!("expected at most {MAX_TEXT_BYTES} bytes");
            findings.add(
                format!("{at}.Grpc.Service"),
                quoted(&grpc.service),
                &allowed,
                "",
            );
        }
    }
    check_command(&probe.command, at, findings);
    check_duration(
        format!("{at}.InitialDelay"),
        probe.initial_delay(),
        Nanos::ZERO,
        findings,
    );
    check_duration(format!("{at}.Period"), probe.period(), MIN_PERIOD, findings);
    check_duration(
        format!("{at}.Timeout"),
        probe.timeout(),
        MIN_TIMEOUT,
        findings,
    );
    for (name, threshold) in [
        ("FailureThreshold", probe.failure_threshold),
        ("SuccessThreshold", probe.success_threshold),
    ] {
        if threshold == Some(0) {
            findings.add(
                format!("{at}.{name}"),
                "0".to_owned(),
                "expected 1 or more",
                "omit it for the default",
            );
        }
    }
}

pub(super) fn check_hooks(
    spec: &ServiceSpec,
    container: ContainerRef<'_>,
    at: &str,
    findings: &mut Findings,
) {
    let options = container.options;
    for (name, hooks) in [
        ("PostStart", &options.post_start),
        ("PreStop", &options.pre_stop),
    ] {
        if hooks.is_empty() {
            continue;
        }
        let at = format!("{at}.{name}");
        reject_on_init(container, &at, "hooks", findings);
        findings.at_most(&at, hooks.len(), MAX_HOOKS);
        for (index, hook) in hooks.iter().enumerate() {
            check_hook(spec, hook, &format!("{at}[{index}]"), findings);
        }
    }
    let sleeps = options.pre_stop.iter().filter_map(|hook| hook.sleep);
    let total_sleep = Nanos(sleeps.fold(0, |sum, it| it.0.saturating_add(sum)));
    let grace = spec.task_template.container_spec.stop_grace_period();
    if total_sleep > Nanos::ZERO && total_sleep >= grace {
        findings.warn(
            format!("{at}.PreStop"),
            format!("a sleep of {total_sleep}"),
            &format!("it uses up the stop grace period of {grace}"),
            "raise --stop-grace-period",
        );
    }
}

fn check_hook(spec: &ServiceSpec, hook: &Hook, at: &str, findings: &mut Findings) {
    check_unknown_fields(at, &hook.other, findings);
    if hook.action_count() != 1 {
        let got = format!("{} actions", hook.action_count());
        findings.add(
            at,
            got,
            "expected exactly one of Command, Http and Sleep",
            "",
        );
    } else if hook.has_unused_settings() {
        findings.add(
            at,
            "User, Dir or Env".to_owned(),
            "they apply only to a command",
            "remove them",
        );
    }
    if let Some(http) = &hook.http {
        check_http(spec, http, &format!("{at}.Http"), findings);
    }
    if let Some(sleep) = hook.sleep {
        check_duration(format!("{at}.Sleep"), sleep, Nanos::ZERO, findings);
    }
    check_command(&hook.command, at, findings);
    if !hook.dir.is_empty() && !hook.dir.starts_with('/') {
        findings.add(
            format!("{at}.Dir"),
            quoted(&hook.dir),
            "expected an absolute path",
            "start it with /",
        );
    }
    if hook
        .env
        .iter()
        .any(|it| it.is_empty() || it.starts_with('='))
    {
        let got = "a variable without a name".to_owned();
        findings.add(
            format!("{at}.Env"),
            got,
            "expected NAME=VALUE",
            "give it a name",
        );
    }
}

fn check_command(command: &[String], at: &str, findings: &mut Findings) {
    if command.first().is_some_and(String::is_empty) {
        let allowed = "expected a program as the first word";
        findings.add(format!("{at}.Command"), quoted(""), allowed, "");
    }
}

fn check_duration(field: String, duration: Nanos, min: Nanos, findings: &mut Findings) {
    if duration < min || (duration > MAX_DURATION && !findings.is_workload) {
        let allowed = format!("expected {min} to {MAX_DURATION}");
        findings.add(
            field,
            duration.to_string(),
            &allowed,
            "the API counts in nanoseconds",
        );
    }
}

/// Checks a port of the task itself, whose name must be defined in the spec.
fn check_own_port(spec: &ServiceSpec, port: &PortRef, field: String, findings: &mut Findings) {
    match port {
        PortRef::Name(name)
            if !findings.is_workload
                && NamedPort::is_name(name)
                && spec.resolve_port(port, Protocol::Tcp).is_none() =>
        {
            let fix = format!("add --named-port {name}=PORT, or use the number");
            findings.add(
                field,
                quoted(name),
                "the task has no TCP port of this name",
                &fix,
            );
        }
        _ => check_port(field, port, findings),
    }
}

fn check_http(spec: &ServiceSpec, http: &HttpAction, at: &str, findings: &mut Findings) {
    check_unknown_fields(at, &http.other, findings);
    check_own_port(spec, &http.port, format!("{at}.Port"), findings);
    let path = http.path();
    if !path.starts_with('/')
        || path.len() > MAX_TEXT_BYTES
        || !path.bytes().all(|it| it.is_ascii_graphic())
    {
        findings.add(
            format!("{at}.Path"),
            quoted(path),
            &format!(
                "expected / and up to {MAX_TEXT_BYTES} printable ASCII characters without spaces"
            ),
            "percent-encode other characters",
        );
    }
    let field = format!("{at}.Headers");
    findings.at_most(&field, http.headers.len(), MAX_HEADERS);
    let is_token = |char: char| char.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(char);
    for (name, value) in &http.headers {
        // The value is not quoted, because it may be a credential.
        if name.is_empty()
            || !name.chars().all(is_token)
            || value.contains(char::is_control)
            || name.len() + value.len() > MAX_TEXT_BYTES
        {
            let allowed = format!(
                "expected a header name and a value without control characters, of at most \
                 {MAX_TEXT_BYTES} bytes together"
            );
            findings.add(&field, format!("header {}", quoted(name)), &allowed, "");
        }
    }
}
