//! Fuzzing inputs: samples and their mutations. The input with a given number depends only on the
//! seed.

use crate::Target;

/// Maximum length of an input.
pub const MAX_INPUT_BYTES: usize = 64 << 10;

/// The inputs of one target.
#[derive(Debug)]
pub struct Cases {
    samples: Vec<Vec<u8>>,
    seed: u64,
}

/// Replacements for lengths, counts and other numbers in text.
const NUMBERS: [&[u8]; 8] = [
    b"0",
    b"-1",
    b"65535",
    b"65536",
    b"4294967295",
    b"9223372036854775807",
    b"18446744073709551616",
    b"99999999999999999999999999999999999999999",
];
/// Delimiters of various grammars.
const DELIMITERS: [&[u8]; 16] = [
    b"{{", b"}}", b"${", b"}", b"[", b"(", b"\"", b"'", b",", b"=", b"/", b":", b"..", b"\n",
    b"\0", b"\xff",
];

impl Cases {
    #[must_use]
    pub fn of(target: &Target, seed: u64) -> Self {
        let samples = (target.samples)();
        Self { samples, seed }
    }

    /// Returns the number of samples. The first inputs are the unmodified samples.
    #[must_use]
    pub fn samples(&self) -> usize {
        self.samples.len()
    }

    #[must_use]
    pub fn input(&self, number: usize) -> Vec<u8> {
        if let Some(sample) = self.samples.get(number) {
            return sample.clone();
        }
        let mut rng = SeededRng(self.seed ^ ((number as u64) << 32));
        let mut input = self.sample(&mut rng).to_vec();
        for _ in 0..=rng.below(4) {
            self.mutate(&mut input, &mut rng);
            input.truncate(MAX_INPUT_BYTES);
        }
        input
    }

    fn sample(&self, rng: &mut SeededRng) -> &[u8] {
        let chosen = self.samples.get(rng.below(self.samples.len()));
        chosen.map_or(&[], Vec::as_slice)
    }

    fn mutate(&self, input: &mut Vec<u8>, rng: &mut SeededRng) {
        let at = rng.below(input.len() + 1);
        let rest = input.len() - at;
        match rng.below(9) {
            0 => {
                if let Some(byte) = input.get_mut(at) {
                    *byte ^= 1 << rng.below(8);
                }
            }
            1 => {
                if let Some(byte) = input.get_mut(at) {
                    *byte = rng.byte();
                }
            }
            // Set a length or count to an extreme value, in either byte order.
            2 => {
                let width = (1_usize << rng.below(4)).min(rest);
                let [first, others] =
                    rng.one_of(&[[0, 0], [0xff, 0xff], [0x7f, 0xff], [0xff, 0x7f]]);
                input[at..at + width].fill(others);
                if let Some(byte) = input.get_mut(at) {
                    *byte = first;
                }
            }
            3 => input.truncate(at),
            4 => drop(input.drain(at..at + rng.below(17).min(rest))),
            // Repeat a piece, which makes lists long and nesting deep.
            5 => {
                let piece = input[at..at + rng.below(33).min(rest)].to_vec();
                let times = (1_usize << rng.below(13)).min(MAX_INPUT_BYTES / piece.len().max(1));
                drop(input.splice(at..at, piece.repeat(times)));
            }
            6 => {
                let other = self.sample(rng);
                input.truncate(at);
                input.extend_from_slice(&other[rng.below(other.len() + 1)..]);
            }
            7 => {
                let digits = input[at..].iter().take_while(|byte| byte.is_ascii_digit());
                let end = at + digits.count();
                drop(input.splice(at..end, rng.one_of(&NUMBERS).iter().copied()));
            }
            _ => drop(input.splice(at..at, rng.one_of(&DELIMITERS).iter().copied())),
        }
    }
}

/// SplitMix64.
struct SeededRng(u64);

impl SeededRng {
    const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    const fn below(&mut self, bound: usize) -> usize {
        match bound {
            0 => 0,
            _ => (self.next() % bound as u64) as usize,
        }
    }

    const fn byte(&mut self) -> u8 {
        self.next().to_le_bytes()[0]
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}
