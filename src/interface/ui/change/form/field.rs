//! The fields of the service form, and their conversion between a spec and text.

use swarmr_api_types::format::{familiar_image, size};
use swarmr_spec::file::FileKind;
use swarmr_spec::parse::{self, ParseError};
use swarmr_spec::service::{Replicated, Resources};
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::State;

use super::extension::{self, edit_budget, edit_options, optional};
use super::{attachments, lists};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Field {
    Name,
    Image,
    Replicas,
    Command,
    Environment,
    Routes,
    Ports,
    Volumes,
    Secrets,
    Configs,
    Networks,
    StartupProbe,
    ReadinessProbe,
    LivenessProbe,
    CpuLimit,
    MemoryLimit,
    CpuReservation,
    MemoryReservation,
    MinAvailable,
    MaxUnavailable,
    Priority,
}

impl Field {
    /// The fields of a new service.
    pub(super) const ALL: [Self; 21] = [
        Self::Name,
        Self::Image,
        Self::Replicas,
        Self::Command,
        Self::Environment,
        Self::Routes,
        Self::Ports,
        Self::Volumes,
        Self::Secrets,
        Self::Configs,
        Self::Networks,
        Self::StartupProbe,
        Self::ReadinessProbe,
        Self::LivenessProbe,
        Self::CpuLimit,
        Self::MemoryLimit,
        Self::CpuReservation,
        Self::MemoryReservation,
        Self::MinAvailable,
        Self::MaxUnavailable,
        Self::Priority,
    ];
    /// The fields of an existing service.
    pub(super) const EDITABLE: [Self; 16] = [
        Self::Image,
        Self::Environment,
        Self::Routes,
        Self::Secrets,
        Self::Configs,
        Self::Networks,
        Self::StartupProbe,
        Self::ReadinessProbe,
        Self::LivenessProbe,
        Self::CpuLimit,
        Self::MemoryLimit,
        Self::CpuReservation,
        Self::MemoryReservation,
        Self::MinAvailable,
        Self::MaxUnavailable,
        Self::Priority,
    ];

