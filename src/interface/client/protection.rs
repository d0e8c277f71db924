//! Requests for backup destinations, backups and replicas.

use std::io;
use std::time::Duration;

use hyper::{Method, StatusCode};
use swarmr_api_types::backup::Restored;
use swarmr_api_types::coverage::Coverage;
use swarmr_api_types::destination::{
    ClusterRestore, Destination, DestinationCreate, DestinationUpdate, StoredBackup,
};
use swarmr_api_types::protection::{
    BackupRestore, FailoverPlan, Requested, RestoreEvent, VolumeUpdate,
};
use swarmr_api_types::volume_archive::VolumeRestored;

use crate::error::decode;
use crate::exchange::Content;
use crate::{Client, ClientError, api};

/// The least deadline of a request for which the daemon runs restic. It exceeds the daemon's own,
/// whose error gives the reason.
const RESTIC_DEADLINE: Duration = Duration::from_secs(900);
/// The least deadline of a request for which a node reads a whole replica. It exceeds the daemon's own too.
const VERIFICATION_DEADLINE: Duration = Duration::from_secs(3700);

impl Client {
    /// Lists the places that tasks write to and the built images, with their last backups and replicas.
    pub async fn coverage(&self) -> Result<Vec<Coverage>, ClientError> {
        let request = api::backups::coverage().query(&[("images", "true")]);
        self.call(request).await
    }

    /// Like [`Self::coverage`] without the images, so no node is asked.
    pub async fn mount_coverage(&self) -> Result<Vec<Coverage>, ClientError> {
        self.call(api::backups::coverage()).await
    }

    pub async fn destinations(&self) -> Result<Vec<Destination>, ClientError> {
        self.call(api::destinations::list()).await
    }

    /// Creates a destination, after the daemon has tested it.
    pub async fn create_destination(&self, create: &DestinationCreate) -> Result<(), ClientError> {
        let client = self.with_restic_deadline();
        let request = api::destinations::create().json(create);
        client.execute(request).await
    }

    /// Changes the credentials of a destination, after the daemon has tested them.
    pub async fn update_destination(
        &self,
        name: &str,
        update: &DestinationUpdate,
    ) -> Result<(), ClientError> {
        let client = self.with_restic_deadline();
        let request = api::destinations::update(name).json(update);
        client.execute(request).await
    }

    pub async fn remove_destination(&self, name: &str) -> Result<(), ClientError> {
        self.execute(api::destinations::remove(name)).await
    }

    /// Starts a backup of the cluster's state. [`Destination::cluster_backup`] shows its progress.
    pub async fn request_cluster_backup(
        &self,
        destination: &str,
        verify: bool,
    ) -> Result<Requested, ClientError> {
        let request =
            api::destinations::request_backup(destination).query(&[("verify", flag(verify))]);
        self.call(request).await
    }

    /// Lists the backups of the cluster's state, oldest first.
    pub async fn cluster_backups(
        &self,
        destination: &str,
    ) -> Result<Vec<StoredBackup>, ClientError> {
        let request = api::destinations::backups(destination);
        self.with_restic_deadline().call(request).await
    }

    /// Restores a cluster from a destination's location, with the daemon's node as its manager.
    pub async fn restore_cluster(&self, restore: &ClusterRestore) -> Result<Restored, ClientError> {
        let client = self.with_restic_deadline();
        let request = api::backups::restore_from_location().json(restore);
        client.call(request).await
    }

    pub async fn update_volume(
        &self,
        name: &str,
        update: &VolumeUpdate,
    ) -> Result<(), ClientError> {
        self.execute(api::volumes::update(name).json(update)).await
    }

    /// Has every replica of a volume updated now.
    pub async fn request_sync(&self, volume: &str) -> Result<Requested, ClientError> {
        self.call(api::volumes::sync(volume)).await
    }

