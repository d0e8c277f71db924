//! Label selectors, and selector services: a stable name and address for the tasks that one matches.

mod labels;
mod service;
#[cfg(test)]
mod tests;

pub(crate) use labels::{LABEL_CHARACTERS, is_label_text};
pub use labels::{LabelSelector, Operator, Requirement};
pub use service::{
    DNS_NAMESPACE, DNS_SERVICE, ManualEndpoint, SelectorPort, SelectorServiceSpec,
    service_of_dns_name,
};
