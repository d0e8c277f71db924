//! Generated names for unnamed services.

const ADJECTIVES: [&str; 32] = [
    "amber", "ample", "bold", "brisk", "calm", "clear", "crisp", "deft", "eager", "early", "fair",
    "fleet", "fresh", "gentle", "glad", "golden", "hardy", "keen", "kind", "light", "lively",
    "merry", "neat", "plain", "quick", "quiet", "ready", "sharp", "steady", "swift", "warm",
    "wise",
];
const NOUNS: [&str; 32] = [
    "acorn", "anchor", "badger", "beacon", "birch", "brook", "cedar", "comet", "falcon", "fern",
    "finch", "harbor", "hazel", "heron", "island", "juniper", "kestrel", "lantern", "maple",
    "meadow", "otter", "pebble", "pine", "plover", "quarry", "raven", "river", "sparrow", "summit",
    "thistle", "willow", "wren",
];

/// Derives one of 102,400 names from the bits: two words and two digits.
pub(crate) fn generated(bits: u128) -> String {
    let index = |shift: u32, len: usize| ((bits >> shift) % len as u128) as usize;
    format!(
        "{}_{}{:02}",
        ADJECTIVES[index(0, ADJECTIVES.len())],
        NOUNS[index(32, NOUNS.len())],
        index(64, 100)
    )
}

#[cfg(test)]
mod tests {
    use swarmr_spec::ServiceSpec;
    use swarmr_spec::validate::validate;

    use super::*;

    #[test]
    fn generated_names_are_valid_names() {
        for bits in [0, u128::MAX, 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef] {
            let spec = ServiceSpec {
                name: generated(bits),
                ..ServiceSpec::default()
            };
            let problems = validate(&spec);
            assert!(problems.iter().all(|problem| problem.field != "Name"));
        }
        assert_eq!(generated(0), "amber_acorn00");
    }
}
