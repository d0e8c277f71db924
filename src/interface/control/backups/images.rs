//! The repository of built images.
//!
//! Each image is one restic snapshot, whose identity is the image's ID. A backup of the state names
//! the images that it needs in its tags, and an image that none names is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::image::copies::{ImageUse, select_source};
use swarmr_protocol::image::{ImageHolder, select_holder, without_superseded};
use swarmr_restic::{BackupLabel, Content, ErrorKind, Repository, StoredBackup};
use swarmr_spec::protection::DestinationSpec;
use swarmr_spec::{Digest, Timestamp, build, image};
use swarmr_state::objects::protection::{Destination, ImageBackup, ImageBackups, ProtectionChange};
use swarmr_state::{Op, Reply, State};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::BackupError;
use crate::daemon::Control;

const ARCHIVE_NAME: &str = "image.tar";
const LOOKUP_DELAY: Duration = Duration::from_secs(1);
const RECORD_DEADLINE: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImageError {
    #[error(transparent)]
    Restic(#[from] swarmr_restic::Error),
    #[error(
        "no reachable node has image {0}; bring back a node that has it, or deploy new builds until \
         neither its service nor a rollback needs it"
    )]
    Lost(String),
    #[error("cannot read image {0}: {1}")]
    Export(String, std::io::Error),
    #[error("cannot record the stored images: {0}")]
    Record(String),
    #[error("the destination no longer has it; build it again")]
    NotStored,
}

/// An image at a destination.
#[derive(Debug)]
pub struct StoredImage {
    repository: Repository,
    backup: StoredBackup,
}

impl StoredImage {
    pub async fn find(spec: &DestinationSpec, image: Digest) -> Result<Self, ImageError> {
        let repository = Repository::of_images(spec)?;
        let mut backups = repository.list().await?.into_iter();
        let backup = backups.rfind(|it| image_of(it) == Some(image));
        let backup = backup.ok_or(ImageError::NotStored)?;
        Ok(Self { repository, backup })
    }

    pub fn bytes(&self) -> u64 {
        self.backup.size.unwrap_or_default()
    }

    /// Writes its archive to the empty file `target`, and returns that.
    pub async fn download(&self, target: File) -> Result<File, ImageError> {
        let dumping = (self.repository).dump(&self.backup, ARCHIVE_NAME, Some(target));
        Ok(dumping.await?)
    }
}

/// The images' part in one backup of the state.
pub(super) struct ImageRun<'a> {
    control: &'a dyn Control,
    repository: Repository,
    /// The repository's snapshots before the run; `None` if it does not exist.
    earlier: Option<Vec<StoredBackup>>,
    stored_at: BTreeMap<Digest, Timestamp>,
    pub(super) needed: ImageBackups,
    pub(super) warning: Option<String>,
}

impl<'a> ImageRun<'a> {
    pub(super) fn new(
        control: &'a dyn Control,
        destination: &Destination,
    ) -> Result<Self, BackupError> {
        Ok(Self {
            control,
            repository: Repository::of_images(&destination.spec)?,
            earlier: None,
            stored_at: BTreeMap::new(),
            needed: destination.images.clone(),
            warning: None,
        })
    }

    /// Stores as many as possible of the builds that `state` needs, and checks the repository.
    pub(super) async fn store(
        &mut self,
        state: &Arc<State>,
        destination: &Destination,
        verify: bool,
    ) -> Result<(), ImageError> {
        if !self.control.built_images().shares_images() {
            return Ok(());
        }
        self.earlier = match self.repository.list().await {
            Err(error) if error.kind() == ErrorKind::NoRepository => None,
            listed => Some(listed?),
        };
        let earlier = self.earlier.iter().flatten();
        (self.stored_at).extend(earlier.filter_map(|it| Some((image_of(it)?, it.time))));
        let snapshot = state.clone();
        let uses = spawn_blocking(move || ImageUse::all(&snapshot)).await;
        let mut uses = uses.map_err(|error| ImageError::Record(error.to_string()))?;
        uses.retain(|it| it.is_required);

        self.needed.clear();
        let mut result = Ok(());
        for usage in &uses {
            let own = destination.images.get(&usage.reference);
            let known = own.or_else(|| {
                let mut destinations = state.destinations();
                destinations.find_map(|it| it.images.get(&usage.reference))
            });
            result = result.and(self.store_one(usage, known).await);
        }
        if self.needed != destination.images {
            result = result.and(self.record(&destination.name).await);
        }
        result?;
        self.check(verify).await
    }

    pub(super) async fn check(&self, read_data: bool) -> Result<(), ImageError> {
        if self.earlier.is_some() {
            self.repository.check(read_data).await?;
        }
        Ok(())
    }

