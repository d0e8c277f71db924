//! The stored snapshots of a stack, which are found by the tags of its volumes' backups.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use swarmr_restic::StoredBackup;
use swarmr_spec::Timestamp;
use swarmr_state::State;
use swarmr_state::objects::protection::{BackupSnapshot, ReleaseStamp};

use super::backups::read_repository;
use crate::request::{RequestContext, RequestError};

/// The length of the ID of a snapshot that recorded none, which is that of its first backup.
const DERIVED_ID_CHARS: usize = 12;
/// How many volumes are listed at once. Each listing spends half a second on deriving its key.
const LISTINGS_MAX: usize = 4;

/// The volumes of a stack at one instant, in their destinations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredSnapshot {
    pub id: String,
    /// That of its first volume. [`Self::destination_of`] has each volume's.
    pub destination: String,
    pub time: Timestamp,
    /// The release that served, if the stack's present history has it.
    pub release: Option<u64>,
    /// See [`State::is_mid_release`].
    pub is_mid_release: bool,
    /// Whether any of its backups has writes that a restore has discarded.
    pub is_discarded: bool,
    /// restic's ID of each volume's backup.
    pub backups: BTreeMap<String, String>,
    /// The destinations of the volumes that are not in `destination`.
    pub other_destinations: BTreeMap<String, String>,
}

impl StoredSnapshot {
    pub fn destination_of(&self, volume: &str) -> &str {
        self.other_destinations
            .get(volume)
            .unwrap_or(&self.destination)
    }
}

/// One backup of a volume.
struct Part {
    destination: String,
    backup: StoredBackup,
    is_discarded: bool,
}

/// The backups of a volume, oldest first.
type Listing = Vec<Part>;
/// By volume.
type Listings = BTreeMap<String, Listing>;

/// Returns a stack's complete snapshots, oldest first. Without a `destination`, each volume's own is read.
/// With one, the result has the snapshots of which it holds at least a part.
pub async fn stored_snapshots(
    api: &RequestContext,
    stack: &str,
    destination: Option<&str>,
) -> Result<Vec<StoredSnapshot>, RequestError> {
    let state = api.read_unrestricted().await?;
    let prefix = format!("{stack}_");
    let mut unread = state.written_volumes(stack);
    if unread.is_empty() {
        // The stack may have been removed.
        let recorded = state.protections().map(|it| &it.name);
        unread.extend(recorded.filter(|name| name.starts_with(&prefix)).cloned());
    }
    let read = |volume| read_volume(api, &state, volume, destination);
    let listings = read_members(stack, unread, read).await?;
    let is_known = |stamp: ReleaseStamp| {
        let history = state.stack_history(stack);
        let release = history.and_then(|it| it.release(stamp.number));
        release.is_some_and(|it| it.meta.created_at == stamp.created_at)
    };
    let mut snapshots = assemble(stack, &listings, &is_known);
    if let Some(wanted) = destination {
        snapshots.retain(|it| {
            it.backups
                .keys()
                .any(|name| it.destination_of(name) == wanted)
        });
    }
    Ok(snapshots)
}

/// Lists the volumes in `unread`, and the others of their snapshots, which an earlier release may have had.
async fn read_members<F: Future<Output = Result<Listing, RequestError>>>(
    stack: &str,
    mut unread: BTreeSet<String>,
    read: impl Fn(String) -> F,
) -> Result<Listings, RequestError> {
    let mut listings = Listings::new();
    while !unread.is_empty() {
        let reads = Vec::from_iter(unread.iter().cloned().map(&read));
        let found: Vec<Listing> = stream::iter(reads)
            .buffered(LISTINGS_MAX)
            .try_collect()
            .await?;
        listings.extend(unread.into_iter().zip(found));
        let backups = listings.values().flatten();
        let snapshots = backups.filter_map(|it| snapshot_of(&it.backup, stack));
        let members = snapshots.flat_map(|it| &it.volumes);
        unread = members
            .filter(|it| !listings.contains_key(*it))
            .cloned()
            .collect();
    }
    Ok(listings)
}

async fn read_volume(
    api: &RequestContext,
    state: &State,
    volume: String,
    requested: Option<&str>,
) -> Result<Listing, RequestError> {
    let mut found = Vec::new();
    for destination in places(state, &volume, requested) {
        api.check_policy(|it| it.change_volume(&volume)).await?;
        let repository = read_repository(api, state, &volume, &destination).await?;
        let eligible = repository.eligible(state, None);
        let base = repository.base_backup(state, &eligible);
        for backup in eligible.into_iter().filter(|it| !it.is_bind_mount) {
            let is_discarded = state.is_discarded_backup(&volume, backup.time)
                || base.as_ref().is_some_and(|it| it.order < backup.order);
            found.push(Part {
                destination: destination.clone(),
                backup,
                is_discarded,
            });
        }
    }
    Ok(found)
}

