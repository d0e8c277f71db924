//! Each change in the API's history, for a client and an engine on either side of it.

use serde_json::{Value, json};
use swarmr_http_server::query::Query;

use super::*;

fn gap(client: u32, engine: u32) -> Gap {
    Gap::new(ApiVersion::new(1, client), ApiVersion::new(1, engine))
}

/// The translated query and body of `request`, which is `METHOD TARGET`.
fn translate(gap: Gap, request: &str, mut body: Value) -> Result<(Option<String>, Value), String> {
    let (method, target) = request.split_once(' ').unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let endpoint = Endpoint::of(method, path).unwrap();
    let query = translate_query(gap, &endpoint, &Query::parse(Some(query)));
    let query = query.map_err(|error| error.body.message)?;
    translate_body(gap, &endpoint, &mut body).map_err(|error| error.body.message)?;
    Ok((query, body))
}

fn with_mount(mount: Value) -> Value {
    json!({"HostConfig": {"Mounts": [mount]}})
}

fn with_endpoint(settings: Value) -> Value {
    json!({"NetworkingConfig": {"EndpointsConfig": {"a": settings}}})
}

const CREATE: &str = "POST /containers/create";

#[test]
fn settings_that_an_engine_would_ignore_are_rejected_by_name() {
    let sysctls = json!({"DriverOpts": {"com.docker.network.endpoint.sysctls": "a=1"}});
    let bind = |options: Value| {
        with_mount(json!({"Type": "bind", "Source": "/a", "Target": "/b", "BindOptions": options}))
    };
    let none = || json!({});
    for (since, request, body, name) in [
        (
            42,
            "POST /containers/c/stop?signal=SIGINT",
            none(),
            "signal",
        ),
        (42, "POST /containers/c/restart?signal=1", none(), "signal"),
        (
            42,
            "GET /containers/c/attach/ws?stdout=1",
            none(),
            "only one of",
        ),
        (
            42,
            "POST /images/create?fromSrc=-&platform=linux/s390x",
            none(),
            "architecture",
        ),
        (42, "PUT /volumes/v", none(), "updating a volume"),
        (
            42,
            "POST /volumes/create",
            json!({"ClusterVolumeSpec": {"Group": "g"}}),
            "ClusterVolumeSpec",
        ),
        (
            42,
            CREATE,
            bind(json!({"CreateMountpoint": true, "NonRecursive": true})),
            "CreateMountpoint",
        ),
        (
            42,
            CREATE,
            bind(json!({"CreateMountpoint": true, "Propagation": "z"})),
            "CreateMountpoint",
        ),
        (
            43,
            CREATE,
            json!({"hostconfig": {"annotations": {"a": "b"}}}),
            "Annotations",
        ),
        (
            44,
            CREATE,
            json!({"Healthcheck": {"StartInterval": 1}}),
            "StartInterval",
        ),
        (
            44,
            CREATE,
            bind(json!({"ReadOnlyForceRecursive": true})),
            "ReadOnlyForceRecursive",
        ),
        (
            45,
            CREATE,
            with_mount(json!({"Type": "volume", "VolumeOptions": {"Subpath": "a"}})),
            "Subpath",
        ),
        (
            46,
            CREATE,
            with_mount(json!({"Type": "tmpfs", "TmpfsOptions": {"Options": [["suid"]]}})),
            "TmpfsOptions",
        ),
        (46, CREATE, with_endpoint(sysctls.clone()), "sysctls"),
        (
            46,
            "POST /networks/a/connect",
            json!({"EndpointConfig": sysctls}),
            "sysctls",
        ),
        (
            46,
            "POST /images/host/a:1/push?platform=x",
            none(),
            "platform",
        ),
        (
            48,
            CREATE,
            with_mount(json!({"Type": "image"})),
            "type image",
        ),
        (
            48,
            CREATE,
            with_endpoint(json!({"GwPriority": -1})),
            "GwPriority",
        ),
        (
            48,
            "POST /networks/create",
            json!({"EnableIPv4": false}),
            "EnableIPv4",
        ),
        (48, "GET /images/a/history?platform=x", none(), "platform"),
        (48, "GET /images/get?names=a&platform=x", none(), "platform"),
        (48, "POST /images/load?platform=x", none(), "platform"),
        (
            48,
            "POST /build/prune?max-used-space=1",
            none(),
            "max-used-space",
        ),
        (
            48,
            "POST /build/prune?min-free-space=1",
            none(),
            "min-free-space",
        ),
        (49, "GET /images/a/b/json?platform=x", none(), "platform"),
        (50, "DELETE /images/a?platforms=x", none(), "platforms"),
        (
            52,
            "GET /images/a/get?platform=x&platform=y",
            none(),
            "more than one",
        ),
    ] {
        let rejection = translate(gap(53, since - 1), request, body.clone()).unwrap_err();
        assert!(rejection.contains(name), "{request}: {rejection}");
        assert!(
            rejection.contains(&format!("needs API 1.{since} ")),
            "{request}: {rejection}"
        );
        let passed = translate(gap(53, since), request, body.clone());
        assert!(passed.is_ok(), "{request} {body}: {passed:?}");
    }
}

