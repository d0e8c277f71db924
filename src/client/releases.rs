//! Requests for the releases of stacks.

use swarmr_api_types::release::{ReleaseCheck, ReleaseCreate, ReleaseCreated, StackRelease};
use swarmr_api_types::release_plan::{ReleasePlan, ReleaseRequest, StackStatus};

use crate::deploy::RESOLVE_DEADLINE;
use crate::{Client, ClientError, target};

impl Client {
    /// A daemon that does not know the endpoint applies no releases. It answers non-admins with 403.
    pub async fn stack_status(&self, stack: &str) -> Result<StackStatus, ClientError> {
        match self
            .get(&target(&["swarmr", "v1", "stacks", stack], &[]))
            .await
        {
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
        let target = target(&["swarmr", "v1", "stacks", stack, "plan"], &[]);
        self.with_deadline(RESOLVE_DEADLINE)
            .post(&target, request)
            .await
    }

    pub(crate) async fn apply_release(
        &self,
        stack: &str,
        request: &ReleaseRequest,
    ) -> Result<u64, ClientError> {
        let target = target(&["swarmr", "v1", "stacks", stack, "apply"], &[]);
        let created: ReleaseCreated = self
            .with_deadline(RESOLVE_DEADLINE)
            .post(&target, request)
            .await?;
        Ok(created.release)
    }

    /// Lists a stack's releases, newest first, without their files and specs.
    pub async fn stack_releases(&self, stack: &str) -> Result<Vec<StackRelease>, ClientError> {
        self.get(&releases_target(stack, &[], &[])).await
    }

    /// Returns a release with its files and specs.
    pub async fn stack_release(
        &self,
        stack: &str,
        number: u64,
    ) -> Result<StackRelease, ClientError> {
        let target = releases_target(stack, &[&number.to_string()], &[]);
        self.get(&target).await
    }

    /// Records the stack's present objects as its next release, and returns its number.
    pub async fn create_release(
        &self,
        stack: &str,
        create: &ReleaseCreate,
    ) -> Result<u64, ClientError> {
        let target = releases_target(stack, &[], &[]);
        let created: ReleaseCreated = self.post(&target, create).await?;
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
        let target = releases_target(stack, &[&number.to_string(), "finish"], &query);
        self.post_empty(&target).await.map(drop)
    }

    /// Returns what keeps the caller from restoring a release.
    pub async fn check_release(
        &self,
        stack: &str,
        number: u64,
    ) -> Result<Vec<String>, ClientError> {
        let target = releases_target(stack, &[&number.to_string(), "check"], &[]);
        let check: ReleaseCheck = self.with_deadline(RESOLVE_DEADLINE).get(&target).await?;
        Ok(check.problems)
    }
}

fn releases_target(stack: &str, rest: &[&str], query: &[(&str, &str)]) -> String {
    let path = [&["swarmr", "v1", "stacks", stack, "releases"], rest].concat();
    target(&path, query)
}
