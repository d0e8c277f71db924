//! Backups and restores of a volume on any node, as tar streams.
//!
//! The volume's node reads and writes the files. This manager relays the archive, writes the audit
//! record, and stops and starts services. Each request runs in its own tokio task, so that services
//! are started again even if the client disconnects.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use swarmr_api_types::volume_archive::{ARCHIVE_TYPE, VolumeRestored, WARNING_HEADER};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_http_server::upload::Upload;
use swarmr_io::framing;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::volume::{ARCHIVE_CHUNK_BYTES, ArchiveError, ArchiveMessage, Quiesce};
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::service::Mode;
use swarmr_spec::{NodeId, ServiceId, TaskId};
use swarmr_state::command::ServiceAction;
use swarmr_state::objects::migration::may_run_once;
use swarmr_state::objects::volume::{Affinity, BindCause, Binding, CopyRecord, VolumeAction};
use swarmr_state::{Op, Service, State};
use tokio::io::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::deletion::{change, supersede_replicas};
use super::siblings::check_siblings;
use crate::HandlerResult;
use crate::context::Api;

/// Deadline for the tasks that use the volume to stop, including their grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a node may take to report the copy that a restore has created or completed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of attempts to start a stopped service again. Together they take longer than a leader
/// election.
const START_ATTEMPTS: u32 = 10;
const START_RETRY: Duration = Duration::from_secs(1);
/// How long the rest of a rejected upload is read and discarded, so that the client receives the
/// error response instead of a connection reset.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of archive chunks that are buffered for the client.
const QUEUE: usize = 4;

pub(crate) async fn backup(api: &Api, request: Request<Upload>, name: &str) -> HandlerResult {
    let query = Query::parse(request.uri().query());
    let quiesce = match (query.strict_flag("stop")?, query.strict_flag("pause")?) {
        (true, true) => return Err(ApiError::bad_request("use either stop or pause, not both")),
        (true, false) => Quiesce::Stop,
        (false, true) => Quiesce::Pause,
        (false, false) => Quiesce::No,
    };
    let state = api.read().await?;
    let node = locate(&state, name, query.get("node"))?;
    let node = node
        .ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, format!("no such volume: {name}")))?;
    // The archive would look complete, but hold old or other data.
    let is_ambiguous = state.is_binding_stale(name)
        || state.is_volume_diverged(name)
        || state.is_volume_recreated(name);
    if is_ambiguous && query.get("node").is_none_or(str::is_empty) {
        return Err(conflict(format!(
            "the copy that volume {name} is bound to may not have its latest data; see `swarmr status`, and \
             choose a copy with --node"
        )));
    }
    match quiesce {
        Quiesce::No => api.authorize(&change(name, VolumeAction::Backup { node }))?,
        Quiesce::Stop | Quiesce::Pause => api.check_policy(|it| it.change_volume(name)).await?,
    }
    let mut transfer = ArchiveTransfer::connect(api, &state, name, node).await?;
    let (started_sender, started) = oneshot::channel();
    let (chunks, mut body) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        match transfer.begin_backup(quiesce).await {
            Ok(running) => {
                let _ = started_sender.send(Ok(running));
                let relayed = transfer.relay(&chunks).await;
                let result = transfer.finish(relayed).await;
                if let Err(error) = &result {
                    tracing::warn!(error = error.body.message, "a volume backup failed");
                }
                let _ = chunks.send(result.map(|()| None)).await;
            }
            Err(error) => drop(started_sender.send(transfer.finish(Err(error)).await)),
        }
    });
    let running: Vec<String> = started.await.map_err(internal)??;
    // Only the end marker `Ok(None)` completes the response. An error or a closed channel aborts
    // the connection.
    let frames = stream::poll_fn(move |context| {
        body.poll_recv(context).map(|next| match next {
            Some(Ok(chunk)) => chunk.map(|chunk| Ok(Frame::data(chunk))),
            Some(Err(error)) => Some(Err(error.body.message.into())),
            None => Some(Err("the backup was interrupted".into())),
        })
    });
    let mut response: Response<crate::Body> = Response::new(StreamBody::new(frames).boxed_unsync());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(ARCHIVE_TYPE));
    if quiesce == Quiesce::No && !running.is_empty() {
        let warning = format!(
            "volume {name} is in use by {}, so the backup may be inconsistent; use --stop or --pause",
            api.conceal(&running.join(", "))
        );
        headers.insert(WARNING_HEADER, warning.parse().map_err(internal)?);
    }
    Ok(response)
}

