//! `swarmr service ls`.

use swarmr_api_types::Service;
use swarmr_api_types::format::service::{mode, replicas};
use swarmr_api_types::format::{natural, ports};
use swarmr_spec::service::PublishMode;

use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns, ListOptions};
use crate::output::{SafeText, familiar_image, short_id};

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Name}}\t{{.Mode}}\t{{.Replicas}}\t{{.Image}}\t{{.Ports}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Mode", "MODE"),
        ("Replicas", "REPLICAS"),
        ("Image", "IMAGE"),
        ("Ports", "PORTS"),
    ],
};

pub(crate) fn table(
    mut services: Vec<Service>,
    options: ListOptions<'_>,
) -> Result<SafeText, Failure> {
    services.sort_by(|left, right| natural::compare(&left.spec.name, &right.spec.name));
    let rows: Vec<Data> = services.iter().map(row).collect();
    Ok(format::list(COLUMNS, &rows, options)?)
}

fn row(service: &Service) -> Data {
    let id = service.id.to_string();
    let image = &service.spec.task_template.container_spec.image;
    format::row([
        ("ID", short_id(&id).into()),
        ("Name", service.spec.name.clone().into()),
        ("Mode", mode(&service.spec.mode).into()),
        ("Replicas", replicas(service).into()),
        ("Image", familiar_image(image).into()),
        (
            "Ports",
            ports::published(&service.endpoint.ports, PublishMode::Ingress, |port| {
                service.spec.host_ips(port)
            })
            .into(),
        ),
    ])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(id: &str, name: &str, mode: serde_json::Value, placement: u64) -> Service {
        serde_json::from_value(json!({
            "ID": id,
            "Version": {"Index": 33},
            "CreatedAt": "2026-11-23T02:29:50Z",
            "UpdatedAt": "2026-11-23T02:29:50Z",
            "Spec": {
                "Name": name,
                "Labels": {},
                "TaskTemplate": {
                    "ContainerSpec": {"Image": "web:1@sha256:abc"},
                    "Placement": {"MaxReplicas": placement}
                },
                "Mode": mode
            },
            "Endpoint": {"Spec": {}, "Ports": [
                {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"},
                {"Protocol": "tcp", "TargetPort": 81, "PublishedPort": 8081, "PublishMode": "host"}
            ]},
            "ServiceStatus": {"RunningTasks": 4, "DesiredTasks": 6, "CompletedTasks": 2}
        }))
        .unwrap()
    }

    #[test]
    fn services_are_listed_as_docker_lists_them() {
        let services = vec![
            service(
                "c9p59oes2f3wjhdmms15ynh99",
                "web",
                json!({"Replicated": {"Replicas": 6}}),
                0,
            ),
            service(
                "5z311640rt0bf3ahg7k6zec2d",
                "agent",
                json!({"Global": {}}),
                0,
            ),
            service(
                "6z311640rt0bf3ahg7k6zec2d",
                "capped",
                json!({"Replicated": {"Replicas": 6}}),
                2,
            ),
            service(
                "7z311640rt0bf3ahg7k6zec2d",
                "job",
                json!({"ReplicatedJob": {"TotalCompletions": 9}}),
                0,
            ),
        ];
        let expected = [
            "ID             NAME      MODE             REPLICAS               IMAGE     PORTS",
            "5z311640rt0b   agent     global           4/6                    web:1     *:8080->80/tcp",
            "6z311640rt0b   capped    replicated       4/6 (max 2 per node)   web:1     *:8080->80/tcp",
            "7z311640rt0b   job       replicated job   4/6 (2/9 completed)    web:1     *:8080->80/tcp",
            "c9p59oes2f3w   web       replicated       4/6                    web:1     *:8080->80/tcp",
        ];
        assert_eq!(
            table(services, ListOptions::default()).unwrap(),
            expected.join("\n") + "\n"
        );
    }
}
