//! Validated relative paths, which cannot escape from the root of their directory tree.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// Maximum depth of a path. Each level holds a file descriptor and a stack frame during a walk.
pub(crate) const DEPTH_MAX: usize = 512;
const BYTES_MAX: usize = 16 << 10;
const NAME_BYTES_MAX: usize = 255;
/// The separator between the components of a path. It sorts before every byte of a name, so that
/// paths sort in the order of a depth-first walk.
const SEPARATOR: u8 = 0;

/// A path below the root of a tree, without `.` and `..`. The default is the root.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<u8>")]
pub(crate) struct TreePath(Vec<u8>);

impl TreePath {
    /// Parses a path with slashes. Like tar, it ignores leading slashes and `.`.
    pub(crate) fn parse(text: &[u8]) -> Result<Self> {
        let names = text.split(|byte| *byte == b'/');
        names
            .filter(|name| !matches!(*name, b"" | b"."))
            .try_fold(Self::default(), |path, name| path.join(name))
    }

    pub(crate) fn join(&self, name: &[u8]) -> Result<Self> {
        check_name(name)?;
        let joined = if self.is_root() {
            Self(name.to_vec())
        } else {
            Self([&self.0, &[SEPARATOR][..], name].concat())
        };
        joined.within_limits()
    }

    fn within_limits(self) -> Result<Self> {
        if self.0.len() > BYTES_MAX || self.names().count() > DEPTH_MAX {
            return Err(Error::Unsupported(format!(
                "the path {:.100}... has more than {BYTES_MAX} bytes or {DEPTH_MAX} levels",
                self.to_string()
            )));
        }
        Ok(self)
    }

    pub(crate) const fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &[u8]> {
        let names = self.0.split(|byte| *byte == SEPARATOR);
        names.filter(|name| !name.is_empty())
    }

    /// Splits the path into its parent and its last component. Fails for the root.
    pub(crate) fn split(&self) -> Result<(Self, &[u8])> {
        match self.0.iter().rposition(|byte| *byte == SEPARATOR) {
            Some(at) => Ok((Self(self.0[..at].to_vec()), &self.0[at + 1..])),
            None if self.is_root() => Err(Error::Invalid(
                "the root of a volume must be a directory".to_owned(),
            )),
            None => Ok((Self::default(), &self.0)),
        }
    }

    /// Whether this is `ancestor` or a path below it.
    pub(crate) fn is_within(&self, ancestor: &Self) -> bool {
        let rest = self.0.strip_prefix(ancestor.0.as_slice());
        ancestor.is_root() || matches!(rest, Some([] | [SEPARATOR, ..]))
    }

    /// Formats the path as tar writes it: `./a/b`.
    pub(crate) fn with_slashes(&self) -> Vec<u8> {
        let mut text = b".".to_vec();
        for name in self.names() {
            text.push(b'/');
            text.extend_from_slice(name);
        }
        text
    }
}

fn check_name(name: &[u8]) -> Result<()> {
    let is_special = matches!(name, b"" | b"." | b"..");
    if is_special || name.len() > NAME_BYTES_MAX || name.contains(&b'/') || name.contains(&0) {
        return Err(Error::Invalid(format!(
            "{:?} is not allowed in a path within a volume",
            String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_MAX)])
        )));
    }
    Ok(())
}

impl TryFrom<Vec<u8>> for TreePath {
    type Error = Error;

    fn try_from(bytes: Vec<u8>) -> Result<Self> {
        if !bytes.is_empty() {
            let mut names = bytes.split(|byte| *byte == SEPARATOR);
            names.try_for_each(check_name)?;
        }
        Self(bytes).within_limits()
    }
}

impl fmt::Display for TreePath {
    /// Escapes control characters, because a container chooses the names and terminals show them.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.with_slashes();
        write!(f, "{}", String::from_utf8_lossy(&text).escape_debug())
    }
}
