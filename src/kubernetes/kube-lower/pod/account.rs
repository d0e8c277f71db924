//! The settings that a pod gets from its service account.

use swarmr_kube_model::k8s;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerOptions, FieldFile, PodField, TaskVolume, TaskVolumeMount};
use swarmr_spec::kubernetes::TOKEN_VOLUME;

pub(crate) const DEFAULT_ACCOUNT: &str = "default";
const TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) name: String,
    pub(crate) mounts_token: bool,
    pub(crate) pull_secrets: Vec<String>,
}

pub(crate) fn has_token(spec: &ServiceSpec) -> bool {
    spec.task_volumes().iter().any(|it| it.name == TOKEN_VOLUME)
}

impl Account {
    pub(crate) fn name_in(pod: k8s::PodSpec<'_>) -> &str {
        match pod.service_account_name() {
            "" => DEFAULT_ACCOUNT,
            name => name,
        }
    }

    /// Combines a pod spec with its ServiceAccount, which is null if it is missing. The pod wins.
    pub(crate) fn new(pod: k8s::PodSpec<'_>, account: k8s::ServiceAccount<'_>) -> Self {
        let names = |secrets: k8s::List<'_, k8s::LocalObjectReference<'_>>| {
            let names = secrets.map(|it| it.name()).filter(|it| !it.is_empty());
            Vec::from_iter(names.map(str::to_owned))
        };
        let own_secrets = Some(names(pod.image_pull_secrets())).filter(|it| !it.is_empty());
        let automount = pod.automount_service_account_token();
        Self {
            name: Self::name_in(pod).to_owned(),
            mounts_token: automount
                .or(account.automount_service_account_token())
                .unwrap_or(true),
            pull_secrets: own_secrets.unwrap_or_else(|| names(account.image_pull_secrets())),
        }
    }

    /// Returns whether `spec` was lowered with these settings.
    pub(crate) fn is_applied_to(&self, spec: &ServiceSpec) -> bool {
        has_token(spec) == self.mounts_token
            && spec
                .workload()
                .is_some_and(|it| it.pull_secrets == self.pull_secrets)
    }

    /// Returns `spec`, which was lowered from `pod`, with these settings and no other change.
    pub(crate) fn apply_to(&self, spec: &ServiceSpec, pod: k8s::PodSpec<'_>) -> ServiceSpec {
        let mut spec = spec.without_account_settings();
        let extension = spec.swarmr.get_or_insert_default();
        extension.task_volumes.extend(self.volume());
        if let Some(workload) = &mut extension.kubernetes {
            workload.pull_secrets.clone_from(&self.pull_secrets);
        }
        for container in pod.all_containers() {
            let mut others = extension.containers.iter_mut();
            match others.find(|other| other.name == container.name()) {
                Some(other) => self.mount(container, &mut other.options),
                None => self.mount(container, extension.container.get_or_insert_default()),
            }
        }
        spec
    }

    pub(super) fn volume(&self) -> Option<TaskVolume> {
        let files = [
            ("token", PodField::Token),
            ("ca.crt", PodField::ClusterCa),
            ("namespace", PodField::Namespace),
        ];
        let file = |(path, field): (&str, PodField)| FieldFile {
            path: path.to_owned(),
            field,
            mode: Some(0o644),
        };
        self.mounts_token.then(|| TaskVolume {
            name: TOKEN_VOLUME.to_owned(),
            fields: files.map(file).into(),
            ..TaskVolume::default()
        })
    }

    /// Mounts the token, unless the container mounts something else in its place.
    pub(super) fn mount(&self, container: k8s::Container<'_>, options: &mut ContainerOptions) {
        let mut mounts = container.volume_mounts();
        let is_taken = mounts.any(|it| super::absolute(it.mount_path()) == TOKEN_PATH);
        if self.mounts_token && !is_taken {
            options.volume_mounts.push(TaskVolumeMount {
                name: TOKEN_VOLUME.to_owned(),
                target: TOKEN_PATH.to_owned(),
                read_only: true,
                ..TaskVolumeMount::default()
            });
        }
    }
}
