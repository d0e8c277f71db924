//! `--route`, `--route-add` and `--route-rm`.

use swarmr_spec::ServiceSpec;
use swarmr_spec::routing::{HttpRoute, LABEL};

use super::merge::by_key;
use crate::output::failure::{Exit, Failure};

pub(crate) const SYNTAX: &str = "HOST[/PATH]=PORT[,OPTION…]";
pub(crate) const HELP: &str = "Route HTTP requests to a port, such as shop.example.com/api=8080,strip-prefix. \
    The options are weight=N, exact, sticky, strip-prefix, basic-auth=SECRET, allow=CIDR, timeout=DURATION, \
    idle-timeout=DURATION, max-body=SIZE, tls=auto|acme|cluster|off|secret:NAME, redirect=BOOL, protocol=h2c, \
    challenge=dns, request-header=NAME:VALUE, response-header=NAME:VALUE, remove-request-header=NAME, \
    remove-response-header=NAME, hsts[=DURATION], hsts-subdomains, hsts-preload, compress, rate-limit=N/PERIOD, \
    rate-burst=N, forward-auth=SERVICE:PORT[/PATH], forward-auth-header=NAME, backend-tls=ca:SECRET|insecure and \
    backend-name=NAME. A redirect has no port: www.example.com,redirect-to=example.com[,redirect-status=N]\
    [,redirect-drop-path]";

/// Removes routes, then adds routes. An added route replaces the one with its host and path.
pub(super) fn merge(
    spec: &mut ServiceSpec,
    remove: &[String],
    add: &[HttpRoute],
) -> Result<(), Failure> {
    if remove.is_empty() && add.is_empty() {
        return Ok(());
    }
    let addresses = spec.swarmr.iter().flat_map(|it| &it.routes);
    let addresses: Vec<String> = addresses.map(HttpRoute::address).collect();
    if let Some(missing) = remove.iter().find(|it| !addresses.contains(it)) {
        return Err(cannot_remove(spec, missing));
    }
    let routes = &mut spec.swarmr.get_or_insert_default().routes;
    by_key(routes, remove, add, HttpRoute::address);
    Ok(())
}

fn cannot_remove(spec: &ServiceSpec, address: &str) -> Failure {
    let all: Vec<String> = spec.routes().iter().map(HttpRoute::address).collect();
    if all.iter().any(|it| it == address) {
        return Failure::usage(format!("the route {address} comes from a {LABEL} label"))
            .next("Remove the label with --label-rm.");
    }
    let message = format!("service {} has no route {address}", spec.name);
    Failure::new(Exit::NotFound, message).next(if all.is_empty() {
        "It has no routes.".to_owned()
    } else {
        format!("Its routes are: {}.", all.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(spec: &mut ServiceSpec, remove: &[&str], add: &[&str]) -> Result<String, Failure> {
        let remove: Vec<String> = remove.iter().map(ToString::to_string).collect();
        let add: Vec<HttpRoute> = add.iter().map(|it| it.parse().unwrap()).collect();
        merge(spec, &remove, &add)?;
        let routes: Vec<String> = spec.routes().iter().map(ToString::to_string).collect();
        Ok(routes.join(" "))
    }

    #[test]
    fn routes_are_replaced_and_removed_by_host_and_path() {
        let spec = &mut ServiceSpec::default();
        change(spec, &[], &["a.test=80", "a.test/api=81"]).unwrap();
        assert_eq!(
            change(spec, &[], &["a.test=90,sticky"]).unwrap(),
            "a.test=90,sticky a.test/api=81"
        );
        assert_eq!(
            change(spec, &["a.test/api"], &[]).unwrap(),
            "a.test=90,sticky"
        );
    }

    #[test]
    fn removing_a_route_that_is_missing_or_from_a_label_is_an_error() {
        let spec = &mut ServiceSpec::default();
        spec.labels.insert(LABEL.to_owned(), "a.test=80".to_owned());
        let failure = change(spec, &["b.test"], &[]).unwrap_err();
        assert_eq!(failure.exit, Exit::NotFound);
        assert_eq!(failure.next.unwrap(), "Its routes are: a.test.");
        let failure = change(spec, &["a.test"], &[]).unwrap_err();
        assert_eq!(failure.next.unwrap(), "Remove the label with --label-rm.");
    }
}
