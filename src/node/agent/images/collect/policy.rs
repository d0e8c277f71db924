//! The rules of image collection. Performs no I/O.

use std::time::Duration;

use swarmr_protocol::image::{HeldImage, ImageHolder, NeededImages, Provenance};
use swarmr_runtime::RuntimeError;
use swarmr_runtime::images::ImageView;
use swarmr_spec::{NodeId, Timestamp, build, image};
use swarmr_state::objects::release::KEPT_RELEASES;

use crate::images::records::TrackedImage;
use crate::node::disk::{Amount, Disk};

/// Collection begins above this use of the disk, in percent, and ends below [`LOW_WATER_MARK`]. The
/// kubelet has the same defaults.
const HIGH_WATER_MARK: u64 = 85;
const LOW_WATER_MARK: u64 = 80;
/// The marks would leave less than this free on a small disk. A manager needs 256 MiB, and usually
/// shares the disk with its engine.
const FREE_BYTES_MIN: u64 = 320 << 20;
/// A build that has lost its name is kept until it is this old, because it may be about to be deployed.
const BUILD_GRACE: Duration = Duration::from_secs(10 * 60);
/// Entries of the build cache that were used more recently go only when the disk is nearly full.
const BUILD_CACHE_RECENT: Duration = Duration::from_secs(24 * 60 * 60);

/// How much is to be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Enough to get below the low-water mark with `incoming` more bytes.
    Space {
        incoming: u64,
    },
    Unreferenced,
    Everything,
}

/// What services need an image for, if they do not require it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// It belongs to a revision before the previous one.
    History,
}

impl Goal {
    /// Returns whether an image with this need must go, if the disk is in this state.
    pub(super) fn requires(self, need: Need, disk: Option<Disk>) -> bool {
        match (self, need) {
            (Self::Everything, _) | (Self::Unreferenced, Need::Nothing) => true,
            (Self::Unreferenced, Need::History) => false,
            (Self::Space { incoming }, Need::Nothing) => {
                disk.is_some_and(|disk| is_above(disk, incoming, LOW_WATER_MARK))
            }
            // These go only to keep the disk from becoming low, with a margin.
            (Self::Space { incoming }, Need::History) => disk.is_some_and(|disk| {
                let is_short =
                    |it: Amount, more| it.free.saturating_sub(more) < it.threshold * 3 / 2;
                is_short(disk.bytes, incoming)
                    || is_short(disk.inodes, 0)
                    || is_below_minimum(disk, incoming)
            }),
        }
    }

    /// Returns for how long an entry of the build cache must have been unused to go, or `None` if all
    /// entries stay.
    pub(super) fn build_cache_age(self, disk: Option<Disk>) -> Option<Duration> {
        if self == Self::Unreferenced || self.requires(Need::History, disk) {
            Some(Duration::ZERO)
        } else {
            let is_required = self.requires(Need::Nothing, disk);
            is_required.then_some(BUILD_CACHE_RECENT)
        }
    }
}

/// Returns the record of an image that swarmr has built on this node, or `None` if it is too new to be
/// collected. The record lacks a name that is not outdated, so the latest build of that name stays.
pub(super) fn track_build(
    view: &ImageView,
    builds: &[ImageView],
    now: Timestamp,
) -> Option<TrackedImage> {
    // A quick series of builds would otherwise fill the disk within the grace period.
    if is_within_grace(built_at(view), now) && !is_superseded(view, builds.iter()) {
        return None;
    }
    let references = if has_outdated_name(view, builds) {
        view.tags.clone()
    } else {
        view.build_names().cloned().collect()
    };
    Some(TrackedImage {
        references,
        used_at: built_at(view),
        bytes: view.bytes,
    })
}

/// Returns whether a build's repository has as many later builds as a stack has releases.
fn is_superseded<'a>(
    view: &ImageView,
    builds: impl Iterator<Item = &'a ImageView> + Clone,
) -> bool {
    view.tags.iter().all(|name| {
        let repository = image::repository(name);
        let successors = builds.clone().filter(|other| {
            let mut names = other.build_names();
            built_at(other) > built_at(view) && names.any(|it| image::repository(it) == repository)
        });
        successors.count() >= KEPT_RELEASES
    })
}

