//! A place for the sockets that `ssh` creates.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use tempfile::TempDir;

/// A socket's path has at most 103 bytes on some systems. The new directory and the socket take 26,
/// and ssh first binds a name that is 17 bytes longer.
const MAX_PARENT_BYTES: usize = 60;

/// Creates a private directory in `TMPDIR`, or in `/tmp` if ssh cannot use that.
pub fn socket_directory() -> io::Result<TempDir> {
    let preferred = Some(std::env::temp_dir()).filter(|path| suits_ssh(path));
    tempfile::Builder::new()
        .prefix("swarmr-ssh-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(preferred.unwrap_or_else(|| "/tmp".into()))
}

/// ssh gives `%`, `$`, `:` and quotes a meaning, which depends on the option and on its version.
fn suits_ssh(parent: &Path) -> bool {
    let bytes = parent.as_os_str().as_encoded_bytes();
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-".contains(byte);
    parent.is_absolute() && bytes.len() <= MAX_PARENT_BYTES && bytes.iter().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_paths_and_special_characters_are_avoided() {
        assert!(suits_ssh(Path::new("/run/user/1000/my_tmp")));
        for path in ["", "tmp", "/50%", "/a:b", "/$A", &"/a".repeat(31)] {
            assert!(!suits_ssh(Path::new(path)), "{path}");
        }
    }
}
