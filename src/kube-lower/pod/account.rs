//! The settings that a pod gets from its service account.

use serde_json::Value;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerOptions, FieldFile, PodField, TaskVolume, TaskVolumeMount};

use crate::json::{items, text};

pub(crate) const DEFAULT_ACCOUNT: &str = "default";
/// No volume of a pod can have this name, because it contains a dot.
const TOKEN_VOLUME: &str = "kube.api-access";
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
    pub(crate) fn name_in(pod: &Value) -> &str {
        match text(&pod["serviceAccountName"]) {
            "" => DEFAULT_ACCOUNT,
            name => name,
        }
    }

    /// Combines a pod spec with its ServiceAccount, which is null if it is missing. The pod wins.
    pub(crate) fn new(pod: &Value, account: &Value) -> Self {
        let automount = |it: &Value| it["automountServiceAccountToken"].as_bool();
        let secrets = |it: &Value| {
            let names = items(&it["imagePullSecrets"])
                .iter()
                .map(|it| text(&it["name"]));
            Vec::from_iter(names.filter(|it| !it.is_empty()).map(str::to_owned))
        };
        let own_secrets = Some(secrets(pod)).filter(|it| !it.is_empty());
        Self {
            name: Self::name_in(pod).to_owned(),
            mounts_token: automount(pod).or(automount(account)).unwrap_or(true),
            pull_secrets: own_secrets.unwrap_or_else(|| secrets(account)),
        }
    }

    /// Returns whether `spec` was lowered with these settings.
    pub(crate) fn is_applied_to(&self, spec: &ServiceSpec) -> bool {
        has_token(spec) == self.mounts_token
            && spec
                .workload()
                .is_some_and(|it| it.pull_secrets == self.pull_secrets)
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
    pub(super) fn mount(&self, container: &Value, options: &mut ContainerOptions) {
        let mut mounts = items(&container["volumeMounts"]).iter();
        let is_taken = mounts.any(|it| super::absolute(text(&it["mountPath"])) == TOKEN_PATH);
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
