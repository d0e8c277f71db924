//! Requests for the operations on volumes.

use hyper::StatusCode;
use swarmr_api_types::operation::{Operation, OperationCreate};

use crate::{Client, ClientError, api};

impl Client {
    /// Lists operations, newest first. Returns `None` if the cluster's format level has none yet.
    pub async fn operations(
        &self,
        query: &[(&str, &str)],
    ) -> Result<Option<Vec<Operation>>, ClientError> {
        match self.call(api::operations::list().query(query)).await {
            // A daemon reserves the paths that it does not know for admins.
            Err(ClientError::Refused {
                status: StatusCode::NOT_FOUND | StatusCode::FORBIDDEN,
                ..
            }) => Ok(None),
            result => result.map(Some),
        }
    }

    pub async fn has_operations(&self) -> Result<bool, ClientError> {
        Ok(self.operations(&[("active", "true")]).await?.is_some())
    }

    pub async fn operation(&self, id: u64) -> Result<Operation, ClientError> {
        self.call(api::operations::inspect(&id.to_string())).await
    }

    /// Returns `None` if there is nothing to do. The daemon may first read a repository or a replica.
    pub async fn create_operation(
        &self,
        create: &OperationCreate,
    ) -> Result<Option<Operation>, ClientError> {
        let request = api::operations::create().json(create);
        self.with_verification_deadline().call(request).await
    }
}
