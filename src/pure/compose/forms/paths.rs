//! Resolves relative paths.

use crate::node::{Node, Value};

/// A base directory, and the home directory that `~` expands to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Folder {
    /// An absolute path.
    pub path: String,
    pub home: Option<String>,
}

impl Folder {
    /// Resolves a directory relative to this one.
    #[must_use]
    pub fn inside(&self, path: &str) -> Self {
        Self {
            path: self.absolute(path),
            home: self.home.clone(),
        }
    }

    /// Returns the directory that contains `file`.
    #[must_use]
    pub fn of_file(&self, file: &str) -> Self {
        let file = self.absolute(file);
        let end = file.rfind('/').unwrap_or_default();
        self.inside(if end == 0 { "/" } else { &file[..end] })
    }

    /// Returns the absolute path, without `.` and `..`.
    pub fn absolute(&self, path: &str) -> String {
        let home = path
            .strip_prefix('~')
            .filter(|rest| rest.is_empty() || rest.starts_with('/'));
        let joined = match (home, &self.home) {
            (Some(rest), Some(home)) => format!("{home}{rest}"),
            _ if path.starts_with('/') => path.to_owned(),
            _ => format!("{}/{path}", self.path),
        };
        let mut parts: Vec<&str> = Vec::new();
        for part in joined.split('/') {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        format!("/{}", parts.join("/"))
    }

    /// Makes the path in `node` absolute.
    pub fn resolve(&self, node: Option<&mut Node>) {
        if let Some(Value::Text { text, .. }) = node.map(|node| &mut node.value) {
            *text = self.absolute(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_relative_to_their_file() {
        let folder = Folder {
            path: "/srv/app".to_owned(),
            home: Some("/root".to_owned()),
        };
        for (path, expected) in [
            ("a", "/srv/app/a"),
            ("./a/../b", "/srv/app/b"),
            ("../../../x", "/x"),
            ("/etc//x/", "/etc/x"),
            ("~/x", "/root/x"),
            ("~x", "/srv/app/~x"),
            (".", "/srv/app"),
        ] {
            assert_eq!(folder.absolute(path), expected, "{path}");
        }
        assert_eq!(folder.of_file("sub/compose.yml").path, "/srv/app/sub");
        assert_eq!(folder.of_file("/compose.yml").path, "/");
    }
}
