//! Passes `--strip-components` on to the node that extracts an archive.

use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::NodeId;
use swarmr_state::{Feature, State};

use crate::request::RequestError;

/// Returns the message that must precede the archive's data, if any.
pub(crate) fn strip_message(
    state: &State,
    node: NodeId,
    strip_components: Option<u32>,
) -> Result<Option<ArchiveMessage>, RequestError> {
    let older = state
        .node(node)
        .map(|it| &it.description)
        .filter(|it| !it.supports(Feature::StripComponents));
    match (strip_components, older) {
        // An older node keeps every folder.
        (None, _) | (Some(0), Some(_)) => Ok(None),
        (Some(count), None) => Ok(Some(ArchiveMessage::StripComponents(count))),
        (Some(_), Some(description)) => Err(RequestError::Conflict(format!(
            "the swarmr on node {} is too old for --strip-components; upgrade it, or create the archive \
             with `tar -C FOLDER -c .`",
            description.hostname
        ))),
    }
}
