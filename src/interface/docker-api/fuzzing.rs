//! Fuzzing entry points for client input.

use serde_json::Value;
use swarmr_access::Denied;
use swarmr_api_types::network::NetworkCreate;
use swarmr_api_types::uri::segments;
use swarmr_builder::Progress;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::query::{Query, split_version};
use swarmr_state::encoding::round_trip::again_in_json;

use crate::admit;
use crate::http::lenient;

pub use swarmr_logs::fuzzing::log;

/// Authorizes the body of an operator's engine request, given the directories that operators may mount.
type Authorize = fn(&mut Value, &[String]) -> Result<(), Denied>;

/// Parses the path and query of a request.
pub fn request_line(bytes: &[u8]) -> Option<()> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (path, query) = text.split_once('?').unwrap_or((text, ""));
    let (_, path) = split_version(path).ok()?;
    let parts = segments(path);
    assert!(parts.iter().all(|part| !part.is_empty()));
    let query = Query::parse(Some(query)).with("filters", "{}");
    assert_eq!(Query::parse(Some(&query)).get("filters"), Some("{}"));
    Some(())
}

/// Decodes the parameters of a build.
pub fn build_request(bytes: &[u8]) -> Option<()> {
    let request = admit::build::build(bytes).ok()?;
    let name = swarmr_spec::build::internal_name("shop", &request.name);
    assert_eq!(swarmr_spec::build::namespace_of(&name), Some("shop"));
    Some(())
}

/// Renders BuildKit's progress.
pub fn build_progress(bytes: &[u8]) -> Option<()> {
    let mut progress = Progress::default();
    progress.add_status(bytes);
    (!progress.finish().is_empty()).then_some(())
}

pub fn filters(bytes: &[u8]) -> Option<()> {
    let text = std::str::from_utf8(bytes).ok()?;
    let written = Filters::read(Some(text)).ok()?.to_json();
    let read = Filters::read(Some(&written)).ok();
    assert_eq!(read.map(|read| read.to_json()), Some(written));
    Some(())
}

/// Decodes a body as every request type, and runs it through each authorization check.
///
/// Inline, so that its round trips are compiled with the fuzzer and not with the program.
#[inline]
pub fn body(bytes: &[u8]) -> Option<()> {
    let value = lenient::parse(bytes).ok()?;
    let authorizers: [Authorize; 3] = [
        swarmr_access::new_container,
        |body, _| swarmr_access::exec(body),
        |body, _| swarmr_access::new_volume(body),
    ];
    for authorize in authorizers {
        let mut authorized_body = value.clone();
        // Authorization is idempotent: the sanitized body is allowed too.
        if authorize(&mut authorized_body, &[]).is_ok() {
            assert_eq!(authorize(&mut authorized_body, &[]), Ok(()));
        }
    }
    let service = admit::service(value.clone(), None).ok().map(|it| it.spec);
    let cluster = admit::cluster(value).ok();
    let network = lenient::read::<NetworkCreate>(bytes).and_then(admit::network);
    let network = network.ok();
    let node = admit::node(bytes).ok();
    let config = admit::config(bytes).ok();
    let secret = admit::secret(bytes).ok();
    let user = admit::user(bytes).is_ok() | admit::user_update(bytes).is_ok();
    let destination = admit::destination(bytes).is_ok() | admit::cluster_restore(bytes).is_ok();
    service.iter().for_each(again_in_json);
    cluster.iter().for_each(again_in_json);
    network.iter().for_each(again_in_json);
    node.iter().for_each(again_in_json);
    config.iter().for_each(|(spec, _)| again_in_json(spec));
    let is_accepted = service.is_some()
        || cluster.is_some()
        || network.is_some()
        || node.is_some()
        || config.is_some()
        || secret.is_some()
        || user
        || destination;
    is_accepted.then_some(())
}