/// Returns the destinations to read for a volume. A read-only one has another cluster's backups, which
/// share no snapshot with this cluster's.
fn places(state: &State, volume: &str, requested: Option<&str>) -> BTreeSet<String> {
    let in_policy = state.backup_policy(volume).map(|it| it.destination);
    let own = in_policy.or_else(|| state.protection(volume)?.destination.clone());
    let is_foreign = |name: &str| state.check_own_destination(name).is_err();
    let own =
        own.filter(|it| state.destination(it).is_some() && !requested.is_some_and(is_foreign));
    own.into_iter()
        .chain(requested.map(str::to_owned))
        .collect()
}

fn snapshot_of<'a>(backup: &'a StoredBackup, stack: &str) -> Option<&'a BackupSnapshot> {
    let is_of_stack = backup.stack.as_deref() == Some(stack);
    backup.snapshot.as_ref().filter(|_| is_of_stack)
}

/// What the backups of one snapshot have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key<'a> {
    Snapshot(&'a str),
    /// Before format level 6, backups recorded no stack, and only the volumes of one task shared an instant.
    Run {
        cluster: String,
        run: u64,
    },
}

/// The backup of each volume of one snapshot.
type Parts<'a> = BTreeMap<&'a String, &'a Part>;

fn assemble(
    stack: &str,
    listings: &Listings,
    is_known: &dyn Fn(ReleaseStamp) -> bool,
) -> Vec<StoredSnapshot> {
    let mut groups: BTreeMap<Key<'_>, Parts<'_>> = BTreeMap::new();
    // From then on, a backup without a stack is of a volume that its snapshots leave out.
    let all = listings.values().flatten().map(|it| &it.backup);
    let tagged = all.filter(|it| it.stack.is_some());
    let first_tagged = tagged.map(|it| it.order).min().unwrap_or(i64::MAX);
    for (volume, listing) in listings {
        for part in listing {
            let backup = &part.backup;
            let key = match (snapshot_of(backup, stack), &backup.position) {
                (Some(snapshot), _) if !snapshot.is_partial => Key::Snapshot(&snapshot.id),
                (None, Some(position)) if backup.order < first_tagged && position.run > 0 => {
                    Key::Run {
                        cluster: position.timeline.to_string(),
                        run: position.run,
                    }
                }
                _ => continue,
            };
            // A later attempt replaces an earlier one.
            groups.entry(key).or_default().insert(volume, part);
        }
    }
    let complete = groups.values().filter(|parts| is_complete(parts));
    let mut snapshots = Vec::from_iter(complete.filter_map(|parts| describe(parts, is_known)));
    // The order of uploads does not depend on a wrong clock.
    snapshots.sort_by_key(|(order, _)| *order);
    snapshots.into_iter().map(|(_, it)| it).collect()
}

fn is_complete(parts: &Parts<'_>) -> bool {
    parts.values().all(|Part { backup, .. }| {
        let members = backup.snapshot.iter().flat_map(|it| &it.volumes);
        let mut required = members.chain(backup.companions.iter().flatten());
        required.all(|name| {
            parts
                .get(name)
                .is_some_and(|it| it.backup.time == backup.time)
        })
    })
}

/// Returns the snapshot with its place among the uploads.
fn describe(
    parts: &Parts<'_>,
    is_known: &dyn Fn(ReleaseStamp) -> bool,
) -> Option<(i64, StoredSnapshot)> {
    let Part {
        destination,
        backup: first,
        ..
    } = *parts.values().next()?;
    let tagged = first.snapshot.as_ref();
    let release = tagged.and_then(|it| it.release).filter(|it| is_known(*it));
    let mut snapshot = StoredSnapshot {
        id: tagged.map_or_else(
            || first.id.chars().take(DERIVED_ID_CHARS).collect(),
            |it| it.id.clone(),
        ),
        destination: destination.clone(),
        time: first.time,
        release: release.map(|it| it.number),
        is_mid_release: tagged.is_some_and(|it| it.is_mid_release),
        is_discarded: parts.values().any(|it| it.is_discarded),
        ..StoredSnapshot::default()
    };
    let mut order = first.order;
    for (&volume, part) in parts {
        let backup = &part.backup;
        order = order.max(backup.order);
        snapshot.time = snapshot.time.max(backup.time);
        snapshot.backups.insert(volume.clone(), backup.id.clone());
        if part.destination != *destination {
            let others = &mut snapshot.other_destinations;
            others.insert(volume.clone(), part.destination.clone());
        }
    }
    Some((order, snapshot))
}

