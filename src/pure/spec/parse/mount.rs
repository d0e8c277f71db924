//! `--mount`: `type=bind,source=/a,target=/b,readonly`.

use super::{ParseError, fields, quantity, truth};
use crate::container::Mount;
use crate::mount_options::{MountOption, OptionGroup};

const KINDS: [&str; 6] = ["volume", "bind", "tmpfs", "npipe", "cluster", "image"];
const PROPAGATIONS: [&str; 6] = [
    "private", "rprivate", "shared", "rshared", "slave", "rslave",
];

/// Parses a mount. Type-specific options go into Docker's `BindOptions`, `VolumeOptions` and so on.
pub fn mount(text: &str) -> Result<Mount, ParseError> {
    let invalid = |allowed: &str| ParseError::new("mount", text, allowed);
    let mut mount = Mount {
        kind: Some("volume".to_owned()),
        ..Mount::default()
    };
    let mut is_bare_engine = false;
    for field in fields(text)? {
        let (key, value) = match field.split_once('=') {
            Some((key, value)) => (key.to_ascii_lowercase(), Some(value)),
            None => (field.to_ascii_lowercase(), None),
        };
        let flag = |what| value.map_or(Ok(true), |value| truth(what, value));
        match (key.as_str(), value) {
            ("readonly" | "ro", _) => mount.read_only = flag("readonly")?,
            ("bind-nonrecursive", _) => {
                mount.set_option(MountOption::NonRecursive, flag("bind-nonrecursive")?)
            }
            ("bind-create-src", _) => {
                mount.set_option(MountOption::CreateMountpoint, flag("bind-create-src")?)
            }
            ("bare-engine", _) => is_bare_engine = flag("bare-engine")?,
            ("volume-nocopy", _) => mount.set_option(MountOption::NoCopy, flag("volume-nocopy")?),
            ("pin", _) => mount.set_pin(flag("pin")?),
            (_, None) => {
                return Err(invalid(&match long_syntax(text) {
                    Some(long) => format!("KEY=VALUE pairs; use --mount {long}"),
                    None => "KEY=VALUE pairs, such as type=volume,src=data,dst=/data".to_owned(),
                }));
            }
            ("type", Some(kind)) => {
                let kind = kind.to_ascii_lowercase();
                if !KINDS.contains(&kind.as_str()) {
                    return Err(invalid(
                        "a type of volume, bind, tmpfs, npipe, cluster or image",
                    ));
                }
                mount.kind = Some(kind);
            }
            ("source" | "src", Some(source)) => mount.source = source.to_owned(),
            ("target" | "dst" | "destination", Some(target)) => {
                target.clone_into(&mut mount.target)
            }
            (key, Some(value)) => read_option(&mut mount, text, key, value)?,
        }
    }
    check(text, &mount)?;
    if is_bare_engine {
        if !mount.is_bind() {
            return Err(invalid("type=bind with bare-engine"));
        }
        mount.set_bare_engine();
    }
    Ok(mount)
}

/// Translates the `SOURCE:TARGET[:ro|rw]` syntax of `docker run --volume`, for an error hint.
fn long_syntax(text: &str) -> Option<String> {
    let (source, target, read_only) = match text.split(':').collect::<Vec<_>>()[..] {
        [source, target] | [source, target, "rw"] => (source, target, ""),
        [source, target, "ro"] => (source, target, ",readonly"),
        _ => return None,
    };
    if source.is_empty() || !target.starts_with('/') || text.contains([',', '=']) {
        return None;
    }
    let (kind, source) = match source {
        _ if source.starts_with('/') => ("bind", source),
        // A relative path has no meaning on another node.
        _ if source.starts_with(['.', '~']) || source.contains('/') => ("bind", "/ABSOLUTE/PATH"),
        _ => ("volume", source),
    };
    Some(format!("type={kind},src={source},dst={target}{read_only}"))
}

fn check(text: &str, mount: &Mount) -> Result<(), ParseError> {
    let invalid = |allowed: &str| ParseError::new("mount", text, allowed);
    let kind = mount.kind.as_deref().unwrap_or("volume");
    if mount.target.is_empty() {
        return Err(invalid("a target"));
    }
    match kind {
        "bind" if mount.source.is_empty() => return Err(invalid("a source for a bind mount")),
        "bind" if !mount.source.starts_with('/') => {
            return Err(invalid("an absolute path as the source of a bind mount"));
        }
        "tmpfs" if !mount.source.is_empty() => {
            return Err(invalid("no source for a tmpfs mount"));
        }
        "image" if mount.source.is_empty() => return Err(invalid("an image as the source")),
        _ => {}
    }
    let is_misplaced =
        |group: &OptionGroup| group.mount_type() != kind && mount.options.contains_key(group.key());
    if let Some(group) = OptionGroup::ALL.into_iter().find(is_misplaced) {
        return Err(invalid(&format!(
            "no {} in a mount of type {kind}",
            group.key()
        )));
    }
    Ok(())
}

