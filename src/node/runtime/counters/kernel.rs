//! Reads the resource counters of containers and the host from `/proc` and `/sys`.
//!
//! Sampling a container reads about ten small files, none of which is kept open.

use std::fs;
use std::path::{Path, PathBuf};

use swarmr_state::objects::task::ContainerStatus;
use tokio::task::spawn_blocking;

use super::cgroups::Cgroups;
use super::{Counters, parse};

/// Length of a `USER_HZ` tick, the unit in which `/proc` reports CPU time.
const NS_PER_TICK: u64 = 10_000_000;

/// The mount points of procfs and sysfs.
#[derive(Debug, Clone)]
pub struct Kernel {
    proc: PathBuf,
    sys: PathBuf,
}

/// The counters and capacity of the host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Machine {
    pub counters: Counters,
    pub cores: Option<u64>,
    /// The threads that run or wait for a core.
    pub runnable: Option<u64>,
    pub memory_bytes: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostMemory {
    pub total_bytes: u64,
    /// What is free or can be reclaimed without swapping.
    pub available_bytes: u64,
}

impl Default for Kernel {
    fn default() -> Self {
        Self {
            proc: PathBuf::from("/proc"),
            sys: PathBuf::from("/sys"),
        }
    }
}

impl Kernel {
    /// Returns a container's counters, or `None` if its main process has exited or is not on this
    /// host.
    pub fn container(&self, container: &ContainerStatus) -> Option<Counters> {
        let process = self.proc.join(container.pid.to_string());
        let network = self.network(&process);
        // Check the cgroup after reading the network counters, because the PID may have been
        // reused.
        let groups = fs::read_to_string(process.join("cgroup")).ok()?;
        let groups = Cgroups::find(&groups, &container.id.to_string())?;
        let root = self.sys.join("fs/cgroup");
        Some(match groups {
            Cgroups::Unified(path) => read_cgroup_v2(&root.join(path), network),
            Cgroups::Separate(paths) => {
                let file = |controller: &str, name: &str| {
                    let path = paths.get(controller)?;
                    read(&root.join(controller).join(path).join(name))
                };
                read_cgroup_v1(file, network)
            }
        })
    }

    /// Returns the counters of several containers in order, reading on a blocking thread.
    pub async fn containers(self, containers: Vec<ContainerStatus>) -> Vec<Option<Counters>> {
        let reading = spawn_blocking(move || {
            let counted = containers.iter().map(|it| self.container(it));
            counted.collect()
        });
        reading.await.unwrap_or_default()
    }

    /// Returns whether the container's PID exists and still belongs to the container.
    pub fn runs(&self, container: &ContainerStatus) -> bool {
        let process = self.proc.join(container.pid.to_string());
        let groups = read(&process.join("cgroup"));
        groups.is_some_and(|it| Cgroups::find(&it, &container.id.to_string()).is_some())
    }

    /// Returns the control file of a running container's cgroup freezer.
    pub fn freezer(&self, container: &str, pid: i64) -> Option<PathBuf> {
        let groups = read(&self.proc.join(pid.to_string()).join("cgroup"))?;
        let root = self.sys.join("fs/cgroup");
        Some(match Cgroups::find(&groups, container)? {
            Cgroups::Unified(path) => root.join(path).join("cgroup.freeze"),
            Cgroups::Separate(paths) => {
                let path = paths.get("freezer")?;
                root.join("freezer").join(path).join("freezer.state")
            }
        })
    }

    /// Returns the host's memory, or `None` if the kernel does not report it.
    pub fn host_memory(&self) -> Option<HostMemory> {
        let text = read(&self.proc.join("meminfo"))?;
        let bytes = |name| parse::named(&text, name).map(|kib| kib.saturating_mul(1024));
        Some(HostMemory {
            total_bytes: bytes("MemTotal:")?,
            available_bytes: bytes("MemAvailable:")?,
        })
    }

