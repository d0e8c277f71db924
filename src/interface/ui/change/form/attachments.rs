//! The fields that attach secrets, configs and networks, one per line. An unchanged line keeps its
//! stored item.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::{FileKind, FileReference, FileTarget};
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::parse::{self, ParseError};
use swarmr_spec::service::NetworkAttachmentConfig;
use swarmr_state::State;

use super::lists::lines;

/// The mode of a file whose reference gives none.
const DEFAULT_MODE: u32 = 0o444;

fn references(spec: &ServiceSpec, kind: FileKind) -> &[Value] {
    let container = &spec.task_template.container_spec;
    match kind {
        FileKind::Secret => &container.secrets,
        FileKind::Config => &container.configs,
    }
}

pub(super) fn files_text(spec: &ServiceSpec, kind: FileKind) -> String {
    let references = references(spec, kind).iter();
    let lines: Vec<String> = references.map(|it| file_line(kind, it)).collect();
    lines.join("\n")
}

/// Writes a reference as for `--secret`, without the values that are defaults.
fn file_line(kind: FileKind, reference: &Value) -> String {
    let Ok(file) = FileReference::read(kind, reference) else {
        return kind.name_in(reference).unwrap_or_default().to_owned();
    };
    let options = [
        (file.target != file.name).then(|| format!(",target={}", file.target)),
        (file.uid != 0).then(|| format!(",uid={}", file.uid)),
        (file.gid != 0).then(|| format!(",gid={}", file.gid)),
        (file.mode != DEFAULT_MODE).then(|| format!(",mode={:04o}", file.mode)),
    ];
    let options: String = options.into_iter().flatten().collect();
    if options.is_empty() {
        file.name
    } else {
        format!("source={}{options}", file.name)
    }
}

pub(super) fn set_files(
    spec: &mut ServiceSpec,
    kind: FileKind,
    text: &str,
    state: &State,
) -> Result<(), ParseError> {
    let stored = references(spec, kind).iter();
    let stored: BTreeMap<String, &Value> = stored.map(|it| (file_line(kind, it), it)).collect();
    let mut attached = Vec::new();
    for line in lines(text).map(str::trim) {
        attached.push(match stored.get(line) {
            Some(reference) => (*reference).clone(),
            None => new_reference(kind, line, state)?,
        });
    }
    let container = &mut spec.task_template.container_spec;
    match kind {
        FileKind::Secret => container.secrets = attached,
        FileKind::Config => container.configs = attached,
    }
    Ok(())
}

fn new_reference(kind: FileKind, line: &str, state: &State) -> Result<Value, ParseError> {
    let file = parse::file_reference(line)?;
    let id = state.newest_file_id(kind, &file.source);
    let id = id.ok_or_else(|| {
        let expected = format!("the name of an existing {}", kind.word());
        ParseError::new(kind.word(), &file.source, expected)
    })?;
    let target = FileTarget {
        name: &file.target,
        uid: &file.uid,
        gid: &file.gid,
        mode: file.mode,
    };
    Ok(kind.reference(&id, &file.source, &target))
}

pub(super) fn networks_text(spec: &ServiceSpec, state: &State) -> String {
    let networks = spec.networks().iter();
    let lines: Vec<String> = networks.map(|it| network_line(it, state)).collect();
    lines.join("\n")
}

/// Writes an attachment as for `--network`.
fn network_line(attachment: &NetworkAttachmentConfig, state: &State) -> String {
    let network = attachment.target.parse().ok();
    let network = network.and_then(|id| state.any_network(id));
    let name = network
        .as_ref()
        .map_or(attachment.target.as_str(), |it| it.name());
    let aliases = attachment.aliases.iter().map(|it| format!(",alias={it}"));
    let driver_options = attachment.driver_opts.iter();
    let driver_options = driver_options.map(|(key, value)| format!(",driver-opt={key}={value}"));
    let options: String = aliases.chain(driver_options).collect();
    if options.is_empty() {
        name.to_owned()
    } else {
        format!("name={name}{options}")
    }
}

pub(super) fn set_networks(
    spec: &mut ServiceSpec,
    text: &str,
    state: &State,
) -> Result<(), ParseError> {
    let stored = spec.networks().iter();
    let stored: BTreeMap<String, &NetworkAttachmentConfig> =
        stored.map(|it| (network_line(it, state), it)).collect();
    let mut attached = Vec::new();
    for line in lines(text).map(str::trim) {
        attached.push(match stored.get(line) {
            Some(attachment) => (*attachment).clone(),
            None => new_attachment(line, state)?,
        });
    }
    spec.task_template.networks = attached;
    // Docker's deprecated field would apply once the list is empty.
    spec.networks.clear();
    Ok(())
}

/// Parses an attachment. The API replaces the network's name with its ID.
fn new_attachment(line: &str, state: &State) -> Result<NetworkAttachmentConfig, ParseError> {
    let attachment = parse::network(line)?;
    let name = attachment.target.as_str();
    if is_nodes_own(name) || state.all_networks().iter().any(|it| it.name() == name) {
        Ok(attachment)
    } else {
        let expected = "the name of an existing network";
        Err(ParseError::new("network", name, expected))
    }
}
