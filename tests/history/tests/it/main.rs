//! Tests the checker on histories whose verdict is known.

mod brute_force;
mod generate;
mod known;
mod random;
