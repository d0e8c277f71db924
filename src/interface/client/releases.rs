//! Requests for the releases of stacks.

use swarmr_api_types::release::StackRelease;
use swarmr_api_types::release_plan::{ReleasePlan, ReleaseRequest, SNAPSHOT_DEADLINE, StackStatus};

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
        let request = api::stacks::plan(stack).json(request);
        self.with_deadline(RESOLVE_DEADLINE).call(request).await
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
