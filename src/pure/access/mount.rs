//! Authorization of mounts, which expose the node's file system to containers.

use serde_json::Value;

use crate::allow_list::{Verdict, check_nested, one_of, require_trivial};

const PROPAGATION_REASON: &str = "mounts would propagate between the container and the host";

/// Checks an entry of `Mounts` of a service or container. `allowed` lists the host paths that
/// operators may mount.
pub(crate) fn mount(mount: &mut Value, allowed: &[String]) -> Verdict {
    let kind = mount["Type"].as_str().unwrap_or("volume").to_owned();
    check_nested(mount, |key, value| {
        Some(match key {
            "Type" => one_of(
                value,
                &["volume", "bind", "tmpfs", "image"],
                "only volume, bind, tmpfs and image mounts are allowed",
            ),
            "Source" => source(value.as_str().unwrap_or_default(), &kind, allowed),
            "Target" | "ReadOnly" | "Consistency" | "TmpfsOptions" | "ImageOptions" => Ok(()),
            "BindOptions" => check_nested(value, bind_option),
            "VolumeOptions" => check_nested(value, volume_option),
            _ => return None,
        })
    })
}

/// Checks an entry of a container's `Binds`: `[SOURCE:]TARGET[:OPTIONS]`.
pub(crate) fn bind(bind: &str, allowed: &[String]) -> Verdict {
    // Without a source, the engine creates an anonymous volume.
    let Some((from, rest)) = bind.split_once(':') else {
        return Ok(());
    };
    source(from, "", allowed)?;
    let mut options = rest.split([':', ',']).skip(1);
    if options.any(|it| matches!(it, "shared" | "rshared" | "slave" | "rslave")) {
        Err(PROPAGATION_REASON.to_owned())
    } else {
        Ok(())
    }
}

/// Checks a mount's source. Volume names are allowed; a host path must be in `allowed`.
fn source(source: &str, kind: &str, allowed: &[String]) -> Verdict {
    let is_path = kind == "bind" || (kind != "image" && source.contains(['/', '\\']));
    if !is_path || allowed.iter().any(|path| path == source) {
        return Ok(());
    }
    Err(format!("{source} is a host path"))
}

fn bind_option(key: &str, value: &mut Value) -> Option<Verdict> {
    Some(match key {
        "Propagation" => one_of(value, &["private", "rprivate"], PROPAGATION_REASON),
        "NonRecursive" | "CreateMountpoint" | "ReadOnlyNonRecursive" | "ReadOnlyForceRecursive" => {
            Ok(())
        }
        _ => return None,
    })
}

fn volume_option(key: &str, value: &mut Value) -> Option<Verdict> {
    Some(match key {
        "NoCopy" | "Labels" | "Subpath" => Ok(()),
        "DriverConfig" => check_nested(value, |key, value| match key {
            "Name" => Some(driver(value)),
            "Options" => Some(driver_options(value)),
            _ => None,
        }),
        _ => return None,
    })
}

pub(crate) fn driver(name: &Value) -> Verdict {
    one_of(
        name,
        &["local"],
        "a volume driver has full access to the node",
    )
}

/// Denies driver options, with which the local driver can mount any path or device.
pub(crate) fn driver_options(options: &Value) -> Verdict {
    require_trivial(options, "driver options can mount any host path")
}
