//! The fields of volumes, claims and storage classes.

use swarmr_kube_model::json::{is_zero, text};
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::PROVISIONER;
use swarmr_kube_model::storage::{LOCAL_PATH_PROVISIONER, NO_PROVISIONER, is_shared};

use crate::cluster::protection::is_known_parameter;
use crate::fields::rule::When::{Changed, Entry, Is, IsNot, Present, Set, Test};
use crate::fields::rule::{FieldContext, Type, fields, note, refuse, warn};

const NO_DRIVERS: &str = "there are no storage drivers; use hostPath, local or nfs";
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
        note("path", "it is mounted with NFS version 4, unless `mountOptions` name another. Without a claim, a `subPath` must exist"),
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
        note("audience", "its server must check the token with a TokenReview, because there is no public key"),
        refuse("expirationSeconds", Test("less than the default, `3600`", |it| it.value.as_u64().is_some_and(|it| it < 3600)),
            "a pod's token is valid as long as the pod exists; remove the field"),
        warn("expirationSeconds", Test("more than `3607`", |it| it.value.as_u64().is_some_and(|it| it > 3607)),
            "a pod's token is not rotated, and is valid as long as the pod exists"),
    ]),
    fields("PersistentVolumeClaim", "metadata spec", &[]),
    fields("PersistentVolumeClaimSpec", "resources selector volumeName", &[
        note("storageClassName", "a class that does not exist selects PersistentVolumes, but a well-known one such as `local-path` or `gp2` means local storage. \
            A class of another provisioner is refused unless a PersistentVolume matches"),
        note("accessModes", "`ReadWriteMany` and `ReadOnlyMany` need a PersistentVolume that offers them"),
        refuse("accessModes", Is(&["ReadWriteOncePod"]), "all pods on the claim's node can mount it; use ReadWriteOnce"),
        refuse("dataSource dataSourceRef", Set, "a claim starts empty; fill its volume with swarmr volume restore"),
        refuse("volumeAttributesClassName", Set, "there are no volume attribute classes; remove the field"),
        refuse("volumeMode", Is(&["Block"]), "there are no block volumes; use Filesystem"),
    ]),
    fields("PersistentVolume", "metadata spec", &[]),
    fields("PersistentVolumeSpec", "accessModes claimRef local nfs nodeAffinity storageClassName", &[
        note("capacity", "it selects the volume for a claim, and is not enforced"),
        warn("hostPath", Test("with an access mode for many nodes, and without `nodeAffinity`", is_shared_without_affinity),
            "pods of a ReadWriteMany or ReadOnlyMany claim get the directory of whichever node they run on; set nodeAffinity, unless all nodes share that path"),
        warn("persistentVolumeReclaimPolicy", Test("`Recycle`, or `Delete` unless swarmr has created the volume", is_not_reclaimed),
            "the files are not deleted, so the volume is Failed once its claim is gone"),
        refuse("mountOptions", Test("without `nfs`", |it| !is_zero(it.value) && !k8s::PersistentVolumeSpec::new(it.parent).nfs().is_set()),
            "a directory of the node has no mount options; remove the field"),
        refuse("csi", Changed, NO_DRIVERS),
        refuse("awsElasticBlockStore azureDisk azureFile cephfs cinder fc flexVolume flocker gcePersistentDisk \
            glusterfs iscsi photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume", Present, NO_DRIVERS),
        refuse("volumeAttributesClassName", Set, "there are no volume attribute classes; remove the field"),
        refuse("volumeMode", Is(&["Block"]), "there are no block volumes; use Filesystem"),
    ]),
    fields("LocalVolumeSource", "", &[
        note("path", "it is a directory that exists, not a block device"),
        warn("fsType", Set, "the path must be a directory, so no file system is created"),
    ]),
    fields("VolumeNodeAffinity", "required", &[]),
    fields("VolumeResourceRequirements", "", &[
        warn("limits requests", Set, "a volume can grow until its node's disk is full; the size only counts towards quotas"),
    ]),
    fields("StorageClass", "allowVolumeExpansion metadata", &[
        note("volumeBindingMode", "a local volume is always bound to the node of its first pod. With `kubernetes.io/no-provisioner`, `WaitForFirstConsumer` considers \
            the pod's node selection, tolerations and other volumes, but not its resources or pod affinity"),
        warn("provisioner", IsNot(&[PROVISIONER, LOCAL_PATH_PROVISIONER, NO_PROVISIONER]), "there are no storage drivers, so claims of this class are refused"),
        warn("provisioner", Is(&[LOCAL_PATH_PROVISIONER]), "claims of this class get swarmr's local volumes, whatever its parameters"),
        refuse("allowedTopologies mountOptions", Test(OWN_CLASS, is_set_in_own_class),
            "local volumes are plain directories without options; remove the field"),
        note("parameters", "in a class of `swarmr.io/local`, `replicate` and `backup` set the policies of its claims"),
        refuse("parameters", Entry("other keys, in a class of `swarmr.io/local`", is_unknown_parameter),
            "local volumes have only the parameters replicate and backup; remove the others"),
        note("reclaimPolicy", "with Retain, the volume outlives its claim, and a new claim of the same name gets it"),
    ]),
    fields("TopologySelectorTerm", "matchLabelExpressions", &[]),
    fields("TopologySelectorLabelRequirement", "key values", &[]),
];

fn is_set_in_own_class(site: &FieldContext<'_>) -> bool {
    !is_zero(site.value) && k8s::StorageClass::new(site.parent).provisioner() == PROVISIONER
}

fn is_unknown_parameter(key: &str, site: &FieldContext<'_>) -> bool {
    is_set_in_own_class(site) && !is_known_parameter(key)
}

fn is_shared_without_affinity(site: &FieldContext<'_>) -> bool {
    let spec = k8s::PersistentVolumeSpec::new(site.parent);
    is_shared(spec.access_modes()) && !spec.node_affinity().is_set()
}

fn is_not_reclaimed(site: &FieldContext<'_>) -> bool {
    let is_provisioned = k8s::PersistentVolumeSpec::new(site.parent).csi().is_set();
    site.value == "Recycle" || (site.value == "Delete" && !is_provisioned)
}
