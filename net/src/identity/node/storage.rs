//! Storage of an identity in a directory.

use std::path::Path;
use std::{fs, io};
use swarmr_os::file::write_atomically;

use super::{IdentityError, NodeIdentity, certificates};
use crate::identity::key::NodeKey;
use crate::identity::peer::{self, PeerIdentity};

/// The key and the chain share a file, so that a crash cannot leave one without the other.
const NODE_FILE: &str = "node.pem";
const ROOTS_FILE: &str = "ca.pem";

impl NodeIdentity {
    /// Writes two files into `directory`, which must exist: the key with the chain, readable only
    /// by the owner, and the roots. Each is replaced atomically and is durable when this returns.
    /// Blocks.
    ///
    /// `written_key` is the stored form of the private key: its PEM, or the encrypted PEM as lines
    /// of text.
    pub fn save(&self, directory: &Path, written_key: &str) -> Result<(), IdentityError> {
        let write = |name: &str, mode, contents: &str| {
            write_atomically(&directory.join(name), mode, contents.as_bytes()).map_err(|source| {
                IdentityError::File {
                    path: directory.join(name),
                    action: "written",
                    source,
                }
            })
        };
        // Write the roots first. After a crash between the two writes, the new roots still work
        // with the old certificate.
        write(ROOTS_FILE, 0o644, &self.roots_pem)?;
        let node = format!("{written_key}{}", self.chain_pem);
        write(NODE_FILE, 0o600, &node)
    }

    /// Loads what `save` wrote, or returns `None` if nothing is saved there. `open` converts the
    /// stored form of the private key to PEM, or returns the reason why it cannot. Blocks.
    pub fn load(
        directory: &Path,
        open: impl FnOnce(&str) -> Result<String, String>,
    ) -> Result<Option<Self>, IdentityError> {
        let Some(node) = read(directory, NODE_FILE)? else {
            return Ok(None);
        };
        let roots = read(directory, ROOTS_FILE)?.unwrap_or_default();
        let (key, chain) = split(&node);
        let key = open(key).map_err(|reason| IdentityError::Closed { reason })?;
        Self::from_pem(chain, NodeKey::from_pem(&key)?, &roots).map(Some)
    }

    /// Returns the subject of the saved certificate, without needing the private key. Blocks.
    pub fn saved_subject(directory: &Path) -> Result<Option<PeerIdentity>, IdentityError> {
        let Some(node) = read(directory, NODE_FILE)? else {
            return Ok(None);
        };
        let chain = certificates("the certificate chain", split(&node).1)?;
        let subject = PeerIdentity::from_certificate(&peer::parse(&chain[0])?)?;
        Ok(Some(subject))
    }
}

fn read(directory: &Path, name: &str) -> Result<Option<String>, IdentityError> {
    let path = directory.join(name);
    read_if_present(&path).map_err(|source| IdentityError::File {
        path,
        action: "read",
        source,
    })
}

/// Splits the file into the stored key and the chain.
fn split(node: &str) -> (&str, &str) {
    node.split_at(node.find("-----BEGIN CERTIFICATE").unwrap_or(node.len()))
}

/// Reads a file, or returns `None` if it does not exist.
fn read_if_present(path: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::time::SystemTime;

    use super::super::tests::identity;
    use super::*;
    use crate::identity::Ca;

    fn load(directory: &Path) -> Result<Option<NodeIdentity>, IdentityError> {
        NodeIdentity::load(directory, |key| Ok(key.to_owned()))
    }

    #[test]
    fn only_the_key_is_encrypted() {
        let directory = tempfile::tempdir().unwrap();
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        let saved = identity(&ca, SystemTime::now());
        saved.save(directory.path(), "closed\n").unwrap();
        let error = NodeIdentity::load(directory.path(), |key| Err(format!("{key:?}")));
        assert!(error.unwrap_err().to_string().contains("closed\\n"));
        let subject = NodeIdentity::saved_subject(directory.path()).unwrap();
        assert_eq!(subject.as_ref(), Some(saved.subject()));
        let key = saved.key().to_pem();
        let opened = NodeIdentity::load(directory.path(), |_| Ok(key)).unwrap();
        assert_eq!(opened.unwrap().subject(), saved.subject());
    }

    #[test]
    fn saved_identity_round_trips_and_the_key_file_is_private() {
        let directory = tempfile::tempdir().unwrap();
        assert!(load(directory.path()).unwrap().is_none());
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        let saved = identity(&ca, SystemTime::now());
        let key = saved.key().to_pem();
        saved.save(directory.path(), &key).unwrap();
        saved.save(directory.path(), &key).unwrap();

        let loaded = load(directory.path()).unwrap().unwrap();
        assert_eq!(loaded.subject(), saved.subject());
        assert_eq!(loaded.chain_pem(), saved.chain_pem());
        assert_eq!(loaded.not_after(), saved.not_after());
        assert!(loaded.trusts(&ca.digest()));
        let mode = fs::metadata(directory.path().join(NODE_FILE))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        let names = fs::read_dir(directory.path()).unwrap().count();
        assert_eq!(names, 2, "temporary files are gone");
    }

    #[test]
    fn damaged_files_are_refused_by_name() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(NODE_FILE), "garbage").unwrap();
        assert!(matches!(load(directory.path()), Err(IdentityError::Key(_))));
        fs::remove_file(directory.path().join(NODE_FILE)).unwrap();
        fs::create_dir(directory.path().join(NODE_FILE)).unwrap();
        let error = load(directory.path()).unwrap_err();
        assert!(error.to_string().contains(NODE_FILE));
    }
}
