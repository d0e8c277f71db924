//! Creates a one-off job, and holds the connection that keeps it alive.

use std::io;
use std::time::Duration;

use hyper::Method;
use swarmr_api_types::Created;
use swarmr_api_types::one_off::OneOffCommand;
use tokio::time::timeout;

use crate::error::decode;
use crate::exchange::Content;
use crate::{Client, ClientError, Streamed, api};

const SILENT_PERIOD: Duration = Duration::from_secs(10);
/// Periods are counted, because a single deadline would also pass while this process is suspended.
const SILENT_PERIODS_MAX: u32 = 12;
const MAX_LINE_BYTES: usize = 64 << 10;

/// A one-off job. The manager removes it when this is dropped.
#[derive(Debug)]
pub struct OneOffJob {
    pub id: String,
    heartbeats: Streamed,
}

impl Client {
    /// Creates a job whose command does not run before the job is started.
    pub async fn create_one_off(
        &self,
        service: &str,
        command: &OneOffCommand,
    ) -> Result<OneOffJob, ClientError> {
        let target = api::services::one_off(service).target();
        let body = serde_json::to_vec(command).map_err(|error| self.broken(false, error.into()))?;
        let sent = self.send(Method::POST, &target, Some(Content::json(body)));
        let response = self.run_with_timeout(false, sent).await?;
        let mut heartbeats = self.streamed(response).await?;
        let mut line = Vec::new();
        while !line.contains(&b'\n') && line.len() < MAX_LINE_BYTES {
            match self.run_with_timeout(false, heartbeats.next()).await? {
                Some(chunk) => line.extend_from_slice(&chunk),
                None => return Err(self.broken(false, io::ErrorKind::UnexpectedEof.into())),
            }
        }
        let Created { id, .. } = decode(&target, &line)?;
        Ok(OneOffJob { id, heartbeats })
    }
}

impl OneOffJob {
    /// Waits until the connection to the manager is lost.
    pub async fn disconnected(&mut self) {
        let mut silent_periods = 0;
        while silent_periods < SILENT_PERIODS_MAX {
            match timeout(SILENT_PERIOD, self.heartbeats.next()).await {
                Ok(Ok(Some(_))) => silent_periods = 0,
                Ok(_) => return,
                Err(_) => silent_periods += 1,
            }
        }
    }
}
