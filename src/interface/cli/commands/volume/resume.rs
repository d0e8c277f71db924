//! After a restore: waits for the services that need the data, and repeats the migrations that it lacks.

use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use swarmr_api_types::task_reason::TaskReason;
use swarmr_api_types::volume::{Volume, VolumeList};
use swarmr_api_types::{Service, Task};
use swarmr_client::api;
use swarmr_client::deploy::runs_once;
use swarmr_compose::references::files_of;
use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{Nanos, NodeId, ServiceSpec, Timestamp, parse};

use crate::commands::service::action;
use crate::commands::stack::log_tail::failed_task_log;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::word;
use crate::progress::{self, Operation, ProgressFlags};

const START_TIMEOUT: Nanos = Nanos::from_secs(600);
const IMAGE_RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct ResumeFlags {
    /// Exit once the data is restored, without waiting for services or repeating migrations
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait for each service afterwards [default: 10m, and no limit for a migration]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, conflicts_with = "detach")]
    wait_timeout: Option<Nanos>,
}

pub(super) struct Restored {
    pub(super) volume: String,
    pub(super) node: Option<NodeId>,
    /// The backup's short ID and time. `None` for an archive, which may be of any age.
    pub(super) backup: Option<(String, Timestamp)>,
}

impl Restored {
    fn is_unused_copy_of(&self, volume: &Volume) -> bool {
        volume
            .node_id
            .zip(self.node)
            .is_some_and(|(bound, own)| bound != own)
    }

    fn predates(&self, change: Timestamp) -> bool {
        self.backup.as_ref().is_none_or(|(_, time)| *time < change)
    }
}

/// In the order of their turns, unless a dependency requires another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    VolumeUser,
    Migration,
    Dependant,
}

type Step<'a> = (Role, &'a Service);

pub(super) async fn run(
    context: &Context,
    restored: &Restored,
    flags: &ResumeFlags,
) -> Result<(), Failure> {
    let volume = &restored.volume;
    let summary = format!("volume {volume} was restored, but its services are not ready");
    let result = resume(context, restored, flags, !flags.detach).await;
    result.map_err(|failure| failure.about(&summary))
}

/// Requests the migrations, and waits for nothing.
pub(super) async fn after_undelete(context: &Context, volume: &str) -> Result<(), Failure> {
    let restored = Restored {
        volume: volume.to_owned(),
        node: None,
        backup: None,
    };
    let flags = ResumeFlags {
        detach: true,
        wait_timeout: None,
    };
    let summary = format!("volume {volume} is back, but its migration was not requested");
    let result = resume(context, &restored, &flags, true).await;
    result.map_err(|failure| failure.about(&summary))
}