    async fn store_one(
        &mut self,
        usage: &ImageUse,
        known: Option<&ImageBackup>,
    ) -> Result<(), ImageError> {
        let reference = &usage.reference;
        let is_pinned = image::digest(reference).is_some();
        let stored = known.filter(|it| self.add(reference, it));
        if is_pinned && stored.is_some() {
            return Ok(());
        }
        let mut holders = self.control.image_holders(reference).await;
        let is_in_use = !usage.task_nodes.is_empty();
        if holders.is_empty() && is_in_use {
            // An engine can be too busy to answer in time.
            sleep(LOOKUP_DELAY).await;
            holders = self.control.image_holders(reference).await;
        }
        let Some(source) = source_of(reference, &holders)? else {
            let is_build = known.is_some() || (is_pinned && build::is_internal(reference));
            if is_build && stored.is_none() {
                return Err(ImageError::Lost(reference.clone()));
            } else if !is_build && is_in_use {
                self.warning = Some(format!(
                    "no reachable node has image {reference}, so a recovery needs it from a registry"
                ));
            }
            return Ok(());
        };
        if stored.is_some_and(|it| source.is_known_as(it.image)) {
            return Ok(());
        }
        let Some(backup) = describe(reference, source, &holders) else {
            self.needed.remove(reference);
            return Ok(());
        };
        if !self.add(reference, &backup) {
            self.upload(reference, source, &holders).await?;
            self.add(reference, &backup);
        }
        Ok(())
    }

    /// Adds an image to the needed ones, and returns whether the repository has it.
    fn add(&mut self, reference: &str, backup: &ImageBackup) -> bool {
        let stored_at = self.stored_at.get(&backup.image).copied();
        let backup = ImageBackup {
            stored_at,
            ..backup.clone()
        };
        self.needed.insert(reference.to_owned(), backup);
        stored_at.is_some()
    }

    async fn upload(
        &mut self,
        reference: &str,
        source: &ImageHolder,
        holders: &[ImageHolder],
    ) -> Result<(), ImageError> {
        if self.earlier.is_none() {
            self.repository.init().await?;
            self.earlier = Some(Vec::new());
        }
        let unreadable = |error| ImageError::Export(reference.to_owned(), error);
        let archive = self
            .control
            .built_images()
            .image_archive(source, holders)
            .await;
        let archive = archive.map_err(unreadable)?;
        let label = BackupLabel {
            time: self.control.now(),
            identity: source.image.to_string(),
            size: archive.metadata().map_err(unreadable)?.len(),
            ..BackupLabel::default()
        };
        let content = Content::File {
            file: &archive,
            name: ARCHIVE_NAME,
        };
        self.repository.back_up(content, &label).await?;
        self.stored_at.insert(source.image, label.time);
        Ok(())
    }

    async fn record(&self, destination: &str) -> Result<(), ImageError> {
        let op = Op::ChangeProtection(Box::new(ProtectionChange::ReportImages {
            destination: destination.to_owned(),
            images: self.needed.clone(),
        }));
        let reason = match timeout(RECORD_DEADLINE, self.control.propose(op, None)).await {
            Ok(Ok(Reply::Rejected(rejected))) => rejected.to_string(),
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the managers did not respond".to_owned(),
        };
        Err(ImageError::Record(reason))
    }

    pub(super) fn needed_ids(&self) -> BTreeSet<Digest> {
        self.needed.values().map(|it| it.image).collect()
    }

    /// Removes the images that no backup in `states` needs, whichever cluster has made it.
    pub(super) async fn remove_unneeded(&self, states: &Repository) -> Result<(), ImageError> {
        let earlier = self.earlier.as_deref().unwrap_or_default();
        let mut needed = self.needed_ids();
        if !unneeded(earlier, &needed).is_empty() {
            needed.extend(states.list().await?.into_iter().flat_map(|it| it.images));
            self.repository.remove(&unneeded(earlier, &needed)).await?;
        }
        Ok(())
    }
}

fn image_of(backup: &StoredBackup) -> Option<Digest> {
    backup.identity.as_ref()?.parse().ok()
}

fn unneeded(backups: &[StoredBackup], needed: &BTreeSet<Digest>) -> Vec<String> {
    let is_unneeded = |it: &&StoredBackup| image_of(it).is_some_and(|id| !needed.contains(&id));
    let backups = backups.iter().filter(is_unneeded);
    backups.map(|it| it.id.clone()).collect()
}

/// Selects the holder whose image a task would get, which can be a worker's if no manager has one.
fn source_of<'h>(
    reference: &str,
    holders: &'h [ImageHolder],
) -> Result<Option<&'h ImageHolder>, ImageError> {
    match select_source(reference, holders) {
        Some(source) => Ok(Some(source)),
        None if !holders.iter().any(ImageHolder::is_built_by_swarmr) => Ok(holders.first()),
        None => select_holder(&without_superseded(holders), None)
            .map_err(|it| ImageError::Export(reference.to_owned(), std::io::Error::other(it))),
    }
}

/// Returns `None` unless swarmr has built the image.
fn describe(reference: &str, source: &ImageHolder, holders: &[ImageHolder]) -> Option<ImageBackup> {
    let repository = image::repository(reference);
    let same = holders.iter().filter(|it| it.has_same_image(source));
    let names = same.flat_map(ImageHolder::build_names);
    let valid =
        names.filter(|it| image::check_reference(it).is_ok() && build::is_permanent_name(it));
    let build_name = valid.max_by_key(|it| image::repository(it) == repository)?;
    Some(ImageBackup {
        image: source.image,
        build_name: build_name.clone(),
        is_trusted: source.is_trusted || image::digest(reference) == Some(source.image),
        stored_at: None,
    })
}
