//! Fills in what a service is where its spec is silent, so that nothing else has to infer it.

use swarmr_spec::ServiceSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::extension::{OnRollback, ServiceKind};
use swarmr_state::objects::migration::{Awaited, defaults_to_job};

use super::Planner;

/// Words in the names of volumes and directories with generated files.
const ASSET_NAMES: [&str; 6] = ["assets", "dist", "html", "public", "static", "staticfiles"];

impl Planner<'_> {
    pub(super) fn declare_kinds(&mut self, specs: &mut [ServiceSpec]) {
        let awaited = Awaited::by(specs.iter());
        for index in 0..specs.len() {
            self.keep_finished(&mut specs[index]);
            let spec = &specs[index];
            if defaults_to_job(spec) && !awaited.contains(spec) && !self.stays_server(spec) {
                specs[index].swarmr.get_or_insert_default().kind = Some(ServiceKind::Job);
            }
            let spec = &specs[index];
            if spec.on_rollback().is_none()
                && awaited.runs_once(spec)
                && generates_files(spec, specs)
            {
                specs[index].swarmr.get_or_insert_default().on_rollback = Some(OnRollback::Run);
            }
        }
    }

    /// Only `swarmr deploy` writes out its default policy. Without it, a finished seeder would run for ever.
    fn keep_finished(&self, spec: &mut ServiceSpec) {
        let policy = &mut spec.task_template.restart_policy;
        if policy.is_none()
            && let Some(stored) = self.state.service_named(&spec.name)
            && !self.state.is_job(stored)
            && self.state.is_done(stored)
        {
            policy.clone_from(&stored.spec.task_template.restart_policy);
        }
    }

    /// Docker's client and format level 5 declare no kind. What they have deployed may be a worker, and
    /// becomes a job only once it has completed.
    fn stays_server(&self, spec: &ServiceSpec) -> bool {
        self.state.service_named(&spec.name).is_some_and(|stored| {
            defaults_to_job(&stored.spec)
                && !self.state.is_job(stored)
                && (self.state.must_run(stored) || !self.state.has_completed(stored))
        })
    }
}

/// Returns whether a job only generates files for others, as `collectstatic` does. It has no dependency,
/// and its volumes are named like assets and only read by the others. A database can be read-only too.
fn generates_files(spec: &ServiceSpec, specs: &[ServiceSpec]) -> bool {
    let is_only_read = |volume: &Mount| {
        let mut mounts = specs
            .iter()
            .filter(|other| other.name != spec.name)
            .flat_map(ServiceSpec::named_volumes)
            .filter(|mount| mount.source == volume.source)
            .peekable();
        mounts.peek().is_some() && mounts.all(|mount| mount.read_only)
    };
    let mut written = spec.mounts().filter(|mount| !mount.read_only).peekable();
    spec.depends_on().is_empty()
        && written.peek().is_some()
        && written.all(|mount| {
            mount.is_named_volume() && has_asset_name(spec, mount) && is_only_read(mount)
        })
}

fn has_asset_name(spec: &ServiceSpec, mount: &Mount) -> bool {
    let stack = spec.stack().unwrap_or_default();
    let volume = mount.source.strip_prefix(stack).unwrap_or(&mount.source);
    let directory = mount.target.trim_end_matches('/').rsplit('/').next();
    let names = [volume].into_iter().chain(directory);
    let mut words = names.flat_map(|name| name.split(|letter: char| !letter.is_ascii_alphabetic()));
    words.any(|word| ASSET_NAMES.contains(&word))
}
