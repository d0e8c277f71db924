//! A workload whose task is paused while it has no clients.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::eventually;

use super::model::Violation;
use super::run::Run;
use super::workload::Workload;
use crate::cluster::helpers::WAIT_LIMIT;

const PORT: u16 = 5432;

impl Run {
    /// Waits until the cluster shows the workload as paused, and its engine agrees.
    pub(super) fn let_idle(&mut self, workload: Workload) -> Result<()> {
        let service = workload.service();
        if self.idle.replace(workload).is_none() {
            let update = format!(
                "swarmr service update --publish-add {PORT}:{PORT} \
                 --autoscale min=0,max=1,idle=pause,scale-down-after=3s {service}"
            );
            self.command_within(0, &update, WAIT_LIMIT)?.ok()?;
        }
        let paused = eventually("the task is paused", WAIT_LIMIT, || {
            let list = format!("swarmr service ls --filter name={service}");
            let listed = self.cluster.run(&list, WAIT_LIMIT)?.ok()?;
            ensure!(listed.contains("(paused)"), "{listed}");
            let containers = self.containers(workload);
            let is_paused = matches!(&containers[..], [(_, it)] if it.is_paused);
            ensure!(is_paused, "{containers:?}");
            Ok(())
        });
        paused.context(Violation::NotConverged)
    }

    /// Connects to the workload if it may be paused. Rows are written from inside its container,
    /// which does not wake it.
    pub(super) fn wake(&self, workload: Workload) {
        if self.idle == Some(workload) {
            let host = &self.cluster.hosts[0];
            let server = SocketAddr::from((host.address(), PORT));
            // If this fails, so does the write that follows.
            let _ =
                host.inside(|| Ok(TcpStream::connect_timeout(&server, Duration::from_secs(1))?));
        }
    }
}