pub(crate) async fn restore(api: &Api, request: Request<Upload>, name: &str) -> HandlerResult {
    let query = Query::parse(request.uri().query());
    let api = api.clone();
    let name = name.to_owned();
    let mut body = request.into_body();
    let (done, result) = oneshot::channel();
    tokio::spawn(async move {
        let _ = done.send(restore_from(&api, &name, &query, &mut body).await);
        let discard = async { while let Some(Ok(_)) = body.frame().await {} };
        let _ = timeout(DISCARD_TIMEOUT, discard).await;
    });
    reply::ok(&result.await.map_err(internal)??)
}

async fn restore_from(
    api: &Api,
    name: &str,
    query: &Query,
    body: &mut Upload,
) -> Result<VolumeRestored, ApiError> {
    let stop = query.strict_flag("stop")?;
    let force = query.strict_flag("force")?;
    let state = api.read().await?;
    let node = restore_node(&state, name, query.get("node"))?;
    // Refuse before the upload. The operation is authorized again when it is recorded.
    api.authorize(&change(name, VolumeAction::Restore { node }))?;
    check_siblings(&state, name, node, None)?;
    let stop = stop || is_stopping(&state, name);
    let mut transfer = ArchiveTransfer::connect(api, &state, name, node).await?;
    let restored = transfer.restore(stop, force, body).await;
    transfer.end_restore(restored).await
}

/// Returns whether a volume's services are stopped, but some of their tasks have not ended yet.
/// `service stop` does not wait for them, so a restore does.
pub(super) fn is_stopping(state: &State, name: &str) -> bool {
    let is_stopped = |service: &Service| service.stopped && service.suspended_by.is_none();
    let tasks = Vec::from_iter(state.volume_tasks(name).filter(|(it, _)| !it.has_ended()));
    let users = state.volume_users(name);
    !tasks.is_empty()
        && users
            .iter()
            .all(|(service, _)| is_stopped(service) || stays_finished_after_restore(state, service))
        && tasks
            .iter()
            .all(|(task, _)| state.service(task.service).is_some_and(|it| is_stopped(it)))
}

/// Returns whether a restore leaves a finished service alone. A seeder would overwrite the restored data,
/// and the client repeats a migration in its turn. A server that has failed may work with that data.
pub(super) fn stays_finished_after_restore(state: &State, service: &Service) -> bool {
    let has_failed = || {
        let tasks = state.newest_tasks(service.id);
        tasks.values().any(|task| task.has_failed())
    };
    let may_be_one_shot = state.runs_once(service)
        || (may_run_once(&service.spec) && !state.is_long_running(service));
    state.has_finished(service) && (may_be_one_shot || !has_failed())
}

/// Chooses the node of a restore as [`locate`] does, or else the cluster's only node.
pub(super) fn restore_node(
    state: &State,
    name: &str,
    requested: Option<&str>,
) -> Result<NodeId, ApiError> {
    let only_node = state.nodes().next().filter(|_| state.nodes().count() == 1);
    let node = locate(state, name, requested)?.or(only_node.map(|node| node.id));
    node.ok_or_else(|| {
        ApiError::bad_request(format!(
            "no node has volume {name}; choose one for it with --node"
        ))
    })
}

