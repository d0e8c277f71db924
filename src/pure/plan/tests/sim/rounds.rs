//! The number and the seed of the random histories that a property test tries.
//!
//! `SWARMR_TEST_ROUNDS` sets the number for each property. `PROPTEST_RNG_SEED` sets the seed, which
//! is random by default. A failing history is shrunk (bounded by `PROPTEST_MAX_SHRINK_ITERS`) and
//! printed with its seed.

use proptest::test_runner::{Config, RngAlgorithm, RngSeed};

/// Returns a configuration that tries `default_cases` histories by default.
pub(crate) fn rounds(default_cases: u32) -> Config {
    part(default_cases, 0, 1)
}

/// Returns the configuration for one of several tests that split a property's histories and run in
/// parallel.
pub(crate) fn part(default_cases: u32, number: u32, of: u32) -> Config {
    let rounds: u32 = parse_env("SWARMR_TEST_ROUNDS").unwrap_or(default_cases);
    let seed: u64 = parse_env("PROPTEST_RNG_SEED").unwrap_or_else(rand::random);
    println!("histories of PROPTEST_RNG_SEED={seed}, part {number}");
    Config {
        cases: rounds.div_ceil(of),
        failure_persistence: None,
        max_shrink_iters: parse_env("PROPTEST_MAX_SHRINK_ITERS").unwrap_or(2_000),
        // Generating a history must not take longer than running it.
        rng_algorithm: RngAlgorithm::XorShift,
        rng_seed: RngSeed::Fixed(seed.wrapping_add(u64::from(number) << 32)),
        ..Config::default()
    }
}

fn parse_env<T: std::str::FromStr>(variable: &str) -> Option<T> {
    let text = std::env::var(variable).ok()?;
    let number = text.parse().ok();
    assert!(
        number.is_some(),
        "{variable} is {text}, which is not a number"
    );
    number
}
