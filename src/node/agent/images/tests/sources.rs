//! The source that a task's image comes from, with both image stores.

use super::*;
use crate::images::records::Records;

/// A name that the registry has too.
const PUBLIC: &str = "public:1";

impl Node {
    pub(super) fn use_containerd(&self, uses: bool) {
        self.engine.uses_containerd.store(uses, Ordering::SeqCst);
    }

    /// The layers of the image that a task would run, if that needs neither a pull nor a warning.
    pub(super) async fn layers_for(&self, reference: &str) -> Vec<Digest> {
        let obtained = self.obtain_image(reference).await.unwrap();
        assert_eq!(obtained.warning, None);
        let name = obtained.name.as_deref().unwrap_or(reference);
        let view = self.engine.find(name).await.unwrap();
        view.expect("it was not pulled").layers
    }
}

fn build(seed: u8) -> TestImage {
    TestImage::new(&[layer(1, 3_000), layer(seed, 2_000)])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_is_relayed_by_its_id_between_any_image_stores() {
    for stores in 0..8 {
        let nodes = nodes(3);
        for (bit, node) in nodes.iter().enumerate() {
            node.use_containerd((stores >> bit) & 1 == 1);
            node.engine
                .add(TestImage::new(&[layer(1, 3_000)]), "base:1");
        }
        let id = nodes[0].engine.add(build(2), NAME);
        let pinned = format!("{NAME}@{id}");
        assert_eq!(
            nodes[1].layers_for(&pinned).await,
            build(2).digests(),
            "{stores:03b}"
        );
        nodes[0].engine.clear();
        assert_eq!(
            nodes[2].layers_for(&pinned).await,
            build(2).digests(),
            "{stores:03b}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transferred_image_keeps_its_registry_digest() {
    let nodes = nodes(3);
    let digest = digest_of(b"the registry's manifest");
    let pinned = format!("missing@{digest}");
    let id = nodes[0].engine.add(build(2), "other:1");
    nodes[0].engine.mark_pulled(id, &pinned);
    assert_eq!(nodes[1].layers_for(&pinned).await, build(2).digests());
    nodes[0].engine.clear();
    assert!(
        nodes[1]
            .images
            .final_local_image(&pinned)
            .await
            .unwrap()
            .is_some()
    );
    assert_eq!(nodes[2].layers_for(&pinned).await, build(2).digests());
    let reopened = Records::open(nodes[1].folder.path(), None);
    assert_eq!(reopened.known_as(digest), [id]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_of_another_platform_is_not_transferred() {
    let nodes = nodes(2);
    let arm = TestImage::for_architecture("arm64", &[layer(2, 100)]);
    let id = nodes[0].engine.add(arm, PUBLIC);
    // The registry's image does not stand in for a build either.
    let error = nodes[1].obtain_image(PUBLIC).await.unwrap_err().to_string();
    assert!(
        error.contains("only for linux/arm64, and this node is linux/amd64"),
        "{error}"
    );
    let pinned = format!("public@{}", digest_of(b"an index"));
    nodes[0].engine.mark_pulled(id, &pinned);
    assert_eq!(
        nodes[1].obtain_image(&pinned).await,
        Ok(ObtainedImage::default())
    );
    assert_eq!(nodes[1].engine.images().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_wins_over_the_registry_and_a_rebuild_reaches_the_copies() {
    for stores in 0..4 {
        let nodes = nodes(2);
        nodes[0].use_containerd(stores & 1 == 1);
        nodes[1].use_containerd(stores & 2 == 2);
        for seed in [2, 3] {
            nodes[0].engine.add(build(seed), PUBLIC);
            for node in [&nodes[0], &nodes[1], &nodes[1]] {
                assert_eq!(
                    node.layers_for(PUBLIC).await,
                    build(seed).digests(),
                    "{stores:02b}"
                );
            }
        }
        assert_eq!(nodes[0].engine.saved.load(Ordering::SeqCst), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workers_build_does_not_override_the_registry_on_other_nodes() {
    let nodes = nodes(2);
    nodes[1].engine.add(build(2), PUBLIC);
    assert_eq!(
        nodes[0].obtain_image(PUBLIC).await,
        Ok(ObtainedImage::default())
    );
    assert_eq!(nodes[0].engine.images().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_pull_of_a_registrys_image_falls_back_with_a_warning() {
    for uses_containerd in [false, true] {
        let nodes = nodes(2);
        nodes[0].use_containerd(uses_containerd);
        let id = nodes[0].engine.add(build(2), NAME);
        assert_eq!(
            nodes[0].obtain_image(NAME).await.unwrap().warning,
            None,
            "a build"
        );
        if uses_containerd {
            for node in &nodes {
                node.engine.published.lock().push(format!("missing@{id}"));
            }
        } else {
            nodes[0]
                .engine
                .mark_pulled(id, &format!("missing@{}", digest_of(b"manifest")));
        }
        for node in &nodes {
            let warning = node.obtain_image(NAME).await.unwrap().warning.unwrap();
            assert!(
                warning.starts_with("cannot pull missing:1, using "),
                "{warning}"
            );
            assert!(
                warning.contains(&id.to_string()) && warning.contains("not found"),
                "{warning}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_on_another_node_is_found_under_every_pull_policy() {
    use swarmr_spec::extension::PullPolicy::{Always, IfNotPresent, Never};
    for policy in [Always, IfNotPresent, Never] {
        let nodes = nodes(2);
        // Only the registry has this one.
        let public = nodes[1].obtain_with_policy(PUBLIC, Some(policy)).await;
        assert_eq!(public.is_err(), policy == Never);
        nodes[0].engine.add(build(2), NAME);
        let obtained = nodes[1]
            .obtain_with_policy(NAME, Some(policy))
            .await
            .unwrap();
        assert_eq!(obtained.warning, None);
        let copy = nodes[1].engine.find(NAME).await.unwrap().unwrap();
        assert_eq!(copy.layers, build(2).digests());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_the_policy_always_an_earlier_pull_does_not_replace_a_denied_one() {
    const PRIVATE: &str = "private:1";
    let always = Some(swarmr_spec::extension::PullPolicy::Always);
    let nodes = nodes(2);
    for (seed, name) in [(2, PRIVATE), (3, NAME)] {
        let id = nodes[0].engine.add(build(seed), name);
        let pinned = name.replace(":1", &format!("@{}", digest_of(name.as_bytes())));
        nodes[0].engine.mark_pulled(id, &pinned);
    }
    for node in &nodes {
        let error = node.obtain_with_policy(PRIVATE, always).await.unwrap_err();
        assert!(error.to_string().contains("denied"), "{error}");
        node.obtain_with_policy(NAME, always).await.unwrap();
        node.obtain_image(PRIVATE).await.unwrap();
    }
}

/// Adds an image to a node as `swarmr build` does, and returns its ID and its permanent name.
async fn build_with_swarmr(node: &Node, seed: u8, name: &str) -> (Digest, String) {
    let id = node.engine.add(build(seed), name);
    let permanent = swarmr_spec::build::permanent_name(name, id);
    node.engine.tag(id, &permanent).await.unwrap();
    (id, permanent)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workers_build_with_an_internal_name_runs_everywhere_without_a_registry() {
    // The test's registry would have this name.
    const INTERNAL: &str = "swarmr.internal/shop/app:1";
    for stores in 0..4 {
        let nodes = nodes(3);
        nodes[1].use_containerd(stores & 1 == 1);
        nodes[2].use_containerd(stores & 2 == 2);
        let error = nodes[0].obtain_image(INTERNAL).await.unwrap_err();
        assert!(error.to_string().contains("swarmr build"), "{error}");
        for seed in [2, 3] {
            let (id, permanent) = build_with_swarmr(&nodes[1], seed, INTERNAL).await;
            let expected = build(seed).digests();
            assert_eq!(nodes[0].layers_for(INTERNAL).await, expected);
            let pinned = format!("{INTERNAL}@{id}");
            assert_eq!(nodes[2].layers_for(&pinned).await, expected);
            let copy = nodes[2].engine.find(&permanent).await.unwrap().unwrap();
            assert_eq!(copy.layers, expected);
        }
        let has_built = nodes.iter().map(|node| node.images.records.has_built());
        assert_eq!(has_built.collect::<Vec<_>>(), [false, true, false]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pinning_another_name_to_an_image_does_not_give_it_that_name() {
    let nodes = nodes(2);
    let (built, _) = build_with_swarmr(&nodes[0], 2, "swarmr.internal/blog/app:1").await;
    let loaded = nodes[0].engine.add(build(3), "loaded:1");
    for (name, id) in [(PUBLIC, built), ("swarmr.internal/shop/app:1", loaded)] {
        let obtained = nodes[1].obtain_image(&format!("{name}@{id}")).await;
        assert_eq!(obtained.unwrap().name, Some(id.to_string()));
        assert_eq!(nodes[1].engine.find(name).await, Ok(None));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_of_an_older_build_does_not_take_the_name() {
    for stores in 0..4 {
        let nodes = nodes(2);
        nodes[0].use_containerd(stores & 1 == 1);
        nodes[1].use_containerd(stores & 2 == 2);
        let older = build_with_swarmr(&nodes[0], 2, NAME).await;
        let newer = build_with_swarmr(&nodes[0], 3, NAME).await;
        let Node { images, engine, .. } = &nodes[1];
        for (id, permanent) in [newer, older] {
            let pinned = format!("{NAME}@{id}");
            let holders = images.holders(&pinned).await;
            images
                .copy_from(&holders[0], &pinned, &holders)
                .await
                .unwrap();
            assert!(images.find_local(&pinned).await.unwrap().is_some());
            assert!(engine.find(&permanent).await.unwrap().is_some());
        }
        let named = engine.find(NAME).await.unwrap().unwrap();
        assert_eq!(named.layers, build(3).digests(), "{stores:02b}");
    }
}

#[tokio::test]
async fn a_pinned_image_never_runs_by_a_tag_that_can_move() {
    let nodes = nodes(1);
    let older = build_with_swarmr(&nodes[0], 2, NAME).await;
    let newer = build_with_swarmr(&nodes[0], 3, NAME).await;
    for (id, name) in [older, newer] {
        let obtained = nodes[0].obtain_image(&format!("{NAME}@{id}")).await;
        assert_eq!(obtained.unwrap().name, Some(name));
    }
    let loaded = nodes[0].engine.add(build(4), NAME);
    let obtained = nodes[0].obtain_image(&format!("{NAME}@{loaded}")).await;
    assert_eq!(obtained.unwrap().name, Some(loaded.to_string()));
}

#[tokio::test]
async fn progress_counts_the_missing_layers_while_an_image_is_received() {
    let nodes = nodes(1);
    let images = &nodes[0].images;
    let image = digest_of(b"image");
    let layer = |name: &[u8], bytes| ImageLayer {
        digest: digest_of(name),
        bytes,
    };
    let missing = vec![layer(b"a", 3_000_000), layer(b"b", 1_500_000)];
    let shown = || images.progress(image).map(|it| it.to_string());
    let receiving = images.start_receiving(image, missing.clone());
    let first = images.cache.begin(missing[0]).unwrap();
    first.set_available(2_000_000);
    assert_eq!(shown().unwrap(), "2 of 5 MB");
    first.set_available(3_000_000);
    images
        .cache
        .begin(missing[1])
        .unwrap()
        .set_available(1_500_000);
    assert_eq!(shown().unwrap(), "loading 5 MB into the engine");
    drop(receiving);
    assert_eq!(shown(), None);
}
