//! The fields of volumes, claims and storage classes.

use swarmr_kube_model::json::{is_zero, text};
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::PROVISIONER;

use crate::fields::rule::When::{Changed, Is, IsNot, Present, Set, Test};
use crate::fields::rule::{FieldContext, Type, fields, note, refuse, warn};

const OWN_CLASS: &str = "in a class of `swarmr.io/local`";

#[rustfmt::skip]
pub(super) const TYPES: &[Type] = &[
    fields("VolumeMount", "mountPath name readOnly recursiveReadOnly subPath subPathExpr", &[
        refuse("mountPropagation", Is(&["Bidirectional"]), "mounts cannot propagate to the host; use HostToContainer"),
    ]),
    fields("Volume", "configMap downwardAPI emptyDir hostPath name nfs persistentVolumeClaim projected secret", &[
        warn("ephemeral", Set, "it is an emptyDir on the node's disk, without a claim, a class or a size limit"),
        refuse("awsElasticBlockStore azureDisk azureFile cephfs cinder csi fc flexVolume flocker gcePersistentDisk \
            glusterfs iscsi photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume", Present,
            "there are no storage drivers; use a persistentVolumeClaim, nfs or hostPath"),
        refuse("gitRepo image", Present, "this source is not supported; fill an emptyDir in an init container"),
    ]),
    fields("EmptyDirVolumeSource", "", &[
        refuse("medium", IsNot(&["Memory"]), "huge pages are not supported; use Memory"),
        note("sizeLimit", "in memory, writes beyond it fail. On disk, the pod is evicted"),
    ]),
    fields("HostPathVolumeSource", "path", &[
        note("type", "a missing path is created as a directory for `DirectoryOrCreate` and without a type, and is an error otherwise. The type of an existing path is not checked"),
        warn("type", Is(&["FileOrCreate"]), "a missing file is not created, so the pod does not start without it"),
    ]),
    fields("NFSVolumeSource", "readOnly", &[
        note("path", "it is mounted with NFS version 4, and a `subPath` must exist"),
        refuse("server", Test("not a host name or address", |it| text(it.value).contains([',', '=', ' '])),
            "expected a host name or an IP address; remove the mount options"),
    ]),
    fields("PersistentVolumeClaimVolumeSource", "claimName readOnly", &[]),
    fields("ConfigMapVolumeSource", "defaultMode items name optional", &[]),
    fields("SecretVolumeSource", "defaultMode items optional secretName", &[]),
    fields("KeyToPath", "key mode path", &[]),
    fields("DownwardAPIVolumeSource", "defaultMode items", &[]),
    fields("DownwardAPIVolumeFile", "fieldRef mode path resourceFieldRef", &[]),
    fields("ProjectedVolumeSource", "defaultMode sources", &[]),
    fields("VolumeProjection", "configMap downwardAPI secret serviceAccountToken", &[
        refuse("clusterTrustBundle podCertificate", Present, "there are no certificate signers; use a ConfigMap or Secret"),
    ]),
    fields("ConfigMapProjection", "items name optional", &[]),
    fields("SecretProjection", "items name optional", &[]),
    fields("DownwardAPIProjection", "items", &[]),
    fields("ServiceAccountTokenProjection", "path", &[
        refuse("audience", Set, "a pod's token is only for the cluster's API; remove the field, or request a token with kubectl create token --audience"),
        refuse("expirationSeconds", Test("less than the default, `3600`", |it| it.value.as_u64().is_some_and(|it| it < 3600)),
            "a pod's token is valid as long as the pod exists; remove the field"),
        warn("expirationSeconds", Test("more than `3607`", |it| it.value.as_u64().is_some_and(|it| it > 3607)),
            "a pod's token is not rotated, and is valid as long as the pod exists"),
    ]),
    fields("PersistentVolumeClaim", "metadata spec", &[]),
    fields("PersistentVolumeClaimSpec", "resources", &[
        note("storageClassName", "a class that does not exist means local storage, and a class of another provisioner is refused"),
        refuse("accessModes", Is(&["ReadWriteMany", "ReadOnlyMany"]), "a claim's data is on one node; use ReadWriteOnce, or an nfs volume"),
        refuse("accessModes", Is(&["ReadWriteOncePod"]), "all pods on the claim's node can mount it; use ReadWriteOnce"),
        refuse("dataSource dataSourceRef", Set, "a claim starts empty; fill its volume with swarmr volume restore"),
        refuse("selector", Set, "every claim gets a new volume; remove the field"),
        refuse("volumeName", Changed, "every claim gets a new volume; remove the field"),
        refuse("volumeAttributesClassName", Set, "there are no volume attribute classes; remove the field"),
        refuse("volumeMode", Is(&["Block"]), "there are no block volumes; use Filesystem"),
    ]),
    fields("VolumeResourceRequirements", "", &[
        warn("limits requests", Set, "a volume can grow until its node's disk is full; the size only counts towards quotas"),
    ]),
    fields("StorageClass", "allowVolumeExpansion metadata", &[
        note("volumeBindingMode", "a volume is always bound to the node of its first pod"),
        warn("provisioner", IsNot(&[PROVISIONER]), "there are no storage drivers, so claims of this class are refused"),
        refuse("allowedTopologies mountOptions parameters", Test(OWN_CLASS, is_set_in_own_class),
            "local volumes are plain directories without options; remove the field"),
        note("reclaimPolicy", "with Retain, the volume outlives its claim, and a new claim of the same name gets it"),
    ]),
    fields("TopologySelectorTerm", "matchLabelExpressions", &[]),
    fields("TopologySelectorLabelRequirement", "key values", &[]),
];

fn is_set_in_own_class(site: &FieldContext<'_>) -> bool {
    !is_zero(site.value) && k8s::StorageClass::new(site.parent).provisioner() == PROVISIONER
}
