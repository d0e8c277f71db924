//! Validates task volumes, their mounts, and references to secrets and configs by name.

use std::collections::BTreeSet;

use super::extension::check_unknown_fields;
use super::files::check_name;
use super::pod::{LOCAL_NAME, is_local_name};
use super::{Findings, MAX_STACK_OBJECT_NAME_LENGTH, is_name_char, quoted};
use crate::ServiceSpec;
use crate::extension::{ContainerRef, TaskVolume, ValueRef};

pub(super) const MAX_VOLUMES: usize = 64;
pub(super) const MAX_MOUNTS: usize = 128;
pub(super) const MAX_FILES: usize = 256;
const MAX_PATH_BYTES: usize = 1_024;
const MAX_KEY_BYTES: usize = 253;

pub(super) const INNER_PATH: &str =
    "expected a relative path within the volume, without .. components";

/// Returns whether `path` stays within the directory to which it is relative, unless it meets a link.
pub(super) fn is_inner_path(path: &str) -> bool {
    !path.starts_with('/')
        && path.len() <= MAX_PATH_BYTES
        && !path.contains('\0')
        && path
            .split('/')
            .all(|part| part != ".." && part.len() <= 255)
}

pub(super) fn check_task_volumes(spec: &ServiceSpec, findings: &mut Findings) {
    findings.at_most(
        "Swarmr.TaskVolumes",
        spec.task_volumes().len(),
        findings.list_limit(MAX_VOLUMES),
    );
    let mounts = spec.containers().flat_map(|it| &it.options.volume_mounts);
    let mounted: BTreeSet<&String> = mounts.map(|it| &it.name).collect();
    let mut names = BTreeSet::new();
    for (index, volume) in spec.task_volumes().iter().enumerate() {
        let at = format!("Swarmr.TaskVolumes[{index}]");
        let name = &volume.name;
        check_unknown_fields(&at, &volume.other, findings);
        if !is_local_name(name) {
            findings.name(format!("{at}.Name"), name, is_name_char, LOCAL_NAME);
        } else if !names.insert(name) {
            findings.repeated(format!("{at}.Name"), quoted(name), "task volume name");
        } else if !mounted.contains(name) {
            findings.warn(
                format!("{at}.Name"),
                quoted(name),
                "no container mounts it",
                "remove it",
            );
        }
        if let Some(size) = volume.size_bytes {
            let field = format!("{at}.SizeBytes");
            if !volume.is_scratch() {
                let allowed = "only a scratch volume can have a size";
                findings.add(field, size.to_string(), allowed, "remove it");
            } else if size == 0 || i64::try_from(size).is_err() {
                let allowed = "expected a size greater than 0 and less than 8192p";
                findings.add(field, size.to_string(), allowed, "use a size such as 64m");
            }
        }
        check_files(volume, &at, findings);
    }
}

fn check_files(volume: &TaskVolume, at: &str, findings: &mut Findings) {
    let count = volume.files.len() + volume.fields.len();
    findings.at_most(
        &format!("{at}.Files"),
        count,
        findings.list_limit(MAX_FILES),
    );
    let mut entries = Vec::new();
    for (index, file) in volume.files.iter().enumerate() {
        let at = format!("{at}.Files[{index}]");
        check_unknown_fields(&at, &file.other, findings);
        check_value_ref(&format!("{at}.From"), &file.from, findings);
        entries.push((at, file.path.as_str(), file.mode(), file.is_all_keys()));
    }
    for (index, file) in volume.fields.iter().enumerate() {
        entries.push((
            format!("{at}.Fields[{index}]"),
            &file.path,
            file.mode(),
            false,
        ));
    }
    let all: BTreeSet<&str> = entries.iter().filter(|it| !it.3).map(|it| it.1).collect();
    let mut seen = BTreeSet::new();
    for (at, path, mode, is_directory) in entries {
        let field = format!("{at}.Path");
        // The agent keeps the directory's versions under names that start with two dots.
        let is_plain = !path.starts_with("..") && path.split('/').all(|it| !matches!(it, "" | "."));
        let is_valid = (is_inner_path(path) && is_plain) || (is_directory && path.is_empty());
        if !is_valid {
            let allowed = "expected a relative file path that does not start with .., and has no \
                           empty, . or .. components";
            findings.add(
                field,
                quoted(path),
                allowed,
                "use a path such as conf.d/site.conf",
            );
        } else if !seen.insert(path) && !findings.is_workload {
            findings.repeated(field, quoted(path), "path");
        } else if path
            .match_indices('/')
            .any(|(end, _)| all.contains(&path[..end]))
        {
            findings.add(
                field,
                quoted(path),
                "one of its directories is another file",
                "rename one of them",
            );
        }
        if mode > 0o777 {
            let allowed = "expected permission bits, such as 292 for 0444";
            findings.add(format!("{at}.Mode"), mode.to_string(), allowed, "");
        }
    }
}

