//! Validates secrets, configs and a service's references to them.

use std::collections::BTreeSet;

use super::{
    Findings, MAX_CONFIG_BYTES, MAX_FILE_NAME_LENGTH, Problem, SECRET_BYTES_LIMIT, is_name_char,
    name_limit,
};
use crate::config::Templating;
use crate::file::{FileKind, FileReference};
use crate::{ConfigSpec, ContainerSpec, SecretSpec, template};

const EMPTY_FIX: &str = "it is empty, so fill its file or variable";

/// Returns all validation errors of a config.
pub fn validate_config(spec: &ConfigSpec) -> Vec<Problem> {
    let mut findings = Findings::default();
    let limit = name_limit(&spec.labels, MAX_FILE_NAME_LENGTH);
    check_name("Name", FileKind::Config, &spec.name, limit, &mut findings);
    let length = spec.data.0.len();
    if length == 0 || length > MAX_CONFIG_BYTES {
        findings.add(
            "Data",
            format!("{length} bytes"),
            "config data must be larger than 0 and at most 1024000 bytes",
            if length == 0 {
                EMPTY_FIX
            } else {
                "put larger files into an image or a volume"
            },
        );
    }
    check_template(spec.templating.as_ref(), &spec.data.0, &mut findings);
    findings.problems
}

/// Returns all validation errors of a secret. They never quote its data.
pub fn validate_secret(spec: &SecretSpec) -> Vec<Problem> {
    let mut findings = Findings::default();
    let limit = name_limit(&spec.labels, MAX_FILE_NAME_LENGTH);
    check_name("Name", FileKind::Secret, &spec.name, limit, &mut findings);
    let length = spec.data.expose().len();
    if length == 0 || length >= SECRET_BYTES_LIMIT {
        findings.add(
            "Data",
            format!("{length} bytes"),
            "secret data must be larger than 0 and less than 512000 bytes",
            if length == 0 { EMPTY_FIX } else { "" },
        );
    }
    check_template(spec.templating.as_ref(), spec.data.expose(), &mut findings);
    findings.problems
}

pub(super) fn check_name(
    field: &str,
    kind: FileKind,
    name: &str,
    limit: usize,
    findings: &mut Findings,
) {
    let has_valid_edges = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.ends_with(|last: char| last.is_ascii_alphanumeric());
    if !has_valid_edges || name.len() > limit || !name.chars().all(is_name_char) {
        findings.name(
            field,
            name,
            is_name_char,
            &format!(
                "invalid {} name: only {limit} [a-zA-Z0-9-_.] characters allowed, and the start and \
                 end character must be [a-zA-Z0-9]",
                kind.word()
            ),
        );
    }
}

fn check_template(templating: Option<&Templating>, data: &[u8], findings: &mut Findings) {
    let Some(Templating { name }) = templating.filter(|it| !it.name.is_empty()) else {
        return;
    };
    if name != Templating::GOLANG {
        findings.add(
            "Templating.Name",
            format!("{name:?}"),
            "the only supported template driver is golang",
            "use --template-driver golang, or omit the flag",
        );
        return;
    }
    match std::str::from_utf8(data).map(template::check_file) {
        Ok(Ok(())) => {}
        Ok(Err(error)) => findings.warn(
            "Data",
            "a template".to_owned(),
            &error.to_string(),
            "tasks that use it will fail",
        ),
        Err(_) => findings.add(
            "Data",
            "a template".to_owned(),
            "a template must be valid UTF-8",
            "",
        ),
    }
}

/// Returns warnings for mistakes in the template of a config or secret. Docker finds such mistakes
/// only when a task starts.
pub fn template_warnings(templating: Option<&Templating>, data: &[u8]) -> Vec<Problem> {
    let mut findings = Findings::default();
    check_template(templating, data, &mut findings);
    findings.warnings
}

/// Validates secret and config references. The state machine checks that the objects exist.
pub(super) fn check_references(at: &str, container: &ContainerSpec, findings: &mut Findings) {
    let mut paths: BTreeSet<String> = container
        .mounts
        .iter()
        .map(|mount| mount.target.clone())
        .collect();
    for (list, kind, references) in [
        ("Secrets", FileKind::Secret, &container.secrets),
        ("Configs", FileKind::Config, &container.configs),
    ] {
        for (index, reference) in references.iter().enumerate() {
            let field = format!("{at}.{list}[{index}]");
            match FileReference::read(kind, reference) {
                Err(problem) => findings.add(field, reference.to_string(), &problem, ""),
                Ok(file) if !paths.insert(file.path()) => findings.add(
                    format!("{field}.File.Name"),
                    format!("{:?}", file.target),
                    "conflicting target: another mount, secret or config uses this path",
                    "change one of the targets",
                ),
                Ok(_) => {}
            }
        }
    }
}
