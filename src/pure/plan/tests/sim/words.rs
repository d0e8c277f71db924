//! Parsers for the arguments of script commands.

use swarmr_spec::Nanos;
use swarmr_spec::device::Device;
use swarmr_spec::generic::GenericResource;

use crate::agents::Image;

pub(crate) fn number(text: &str) -> u64 {
    text.parse().expect("a whole number")
}

/// `5s`, `2m`, `1h`.
pub(crate) fn duration(text: &str) -> Nanos {
    let (count, unit) = text.split_at(text.len() - 1);
    let count: i64 = count.parse().expect("a length such as 5s");
    Nanos::from_secs(match unit {
        "s" => count,
        "m" => count * 60,
        "h" => count * 3600,
        _ => panic!("{text}: expected a duration such as 5s, 2m or 1h"),
    })
}

pub(crate) fn image(behaviour: &str, after: Option<&str>) -> Image {
    let seconds = after
        .and_then(|word| word.strip_prefix("after="))
        .map_or(0, |time| {
            u64::try_from(duration(time).0 / 1_000_000_000).unwrap_or(0)
        });
    match behaviour {
        "works" => Image::Works,
        "missing" => Image::Missing,
        "fails" => Image::Fails,
        "hangs" => Image::Hangs,
        "stalls" => Image::Stalls,
        "stays" => Image::IgnoresStop,
        "crashes" => Image::Crashes(seconds),
        "exits" => Image::Exits(seconds),
        _ => panic!("no such behaviour: {behaviour}"),
    }
}

pub(crate) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(|word| !word.is_empty())
}

/// Parses a counted resource such as `ssd:3`, or a named one such as `card:a`.
pub(crate) fn resource(text: &str) -> GenericResource {
    let (kind, value) = text.split_once(':').expect("KIND:COUNT or KIND:NAME");
    match value.parse() {
        Ok(count) => GenericResource::discrete(kind, count),
        Err(_) => GenericResource::named(kind, value),
    }
}

/// `gpu:0`, or `dri:0:shared`.
pub(crate) fn device(text: &str) -> Device {
    let (kind, id) = text.split_once(':').expect("KIND:ID");
    let (id, shared) = match id.strip_suffix(":shared") {
        Some(id) => (id, true),
        None => (id, false),
    };
    Device {
        kind: kind.to_owned(),
        id: id.to_owned(),
        path: format!("/dev/{kind}-{id}"),
        driver: String::new(),
        shared,
    }
}
