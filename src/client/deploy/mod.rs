//! Brings a stack to what its files say, by requests of the API: for the command line and for the page. Layer: shell.
//!
//! Networks come first, then secrets and configs, then services. What there is already and means the same stays as it
//! is, so whoever does it again does nothing.

mod change;
mod error;
mod files;
mod images;
mod networks;
mod order;
mod remove;
mod services;

use std::collections::BTreeSet;

pub use self::change::{Audience, Doing, Journal};
pub use self::error::DeployError;
pub use self::files::{Held, Kind, referred};
pub use self::images::{RESOLVE_DEADLINE, When, pin, unpinned_warning};
pub use self::remove::{remove_object, remove_services};
pub use self::services::{Settled, place as place_service};
use swarmr_api_types::Service;
use swarmr_compose::{NAMESPACE, Stack};

use crate::{Client, ClientError, filters, target};

/// How a stack is brought there.
#[derive(Debug)]
pub struct Order<'a> {
    pub client: &'a Client,
    /// Which of the names of its images are looked up.
    pub resolve: When,
    /// For each service the login at its image's registry, if there is one.
    pub logins: Vec<Option<String>>,
    /// Whether services go that the files do not have any more.
    pub prunes: bool,
}

/// What is there now as the files say.
#[derive(Debug)]
pub struct Placed {
    pub services: Vec<Settled>,
    /// The names of secrets and configs.
    pub files: BTreeSet<String>,
    /// The services as they were before.
    pub former: Vec<Service>,
}

/// The filter that finds what belongs to a stack.
pub fn label_of(stack: &str) -> (String, String) {
    ("label".to_owned(), format!("{NAMESPACE}={stack}"))
}

/// The services of a stack.
pub async fn members(client: &Client, stack: &str) -> Result<Vec<Service>, ClientError> {
    let filters = filters(&[label_of(stack)]).unwrap_or_default();
    let query = [("status", "true"), ("filters", filters.as_str())];
    client.get(&target(&["services"], &query)).await
}

/// Does all of it, or tells of it.
pub async fn place(
    order: &Order<'_>,
    mut stack: Stack,
    journal: &mut Journal<'_>,
) -> Result<Placed, DeployError> {
    let client = order.client;
    let there = members(client, &stack.name).await?;
    let clients = images::settle(order, &mut stack.services, &there, journal).await;
    let networks = networks::place(client, &stack.networks, journal).await?;
    let secrets = files::place(client, Kind::Secret, &stack.secrets, journal).await?;
    let configs = files::place(client, Kind::Config, &stack.configs, journal).await?;
    order::volume_owners_first(&mut stack.services);
    let mut settled = Vec::new();
    let mut names = BTreeSet::new();
    for (mut spec, client) in stack.services.into_iter().zip(&clients) {
        let container = &mut spec.task_template.container_spec;
        files::refer(&mut container.secrets, Kind::Secret, &secrets);
        files::refer(&mut container.configs, Kind::Config, &configs);
        names.insert(spec.name.clone());
        let former = there.iter().find(|service| service.spec.name == spec.name);
        settled.push(place_service(client, spec, former, &networks, journal).await?);
    }
    if order.prunes {
        let gone = there
            .iter()
            .filter(|service| !names.contains(&service.spec.name));
        remove_services(client, gone.cloned().collect(), None, journal).await?;
    }
    let files = secrets.into_values().chain(configs.into_values());
    Ok(Placed {
        services: settled,
        files: files.map(|file| file.name).collect(),
        former: there,
    })
}
