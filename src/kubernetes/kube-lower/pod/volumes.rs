//! Translation of volumes and their mounts.
//!
//! Claims, host paths and NFS exports become mounts of the engine, and all others task volumes.

use serde_json::json;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_spec::container::Mount;
use swarmr_spec::extension::{
    FieldFile, PodField, TaskContainer, TaskVolume, TaskVolumeMount, VolumeFile,
};
use swarmr_spec::file::FileKind;
use swarmr_spec::kubernetes::claim_volume;
use swarmr_spec::mount_options::MountOption;
use swarmr_state::objects::account_token::ISSUER;

use super::variables::{ROOT_CA_KEY, is_root_ca, object_field, reference, resource_field};
use super::{Pod, absolute, relative};

const DEFAULT_MODE: u32 = 0o644;

enum Source<'a> {
    Claim { name: &'a str, read_only: bool },
    HostPath(k8s::HostPathVolumeSource<'a>),
    Nfs(k8s::NFSVolumeSource<'a>),
    Task(k8s::Volume<'a>),
}

/// Finds a volume. A StatefulSet's claim template hides a volume of the same name.
fn source<'a>(pod: &'a Pod<'_>, name: &str) -> Source<'a> {
    if let Some((_, name)) = pod.claim_templates.iter().find(|it| it.0 == name) {
        let read_only = false;
        return Source::Claim { name, read_only };
    }
    let volume = pod.spec.volumes().find(|it| it.name() == name);
    let volume = volume.unwrap_or_default();
    if let Some(claim) = volume.persistent_volume_claim().if_set() {
        return Source::Claim {
            name: claim.claim_name(),
            read_only: claim.read_only(),
        };
    }
    let host_path = volume.host_path().if_set().map(Source::HostPath);
    let nfs = volume.nfs().if_set().map(Source::Nfs);
    host_path.or(nfs).unwrap_or(Source::Task(volume))
}

/// Returns the names of the volumes that some container mounts, sorted.
fn mounted<'a>(pod: &Pod<'a>) -> Vec<&'a str> {
    let mounts = pod.spec.all_containers().flat_map(|it| it.volume_mounts());
    let mut names = Vec::from_iter(mounts.map(|it| it.name()));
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
        Source::Task(volume) if volume.is_set() => Some(task_volume(pod.spec, volume)),
        _ => None,
    };
    let volumes = mounted(pod).into_iter().filter_map(lower);
    volumes.chain(pod.account.volume()).collect()
}

fn task_volume(pod: k8s::PodSpec<'_>, volume: k8s::Volume<'_>) -> TaskVolume {
    let mut lowered = TaskVolume {
        name: volume.name().to_owned(),
        ..TaskVolume::default()
    };
    let size = volume.empty_dir().size_limit().whole().filter(|it| *it > 0);
    lowered.size_bytes = size.map(i64::unsigned_abs);
    lowered.memory = volume.empty_dir().medium() == "Memory";
    if let Some(source) = FileSource::own(volume) {
        add_keys(&mut lowered, source);
    }
    let downward = volume.downward_api();
    add_downward_files(&mut lowered, pod, downward.items(), downward.default_mode());
    // Of two files with one path, the later one stays.
    let default_mode = volume.projected().default_mode();
    for projection in volume.projected().sources() {
        if let Some(source) = FileSource::projected(projection, default_mode) {
            add_keys(&mut lowered, source);
        }
        add_downward_files(
            &mut lowered,
            pod,
            projection.downward_api().items(),
            default_mode,
        );
        if let Some(token) = projection.service_account_token().if_set() {
            let field = match token.audience() {
                "" | ISSUER => PodField::Token,
                audience => PodField::TokenFor(audience.to_owned()),
            };
            add_field(&mut lowered, token.path(), field, mode(default_mode));
        }
    }
    lowered
}

fn mode(bits: Option<i64>) -> u32 {
    checked(bits.map(|it| it & 0o777)).unwrap_or(DEFAULT_MODE)
}

/// A ConfigMap or Secret whose keys become the files of a volume.
pub(crate) struct FileSource<'a> {
    kind: FileKind,
    pub(crate) name: &'a str,
    optional: Option<bool>,
    /// Without items, all keys are files.
    pub(crate) items: k8s::List<'a, k8s::KeyToPath<'a>>,
    default_mode: Option<i64>,
}

impl<'a> FileSource<'a> {
    pub(crate) fn of_volume(volume: k8s::Volume<'a>) -> impl Iterator<Item = Self> {
        let projections = volume.projected().sources();
        let projected = projections.filter_map(|it| Self::projected(it, None));
        Self::own(volume).into_iter().chain(projected)
    }

    fn own(volume: k8s::Volume<'a>) -> Option<Self> {
        let config = volume.config_map().if_set().map(|it| Self {
            kind: FileKind::Config,
            name: it.name(),
            optional: it.optional(),
            items: it.items(),
            default_mode: it.default_mode(),
        });
        config.or(volume.secret().if_set().map(|it| Self {
            kind: FileKind::Secret,
            name: it.secret_name(),
            optional: it.optional(),
            items: it.items(),
            default_mode: it.default_mode(),
        }))
    }

