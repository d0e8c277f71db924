//! Who is at the other end, one door per node, and the packets between containers.
//!
//! Two halves that know nothing of each other, and nothing of what a cluster runs: `identity` and
//! `quic` carry what nodes say to each other, `tls` what people's clients say to managers, `gossip` (driven by `membership`) is who of them lives; `overlay`, `balance` and `dns`, driven through
//! `datapath`, carry what containers say to each other.

pub mod balance;
pub mod datapath;
pub mod dataplane;
pub mod dns;
pub mod fence;
#[doc(hidden)]
pub mod fuzzing;
pub mod gossip;
pub mod host;
pub mod identity;
pub mod inside;
pub mod membership;
pub mod overlay;
pub mod probe;
pub mod quic;
pub mod tls;
pub mod tunnel;

mod causes;
mod command;

pub use causes::in_words;
