//! Authorization of requests that go directly to an engine: containers, execs and volumes.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::volume_name::NamePattern;

use crate::allow_list::{Verdict, check_nested, require_trivial, texts};
use crate::host_config::{host_config, network};
use crate::{Denied, Policy, mount, policy};

/// Like [`Policy::new_container`], given only the host paths that operators may mount.
pub fn new_container(body: &mut Value, allowed: &[String]) -> Result<(), Denied> {
    policy::with_mounts(allowed, |policy| policy.new_container(body))
}

/// Like [`Policy::existing_container`], given only the host paths that operators may mount.
pub fn present_container(inspected: &Value, allowed: &[String]) -> Result<(), Denied> {
    policy::with_mounts(allowed, |policy| policy.existing_container(inspected))
}

impl Policy<'_> {
    /// Authorizes a new container and removes unknown keys from the body.
    pub fn new_container(&self, body: &mut Value) -> Result<(), Denied> {
        denied(check_nested(body, |key, value| {
            Some(match key {
                "HostConfig" => self.isolation(value),
                "NetworkingConfig" => check_nested(value, |key, value| match key {
                    "EndpointsConfig" => Some(endpoints(value)),
                    _ => None,
                }),
                "Labels" => labels(value),
                "ArgsEscaped" | "AttachStderr" | "AttachStdin" | "AttachStdout" | "Cmd"
                | "Domainname" | "Entrypoint" | "Env" | "ExposedPorts" | "Healthcheck"
                | "Hostname" | "Image" | "MacAddress" | "NetworkDisabled" | "OnBuild"
                | "OpenStdin" | "Shell" | "StdinOnce" | "StopSignal" | "StopTimeout" | "Tty"
                | "User" | "Volumes" | "WorkingDir" => Ok(()),
                _ => return None,
            })
        }))
    }

    /// Checks whether an operator would be allowed to create an existing container, given the
    /// `HostConfig` that the engine reports for it.
    pub fn existing_container(&self, inspected: &Value) -> Result<(), Denied> {
        denied(if inspected.is_object() {
            self.isolation(&mut inspected.clone())
        } else {
            Err("its HostConfig is unknown".to_owned())
        })
    }

    fn isolation(&self, config: &mut Value) -> Verdict {
        host_config(config, self)?;
        let mut names = volume_names(config).into_iter();
        names.try_for_each(|name| self.mount_volume(&NamePattern::Exact(name)))
    }
}

/// Returns the names of the volumes that a container with this `HostConfig` mounts.
pub fn volume_names(host_config: &Value) -> BTreeSet<String> {
    let binds = texts(&host_config["Binds"]);
    let bound = binds
        .iter()
        .filter_map(|bind| Some(bind.split_once(':')?.0));
    let mounts = host_config["Mounts"].as_array().into_iter().flatten();
    let mounted = mounts
        .filter(|mount| !matches!(mount["Type"].as_str(), Some("bind" | "tmpfs" | "image")))
        .filter_map(|mount| mount["Source"].as_str());
    let sources = bound.chain(mounted);
    let names = sources.filter(|source| !source.is_empty() && !source.contains('/'));
    names.map(str::to_owned).collect()
}

/// Authorizes a viewer's arguments for `ps`, which the engine runs on the host. Other arguments can
/// show the environments of processes, into which many programs copy their secrets.
pub fn process_list<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Result<(), Denied> {
    let mut arguments = arguments.into_iter();
    match arguments.find(|it| !matches!(*it, "" | "-ef" | "aux")) {
        Some(other) => Err(Denied {
            needs: ClientRole::Operator,
            why: format!("ps_args is {other:?}; viewers may use only -ef and aux"),
        }),
        None => Ok(()),
    }
}