#[test]
fn zero_values_of_new_fields_pass_unchanged() {
    let body = json!({
        "Healthcheck": {"StartInterval": 0},
        "HostConfig": {"Annotations": null, "ConsoleSize": [0, 0], "Mounts": [
            {"Type": "volume", "VolumeOptions": {"Subpath": ""}, "BindOptions": null},
            {"Type": "bind", "ReadOnly": true, "BindOptions": {"ReadOnlyNonRecursive": true}},
        ]},
        "NetworkingConfig": {"EndpointsConfig": {"a": {"GwPriority": 0, "MacAddress": "", "DriverOpts": null}}},
    });
    assert_eq!(
        translate(gap(53, 41), CREATE, body.clone()),
        Ok((None, body))
    );
    let prune = "POST /build/prune?reserved-space=0&max-used-space=0";
    assert_eq!(translate(gap(53, 41), prune, json!({})).unwrap().0, None);
}

#[test]
fn new_settings_move_to_their_older_fields() {
    let body = json!({
        "HostConfig": {"NetworkMode": "default", "Binds": ["v:/v"], "Mounts": [
            {"Type": "bind", "Source": "/a", "Target": "/b", "ReadOnly": true,
                "BindOptions": {"CreateMountpoint": true, "Propagation": "rslave"}},
            {"Type": "tmpfs", "Target": "/t",
                "TmpfsOptions": {"SizeBytes": 4096, "Mode": 0o1770, "Options": [["exec"]]}},
        ]},
        "NetworkingConfig": {"EndpointsConfig": {"default": {"MacAddress": "02:00:00:00:00:01"}}},
    });
    let (_, body) = translate(gap(53, 41), CREATE, body).unwrap();
    assert_eq!(body["MacAddress"], "02:00:00:00:00:01");
    assert_eq!(
        body["HostConfig"],
        json!({"NetworkMode": "default", "Binds": ["v:/v", "/a:/b:ro,rslave"], "Mounts": [],
            "Tmpfs": {"/t": "exec,size=4096,mode=1770"}})
    );
    let (query, _) =
        translate(gap(53, 47), "POST /build/prune?reserved-space=9", json!({})).unwrap();
    assert_eq!(query.unwrap(), "reserved-space=9&keep-storage=9");
}

#[test]
fn checks_of_newer_engines_apply_to_older_ones() {
    let (_, body) = translate(gap(44, 43), "POST /networks/create", json!({"Name": "a"})).unwrap();
    assert_eq!(body["CheckDuplicate"], true);
    let wait = translate(
        gap(42, 41),
        "POST /containers/c/wait?condition=gone",
        json!({}),
    );
    assert!(wait.unwrap_err().starts_with("invalid condition"));
    let mixed = with_mount(json!({"Type": "bind", "TmpfsOptions": {}}));
    let rejection = translate(gap(42, 41), CREATE, mixed).unwrap_err();
    assert_eq!(
        rejection,
        "TmpfsOptions must not be specified on mount type \"bind\""
    );
}

