//! Requests for the releases of stacks.

use swarmr_api_types::release::{ReleaseCreate, StackRelease};
use swarmr_api_types::release_plan::{ReleasePlan, ReleaseRequest, StackStatus};

use crate::deploy::RESOLVE_DEADLINE;
use crate::{Client, ClientError, api};

impl Client {
    /// A daemon that does not know the endpoint applies no releases. It answers non-admins with 403.
    pub async fn stack_status(&self, stack: &str) -> Result<StackStatus, ClientError> {
        match self.call(api::stacks::status(stack)).await {
            Err(ClientError::Refused { status, .. })
                if matches!(status.as_u16(), 403 | 404 | 501) =>
            {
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
        let created = self.with_deadline(RESOLVE_DEADLINE).call(request).await?;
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

    /// Records the stack's present objects as its next release, and returns its number.
    pub async fn create_release(
        &self,
        stack: &str,
        create: &ReleaseCreate,
    ) -> Result<u64, ClientError> {
        let created = self.call(api::releases::create(stack).json(create)).await?;
        Ok(created.release)
    }

    /// Has the daemon store a release's status, after the caller has waited for its services.
    pub async fn finish_release(
        &self,
        stack: &str,
        number: u64,
        converged: bool,
    ) -> Result<(), ClientError> {
        let query = [("converged", if converged { "true" } else { "false" })];
        let request = api::releases::finish(stack, &number.to_string()).query(&query);
        self.execute(request).await
    }

    /// Returns what keeps the caller from restoring a release.
    pub async fn check_release(
        &self,
        stack: &str,
        number: u64,
    ) -> Result<Vec<String>, ClientError> {
        let request = api::releases::check(stack, &number.to_string());
        let check = self.with_deadline(RESOLVE_DEADLINE).call(request).await?;
        Ok(check.problems)
    }
}
