//! `swarmr info`, `version`, `openapi`.

use clap::Args;
use swarmr_api_types::{EngineVersion, SwarmInfo};
use swarmr_client::api;
use swarmr_io::build_info;

use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::template::Template;
use crate::output::{SafeText, go_types, safe_format, safe_writeln};

#[derive(Debug, Args)]
pub(crate) struct InfoArgs {
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct VersionArgs {
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
}

pub(crate) async fn info(context: &Context, args: InfoArgs) -> Result<(), Failure> {
    let info: Data = context.call(api::system::info().decode_as()).await?;
    match args.format.as_deref() {
        Some(format) => context.print(&render_template(&info, "Info", format)?),
        None => context.print(&render_info(&info, &context.swarm_info().await?)),
    }
}

fn render_template(data: &Data, go_type: &str, format: &str) -> Result<SafeText, Failure> {
    let template = match format {
        "json" => "{{json .}}",
        template => template,
    };
    let text = Template::parse(template)?.render_object(data, go_type)?;
    Ok(SafeText::exact(text + "\n"))
}

fn render_info(info: &Data, swarm: &SwarmInfo) -> SafeText {
    SafeText::build(|text| write_info(text, info, swarm))
}

fn write_info(text: &mut SafeText, info: &Data, swarm: &SwarmInfo) {
    let fields = [
        ("Server Version", "ServerVersion"),
        ("Storage Driver", "Driver"),
        ("Cgroup Driver", "CgroupDriver"),
        ("Kernel Version", "KernelVersion"),
        ("Operating System", "OperatingSystem"),
        ("OSType", "OSType"),
        ("Architecture", "Architecture"),
        ("CPUs", "NCPU"),
        ("Total Memory", "MemTotal"),
        ("Name", "Name"),
        ("ID", "ID"),
        ("Containers", "Containers"),
        (" Running", "ContainersRunning"),
        (" Paused", "ContainersPaused"),
        (" Stopped", "ContainersStopped"),
        ("Images", "Images"),
        ("Live Restore Enabled", "LiveRestoreEnabled"),
    ];
    for (heading, field) in fields {
        if let Some(value) = info.get(field) {
            safe_writeln!(
                text,
                "{}: {}",
                heading,
                go_types::typed(value, go_types::ANY)
            );
        }
    }
    write_swarm(text, swarm);
}

fn write_swarm(text: &mut SafeText, swarm: &SwarmInfo) {
    safe_writeln!(text, "Swarm: {}", swarm.local_node_state);
    if !swarm.error.is_empty() {
        safe_writeln!(text, " Error: {}", swarm.error);
    }
    if swarm.node_id.is_empty() {
        return;
    }
    safe_writeln!(text, " NodeID: {}", swarm.node_id);
    safe_writeln!(text, " Is Manager: {}", swarm.control_available);
    if let Some(cluster) = &swarm.cluster {
        safe_writeln!(text, " ClusterID: {}", cluster.id);
        safe_writeln!(text, " Managers: {}", swarm.managers);
        if let Some(autopilot) = cluster.spec.autopilot() {
            safe_writeln!(text, " Desired Managers: {}", autopilot.managers);
        }
        safe_writeln!(text, " Nodes: {}", swarm.nodes);
        let pools: Vec<String> = cluster
            .default_addr_pool
            .iter()
            .map(ToString::to_string)
            .collect();
        safe_writeln!(text, " Default Address Pool: {}", pools.join("  "));
        safe_writeln!(text, " SubnetSize: {}", cluster.subnet_size);
        safe_writeln!(text, " Data Path Port: {}", cluster.data_path_port);
    }
    safe_writeln!(text, " Node Address: {}", swarm.node_addr);
    if let Some(managers) = &swarm.remote_managers {
        safe_writeln!(text, " Manager Addresses:");
        let mut addresses: Vec<&str> = managers
            .iter()
            .map(|manager| manager.addr.as_str())
            .collect();
        addresses.sort_unstable();
        for address in addresses {
            safe_writeln!(text, "  {}", address);
        }
    }
    for warning in &swarm.warnings {
        safe_writeln!(text, "WARNING: {}", warning);
    }
}

pub(crate) async fn version(context: &Context, args: VersionArgs) -> Result<(), Failure> {
    let client = Data::Map(vec![
        ("Version".to_owned(), env!("CARGO_PKG_VERSION").into()),
        ("GitCommit".to_owned(), build_info::commit().into()),
        ("Os".to_owned(), std::env::consts::OS.into()),
        ("Arch".to_owned(), std::env::consts::ARCH.into()),
    ]);
    if let Some(format) = &args.format {
        let request = api::system::version().decode_as::<Data>();
        let server = context.call(request).await;
        let both = Data::Map(vec![
            ("Client".to_owned(), client),
            (
                "Server".to_owned(),
                server.as_ref().cloned().unwrap_or_default(),
            ),
        ]);
        context.print(&render_template(&both, "Versions", format)?)?;
        return server.map(drop);
    }
    context.print(&safe_format!(
        "Client:\n Version:      {}\n Git commit:   {}\n OS/Arch:      {}/{}\n",
        env!("CARGO_PKG_VERSION"),
        match build_info::commit() {
            "" => "unknown",
            commit => commit,
        },
        std::env::consts::OS,
        std::env::consts::ARCH
    ))?;
    let server = context.call(api::system::version()).await?;
    context.print(&server_version(&server))
}

fn server_version(server: &EngineVersion) -> SafeText {
    SafeText::build(|text| {
        safe_writeln!(text, "\nServer:\n Version:      {}", server.version);
        safe_writeln!(
            text,
            " API version:  {} (minimum version {})",
            server.api_version,
            server.min_api_version
        );
        safe_writeln!(text, " OS/Arch:      {}/{}", server.os, server.arch);
        for component in &server.components {
            safe_writeln!(text, " {}:", component.name);
            safe_writeln!(text, "  Version:     {}", component.version);
            if let Some(commit) = component
                .details
                .get("GitCommit")
                .filter(|it| !it.is_empty())
            {
                safe_writeln!(text, "  Git commit:  {}", commit);
            }
        }
    })
}

/// Prints the OpenAPI description built into this binary. Needs no running daemon.
pub(crate) fn openapi(context: &Context, document: &serde_json::Value) -> Result<(), Failure> {
    let written = serde_json::to_string_pretty(document);
    let text = written.map_err(|error| Failure::error(error.to_string()))?;
    context.print(&SafeText::exact(text + "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_info_follows_engine_info() {
        let info: Data =
            serde_json::from_str(r#"{"ServerVersion":"20.10.24","NCPU":2,"Swarm":{},"Name":"h1"}"#)
                .unwrap();
        let swarm = SwarmInfo {
            node_id: "abc".into(),
            node_addr: "10.0.0.1".into(),
            local_node_state: "active".into(),
            control_available: true,
            ..SwarmInfo::default()
        };
        assert_eq!(
            render_info(&info, &swarm),
            "Server Version: 20.10.24\nCPUs: 2\nName: h1\nSwarm: active\n NodeID: abc\n \
             Is Manager: true\n Node Address: 10.0.0.1\n"
        );
        let outside = SwarmInfo {
            local_node_state: "inactive".into(),
            ..SwarmInfo::default()
        };
        assert!(render_info(&info, &outside).ends_with("Swarm: inactive\n"));
    }
}