    fn projected(projection: k8s::VolumeProjection<'a>, default_mode: Option<i64>) -> Option<Self> {
        let config = projection.config_map().if_set().map(|it| Self {
            kind: FileKind::Config,
            name: it.name(),
            optional: it.optional(),
            items: it.items(),
            default_mode,
        });
        config.or(projection.secret().if_set().map(|it| Self {
            kind: FileKind::Secret,
            name: it.name(),
            optional: it.optional(),
            items: it.items(),
            default_mode,
        }))
    }
}

fn add_keys(volume: &mut TaskVolume, source: FileSource<'_>) {
    // An empty key and path mean all keys.
    let all_keys = source.items.is_empty().then(k8s::KeyToPath::default);
    for item in source.items.chain(all_keys) {
        let from = reference(source.kind, source.name, item.key(), source.optional);
        let mode = mode(item.mode().or(source.default_mode));
        if is_root_ca(&from) {
            let path = Some(item.path()).filter(|it| !it.is_empty());
            add_field(
                volume,
                path.unwrap_or(ROOT_CA_KEY),
                PodField::ClusterCa,
                mode,
            );
            continue;
        }
        let path = claim_path(volume, item.path());
        volume.files.push(VolumeFile {
            path,
            from,
            mode: Some(mode),
            ..VolumeFile::default()
        });
    }
}

fn add_downward_files(
    volume: &mut TaskVolume,
    pod: k8s::PodSpec<'_>,
    files: k8s::List<'_, k8s::DownwardAPIVolumeFile<'_>>,
    default_mode: Option<i64>,
) {
    for file in files {
        let resource = file.resource_field_ref().if_set();
        let resource = resource.map(|it| resource_field(pod, k8s::Container::default(), it));
        if let Some(field) = resource.or_else(|| object_field(file.field_ref())) {
            add_field(
                volume,
                file.path(),
                field,
                mode(file.mode().or(default_mode)),
            );
        }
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

pub(super) fn mount(pod: &Pod<'_>, container: k8s::Container<'_>, lowered: &mut TaskContainer) {
    for mount in container.volume_mounts() {
        let name = mount.name();
        let is_expanded = !mount.sub_path_expr().is_empty();
        let sub_path = relative(if is_expanded {
            mount.sub_path_expr()
        } else {
            mount.sub_path()
        });
        let mut engine = Mount {
            kind: Some("volume".to_owned()),
            target: absolute(mount.mount_path()),
            read_only: mount.read_only(),
            ..Mount::default()
        };
        match source(pod, name) {
            Source::Task(volume) => {
                let is_scratch = volume.empty_dir().is_set() || volume.ephemeral().is_set();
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
                engine.set_option(MountOption::NoCopy, true);
                if is_expanded && !sub_path.is_empty() {
                    engine.set_option(MountOption::VolumeSubpath, sub_path);
                } else if !sub_path.is_empty() {
                    // The agent expands variables in every such path.
                    engine.set_option(MountOption::VolumeSubpath, sub_path.replace('$', "$$"));
                }
                engine.set_pin(true);
            }
            Source::HostPath(host) => bind(&mut engine, host, mount, &sub_path),
            Source::Nfs(nfs) => export(&mut engine, nfs, &sub_path),
        }
        lowered.container_spec.mounts.push(engine);
    }
}

fn bind(
    engine: &mut Mount,
    host: k8s::HostPathVolumeSource<'_>,
    mount: k8s::VolumeMount<'_>,
    sub_path: &str,
) {
    engine.kind = Some("bind".to_owned());
    engine.source = absolute(&format!("{}/{sub_path}", host.path()));
    if matches!(host.type_(), None | Some("" | "DirectoryOrCreate")) || !sub_path.is_empty() {
        engine.set_option(MountOption::CreateMountpoint, true);
    }
    if mount.mount_propagation() == Some("HostToContainer") {
        engine.set_option(MountOption::Propagation, "rslave");
    }
    if mount.recursive_read_only() == Some("Enabled") {
        engine.set_option(MountOption::ReadOnlyForceRecursive, true);
    }
}

/// Mounts an export as an anonymous volume, which leaves nothing behind on the node.
fn export(engine: &mut Mount, nfs: k8s::NFSVolumeSource<'_>, sub_path: &str) {
    engine.read_only |= nfs.read_only();
    let path = absolute(&format!("{}/{sub_path}", nfs.path()));
    let options = json!({
        "type": "nfs",
        "o": format!("addr={},nfsvers=4", nfs.server()),
        "device": format!(":{path}"),
    });
    engine.set_option(MountOption::NoCopy, true);
    engine.set_option(MountOption::DriverName, "local");
    engine.set_option(MountOption::DriverOptions, options);
}
