//! Authorization of requests that change the local engine's images.

use crate::context::Api;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;

/// Authorizes a pull, import, load, tag or removal. `path` holds the segments of the request's path.
pub(super) async fn change(
    api: &Api,
    is_removal: bool,
    path: &[String],
    query: &Query,
) -> Result<(), ApiError> {
    let name = path.get(1..).unwrap_or_default().join("/");
    if is_removal {
        return Ok(api.check_policy(|it| it.change_image(&name)).await?);
    }
    if name == "load" {
        return Ok(api.check_policy(|it| it.load_images()).await?);
    }
    api.caller
        .check(|| swarmr_access::import_source(query.all("fromSrc")))?;
    match new_name(query)? {
        Some(name) => Ok(api.check_policy(|it| it.change_image(&name)).await?),
        None => Ok(()),
    }
}

/// Returns the name that a tag or import request gives the image.
fn new_name(query: &Query) -> Result<Option<String>, ApiError> {
    let only = |name: &str| match query.all(name).count() {
        0 | 1 => Ok(query.get(name).filter(|value| !value.is_empty())),
        _ => Err(ApiError::bad_request(format!(
            "the parameter {name} is given more than once"
        ))),
    };
    Ok(match (only("repo")?, only("tag")?) {
        (None, _) => None,
        (Some(repo), None) => Some(repo.to_owned()),
        // The parameter replaces a tag that is part of `repo`.
        (Some(repo), Some(tag)) => Some(format!("{}:{tag}", swarmr_spec::image::repository(repo))),
    })
}