/// Authorizes an exec and removes unknown keys from the body.
pub fn exec(body: &mut Value) -> Result<(), Denied> {
    denied(check_nested(body, |key, value| {
        Some(match key {
            "Privileged" => require_trivial(value, "it grants root access to the node"),
            "AttachStderr" | "AttachStdin" | "AttachStdout" | "Cmd" | "ConsoleSize" | "Detach"
            | "DetachKeys" | "Env" | "Tty" | "User" | "WorkingDir" => Ok(()),
            _ => return None,
        })
    }))
}

/// Authorizes a new volume and removes unknown keys from the body.
pub fn new_volume(body: &mut Value) -> Result<(), Denied> {
    denied(check_nested(body, |key, value| {
        Some(match key {
            "Driver" => mount::driver(value),
            "DriverOpts" => mount::driver_options(value),
            "Name" | "Labels" => Ok(()),
            _ => return None,
        })
    }))
}

/// Allows only known query parameters in a container request. Others can make the engine read host
/// paths.
pub fn query<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<(), Denied> {
    const KNOWN: &[&str] = &[
        "copyUIDGID",
        "detachKeys",
        "force",
        "h",
        "link",
        "logs",
        "loopback",
        "name",
        "noOverwriteDirNonDir",
        "path",
        "platform",
        "port",
        "signal",
        "stderr",
        "stdin",
        "stdout",
        "stream",
        "t",
        "v",
        "w",
    ];
    let mut unknown = names.into_iter().filter(|name| !KNOWN.contains(name));
    denied(match unknown.next() {
        Some(name) => Err(format!("query parameter {name} is not on the allow list")),
        None => Ok(()),
    })
}

fn denied(verdict: Verdict) -> Result<(), Denied> {
    verdict.map_err(Denied::admin_required)
}

/// Rejects the reserved labels by which agents identify task containers.
fn labels(value: &Value) -> Verdict {
    let mut keys = value.as_object().into_iter().flat_map(|it| it.keys());
    let is_ours =
        |key: &String| key.starts_with("io.swarmr.") || key.starts_with("com.docker.swarm.");
    match keys.find(|key| is_ours(key)) {
        Some(key) => Err(format!(
            "label {key} is reserved for the containers of tasks"
        )),
        None => Ok(()),
    }
}

