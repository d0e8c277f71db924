//! Tables of resource usage.

use clap::ValueEnum;
use swarmr_api_types::format::load::{bytes, number, unknown};
use swarmr_api_types::format::natural;
use swarmr_api_types::load::{LoadReport, NodeUsage, ServiceUsage, TaskUsage, Traffic, Usage};

use crate::commands::route;
use crate::output::{SafeText, safe_format, table};

/// The kind of object that a table lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Nodes,
    Services,
    Tasks,
}

/// The metric that rows are sorted by, highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SortMetric {
    Cpu,
    Memory,
    Network,
    Connections,
    Requests,
}

/// One node, service or task.
#[derive(Debug)]
pub(super) struct Row<'a> {
    pub(super) name: &'a str,
    /// The second column: a node's disk usage, a service's task count or a task's node.
    detail: String,
    pub(super) usage: &'a Usage,
    /// A node's capacity, or a task's limit.
    max_cores: Option<f64>,
    max_memory_bytes: Option<u64>,
    /// The HTTP requests that a node serves or that are routed to a service.
    traffic: Option<Traffic>,
}

/// Returns the rows of a table, sorted by the given metric.
pub(super) fn rows(report: &LoadReport, kind: Kind, by: SortMetric) -> Vec<Row<'_>> {
    let mut rows: Vec<Row<'_>> = match kind {
        Kind::Nodes => report.nodes.iter().map(of_node).collect(),
        Kind::Services => report.services.iter().map(of_service).collect(),
        Kind::Tasks => report.tasks.iter().map(of_task).collect(),
    };
    let value = |row: &Row<'_>| by.of(row.usage).unwrap_or(-1.0);
    rows.sort_by(|left, right| {
        let order = value(right).total_cmp(&value(left));
        order.then_with(|| natural::compare(left.name, right.name))
    });
    rows
}

/// Renders the heading and the rows. `last` holds an optional extra cell for each row.
pub(super) fn aligned(kind: Kind, rows: &[Row<'_>], last: &[String]) -> SafeText {
    let (name, detail) = match kind {
        Kind::Nodes => ("NODE", "DISK"),
        Kind::Services => ("SERVICE", "TASKS"),
        Kind::Tasks => ("TASK", "NODE"),
    };
    let heading = safe_format!(
        "{}\t{}\tCORES\tMEMORY\tNET IN/S\tNET OUT/S\tCONN/S\tCONNS",
        name,
        detail
    );
    let mut lines = vec![heading];
    lines.extend(rows.iter().map(line));
    if rows.iter().any(|row| row.traffic.is_some()) {
        let cells = rows
            .iter()
            .map(|row| route::traffic_cells(row.traffic.as_ref()));
        let headings = ["REQ/S", "ERRORS", "P50", "P99"].map(str::to_owned);
        for (line, cells) in lines.iter_mut().zip([headings].into_iter().chain(cells)) {
            line.push(&safe_format!("\t").then(&SafeText::join(cells, "\t")));
        }
    }
    for (line, cell) in lines.iter_mut().skip(1).zip(last) {
        line.push(&safe_format!("\t{}", cell));
    }
    table::align(&lines)
}

fn line(row: &Row<'_>) -> SafeText {
    let usage = row.usage;
    let of = |used: String, limit: Option<String>| match limit {
        Some(limit) => format!("{used} / {limit}"),
        None => used,
    };
    let cells = [
        row.name.to_owned(),
        row.detail.clone(),
        of(
            number(usage.cores),
            row.max_cores.map(|it| number(Some(it))),
        ),
        of(
            bytes(usage.memory_bytes),
            row.max_memory_bytes.map(|it| bytes(Some(it))),
        ),
        bytes(usage.received_bytes_per_s),
        bytes(usage.sent_bytes_per_s),
        number(usage.connections_per_s),
        usage.connections.map_or_else(unknown, |it| it.to_string()),
    ];
    SafeText::join(cells, "\t")
}

fn of_node(node: &NodeUsage) -> Row<'_> {
    let load = &node.load;
    // Show the disk with the least free space.
    let disks = [load.engine_disk, load.state_disk].into_iter().flatten();
    let disk = disks.min_by_key(|disk| disk.total_bytes.saturating_sub(disk.used_bytes));
    Row {
        name: &node.hostname,
        detail: disk.map_or_else(unknown, |disk| {
            let used = bytes(Some(disk.used_bytes));
            let total = bytes(Some(disk.total_bytes));
            format!("{used} / {total}")
        }),
        usage: &load.usage,
        max_cores: load.cores_total.map(|cores| cores as f64),
        max_memory_bytes: load.memory_total_bytes,
        traffic: load
            .routes
            .iter()
            .fold(None, |sum: Option<Traffic>, route| {
                let mut sum = sum.unwrap_or_default();
                sum.add(&route.traffic);
                Some(sum)
            }),
    }
}

fn of_service(service: &ServiceUsage) -> Row<'_> {
    Row {
        name: &service.name,
        detail: service.tasks.to_string(),
        usage: &service.usage,
        max_cores: None,
        max_memory_bytes: None,
        traffic: service.traffic.clone(),
    }
}

fn of_task(task: &TaskUsage) -> Row<'_> {
    Row {
        name: &task.name,
        detail: task.node.clone(),
        usage: &task.usage,
        max_cores: task.cores_limit,
        max_memory_bytes: task.memory_limit_bytes,
        traffic: None,
    }
}