pub(super) fn check_name(name: &str) -> Result<(), ApiError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let has_valid_start = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if !has_valid_start || !name.bytes().all(is_allowed) || name.len() > 255 {
        return Err(ApiError::bad_request(format!(
            "invalid volume name {name:?}: expected letters, digits, '_', '.' and '-', starting with a letter or digit"
        )));
    }
    Ok(())
}

/// Chooses the volume's node: the requested one, else the one that the volume is bound to, else
/// the only one that has the volume. Returns `None` if no node has it.
fn locate(state: &State, name: &str, requested: Option<&str>) -> Result<Option<NodeId>, ApiError> {
    check_name(name)?;
    if let Some(node) = requested.filter(|node| !node.is_empty()) {
        return Ok(Some(state.find_node(node)?.id));
    }
    if let Some(bound) = state.volume_node(name) {
        return Ok(Some(bound));
    }
    match state.volume_holders(name)[..] {
        [] => Ok(None),
        [only] => Ok(Some(only)),
        ref several => {
            let hosts: Vec<String> = several
                .iter()
                .map(|it| state.volume_host(name, *it))
                .collect();
            Err(ApiError::bad_request(format!(
                "volume {name} exists on the nodes {}; choose one with --node",
                hosts.join(", ")
            )))
        }
    }
}

/// One backup or restore.
pub(super) struct ArchiveTransfer {
    api: Api,
    name: String,
    node: NodeId,
    hostname: String,
    reader: ReadHalf<Pipe>,
    writer: WriteHalf<Pipe>,
    /// The services that [`Self::finish`] starts again.
    stopped: Vec<(ServiceId, String)>,
    /// This manager. `None` if it has left the cluster.
    suspending_manager: Option<NodeId>,
    /// Another node that the volume is bound to, and on which it is lost. A restore takes the binding over.
    pub(super) lost_node: Option<NodeId>,
    /// The volume's binding when the request began.
    binding: Option<Binding>,
}

/// A piece of an archive, or `None` at its successful end.
type Chunk = Result<Option<Bytes>, ApiError>;

impl ArchiveTransfer {
    pub(super) async fn connect(
        api: &Api,
        state: &State,
        name: &str,
        node: NodeId,
    ) -> Result<Self, ApiError> {
        let hostname = state.volume_host(name, node);
        let stream = api.control.reach_volumes(node).await;
        let (reader, writer) =
            tokio::io::split(stream.map_err(|why| node_unreachable(&hostname, why))?);
        Ok(Self {
            api: api.clone(),
            name: name.to_owned(),
            node,
            hostname,
            reader,
            writer,
            stopped: Vec::new(),
            suspending_manager: api.here(),
            lost_node: None,
            binding: state.volume_binding(name).cloned(),
        })
    }

    pub(super) async fn send(&mut self, message: &ArchiveMessage) -> Result<(), ApiError> {
        let sent = framing::send(&mut self.writer, message).await;
        sent.map_err(|error| node_unreachable(&self.hostname, error))
    }

    pub(super) async fn receive(&mut self) -> Result<ArchiveMessage, ApiError> {
        let (status, reason) = match framing::receive(&mut self.reader).await {
            Err(error) => return Err(node_unreachable(&self.hostname, error)),
            Ok(ArchiveMessage::Error(error)) => match error {
                ArchiveError::Invalid(reason) => return Err(ApiError::bad_request(reason)),
                ArchiveError::NotFound(reason) => (StatusCode::NOT_FOUND, reason),
                ArchiveError::Conflict(reason) => (StatusCode::CONFLICT, reason),
                ArchiveError::Failed(reason) => (StatusCode::INTERNAL_SERVER_ERROR, reason),
            },
            Ok(message) => return Ok(message),
        };
        let reason = format!("node {}: {}", self.hostname, self.api.conceal(&reason));
        Err(ApiError::new(status, reason))
    }