/// With a tag for each commit, no build ever loses its name. A second name is the user's own.
fn has_outdated_name(view: &ImageView, builds: &[ImageView]) -> bool {
    let name_count = |it: &ImageView| it.tags.len() - it.build_names().count();
    name_count(view) == 1 && is_superseded(view, builds.iter().filter(|it| name_count(it) > 0))
}

fn built_at(view: &ImageView) -> Timestamp {
    view.tagged_at.unwrap_or(view.created_at)
}

fn is_within_grace(since: Timestamp, now: Timestamp) -> bool {
    let age = u64::try_from(now.0.saturating_sub(since.0)).unwrap_or_default();
    Duration::from_nanos(age) < BUILD_GRACE
}

/// A copy must not make the disk low, and one that is not required must not be collected at once.
pub(super) fn has_room_for_copy(disk: Disk, incoming: u64, is_required: bool) -> bool {
    if is_required {
        disk.bytes.free.saturating_sub(incoming) >= disk.bytes.threshold
    } else {
        !Goal::Space { incoming }.requires(Need::History, Some(disk))
    }
}

/// Estimates the space that a build needs from the repository's newest image: its context and its layers.
pub(super) fn expected_build_bytes(images: &[HeldImage], name: &str) -> u64 {
    let repository = image::repository(name);
    let is_earlier = |it: &&HeldImage| {
        it.names
            .iter()
            .any(|it| image::repository(it) == repository)
    };
    let newest = images
        .iter()
        .filter(is_earlier)
        .max_by_key(|it| it.created_at);
    newest.map_or(0, |it| it.bytes.saturating_mul(2))
}

pub(super) fn is_above_mark(disk: Disk, incoming: u64) -> bool {
    is_above(disk, incoming, HIGH_WATER_MARK)
}

fn is_above(disk: Disk, incoming: u64, percent: u64) -> bool {
    let is_above =
        |it: Amount, more| it.free.saturating_sub(more) < it.total / 100 * (100 - percent);
    is_above(disk.bytes, incoming) || is_above(disk.inodes, 0) || is_below_minimum(disk, incoming)
}

fn is_below_minimum(disk: Disk, incoming: u64) -> bool {
    disk.bytes.free.saturating_sub(incoming) < FREE_BYTES_MIN.min(disk.bytes.total / 3)
}

/// Estimates the space that a pull needs from the repository's earlier images. The engine holds the
/// compressed and the unpacked layers at once.
pub(super) fn expected_bytes<'a>(
    brought: impl Iterator<Item = &'a TrackedImage>,
    reference: &str,
) -> u64 {
    let repository = image::repository(reference);
    let earlier = brought.filter(|it| {
        it.references
            .iter()
            .any(|it| image::repository(it) == repository)
    });
    let newest = earlier.max_by_key(|it| it.used_at);
    newest.map_or(0, |it| it.bytes.saturating_mul(2))
}

pub(super) fn is_out_of_space(error: &RuntimeError) -> bool {
    error.to_string().to_lowercase().contains("no space left")
}

/// Returns whether a registry has refused a lookup without credentials. Those of a service that no
/// longer uses the image are not known, so the image is assumed to be where it was pulled from.
pub(super) fn needs_credentials(error: &RuntimeError) -> bool {
    let text = error.to_string().to_lowercase();
    let words = [
        "denied",
        "unauthorized",
        "authentication required",
        "no basic auth",
    ];
    words.iter().any(|word| text.contains(word))
}

/// Returns whether all names of an image can come from obtaining `reference`. If not, it was here before.
pub(super) fn has_no_other_name(view: &ImageView, reference: &str) -> bool {
    is_named_only_by(view, &[reference.to_owned()])
}

fn is_named_only_by(view: &ImageView, references: &[String]) -> bool {
    let is_own_tag = |tag: &String| {
        build::is_permanent_name(tag) || references.iter().any(|it| image::familiar(it) == *tag)
    };
    let is_own_repository = |pulled: &String| {
        let repository = image::repository(pulled);
        references
            .iter()
            .any(|it| image::repository(it) == repository)
    };
    view.tags.iter().all(is_own_tag) && view.registry_references.iter().all(is_own_repository)
}

