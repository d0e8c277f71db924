//! Bind mounts of the engine's socket. swarmr redirects them to its own API, unless the mount has
//! the `bare-engine` option.

use std::path::Path;

use crate::container::Mount;
use crate::mount_options::MountOption;

/// The paths at which stack files expect to find the engine's socket on the host.
pub const ENGINE_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];

/// The value of a mount's `Consistency` field that encodes the `bare-engine` option. Docker's
/// clients drop unknown fields of a mount when they update a service, and `Consistency` is the only
/// free-text field of a bind mount that they keep. Engines on Linux ignore the field.
const BARE_ENGINE: &str = "bare-engine";

impl Mount {
    pub fn is_bind(&self) -> bool {
        self.kind.as_deref() == Some("bind")
    }

    /// Returns whether this is a bind mount of one of [`ENGINE_SOCKETS`].
    pub fn binds_engine_socket(&self) -> bool {
        let source = Path::new(&self.source);
        self.is_bind() && ENGINE_SOCKETS.iter().any(|it| source == Path::new(it))
    }

    /// Returns whether this is a bind mount of the directory that contains one of
    /// [`ENGINE_SOCKETS`].
    pub fn binds_engine_socket_directory(&self) -> bool {
        let source = Some(Path::new(&self.source));
        let mut directories = ENGINE_SOCKETS.iter().map(|it| Path::new(it).parent());
        self.is_bind() && directories.any(|directory| directory == source)
    }

    pub fn is_bare_engine(&self) -> bool {
        self.option(MountOption::Consistency) == BARE_ENGINE
    }

    pub fn set_bare_engine(&mut self) {
        self.set_option(MountOption::Consistency, BARE_ENGINE);
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::mount;

    #[test]
    fn the_socket_and_its_directory_are_recognised_however_they_are_spelled() {
        for (source, socket, directory) in [
            ("/var/run/docker.sock", true, false),
            ("//run/./docker.sock", true, false),
            ("/var/run/", false, true),
            ("/run", false, true),
            ("/run/swarmr/docker.sock", false, false),
            ("/", false, false),
        ] {
            let bind = mount(&format!("type=bind,src={source},dst=/x")).unwrap();
            let found = (
                bind.binds_engine_socket(),
                bind.binds_engine_socket_directory(),
            );
            assert_eq!(found, (socket, directory), "{source}");
        }
    }

    #[test]
    fn the_option_has_a_form_that_dockers_client_can_send() {
        let with = |option| mount(&format!("type=bind,src=/run/docker.sock,dst=/x,{option}"));
        assert!(with("bare-engine").unwrap().is_bare_engine());
        assert_eq!(with("bare-engine"), with("consistency=bare-engine"));
        assert_eq!(with("bare-engine"), with("bare-engine,consistency=cached"));
        assert!(!with("bare-engine=false").unwrap().is_bare_engine());
        assert!(!with("consistency=cached").unwrap().is_bare_engine());
        let error = mount("type=volume,src=data,dst=/x,bare-engine")
            .unwrap_err()
            .allowed;
        assert!(error.contains("type=bind with bare-engine"), "{error}");
    }
}