    /// Waits for the node's `Ready`, and returns the running containers that it names.
    pub(super) async fn ready(&mut self) -> Result<Vec<String>, ApiError> {
        match self.receive().await? {
            ArchiveMessage::Ready { running } => Ok(running),
            _ => Err(out_of_order()),
        }
    }

    async fn begin_backup(&mut self, quiesce: Quiesce) -> Result<Vec<String>, ApiError> {
        let volume = self.name.clone();
        let node = self.node;
        self.send(&ArchiveMessage::Backup { volume, quiesce })
            .await?;
        let running = self.ready().await?;
        self.record(VolumeAction::Backup { node }).await?;
        if quiesce == Quiesce::Stop {
            self.stop_services(State::has_finished).await?;
        }
        self.send(&ArchiveMessage::Proceed).await?;
        Ok(running)
    }

    async fn relay(&mut self, chunks: &mpsc::Sender<Chunk>) -> Result<(), ApiError> {
        loop {
            let chunk = match self.receive().await? {
                ArchiveMessage::Data(chunk) => chunk,
                ArchiveMessage::End => return Ok(()),
                _ => return Err(out_of_order()),
            };
            let queued = async {
                let queued = chunks.send(Ok(Some(chunk))).await;
                queued.map_err(|_| std::io::Error::other("the client disconnected"))
            };
            framing::unless_stalled(queued).await.map_err(internal)?;
        }
    }

    async fn restore(
        &mut self,
        stop: bool,
        force: bool,
        body: &mut Upload,
    ) -> Result<(), ApiError> {
        let volume = self.name.clone();
        self.send(&ArchiveMessage::Restore {
            volume,
            stop,
            force,
        })
        .await?;
        self.ready().await?;
        self.upload(body).await?;
        self.ready().await?;
        self.commit_restore(stop).await
    }

    /// Has the node replace the volume's content with the files that it has staged.
    pub(super) async fn commit_restore(&mut self, stop: bool) -> Result<(), ApiError> {
        let node = self.node;
        self.record(VolumeAction::Restore { node }).await?;
        self.check_no_failover()?;
        if stop {
            self.stop_services(stays_finished_after_restore).await?;
        }
        self.send(&ArchiveMessage::Proceed).await?;
        if self.receive().await? != ArchiveMessage::Proceed {
            return Err(out_of_order());
        }
        supersede_replicas(&self.api, &self.name, node).await?;
        self.check_no_failover()?;
        // If the volume is still lost, or this copy was marked as outdated when the volume was released,
        // bind the volume to it. Otherwise tasks would avoid the restored data.
        let state = self.api.control.local_state();
        let needs_binding = match state.volume_node(&self.name) {
            Some(bound) => self.lost_node == Some(bound) && state.is_volume_lost(&self.name),
            None => self.lost_node.is_some() || state.is_outdated_copy(&self.name, node),
        };
        if needs_binding {
            // After a timeout, binding an incomplete copy is refused with the reason.
            self.wait_until_listed().await;
            self.record(VolumeAction::Bind { node }).await?;
        } else if can_bind_only_copy(&state, &self.name, node) {
            self.bind_only_copy().await?;
        }
        Ok(())
    }

    /// Replicas and read-only mounts bind no volume themselves, and would start on empty ones elsewhere.
    async fn bind_only_copy(&mut self) -> Result<(), ApiError> {
        self.wait_until_listed().await;
        let state = self.api.control.local_state();
        let bind = change(&self.name, VolumeAction::Bind { node: self.node });
        // A restore on a node that the services exclude is valid, and ends with a warning.
        if can_bind_only_copy(&state, &self.name, self.node)
            && self.api.try_out(&state, &bind).is_ok()
        {
            self.propose(bind).await?;
        }
        Ok(())
    }