/// An image that may be removed.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) view: ImageView,
    pub(super) record: TrackedImage,
    pub(super) need: Need,
    provenance: Provenance,
    has_outdated_name: bool,
}

impl Candidate {
    /// Returns `None` if a service requires the image, or a user has given it another name.
    pub(super) fn new(
        view: ImageView,
        record: TrackedImage,
        provenance: Provenance,
        needed: &NeededImages,
    ) -> Option<Self> {
        let refers_to_image = |reference: &String| match image::digest(reference) {
            Some(digest) => {
                digest == view.id
                    || provenance.aliases.contains(&digest)
                    || record.references.contains(reference)
            }
            None => view.tags.contains(&image::familiar(reference)),
        };
        if needed.required.iter().any(refers_to_image)
            || !is_named_only_by(&view, &record.references)
        {
            return None;
        }
        let need = if needed.history.iter().any(refers_to_image) {
            Need::History
        } else {
            Need::Nothing
        };
        Some(Self {
            view,
            record,
            need,
            provenance,
            has_outdated_name: false,
        })
    }

    /// Takes the node's other builds into account.
    pub(super) fn among(mut self, builds: &[ImageView]) -> Self {
        self.has_outdated_name = has_outdated_name(&self.view, builds);
        self
    }

    /// Returns whether this is a build without a current name that nothing refers to. Even its last
    /// copy may go, or a builder would keep every build for ever.
    pub(super) fn is_obsolete_build(&self) -> bool {
        let mut tags = self.view.tags.iter();
        self.need == Need::Nothing
            && self.view.is_built_by_swarmr()
            && (self.has_outdated_name || tags.all(|tag| build::is_permanent_name(tag)))
    }

    /// Returns whether this is the copy of a new build, which no service can refer to yet.
    pub(super) fn awaits_deployment(&self, now: Timestamp) -> bool {
        self.need == Need::Nothing
            && self.view.is_built_by_swarmr()
            && !self.is_obsolete_build()
            && is_within_grace(self.record.used_at, now)
    }

    pub(super) fn name(&self) -> &str {
        self.record.references.last().map_or("", String::as_str)
    }

    pub(super) fn reference_by_id(&self) -> String {
        image::pinned(self.name(), &self.view.id.to_string())
    }

    /// Returns the digest reference under which a registry had the image, if one had it.
    pub(super) fn registry_reference(&self) -> Option<String> {
        let repository = image::repository(self.name());
        let pulled = self.view.registry_references.first().cloned();
        pulled.or_else(|| {
            let manifest = self.view.is_manifest.then_some(self.view.id);
            let digest = image::digest(self.name()).or(manifest)?;
            let was_published = self.provenance.repositories.contains(&repository);
            was_published.then(|| format!("{repository}@{digest}"))
        })
    }

    /// Returns whether `holder` keeps its copy longer than this node does. Originals go before copies,
    /// and then lower IDs, so that two nodes never each rely on the other.
    pub(super) fn is_outlasted_by(&self, holder: &ImageHolder, local_node: NodeId) -> bool {
        let own_rank = (self.provenance.copied_from.is_some(), local_node);
        holder.node != local_node && (holder.copied_from().is_some(), holder.node) < own_rank
    }
}

#[cfg(test)]
mod tests {
    use swarmr_protocol::image::{ImageDetails, ImagePlatform};
    use swarmr_spec::Digest;

    use super::*;

    const ID: Digest = Digest::from_bytes([1; 32]);

    fn candidate(tags: &[&str], required: &[&str], history: &[&str]) -> Option<Candidate> {
        let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
        let view = ImageView {
            id: ID,
            layers: Vec::new(),
            platform: ImagePlatform::default(),
            is_manifest: false,
            tags: texts(tags),
            registry_references: Vec::new(),
            bytes: 0,
            created_at: Timestamp(0),
            tagged_at: None,
        };
        let record = TrackedImage {
            references: texts(&["app:1"]),
            ..TrackedImage::default()
        };
        let needed = NeededImages {
            required: texts(required).into_iter().collect(),
            history: texts(history).into_iter().collect(),
            is_collection_off: false,
        };
        Candidate::new(view, record, Provenance::default(), &needed)
    }

