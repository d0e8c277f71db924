//! The services of a stack: made, or changed where they are not what the files say.

use std::collections::BTreeMap;

use swarmr_api_types::format::word;
use swarmr_api_types::service::UpdateStatus;
use swarmr_api_types::{Created, Service, ServiceUpdated};
use swarmr_compose::{IMAGE, filled, same};
use swarmr_spec::difference::differences;
use swarmr_spec::{Mode, ServiceSpec, validate};

use super::DeployError;
use super::change::{Journal, Verb};
use crate::{Client, target};

/// A change is made anew when somebody else's comes between.
const ATTEMPTS: usize = 8;

/// A service that was to be as the files say, to be waited for.
#[derive(Debug)]
pub struct Settled {
    pub id: String,
    pub name: String,
    /// The update status that says nothing of what is waited for; `None` where every one does.
    pub before: Option<Option<UpdateStatus>>,
    /// It was as it should be, and so it stays: there is nothing to wait for.
    pub rests: bool,
}

/// Makes or changes one service; `networks` are the names of networks by their ids.
pub async fn place(
    client: &Client,
    spec: ServiceSpec,
    there: Option<&Service>,
    networks: &BTreeMap<String, String>,
    journal: &mut Journal<'_>,
) -> Result<Settled, DeployError> {
    let name = spec.name.clone();
    let what = format!("service {name}");
    let Some(there) = there else {
        let mut id = String::new();
        if journal.begin(Verb::Create, &what, "")? {
            let target = target(&["services", "create"], &[]);
            let created: Created = client.post(&target, &spec).await?;
            warn(journal, &spec, &created.warnings);
            id = created.id;
        }
        return Ok(Settled {
            id,
            name,
            before: None,
            rests: false,
        });
    };
    let mut settled = Settled {
        id: there.id.to_string(),
        name: name.clone(),
        before: Some(there.update_status.clone()),
        rests: false,
    };
    let mut service = there.clone();
    for attempt in 1.. {
        let (old, new) = comparable(&spec, &service, networks);
        if same(&old, &new) {
            // What goes on is somebody else's doing, and its end counts.
            settled.before = settled.before.filter(|before| !goes_on(before.as_ref()));
            settled.rests = rests(there);
            return Ok(settled);
        }
        if attempt == 1 && !journal.begin(Verb::Update, &what, &told(&old, &new))? {
            break;
        }
        let version = service.meta.version.index.to_string();
        let update = target(
            &["services", &settled.id, "update"],
            &[("version", &version)],
        );
        match client.post::<_, ServiceUpdated>(&update, &new).await {
            Ok(updated) => {
                warn(journal, &spec, &updated.warnings.unwrap_or_default());
                break;
            }
            Err(error) if error.is_stale() && attempt < ATTEMPTS => {
                let again = target(&["services", &settled.id], &[]);
                service = client.get(&again).await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(settled)
}

fn goes_on(update: Option<&UpdateStatus>) -> bool {
    update.is_some_and(|update| !word(&update.state).ends_with("completed"))
}

/// Whether all its tasks run; a job that is not changed is not run again.
fn rests(service: &Service) -> bool {
    let status = service.service_status.unwrap_or_default();
    let all_run = status.running_tasks >= status.desired_tasks;
    service.spec.mode.is_job() || (all_run && !goes_on(service.update_status.as_ref()))
}

/// What changes, in a few words.
fn told(old: &ServiceSpec, new: &ServiceSpec) -> String {
    let (mut old, new) = (filled(old), filled(new));
    // The label says again what the image does.
    if let Some(image) = new.labels.get(IMAGE) {
        old.labels.insert(IMAGE.to_owned(), image.clone());
    }
    differences(&old, &new).join(", ")
}

fn warn(journal: &Journal<'_>, spec: &ServiceSpec, warnings: &[String]) {
    // The loader has already reported these, with their file and line.
    let known: Vec<String> = validate::warnings(spec)
        .iter()
        .map(ToString::to_string)
        .collect();
    for warning in warnings.iter().filter(|it| !known.contains(it)) {
        journal.say(&format!("warning: {}: {warning}", spec.name));
    }
}

/// What there is, with networks by name, and what is wanted, with what the files leave open as it is.
fn comparable(
    wanted: &ServiceSpec,
    there: &Service,
    networks: &BTreeMap<String, String>,
) -> (ServiceSpec, ServiceSpec) {
    let (mut old, mut new) = (ServiceSpec::clone(&there.spec), wanted.clone());
    for network in &mut old.task_template.networks {
        if let Some(name) = networks.get(&network.target) {
            network.target.clone_from(name);
        }
    }
    old.task_template
        .networks
        .sort_by(|left, right| left.target.cmp(&right.target));
    new.task_template.force_update = old.task_template.force_update;
    // Scaling by hand holds where the file names no number. A service that scales by itself has only begun with it.
    let scales = old.autoscale().is_some() && new.autoscale().is_some();
    if let (Mode::Replicated(old), Mode::Replicated(new)) = (&old.mode, &mut new.mode) {
        new.replicas = new.replicas.filter(|_| !scales).or(old.replicas);
    }
    // Docker's client adds the digest that a registry gave for the same image.
    let (old_image, image) = (
        &old.task_template.container_spec.image,
        &mut new.task_template.container_spec.image,
    );
    let added = old_image.strip_prefix(image.as_str());
    if added.is_some_and(|rest| {
        rest.starts_with("@sha256:") || (rest.is_empty() && image.contains('@'))
    }) {
        image.clone_from(old_image);
        let platforms = |spec: &ServiceSpec| spec.task_template.placement().platforms;
        if platforms(&new).is_empty() {
            let platforms = platforms(&old);
            new.task_template
                .placement
                .get_or_insert_default()
                .platforms = platforms;
        }
    }
    (old, new)
}
