//! `swarmr service inspect --pretty`.

mod pod;
mod task;

use swarmr_api_types::format::age;
use swarmr_api_types::service::UpdateStatus;
use swarmr_api_types::{Network, Service};
use swarmr_spec::extension::{Autoscale, Measure};
use swarmr_spec::policy::UpdateConfig;
use swarmr_spec::service::EndpointMode;
use swarmr_spec::{Mode, Schedule, Timestamp};

use super::runs;
use crate::output::format::ListOptions;
use crate::output::{SafeText, safe_writeln, word};
pub(crate) use task::write_amounts;
use task::{write_container, write_healthcheck, write_placement, write_resources};

pub(super) fn service(service: &Service, networks: &[Network], now: Timestamp) -> SafeText {
    SafeText::build(|text| write_service(text, service, networks, now))
}

fn write_service(text: &mut SafeText, service: &Service, networks: &[Network], now: Timestamp) {
    let spec = &service.spec;
    safe_writeln!(text, "\nID:\t\t{}", service.id);
    safe_writeln!(text, "Name:\t\t{}", spec.name);
    if let Some(workload) = spec.workload() {
        safe_writeln!(text, "Kubernetes:\t{} {}", workload.kind, workload.name);
    }
    if !spec.labels.is_empty() {
        safe_writeln!(text, "Labels:");
        for (key, value) in &spec.labels {
            safe_writeln!(text, " {}={}", key, value);
        }
    }
    write_mode(text, &spec.mode);
    if service.swarmr.stopped {
        safe_writeln!(text, "Stopped:\ttrue");
    }
    if let Some(schedule) = spec.schedule() {
        write_schedule(text, schedule, service);
    }
    if let Some(autoscale) = spec.autoscale() {
        write_autoscale(text, autoscale);
    }
    if let Some(status) = &service.job_status
        && !status.runs.is_empty()
    {
        safe_writeln!(text, "Runs:");
        for line in runs::table(service, now, ListOptions::default())
            .unwrap_or_default()
            .lines()
        {
            safe_writeln!(text, " {}", line.trim_end());
        }
    }
    if let Some(update) = &service.update_status {
        write_update_status(text, update, now);
    }
    write_placement(text, &spec.task_template.placement());
    pod::write_scheduling(text, spec);
    if let Some(config) = &spec.update_config {
        write_update_config(text, "Update", "Update order:     ", config);
    }
    if let Some(config) = &spec.rollback_config {
        write_update_config(text, "Rollback", "Rollback order:   ", config);
    }
    if let Some(extension) = &spec.swarmr {
        pod::write_rolling_limits(text, "Update", extension.update.as_ref());
        pod::write_rolling_limits(text, "Rollback", extension.rollback.as_ref());
    }
    write_container(text, &spec.task_template.container_spec);
    write_resources(text, service);
    write_networks(text, service, networks);
    let mode = spec
        .endpoint_spec
        .as_ref()
        .and_then(|endpoint| endpoint.mode)
        .unwrap_or(EndpointMode::Vip);
    safe_writeln!(text, "Endpoint Mode:\t{}", word(&mode));
    if !service.endpoint.ports.is_empty() {
        safe_writeln!(text, "Ports:");
        for port in &service.endpoint.ports {
            safe_writeln!(text, " PublishedPort = {}", port.published_port);
            safe_writeln!(text, "  Protocol = {}", word(&port.protocol));
            safe_writeln!(text, "  TargetPort = {}", port.target_port);
            safe_writeln!(text, "  PublishMode = {} ", word(&port.publish_mode));
            for ip in spec.host_ips(port) {
                safe_writeln!(text, "  HostIP = {}", ip);
            }
            let extension = spec.port_extension(port);
            if let Some(proxy_protocol) = extension.and_then(|it| it.proxy_protocol) {
                safe_writeln!(text, "  ProxyProtocol = {}", word(&proxy_protocol));
            }
        }
    }
    if spec.has_routes() {
        safe_writeln!(text, "Routes:");
        for route in spec.routes() {
            safe_writeln!(text, " {}", route);
        }
    }
    if let Some(healthcheck) = &spec.task_template.container_spec.healthcheck {
        write_healthcheck(text, healthcheck);
    }
    pod::write_pod(text, spec);
    safe_writeln!(text, "");
}

fn write_mode(text: &mut SafeText, mode: &Mode) {
    let name = match mode {
        Mode::Replicated(_) => "Replicated",
        Mode::Global(_) => "Global",
        Mode::ReplicatedJob(_) => "Replicated Job",
        Mode::GlobalJob(_) => "Global Job",
    };
    safe_writeln!(text, "Service Mode:\t{}", name);
    match mode {
        Mode::Replicated(mode) => safe_writeln!(text, " Replicas:\t{}", mode.replicas.unwrap_or(1)),
        Mode::ReplicatedJob(job) => {
            safe_writeln!(text, " Max Concurrent:\t{}", job.max_concurrent());
            safe_writeln!(text, " Total Completions:\t{}", job.total_completions());
        }
        Mode::Global(_) | Mode::GlobalJob(_) => {}
    }
}