#[test]
fn old_clients_keep_their_defaults_on_an_engine_that_dropped_their_version() {
    let old = gap(41, 44);
    let (query, _) = translate(old, "POST /volumes/prune", json!({})).unwrap();
    assert_eq!(
        Query::parse(query.as_deref()).get("filters"),
        Some(r#"{"all":{"true":true}}"#)
    );
    let (query, _) = translate(old, "GET /containers/c/attach/ws?stream=1", json!({})).unwrap();
    assert_eq!(query.unwrap(), "stream=1&stdin=1&stdout=1&stderr=1");
    let (_, body) = translate(
        old,
        CREATE,
        with_mount(json!({"Type": "bind", "ReadOnly": true})),
    )
    .unwrap();
    assert_eq!(
        body["HostConfig"]["Mounts"][0]["BindOptions"],
        json!({"ReadOnlyNonRecursive": true})
    );
    let limited = translate(old, CREATE, json!({"HostConfig": {"KernelMemory": 1}}));
    assert!(limited.unwrap_err().contains("KernelMemory"));
}

#[test]
fn unnamed_images_are_listed_as_the_client_expects() {
    let old = json!([{"Id": "a", "RepoTags": ["<none>:<none>"], "RepoDigests": ["<none>@<none>"], "Size": 5, "VirtualSize": 5}]);
    let mut list = json!([{"Id": "a", "RepoTags": [], "RepoDigests": [], "Size": 5}]);
    images::translate_list(gap(41, 44), &mut list, None);
    assert_eq!(list, old);
    let usage = json!({"Images": [{"Id": "b", "SharedSize": 1}, {"Id": "a", "SharedSize": 2}]});
    images::translate_list(gap(53, 41), &mut list, Some(&usage));
    assert_eq!(
        (&list[0]["RepoTags"], &list[0]["RepoDigests"]),
        (&json!([]), &json!([]))
    );
    assert_eq!(list[0]["SharedSize"], 2);
}

#[test]
fn disk_usage_gets_the_summaries_of_newer_versions() {
    let volumes = json!([{"UsageData": {"RefCount": 1, "Size": 7}}, {"UsageData": {"RefCount": 0, "Size": -1}},
        {"UsageData": {"RefCount": 0, "Size": 4}}]);
    let old = json!({
        "LayersSize": 100,
        "Images": [{"Containers": 2, "Size": 70, "SharedSize": 30}, {"Containers": 0, "Size": 60, "SharedSize": 30}],
        "Containers": [{"State": "running", "SizeRw": 3}, {"State": "exited", "SizeRw": 5}],
        "Volumes": volumes,
        "BuildCache": null,
    });
    let translated = |query| {
        let mut usage = old.clone();
        disk_usage::translate(gap(53, 41), &Query::parse(Some(query)), &mut usage).map(|()| usage)
    };
    let summary = |active: u64, count: u64, size: u64, reclaimable: u64| json!({"ActiveCount": active, "TotalCount": count, "TotalSize": size, "Reclaimable": reclaimable});
    let all = translated("").unwrap();
    assert_eq!(all["ImageUsage"], summary(1, 2, 100, 60));
    assert_eq!(all["ContainerUsage"], summary(1, 2, 8, 5));
    assert_eq!(all["VolumeUsage"], summary(1, 3, 11, 4));
    assert_eq!(all["BuildCacheUsage"], summary(0, 0, 0, 0));
    assert_eq!(all["Images"], old["Images"]);
    let selected = translated("type=volume&verbose=1").unwrap();
    assert_eq!(selected["VolumeUsage"]["Items"], volumes);
    for absent in ["Images", "ImageUsage", "Volumes"] {
        assert_eq!(selected[absent], Value::Null, "{absent}");
    }
    let error = translated("type=pod").unwrap_err().body.message;
    assert!(error.contains("unknown object type: pod"), "{error}");
}
