//! Requests for the releases of stacks.

use swarmr_api_types::release::StackRelease;
use swarmr_api_types::release_plan::{ReleasePlan, ReleaseRequest, SNAPSHOT_DEADLINE, StackStatus};
use swarmr_api_types::stack_restore::Snapshot;

use crate::deploy::RESOLVE_DEADLINE;
use crate::{Client, ClientError, api};

impl Client {
    /// A stack outside the caller's namespaces is not found, and counts as one without releases.
    pub async fn stack_status(&self, stack: &str) -> Result<StackStatus, ClientError> {
        match self.call(api::stacks::status(stack)).await {
            Err(ClientError::Refused { status, .. }) if status.as_u16() == 404 => {
                Ok(StackStatus::default())
            }
            status => status,
        }
    }

    pub(crate) async fn plan_release(
        &self,
        stack: &str,
        request: &ReleaseRequest,
    ) -> Result<ReleasePlan, ClientError> {
        // The plan of a restore may read repositories.
        let client = if request.options.restore.is_some() {
            self.with_restic_deadline()
        } else {
            self.with_deadline(RESOLVE_DEADLINE)
        };
        client.call(api::stacks::plan(stack).json(request)).await
    }

    pub(crate) async fn apply_release(
        &self,
        stack: &str,
        request: &ReleaseRequest,
    ) -> Result<u64, ClientError> {
        let request = api::stacks::apply(stack).json(request);
        let created = self
            .with_deadline(RESOLVE_DEADLINE + SNAPSHOT_DEADLINE)
            .call(request)
            .await?;
        Ok(created.release)
    }

    /// Returns the ID of the operation. A copy first takes a snapshot of any size.
    pub(crate) async fn restore_stack(
        &self,
        stack: &str,
        request: &ReleaseRequest,
    ) -> Result<u64, ClientError> {
        let request = api::stacks::restore(stack).json(request);
        Ok(self.with_verification_deadline().call(request).await?.id)
    }

    /// Lists the snapshots in a destination, newest first. An empty name stands for those of the volumes.
    pub async fn stored_snapshots(
        &self,
        stack: &str,
        destination: &str,
    ) -> Result<Vec<Snapshot>, ClientError> {
        let query = [("stored", "true"), ("destination", destination)];
        let request = api::stacks::snapshots(stack).query(&query);
        self.with_restic_deadline().call(request).await
    }

    pub async fn take_snapshot(&self, stack: &str) -> Result<Snapshot, ClientError> {
        let request = api::stacks::take_snapshot(stack);
        self.with_verification_deadline().call(request).await
    }

    /// Lists a stack's releases, newest first, without their files and specs.
    pub async fn stack_releases(&self, stack: &str) -> Result<Vec<StackRelease>, ClientError> {
        self.call(api::releases::list(stack)).await
    }

    /// Returns a release with its files and specs.
    pub async fn stack_release(
        &self,
        stack: &str,
        number: u64,
    ) -> Result<StackRelease, ClientError> {
        let request = api::releases::inspect(stack, &number.to_string());
        self.call(request).await
    }
}
