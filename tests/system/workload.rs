//! The applications under test, and the commands that manage them through the three clients.

use serde_json::{Value, json};

use super::cluster::Application;

/// An application that writes to one volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Workload {
    /// A service of the `swarmr` command.
    Service,
    /// The first of two replicas that must be on different nodes.
    Replica,
    /// A stack of the `docker` command.
    Stack,
    /// A Deployment with a claim, in a namespace of its own.
    Claim,
    /// A Deployment whose claim has a class with `reclaimPolicy: Retain`.
    RetainedClaim,
}

impl Workload {
    pub(super) const ALL: [Self; 5] = [
        Self::Service,
        Self::Replica,
        Self::Stack,
        Self::Claim,
        Self::RetainedClaim,
    ];

    pub(super) const fn volume(self) -> &'static str {
        match self {
            Self::Service => "rows",
            Self::Replica => "pair-1",
            Self::Stack => "shop_data",
            Self::Claim => "team_pvc-app",
            Self::RetainedClaim => "pvc-keep",
        }
    }

    pub(super) const fn service(self) -> &'static str {
        match self {
            // A shorter name could be taken for the prefix of another service's ID.
            Self::Service => "database",
            Self::Replica => "pair",
            Self::Stack => "shop_db",
            Self::Claim => "team_app",
            Self::RetainedClaim => "keep",
        }
    }

    pub(super) const fn is_kubernetes(self) -> bool {
        matches!(self, Self::Claim | Self::RetainedClaim)
    }

    /// Returns the namespace of a Kubernetes workload, and the name of its Deployment and claim.
    fn object(self) -> (&'static str, &'static str) {
        if self == Self::Claim {
            ("team", "app")
        } else {
            ("default", "keep")
        }
    }

    /// Returns the command that creates the workload, or starts it if it exists.
    pub(super) fn deploy(self, application: &Application) -> String {
        let service = self.service();
        let start = format!("swarmr service start -d {service}");
        let create = |options: &str| {
            let command: Vec<String> = application.command.iter().map(|it| quote(it)).collect();
            format!(
                "{start} 2>/dev/null || swarmr service create -d --no-resolve-image --name {service} --user 999 \
                 --stop-grace-period 2s --restart-delay 200ms --update-monitor 100ms --rollback-monitor 100ms \
                 {options} {} {}",
                application.image,
                command.join(" ")
            )
        };
        match self {
            Self::Service => {
                create("--health-cmd true --health-interval 1s --mount src=rows,dst=/data")
            }
            Self::Replica => create(
                "--replicas 2 --replicas-max-per-node 1 --mount 'src=pair-{{.Task.Slot}},dst=/data'",
            ),
            Self::Stack => format!(
                "echo {} | docker stack deploy --detach --resolve-image never -c - shop && {start}",
                quote(&compose_file(application).to_string())
            ),
            Self::Claim | Self::RetainedClaim => format!(
                "echo {} | kubectl apply --validate=false --openapi-patch=false -f - && kubectl scale {} --replicas 1",
                quote(&self.manifests(application).to_string()),
                self.deployment()
            ),
        }
    }

    pub(super) fn update(self) -> String {
        match self {
            _ if self.is_kubernetes() => format!("kubectl rollout restart {}", self.deployment()),
            Self::Stack => {
                "docker service update --detach --no-resolve-image --force shop_db".to_owned()
            }
            _ => format!(
                "swarmr service update -d --env-add RELEASE=$RANDOM {}",
                self.service()
            ),
        }
    }

    pub(super) fn rollback(self) -> String {
        match self {
            _ if self.is_kubernetes() => format!("kubectl rollout undo {}", self.deployment()),
            _ => format!("swarmr service rollback -d {}", self.service()),
        }
    }

    pub(super) fn stop(self) -> String {
        match self {
            _ if self.is_kubernetes() => {
                format!("kubectl scale {} --replicas 0", self.deployment())
            }
            _ => format!("swarmr service stop {}", self.service()),
        }
    }

    pub(super) fn remove(self) -> String {
        match self {
            _ if self.is_kubernetes() => {
                format!("kubectl delete --wait=false {}", self.deployment())
            }
            Self::Stack => "docker stack rm shop".to_owned(),
            _ => format!("swarmr service rm {}", self.service()),
        }
    }

    /// Returns the command that deletes everything but the namespace, as `kubectl delete -f` would.
    pub(super) fn delete_claim(self) -> String {
        let (_, name) = self.object();
        format!(
            "kubectl delete --wait=false --ignore-not-found {} pvc/{name} storageclass/{name}",
            self.deployment()
        )
    }

    fn deployment(self) -> String {
        let (namespace, name) = self.object();
        format!("--namespace {namespace} deployment/{name}")
    }

    fn manifests(self, application: &Application) -> Value {
        let (namespace, name) = self.object();
        let metadata = json!({"namespace": namespace, "name": name});
        let mut claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
        }});
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {
            "strategy": {"type": "Recreate"},
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": {
                "terminationGracePeriodSeconds": 2,
                "securityContext": {"runAsUser": 999, "fsGroup": 999},
                "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
                "containers": [{
                    "name": "main",
                    "image": application.image,
                    "imagePullPolicy": "IfNotPresent",
                    "command": application.command,
                    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
                }],
            }},
        }});
        let items = if self == Self::Claim {
            let namespace =
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
            [namespace, claim, deployment]
        } else {
            claim["spec"]["storageClassName"] = json!("keep");
            let class = json!({
                "apiVersion": "storage.k8s.io/v1",
                "kind": "StorageClass",
                "metadata": {"name": "keep"},
                "provisioner": "rancher.io/local-path",
                "reclaimPolicy": "Retain",
                "volumeBindingMode": "WaitForFirstConsumer",
            });
            // The order of a directory of manifests: the claim comes before its class.
            [deployment, claim, class]
        };
        json!({"apiVersion": "v1", "kind": "List", "items": items})
    }
}

fn compose_file(application: &Application) -> Value {
    let quickly = json!({"monitor": "100ms"});
    json!({
        "version": "3.9",
        "services": {"db": {
            "image": application.image,
            "command": application.command,
            "user": "999",
            "stop_grace_period": "2s",
            "volumes": ["data:/data"],
            "deploy": {"restart_policy": {"delay": "200ms"}, "update_config": quickly, "rollback_config": quickly},
        }},
        "volumes": {"data": {}},
    })
}

pub(super) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