    #[test]
    fn required_images_and_those_that_a_user_has_named_are_kept() {
        let need = |tags, required, history| candidate(tags, required, history).map(|it| it.need);
        let pinned = format!("other:2@{ID}");
        let by_id = [pinned.as_str()];
        assert_eq!(need(&["app:1"], &["app:2"], &[]), Some(Need::Nothing));
        assert_eq!(need(&["app:1"], &[], &["app:1"]), Some(Need::History));
        assert_eq!(need(&["app:1"], &["docker.io/library/app:1"], &[]), None);
        assert_eq!(need(&[], &by_id, &[]), None);
        assert_eq!(need(&["app:1", "mine:1"], &[], &[]), None);
        // The tag has moved to a newer image.
        assert_eq!(need(&[], &["app:1"], &[]), Some(Need::Nothing));
    }

    #[test]
    fn a_build_is_obsolete_once_it_has_no_name_no_service_and_no_revision() {
        const PERMANENT: &str = "app:swarmr-build-010101010101";
        let is_obsolete = |tags, required, history| {
            candidate(tags, required, history).is_some_and(|it| it.is_obsolete_build())
        };
        let pinned = format!("app:1@{ID}");
        let by_id = [pinned.as_str()];
        assert!(is_obsolete(&[PERMANENT], &[], &[]));
        assert!(!is_obsolete(&[PERMANENT], &by_id, &[]));
        assert!(!is_obsolete(&[PERMANENT], &[PERMANENT], &[]));
        assert!(!is_obsolete(&[PERMANENT], &[], &by_id));
        assert!(!is_obsolete(&[PERMANENT, "app:1"], &[], &[]));
        assert!(!is_obsolete(&[], &[], &[]), "swarmr has not built it");

        let minutes = |count: i64| Timestamp(count * 60_000_000_000);
        let mut view = candidate(&[PERMANENT, "app:1"], &[], &[]).unwrap().view;
        view.tagged_at = Some(minutes(100));
        assert_eq!(
            track_build(&view, &[], minutes(90)),
            None,
            "the clock went back"
        );
        assert_eq!(track_build(&view, &[], minutes(109)), None);
        let record = track_build(&view, &[], minutes(110)).unwrap();
        let latest = Candidate::new(
            view,
            record,
            Provenance::default(),
            &NeededImages::default(),
        );
        assert!(
            latest.is_none(),
            "the builder keeps the image with the name"
        );
    }

    #[test]
    fn a_quick_series_of_builds_ends_the_grace_of_its_oldest() {
        let build = |repository: &str, at: i64| {
            let name = format!("{repository}:swarmr-build-{at}");
            let mut view = candidate(&[&name], &[], &[]).unwrap().view;
            view.tagged_at = Some(Timestamp(at));
            view
        };
        let builds: Vec<_> = (1..)
            .take(KEPT_RELEASES)
            .map(|at| build("app", at))
            .collect();
        let may_go = |view| track_build(&view, &builds, Timestamp(99)).is_some();
        assert!(may_go(build("app", 0)));
        assert!(!may_go(build("app", 1)));
        assert!(!may_go(build("other", 0)));

        let named = |mut view: ImageView| {
            view.tags.push(format!("app:{}", built_at(&view).0));
            view
        };
        let mut oldest = named(build("app", 0));
        assert!(!has_outdated_name(&oldest, &builds), "rebuilds of one name");
        let commits: Vec<_> = builds.iter().cloned().map(named).collect();
        assert!(has_outdated_name(&oldest, &commits));
        oldest.tags.push("app:keep".to_owned());
        assert!(!has_outdated_name(&oldest, &commits));
    }