async fn resume(
    context: &Context,
    restored: &Restored,
    flags: &ResumeFlags,
    migrates: bool,
) -> Result<(), Failure> {
    let mut services = context.call(api::services::list()).await?;
    // Nothing starts a bare pod or a one-off job again.
    services.retain(|service| {
        !service.spec.is_workload_of(WorkloadKind::Pod) && !service.spec.is_one_off()
    });
    let mut users = Vec::from_iter(
        services
            .iter()
            .filter(|service| service.spec.may_mount_volume(&restored.volume)),
    );
    if users.is_empty() {
        return Ok(());
    }
    let VolumeList { volumes, .. } = context.call(api::volumes::list()).await?;
    let unlisted = Volume {
        name: restored.volume.clone(),
        ..Volume::default()
    };
    let volume = volumes
        .iter()
        .find(|volume| volume.name == restored.volume)
        .unwrap_or(&unlisted);
    users.retain(|service| mounts(service, volume));
    if users.is_empty() || restored.is_unused_copy_of(volume) {
        return Ok(());
    }
    let stacks = Vec::from_iter(users.iter().filter_map(|user| user.spec.stack()));
    let members = Vec::from_iter(services.iter().filter(|service| {
        service
            .spec
            .stack()
            .is_some_and(|stack| stacks.contains(&stack))
    }));
    let has_newer_secret = warn_of_newer_secrets(context, restored, &users).await?;
    let related = [users.as_slice(), &members].concat();
    let migrates = migrates && !lacks_another_volume(context, restored, &related, &volumes);
    let is_in_use = !users.iter().copied().all(is_off);
    let waits = migrates && is_in_use && !flags.detach;

    let mut steps = Vec::new();
    for &service in &members {
        let name = &service.spec.name;
        if !runs_once(&service.spec, members.iter().map(|other| &*other.spec)) {
            continue;
        }
        // A job that nothing waits for may send mail or import data, so it is not repeated unasked.
        let is_awaited = services.iter().flat_map(dependencies).any(|dependency| {
            dependency.service == *name && dependency.condition == Condition::Completed
        });
        let is_blocked = services
            .iter()
            .any(|other| depends_on(service, other) && is_off(other));
        let can_run = migrates && is_awaited && !is_off(service);
        let last = last_task(context, service).await?;
        // Its tasks may have been removed with their node.
        let has_run = last
            .as_ref()
            .is_none_or(|task| restored.predates(task.status.timestamp));
        if is_awaited && was_skipped(service, last.as_ref()) && !has_run && !has_newer_secret {
            context.say(&format!(
                "warning: {name} is not repeated: a rollback has skipped it, and this backup may have a \
                 newer schema. If it has an older one, run {}.",
                repeat_command(service)
            ));
        } else if can_run && waits && !is_blocked {
            steps.push((Role::Migration, service));
        } else if can_run && (is_blocked || is_in_use) {
            if !(is_blocked && has_unfinished_run(service)) {
                request_run(context, service).await?;
            }
            context.say(&format!(
                "{name} runs again once the services that it depends on run. The next deployment waits \
                 for it, and retries it if it has failed or timed out."
            ));
        } else if has_run || is_awaited {
            let reason = if has_run {
                "has run since this backup"
            } else {
                "may not have run on this data"
            };
            context.say(&format!(
                "warning: {name} {reason}, and is not repeated now. If the deployed code \
                 needs its changes, run {} once its database runs.",
                repeat_command(service)
            ));
        }
    }
    if !waits {
        return Ok(());
    }
    add_services(&mut steps, &services, volume);
    let others = Vec::from_iter(steps.iter().map(|&(_, service)| service).filter(|service| {
        !service.spec.mode.is_job()
            && !runs_once(&service.spec, services.iter().map(|other| &*other.spec))
    }));
    follow(context, restored, steps, flags).await?;
    warn_of_completed(context, &others).await
}

/// A seeder must stay completed, but a database or a worker can exit with 0 too.
async fn warn_of_completed(context: &Context, services: &[&Service]) -> Result<(), Failure> {
    for service in services {
        let last = last_task(context, service).await?;
        if last.is_some_and(|task| word(&task.status.state) == "complete") {
            context.say(&format!(
                "warning: {} has exited with 0 and is not restarted. If it must run, run {}.",
                service.spec.name,
                repeat_command(service)
            ));
        }
    }
    Ok(())
}

fn mounts(service: &Service, volume: &Volume) -> bool {
    // Only the daemon expands the names of each slot's volumes, such as a StatefulSet's claims.
    volume.services.contains(&service.spec.name)
        || service
            .spec
            .named_volumes()
            .any(|mount| mount.source == volume.name)
}

fn is_off(service: &Service) -> bool {
    service.swarmr.stopped || service.spec.replicas() == Some(0)
}

fn dependencies(service: &Service) -> impl Iterator<Item = &Dependency> {
    service
        .spec
        .swarmr
        .iter()
        .flat_map(|extension| &extension.depends_on)
}

fn depends_on(service: &Service, other: &Service) -> bool {
    dependencies(service).any(|dependency| dependency.service == other.spec.name)
}

fn repeat_command(service: &Service) -> String {
    format!("\"swarmr service update --force {}\"", service.spec.name)
}