impl SortMetric {
    fn of(self, usage: &Usage) -> Option<f64> {
        let whole = |value: Option<u64>| value.map(|value| value as f64);
        match self {
            Self::Cpu => usage.cores,
            Self::Memory => whole(usage.memory_bytes),
            Self::Network => {
                let received = usage.received_bytes_per_s;
                let sent = usage.sent_bytes_per_s;
                whole(received).map(|received| received + whole(sent).unwrap_or(0.0))
            }
            Self::Connections => whole(usage.connections),
            Self::Requests => usage.requests_per_s,
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use swarmr_api_types::load::{DiskLoad, NodeLoad};
    use swarmr_spec::{NodeId, ServiceId, TaskId};

    use super::*;

    fn usage(cores: f64, connections: u64) -> Usage {
        Usage {
            cores: Some(cores),
            memory_bytes: Some(120 << 20),
            received_bytes_per_s: Some(1536),
            sent_bytes_per_s: Some(0),
            connections_per_s: Some(2.5),
            connections: Some(connections),
            ..Usage::default()
        }
    }

    pub(in crate::commands::load) fn report() -> LoadReport {
        let task = |slot: u32, cores, limit, connections| TaskUsage {
            id: TaskId::from_bits(slot.into()),
            name: format!("web.{slot}"),
            service: "web".to_owned(),
            node: "h1".to_owned(),
            cores_limit: limit,
            memory_limit_bytes: limit.map(|_| 1 << 30),
            usage: usage(cores, connections),
        };
        let mut unknown = task(3, 0.0, None, 0);
        unknown.usage = Usage::default();
        let disk = |used_bytes| DiskLoad {
            used_bytes,
            total_bytes: 100 << 30,
        };
        LoadReport {
            nodes: vec![NodeUsage {
                id: NodeId::from_bits(1),
                hostname: "h1".to_owned(),
                load: NodeLoad {
                    usage: usage(1.25, 7),
                    cores_total: Some(4),
                    memory_total_bytes: Some(16 << 30),
                    engine_disk: Some(disk(80 << 30)),
                    state_disk: Some(disk(10 << 30)),
                    ..NodeLoad::default()
                },
            }],
            services: vec![ServiceUsage {
                id: ServiceId::from_bits(1),
                name: "web".to_owned(),
                tasks: 3,
                usage: usage(0.75, 7),
                traffic: None,
            }],
            tasks: vec![
                unknown,
                task(10, 0.25, None, 7),
                task(2, 0.25, None, 0),
                task(1, 0.5, Some(0.5), 0),
            ],
            ..LoadReport::default()
        }
    }

    fn render(kind: Kind, by: SortMetric) -> SafeText {
        let report = report();
        aligned(kind, &rows(&report, kind, by), &[])
    }

    #[test]
    fn tasks_are_listed_with_their_limits_the_busiest_first() {
        assert_eq!(
            render(Kind::Tasks, SortMetric::Cpu),
            "\
TASK      NODE      CORES       MEMORY          NET IN/S   NET OUT/S   CONN/S    CONNS
web.1     h1        0.5 / 0.5   120MiB / 1GiB   1.5KiB     0B          2.5       0
web.2     h1        0.25        120MiB          1.5KiB     0B          2.5       0
web.10    h1        0.25        120MiB          1.5KiB     0B          2.5       7
web.3     h1        -           -               -          -           -         -
"
        );
        let by_connections = render(Kind::Tasks, SortMetric::Connections);
        let first = by_connections.lines().nth(1).unwrap();
        assert!(first.starts_with("web.10"), "{by_connections}");
    }

    #[test]
    fn routed_services_add_the_request_columns() {
        let mut report = report();
        let mut routed = report.services[0].clone();
        routed.name = "zeta".to_owned();
        routed.usage.requests_per_s = Some(40.0);
        routed.traffic = Some(Traffic {
            requests_per_s: 40.0,
            errors_per_s: 1.0,
            ..Traffic::default()
        });
        report.services.push(routed);
        let rows = rows(&report, Kind::Services, SortMetric::Requests);
        let table = aligned(Kind::Services, &rows, &[]);
        let ends = table.lines().map(|line| {
            let cells: Vec<&str> = line.split_whitespace().collect();
            format!("{} {}", cells[0], cells[cells.len() - 4..].join(" "))
        });
        assert_eq!(
            ends.collect::<Vec<_>>(),
            [
                "SERVICE REQ/S ERRORS P50 P99",
                "zeta 40 2.5% - -",
                "web - - - -"
            ]
        );
    }

    #[test]
    fn node_and_service_tables_are_rendered() {
        assert_eq!(
            render(Kind::Nodes, SortMetric::Memory),
            "\
NODE      DISK             CORES      MEMORY           NET IN/S   NET OUT/S   CONN/S    CONNS
h1        80GiB / 100GiB   1.25 / 4   120MiB / 16GiB   1.5KiB     0B          2.5       7
"
        );
        assert_eq!(
            render(Kind::Services, SortMetric::Network),
            "\
SERVICE   TASKS     CORES     MEMORY    NET IN/S   NET OUT/S   CONN/S    CONNS
web       3         0.75      120MiB    1.5KiB     0B          2.5       7
"
        );
    }
}