fn write_autoscale(text: &mut SafeText, autoscale: &Autoscale) {
    safe_writeln!(text, "Autoscale:");
    safe_writeln!(text, " Replicas:\t{}", autoscale.widest());
    for (measure, target) in autoscale.targets() {
        match measure {
            Measure::Cpu => safe_writeln!(text, " CPU:\t\t{} %", target),
            Measure::Memory => safe_writeln!(text, " Memory:\t{} %", target),
            Measure::Requests => safe_writeln!(text, " Requests:\t{}/s", target),
            Measure::Metric(name) => safe_writeln!(text, " Metric:\t{} {}", name, target),
        }
    }
    let after = age::go_duration(autoscale.scale_down_after());
    safe_writeln!(text, " Down After:\t{}", after);
    if autoscale.pauses() {
        safe_writeln!(text, " When Idle:\tpause");
    }
    for schedule in &autoscale.schedules {
        let bound = |name, bound: Option<u64>| bound.map(|bound| format!(" {name}={bound}"));
        let bounds = [bound("min", schedule.min), bound("max", schedule.max)];
        let bounds: String = bounds.into_iter().flatten().collect();
        let zone = Some(schedule.time_zone.as_str()).filter(|zone| !zone.is_empty());
        let zone = zone.unwrap_or("UTC");
        safe_writeln!(text, " From:\t\t{} ({}):{}", schedule.cron, zone, bounds);
    }
}

fn write_schedule(text: &mut SafeText, schedule: &Schedule, service: &Service) {
    let zone = Some(schedule.time_zone.as_str()).filter(|zone| !zone.is_empty());
    safe_writeln!(text, "Schedule:");
    safe_writeln!(text, " Cron:\t\t{}", schedule.cron);
    safe_writeln!(text, " Time Zone:\t{}", zone.unwrap_or("UTC"));
    safe_writeln!(text, " Concurrency:\t{}", word(&schedule.concurrency));
    let window = age::go_duration(schedule.missed_window());
    safe_writeln!(text, " Missed Window:\t{}", window);
    let next = service.job_status.as_ref().and_then(|it| it.next_execution);
    match next {
        _ if schedule.suspended => safe_writeln!(text, " Next Run:\tnone (suspended)"),
        Some(next) => safe_writeln!(
            text,
            " Next Run:\t{}",
            runs::format_in_schedule_zone(&service.spec, next)
        ),
        None => safe_writeln!(text, " Next Run:\tnone within eight years"),
    }
}

fn write_update_status(text: &mut SafeText, update: &UpdateStatus, now: Timestamp) {
    safe_writeln!(text, "UpdateStatus:");
    safe_writeln!(text, " State:\t\t{}", word(&update.state));
    if let Some(started) = update.started_at {
        safe_writeln!(text, " Started:\t{}", age::ago(started, now));
    }
    // Like Docker, omit the completion time of a rollback.
    if let Some(completed) = update
        .completed_at
        .filter(|_| word(&update.state) == "completed")
    {
        safe_writeln!(text, " Completed:\t{}", age::ago(completed, now));
    }
    safe_writeln!(text, " Message:\t{}", update.message);
}

fn write_update_config(
    text: &mut SafeText,
    name: &str,
    order_heading: &str,
    config: &UpdateConfig,
) {
    safe_writeln!(text, "{}Config:", name);
    safe_writeln!(text, " Parallelism:\t{}", config.parallelism);
    if config.delay.0 > 0 {
        safe_writeln!(text, " Delay:\t\t{}", age::go_duration(config.delay));
    }
    safe_writeln!(
        text,
        " On failure:\t{}",
        word(&config.failure_action.unwrap_or_default())
    );
    if let Some(monitor) = config.monitor {
        safe_writeln!(text, " Monitoring Period: {}", age::go_duration(monitor));
    }
    safe_writeln!(text, " Max failure ratio: {}", config.max_failure_ratio);
    safe_writeln!(
        text,
        " {} {}",
        order_heading,
        word(&config.order.unwrap_or_default())
    );
}