    /// Returns the name in the submitted form.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Image => "image",
            Self::Replicas => "replicas",
            Self::Command => "command",
            Self::Environment => "env",
            Self::Routes => "routes",
            Self::Ports => "ports",
            Self::Volumes => "volumes",
            Self::Secrets => "secrets",
            Self::Configs => "configs",
            Self::Networks => "networks",
            Self::CpuLimit => "cpu-limit",
            Self::MemoryLimit => "memory-limit",
            Self::CpuReservation => "cpu-reservation",
            Self::MemoryReservation => "memory-reservation",
            Self::StartupProbe => "startup-probe",
            Self::ReadinessProbe => "readiness-probe",
            Self::LivenessProbe => "liveness-probe",
            Self::MinAvailable => "min-available",
            Self::MaxUnavailable => "max-unavailable",
            Self::Priority => "priority",
        }
    }

    /// Returns the name of the hidden field with the hash of the text that the spec had when the
    /// form was rendered.
    pub(super) fn original(self) -> String {
        format!("original-{}", self.name())
    }

    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Name => "Name",
            Self::Image => "Image",
            Self::Replicas => "Replicas",
            Self::Command => "Command",
            Self::Environment => "Environment",
            Self::Routes => "Routes",
            Self::Ports => "Published ports",
            Self::Volumes => "Volumes",
            Self::Secrets => "Secrets",
            Self::Configs => "Configs",
            Self::Networks => "Networks",
            Self::CpuLimit => "CPU limit",
            Self::MemoryLimit => "Memory limit",
            Self::CpuReservation => "CPU reservation",
            Self::MemoryReservation => "Memory reservation",
            Self::StartupProbe => "Startup probe",
            Self::ReadinessProbe => "Readiness probe",
            Self::LivenessProbe => "Liveness probe",
            Self::MinAvailable => "Minimum available",
            Self::MaxUnavailable => "Maximum unavailable",
            Self::Priority => "Priority",
        }
    }

    /// Returns a description of the syntax, and an example.
    pub(super) const fn hint(self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Self::Name | Self::Replicas => return None,
            Self::Image => ("A name and a tag", "nginx:1.27"),
            Self::Command => ("Replaces the image's command", "serve --port 8080"),
            Self::Environment => ("One NAME=VALUE per line", "LOG_LEVEL=info"),
            Self::Routes => (
                "One HOST[/PATH]=PORT[,OPTION…] per line",
                "shop.example.com=8080",
            ),
            Self::Ports => ("One PUBLISHED:TARGET per line", "8080:80"),
            Self::Volumes => ("One NAME:PATH[:ro] per line", "data:/var/lib/data"),
            Self::Secrets => (
                "One name per line, or options",
                "source=key,target=db_password",
            ),
            Self::Configs => (
                "One name per line, or options",
                "source=site,target=/etc/site.conf",
            ),
            Self::Networks => ("One name per line, or options", "name=backend,alias=api"),
            Self::CpuLimit | Self::CpuReservation => ("In cores", "0.5"),
            Self::MemoryLimit | Self::MemoryReservation => ("With a unit", "512MiB"),
            Self::StartupProbe => (
                "Delays the other probes until it passes",
                "tcp=8080,failures=30",
            ),
            Self::ReadinessProbe => (
                "The task gets traffic only while it passes",
                "http=8080/ready",
            ),
            Self::LivenessProbe => (
                "The container is restarted when it fails",
                "cmd=test -e /run/alive",
            ),
            Self::MinAvailable => ("Tasks that drains and preemption leave running", "2"),
            Self::MaxUnavailable => ("Instead of a minimum", "25%"),
            Self::Priority => ("Higher ones may preempt lower ones", "100"),
        })
    }

    /// Returns whether the field has one item per line.
    pub(super) const fn is_list(self) -> bool {
        matches!(
            self,
            Self::Environment
                | Self::Routes
                | Self::Ports
                | Self::Volumes
                | Self::Secrets
                | Self::Configs
                | Self::Networks
        )
    }

    /// Returns whether the field takes half a row.
    pub(super) fn is_short(self) -> bool {
        self >= Self::CpuLimit
    }

    pub(super) const fn is_required(self) -> bool {
        matches!(self, Self::Name | Self::Image | Self::Replicas)
    }

    /// Returns the field's text for a spec. Fields that only a new service has get their initial
    /// text.
    pub(super) fn read(self, spec: &ServiceSpec, state: &State) -> String {
        let container = &spec.task_template.container_spec;
        let resources = spec.task_template.resources.clone().unwrap_or_default();
        let limits = resources.limits.unwrap_or_default();
        let reservations = resources.reservations.unwrap_or_default();
        let options = extension::options(spec);
        let budget = spec.disruption_budget();
        match self {
            Self::StartupProbe => extension::text(options.and_then(|it| it.startup_probe.as_ref())),
            Self::ReadinessProbe => {
                extension::text(options.and_then(|it| it.readiness_probe.as_ref()))
            }
            Self::LivenessProbe => {
                extension::text(options.and_then(|it| it.liveness_probe.as_ref()))
            }
            Self::MinAvailable => extension::text(budget.and_then(|it| it.min_available.as_ref())),
            Self::MaxUnavailable => {
                extension::text(budget.and_then(|it| it.max_unavailable.as_ref()))
            }
            Self::Priority => extension::text(Some(&spec.priority()).filter(|it| **it != 0)),
            Self::Name | Self::Command | Self::Ports | Self::Volumes => String::new(),
            Self::Replicas => "1".to_owned(),
            // With the digest in the field, editing only the tag would keep the old image.
            Self::Image => familiar_image(&container.image).to_owned(),
            Self::Environment => lists::environment_text(spec),
            Self::Routes => lists::routes_text(spec),
            Self::Secrets => attachments::files_text(spec, FileKind::Secret),
            Self::Configs => attachments::files_text(spec, FileKind::Config),
            Self::Networks => attachments::networks_text(spec, state),
            Self::CpuLimit => cpus_text(limits.nano_cpus),
            Self::MemoryLimit => bytes_text(limits.memory_bytes),
            Self::CpuReservation => cpus_text(reservations.nano_cpus),
            Self::MemoryReservation => bytes_text(reservations.memory_bytes),
        }
    }

    pub(super) fn write(
        self,
        spec: &mut ServiceSpec,
        text: &str,
        state: &State,
    ) -> Result<(), ParseError> {
        let value = text.trim();
        if value.is_empty() && self.is_required() {
            return Err(ParseError::new(self.name(), value, "a value"));
        }
        let amount = |parse: fn(&str) -> Result<i64, ParseError>| match value {
            "" => Ok(0),
            value => parse(value),
        };
        match self {
            Self::Name => spec.name = value.to_owned(),
            // The same tag keeps its digest.
            Self::Image if value == self.read(spec, state) => {}
            Self::Image => spec.task_template.container_spec.image = value.to_owned(),
            Self::Replicas => {
                let replicas = Some(parse::count(value)?);
                spec.mode = Mode::Replicated(Replicated { replicas });
            }
            Self::Command => spec.task_template.container_spec.args = parse::words(value)?,
            Self::Environment => lists::set_environment(spec, text)?,
            Self::Routes => lists::set_routes(spec, text)?,
            Self::Ports => lists::add_ports(spec, text)?,
            Self::Volumes => lists::add_volumes(spec, text)?,
            Self::Secrets => attachments::set_files(spec, FileKind::Secret, text, state)?,
            Self::Configs => attachments::set_files(spec, FileKind::Config, text, state)?,
            Self::Networks => attachments::set_networks(spec, text, state)?,
            Self::CpuLimit => limits(spec).nano_cpus = amount(parse::cpus)?,
            Self::MemoryLimit => limits(spec).memory_bytes = amount(parse::bytes)?,
            Self::CpuReservation => reservations(spec).nano_cpus = amount(parse::cpus)?,
            Self::MemoryReservation => reservations(spec).memory_bytes = amount(parse::bytes)?,
            Self::StartupProbe => {
                optional(value).map(|probe| edit_options(spec, |it| it.startup_probe = probe))?
            }
            Self::ReadinessProbe => {
                optional(value).map(|probe| edit_options(spec, |it| it.readiness_probe = probe))?
            }
            Self::LivenessProbe => {
                optional(value).map(|probe| edit_options(spec, |it| it.liveness_probe = probe))?
            }
            Self::MinAvailable => {
                optional(value).map(|min| edit_budget(spec, |it| it.min_available = min))?
            }
            Self::MaxUnavailable => {
                optional(value).map(|max| edit_budget(spec, |it| it.max_unavailable = max))?
            }
            Self::Priority => extension::set_priority(spec, value)?,
        }
        Ok(())
    }
}

fn limits(spec: &mut ServiceSpec) -> &mut Resources {
    let resources = spec.task_template.resources.get_or_insert_default();
    resources.limits.get_or_insert_default()
}

fn reservations(spec: &mut ServiceSpec) -> &mut Resources {
    let resources = spec.task_template.resources.get_or_insert_default();
    resources.reservations.get_or_insert_default()
}

fn cpus_text(nano_cpus: i64) -> String {
    match nano_cpus {
        0 => String::new(),
        _ => (nano_cpus as f64 / 1e9).to_string(),
    }
}

/// Formats a size with a unit if that is exact, and otherwise in bytes.
fn bytes_text(bytes: i64) -> String {
    match size(bytes) {
        _ if bytes == 0 => String::new(),
        text if parse::bytes(&text) == Ok(bytes) => text,
        _ => bytes.to_string(),
    }
}
