//! The ownership and labels that files mounted into containers need under user namespaces and
//! SELinux.

/// The SELinux label that container policies let every container read. A container can still access
/// only the files that are mounted into it.
pub const SELINUX_LABEL: &str = "system_u:object_r:container_file_t:s0";

/// How an engine separates containers from their host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Confinement {
    /// The host's user and group that a container sees as root; not 0 with `userns-remap`.
    pub root: (u32, u32),
    pub selinux: bool,
}

impl Confinement {
    /// Derives the confinement from the engine's `SecurityOptions` and `DockerRootDir`. The API has
    /// no field for the user ID mapping, but an engine with `userns-remap` keeps its data in a
    /// directory called `UID.GID`. Fails if the engine remaps users and its directory has no such
    /// name.
    pub fn of_engine(security_options: &[String], data_dir: &str) -> Result<Self, String> {
        let has = |name: &str| {
            security_options
                .iter()
                .any(|it| it.split(',').next() == Some(name))
        };
        let mapped = || {
            let (uid, gid) = data_dir
                .trim_end_matches('/')
                .rsplit('/')
                .next()?
                .split_once('.')?;
            uid.parse().ok().zip(gid.parse().ok())
        };
        let root = if has("name=userns") {
            mapped().ok_or_else(|| {
                format!(
                    "cannot set the owner of secrets and configs: the engine remaps users, but its data directory \
                     {data_dir} does not end in UID.GID"
                )
            })?
        } else {
            (0, 0)
        };
        Ok(Self {
            root,
            selinux: has("name=selinux"),
        })
    }

    /// Returns the confinement of a container with this `UsernsMode`. The mode `host` turns off
    /// user remapping.
    pub fn in_mode(self, userns_mode: &str) -> Self {
        match userns_mode {
            "host" => Self {
                root: (0, 0),
                ..self
            },
            _ => self,
        }
    }

    /// Maps a user and a group in the container to those on the host.
    pub fn owner(self, uid: u32, gid: u32) -> Option<(u32, u32)> {
        self.root
            .0
            .checked_add(uid)
            .zip(self.root.1.checked_add(gid))
    }

    /// Returns the options for mounting a `ramfs`. It cannot store an SELinux label per file, so
    /// one label for all its files is set as a mount option.
    pub fn mount_options(self) -> String {
        if self.selinux {
            format!("mode=0700,context=\"{SELINUX_LABEL}\"")
        } else {
            "mode=0700".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(options: &[&str], data_dir: &str) -> Result<Confinement, String> {
        let options: Vec<String> = options.iter().map(|it| (*it).to_owned()).collect();
        Confinement::of_engine(&options, data_dir)
    }

    #[test]
    fn id_mapping_is_read_only_with_userns_remap() {
        let remapped = of(
            &["name=seccomp,profile=default", "name=userns"],
            "/d/200000.300000",
        )
        .unwrap();
        assert_eq!(remapped.root, (200_000, 300_000));
        assert_eq!(remapped.in_mode("host").root, (0, 0));
        assert_eq!(
            of(&["name=cgroupns"], "/d/20.10"),
            Ok(Confinement::default())
        );
        assert!(
            of(&["name=userns"], "/d")
                .unwrap_err()
                .contains("/d does not end in")
        );
    }

    #[test]
    fn selinux_gets_a_label_that_containers_may_read() {
        assert_eq!(of(&[], "/d").unwrap().mount_options(), "mode=0700");
        assert_eq!(
            of(&["name=selinux"], "/d").unwrap().mount_options(),
            r#"mode=0700,context="system_u:object_r:container_file_t:s0""#
        );
    }
}
