//! The list of what backups and replicas cover.

use futures::StreamExt as _;
use swarmr_control::coverage;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::image::copies::ImageUse;

use crate::HandlerResult;
use crate::context::Api;

/// Maximum number of images that are looked up at once.
const LOOKUPS_MAX: usize = 8;

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let state = api.read().await?;
    let mut rows = coverage::of_mounts(&state);
    if req.query.strict_flag("images")? {
        let whole = api.read_unrestricted().await?;
        let mut images = ImageUse::all(&state);
        images.retain(|image| image.is_required);
        let lookups = futures::stream::iter(images)
            .map(|image| coverage::of_image(&*api.control, &whole, image));
        let found: Vec<_> = lookups.buffered(LOOKUPS_MAX).collect().await;
        rows.extend(found.into_iter().flatten());
    }
    reply::ok(&rows)
}