    /// Returns the counters of a process's network namespace, unless that is the host's.
    fn network(&self, process: &Path) -> Counters {
        let network_of = |process: &Path| fs::read_link(process.join("ns/net")).ok();
        let own = network_of(&self.proc.join("self"));
        if network_of(process).is_none_or(|it| Some(it) == own) {
            return Counters::default();
        }
        let interfaces = read(&process.join("net/dev"));
        let interfaces = interfaces.map(|text| parse::interfaces(&text));
        let connections = read(&process.join("net/snmp"));
        let connections = connections.and_then(|text| parse::connections(&text));
        Counters {
            received_bytes: interfaces.map(|(received, _)| received),
            sent_bytes: interfaces.map(|(_, sent)| sent),
            accepted: connections.map(|(accepted, _)| accepted),
            connections: connections.map(|(_, established)| established),
            ..Counters::default()
        }
    }

    /// Returns the host's counters. Network traffic is summed over the interfaces in `uplinks`.
    pub fn machine(&self, uplinks: &[String]) -> Machine {
        let stat = read(&self.proc.join("stat")).unwrap_or_default();
        let cores = parse::cores(&stat);
        let memory = self.host_memory();
        let sum_counter = |counter: &str| {
            let folder = self.sys.join("class/net");
            let counts = uplinks.iter().map(|name| {
                let text = read(&folder.join(name).join("statistics").join(counter))?;
                parse::number(&text)
            });
            let counts: Vec<u64> = counts.collect::<Option<_>>()?;
            (!counts.is_empty()).then(|| counts.into_iter().fold(0, u64::saturating_add))
        };
        Machine {
            counters: Counters {
                cpu_ns: cores.map(|(busy_ticks, _)| busy_ticks.saturating_mul(NS_PER_TICK)),
                memory_bytes: memory.map(|it| it.total_bytes.saturating_sub(it.available_bytes)),
                received_bytes: sum_counter("rx_bytes"),
                sent_bytes: sum_counter("tx_bytes"),
                ..Counters::default()
            },
            cores: cores.map(|(_, count)| count),
            runnable: parse::named(&stat, "procs_running"),
            memory_bytes: memory.map(|it| it.total_bytes),
        }
    }

    /// Returns the host's uplinks: its physical interfaces, or else those with a default route.
    /// Bridges, tunnels and veth devices are excluded, so that no traffic is counted twice.
    pub fn ways_out(&self) -> Vec<String> {
        let folder = self.sys.join("class/net");
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let hardware = entries.filter(|entry| entry.path().join("device").exists());
        let mut names: Vec<String> = hardware
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect();
        if names.is_empty() {
            let routes = read(&self.proc.join("self/net/route")).unwrap_or_default();
            names = parse::default_routes(&routes).map(str::to_owned).collect();
        }
        names.sort_unstable();
        names.dedup();
        names
    }
}

/// Reads the counters of cgroup v2.
fn read_cgroup_v2(folder: &Path, network: Counters) -> Counters {
    let file = |name: &str| read(&folder.join(name));
    let cpu = file("cpu.stat").unwrap_or_default();
    let disks = file("io.stat").map(|text| parse::disks(&text));
    Counters {
        cpu_ns: parse::named(&cpu, "usage_usec").map(|us| us.saturating_mul(1_000)),
        throttled_periods: parse::named(&cpu, "nr_throttled"),
        oom_kills: file("memory.events").and_then(|text| parse::named(&text, "oom_kill")),
        processes: file("pids.current").and_then(|text| parse::number(&text)),
        read_bytes: disks.map(|(read, _)| read),
        written_bytes: disks.map(|(_, written)| written),
        ..with_memory(network, file("memory.current"), file("memory.stat"))
    }
}

/// Reads the counters of cgroup v1. `file` reads a file of a controller.
fn read_cgroup_v1(file: impl Fn(&str, &str) -> Option<String>, network: Counters) -> Counters {
    let number = |controller, name| file(controller, name).and_then(|text| parse::number(&text));
    let disks = file("blkio", "blkio.throttle.io_service_bytes_recursive");
    let disks = disks.map(|text| parse::disks(&text));
    Counters {
        cpu_ns: number("cpuacct", "cpuacct.usage"),
        oom_kills: file("memory", "memory.oom_control")
            .and_then(|text| parse::named(&text, "oom_kill")),
        processes: number("pids", "pids.current"),
        read_bytes: disks.map(|(read, _)| read),
        written_bytes: disks.map(|(_, written)| written),
        ..with_memory(
            network,
            file("memory", "memory.usage_in_bytes"),
            file("memory", "memory.stat"),
        )
    }
}

