//! Decodes JSON responses, including those that nest deeper than `serde_json` allows.
//!
//! A stored spec can be as deep as `serde_json`'s limit, and a response wraps it in further levels.

use serde::de::DeserializeOwned;
use serde_json::de::SliceRead;
use serde_json::{Deserializer, Error};

/// `serde_json`'s limit of 128 levels, and 16 for the response. Each uses stack space.
const MAX_DEPTH: usize = 144;

/// Not inlined, so that the CLI and the web UI reuse this crate's instances.
#[inline(never)]
pub(crate) fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let mut deserializer = Deserializer::from_slice(bytes);
    match read_to_end(&mut deserializer) {
        Err(error) if hit_recursion_limit(&error) && !is_too_deep(bytes) => {
            deserializer = Deserializer::from_slice(bytes);
            deserializer.disable_recursion_limit();
            read_to_end(&mut deserializer)
        }
        decoded => decoded,
    }
}

fn read_to_end<T: DeserializeOwned>(input: &mut Deserializer<SliceRead<'_>>) -> Result<T, Error> {
    let value = T::deserialize(&mut *input)?;
    input.end()?;
    Ok(value)
}

fn hit_recursion_limit(error: &Error) -> bool {
    error.is_syntax() && error.to_string().starts_with("recursion limit exceeded")
}

fn is_too_deep(json: &[u8]) -> bool {
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match (byte, in_string) {
            (b'"', _) => in_string = !in_string,
            (b'\\', true) => _ = bytes.next(),
            (b'[' | b'{', false) if depth == MAX_DEPTH => return true,
            (b'[' | b'{', false) => depth += 1,
            (b']' | b'}', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn nested(levels: usize) -> String {
        let open = r#"[{"a":"#.repeat(levels / 2);
        let close = "}]".repeat(levels / 2);
        format!("{open}1{close}")
    }

    #[test]
    fn a_response_may_be_deeper_than_any_request() {
        let deep = nested(134);
        assert!(serde_json::from_str::<Value>(&deep).is_err());
        let decoded: Value = from_slice(deep.as_bytes()).unwrap();
        assert_eq!(decoded.to_string(), deep);
        let endless = from_slice::<Value>(nested(100_000).as_bytes()).unwrap_err();
        assert!(hit_recursion_limit(&endless), "{endless}");
    }

    #[test]
    fn brackets_in_strings_do_not_count() {
        let (open, close) = ("[".repeat(1000), "]".repeat(1000));
        let texts = [open.clone(), format!("\"{open}"), "\\".to_owned(), open];
        let json = serde_json::to_vec(&texts).unwrap();
        assert!(!is_too_deep(&json));
        let hiding = format!(r#"["{close}\\","#).repeat(MAX_DEPTH + 1);
        assert!(is_too_deep(hiding.as_bytes()));
    }

    #[test]
    fn text_after_the_value_is_refused() {
        assert!(from_slice::<Value>(b"{} {}").is_err());
    }
}
