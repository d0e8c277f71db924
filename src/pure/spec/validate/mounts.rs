//! Validates mounts.

use std::collections::BTreeSet;

use super::Findings;
use crate::container::Mount;
use crate::mount_options::{MountOption, OptionGroup};
use crate::volume::{NameScope, PIN_LABEL};

/// Mount types that Docker supports and swarmr does not.
const UNMOUNTABLE: [(&str, &str); 2] = [
    ("npipe", "named pipes require Windows nodes"),
    ("cluster", "cluster volumes are not supported yet"),
];

pub(super) fn check_mounts(container: &str, mounts: &[Mount], findings: &mut Findings) {
    let mut targets = BTreeSet::new();
    let mut directories = BTreeSet::new();
    for (index, mount) in mounts.iter().enumerate() {
        let at = format!("{container}.Mounts[{index}]");
        findings.as_warnings(|findings| check_target(mount, &at, findings));
        let duplicate = |findings: &mut Findings| {
            findings.add(
                format!("{at}.Target"),
                format!("{:?}", mount.target),
                "duplicate mount point: each path can be mounted once",
                "remove one of the mounts",
            );
        };
        if !targets.insert(&mount.target) {
            duplicate(findings);
        } else if !directories.insert(mount.target.trim_end_matches('/')) {
            findings.as_warnings(duplicate);
        }
        let kind = mount.kind.as_deref().unwrap_or("volume");
        let mut unmountable = UNMOUNTABLE.iter();
        if let Some((_, why)) = unmountable.find(|(name, _)| *name == kind) {
            findings.add(
                format!("{at}.Type"),
                format!("{kind:?}"),
                why,
                "use type volume, bind, tmpfs or image",
            );
        }
        findings.as_warnings(|findings| {
            check_option_groups(mount, kind, &at, findings);
            match kind {
                "bind" => check_bind(mount, &at, findings),
                "tmpfs" => check_tmpfs(mount, &at, findings),
                _ => {}
            }
        });
    }
}

fn check_option_groups(mount: &Mount, kind: &str, at: &str, findings: &mut Findings) {
    for group in OptionGroup::ALL {
        let owner = group.mount_type();
        if kind != owner && mount.has_options(group) {
            findings.add(
                format!("{at}.{}", group.key()),
                format!("a mount of type {kind}"),
                &format!("these options apply only to type {owner}"),
                "remove them",
            );
        }
    }
}

pub(super) fn check_pins(
    container: &str,
    mounts: &[Mount],
    is_global: bool,
    findings: &mut Findings,
) {
    for (index, mount) in mounts.iter().enumerate() {
        let Some(text) = mount.pin_text() else {
            continue;
        };
        let problem = match mount.pin() {
            None => "pin must be true or false",
            Some(false) => continue,
            Some(true) if !mount.is_named_volume() => {
                "only a named volume can bind tasks to a node"
            }
            Some(true) if is_global => "the tasks of a global service never change nodes",
            Some(true) if matches!(mount.name_scope(), NameScope::Node | NameScope::Task) => {
                "a volume whose name depends on the node or the task cannot bind a slot"
            }
            Some(true) => continue,
        };
        findings.add(
            format!("{container}.Mounts[{index}].VolumeOptions.Labels.{PIN_LABEL}"),
            format!("{text:?}"),
            problem,
            "correct or remove the pin option",
        );
    }
}

fn check_target(mount: &Mount, at: &str, findings: &mut Findings) {
    let field = format!("{at}.Target");
    if mount.target.is_empty() {
        findings.add(
            field,
            "nothing".to_owned(),
            "a mount requires a target path in the container",
            "add target=PATH",
        );
    } else if !is_absolute(&mount.target) {
        findings.add(
            field,
            format!("{:?}", mount.target),
            "expected an absolute path inside the container",
            "start it with /",
        );
    }
}

fn check_bind(mount: &Mount, at: &str, findings: &mut Findings) {
    if mount.source.is_empty() {
        findings.add(
            format!("{at}.Source"),
            "nothing".to_owned(),
            "a bind mount requires a host path",
            "add source=PATH",
        );
    } else if !is_absolute(&mount.source) {
        findings.add(
            format!("{at}.Source"),
            format!("{:?}", mount.source),
            "expected an absolute host path, because nodes share no working directory",
            "start it with /, or use type=volume for a named volume",
        );
    }
    for option in [
        MountOption::ReadOnlyNonRecursive,
        MountOption::ReadOnlyForceRecursive,
    ] {
        if mount.is_enabled(option) && !mount.read_only {
            findings.add(
                format!("{at}.{}", option.path().join(".")),
                "a writable mount".to_owned(),
                "this option applies only to read-only mounts",
                "add readonly, or remove bind-recursive",
            );
        }
    }
}

fn check_tmpfs(mount: &Mount, at: &str, findings: &mut Findings) {
    if !mount.source.is_empty() {
        findings.add(
            format!("{at}.Source"),
            format!("{:?}", mount.source),
            "a tmpfs has no source",
            "remove it",
        );
    }
    let bytes = mount.option(MountOption::TmpfsSizeBytes).as_i64();
    if let Some(bytes) = bytes.filter(|bytes| *bytes < 0) {
        findings.add(
            format!("{at}.TmpfsOptions.SizeBytes"),
            bytes.to_string(),
            "expected 0 (no limit) or more",
            "use a size such as 64m",
        );
    }
}

/// Returns whether `path` is absolute or starts with a placeholder, which may expand to an absolute
/// path.
fn is_absolute(path: &str) -> bool {
    path.starts_with('/') || path.starts_with("{{")
}
