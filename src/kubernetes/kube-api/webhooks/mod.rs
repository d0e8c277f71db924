//! Calls to the webhooks that users have registered: `admission` for those that check and change
//! requests, and `conversion` for those that convert custom resources. `client` reaches both.

mod admission;
mod client;
pub(crate) mod conversion;
mod review;

pub(crate) use self::admission::{Admission, Warnings};