fn endpoints(value: &mut Value) -> Verdict {
    if let Some(networks) = value.as_object() {
        networks.keys().try_for_each(|name| network(name))?;
    }
    check_nested(value, |_, endpoint| {
        Some(check_nested(endpoint, |key, _| {
            let is_known = matches!(
                key,
                "Aliases" | "DriverOpts" | "GwPriority" | "IPAMConfig" | "Links" | "MacAddress"
            );
            is_known.then_some(Ok(()))
        }))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn evaluate(host_config: Value) -> Result<(), Denied> {
        let allowed = ["/mnt/shared".to_owned()];
        new_container(
            &mut json!({"Image": "a", "HostConfig": host_config}),
            &allowed,
        )
    }

    #[test]
    fn operators_may_create_unprivileged_containers() {
        // As `docker run` sends it, and as an engine reports it.
        for ordinary in [
            json!({}),
            json!({"Binds": ["data:/data", "/only/in/it", "/mnt/shared:/s:ro"], "ContainerIDFile": "",
                "LogConfig": {"Type": "", "Config": {}}, "NetworkMode": "default", "PortBindings": {},
                "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0}, "CapAdd": ["cap_ipc_lock", "KILL"],
                "ConsoleSize": [40, 120], "MemorySwappiness": -1, "Privileged": false, "Devices": [],
                "SecurityOpt": ["no-new-privileges"], "MaskedPaths": null, "DeviceRequests":
                [{"Driver": "", "Count": -1, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {}}]}),
            json!({"IpcMode": "private", "Runtime": "runc", "CgroupnsMode": "private", "NetworkMode": "app",
                "MaskedPaths": ["/proc/asound", "/proc/kcore", "/proc/keys", "/sys/firmware"],
                "ReadonlyPaths": ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"]}),
            json!({"Mounts": [{"Type": "volume", "Source": "data", "Target": "/d",
                "VolumeOptions": {"DriverConfig": {"Name": "local"}}}]}),
        ] {
            assert_eq!(evaluate(ordinary.clone()), Ok(()), "{ordinary}");
        }
    }

    #[test]
    fn host_access_requires_admin() {
        for (dangerous, reason) in [
            (json!({"Privileged": true}), "grants root access"),
            (
                json!({"privileged": true}),
                "privileged is not on the allow list",
            ),
            (
                json!({"PRIVILEGED": 1}),
                "PRIVILEGED is not on the allow list",
            ),
            (json!({"Binds": ["/:/host"]}), "/ is a host path"),
            (
                json!({"Binds": ["/mnt/shared/in:/host"]}),
                "/mnt/shared/in is a host path",
            ),
            (json!({"Binds": ["../x:/host"]}), "../x is a host path"),
            (
                json!({"Mounts": [{"Type": "bind", "Source": "/", "Target": "/host"}]}),
                "/ is a host path",
            ),
            (
                json!({"Mounts": [{"type": "bind", "source": "/", "target": "/host"}]}),
                "source is not on the allow list",
            ),
            (
                json!({"Mounts": [{"Type": "volume", "Target": "/h", "VolumeOptions":
                {"DriverConfig": {"Name": "local", "Options": {"device": "/", "o": "bind"}}}}]}),
                "can mount any host path",
            ),
            (
                json!({"Mounts": [{"Type": "volume", "Target": "/h", "VolumeOptions":
                {"DriverConfig": {"options": {"device": "/", "o": "bind"}}}}]}),
                "options is not on the allow list",
            ),
            (json!({"NetworkMode": "host"}), "shares a namespace"),
            (json!({"NetworkMode": "container:a"}), "shares a namespace"),
            (json!({"NetworkMode": "4af0"}), "could be a network ID"),
            (json!({"PidMode": "host"}), "shares a namespace"),
            (json!({"PidMode": "container:a"}), "shares a namespace"),
            (json!({"IpcMode": "host"}), "shares a namespace"),
            (json!({"UTSMode": "host"}), "shares a namespace"),
            (json!({"CgroupnsMode": "host"}), "shares a namespace"),
            (
                json!({"Binds": ["/mnt/shared:/s:ro,rshared"]}),
                "would propagate",
            ),
            (json!({"UsernsMode": "host"}), "shares a namespace"),
            (json!({"CapAdd": ["SYS_ADMIN"]}), "capability SYS_ADMIN"),
            (json!({"CapAdd": ["ALL"]}), "capability ALL"),
            (json!({"CapAdd": "ALL"}), "capability ALL"),
            (
                json!({"SecurityOpt": ["seccomp=unconfined"]}),
                "security profile",
            ),
            (
                json!({"SecurityOpt": ["apparmor=unconfined"]}),
                "security profile",
            ),
            (
                json!({"SecurityOpt": ["no-new-privileges:false"]}),
                "security profile",
            ),
            (
                json!({"Devices": [{"PathOnHost": "/dev/sda"}]}),
                "access to host devices",
            ),
            (
                json!({"DeviceCgroupRules": ["b 8:* rwm"]}),
                "access to host devices",
            ),
            (
                json!({"DeviceRequests": [{"Driver": "cdi", "DeviceIDs": ["v.com/c=all"]}]}),
                "other than GPUs",
            ),
            (
                json!({"DeviceRequests": [{"DeviceIDs": ["v.com/c=all"], "Capabilities": []}]}),
                "other than GPUs",
            ),
            (json!({"Runtime": "/usr/bin/mine"}), "a custom runtime"),
            (json!({"VolumesFrom": ["other"]}), "may mount host paths"),
            (json!({"VolumeDriver": "mine"}), "a volume driver"),
            (json!({"CgroupParent": "/"}), "resource limits"),
            (json!({"MaskedPaths": []}), "exposes protected paths"),
            (json!({"ReadonlyPaths": []}), "exposes protected paths"),
            (
                json!({"LogConfig": {"Type": "syslog", "Config": {"syslog-address": "unix:///run/docker.sock"}}}),
                "a Unix socket",
            ),
            (json!({"LogConfig": {"Type": "mine"}}), "log driver mine"),
            (
                json!({"InventedLater": {"Power": "all"}}),
                "InventedLater is not on the allow list",
            ),
        ] {
            let error = evaluate(dangerous.clone()).unwrap_err().why;
            assert!(error.contains(reason), "{dangerous}: {error}");
        }
        let lowercase_key = json!({"Image": "a", "hostconfig": {"Privileged": true}});
        let error = new_container(&mut lowercase_key.clone(), &[])
            .unwrap_err()
            .why;
        assert!(
            error.contains("hostconfig is not on the allow list"),
            "{error}"
        );
        let forged_label = json!({"Labels": {"com.docker.swarm.task.id": "a"}});
        let error = new_container(&mut forged_label.clone(), &[])
            .unwrap_err()
            .why;
        assert!(error.contains("is reserved"), "{error}");
        let host = json!({"NetworkingConfig": {"EndpointsConfig": {"host": {}}}});
        let error = new_container(&mut host.clone(), &[]).unwrap_err().why;
        assert!(error.contains("shares a namespace"), "{error}");
    }

    #[test]
    fn unknown_fields_are_not_forwarded() {
        // An engine would read `maskedpaths` as `MaskedPaths`, and an empty list disables masking.
        let mut body = json!({"Image": "a", "hostconfig": {},
            "HostConfig": {"maskedpaths": [], "Memory": 5, "Later": ""}});
        assert_eq!(new_container(&mut body, &[]), Ok(()));
        assert_eq!(body, json!({"Image": "a", "HostConfig": {"Memory": 5}}));
    }

    #[test]
    fn commands_volumes_and_queries_are_checked_too() {
        assert_eq!(
            exec(&mut json!({"Cmd": ["sh"], "Tty": true, "Privileged": false})),
            Ok(())
        );
        let error = exec(&mut json!({"Cmd": ["sh"], "Privileged": true}))
            .unwrap_err()
            .why;
        assert!(error.contains("grants root access"), "{error}");
        let error = exec(&mut json!({"Cmd": ["sh"], "privileged": true}))
            .unwrap_err()
            .why;
        assert!(
            error.contains("privileged is not on the allow list"),
            "{error}"
        );
        assert_eq!(
            new_volume(&mut json!({"Name": "a", "Driver": "local"})),
            Ok(())
        );
        let error = new_volume(&mut json!({"DriverOpts": {"device": "/"}}))
            .unwrap_err()
            .why;
        assert!(error.contains("can mount any host path"), "{error}");
        let error = new_volume(&mut json!({"Driver": "mine"})).unwrap_err().why;
        assert!(error.contains("a volume driver"), "{error}");
        assert_eq!(query(["t", "signal"]), Ok(()));
        let error = query(["t", "checkpoint-dir"]).unwrap_err().why;
        assert!(
            error.contains("checkpoint-dir is not on the allow list"),
            "{error}"
        );
    }

    proptest! {
        /// A dangerous key is rejected in any letter case.
        #[test]
        fn no_spelling_of_a_key_gets_through(upper in proptest::collection::vec(any::<bool>(), 10)) {
            let spelled: String = "Privileged"
                .chars()
                .zip(upper)
                .map(|(letter, upper)| if upper {
                    letter.to_ascii_uppercase()
                } else {
                    letter.to_ascii_lowercase()
                })
                .collect();
            let reason = match spelled.as_str() {
                "Privileged" => "grants root access",
                _ => "is not on the allow list",
            };
            let error = evaluate(json!({spelled.clone(): true})).unwrap_err().why;
            prop_assert!(error.contains(reason), "{spelled}: {error}");
        }
    }
}