/// Returns whether there are any.
async fn warn_of_newer_secrets(
    context: &Context,
    restored: &Restored,
    users: &[&Service],
) -> Result<bool, Failure> {
    let used = Vec::from_iter(users.iter().flat_map(|user| files_of(&user.spec)));
    if used.is_empty() || restored.backup.is_none() {
        return Ok(false);
    }
    let mut secrets = context.call(api::secrets::list()).await?;
    secrets.retain(|secret| {
        restored.predates(secret.meta.updated_at) && used.contains(&secret.spec.name)
    });
    for secret in &secrets {
        let name = &secret.spec.name;
        context.say(&format!(
            "warning: secret {name} is newer than this backup. If it is a database's password, set it in \
             the restored database again."
        ));
    }
    Ok(!secrets.is_empty())
}

/// An application that has lost several volumes starts only after the last restore.
fn lacks_another_volume(
    context: &Context,
    restored: &Restored,
    services: &[&Service],
    volumes: &[Volume],
) -> bool {
    let lost = volumes.iter().find(|volume| {
        volume.is_lost()
            && volume.name != restored.volume
            && services.iter().any(|service| mounts(service, volume))
    });
    if let Some(volume) = lost {
        let name = &volume.name;
        context.say(&format!(
            "warning: not waiting for the services, because volume {name} is still lost"
        ));
    }
    lost.is_some()
}

async fn last_task(context: &Context, service: &Service) -> Result<Option<Task>, Failure> {
    let filters = [("service".to_owned(), service.id.to_string())];
    let tasks = context.call(api::tasks::list().filters(&filters)).await?;
    Ok(tasks.into_iter().max_by_key(|task| task.meta.created_at))
}

/// A rollback gives a migration its earlier spec without a task.
fn was_skipped(service: &Service, last: Option<&Task>) -> bool {
    last.is_some_and(|task| task.spec.container_spec != service.spec.task_template.container_spec)
}

/// Adds the services that use the volume, and all that depend on a step, also through others.
fn add_services<'a>(steps: &mut Vec<Step<'a>>, services: &'a [Service], volume: &Volume) {
    while let Some(service) = services.iter().find(|service| {
        !is_off(service)
            && steps.iter().all(|(_, added)| added.id != service.id)
            && (mounts(service, volume)
                || steps.iter().any(|(_, added)| depends_on(service, added)))
    }) {
        let role = if mounts(service, volume) {
            Role::VolumeUser
        } else {
            Role::Dependant
        };
        steps.push((role, service));
    }
    steps.sort_by_key(|(role, _)| *role);
}

async fn follow(
    context: &Context,
    restored: &Restored,
    mut steps: Vec<Step<'_>>,
    flags: &ResumeFlags,
) -> Result<(), Failure> {
    while !steps.is_empty() {
        let unblocked = steps
            .iter()
            .position(|(_, service)| !steps.iter().any(|(_, other)| depends_on(service, other)));
        let index = unblocked.unwrap_or(0);
        let (role, service) = steps[index];
        if let Err(mut failure) = run_step(context, restored, role, service, flags).await {
            if !matches!(failure.exit, Exit::Interrupted | Exit::TimedOut)
                && let Some(log) = failed_task_log(context, &service.id.to_string()).await
            {
                failure.message.push(&log);
            }
            return Err(failure
                .about(&service.spec.name)
                .next(advice(service, &steps)));
        }
        steps.remove(index);
    }
    Ok(())
}

/// Repeats the step while the service lacks its image, because the cluster may still be restoring that.
async fn run_step(
    context: &Context,
    restored: &Restored,
    role: Role,
    service: &Service,
    flags: &ResumeFlags,
) -> Result<(), Failure> {
    let deadline = Instant::now() + flags.wait_timeout.unwrap_or(START_TIMEOUT).to_std();
    let flags = ProgressFlags::new(None, false, flags.wait_timeout);
    loop {
        let result = match role {
            Role::Migration => migrate(context, restored, service, &flags).await,
            _ if service.spec.mode.is_job() => Ok(()),
            _ => wait(context, service, &flags).await,
        };
        let Err(failure) = result else {
            return Ok(());
        };
        let may_retry = restored.backup.is_some()
            && !matches!(failure.exit, Exit::Interrupted | Exit::TimedOut)
            && Instant::now() + IMAGE_RETRY_DELAY < deadline;
        if !may_retry || !lacks_image(context, service).await? {
            return Err(failure);
        }
        context.say(&format!(
            "{} has no image yet. A built one may still be on its way from the backup.",
            service.spec.name
        ));
        tokio::select! {
            () = tokio::time::sleep(IMAGE_RETRY_DELAY) => {}
            _ = tokio::signal::ctrl_c() => return Err(Failure::new(Exit::Interrupted, "interrupted")),
        }
    }
}