fn write_networks(text: &mut SafeText, service: &Service, networks: &[Network]) {
    let names: Vec<&str> = service
        .spec
        .networks()
        .iter()
        .map(|attachment| {
            networks
                .iter()
                .find(|network| network.id == attachment.target)
                .map_or(attachment.target.as_str(), |network| network.name.as_str())
        })
        .collect();
    if names.is_empty() {
        return;
    }
    safe_writeln!(text, "Networks: {} ", names.join(" "));
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_spec::parse;

    use super::*;

    #[test]
    fn autoscale_settings_are_shown() {
        let words = "min=2,max=20,cpu=60%,requests=99.5/s,metric=queue:30,scale-down-after=90s";
        let mut autoscale = parse::autoscale(words, None).unwrap().unwrap();
        let schedule = parse::autoscale_schedule("0 8 * * mon-fri min=10").unwrap();
        autoscale.schedules.push(schedule);
        let expected = "Autoscale:
 Replicas:\t2-20
 CPU:\t\t60 %
 Requests:\t99.5/s
 Metric:\tqueue 30
 Down After:\t1m30s
 From:\t\t0 8 * * mon-fri (UTC): min=10
";
        assert_eq!(
            SafeText::build(|text| write_autoscale(text, &autoscale)),
            expected
        );
    }

    #[test]
    fn a_service_is_pretty_printed() {
        let web: Service = serde_json::from_value(json!({
            "ID": "c9p59oes2f3wjhdmms15ynh99",
            "Version": {"Index": 46},
            "CreatedAt": "2026-11-23T02:29:50Z",
            "UpdatedAt": "2026-11-23T02:31:01Z",
            "Spec": {
                "Name": "web",
                "Labels": {"tier": "front"},
                "TaskTemplate": {
                    "ContainerSpec": {
                        "Image": "web:1", "Args": ["-p", "80"], "Env": ["A=1"], "Init": false,
                        "Mounts": [{"Type": "bind", "Source": "/a", "Target": "/b", "ReadOnly": true}],
                        "Configs": [{"File": {"Name": "/site"}, "ConfigName": "site"}],
                        "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Interval": 5_000_000_000_i64}
                    },
                    "Resources": {"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 67_108_864},
                        "Reservations": {}},
                    "Placement": {"Constraints": ["node.role==worker"],
                        "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]},
                    "Networks": [{"Target": "ml59tchyq802zldg4994inhsm"}]
                },
                "Mode": {"Replicated": {"Replicas": 6}},
                "UpdateConfig": {"Parallelism": 2, "Delay": 1_000_000_000,
                    "FailureAction": "rollback", "Monitor": 5_000_000_000_i64,
                    "MaxFailureRatio": 0.25, "Order": "start-first"},
                "EndpointSpec": {"Mode": "vip"}
            },
            "Endpoint": {"Spec": {}, "Ports": [{"Protocol": "tcp", "TargetPort": 80,
                "PublishedPort": 8080, "PublishMode": "ingress"}]},
            "UpdateStatus": {"State": "completed", "StartedAt": "2026-11-23T02:30:00Z",
                "CompletedAt": "2026-11-23T02:31:00Z", "Message": "update completed"}
        }))
        .unwrap();
        let network: Network = serde_json::from_value(json!({
            "Name": "app", "Id": "ml59tchyq802zldg4994inhsm", "Created": "2026-11-23T02:29:50Z",
            "Scope": "swarm", "Driver": "overlay"
        }))
        .unwrap();
        let now = "2026-11-23T02:32:00Z".parse().unwrap();
        let expected = "\n\
ID:\t\tc9p59oes2f3wjhdmms15ynh99
Name:\t\tweb
Labels:
 tier=front
Service Mode:\tReplicated
 Replicas:\t6
UpdateStatus:
 State:\t\tcompleted
 Started:\t2 minutes ago
 Completed:\tabout a minute ago
 Message:\tupdate completed
Placement:
 Constraints:\t[node.role==worker]
 Preferences:\t[spread=node.labels.zone]
UpdateConfig:
 Parallelism:\t2
 Delay:\t\t1s
 On failure:\trollback
 Monitoring Period: 5s
 Max failure ratio: 0.25
 Update order:      start-first
ContainerSpec:
 Image:\t\tweb:1
 Args:\t\t-p 80 
 Env:\t\tA=1 
 Init:\t\tfalse
Mounts:
 Target:\t/b
  Source:\t/a
  ReadOnly:\ttrue
  Type:\t\tbind
Configs:
 Target:\t/site
  Source:\tsite
Resources:
 Limits:
  CPU:\t\t0.5
  Memory:\t64MiB
Networks: app 
Endpoint Mode:\tvip
Ports:
 PublishedPort = 8080
  Protocol = tcp
  TargetPort = 80
  PublishMode = ingress 
Healthcheck:
 Interval = 5s
 Tests:
\t Test = CMD-SHELL
\t Test = true

";
        assert_eq!(service(&web, &[network], now), expected);
    }
}