    /// Fails if the restore was meant for the volume's tasks, and these have failed over since it began.
    fn check_no_failover(&self) -> Result<(), ApiError> {
        let state = self.api.control.local_state();
        let name = &self.name;
        if let Some((before, now)) = self.binding.as_ref().zip(state.volume_binding(name))
            && (before.node == self.node || self.lost_node.is_some())
            && now.cause == BindCause::Failover
            && now.since != before.since
        {
            return Err(conflict(format!(
                "volume {name} failed over to node {} during the restore, so its tasks do not use the \
                 restored data; restore it again",
                now.hostname
            )));
        }
        Ok(())
    }

    /// Waits until the node has reported a complete copy. Returns `false` after a timeout.
    async fn wait_until_listed(&mut self) -> bool {
        let mut states = self.api.control.watch_state();
        let name = &self.name;
        let node = self.node;
        let listed = states.wait_for(|state| {
            let copy = state.reported_copy(name, node);
            copy.is_some_and(|it| it.record != Some(CopyRecord::Partial))
        });
        matches!(timeout(REPORT_TIMEOUT, listed).await, Ok(Ok(_)))
    }

    /// Starts the services again, and returns the outcome of the restore.
    pub(super) async fn end_restore(
        mut self,
        restored: Result<(), ApiError>,
    ) -> Result<VolumeRestored, ApiError> {
        self.finish(restored).await?;
        // Wait for the node to release the volume, which it does after deleting the previous files. The
        // outcome of that cleanup does not affect the result.
        let _ = self.receive().await;
        // The restore may have created the volume, and the client's next request must find it.
        let is_listed = self.wait_until_listed().await;
        let state = self.api.control.local_state();
        let name = &self.name;
        let hostname = self.hostname;
        let other_node = state.volume_node(name).filter(|bound| *bound != self.node);
        let warning = other_node.map(|bound| {
            format!(
                "tasks use the copy on node {}; run `swarmr volume bind {name} {hostname}` to use this one",
                state.volume_host(name, bound)
            )
        });
        let warning = warning.or_else(|| {
            may_miss_copy(&state, name, self.node).then(|| {
                format!(
                    "volume {name} is not bound, so tasks on other nodes do not get the restored data; \
                     restore it there too, or run `swarmr volume bind {name} {hostname}` to use only this copy"
                )
            })
        });
        let unlisted = (!is_listed).then(|| {
            format!(
                "node {hostname} has not reported the volume yet, so other commands may not find it"
            )
        });
        Ok(VolumeRestored {
            node_id: self.node,
            hostname,
            warnings: warning.into_iter().chain(unlisted).collect(),
        })
    }

    /// Sends the request body to the node. Returns early without an error if the node closes the
    /// stream, because the node's next message gives the reason.
    async fn upload(&mut self, body: &mut Upload) -> Result<(), ApiError> {
        loop {
            let next = async {
                body.frame()
                    .await
                    .transpose()
                    .map_err(std::io::Error::other)
            };
            let frame = framing::unless_stalled(next).await.map_err(|error| {
                ApiError::bad_request(format!("the upload of the archive failed: {error}"))
            })?;
            let Some(frame) = frame else {
                let _ = self.send(&ArchiveMessage::End).await;
                return Ok(());
            };
            let mut data = frame.into_data().unwrap_or_default();
            while !data.is_empty() {
                let chunk = data.split_to(data.len().min(ARCHIVE_CHUNK_BYTES));
                if self.send(&ArchiveMessage::Data(chunk)).await.is_err() {
                    return Ok(());
                }
            }
        }
    }

    async fn record(&mut self, action: VolumeAction) -> Result<(), ApiError> {
        self.propose(change(&self.name, action)).await
    }

    /// Proposes `op` under its own operation ID. The request's idempotency key is not used, because
    /// a stream cannot be replayed.
    async fn propose(&mut self, op: Op) -> Result<(), ApiError> {
        self.api.request.write = None;
        self.api.propose(op).await?;
        Ok(())
    }

