use std::net::{Ipv4Addr, Ipv6Addr};

use serde_json::{Value, json};
use swarmr_runtime::container::Swap;
use swarmr_spec::ContainerSpec;
use swarmr_spec::device::{DeviceMapping, DeviceRequest};
use swarmr_spec::extension::HostConfig;
use swarmr_spec::service::{LogDriver, Resources};

use super::*;

fn desired(spec: Value) -> DesiredContainer {
    DesiredContainer {
        name: "web.1.x".to_owned(),
        labels: [("a".to_owned(), "b".to_owned())].into(),
        spec: serde_json::from_value::<ContainerSpec>(spec).unwrap(),
        limits: Resources::default(),
        reservations: Resources::default(),
        swap: Swap::default(),
        host_config: HostConfig::default(),
        log_driver: None,
        networking: Networking::EngineDefault,
        name_servers: Vec::new(),
        host_ports: Vec::new(),
        devices: Vec::new(),
        device_requests: Vec::new(),
        domain_name: String::new(),
        stdin_once: false,
        completes: false,
        image_tag: None,
        local_networks: Vec::new(),
    }
}

#[test]
fn devices_are_passed_to_the_engine() {
    let mut desired = desired(json!({"Image": "web:1"}));
    desired.devices = vec![DeviceMapping {
        path_on_host: "/dev/fake0".to_owned(),
        path_in_container: "/dev/x".to_owned(),
        cgroup_permissions: "rw".to_owned(),
    }];
    desired.device_requests = vec![DeviceRequest {
        driver: "nvidia".to_owned(),
        device_ids: vec!["1".to_owned()],
        ..DeviceRequest::gpus(0)
    }];
    let (body, _) = rendered(&desired, 53);
    assert_eq!(
        body["HostConfig"]["Devices"],
        json!([{"PathOnHost": "/dev/fake0", "PathInContainer": "/dev/x", "CgroupPermissions": "rw"}])
    );
    assert_eq!(
        body["HostConfig"]["DeviceRequests"],
        json!([{"Driver": "nvidia", "DeviceIDs": ["1"], "Capabilities": [["gpu"]]}])
    );
}

#[test]
fn service_extensions_map_to_engine_fields() {
    let mut desired = desired(json!({"Image": "web:1", "Privileges": {"NoNewPrivileges": true}}));
    let message = json!({
        "Privileged": true, "ShmSize": 1 << 20, "IpcMode": "host", "PidMode": "host", "UsernsMode": "host",
        "UTSMode": "host", "CgroupnsMode": "host", "CgroupParent": "/a", "Runtime": "runc",
        "StorageOpt": {"size": "1G"}, "Annotations": {"a": "b"}, "DeviceCgroupRules": ["c 1:3 r"],
        "OomKillDisable": true, "CpuShares": 512, "CpuPeriod": 100, "CpuQuota": 50,
        "CpuRealtimePeriod": 100, "CpuRealtimeRuntime": 50, "CpusetCpus": "0", "CpusetMems": "0",
        "BlkioWeight": 300, "BlkioWeightDevice": [{"Path": "/dev/a", "Weight": 200}],
        "BlkioDeviceReadBps": [{"Path": "/dev/a", "Rate": 1}], "BlkioDeviceWriteBps": [{"Path": "/dev/a", "Rate": 2}],
        "BlkioDeviceReadIOps": [{"Path": "/dev/a", "Rate": 3}], "BlkioDeviceWriteIOps": [{"Path": "/dev/a", "Rate": 4}],
    });
    desired.host_config = serde_json::from_value(message.clone()).unwrap();
    assert!(desired.host_config.other.is_empty());
    desired.host_config.security_opt = vec!["label=disable".to_owned()];
    desired.limits.memory_bytes = 100;
    desired.swap = Swap {
        bytes: Some(20),
        readiness: Some(0),
    };
    let (body, _) = rendered(&desired, 53);
    let host = &body["HostConfig"];
    for (name, value) in message.as_object().unwrap() {
        assert_eq!(&host[name], value, "{name}");
    }
    assert_eq!(
        host["SecurityOpt"],
        json!(["label=disable", "no-new-privileges"])
    );
    assert_eq!(host["MemorySwap"], 120);
    assert_eq!(host["MemorySwappiness"], 0);
    desired.swap.bytes = Some(-1);
    assert_eq!(rendered(&desired, 53).0["HostConfig"]["MemorySwap"], -1);
}

