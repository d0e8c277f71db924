//! Converts the `x-swarmr` keys for replicas, backups and the snapshot command.

use std::str::FromStr;

use swarmr_spec::drill::BackupTest;
use swarmr_spec::parse::ParseError;
use swarmr_spec::protection::{ProtectionSpec, Setting, SnapshotCommand};

use crate::fields::{Fields, boolean};
use crate::node::Node;

/// Reads `replicate` and `backup` from the `x-swarmr` of a volume or a mount.
pub(super) fn settings(fields: &mut Fields<'_>) -> ProtectionSpec {
    ProtectionSpec {
        replicate: setting(fields, "replicate"),
        backup: setting(fields, "backup"),
    }
}

/// Reads `false`, a string in the flag's syntax, or a map with the flag's keys in snake case.
fn setting<T: FromStr<Err = ParseError>>(
    fields: &mut Fields<'_>,
    key: &'static str,
) -> Option<Setting<T>> {
    if fields.peek(key).and_then(Node::as_map).is_none() {
        return fields.parsed(key, |text| match boolean(text) {
            Some(false) => Ok(Setting::Off),
            _ => text.parse(),
        });
    }
    let options = fields.pairs(key).into_iter().map(|(name, value)| {
        let option = format!("{}={value}", name.replace('_', "-"));
        if option.contains([',', '"']) {
            format!("\"{}\"", option.replace('"', "\"\""))
        } else {
            option
        }
    });
    let text = options.collect::<Vec<_>>().join(",");
    match text.parse() {
        Ok(setting) => Some(setting),
        Err(error) => {
            fields.error(format!("{key}: {error}"));
            None
        }
    }
}

/// Reads `snapshot_command`: a command, or a map with `command`, `container` and `timeout`.
pub(super) fn snapshot_command(fields: &mut Fields<'_>) -> Option<SnapshotCommand> {
    const KEY: &str = "snapshot_command";
    if fields.peek(KEY).and_then(Node::as_map).is_none() {
        return command(fields, KEY).map(|command| SnapshotCommand {
            command,
            ..SnapshotCommand::default()
        });
    }
    let mut own = fields.inner(KEY)?;
    let snapshot = SnapshotCommand {
        command: command(&mut own, "command").unwrap_or_default(),
        container: own.text("container"),
        timeout: own
            .duration("timeout")
            .unwrap_or(SnapshotCommand::DEFAULT_TIMEOUT),
    };
    own.end();
    Some(snapshot)
}

/// Reads a string for the shell, or a list of a program and its arguments.
fn command(fields: &mut Fields<'_>, key: &'static str) -> Option<Vec<String>> {
    if fields.peek(key).and_then(Node::as_text).is_some() {
        return fields.text(key).as_deref().map(SnapshotCommand::shell);
    }
    Some(fields.strings(key)).filter(|words| !words.is_empty())
}

pub(super) fn backup_test(fields: &mut Fields<'_>) -> Option<BackupTest> {
    let mut own = fields.inner("backup_test")?;
    let test = BackupTest {
        command: command(&mut own, "command").unwrap_or_default(),
        schedule: own.text("schedule"),
        timeout: own.duration("timeout"),
        start: own.boolean("start"),
    };
    own.end();
    Some(test)
}
