//! Admission of PersistentVolumeClaims. A claim's volume is created by its first pod.

use swarmr_kube_model::k8s;
use swarmr_kube_model::names::PROVISIONER;
use swarmr_kube_model::{Kind, Status};

use super::limit_range;
use crate::lowering::Lowering;

pub(crate) fn admit_claim(
    lowering: &mut Lowering<'_>,
    claim: k8s::PersistentVolumeClaim<'_>,
) -> Result<(), Status> {
    let stored = lowering.stored().map(|it| it.json());
    if stored.as_ref().is_none_or(|it| {
        k8s::PersistentVolumeClaim::new(it).spec().resources() != claim.spec().resources()
    }) {
        limit_range::check_claim(lowering, claim)?;
    }
    match stored {
        Some(_) => Ok(()),
        None => check_class(lowering, claim, "spec.storageClassName"),
    }
}

/// Refuses a class that promises storage that does not exist here, such as an encrypted cloud disk.
pub(crate) fn check_class(
    lowering: &mut Lowering<'_>,
    claim: k8s::PersistentVolumeClaim<'_>,
    path: &str,
) -> Result<(), Status> {
    let Some(name) = claim.spec().storage_class_name() else {
        return Ok(());
    };
    let class = lowering.find(Kind::StorageClass, "", name);
    match class.as_ref().map(|it| k8s::StorageClass::new(it).provisioner()) {
        Some(provisioner) if provisioner != PROVISIONER => {
            let why = format!("the provisioner {provisioner} of class {name} is not available; omit the class to use local storage");
            return Err(lowering.refused(path, why));
        }
        Some(_) => {}
        None => lowering.notice(format!(
            "{path}: there is no StorageClass {name:?}, so the data is stored on the node of the first pod"
        )),
    }
    Ok(())
}