    /// Stops the services that use this copy of the volume, and waits until their tasks on its node have ended.
    /// Only its document can stop a Kubernetes workload, so its pods are deleted instead. The node holds
    /// their successors back until the backup or restore ends.
    async fn stop_services(
        &mut self,
        stays_finished: fn(&State, &Service) -> bool,
    ) -> Result<(), ApiError> {
        let state = self.api.control.local_state();
        let (finished, services): (Vec<_>, Vec<_>) =
            services_to_stop(&state, &self.name, self.node)?
                .into_iter()
                .partition(|service| stays_finished(&state, service));
        let pods = pods_to_delete(&state, &self.name, self.node)?;
        for pod in &pods {
            self.api.authorize(&delete_pod(*pod))?;
        }
        for service in &services {
            self.api
                .authorize(&steer(service.id, ServiceAction::Start))?;
        }
        let stop = match self.suspending_manager {
            Some(manager) => ServiceAction::Suspend { manager },
            None => ServiceAction::Stop,
        };
        for service in services {
            // Record the service before stopping it, because a proposal that returns an error may
            // still take effect.
            self.stopped.push((service.id, service.name().to_owned()));
            self.propose(steer(service.id, stop)).await?;
        }
        for pod in &pods {
            match self.propose(delete_pod(*pod)).await {
                Err(error) if error.status == StatusCode::NOT_FOUND => {}
                deleted => deleted?,
            }
        }
        let mut states = self.api.control.watch_state();
        let name = &self.name;
        let node = self.node;
        // A failed node reports no stop, and the services must be free to start after a failover.
        let has_failed = |state: &State| state.node(node).is_none_or(|it| !it.responds());
        let stopped = states.wait_for(|state| {
            has_failed(state)
                || state.volume_tasks(name).all(|(task, _)| {
                    let is_pod = state.spec_of(task).is_some_and(|it| it.is_workload());
                    // The node also holds back the task of a finished service that is updated meanwhile.
                    let is_successor = (is_pod && !pods.contains(&task.id))
                        || finished.iter().any(|service| service.id == task.service);
                    task.node != Some(node) || task.has_ended() || is_successor
                })
        });
        match timeout(STOP_TIMEOUT, stopped).await {
            Ok(Ok(state)) if has_failed(&state) => {
                Err(node_unreachable(&self.hostname, "it stopped responding"))
            }
            Ok(Ok(_)) => Ok(()),
            _ => Err(conflict(format!(
                "the tasks that use volume {name} did not stop within {} s",
                STOP_TIMEOUT.as_secs()
            ))),
        }
    }

    /// Starts the services that this job stopped, whether or not the job succeeded.
    async fn finish<T: Send>(&mut self, mut result: Result<T, ApiError>) -> Result<T, ApiError> {
        for (id, name) in std::mem::take(&mut self.stopped) {
            if let Err(error) = self.start_service(id).await {
                let outcome = result
                    .err()
                    .map_or("the data was copied".to_owned(), |it| it.body.message);
                result = Err(internal(format!(
                    "{outcome}, but service {name} is still stopped: {}. Run `swarmr service start {name}`",
                    error.body.message
                )));
            }
        }
        result
    }

    async fn start_service(&mut self, id: ServiceId) -> Result<(), ApiError> {
        let start = match self.suspending_manager {
            Some(_) => ServiceAction::EndSuspension,
            None => ServiceAction::Start,
        };
        let mut attempts = 1;
        loop {
            match self.propose(steer(id, start)).await {
                Err(error) if error.status == StatusCode::NOT_FOUND => return Ok(()),
                Err(_) if attempts < START_ATTEMPTS => attempts += 1,
                started => return started,
            }
            sleep(START_RETRY).await;
        }
    }
}

