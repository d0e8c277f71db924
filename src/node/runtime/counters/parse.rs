//! Parsers for procfs, sysfs and cgroup files.

/// Parses a file that holds a single number.
pub(crate) fn number(text: &str) -> Option<u64> {
    text.trim().parse().ok()
}

/// Returns the number after `name` in a file with one entry per line, such as `usage_usec 5` or
/// `MemTotal: 5 kB`.
pub(crate) fn named(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    let mut line = lines.find_map(|mut words| (words.next() == Some(name)).then_some(words))?;
    line.next()?.parse().ok()
}

/// Returns the bytes read from and written to all disks. Accepts `8:0 rbytes=5 wbytes=7 …` (cgroup
/// v2) and `8:0 Read 5`, `8:0 Write 7` (v1). An empty file means no I/O.
pub(crate) fn disks(text: &str) -> (u64, u64) {
    let mut read = 0_u64;
    let mut written = 0_u64;
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let pairs = words.iter().filter_map(|word| word.split_once('='));
        let pairs = pairs.chain(match words[..] {
            [_, name, number] => Some((name, number)),
            _ => None,
        });
        for (name, number) in pairs {
            let sum = match name {
                "rbytes" | "Read" => &mut read,
                "wbytes" | "Write" => &mut written,
                _ => continue,
            };
            *sum = sum.saturating_add(number.parse().unwrap_or(0));
        }
    }
    (read, written)
}

/// Parses `/proc/net/dev` into the bytes received and sent on all interfaces except loopback.
pub(crate) fn interfaces(text: &str) -> (u64, u64) {
    let mut received = 0_u64;
    let mut sent = 0_u64;
    for line in text.lines() {
        let Some((name, metrics)) = line.split_once(':') else {
            continue;
        };
        if name.trim() == "lo" {
            continue;
        }
        let metrics: Vec<&str> = metrics.split_whitespace().collect();
        let value = |index: usize| metrics.get(index)?.parse::<u64>().ok();
        received = received.saturating_add(value(0).unwrap_or(0));
        sent = sent.saturating_add(value(8).unwrap_or(0));
    }
    (received, sent)
}

/// Returns the numbers of accepted and established TCP connections, from the lines `Tcp: NAME…` and
/// `Tcp: NUMBER…` of `/proc/net/snmp`.
pub(crate) fn connections(text: &str) -> Option<(u64, u64)> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("Tcp:"));
    let names = lines.next()?;
    let numbers = lines.next()?;
    let mut metrics = names.split_whitespace().zip(numbers.split_whitespace());
    let mut value = |column| metrics.find(|(name, _)| *name == column)?.1.parse().ok();
    // The lookups share one iterator, so they must follow the order of the file.
    Some((value("PassiveOpens")?, value("CurrEstab")?))
}

/// Parses `/proc/stat` into the total busy CPU time, in hundredths of a second, and the number of
/// CPUs.
pub(crate) fn cores(text: &str) -> Option<(u64, u64)> {
    let all = text.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let spent: Vec<u64> = all
        .split_whitespace()
        .filter_map(|number| number.parse().ok())
        .collect();
    // The fields are user, nice, system, idle, iowait, irq and softirq. Guest time is included in
    // the first two. Steal time comes later and is not counted.
    let [user, nice, system, _, _, irq, softirq, ..] = spent[..] else {
        return None;
    };
    let lines = text.lines().filter(|line| {
        let number = line.strip_prefix("cpu");
        number.is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
    });
    let busy_ticks = [nice, system, irq, softirq];
    let busy_ticks = busy_ticks.into_iter().fold(user, u64::saturating_add);
    Some((busy_ticks, u64::try_from(lines.count()).ok()?))
}

/// Returns the interfaces with a default route in `/proc/net/route`, whose lines are `IFACE
/// DESTINATION GATEWAY …` in hexadecimal.
pub(crate) fn default_routes(text: &str) -> impl Iterator<Item = &str> {
    text.lines().skip(1).filter_map(|line| {
        let mut words = line.split_whitespace();
        let name = words.next()?;
        (words.next()? == "00000000").then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_by_their_names() {
        let text = "usage_usec 874253\nuser_usec 5\nMemTotal:       24683768 kB\nbad x\n";
        assert_eq!(named(text, "usage_usec"), Some(874_253));
        assert_eq!(named(text, "MemTotal:"), Some(24_683_768));
        assert_eq!((named(text, "user"), named(text, "bad")), (None, None));
        assert_eq!((number("12\n"), number("max\n")), (Some(12), None));
    }

    #[test]
    fn disk_io_is_summed_in_cgroup_v1_and_v2() {
        let two = "8:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n\
                   253:0 rbytes=4 wbytes=0 rios=1 wios=0 dbytes=0 dios=0\n7:0 \n";
        assert_eq!(disks(two), (4_100, 8_192));
        let one = "8:0 Read 4096\n8:0 Write 8192\n8:0 Sync 1\n8:0 Async 2\n8:0 Discard 0\n\
                   8:0 Total 12288\n253:0 Read 4\nTotal 12292\n";
        assert_eq!(disks(one), (4_100, 8_192));
        assert_eq!(disks("Total 0\n"), (0, 0));
        assert_eq!(disks(""), (0, 0));
    }

    #[test]
    fn loopback_traffic_is_not_counted() {
        let text = "\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:    3193      29    0    0    0     0          0         0     3193      29    0    0    0     0       0          0
  eth0:    1000       9    0    0    0     0          0         0      200       2    0    0    0     0       0          0
  eth1:      50       1    0    0    0     0          0         0        7       1    0    0    0     0       0          0
";
        assert_eq!(interfaces(text), (1_050, 207));
        assert_eq!(interfaces(""), (0, 0));
    }

    #[test]
    fn connections_are_found_by_the_names_of_their_columns() {
        let text = "\
Icmp: InMsgs InErrors
Icmp: 1 2
Tcp: RtoAlgorithm RtoMin RtoMax MaxConn ActiveOpens PassiveOpens AttemptFails EstabResets CurrEstab InSegs
Tcp: 1 200 120000 -1 16 2 0 0 4 4410
Udp: InDatagrams
Udp: 7
";
        assert_eq!(connections(text), Some((2, 4)));
        assert_eq!(connections("Tcp: PassiveOpens\n"), None);
        assert_eq!(connections(""), None);
    }

    #[test]
    fn cpu_time_excludes_idle_and_steal() {
        let text = "cpu  100 1 10 5000 600 2 3 90 40 0\ncpu0 50 1 5 2500 300 1 1 45 20 0\n\
                    cpu1 50 0 5 2500 300 1 2 45 20 0\nintr 5\nctxt 7\n";
        assert_eq!(cores(text), Some((116, 2)));
        assert_eq!(cores("cpu 1 2\n"), None);
        assert_eq!(cores(""), None);
    }

    #[test]
    fn default_route_interfaces_are_found() {
        let text = "Iface\tDestination\tGateway \tFlags\n\
                    eth0\t00000000\t0100000A\t0003\neth1\t0000000A\t00000000\t0001\n";
        assert_eq!(default_routes(text).collect::<Vec<_>>(), ["eth0"]);
        assert_eq!(default_routes("").count(), 0);
    }
}
