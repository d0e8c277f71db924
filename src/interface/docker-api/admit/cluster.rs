//! Admission of cluster settings, and of init and join requests.

use std::net::{IpAddr, SocketAddr};

use serde_json::Value;
use swarmr_api_types::{SwarmInit, SwarmJoin};
use swarmr_control::daemon::{InitRequest, JoinRequest};
use swarmr_http_server::error::ApiError;
use swarmr_spec::network::Subnet;
use swarmr_spec::remote::ClusterExtension;
use swarmr_spec::validate::Problem;
use swarmr_spec::{ClusterSpec, Nanos};

use super::problem;
use super::service::unknown_settings;
use crate::http::lenient::{decode, is_trivial, parse, read, shape};

const HOUR: Nanos = Nanos::from_secs(3600);

/// Decodes and validates a cluster spec.
pub(crate) fn cluster(mut value: Value) -> Result<ClusterSpec, ApiError> {
    shape::CLUSTER.conform(&mut value)?;
    let mut spec: ClusterSpec = decode(value.clone())?;
    if spec.name.is_empty() {
        "default".clone_into(&mut spec.name);
    }
    let mut problems = unknown_settings(&value, "Backup", spec.backup_policy());
    if spec.name != "default" {
        problems.push(problem(
            "Name",
            &spec.name,
            "swarm spec must be named \"default\"",
        ));
    }
    if let Some(expiry) = spec
        .ca_config
        .node_cert_expiry
        .filter(|expiry| expiry.0 != 0)
        && expiry < HOUR
    {
        problems.push(problem(
            "CAConfig.NodeCertExpiry",
            &format!("{} ns", expiry.0),
            "minimum certificate expiry time is 1h0m0s",
        ));
    }
    if let Some(period) = spec
        .dispatcher
        .heartbeat_period
        .filter(|period| period.0 < 0)
    {
        problems.push(problem(
            "Dispatcher.HeartbeatPeriod",
            &format!("{} ns", period.0),
            "heartbeat time period cannot be a negative duration",
        ));
    }
    problems.extend(spec.swarmr.iter().flat_map(ClusterExtension::problems));
    if !problems.is_empty() {
        return Err(ApiError::invalid("swarm", problems));
    }
    refuse_ca_config(&spec, &["ExternalCAs"])?;
    swarmr_control::admission::routing::check_settings(&spec)?;
    Ok(spec)
}

/// Decodes the body of `POST /swarm/init`.
pub(crate) fn init(body: &[u8]) -> Result<InitRequest, ApiError> {
    let mut value = parse(body)?;
    let spec = value
        .as_object_mut()
        .and_then(|body| body.remove("Spec"))
        .unwrap_or_else(|| Value::Object(serde_json::Map::new()));
    let mut spec = cluster(spec)?;
    swarmr_control::admission::limits::check_spec("cluster", &spec, None)?;
    // A new cluster always generates its root CA, which can be rotated immediately afterwards.
    refuse_ca_config(&spec, &["SigningCACert", "SigningCAKey"])?;
    if spec.backup_policy().is_some() {
        return Err(ApiError::bad_request(
            "a backup policy needs a destination: once the cluster runs, use swarmr backup destination \
             create, and then swarmr update --backup",
        ));
    }
    let init: SwarmInit = decode(value)?;
    // Clients set autolock in the request, in the spec, or in both.
    if init.auto_lock_managers {
        let config = spec.encryption_config.get_or_insert_default();
        config.auto_lock_managers = true;
    }
    let mut problems = Vec::from_iter(unspecified_address_problem(&init.data_path_addr));
    let mut address_pools = Vec::with_capacity(init.default_addr_pool.len());
    for (index, text) in init.default_addr_pool.iter().enumerate() {
        match text.parse::<Subnet>() {
            Ok(pool) => address_pools.push(pool),
            Err(error) => problems.push(problem(
                &format!("DefaultAddrPool[{index}]"),
                text,
                &error.to_string(),
            )),
        }
    }
    if init.data_path_port != 0 && !(1024..=49151).contains(&init.data_path_port) {
        problems.push(problem(
            "DataPathPort",
            &init.data_path_port.to_string(),
            "0 (for 4789) or 1024 to 49151",
        ));
    }
    let widest = address_pools.iter().map(|pool| pool.prefix()).max();
    if init.subnet_size != 0 && !(widest.unwrap_or(8)..=29).contains(&init.subnet_size) {
        problems.push(problem(
            "SubnetSize",
            &init.subnet_size.to_string(),
            &format!("0 (the default) or {} to 29", widest.unwrap_or(8)),
        ));
    }
    if !problems.is_empty() {
        return Err(ApiError::invalid("swarm init", problems));
    }
    Ok(InitRequest {
        listen_addr: init.listen_addr,
        advertise_addr: init.advertise_addr,
        data_path_addr: init.data_path_addr,
        data_path_port: init.data_path_port,
        address_pools,
        subnet_prefix: init.subnet_size,
        availability: init.availability,
        force_new_cluster: init.force_new_cluster,
        spec,
    })
}

/// Decodes the body of `POST /swarm/join`.
pub(crate) fn join(body: &[u8]) -> Result<JoinRequest, ApiError> {
    let join: SwarmJoin = read(body)?;
    let remote_addrs: Vec<String> = join
        .remote_addrs
        .into_iter()
        .filter(|addr| !addr.is_empty())
        .collect();
    let mut problems = Vec::from_iter(unspecified_address_problem(&join.data_path_addr));
    if remote_addrs.is_empty() {
        problems.push(problem(
            "RemoteAddrs",
            "nothing",
            "at least 1 RemoteAddr is required to join",
        ));
    }
    if join.join_token.is_empty() {
        problems.push(problem(
            "JoinToken",
            "nothing",
            "expected a join token; run swarmr join-token on a manager to get one",
        ));
    }
    if !problems.is_empty() {
        return Err(ApiError::invalid("swarm join", problems));
    }
    Ok(JoinRequest {
        listen_addr: join.listen_addr,
        advertise_addr: join.advertise_addr,
        data_path_addr: join.data_path_addr,
        remote_addrs,
        token: join.join_token,
        availability: join.availability,
    })
}

fn unspecified_address_problem(data_path_addr: &str) -> Option<Problem> {
    let address = match data_path_addr.parse::<SocketAddr>() {
        Ok(with_port) => with_port.ip(),
        Err(_) => data_path_addr.parse::<IpAddr>().ok()?,
    };
    let allowed = "data path address must be a non-zero IP address or network interface";
    address
        .is_unspecified()
        .then(|| problem("DataPathAddr", data_path_addr, allowed))
}

fn refuse_ca_config(spec: &ClusterSpec, names: &[&str]) -> Result<(), ApiError> {
    for name in names {
        let value = spec.ca_config.other.get(*name);
        if value.is_some_and(|value| !is_trivial(value)) {
            return Err(ApiError::not_built(&format!("CAConfig.{name}")));
        }
    }
    Ok(())
}
