//! The image archive format of `docker save` and `docker load`.
//!
//! File names vary between engines. Version 20.10 has one directory per layer, with links between
//! identical layers, while 25 and later use `blobs/sha256/…`. All have a `manifest.json` that
//! points to the image's config and layers. The config lists the layers' digests, and the config's
//! own digest is the image ID. All content can therefore be verified, and `manifest.json` is relied
//! on only for file names. The containerd image store adds OCI manifests and indexes, which the
//! `manifest` module reads.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarmr_protocol::image::{ImageContents, ImageLayer, ImagePlatform};
use swarmr_spec::Digest;

/// Name of the archive file that lists the paths of the image's config and layers.
pub(super) const MANIFEST: &str = "manifest.json";
/// Maximum number of steps when resolving links within an archive.
const LINKS_MAX: usize = 8;

/// An archive entry: a file with its digest and size, or a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ArchiveEntry {
    File(ImageLayer),
    Link(String),
}

/// The files of an archive, by path.
pub(super) type Files = BTreeMap<String, ArchiveEntry>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error("the engine's image archive has no {0}")]
    Missing(String),
    #[error("the engine's image archive has {got} images, expected one")]
    Images { got: usize },
    #[error("cannot read {what}: {why}")]
    Unreadable { what: &'static str, why: String },
    #[error("the image has {got} layers, but its config lists {want}")]
    Layers { got: usize, want: usize },
    #[error("layer {0} of the engine's archive does not match its digest")]
    Damaged(Digest),
    #[error("its engine cannot export all layers of the image for {0}")]
    Platform(ImagePlatform),
}

/// An entry of `manifest.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ManifestEntry {
    pub(super) config: String,
    /// Always empty, because only the operator may tag images.
    #[serde(default, skip_deserializing)]
    repo_tags: Option<Vec<String>>,
    #[serde(default)]
    pub(super) layers: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Config {
    rootfs: RootFs,
}

#[derive(Debug, Deserialize)]
struct RootFs {
    #[serde(default)]
    diff_ids: Vec<Digest>,
}

/// Parses a `manifest.json` that lists exactly one image.
pub(super) fn listed(manifest: &[u8]) -> Result<ManifestEntry, ArchiveError> {
    let mut images: Vec<ManifestEntry> =
        serde_json::from_slice(manifest).map_err(|error| unreadable(MANIFEST, &error))?;
    match (images.pop(), images.len()) {
        (Some(image), 0) => Ok(image),
        (None, _) => Err(ArchiveError::Images { got: 0 }),
        (Some(_), more) => Err(ArchiveError::Images { got: more + 1 }),
    }
}

/// Returns the digests of an image's layers, from bottom to top.
pub(super) fn layers_of(config: &[u8]) -> Result<Vec<Digest>, ArchiveError> {
    let config: Config =
        serde_json::from_slice(config).map_err(|error| unreadable("the image's config", &error))?;
    Ok(config.rootfs.diff_ids)
}

/// Resolves a path to a file, following links.
pub(super) fn file(files: &Files, path: &str) -> Result<ImageLayer, ArchiveError> {
    let mut at = normalize_path(path);
    for _ in 0..LINKS_MAX {
        match at.as_ref().and_then(|at| files.get(at)) {
            Some(ArchiveEntry::File(file)) => return Ok(*file),
            Some(ArchiveEntry::Link(target)) => {
                let dir = at.as_deref().and_then(|at| at.rsplit_once('/'));
                at = match dir {
                    Some((dir, _)) => normalize_path(&format!("{dir}/{target}")),
                    None => normalize_path(target),
                };
            }
            None => break,
        }
    }
    Err(ArchiveError::Missing(path.to_owned()))
}

