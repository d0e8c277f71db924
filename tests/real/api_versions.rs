//! Requests of the newest API version have their effect on any engine, or are refused by name.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::http::Reply;
use testhosts::{Host, IMAGE_TOOLS, eventually};

use super::{WAIT_LIMIT, cluster};

/// Without a version in the path, a request is of swarmr's newest.
fn send(host: &Host, method: &str, path: &str, body: &Value) -> Result<Reply> {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    host.swarmr_api()?
        .connect()?
        .send(method, path, "application/json", body.as_bytes())
}

fn create(host: &Host, name: &str, script: &str, mut body: Value) -> Result<Reply> {
    body["Image"] = IMAGE_TOOLS.into();
    body["Cmd"] = json!(["sh", "-c", script]);
    send(
        host,
        "POST",
        &format!("/containers/create?name={name}"),
        &body,
    )
}

fn start(host: &Host, name: &str, script: &str, body: Value) -> Result<()> {
    let created = create(host, name, script, body)?;
    ensure!(created.status == 201, "{}", created.text());
    let started = send(
        host,
        "POST",
        &format!("/containers/{name}/start"),
        &Value::Null,
    )?;
    ensure!(started.status == 204, "{}", started.text());
    Ok(())
}

fn settings_reach_the_container(host: &Host) -> Result<()> {
    let mac = "02:00:00:00:00:2a";
    let body = json!({
        "Tty": true,
        "HostConfig": {"ConsoleSize": [31, 97], "Mounts": [
            {"Type": "bind", "Source": "/run/missing", "Target": "/b", "ReadOnly": true,
                "BindOptions": {"CreateMountpoint": true}},
            {"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"SizeBytes": 1 << 20, "Options": [["exec"]]}},
        ]},
        "NetworkingConfig": {"EndpointsConfig": {"default": {"MacAddress": mac}}},
    });
    start(host, "new", "sleep 1000", body)?;
    let script = "cat /sys/class/net/eth0/address /proc/mounts; busybox stty -F /dev/console size";
    let seen = eventually("the terminal's size", WAIT_LIMIT, || {
        let seen = host.docker(&["exec", "new", "sh", "-c", script])?.ok()?;
        ensure!(seen.ends_with("31 97"), "{seen}");
        Ok(seen)
    })?;
    let mount = |target: &str| {
        seen.lines()
            .find(|it| it.split(' ').nth(1) == Some(target))
            .context("no mount")
    };
    ensure!(
        seen.starts_with(mac) && mount("/b")?.contains(" ro,"),
        "{seen}"
    );
    ensure!(
        mount("/t")?.contains("size=1024k") && !mount("/t")?.contains("noexec"),
        "{seen}"
    );

    let script = "for i in $(busybox seq 100); do busybox stty size | busybox grep 12 && break; sleep 0.1; done >/t/size";
    let exec = json!({"Tty": true, "ConsoleSize": [12, 34], "Cmd": ["sh", "-c", script]});
    let exec = send(host, "POST", "/containers/new/exec", &exec)?.json()?;
    let path = format!("/exec/{}/start", exec["Id"].as_str().context("no id")?);
    send(host, "POST", &path, &json!({"Tty": true, "Detach": true}))?;
    eventually("the command's terminal size", WAIT_LIMIT, || {
        let size = host.docker(&["exec", "new", "cat", "/t/size"])?.ok()?;
        ensure!(size == "12 34", "{size}");
        Ok(())
    })
}

fn a_subpath_is_mounted_or_refused(host: &Host) -> Result<()> {
    host.docker(&[
        "run",
        "--rm",
        "-v",
        "data:/v",
        IMAGE_TOOLS,
        "sh",
        "-c",
        "busybox mkdir /v/sub; : >/v/sub/inner",
    ])?
    .ok()?;
    let mount = json!({"Type": "volume", "Source": "data", "Target": "/v", "VolumeOptions": {"Subpath": "sub"}});
    let created = create(
        host,
        "sub",
        "busybox ls /v",
        json!({"HostConfig": {"Mounts": [mount]}}),
    )?;
    let version = host
        .docker(&["version", "--format", "{{.Server.APIVersion}}"])?
        .ok()?;
    if version.as_str() < "1.45" {
        ensure!(
            created.status == 400
                && created
                    .text()
                    .contains("VolumeOptions.Subpath needs API 1.45")
        )
    } else {
        ensure!(host.docker(&["start", "--attach", "sub"])?.ok()? == "inner")
    }
    Ok(())
}

fn responses_have_the_new_form(host: &Host) -> Result<()> {
    let usage = send(
        host,
        "GET",
        "/system/df?type=volume&verbose=1",
        &Value::Null,
    )?
    .json()?;
    ensure!(
        usage["VolumeUsage"]["Items"][0]["Name"] == "data" && usage["ImageUsage"].is_null(),
        "{usage}"
    );
    start(host, "plain", "echo hello", json!({}))?;
    let mut stream = UnixStream::connect(host.swarmr_api()?.socket())?;
    stream.set_read_timeout(Some(WAIT_LIMIT))?;
    stream.write_all(b"GET /containers/plain/logs?stdout=1 HTTP/1.0\r\n\r\n")?;
    let mut headers = String::new();
    stream.read_to_string(&mut headers)?;
    ensure!(
        headers.contains("application/vnd.docker.multiplexed-stream"),
        "{headers}"
    );
    let network = json!({"Name": "twice"});
    ensure!(send(host, "POST", "/networks/create", &network)?.status == 201);
    ensure!(send(host, "POST", "/networks/create", &network)?.status == 409);
    ensure!(send(host, "GET", "/networks/twice", &Value::Null)?.json()?["EnableIPv4"] == true);
    let images = send(host, "GET", "/images/json", &Value::Null)?.json()?;
    let counts = images
        .as_array()
        .context("no list")?
        .iter()
        .map(|it| it["Containers"].as_u64());
    let containers = host
        .docker(&["ps", "--all", "--quiet"])?
        .ok()?
        .lines()
        .count();
    ensure!(
        counts.sum::<Option<u64>>() == Some(containers as u64),
        "{images}"
    );
    Ok(())
}

#[test]
fn new_requests_work_on_the_installed_engine() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    hosts.explain(
        settings_reach_the_container(host)
            .and_then(|()| a_subpath_is_mounted_or_refused(host))
            .and_then(|()| responses_have_the_new_form(host)),
    )
}