    /// Returns what a failover would do, and changes nothing.
    pub async fn plan_failover(
        &self,
        volume: &str,
        node: Option<&str>,
        force: bool,
    ) -> Result<FailoverPlan, ClientError> {
        let query = [("node", node.unwrap_or_default()), ("force", flag(force))];
        let request = api::volumes::plan_failover(volume).query(&query);
        self.with_verification_deadline().call(request).await
    }

    /// Starts the failover of `plan`. It is refused if it would lose more than the plan states.
    pub async fn fail_over(
        &self,
        volume: &str,
        plan: &FailoverPlan,
        force: bool,
    ) -> Result<FailoverPlan, ClientError> {
        let node = plan.to_id.to_string();
        let not_before = plan.snapshot_at.to_string();
        let query = [
            ("node", node.as_str()),
            ("not-before", not_before.as_str()),
            ("force", flag(force)),
        ];
        let request = api::volumes::fail_over(volume).query(&query);
        self.with_verification_deadline().call(request).await
    }

    /// Starts a backup of a volume to the destination in its policy. Those of `with`, where `*` is all, are
    /// backed up at the same instant if they are of its stack.
    pub async fn request_volume_backup(
        &self,
        volume: &str,
        with: &[&str],
        verify: bool,
    ) -> Result<Requested, ClientError> {
        let mut request = api::volumes::request_backup(volume).query(&[("verify", flag(verify))]);
        if !with.is_empty() {
            request = request.query(&[("with", with.join(",").as_str())]);
        }
        self.call(request).await
    }

    /// Lists the backups of a volume, oldest first. By default the destination is that of its policy.
    pub async fn volume_backups(
        &self,
        volume: &str,
        destination: Option<&str>,
    ) -> Result<Vec<StoredBackup>, ClientError> {
        let query = [("destination", destination.unwrap_or_default())];
        let request = api::volumes::backups(volume).query(&query);
        self.with_restic_deadline().call(request).await
    }

    /// Restores a volume from a destination. `report` receives [`RestoreEvent::Started`] once, and
    /// then each [`RestoreEvent::Progress`].
    pub async fn restore_volume_backup(
        &self,
        volume: &str,
        restore: &BackupRestore,
        mut report: impl FnMut(RestoreEvent),
    ) -> Result<VolumeRestored, ClientError> {
        let client = self.with_restic_deadline();
        let target = api::volumes::restore_backup(volume).target();
        let body = serde_json::to_vec(restore).map_err(|source| ClientError::Undecodable {
            request: target.clone(),
            source,
        })?;
        let sent = client.send(Method::POST, &target, Some(Content::json(body)));
        let response = client.run_with_timeout(true, sent).await?;
        let mut streamed = client.streamed(response).await?;
        let mut pending = Vec::new();
        loop {
            let chunk = match client.run_with_timeout(true, streamed.next()).await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => return Err(self.broken(true, io::ErrorKind::UnexpectedEof.into())),
                Err(ClientError::Broken { source, .. }) => return Err(self.broken(true, source)),
                Err(error) => return Err(error),
            };
            pending.extend_from_slice(&chunk);
            while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = pending.drain(..=end).collect();
                match decode(&target, &line)? {
                    RestoreEvent::Restored(restored) => return Ok(restored),
                    RestoreEvent::Failed { status, message } => {
                        return Err(ClientError::Refused {
                            status: StatusCode::from_u16(status)
                                .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
                            code: None,
                            message,
                        });
                    }
                    event => report(event),
                }
            }
        }
    }

    /// Returns a client for the requests that plan or start a failover.
    #[must_use]
    pub fn with_verification_deadline(&self) -> Self {
        self.with_deadline(self.deadline.max(VERIFICATION_DEADLINE))
    }

    pub(crate) fn with_restic_deadline(&self) -> Self {
        self.with_deadline(self.deadline.max(RESTIC_DEADLINE))
    }
}

const fn flag(is_set: bool) -> &'static str {
    if is_set { "true" } else { "false" }
}