/// Returns whether `node` has the only copy of an unbound volume, and all of its tasks can follow it.
fn can_bind_only_copy(state: &State, name: &str, node: NodeId) -> bool {
    state.volume_node(name).is_none()
        && !state.is_network_volume(name)
        && state.volume_holders(name).iter().all(|it| *it == node)
        && state
            .volume_tasks(name)
            .all(|(task, _)| task.node == Some(node) || task.has_ended())
        && state.volume_users(name).iter().all(|(service, used)| {
            let slots = state.slot_volumes(service.id, &service.spec);
            let mut mounted_together = slots.iter().filter(|uses| uses.contains(used)).flatten();
            used.is_local()
                && !service.spec.must_spread()
                && mounted_together.all(|it| it.is_reachable_from(node))
        })
}

/// Returns whether tasks may use an unbound volume on another node than `node`.
fn may_miss_copy(state: &State, name: &str, node: NodeId) -> bool {
    state.volume_node(name).is_none()
        && state.volume_users(name).iter().any(|(service, used)| {
            used.affinity == Affinity::Preferred
                && state.nodes().any(|other| {
                    other.id != node && other.unmet_constraint(&service.spec).is_none()
                })
        })
}

/// Returns the services that are not stopped, and that have a task on `node`'s copy of the volume or whose
/// next task would use that copy.
fn services_to_stop<'a>(
    state: &'a State,
    name: &str,
    node: NodeId,
) -> Result<Vec<&'a Service>, ApiError> {
    let tasks = state.volume_tasks(name).map(|(task, _)| task);
    let live = tasks.filter(|task| task.node == Some(node) && !task.has_ended());
    let live: BTreeSet<ServiceId> = live.map(|task| task.service).collect();
    let users = state.volume_users(name).into_iter();
    let bound = users.filter(|(_, used)| used.bound_node() == Some(node));
    let all: BTreeSet<ServiceId> = bound
        .map(|(service, _)| service.id)
        .chain(live.clone())
        .collect();
    let mut services = Vec::new();
    for service in all.into_iter().filter_map(|id| state.service(id)) {
        let is_job = matches!(
            service.spec.mode,
            Mode::ReplicatedJob(_) | Mode::GlobalJob(_)
        );
        if is_job && live.contains(&service.id) {
            return Err(conflict(format!(
                "job {} is using volume {name}; wait until it has finished",
                service.name()
            )));
        }
        if state.is_running_once(service) && live.contains(&service.id) {
            return Err(conflict(format!(
                "service {} is using volume {name}, and would be interrupted and run again; wait until \
                 its deployment has finished",
                service.name()
            )));
        }
        if !is_job && !service.stopped && !service.spec.is_workload() {
            services.push(service.as_ref());
        }
    }
    Ok(services)
}

/// Returns the pods that use `node`'s copy of the volume.
fn pods_to_delete(state: &State, name: &str, node: NodeId) -> Result<Vec<TaskId>, ApiError> {
    let mut pods = Vec::new();
    for (task, _) in state.volume_tasks(name) {
        let spec = state.spec_of(task).filter(|it| it.is_workload());
        let Some(spec) = spec.filter(|_| task.node == Some(node) && !task.has_ended()) else {
            continue;
        };
        if spec.is_workload_of(WorkloadKind::Pod) {
            return Err(conflict(format!(
                "the pod of {} is using volume {name}, and no controller would create that pod again; \
                 delete it first, or back the volume up with --pause",
                spec.name
            )));
        }
        pods.push(task.id);
    }
    Ok(pods)
}

const fn delete_pod(task: TaskId) -> Op {
    Op::DeleteTask {
        task,
        respect_budget: false,
        force: false,
    }
}

const fn steer(id: ServiceId, steer: ServiceAction) -> Op {
    Op::SteerService { id, steer }
}

fn node_unreachable(hostname: &str, why: impl std::fmt::Display) -> ApiError {
    ApiError::engine_unreachable(format!("cannot reach node {hostname}: {why}"))
}

fn conflict(message: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, message)
}

pub(super) fn internal(error: impl ToString) -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

pub(super) fn out_of_order() -> ApiError {
    internal("the volume's node sent a message out of order")
}
