//! Probes and commands in running containers.

use std::net::SocketAddr;
use std::time::Duration;

use bollard::exec::StartExecResults;
use bollard::models::{ContainerConfig, ExecConfig};
use bollard::query_parameters::InspectContainerOptions;
use futures::StreamExt as _;
use rustix::process::{Pid, Signal, kill_process_group};
use swarmr_io::pipe::Pipe;
use swarmr_io::probe::{USER_AGENT, grpc, http};
use swarmr_net::inside::Inside;
use swarmr_runtime::RuntimeError;
use swarmr_runtime::counters::kernel::Kernel;
use swarmr_runtime::probe::{
    Exec, ExecOutcome, HealthCommand, NetworkProbe, OUTPUT_BYTES_MAX, ProbeProtocol,
};
use swarmr_state::objects::task::ContainerStatus;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::Client;
use crate::create_body::{list, text};
use crate::error::{Call, runtime_error};

/// Poll interval for the exit code of a command that has closed its output.
const EXIT_POLL: Duration = Duration::from_millis(50);
/// The engine's default for a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Opens the network namespace of a running container.
pub(crate) fn open_network_namespace(container: &ContainerStatus) -> Result<Inside, String> {
    // Check that the PID still belongs to the container only after opening its network namespace,
    // because the PID may have been reused.
    match Inside::of_process(container.pid) {
        Ok(network) if Kernel::default().runs(container) => Ok(network),
        Ok(_) => Err("the container is not running".to_owned()),
        Err(error) => Err(format!("cannot enter the container's network: {error}")),
    }
}

pub(crate) async fn request(
    container: &ContainerStatus,
    probe: &NetworkProbe,
    limit: Duration,
) -> Result<(), String> {
    let connect = |port: u16| async move {
        let network = open_network_namespace(container)?;
        let stream = match probe.address {
            Some(address) => network.connect_to((address, port).into(), limit).await,
            None => network.connect(port, limit).await,
        };
        stream.map_err(|error| format!("cannot connect to port {port}: {}", error.kind()))
    };
    let boxed = |stream: TcpStream| Box::new(stream) as Pipe;
    let host = probe.address.unwrap_or([127, 0, 0, 1].into());
    let address = SocketAddr::new(host, probe.port);
    let user_agent = probe.user_agent.as_deref().unwrap_or(USER_AGENT);
    match &probe.protocol {
        ProbeProtocol::Tcp => connect(probe.port).await.map(drop),
        ProbeProtocol::Grpc { service } => {
            grpc::check(
                boxed(connect(probe.port).await?),
                address,
                service,
                user_agent,
            )
            .await
        }
        ProbeProtocol::Http { path, tls, headers } => {
            let mut headers = headers.clone();
            if !headers
                .keys()
                .any(|it| it.eq_ignore_ascii_case("User-Agent"))
            {
                headers.insert("User-Agent".to_owned(), user_agent.to_owned());
            }
            let tls = *tls;
            let path = path.clone();
            let connect = |port| async move { connect(port).await.map(boxed) };
            http::check(http::Location { address, tls, path }, &headers, connect).await
        }
    }
}

pub(crate) async fn exec(
    client: &Client,
    container: &str,
    exec: &Exec,
) -> Result<ExecOutcome, RuntimeError> {
    let failed = |error| runtime_error(Call::Container, error);
    let config = ExecConfig {
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        cmd: Some(exec.command.clone()),
        env: list(&exec.env),
        user: text(&exec.user),
        working_dir: text(&exec.dir),
        ..ExecConfig::default()
    };
    let created = client.bollard.create_exec(container, config).await;
    let id = created.map_err(failed)?.id;
    let mut started = client.bollard.start_exec(&id, None).await.map_err(failed)?;
    let exited = async {
        let mut kept = Vec::new();
        if let StartExecResults::Attached { output, .. } = &mut started {
            while let Some(Ok(chunk)) = output.next().await {
                let remaining = OUTPUT_BYTES_MAX - kept.len();
                kept.extend(chunk.into_bytes().iter().take(remaining));
            }
        }
        loop {
            let found = client.bollard.inspect_exec(&id).await.map_err(failed)?;
            if let Some(code) = found.exit_code.filter(|_| found.running != Some(true)) {
                let output = String::from_utf8_lossy(&kept).into_owned();
                return Ok(ExecOutcome::Exited { code, output });
            }
            sleep(EXIT_POLL).await;
        }
    };
    if let Ok(outcome) = timeout(exec.timeout, exited).await {
        return outcome;
    }
    let found = client.bollard.inspect_exec(&id).await.map_err(failed)?;
    if let Some(code) = found.exit_code.filter(|_| found.running != Some(true)) {
        // The command left a process behind that holds its output open.
        let output = String::new();
        return Ok(ExecOutcome::Exited { code, output });
    }
    kill(container, found.pid.unwrap_or_default());
    Ok(ExecOutcome::TimedOut)
}