    #[test]
    fn the_copy_of_a_new_build_waits_for_its_deployment() {
        let awaits = |tags, minutes: i64| {
            let copy = candidate(tags, &[], &[]).unwrap();
            copy.awaits_deployment(Timestamp(minutes * 60_000_000_000))
        };
        assert!(awaits(&["app:1", "app:swarmr-build-01"], 9));
        assert!(!awaits(&["app:1", "app:swarmr-build-01"], 10));
        assert!(!awaits(&["app:swarmr-build-01"], 0));
        assert!(!awaits(&["app:1"], 0));
    }

    #[test]
    fn a_copy_is_refused_if_it_would_fill_the_disk_or_be_collected() {
        let disk = Disk {
            bytes: Amount::of_bytes(100 << 30, 10 << 30),
            inodes: Amount::of_inodes(0, 0),
        };
        let fits = |gib: u64| [true, false].map(|it| has_room_for_copy(disk, gib << 30, it));
        assert_eq!(fits(1), [true, true]);
        assert_eq!(fits(4), [true, false]);
        assert_eq!(fits(6), [false, false]);
    }

    #[test]
    fn the_recent_build_cache_goes_only_on_request_or_when_the_disk_is_nearly_full() {
        let age = |goal: Goal, free_gib: u64| {
            goal.build_cache_age(Some(Disk {
                bytes: Amount::of_bytes(100 << 30, free_gib << 30),
                inodes: Amount::of_inodes(0, 0),
            }))
        };
        let space = Goal::Space { incoming: 0 };
        assert_eq!(age(space, 21), None);
        assert_eq!(age(space, 19), Some(BUILD_CACHE_RECENT));
        assert_eq!(age(space, 7), Some(Duration::ZERO));
        assert_eq!(age(Goal::Unreferenced, 90), Some(Duration::ZERO));
    }

    #[test]
    fn older_revisions_are_removed_only_when_the_disk_is_nearly_full() {
        let removes = |total_gib: u64, free_gib: u64, incoming_gib: u64| {
            let disk = Disk {
                bytes: Amount::of_bytes(total_gib << 30, free_gib << 30),
                inodes: Amount::of_inodes(0, 0),
            };
            let goal = Goal::Space {
                incoming: incoming_gib << 30,
            };
            [Need::Nothing, Need::History].map(|need| goal.requires(need, Some(disk)))
        };
        assert_eq!(removes(100, 21, 0), [false, false]);
        assert_eq!(removes(100, 19, 0), [true, false]);
        assert_eq!(removes(100, 7, 0), [true, true]);
        assert_eq!(removes(100, 30, 25), [true, true]);
    }

    #[test]
    fn a_small_disk_keeps_the_space_that_a_manager_needs() {
        let disk = |free_mib: u64| Disk {
            bytes: Amount::of_bytes(1 << 30, free_mib << 20),
            inodes: Amount::of_inodes(0, 0),
        };
        assert!(!is_above_mark(disk(330), 0));
        assert!(is_above_mark(disk(330), 60 << 20));
        assert!(Goal::Space { incoming: 0 }.requires(Need::History, Some(disk(300))));
    }

    #[test]
    fn of_two_nodes_with_the_only_copies_exactly_one_may_remove_its_own() {
        let origin = Some(NodeId::from_bits(9));
        let may_remove = |local_node, own_source, other, other_source| {
            let mut candidate = candidate(&[], &[], &[]).unwrap();
            candidate.provenance.copied_from = own_source;
            let mut details = ImageDetails::default();
            details.provenance.copied_from = other_source;
            let holder = ImageHolder {
                node: NodeId::from_bits(other),
                hostname: String::new(),
                image: ID,
                details: Some(details),
                is_trusted: false,
            };
            candidate.is_outlasted_by(&holder, NodeId::from_bits(local_node))
        };
        for (first, second) in [
            (origin, origin),
            (origin, None),
            (None, origin),
            (None, None),
        ] {
            assert_ne!(
                may_remove(1, first, 2, second),
                may_remove(2, second, 1, first)
            );
        }
        assert!(
            !may_remove(1, origin, 1, None),
            "its own copy does not count"
        );
    }
}
