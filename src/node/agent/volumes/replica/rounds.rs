//! Keeps a source whose disk was put back from overwriting its replicas, which have later data.
//!
//! The source counts its offers to each holder in a file beside the data, which goes back in time
//! with it. A holder that has a higher count from the same binding is ahead of the source.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_protocol::replica::HeldRound;
use swarmr_runtime::EngineVolume;
use swarmr_spec::NodeId;

use super::Volumes;
use crate::volumes::records::{CopyError, access};

const FILE_NAME: &str = "swarmr-rounds.json";

type Counts = BTreeMap<NodeId, u64>;

impl Volumes {
    /// Counts an offer to `holder`, and returns its number. Fails if the holder is ahead.
    pub(super) async fn count_round(
        &self,
        volume: &EngineVolume,
        holder: NodeId,
        held: Option<HeldRound>,
    ) -> Result<Option<u64>, CopyError> {
        let binding = self.assigned(&volume.name).and_then(|it| it.binding);
        let Some((record, binding)) = self.record_path(volume).zip(binding) else {
            return Ok(None);
        };
        let path = record.with_file_name(FILE_NAME);
        let _counting = self.replicas.senders.counting.lock().await;
        let mut counts = access(&path, read).await?;
        let offered = counts.get(&holder).copied().unwrap_or(0);
        if held.is_some_and(|it| it.bound_at == binding.since && it.round > offered) {
            return Err(CopyError::BehindReplica(volume.name.clone()));
        }
        counts.insert(holder, offered + 1);
        let write =
            move |path: &Path| write_atomically(path, PRIVATE, &serde_json::to_vec(&counts)?);
        match access(&path, write).await {
            Ok(()) => Ok(Some(offered + 1)),
            // A full disk must not keep the data from being copied off it.
            Err(error) => {
                tracing::warn!(%error, "cannot count a round of replication");
                Ok(Some(offered))
            }
        }
    }
}

fn read(path: &Path) -> io::Result<Counts> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Counts::new()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}