pub(crate) async fn health_command(
    client: &Client,
    container: &str,
) -> Result<Option<HealthCommand>, RuntimeError> {
    let options = None::<InspectContainerOptions>;
    let found = client.bollard.inspect_container(container, options).await;
    let found = found.map_err(|error| runtime_error(Call::Container, error))?;
    let has_writable_mount = found.mounts.iter().flatten().any(|it| it.rw == Some(true));
    Ok((found.config).and_then(|config| health_command_of(config, has_writable_mount)))
}

/// The engine has merged the image's settings into `config`.
fn health_command_of(config: ContainerConfig, has_writable_mount: bool) -> Option<HealthCommand> {
    let check = config.healthcheck?;
    let test = check.test?;
    let (kind, words) = test.split_first()?;
    let mut command = match kind.as_str() {
        "CMD" => Vec::new(),
        "CMD-SHELL" => {
            let shell = config.shell.filter(|it| !it.is_empty());
            shell.unwrap_or_else(|| vec!["/bin/sh".to_owned(), "-c".to_owned()])
        }
        _ => return None,
    };
    command.extend_from_slice(words);
    let duration = |nanos: Option<i64>| {
        let nanos = u64::try_from(nanos?).ok()?;
        (nanos > 0).then(|| Duration::from_nanos(nanos))
    };
    let exposed = config.exposed_ports.unwrap_or_default();
    // A `tmpfs` on an image's volume is not among the mounts.
    let has_data = has_writable_mount || config.volumes.is_some_and(|it| !it.is_empty());
    Some(HealthCommand {
        exec: Exec {
            command,
            timeout: duration(check.timeout).unwrap_or(CHECK_TIMEOUT),
            ..Exec::default()
        },
        start_interval: duration(check.start_interval),
        may_be_database: has_data && exposed.iter().any(|port| port.ends_with("/tcp")),
    })
}

pub(crate) async fn runs_command(client: &Client, container: &str) -> Result<bool, RuntimeError> {
    let options = None::<InspectContainerOptions>;
    let found = client.bollard.inspect_container(container, options).await;
    let found = found.map_err(|error| runtime_error(Call::Container, error))?;
    // The engine also lists commands that were never started, and forgets one when it exits.
    for id in found.exec_ids.unwrap_or_default() {
        let command = client.bollard.inspect_exec(&id).await;
        if command.is_ok_and(|it| it.running == Some(true)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Kills a command and its children, for which the engine has no call. Otherwise a probe that hangs
/// would add a process in every period. The runtime makes each command a session leader.
fn kill(container: &str, pid: i64) {
    let process = ContainerStatus {
        id: container.into(),
        pid,
        ..ContainerStatus::default()
    };
    let group = i32::try_from(pid).ok().filter(|pid| *pid > 1);
    if let Some(group) = group.and_then(Pid::from_raw)
        && Kernel::default().runs(&process)
        && let Err(error) = kill_process_group(group, Signal::KILL)
    {
        tracing::debug!(container, %error, "cannot kill a command that timed out");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn check(config: Value) -> Option<HealthCommand> {
        health_command_of(serde_json::from_value(config).unwrap(), false)
    }

    #[test]
    fn a_database_has_both_a_port_and_data() {
        for (port, volumes, has_writable_mount, expected) in [
            ("5432/tcp", json!({"/data": {}}), false, true),
            ("5432/tcp", Value::Null, true, true),
            ("8000/tcp", Value::Null, false, false),
            ("53/udp", json!({"/data": {}}), true, false),
        ] {
            let test = json!({"Test": ["CMD", "a"]});
            let config =
                json!({"Healthcheck": test, "ExposedPorts": {port: {}}, "Volumes": volumes});
            let config = serde_json::from_value(config).unwrap();
            let check = health_command_of(config, has_writable_mount).unwrap();
            assert_eq!(check.may_be_database, expected, "{port} {volumes}");
        }
    }

    #[test]
    fn a_health_check_runs_as_the_engine_would_run_it() {
        let in_shell = json!({"Test": ["CMD-SHELL", "a b"]});
        let plain = check(json!({"Healthcheck": in_shell})).unwrap();
        assert_eq!(plain.exec.command, ["/bin/sh", "-c", "a b"]);
        assert_eq!(plain.exec.timeout, CHECK_TIMEOUT);
        assert!(plain.start_interval.is_none() && !plain.may_be_database);
        let own_shell = check(json!({"Healthcheck": in_shell, "Shell": ["bash", "-c"]})).unwrap();
        assert_eq!(own_shell.exec.command, ["bash", "-c", "a b"]);
        let direct = json!({"Test": ["CMD", "a", "b"], "Timeout": 5});
        let server = check(json!({"Healthcheck": direct, "ExposedPorts": {"80/tcp": {}}})).unwrap();
        assert_eq!(server.exec.command, ["a", "b"]);
        assert_eq!(server.exec.timeout, Duration::from_nanos(5));
        assert_eq!(check(json!({"Healthcheck": {"Test": ["NONE"]}})), None);
    }
}
