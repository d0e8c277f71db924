//! A service's `tmpfs`, in the syntax of `docker run --tmpfs`.

use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::{ServiceSpec, parse};

use crate::fields::Fields;

/// The default options of a tmpfs mount.
const DEFAULTS: [&str; 4] = ["rw", "noexec", "nosuid", "nodev"];
/// Options that the engine accepts in `HostConfig.Tmpfs`, but not in a mount.
const ENGINE_OPTIONS: [&str; 24] = [
    "async",
    "atime",
    "defaults",
    "dev",
    "diratime",
    "dirsync",
    "exec",
    "gid",
    "mand",
    "mpol",
    "noatime",
    "nodiratime",
    "nomand",
    "norelatime",
    "nostrictatime",
    "noswap",
    "nr_blocks",
    "nr_inodes",
    "private",
    "relatime",
    "strictatime",
    "suid",
    "sync",
    "uid",
];

enum Tmpfs {
    /// An ordinary mount, which Docker's client also deploys and its tools can show.
    Mount(Mount),
    /// A target with options that a mount cannot express.
    Engine(String, String),
}

/// Adds each entry to the mounts or to the host configuration.
pub(super) fn add(spec: &mut ServiceSpec, service: &mut Fields<'_>) {
    for entry in service.parsed_each("tmpfs", tmpfs) {
        match entry {
            Tmpfs::Mount(mount) => spec.task_template.container_spec.mounts.push(mount),
            Tmpfs::Engine(target, options) => {
                let host = &mut spec.swarmr.get_or_insert_default().host_config;
                host.get_or_insert_default().tmpfs.insert(target, options);
            }
        }
    }
}

/// Parses an entry such as `/run` or `/run:size=64m,mode=1777`.
fn tmpfs(text: &str) -> Result<Tmpfs, String> {
    let (target, written) = text.split_once(':').unwrap_or((text, ""));
    let mut mount = Mount {
        kind: Some("tmpfs".to_owned()),
        target: target.to_owned(),
        ..Mount::default()
    };
    let mut needs_engine = false;
    for option in written.split(',').filter(|option| !option.is_empty()) {
        match option.split_once('=') {
            Some(("size", size)) if is_percentage(size) => needs_engine = true,
            Some(("size", size)) => {
                let size = parse::bytes(size).map_err(|error| error.to_string())?;
                mount.set_option(MountOption::TmpfsSizeBytes, size);
            }
            Some(("mode", mode)) => {
                let mode = u32::from_str_radix(mode, 8)
                    .map_err(|_| format!("expected an octal mode, got {mode:?}"))?;
                mount.set_option(MountOption::TmpfsMode, mode);
            }
            None if option == "ro" => mount.read_only = true,
            None if DEFAULTS.contains(&option) => {}
            pair if ENGINE_OPTIONS.contains(&pair.map_or(option, |(name, _)| name)) => {
                needs_engine = true
            }
            _ => {
                return Err(format!(
                    "unknown option {option:?}: expected a tmpfs option such as size=, mode=, uid=, exec or ro"
                ));
            }
        }
    }
    if needs_engine {
        return Ok(Tmpfs::Engine(target.to_owned(), written.to_owned()));
    }
    Ok(Tmpfs::Mount(mount))
}

/// Returns whether `size` is a percentage, which the kernel interprets relative to the node's
/// memory.
fn is_percentage(size: &str) -> bool {
    size.strip_suffix('%')
        .is_some_and(|it| it.parse::<u32>().is_ok())
}