/// Sets the option of one `KEY=VALUE` pair of the mount `text`.
fn read_option(mount: &mut Mount, text: &str, key: &str, value: &str) -> Result<(), ParseError> {
    let invalid = |allowed: String| ParseError::new("mount", text, allowed);
    match key {
        "consistency" => mount.set_option(MountOption::Consistency, value),
        "bind-propagation" => {
            if !PROPAGATIONS.contains(&value) {
                return Err(invalid(format!(
                    "a bind-propagation of {}",
                    PROPAGATIONS.join(", ")
                )));
            }
            mount.set_option(MountOption::Propagation, value);
        }
        "bind-recursive" => match value {
            "enabled" => {}
            "disabled" => mount.set_option(MountOption::NonRecursive, true),
            "writable" => mount.set_option(MountOption::ReadOnlyNonRecursive, true),
            "readonly" => mount.set_option(MountOption::ReadOnlyForceRecursive, true),
            _ => {
                return Err(invalid(
                    "a bind-recursive of enabled, disabled, writable or readonly".to_owned(),
                ));
            }
        },
        "volume-driver" => mount.set_option(MountOption::DriverName, value),
        "volume-opt" => {
            let (name, value) = value.split_once('=').unwrap_or((value, ""));
            mount.insert_option(MountOption::DriverOptions, name, value);
        }
        "volume-label" => {
            let (name, value) = value.split_once('=').unwrap_or((value, ""));
            mount.insert_option(MountOption::VolumeLabels, name, value);
        }
        "volume-subpath" => mount.set_option(MountOption::VolumeSubpath, value),
        "image-subpath" => mount.set_option(MountOption::ImageSubpath, value),
        "tmpfs-size" => mount.set_option(MountOption::TmpfsSizeBytes, quantity::bytes(value)?),
        "tmpfs-mode" => {
            let mode = u32::from_str_radix(value, 8)
                .map_err(|_| invalid("a tmpfs-mode in octal digits, such as 1777".to_owned()))?;
            mount.set_option(MountOption::TmpfsMode, mode);
        }
        _ => {
            return Err(invalid(format!(
                "one of the keys type, source, target, readonly, pin, bare-engine, consistency, \
                     bind-*, volume-*, tmpfs-*, image-subpath; got {key}"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn mounts_are_written_as_dockers_client_writes_them() {
        let table = [
            (
                "source=data,target=/data",
                json!({"Type": "volume", "Source": "data", "Target": "/data"}),
            ),
            (
                "type=bind,src=/a,dst=/b,ro",
                json!({"Type": "bind", "Source": "/a", "Target": "/b", "ReadOnly": true}),
            ),
            (
                "type=bind,src=/a,dst=/b,readonly=false,bind-propagation=rshared,bind-recursive=disabled",
                json!({"Type": "bind", "Source": "/a", "Target": "/b",
                    "BindOptions": {"Propagation": "rshared", "NonRecursive": true}}),
            ),
            (
                "type=tmpfs,destination=/t,tmpfs-size=1m,tmpfs-mode=1770",
                json!({"Type": "tmpfs", "Target": "/t",
                    "TmpfsOptions": {"SizeBytes": 1_048_576, "Mode": 0o1770}}),
            ),
            (
                r#"source=n,target=/n,volume-driver=local,volume-opt=type=nfs,"volume-opt=o=addr=1,rw",volume-label=a=b,volume-nocopy"#,
                json!({"Type": "volume", "Source": "n", "Target": "/n",
                    "VolumeOptions": {"NoCopy": true, "Labels": {"a": "b"},
                        "DriverConfig": {"Name": "local",
                            "Options": {"type": "nfs", "o": "addr=1,rw"}}}}),
            ),
        ];
        for (text, expected) in table {
            let got = serde_json::to_value(mount(text).unwrap()).unwrap();
            assert_eq!(got, expected, "{text}");
        }
    }

    #[test]
    fn the_short_volume_syntax_gets_a_hint() {
        for (text, hint) in [
            ("data:/data", "use --mount type=volume,src=data,dst=/data"),
            ("/a:/b:ro", "use --mount type=bind,src=/a,dst=/b,readonly"),
            ("./a:/b", "use --mount type=bind,src=/ABSOLUTE/PATH,dst=/b"),
            ("target", "such as type=volume,src=data,dst=/data"),
        ] {
            let error = mount(text).unwrap_err().to_string();
            assert!(error.ends_with(hint), "{error}");
        }
    }

    #[test]
    fn invalid_mounts_are_rejected() {
        for (text, reason) in [
            ("", "KEY=VALUE pairs"),
            ("type=bind,target=/b", "a source for a bind mount"),
            ("type=bind,source=a,target=/b", "an absolute path"),
            ("type=floppy,target=/b", "a type of"),
            ("source=a", "a target"),
            ("type=tmpfs,source=/a,target=/b", "no source"),
            (
                "type=bind,source=/a,target=/b,volume-nocopy",
                "no VolumeOptions",
            ),
            (
                "type=bind,source=/a,target=/b,bind-propagation=loud",
                "a bind-propagation of",
            ),
            ("target=/a,tmpfs-mode=9", "octal digits"),
            ("target=/a,sauce=x", "got sauce"),
            ("target=/a,readonly=maybe", "true or false"),
            ("target", "KEY=VALUE pairs"),
        ] {
            let error = mount(text).unwrap_err().allowed;
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
