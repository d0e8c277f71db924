//! The one entry point for obtaining an image, whether or not this node exchanges images with others.

use std::sync::Arc;

use swarmr_runtime::{Runtime, RuntimeError};
use swarmr_spec::extension::PullPolicy;
use swarmr_spec::{ServiceId, image};
use swarmr_state::assignment::{AssignedLogin, Assignment};
use swarmr_state::objects::volume::AssignedImage;
use tokio::sync::watch;

use super::registry::{self, CredentialCache, Login, LoginSource};
use super::{DesiredImage, ImageCollector, Images, ObtainedImage};

/// Obtains images, also before the node has a task that needs them.
#[derive(Debug)]
pub(crate) struct ImageFetcher {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) images: Option<Arc<Images>>,
    pub(crate) collector: Option<Arc<ImageCollector>>,
    pub(crate) credential_cache: Arc<CredentialCache>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
}

impl ImageFetcher {
    /// Like [`Self::fetch`], but asks nobody for a newer version of an image that this node has.
    pub(crate) async fn fetch_if_absent(&self, image: &AssignedImage) -> Result<(), RuntimeError> {
        let reference = &image.reference;
        let is_present = match &self.images {
            Some(images) => images.find_local(reference).await?.is_some(),
            None => self.runtime.inspect_image(reference).await?.is_some(),
        };
        if is_present {
            return Ok(());
        }
        self.fetch(image).await
    }

    pub(crate) async fn fetch(&self, image: &AssignedImage) -> Result<(), RuntimeError> {
        let assignment = self.assignment.borrow().clone();
        let registry = image::registry(&image.reference);
        let mut logins = Vec::from_iter(assignment.iter().flat_map(|it| &it.logins));
        logins.retain(|it| it.service == image.service && it.registry == registry);
        let desired = DesiredImage {
            service: image.service,
            reference: image.reference.clone(),
            login: self.login(&logins),
            policy: image.policy,
        };
        self.obtain(&desired, &watch::Sender::default())
            .await
            .map(drop)
    }

    /// Obtains an image for a service that does not exist yet.
    pub(crate) async fn fetch_ahead(
        &self,
        reference: String,
        login: Option<AssignedLogin>,
    ) -> Result<(), RuntimeError> {
        let desired = DesiredImage {
            service: ServiceId::from_bits(0),
            reference,
            login: login.and_then(|login| self.login(&[&login])),
            policy: Some(PullPolicy::IfNotPresent),
        };
        self.obtain(&desired, &watch::Sender::default())
            .await
            .map(drop)
    }

    /// Returns `None` if the credentials have not been sent since the daemon started.
    pub(crate) fn login(&self, assigned: &[&AssignedLogin]) -> Option<Login> {
        let sources = assigned.iter().map(|assigned| match &assigned.helper {
            Some(name) => Some(LoginSource::Helper {
                name: name.clone(),
                credential_cache: self.credential_cache.clone(),
            }),
            None => assigned.auth.clone().map(LoginSource::Known),
        });
        sources.collect::<Option<Vec<_>>>().map(Login)
    }

    pub(crate) async fn obtain(
        &self,
        desired: &DesiredImage,
        progress: &watch::Sender<String>,
    ) -> Result<ObtainedImage, RuntimeError> {
        let (Some(images), Some(collector)) = (&self.images, &self.collector) else {
            return pull_only(&*self.runtime, desired).await;
        };
        let reference = &desired.reference;
        if images.copying.is_held(reference) {
            progress.send_replace(format!("fetching image {reference} from another node"));
            drop(images.copying.acquire(reference.clone()).await);
            if let Some(obtained) = images.final_local_image(reference).await? {
                return Ok(obtained);
            }
        }
        let obtain = || images.obtain(&*self.runtime, desired, progress);
        collector.obtain_and_track(reference, obtain).await
    }
}

/// Obtains an image on a node that exchanges none with other nodes.
async fn pull_only(
    runtime: &dyn Runtime,
    desired: &DesiredImage,
) -> Result<ObtainedImage, RuntimeError> {
    let reference = &desired.reference;
    let login = desired.login.as_ref();
    let may_skip = desired
        .pull_policy()
        .is_some_and(|it| it != PullPolicy::Always);
    if may_skip && runtime.inspect_image(reference).await?.is_some() {
        return Ok(ObtainedImage::default());
    }
    let policy = match desired.pull_policy() {
        Some(PullPolicy::Always) => swarmr_runtime::PullPolicy::Always,
        None | Some(PullPolicy::IfNotPresent) => swarmr_runtime::PullPolicy::Missing,
        Some(PullPolicy::Never) => {
            return Err(RuntimeError::NoSuchImage(
                "this node does not have it".to_owned(),
            ));
        }
    };
    registry::pull(runtime, reference, policy, login).await?;
    Ok(ObtainedImage::default())
}
