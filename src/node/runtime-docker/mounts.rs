//! Converts mounts to the engine's format.
//!
//! An engine silently ignores mount options that it is too old to support, so this module rejects
//! them with an error that names the option.

use bollard::models::Mount as ApiMount;
use swarmr_runtime::RuntimeError;
use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::MountOption;

/// Mount options that need a newer API: (option, user-facing name, minor API version, engine
/// version). `ReadOnlyNonRecursive` is absent because older engines always behave that way.
const VERSIONED_OPTIONS: [(MountOption, &str, usize, &str); 4] = [
    (MountOption::CreateMountpoint, "bind-create-src", 42, "23"),
    (
        MountOption::ReadOnlyForceRecursive,
        "bind-recursive=readonly",
        44,
        "25",
    ),
    (MountOption::VolumeSubpath, "volume-subpath", 45, "26"),
    (MountOption::TmpfsFlags, "options of a tmpfs", 46, "27"),
];
/// First minor API version that supports image mounts.
const IMAGE_MOUNT_MIN_API: usize = 48;

/// Converts mounts for an engine with API version 1.`minor`. Type-specific options pass through
/// unchanged.
pub(crate) fn mounts(
    mounts: &[Mount],
    minor: usize,
) -> Result<Option<Vec<ApiMount>>, RuntimeError> {
    let rendered = mounts.iter().map(|mount| render(mount, minor));
    let rendered: Vec<ApiMount> = rendered.collect::<Result<_, _>>()?;
    Ok((!rendered.is_empty()).then_some(rendered))
}

fn render(mount: &Mount, minor: usize) -> Result<ApiMount, RuntimeError> {
    let too_old = |what: &str, engine: &str| {
        RuntimeError::Refused(format!(
            "cannot mount {}: {what} needs Docker {engine}, but this node's engine supports only API 1.{minor}",
            mount.target
        ))
    };
    if mount.kind.as_deref() == Some("image") && minor < IMAGE_MOUNT_MIN_API {
        return Err(too_old("type=image", "28"));
    }
    for (option, name, since, engine) in VERSIONED_OPTIONS {
        let value = mount.option(option);
        let is_set = !value.is_null() && *value != false && value != "";
        if is_set && minor < since {
            return Err(too_old(name, engine));
        }
    }
    let rendered = serde_json::to_value(mount).and_then(|mut value| {
        if mount.kind.is_none()
            && let Some(fields) = value.as_object_mut()
        {
            fields.insert("Type".to_owned(), "volume".into());
        }
        serde_json::from_value(value)
    });
    rendered.map_err(|error| RuntimeError::Refused(format!("invalid mount: {error}")))
}

#[cfg(test)]
mod tests {
    use swarmr_spec::parse;

    use super::*;

    #[test]
    fn settings_that_an_engine_would_ignore_are_rejected_by_name() {
        let refused = |text: &str, minor| {
            let mount = parse::mount(text).unwrap();
            mounts(&[mount], minor).err().map(|error| error.to_string())
        };
        for (text, option, since) in [
            (
                "type=bind,src=/a,dst=/b,bind-create-src",
                "bind-create-src",
                42,
            ),
            (
                "type=bind,src=/a,dst=/b,ro,bind-recursive=readonly",
                "bind-recursive=readonly",
                44,
            ),
            ("src=a,dst=/b,volume-subpath=c", "volume-subpath", 45),
            ("type=image,src=web:1,dst=/b", "type=image", 48),
        ] {
            let message = refused(text, since - 1).unwrap();
            assert!(
                message.contains(option) && message.contains("/b"),
                "{message}"
            );
            assert_eq!(refused(text, since), None, "{text}");
        }
        for text in [
            "src=a,dst=/b,volume-nocopy,volume-driver=local,volume-opt=type=nfs,volume-label=a=b",
            "type=tmpfs,dst=/b,tmpfs-size=1m,tmpfs-mode=1770",
            "type=bind,src=/a,dst=/b,bind-propagation=rslave,bind-recursive=disabled",
        ] {
            assert_eq!(refused(text, 41), None, "{text}");
        }
    }
}