#[cfg(test)]
mod tests {
    use swarmr_restic::Position;
    use swarmr_state::objects::protection::Timeline;

    use super::*;

    const RELEASE: ReleaseStamp = ReleaseStamp {
        number: 3,
        created_at: Timestamp(1),
    };

    fn untagged(volume: &str, run: u8) -> StoredBackup {
        StoredBackup {
            id: format!("{volume}-{run}"),
            time: Timestamp(run.into()),
            order: run.into(),
            position: Some(Position {
                timeline: Timeline::parse("cluster").unwrap(),
                epoch: 1,
                run: run.into(),
                previous_run: 0,
            }),
            ..StoredBackup::default()
        }
    }

    fn tagged(volume: &str, run: u8, members: &[&str]) -> StoredBackup {
        StoredBackup {
            stack: Some("shop".to_owned()),
            snapshot: (!members.is_empty()).then(|| BackupSnapshot {
                id: format!("s{run}"),
                time: Timestamp(run.into()),
                volumes: members.iter().map(|it| (*it).to_owned()).collect(),
                is_partial: members.len() < 2,
                is_mid_release: run == 1,
                release: Some(RELEASE),
            }),
            ..untagged(volume, run)
        }
    }

    fn at(place: &str, backups: Vec<StoredBackup>) -> Listing {
        Vec::from_iter(backups.into_iter().map(|backup| Part {
            destination: place.to_owned(),
            backup,
            is_discarded: false,
        }))
    }

    fn listings(rows: Vec<StoredBackup>, uploads: Vec<StoredBackup>) -> Listings {
        Listings::from([
            ("rows".to_owned(), at("near", rows)),
            ("uploads".to_owned(), at("far", uploads)),
        ])
    }

    #[tokio::test]
    async fn volumes_are_listed_together_and_once_with_their_former_companions() {
        let steps = std::cell::RefCell::new(Vec::new());
        let read = async |volume: String| {
            steps.borrow_mut().push(format!("begin {volume}"));
            tokio::task::yield_now().await;
            steps.borrow_mut().push("end".to_owned());
            let backup = tagged(&volume, 1, &["former", "rows", "uploads"]);
            Ok(at("near", vec![backup]))
        };
        let present = ["rows", "uploads"].map(str::to_owned);
        let listings = read_members("shop", present.into(), &read).await.unwrap();
        assert_eq!(listings["former"][0].backup.id, "former-1");
        assert_eq!(listings["uploads"][0].backup.id, "uploads-1");
        let steps = steps.borrow().join(", ");
        assert_eq!(
            steps,
            "begin rows, begin uploads, end, end, begin former, end"
        );
    }

    #[test]
    fn only_snapshots_with_all_volumes_are_listed() {
        let both = ["rows", "uploads"];
        let rows = vec![
            tagged("rows", 1, &both),
            tagged("rows", 2, &both),
            tagged("rows", 3, &["rows"]),
            tagged("rows", 4, &[]),
        ];
        let uploads = vec![tagged("uploads", 1, &both), tagged("uploads", 4, &[])];
        let listings = listings(rows, uploads);
        let found = assemble("shop", &listings, &|it| it == RELEASE);
        let [only] = &found[..] else {
            panic!("{found:?}");
        };
        assert_eq!((only.id.as_str(), only.release), ("s1", Some(3)));
        assert_eq!(both.map(|it| only.destination_of(it)), ["near", "far"]);
        assert!(only.is_mid_release);
        assert_eq!(only.backups["uploads"], "uploads-1");
        assert_eq!(assemble("shop", &listings, &|_| false)[0].release, None);
        assert_eq!(assemble("other", &listings, &|_| true), []);
    }

    #[test]
    fn backups_without_a_stack_are_grouped_by_their_run() {
        let torn = StoredBackup {
            companions: Some(vec!["uploads".to_owned()]),
            ..untagged("rows", 3)
        };
        let rows = vec![untagged("rows", 1), untagged("rows", 2), torn];
        let listings = listings(rows, vec![untagged("uploads", 1)]);
        let found = assemble("shop", &listings, &|_| true);
        let sizes = Vec::from_iter(found.iter().map(|it| (it.id.as_str(), it.backups.len())));
        assert_eq!(sizes, [("rows-1", 2), ("rows-2", 1)]);
    }
}
