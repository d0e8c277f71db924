//! Translation of volumes and their mounts.
//!
//! Claims, host paths and NFS exports become mounts of the engine, and all others task volumes.

use serde_json::{Value, json};
use swarmr_spec::container::Mount;
use swarmr_spec::extension::{
    FieldFile, PodField, TaskContainer, TaskVolume, TaskVolumeMount, ValueRef, VolumeFile,
};
use swarmr_spec::file::FileKind;
use swarmr_spec::kubernetes::claim_volume;

use super::variables::{ROOT_CA_KEY, downward_field, is_root_ca, reference};
use super::{Pod, absolute, relative};
use crate::json::{all_containers, is_zero, items, text, whole};

const DEFAULT_MODE: u32 = 0o644;

enum Source<'a> {
    Claim { name: &'a str, read_only: bool },
    HostPath(&'a Value),
    Nfs(&'a Value),
    Task(&'a Value),
}

/// Finds a volume. A StatefulSet's claim template hides a volume of the same name.
fn source<'a>(pod: &'a Pod<'_>, name: &str) -> Source<'a> {
    if let Some((_, name)) = pod.claim_templates.iter().find(|it| it.0 == name) {
        let read_only = false;
        return Source::Claim { name, read_only };
    }
    let volume = items(&pod.spec["volumes"])
        .iter()
        .find(|it| it["name"] == name);
    let volume = volume.unwrap_or(&Value::Null);
    if let Some(claim) = volume.get("persistentVolumeClaim") {
        return Source::Claim {
            name: text(&claim["claimName"]),
            read_only: claim["readOnly"] == true,
        };
    }
    let host_path = volume.get("hostPath").map(Source::HostPath);
    let nfs = volume.get("nfs").map(Source::Nfs);
    host_path.or(nfs).unwrap_or(Source::Task(volume))
}

/// Returns the names of the volumes that some container mounts, sorted.
fn mounted<'a>(pod: &Pod<'a>) -> Vec<&'a str> {
    let mounts = all_containers(pod.spec).flat_map(|it| items(&it["volumeMounts"]));
    let mut names = Vec::from_iter(mounts.map(|it| text(&it["name"])));
    names.sort_unstable();
    names.dedup();
    names
}

pub(super) fn claims(pod: &Pod<'_>) -> Vec<String> {
    let claim = |name| match source(pod, name) {
        Source::Claim { name, .. } => Some(name.to_owned()),
        _ => None,
    };
    mounted(pod).into_iter().filter_map(claim).collect()
}

pub(super) fn task_volumes(pod: &Pod<'_>) -> Vec<TaskVolume> {
    let lower = |name| match source(pod, name) {
        Source::Task(volume) if volume.is_object() => Some(task_volume(pod.spec, volume)),
        _ => None,
    };
    let volumes = mounted(pod).into_iter().filter_map(lower);
    volumes.chain(pod.account.volume()).collect()
}

fn task_volume(pod: &Value, volume: &Value) -> TaskVolume {
    let mut lowered = TaskVolume {
        name: text(&volume["name"]).to_owned(),
        ..TaskVolume::default()
    };
    let size = whole(&volume["emptyDir"]["sizeLimit"]).filter(|it| *it > 0);
    lowered.size_bytes = size.map(i64::unsigned_abs);
    lowered.memory = volume["emptyDir"]["medium"] == "Memory";
    add_files(pod, volume, None, &mut lowered);
    let projected = &volume["projected"];
    for source in items(&projected["sources"]) {
        add_files(pod, source, mode(&projected["defaultMode"]), &mut lowered);
    }
    lowered
}

fn mode(value: &Value) -> Option<u32> {
    value.as_u64().and_then(|it| (it & 0o777).try_into().ok())
}

/// Adds the files of a volume, or of one source of a projected volume. They have the same fields.
fn add_files(pod: &Value, holder: &Value, inherited: Option<u32>, volume: &mut TaskVolume) {
    let mode_of = |source: &Value, item: &Value| {
        let own = mode(&item["mode"]).or(mode(&source["defaultMode"]));
        own.or(inherited).unwrap_or(DEFAULT_MODE)
    };
    for (name, kind) in [
        ("configMap", FileKind::Config),
        ("secret", FileKind::Secret),
    ] {
        let Some(source) = holder.get(name) else {
            continue;
        };
        // Without items, an empty key and path mean all keys.
        let all = [Value::Null];
        let listed = Some(items(&source["items"])).filter(|it| !it.is_empty());
        for item in listed.unwrap_or(&all) {
            let from = ValueRef {
                key: text(&item["key"]).to_owned(),
                ..reference(kind, source)
            };
            let path = text(&item["path"]);
            let mode = mode_of(source, item);
            if is_root_ca(&from) {
                let path = if path.is_empty() { ROOT_CA_KEY } else { path };
                add_field(volume, path, PodField::ClusterCa, mode);
                continue;
            }
            let path = claim_path(volume, path);
            volume.files.push(VolumeFile {
                path,
                from,
                mode: Some(mode),
                ..VolumeFile::default()
            });
        }
    }
    let downward = &holder["downwardAPI"];
    for item in items(&downward["items"]) {
        if let Some(field) = downward_field(pod, &Value::Null, item) {
            add_field(volume, text(&item["path"]), field, mode_of(downward, item));
        }
    }
    if let Some(token) = holder.get("serviceAccountToken") {
        let mode = mode_of(token, token);
        add_field(volume, text(&token["path"]), PodField::Token, mode);
    }
}

fn add_field(volume: &mut TaskVolume, path: &str, field: PodField, mode: u32) {
    let path = claim_path(volume, path);
    let mode = Some(mode);
    volume.fields.push(FieldFile { path, field, mode });
}

/// Returns a file's path in its plain form, and removes an earlier file with that path.
fn claim_path(volume: &mut TaskVolume, path: &str) -> String {
    let path = relative(path);
    volume
        .files
        .retain(|it| it.is_all_keys() || it.path != path);
    volume.fields.retain(|it| it.path != path);
    path
}

pub(super) fn mount(pod: &Pod<'_>, container: &Value, lowered: &mut TaskContainer) {
    for mount in items(&container["volumeMounts"]) {
        let name = text(&mount["name"]);
        let is_expanded = !is_zero(&mount["subPathExpr"]);
        let sub_path = relative(text(
            &mount[if is_expanded {
                "subPathExpr"
            } else {
                "subPath"
            }],
        ));
        let mut engine = Mount {
            kind: Some("volume".to_owned()),
            target: absolute(text(&mount["mountPath"])),
            read_only: mount["readOnly"] == true,
            ..Mount::default()
        };
        match source(pod, name) {
            Source::Task(volume) => {
                let is_scratch = volume.get("emptyDir").or(volume.get("ephemeral")).is_some();
                lowered.options.volume_mounts.push(TaskVolumeMount {
                    name: name.to_owned(),
                    target: engine.target,
                    read_only: engine.read_only || !is_scratch,
                    sub_path,
                    expand_sub_path: is_expanded,
                    ..TaskVolumeMount::default()
                });
                continue;
            }
            Source::Claim { name, read_only } => {
                engine.source = claim_volume(pod.namespace, name);
                engine.read_only |= read_only;
                let mut options = json!({"NoCopy": true});
                if !sub_path.is_empty() {
                    // The agent expands variables in every such path.
                    options["Subpath"] = if is_expanded {
                        sub_path.into()
                    } else {
                        sub_path.replace('$', "$$").into()
                    };
                }
                engine.options.insert("VolumeOptions".to_owned(), options);
                engine.set_pin(true);
            }
            Source::HostPath(host) => bind(&mut engine, host, mount, &sub_path),
            Source::Nfs(nfs) => export(&mut engine, nfs, &sub_path),
        }
        lowered.container_spec.mounts.push(engine);
    }
}

fn bind(engine: &mut Mount, host: &Value, mount: &Value, sub_path: &str) {
    engine.kind = Some("bind".to_owned());
    engine.source = absolute(&format!("{}/{sub_path}", text(&host["path"])));
    let mut options = json!({});
    if matches!(text(&host["type"]), "" | "DirectoryOrCreate") || !sub_path.is_empty() {
        options["CreateMountpoint"] = true.into();
    }
    if mount["mountPropagation"] == "HostToContainer" {
        options["Propagation"] = "rslave".into();
    }
    if mount["recursiveReadOnly"] == "Enabled" {
        options["ReadOnlyForceRecursive"] = true.into();
    }
    if !is_zero(&options) {
        engine.options.insert("BindOptions".to_owned(), options);
    }
}

/// Mounts an export as an anonymous volume, which leaves nothing behind on the node.
fn export(engine: &mut Mount, nfs: &Value, sub_path: &str) {
    engine.read_only |= nfs["readOnly"] == true;
    let path = absolute(&format!("{}/{sub_path}", text(&nfs["path"])));
    let options = json!({
        "type": "nfs",
        "o": format!("addr={},nfsvers=4", text(&nfs["server"])),
        "device": format!(":{path}"),
    });
    let options = json!({"NoCopy": true, "DriverConfig": {"Name": "local", "Options": options}});
    engine.options.insert("VolumeOptions".to_owned(), options);
}
