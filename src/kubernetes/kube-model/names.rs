//! The names in objects on which the translation to native specs and the views must agree.

/// The annotation in which a pod's view names its task.
pub const TASK_ANNOTATION: &str = "swarmr.io/task";
/// The annotation in which the view of a Swarm service names that service.
pub const SERVICE_ANNOTATION: &str = "swarmr.io/swarm-service";
/// The annotation that numbers the templates of a DaemonSet.
pub const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";
/// The controller of the IngressClasses that the built-in proxy serves.
pub const INGRESS_CONTROLLER: &str = "swarmr.io/ingress";
/// The provisioner of volumes on the nodes' own disks.
pub const PROVISIONER: &str = "swarmr.io/local";
/// The ConfigMap with the cluster's CA, which every namespace has without a document.
pub const ROOT_CA: &str = "kube-root-ca.crt";
