//! The archives that backups store of images.

use std::fs::{self, File};
use std::io;

use swarmr_spec::build::permanent_name;
use swarmr_state::objects::protection::ImageBackup;

use super::*;

fn built() -> TestImage {
    TestImage::new(&[layer(1, 30_000), layer(2, 2_000), layer(2, 2_000)])
}

fn backup_of(image: Digest) -> ImageBackup {
    ImageBackup {
        image,
        build_name: permanent_name(NAME, image),
        is_trusted: true,
        stored_at: Some(Timestamp(0)),
    }
}

async fn write_archive(node: &Node) -> io::Result<File> {
    let holders = node.images.holders(NAME).await;
    node.images.write_archive(&holders[0], &holders).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_from_either_store_serves_a_new_cluster_with_either_store() {
    for (builder, from_containerd) in [(0, false), (0, true), (1, false), (1, true)] {
        let old = nodes(2);
        old[builder].use_containerd(from_containerd);
        let backup = backup_of(old[builder].engine.add(built(), NAME));
        let reference = format!("{NAME}@{}", backup.image);
        for to_containerd in [false, true] {
            let archive = write_archive(&old[0]).await.unwrap();
            let new = nodes(2);
            new[0].use_containerd(to_containerd);
            let loading = new[0].images.load_archive(archive, &reference, &backup);
            loading.await.unwrap();
            for node in &new {
                assert_eq!(node.layers_for(&reference).await, built().digests());
                let view = node.engine.find(NAME).await.unwrap().unwrap();
                assert!(view.is_built_by_swarmr(), "{view:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_or_changed_layer_gives_no_archive() {
    for missing_bytes in [0, 100] {
        let nodes = nodes(1);
        nodes[0].use_containerd(true);
        nodes[0].engine.add(built(), NAME);
        let blobs = nodes[0].folder.path().join("blobs");
        nodes[0].engine.write_blobs(&blobs);
        let paths = fs::read_dir(blobs).unwrap().map(|it| it.unwrap().path());
        let sizes = paths.map(|path| (fs::read(&path).unwrap().len(), path));
        let (bytes, base) = sizes.max().unwrap();
        fs::write(base, vec![0; bytes - missing_bytes]).unwrap();
        let error = write_archive(&nodes[0]).await.unwrap_err().to_string();
        assert!(error.contains("does not match its digest"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_a_worker_claimed_stays_untrusted_after_a_restore() {
    let old = nodes(2);
    let image = old[1].engine.add(built(), NAME);
    for is_trusted in [true, false] {
        let backup = ImageBackup {
            is_trusted,
            ..backup_of(image)
        };
        let archive = write_archive(&old[0]).await.unwrap();
        let new = nodes(1);
        let images = &new[0].images;
        images.load_archive(archive, NAME, &backup).await.unwrap();
        let holders = images.holders(NAME).await;
        assert_eq!(holders[0].is_trusted, is_trusted);
    }
}