fn network(name: &str, last: u8, internal: bool) -> ContainerNetwork {
    ContainerNetwork {
        engine_name: name.to_owned(),
        address: Ipv4Addr::new(10, 0, 1, last),
        address6: (!internal).then(|| Ipv6Addr::new(0xfd00, 1, 0, 0, 0, 0, 0, u16::from(last))),
        internal,
    }
}

fn rendered(desired: &DesiredContainer, minor: usize) -> (Value, Value) {
    let request = create_request(desired, minor).unwrap();
    (
        serde_json::to_value(request.body).unwrap(),
        serde_json::to_value(request.connect).unwrap(),
    )
}

#[test]
fn plain_container_has_a_minimal_body() {
    let (body, connect) = rendered(&desired(json!({"Image": "web:1"})), 53);
    assert_eq!(
        body,
        json!({
            "Image": "web:1",
            "Labels": {"a": "b"},
            "StopTimeout": 10,
            "HostConfig": {"RestartPolicy": {"Name": "no"}},
        })
    );
    assert_eq!(connect, json!([]));
}

#[test]
fn every_field_of_a_spec_reaches_the_engine() {
    let mut desired = desired(json!({
        "Image": "web:1",
        "Command": ["/entry"],
        "Args": ["-v"],
        "Env": ["A=1"],
        "Hostname": "web-1",
        "Dir": "/srv",
        "User": "1000",
        "Groups": ["audio"],
        "StopSignal": "SIGINT",
        "StopGracePeriod": 1_500_000_000,
        "TTY": true,
        "OpenStdin": true,
        "ReadOnly": true,
        "Init": true,
        "Mounts": [
            {"Source": "data", "Target": "/data", "VolumeOptions": {"NoCopy": true}},
            {"Type": "bind", "Source": "/etc", "Target": "/host", "ReadOnly": true},
            {"Type": "tmpfs", "Target": "/tmp", "TmpfsOptions": {"SizeBytes": 4096}},
        ],
        "Healthcheck": {"Test": ["CMD", "true"], "Interval": 5, "Retries": 3, "StartInterval": 2},
        "Hosts": ["10.9.9.9 db db.local"],
        "DNSConfig": {"Nameservers": ["1.1.1.1"], "Search": ["local"], "Options": ["ndots:2"]},
        "Sysctls": {"net.core.somaxconn": "1024"},
        "CapabilityAdd": ["CAP_NET_ADMIN"],
        "CapabilityDrop": ["CAP_CHOWN"],
        "Ulimits": [{"Name": "nofile", "Soft": 10, "Hard": 20}],
        "OomScoreAdj": 100,
        "Privileges": {
            "NoNewPrivileges": true,
            "Seccomp": {"Mode": "unconfined"},
            "SELinuxContext": {"Disable": false, "User": "u"},
        },
    }));
    desired.limits = Resources {
        nano_cpus: 500_000_000,
        memory_bytes: 1 << 20,
        pids: 7,
        ..Resources::default()
    };
    desired.reservations.memory_bytes = 1 << 19;
    desired.log_driver = Some(LogDriver {
        name: "json-file".to_owned(),
        options: [("max-size".to_owned(), "1m".to_owned())].into(),
    });
    desired.name_servers = vec!["10.0.1.1".to_owned(), "1.1.1.1".to_owned()];
    let port = |published_port, host_ips: &[&str]| HostPort {
        port: PortConfig {
            target_port: 80,
            published_port,
            ..PortConfig::default()
        },
        host_ips: host_ips.iter().map(|ip| ip.parse().unwrap()).collect(),
    };
    desired.host_ports = vec![port(8080, &[]), port(80, &["192.0.2.5", "::1"])];
    let (body, _) = rendered(&desired, 53);
    assert_eq!(
        body,
        json!({
            "Image": "web:1",
            "Entrypoint": ["/entry"],
            "Cmd": ["-v"],
            "Env": ["A=1"],
            "Hostname": "web-1",
            "WorkingDir": "/srv",
            "User": "1000",
            "Labels": {"a": "b"},
            "Tty": true,
            "OpenStdin": true,
            "StopSignal": "SIGINT",
            "StopTimeout": 2,
            "Healthcheck": {
                "Test": ["CMD", "true"], "Interval": 5, "Retries": 3, "StartInterval": 2
            },
            "ExposedPorts": {"80/tcp": {}},
            "HostConfig": {
                "RestartPolicy": {"Name": "no"},
                "Mounts": [
                    {"Type": "volume", "Source": "data", "Target": "/data",
                     "VolumeOptions": {"NoCopy": true}},
                    {"Type": "bind", "Source": "/etc", "Target": "/host", "ReadOnly": true},
                    {"Type": "tmpfs", "Target": "/tmp", "TmpfsOptions": {"SizeBytes": 4096}},
                ],
                "NanoCpus": 500_000_000,
                "Memory": 1_048_576,
                "PidsLimit": 7,
                "MemoryReservation": 524_288,
                "Ulimits": [{"Name": "nofile", "Soft": 10, "Hard": 20}],
                "CapAdd": ["CAP_NET_ADMIN"],
                "CapDrop": ["CAP_CHOWN"],
                "Sysctls": {"net.core.somaxconn": "1024"},
                "Init": true,
                "ReadonlyRootfs": true,
                "GroupAdd": ["audio"],
                "OomScoreAdj": 100,
                "ExtraHosts": ["db:10.9.9.9", "db.local:10.9.9.9"],
                "Dns": ["10.0.1.1", "1.1.1.1"],
                "DnsSearch": ["local"],
                "DnsOptions": ["ndots:2"],
                "PortBindings": {"80/tcp": [
                    {"HostPort": "8080"},
                    {"HostIp": "192.0.2.5", "HostPort": "80"},
                    {"HostIp": "::1", "HostPort": "80"}
                ]},
                "LogConfig": {"Type": "json-file", "Config": {"max-size": "1m"}},
                "SecurityOpt": ["no-new-privileges", "seccomp=unconfined", "label=user:u"],
            },
        })
    );
}

