//! Human-readable formatting, shared by the CLI and the web UI. Performs no I/O.

pub mod age;
mod escape;
pub mod load;
pub mod namespace;
pub mod natural;
pub mod planning;
pub mod ports;
pub mod protection;
pub mod selector;
pub mod service;
pub mod task;

use serde::Serialize;

pub use self::escape::escape_controls;

/// Returns the first twelve characters of an ID, as tables show it.
pub fn short_id(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

/// Returns a unit variant's name in JSON: `running`, `rollback_started`.
pub fn word(value: &impl Serialize) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        _ => String::new(),
    }
}

/// Converts the first letter to upper case.
pub fn capitalised(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map_or_else(String::new, |first| {
        first.to_uppercase().chain(chars).collect()
    })
}

/// Strips the pinned digest from an image reference, if it also has a tag.
pub fn familiar_image(image: &str) -> &str {
    let Some((name, _)) = image.split_once("@sha256:") else {
        return image;
    };
    let after_path = name.rsplit('/').next().unwrap_or(name);
    if after_path.contains(':') {
        name
    } else {
        image
    }
}

/// Formats bytes as Docker formats limits: `512MiB`, `1.5GiB`.
pub fn size(bytes: i64) -> String {
    // Four significant digits.
    format_size(bytes, |whole_digits| 4_usize.saturating_sub(whole_digits))
}

/// Formats a fluctuating byte measurement with less precision: `4.2KiB`, `118MiB`.
pub(crate) fn rough_size(bytes: i64) -> String {
    format_size(bytes, |whole_digits| usize::from(whole_digits < 3))
}

/// Formats bytes without trailing zeros. `decimals` maps the number of integer digits to the number
/// of decimal places.
fn format_size(bytes: i64, decimals: impl Fn(usize) -> usize) -> String {
    let mut value = bytes as f64;
    let units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < units.len() {
        value /= 1024.0;
        unit += 1;
    }
    let whole_digits = (value.abs().max(1.0).log10().floor() as usize) + 1;
    let mut text = format!("{value:.*}", decimals(whole_digits));
    if text.contains('.') {
        text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
    }
    format!("{text}{}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_lose_their_digest_but_keep_their_tag() {
        assert_eq!(familiar_image("nginx:1@sha256:abc"), "nginx:1");
        assert_eq!(familiar_image("nginx@sha256:abc"), "nginx@sha256:abc");
        assert_eq!(
            familiar_image("host:5000/nginx@sha256:a"),
            "host:5000/nginx@sha256:a"
        );
        assert_eq!(familiar_image("nginx"), "nginx");
    }

    #[test]
    fn sizes_have_four_digits() {
        assert_eq!(size(0), "0B");
        assert_eq!(size(512 << 20), "512MiB");
        assert_eq!(size(3 << 29), "1.5GiB");
        assert_eq!(size(25_276_510_208), "23.54GiB");
    }

    #[test]
    fn measurements_are_rounded() {
        let sizes = [0, 4_350, 96 << 20, 25_276_510_208, 123_900_000].map(rough_size);
        assert_eq!(sizes, ["0B", "4.2KiB", "96MiB", "23.5GiB", "118MiB"]);
    }

    #[test]
    fn enum_names_and_short_ids_are_formatted() {
        assert_eq!(word(&swarmr_spec::FailureAction::Rollback), "rollback");
        assert_eq!(capitalised("ready"), "Ready");
        assert_eq!(short_id("5z311640rt0bf3ahg7k6zec2d"), "5z311640rt0b");
        assert_eq!(short_id("ab"), "ab");
    }
}