/// Returns whether the service's last failure was that of a pull.
async fn lacks_image(context: &Context, service: &Service) -> Result<bool, Failure> {
    let filters = [("service".to_owned(), service.id.to_string())];
    let tasks = context.call(api::tasks::list().filters(&filters)).await?;
    Ok(tasks
        .iter()
        .filter(|task| matches!(word(&task.status.state).as_str(), "rejected" | "failed"))
        .max_by_key(|task| task.meta.created_at)
        .is_some_and(|task| task.reason() == Some(TaskReason::PullFailed)))
}

async fn wait(context: &Context, service: &Service, flags: &ProgressFlags) -> Result<(), Failure> {
    let name = &service.spec.name;
    context.say(&format!("Waiting for {name}."));
    let mut operation = Operation::update(service.update_status.clone());
    // The others may have crashed only because their database was away.
    if dependencies(service).next().is_none() {
        operation = operation.failing_on_crash_loop();
    }
    progress::wait(context, name, operation, &flags.or_timeout(START_TIMEOUT)).await
}

async fn migrate(
    context: &Context,
    restored: &Restored,
    service: &Service,
    flags: &ProgressFlags,
) -> Result<(), Failure> {
    let name = &service.spec.name;
    let same = match &restored.backup {
        Some((id, _)) => format!("with --id {id}"),
        None => "from the same archive".to_owned(),
    };
    context.say(&format!(
        "Running {name} again, so that the data fits the deployed release."
    ));
    if !was_skipped(service, last_task(context, service).await?.as_ref()) {
        context.say(&format!(
            "If that release's migration is what you want to undo, run \"swarmr rollback\" first, and then \
             restore again {same}."
        ));
    }
    let before = request_run(context, service).await?;
    let operation = Operation::update(before.update_status).awaiting_completion();
    progress::wait(context, name, operation, flags).await
}

fn has_unfinished_run(service: &Service) -> bool {
    service
        .update_status
        .as_ref()
        .is_some_and(|update| update.state.is_paused() || update.state.is_active())
}

/// Returns the service as it was before.
async fn request_run(context: &Context, service: &Service) -> Result<Service, Failure> {
    let id = service.id.to_string();
    let before = context.call(api::services::inspect(&id)).await?;
    if before.spec.mode.is_job() {
        let run = api::services::run(&id).json(&json!({}));
        context.client.execute(run).await?;
    } else if has_unfinished_run(&before) {
        // A restart keeps the release's spec, but is refused while an earlier attempt is unfinished.
        let mut spec = ServiceSpec::clone(&before.spec);
        spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
        let version = before.meta.version.index.to_string();
        let request = api::services::update(&id).version(&version).json(&spec);
        context.client.execute(request).await?;
    } else {
        action::request(context, &id, "restart", &[]).await?;
    }
    Ok(before)
}

fn advice(service: &Service, unfinished: &[Step<'_>]) -> String {
    let name = &service.spec.name;
    let advice = format!(
        "See \"swarmr service ps {name}\" and \"swarmr service logs {name}\". A restored database has the \
         passwords of its backup: set any newer ones in it with \"swarmr service exec\"."
    );
    let migrations = unfinished
        .iter()
        .filter(|(role, _)| *role == Role::Migration);
    let commands = Vec::from_iter(migrations.map(|(_, migration)| repeat_command(migration)));
    if commands.is_empty() {
        return format!(
            "{advice} If it is not restarted, {} runs it again.",
            repeat_command(service)
        );
    }
    format!("{advice} Then finish with {}.", commands.join(" and "))
}