#[test]
fn custom_seccomp_profile_is_passed_as_json() {
    let profile = json!({"Mode": "custom", "Profile": "eyJhIjoxfQ=="});
    let privileges = json!({"Seccomp": profile, "AppArmor": {"Mode": "disabled"}});
    let (body, _) = rendered(
        &desired(json!({"Image": "web:1", "Privileges": privileges})),
        53,
    );
    let options = json!(["seccomp={\"a\":1}", "apparmor=unconfined"]);
    assert_eq!(body["HostConfig"]["SecurityOpt"], options);
}

#[test]
fn older_engines_get_one_network_at_once_and_the_others_before_the_start() {
    let mut desired = desired(json!({"Image": "web:1", "Healthcheck": {"StartInterval": 2}}));
    desired.networking =
        Networking::Overlays(vec![network("in", 11, true), network("out", 12, false)]);
    let (body, connect) = rendered(&desired, 41);
    assert_eq!(body["HostConfig"]["NetworkMode"], "in");
    assert_eq!(
        body["NetworkingConfig"],
        json!({"EndpointsConfig": {"in": {"IPAMConfig": {"IPv4Address": "10.0.1.11"}}}})
    );
    assert_eq!(body["Healthcheck"], json!({}));
    assert_eq!(
        connect,
        json!([["out", {"IPAMConfig": {"IPv4Address": "10.0.1.12", "IPv6Address": "fd00:1::c"}}]])
    );
}

#[test]
fn newer_engines_get_all_networks_with_macs_and_gateway_priority() {
    let mut desired = desired(json!({"Image": "web:1"}));
    desired.networking =
        Networking::Overlays(vec![network("in", 11, true), network("out", 12, false)]);
    let (body, connect) = rendered(&desired, 53);
    assert_eq!(
        body["NetworkingConfig"],
        json!({"EndpointsConfig": {
            "in": {
                "IPAMConfig": {"IPv4Address": "10.0.1.11"},
                "MacAddress": "02:42:0a:00:01:0b",
            },
            "out": {
                "IPAMConfig": {"IPv4Address": "10.0.1.12", "IPv6Address": "fd00:1::c"},
                "MacAddress": "02:42:0a:00:01:0c",
                "GwPriority": 1,
            },
        }})
    );
    assert_eq!(connect, json!([]));
}

#[test]
fn unsupported_mount_type_is_refused() {
    let desired = desired(json!({"Image": "web:1", "Mounts": [{"Type": "warp", "Target": "/x"}]}));
    let refused = create_request(&desired, 53).unwrap_err();
    assert!(refused.to_string().contains("warp"), "{refused}");
}
