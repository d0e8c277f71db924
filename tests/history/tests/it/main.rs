//! Tests the checker on histories whose verdict is known.

mod every_order;
mod known;
mod made;
mod random;