/// Adds a cgroup's memory usage to `counters`, given the contents of its two files.
fn with_memory(counters: Counters, usage: Option<String>, stat: Option<String>) -> Counters {
    let charged_bytes = usage.and_then(|text| parse::number(&text));
    let stat = stat.unwrap_or_default();
    let part = |v1: &str, v2: &str| parse::named(&stat, v1).or_else(|| parse::named(&stat, v2));
    // The kernel reclaims the inactive page cache first.
    let reclaimable = part("total_inactive_file", "inactive_file").unwrap_or(0);
    Counters {
        memory_bytes: charged_bytes.map(|bytes| bytes.saturating_sub(reclaimable)),
        charged_bytes,
        rss_bytes: part("total_rss", "anon"),
        shmem_bytes: part("total_shmem", "shmem"),
        cache_bytes: part("total_cache", "file"),
        ..counters
    }
}

fn read(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use tempfile::TempDir;

    use super::*;

    const PID: i64 = 42;

    fn id() -> String {
        "a1".repeat(32)
    }

    /// Creates a fake `/proc` and `/sys` with these files. The container and the host have separate
    /// network namespaces.
    fn kernel(files: &[(&str, &str)]) -> (TempDir, Kernel) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path.replace("ID", &id()));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text.replace("ID", &id())).unwrap();
        }
        for (process, network) in [("self", "net:[1]"), ("42", "net:[2]")] {
            let folder = root.path().join("proc").join(process).join("ns");
            fs::create_dir_all(&folder).unwrap();
            symlink(network, folder.join("net")).unwrap();
        }
        let kernel = Kernel {
            proc: root.path().join("proc"),
            sys: root.path().join("sys"),
        };
        (root, kernel)
    }

    fn container(id: &str) -> ContainerStatus {
        ContainerStatus {
            detail: None,
            id: id.into(),
            pid: PID,
            exit_code: 0,
            takes_ipv6: false,
            open_ports: Vec::new(),
        }
    }

    const NETWORK: [(&str, &str); 2] = [
        (
            "proc/42/net/dev",
            "  lo: 9 0 0 0 0 0 0 0 9\neth0: 100 0 0 0 0 0 0 0 50\n",
        ),
        (
            "proc/42/net/snmp",
            "Tcp: PassiveOpens CurrEstab\nTcp: 6 3\n",
        ),
    ];

    fn expected() -> Counters {
        Counters {
            cpu_ns: Some(5_000_000),
            throttled_periods: None,
            memory_bytes: Some(700),
            charged_bytes: Some(1000),
            rss_bytes: Some(600),
            shmem_bytes: Some(50),
            cache_bytes: Some(400),
            oom_kills: Some(7),
            processes: Some(4),
            received_bytes: Some(100),
            sent_bytes: Some(50),
            read_bytes: Some(11),
            written_bytes: Some(12),
            accepted: Some(6),
            connections: Some(3),
        }
    }

    #[test]
    fn container_counters_are_read_from_cgroup_v2() {
        let group = [
            ("proc/42/cgroup", "0::/system.slice/docker-ID.scope\n"),
            (
                "sys/fs/cgroup/system.slice/docker-ID.scope/memory.events",
                "max 90\noom 8\noom_kill 7\n",
            ),
            (
                "sys/fs/cgroup/system.slice/docker-ID.scope/cpu.stat",
                "usage_usec 5000\nuser_usec 1\nnr_throttled 2\n",
            ),
            (
                "sys/fs/cgroup/system.slice/docker-ID.scope/memory.current",
                "1000\n",
            ),
            (
                "sys/fs/cgroup/system.slice/docker-ID.scope/memory.stat",
                "anon 600\nfile 400\nshmem 50\ninactive_file 300\nactive_file 100\n",
            ),
            (
                "sys/fs/cgroup/system.slice/docker-ID.scope/io.stat",
                "8:0 rbytes=11 wbytes=12 rios=1 wios=1 dbytes=0 dios=0\n",
            ),
            (
                "sys/fs/cgroup/system.slice/docker-ID.scope/pids.current",
                "4\n",
            ),
        ];
        let (_root, kernel) = kernel(&[&group[..], &NETWORK].concat());
        let counters = Counters {
            throttled_periods: Some(2),
            ..expected()
        };
        assert_eq!(kernel.container(&container(&id())), Some(counters));
        // The main process has exited, and its PID was reused.
        let gone = container(&"b2".repeat(32));
        assert_eq!(kernel.container(&gone), None);
        assert!(kernel.runs(&container(&id())) && !kernel.runs(&gone));
    }

    #[test]
    fn container_counters_are_read_from_cgroup_v1() {
        let group = [
            (
                "proc/42/cgroup",
                "5:pids:/docker/ID\n4:memory:/docker/ID\n3:blkio:/docker/ID\n2:cpu,cpuacct:/docker/ID\n",
            ),
            ("sys/fs/cgroup/cpuacct/docker/ID/cpuacct.usage", "5000000\n"),
            (
                "sys/fs/cgroup/memory/docker/ID/memory.usage_in_bytes",
                "1000\n",
            ),
            (
                "sys/fs/cgroup/memory/docker/ID/memory.stat",
                "inactive_file 1\ntotal_inactive_file 300\ntotal_rss 600\ntotal_cache 400\ntotal_shmem 50\n",
            ),
            (
                "sys/fs/cgroup/blkio/docker/ID/blkio.throttle.io_service_bytes_recursive",
                "8:0 Read 11\n8:0 Write 12\n8:0 Total 23\nTotal 23\n",
            ),
            ("sys/fs/cgroup/pids/docker/ID/pids.current", "4\n"),
            (
                "sys/fs/cgroup/memory/docker/ID/memory.oom_control",
                "oom_kill_disable 0\nunder_oom 0\noom_kill 7\n",
            ),
        ];
        let (_root, kernel) = kernel(&[&group[..], &NETWORK].concat());
        assert_eq!(kernel.container(&container(&id())), Some(expected()));
    }

    #[test]
    fn missing_counters_are_unknown_and_host_network_is_not_counted() {
        let files = [("proc/42/cgroup", "0::/docker/ID\n")];
        let (root, kernel) = kernel(&[&files[..], &NETWORK].concat());
        let network = root.path().join("proc/42/ns/net");
        fs::remove_file(&network).unwrap();
        symlink("net:[1]", &network).unwrap();
        let found = kernel.container(&container(&id()));
        assert_eq!(found, Some(Counters::default()));
    }

    #[test]
    fn host_counters_include_only_uplink_interfaces() {
        let (root, kernel) = kernel(&[
            (
                "proc/stat",
                "cpu  100 0 0 900 0 0 0 0\ncpu0 100 0 0 900\nprocs_running 3\n",
            ),
            (
                "proc/meminfo",
                "MemTotal:  10 kB\nMemFree: 1 kB\nMemAvailable:  4 kB\n",
            ),
            (
                "proc/self/net/route",
                "Iface Destination\neth0 00000000 0100000A\n",
            ),
            ("sys/class/net/eth0/statistics/rx_bytes", "7\n"),
            ("sys/class/net/eth0/statistics/tx_bytes", "8\n"),
            ("sys/class/net/docker0/statistics/rx_bytes", "1000\n"),
        ]);
        let uplinks = kernel.ways_out();
        assert_eq!(uplinks, ["eth0"]);
        let machine = kernel.machine(&uplinks);
        let counters = Counters {
            cpu_ns: Some(1_000_000_000),
            memory_bytes: Some(6 * 1024),
            received_bytes: Some(7),
            sent_bytes: Some(8),
            ..Counters::default()
        };
        assert_eq!(machine.counters, counters);
        assert_eq!(machine.runnable, Some(3));
        assert_eq!(
            (machine.cores, machine.memory_bytes),
            (Some(1), Some(10 * 1024))
        );
        assert_eq!(kernel.machine(&[]).counters.received_bytes, None);
        fs::create_dir_all(root.path().join("sys/class/net/eno1/device")).unwrap();
        assert_eq!(kernel.ways_out(), ["eno1"]);
    }
}
