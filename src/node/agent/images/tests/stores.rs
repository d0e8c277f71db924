//! Transfers of single layers: from the engine's store on disk, and into the containerd store.

use std::fs;
use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use swarmr_runtime::images::ImageStore;

use super::*;
use crate::images::store::{LayerSizes, describe, layer_records};

/// The bytes at each end of a layer that represent the headers and padding of its archive.
const RAW_BYTES: usize = 512;

fn base() -> Bytes {
    layer(1, 30_000)
}

fn version(seed: u8) -> TestImage {
    TestImage::new(&[base(), layer(seed, 2_000)])
}

/// Writes an image as the classic store does. Each layer has one file, `N/diff/dir/file`.
fn write_overlay2(root: &Path, image: &TestImage) {
    let write = |path: &Path, content: &[u8]| {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    };
    let configs = root.join("image/overlay2/imagedb/content/sha256");
    write(&configs.join(image.id().hex()), &image.config);
    let records = layer_records(root, &image.digests());
    for (number, (record, layer)) in records.iter().zip(&image.layers).enumerate() {
        let (header, rest) = layer.split_at(RAW_BYTES);
        let (content, padding) = rest.split_at(rest.len() - RAW_BYTES);
        let mut text = GzEncoder::new(Vec::new(), Compression::fast());
        for entry in [
            json!({"type": 2, "payload": STANDARD.encode(header)}),
            json!({"type": 1, "name": "./dir/", "payload": null}),
            json!({"type": 1, "name_raw": STANDARD.encode("./dir/file"), "size": content.len()}),
            json!({"type": 2, "payload": STANDARD.encode(padding)}),
        ] {
            writeln!(text, "{entry}").unwrap();
        }
        write(&record.join("tar-split.json.gz"), &text.finish().unwrap());
        write(&record.join("cache-id"), number.to_string().as_bytes());
        let file = root.join(format!("overlay2/{number}/diff/dir/file"));
        write(&file, content);
    }
}

/// Gives the first node version 2 in a classic store on disk, and the others version 3.
fn with_overlay2(nodes: &[Node]) -> std::path::PathBuf {
    let root = nodes[0].folder.path().join("engine");
    write_overlay2(&root, &version(2));
    *nodes[0].engine.store.lock() = Some(ImageStore::Overlay2 { root: root.clone() });
    nodes[0].engine.add(version(2), NAME);
    for node in &nodes[1..] {
        node.engine.add(version(3), "earlier:1");
    }
    root
}

#[test]
fn chain_ids_are_those_of_a_real_engine() {
    let layers = [
        "sha256:3503e69e0048d9bcb8d4568ede0e984612a056f02190897c893532578249eedf",
        "sha256:54a32e06284e63d7c4ea91ca06b37c676c93366cd66c1c21663a26af036db72c",
    ];
    let records = layer_records(Path::new("/"), &layers.map(|it| it.parse().unwrap()));
    assert!(
        records[1].ends_with("76bd1b436a43b16838cc3ed38ce95487c9c9b95da975e979b5208be5520fc000")
    );
}

#[test]
fn the_next_build_is_described_without_reading_its_base_again() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let sizes = LayerSizes::default();
    write_overlay2(root, &version(2));
    describe(root, version(2).id(), &sizes).unwrap();
    let next = version(3);
    write_overlay2(root, &next);
    let records = layer_records(root, &next.digests());
    fs::remove_file(records[0].join("tar-split.json.gz")).unwrap();
    let described = describe(root, next.id(), &sizes).unwrap();
    let found: Vec<u64> = described.layers.iter().map(|it| it.bytes).collect();
    let expected: Vec<u64> = next.layers.iter().map(|it| it.len() as u64).collect();
    assert_eq!(found, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_missing_layer_is_read_from_the_classic_store() {
    let nodes = nodes(3);
    with_overlay2(&nodes);
    let received = join_all(nodes[1..].iter().map(|node| node.layers_for(NAME))).await;
    assert_eq!(received, [version(2).digests(), version(2).digests()]);
    assert_eq!(nodes[0].engine.saved.load(Ordering::SeqCst), 0);
    assert!(nodes[0].images.cache.get(digest_of(&base())).is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_does_not_match_the_digest_falls_back_to_an_export() {
    for leads_outside in [false, true] {
        let nodes = nodes(2);
        let root = with_overlay2(&nodes);
        let file = root.join("overlay2/1/diff/dir/file");
        let outside = root.join("outside");
        fs::rename(&file, &outside).unwrap();
        if leads_outside {
            std::os::unix::fs::symlink(&outside, &file).unwrap();
        } else {
            fs::write(&file, [0; 2_000]).unwrap();
        }
        assert_eq!(nodes[1].layers_for(NAME).await, version(2).digests());
        assert_eq!(nodes[0].engine.saved.load(Ordering::SeqCst), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_containerd_store_sends_and_receives_only_the_missing_layer() {
    for can_read_store in [false, true] {
        let nodes = nodes(2);
        for (node, seed) in nodes.iter().zip([2, 3]) {
            node.use_containerd(true);
            node.engine.add(version(seed), &format!("missing:{seed}"));
            if can_read_store {
                node.engine.write_blobs(&node.folder.path().join("blobs"));
            }
        }
        assert_eq!(nodes[1].layers_for("missing:2").await, version(2).digests());
        assert_eq!(nodes[1].engine.loaded_layers(), [1]);
        let exports = nodes[0].engine.saved.load(Ordering::SeqCst);
        assert_eq!(exports, usize::from(!can_read_store));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_containerd_store_receives_a_layer_that_it_has_in_another_compression() {
    let nodes = nodes(2);
    nodes[0].engine.add(version(2), NAME);
    nodes[1].use_containerd(true);
    nodes[1].engine.add(version(3), "earlier:1");
    assert_eq!(nodes[1].layers_for(NAME).await, version(2).digests());
    assert_eq!(nodes[1].engine.loaded_layers(), [1, 2]);
}