pub(super) fn check_value_ref(at: &str, reference: &ValueRef, findings: &mut Findings) {
    check_unknown_fields(at, &reference.other, findings);
    let field = format!("{at}.Name");
    let name = &reference.name;
    if !reference.kubernetes {
        let limit = MAX_STACK_OBJECT_NAME_LENGTH;
        check_name(&field, reference.kind, name, limit, findings);
    } else if name.len() > MAX_KEY_BYTES || name.contains(|it: char| it == '/' || it.is_control()) {
        findings.add(
            field,
            quoted(name),
            "expected the name of a ConfigMap or Secret in the pod's namespace",
            "",
        );
    }
    if reference.key.len() > MAX_KEY_BYTES || reference.key.contains(char::is_control) {
        let allowed = format!("expected at most {MAX_KEY_BYTES} bytes, without control characters");
        findings.add(format!("{at}.Key"), quoted(&reference.key), &allowed, "");
    }
}

pub(super) fn check_volume_mounts(
    spec: &ServiceSpec,
    container: ContainerRef<'_>,
    at: &str,
    findings: &mut Findings,
) {
    let mounts = &container.options.volume_mounts;
    let max = findings.list_limit(MAX_MOUNTS);
    if mounts.is_empty() || mounts.len() > max {
        findings.at_most(&format!("{at}.VolumeMounts"), mounts.len(), max);
        return;
    }
    let normalized = |path: &str| path.trim_end_matches('/').to_owned();
    let tmpfs = container
        .host_config
        .into_iter()
        .flat_map(|it| it.tmpfs.keys());
    let others = container
        .spec
        .mounts
        .iter()
        .map(|it| &it.target)
        .chain(tmpfs);
    let mut targets: BTreeSet<String> = others.map(|it| normalized(it)).collect();
    targets.extend(container.spec.files().map(|it| it.path()));
    for (index, mount) in mounts.iter().enumerate() {
        let at = format!("{at}.VolumeMounts[{index}]");
        check_unknown_fields(&at, &mount.other, findings);
        let target = normalized(&mount.target);
        if !target.strip_prefix('/').is_some_and(is_inner_path) {
            let allowed = "expected an absolute path other than /, without .. components";
            findings.add(format!("{at}.Target"), quoted(&mount.target), allowed, "");
        } else if !targets.insert(target) {
            findings.repeated(format!("{at}.Target"), quoted(&mount.target), "mount point");
        }
        let volume = spec.task_volumes().iter().find(|it| it.name == mount.name);
        if volume.is_none() {
            let allowed = "Swarmr.TaskVolumes has no volume of this name";
            findings.add(
                format!("{at}.Name"),
                quoted(&mount.name),
                allowed,
                "add it there",
            );
        }
        let field = format!("{at}.SubPath");
        let path = &mount.sub_path;
        if !is_inner_path(path) {
            findings.add(field, quoted(path), INNER_PATH, "");
        } else if !findings.is_workload
            && volume.is_some_and(|it| !may_contain(it, path.trim_end_matches('/')))
        {
            findings.add(
                field,
                quoted(path),
                "the volume has no such file or directory",
                "",
            );
        }
    }
}

/// Returns whether `path` can exist in a volume. In a scratch volume, it is created.
fn may_contain(volume: &TaskVolume, path: &str) -> bool {
    let mut rests = volume
        .files
        .iter()
        .filter_map(|it| it.path.strip_prefix(path));
    volume.files.is_empty()
        || path.is_empty()
        || rests.any(|it| it.is_empty() || it.starts_with('/'))
}