/// Normalizes `.` and `..` in a path. Returns `None` if the path escapes the archive.
pub(super) fn normalize_path(path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// Returns the contents of the archive's image, after verifying its layers against `config`.
pub(super) fn contents(
    files: &Files,
    listed: &ManifestEntry,
    config: Bytes,
) -> Result<ImageContents, ArchiveError> {
    let digests = layers_of(&config)?;
    if digests.len() != listed.layers.len() {
        return Err(ArchiveError::Layers {
            got: listed.layers.len(),
            want: digests.len(),
        });
    }
    let layers = listed.layers.iter().zip(digests).map(|(path, digest)| {
        let layer = file(files, path)?;
        if layer.digest == digest {
            Ok(layer)
        } else {
            Err(ArchiveError::Damaged(digest))
        }
    });
    Ok(ImageContents {
        layers: layers.collect::<Result<_, _>>()?,
        config,
        manifests: Vec::new(),
    })
}

/// Returns a blob's path in an archive, in the layout of newer engines, which older ones also
/// accept.
pub(super) fn blob_path(digest: Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

/// Builds the `manifest.json` of an image.
pub(super) fn manifest(config: Digest, layers: &[Digest]) -> Vec<u8> {
    let listed = ManifestEntry {
        config: blob_path(config),
        repo_tags: None,
        layers: layers.iter().copied().map(blob_path).collect(),
    };
    // Serializing strings cannot fail.
    serde_json::to_vec(&[listed]).unwrap_or_default()
}

pub(super) fn unreadable(what: &'static str, error: &serde_json::Error) -> ArchiveError {
    ArchiveError::Unreadable {
        what,
        why: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const fn layer(number: u8) -> ImageLayer {
        ImageLayer {
            digest: Digest::from_bytes([number; 32]),
            bytes: number as u64,
        }
    }

    fn config(layers: &[u8]) -> Bytes {
        let digests: Vec<Digest> = layers.iter().map(|number| layer(*number).digest).collect();
        let config = json!({"rootfs": {"type": "layers", "diff_ids": digests}});
        config.to_string().into()
    }

    fn files(files: &[(&str, ArchiveEntry)]) -> Files {
        let files = files.iter();
        files
            .map(|(path, entry)| ((*path).to_owned(), entry.clone()))
            .collect()
    }

    #[test]
    fn old_and_new_archive_layouts_yield_the_same_contents() {
        let old = files(&[
            ("a/layer.tar", ArchiveEntry::File(layer(1))),
            (
                "b/layer.tar",
                ArchiveEntry::Link("../a/layer.tar".to_owned()),
            ),
        ]);
        let old_list = listed(
            br#"[{"Config":"c.json","RepoTags":["web:1"],"Layers":["a/layer.tar","b/layer.tar"]}]"#,
        );
        let new = files(&[("blobs/sha256/01", ArchiveEntry::File(layer(1)))]);
        let new_list = listed(
            br#"[{"Config":"blobs/sha256/c","RepoTags":null,"Layers":["blobs/sha256/01","blobs/sha256/01"],"LayerSources":{}}]"#,
        );
        let expected = ImageContents {
            config: config(&[1, 1]),
            layers: vec![layer(1), layer(1)],
            manifests: Vec::new(),
        };
        for (files, list) in [(old, old_list), (new, new_list)] {
            assert_eq!(
                contents(&files, &list.unwrap(), config(&[1, 1])),
                Ok(expected.clone())
            );
        }
    }

    #[test]
    fn archive_with_mismatched_content_is_rejected() {
        let list = |layers: &[&str]| ManifestEntry {
            config: "c".to_owned(),
            repo_tags: None,
            layers: layers.iter().map(|path| (*path).to_owned()).collect(),
        };
        let entries = files(&[
            ("a", ArchiveEntry::File(layer(1))),
            ("circle", ArchiveEntry::Link("circle".to_owned())),
            ("out", ArchiveEntry::Link("../../etc/passwd".to_owned())),
        ]);
        let refused =
            |layers: &[&str], config: Bytes| contents(&entries, &list(layers), config).unwrap_err();
        for path in ["circle", "out", "../a", "b"] {
            let missing = ArchiveError::Missing(path.to_owned());
            assert_eq!(refused(&[path], config(&[1])), missing);
        }
        assert_eq!(
            refused(&["a"], config(&[2])),
            ArchiveError::Damaged(layer(2).digest)
        );
        assert_eq!(
            refused(&["a"], config(&[1, 1])),
            ArchiveError::Layers { got: 1, want: 2 }
        );
        for (text, reason) in [
            ("", "EOF while parsing"),
            ("[]", "has 0 images"),
            ("[{},{}]", "missing field `Config`"),
            ("{}", "invalid type: map"),
            (r#"[{"Config":"a"},{"Config":"b"}]"#, "has 2 images"),
        ] {
            let error = listed(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn written_manifest_has_no_tags() {
        let image = layer(9).digest;
        let base = layer(1).digest;
        let manifest = String::from_utf8(manifest(image, &[base])).unwrap();
        let image = image.hex();
        let base = base.hex();
        assert_eq!(
            manifest,
            format!(
                r#"[{{"Config":"blobs/sha256/{image}","RepoTags":null,"Layers":["blobs/sha256/{base}"]}}]"#
            )
        );
    }
}
