//! `--format` prints what Docker's client prints for the same objects.

use std::process::Command;

use serde_json::json;

use super::helpers::{cluster, converged, run};

const SERVICE: &[&str] = &[
    "{{if .Spec.Mode.Global}}global{{else}}replicated {{.Spec.Mode.Replicated.Replicas}}{{end}}",
    "{{with .Spec.Mode.Replicated}}{{if .Replicas}}a pointer to 0 is true{{end}}{{end}}",
    "{{.UpdateStatus}}|{{.PreviousSpec}}|{{json .UpdateStatus}}",
    "{{.UpdateStatus.State}}",
    "{{.Spec.Nothing}}",
    r#"{{.Spec.Labels}}|{{.Spec.Labels.none}}|{{index .Spec.Labels "none"}}|{{len .Spec.Labels}}"#,
    "{{with .Spec.TaskTemplate.ContainerSpec}}{{.User}}|{{.TTY}}|{{.Args}}|{{json .Args}}|{{.Sysctls}}|{{.Init}}{{end}}",
    "{{.Spec.TaskTemplate.ForceUpdate}} {{.Spec.TaskTemplate.ContainerSpec.StopGracePeriod}}",
    r#"{{with .Spec.UpdateConfig}}{{.}} {{.Delay.Seconds}} {{json .Delay}} {{printf "%d %s %.2f" .Delay .Monitor .MaxFailureRatio}}{{end}}"#,
    r#"{{.CreatedAt}} {{json .CreatedAt}} {{.CreatedAt.Unix}} {{slice .ID 0 5}} {{printf "%.5s" .ID}}"#,
    "{{range .Spec.TaskTemplate.ContainerSpec.Env}}{{.}}{{break}}{{end}}",
    "{{range .Spec.TaskTemplate.ContainerSpec.Configs}}{{.File.Mode}} {{json .File}}{{end}}",
    r#"{{.Endpoint.Ports}} {{printf "%+v" .Endpoint.Spec}} {{json .Spec.Mode}}"#,
];
const OTHERS: &[(&str, &str)] = &[
    (
        "node inspect self",
        "{{.ManagerStatus.Leader}} {{.Spec.Name}} {{.Spec.Labels}} {{.Description.Platform}} {{.Status.Message}}|",
    ),
    (
        "network inspect net",
        "{{.ID}} {{.Internal}} {{.Labels}} {{range .IPAM.Config}}{{.Subnet}}{{end}}",
    ),
    (
        "network inspect net",
        r#"{{.Id}} {{index . "IPAM" "Driver"}}"#,
    ),
    (
        "info",
        "{{.Swarm.Nodes}} {{.Swarm.RemoteManagers}} {{.Swarm.Warnings}} {{.Swarm.Cluster.ID}}",
    ),
    ("version", "{{.Server.APIVersion}}"),
    (
        "config inspect site",
        r#"{{printf "%s" .Spec.Data}} {{.Spec.Data}} {{json .Spec.Data}} {{.Spec.Templating}}"#,
    ),
    (
        "config ls",
        r#"{{.Name}} {{.Label "a.b"}}|{{.Label "none"}}|"#,
    ),
    (
        "config ls",
        r#"table {{upper .Name}}\t{{.Label "com.example.some-name"}}\t{{.ID}}"#,
    ),
    (
        "service ls",
        r#"{{printf "%-8.3s|" .Name}}{{pad .Ports 1 1}}"#,
    ),
];

#[test]
fn formats_print_as_in_dockers_client() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let config = json!({"Name": "site", "Labels": {"a.b": "c,d=e"}, "Data": "aGk="});
    node.api().post("/configs/create", &config).unwrap();
    run(node, "network create -d overlay net");
    run(
        node,
        "service create -d --name web --replicas 0 --label a=b -e A=1 -e B=2 -p 8080:80 --config site \
         --update-delay 90s --update-monitor 500ms --update-max-failure-ratio 0.1 web:1",
    );
    run(node, "service create -d --name agent --mode global agent:1");
    converged(node, "agent", 1).unwrap();
    let services = SERVICE
        .iter()
        .flat_map(|it| [("service inspect web", *it), ("service inspect agent", *it)]);
    for (command, template) in services.chain(OTHERS.iter().copied()) {
        let words: Vec<&str> = command.split(' ').chain(["--format", template]).collect();
        let mut docker = Command::new("docker");
        docker
            .arg(format!("--host=unix://{}", node.socket().display()))
            .args(&words);
        let theirs = docker.output().unwrap();
        let ours = node.swarmr(&words).unwrap();
        assert_eq!(
            (ours.succeeded(), ours.stdout.trim()),
            (
                theirs.status.success(),
                String::from_utf8_lossy(&theirs.stdout).trim()
            ),
            "{command} {template}: {}",
            ours.stderr
        );
    }
}
