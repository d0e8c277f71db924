//! `--generic-resource`, for task reservations and node resources.

use super::ParseError;
use crate::generic::GenericResource;

/// Parses a task's reservation: `KIND=COUNT`, or `KIND=NAME` for a named resource.
pub fn generic_resource(text: &str) -> Result<GenericResource, ParseError> {
    read(text).ok_or_else(|| {
        let allowed = "KIND=COUNT such as ssd=1, or KIND=NAME such as gpu=UUID1";
        ParseError::new("generic resource", text, allowed)
    })
}

/// Parses a node's resource, in the same syntax. The flag is repeated for each named resource.
pub fn node_resource(text: &str) -> Result<GenericResource, ParseError> {
    read(text).ok_or_else(|| {
        let allowed = "KIND=COUNT such as ssd=3, or KIND=NAME such as gpu=UUID1";
        ParseError::new("generic resource", text, allowed)
    })
}

fn read(text: &str) -> Option<GenericResource> {
    let (kind, value) = text.split_once('=')?;
    if kind.is_empty() || value.is_empty() || value.contains(['=', ',']) {
        return None;
    }
    match value.parse::<i64>() {
        Ok(count) => (count > 0).then(|| GenericResource::discrete(kind, count)),
        Err(_) => Some(GenericResource::named(kind, value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_counts_and_anything_else_is_a_name() {
        for (text, expected) in [
            ("ssd=3", GenericResource::discrete("ssd", 3)),
            ("gpu=UUID1", GenericResource::named("gpu", "UUID1")),
        ] {
            assert_eq!(generic_resource(text), Ok(expected));
        }
        for invalid in ["", "ssd", "ssd=", "=1", "ssd=0", "ssd=-1", "gpu=a,b"] {
            let error = generic_resource(invalid).unwrap_err().to_string();
            assert!(error.contains("KIND=COUNT"), "{error}");
        }
    }
}
