//! Creating and editing services in the web UI.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmr_spec::ServiceSpec;

use super::files::create;
use super::ui_client::{UiClient, assert_follows, assert_shows, attribute, form, text};
use super::upgrade;
use crate::api::harness::{Server, TestResponse, version_of};
use crate::api::pods::Pod;

const CREATE: &str = "/page/new/service";
const EDIT: &str = "/page/services/web/edit";

/// A page with the service form, and the values that a browser would submit from it.
struct Form<'a> {
    client: &'a UiClient,
    page: String,
    fields: BTreeMap<String, String>,
}

impl<'a> Form<'a> {
    async fn open(client: &'a UiClient, path: &str) -> Self {
        Self::read(client, &client.get(path).await.expect(200))
    }

    fn read(client: &'a UiClient, response: &TestResponse) -> Self {
        let page = text(response);
        let (_, editor) = page.split_once("<form class=\"editor\"").unwrap();
        let mut fields = BTreeMap::new();
        for tag in editor.split('<').filter(|it| !it.contains("\"checkbox\"")) {
            let value = match tag.split(' ').next() {
                Some("input") => attribute(tag, " value=\""),
                Some("textarea") => tag.split_once(">\n").unwrap().1.to_owned(),
                _ => continue,
            };
            fields.insert(attribute(tag, " name=\""), value.replace("&quot;", "\""));
        }
        Self {
            client,
            page,
            fields,
        }
    }

    fn with(mut self, fields: &[(&str, &str)]) -> Self {
        for (name, value) in fields {
            *self.fields.get_mut(*name).unwrap() = (*value).to_owned();
        }
        self
    }

    async fn press(&self, button: &str) -> TestResponse {
        let action = attribute(&self.page, "class=\"editor\" method=\"post\" action=\"");
        let fields = self.fields.iter();
        let mut fields: Vec<_> = fields.map(|(name, value)| (&**name, &**value)).collect();
        fields.push(("do", button));
        self.client.post(&action, &form(&fields)).await
    }

    /// Presses a button that leads to the form again.
    async fn next(&self, button: &str, status: u16) -> Self {
        Self::read(self.client, &self.press(button).await.expect(status))
    }

    async fn preview_and_apply(&self) {
        let previewed = self.next("preview", 200).await;
        previewed.press("apply").await.expect(303);
    }
}

/// Starts a manager with a service that has many settings which the form does not show.
async fn with_service() -> (Server, UiClient) {
    let server = Server::manager();
    upgrade(&server);
    let spec = json!({
        "Name": "web",
        "Labels": {"swarmr.route": "label.test=80"},
        "Mode": {"Replicated": {"Replicas": 2}},
        "UpdateConfig": {"Parallelism": 2},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "nginx:1", "Env": ["A=1", "KEY=a\nb"], "User": "nobody"},
            "Resources": {"Limits": {"Pids": 50, "MemoryBytes": 1_000_000_001}},
        },
        "Swarmr": {"Routes": [{"Host": "own.test", "Port": 80, "Sticky": true}]},
    });
    server.post("/services/create", &spec).await.expect(201);
    let client = UiClient::with_role(&server, "operator").await;
    (server, client)
}

fn stored(server: &Server, name: &str) -> ServiceSpec {
    ServiceSpec::clone(&server.control.state().find_service(name).unwrap().spec)
}

/// Updates `web` as another client.
async fn update(server: &Server, change: impl FnOnce(&mut Value)) {
    let mut spec = json!(stored(server, "web"));
    change(&mut spec);
    let version = version_of(server, "/services/web").await;
    let path = format!("/services/web/update?version={version}");
    server.post(&path, &spec).await.expect(200);
}

#[tokio::test]
async fn an_edit_is_previewed_and_changes_only_the_edited_fields() {
    let (server, client) = with_service().await;
    let before = stored(&server, "web");
    let form = Form::open(&client, EDIT).await;
    assert_shows(&form.next("preview", 200).await.page, &["No changes."]);
    let env = form.fields["env"].replace("A=1", "A=2");
    let form = form.with(&[
        ("image", "nginx:2"),
        ("env", &env),
        ("routes", "own.test=80,sticky\nnew.test/api=81"),
        ("cpu-limit", "0.5"),
    ]);
    let previewed = form.next("preview", 200).await;
    assert_shows(
        &previewed.page,
        &[
            "<dd><del>− nginx:1</del><ins>+ nginx:2</ins></dd>",
            "<dd><del>− A=1</del><ins>+ A=2</ins></dd>",
            "<dd><ins>+ new.test/api=81</ins></dd>",
            "<dd><ins>+ 0.5</ins></dd>",
            "Planned steps",
        ],
    );
    assert_eq!(stored(&server, "web"), before);

    let applied = previewed.press("apply").await.expect(303);
    assert_follows(&applied, "/page/services/web?follow=service&name=web&");
    let mut expected = before;
    let template = &mut expected.task_template;
    template.container_spec.image = "nginx:2".to_owned();
    template.container_spec.env[0] = "A=2".to_owned();
    let resources = template.resources.as_mut().unwrap();
    resources.limits.as_mut().unwrap().nano_cpus = 500_000_000;
    let routes = &mut expected.swarmr.as_mut().unwrap().routes;
    routes.push("new.test/api=81".parse().unwrap());
    assert_eq!(stored(&server, "web"), expected);
}

#[tokio::test]
async fn only_the_previewed_change_is_applied() {
    let (server, client) = with_service().await;
    let before = stored(&server, "web");
    let form = Form::open(&client, EDIT).await;
    let previewed = form.with(&[("image", "nginx:2")]).next("apply", 409).await;
    let changed = previewed.with(&[("image", "nginx:3")]);
    let again = changed.next("apply", 409).await;
    assert_shows(&again.page, &["Nothing was applied", "+ nginx:3"]);
    assert_eq!(stored(&server, "web"), before);
}

#[tokio::test]
async fn a_concurrent_change_is_kept_or_reported() {
    let (server, client) = with_service().await;
    let form = Form::open(&client, EDIT).await;
    let form = form.with(&[("image", "nginx:2")]);
    let previewed = form.next("preview", 200).await;
    update(&server, |spec| {
        spec["Mode"]["Replicated"]["Replicas"] = json!(5);
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["THEIRS=1"]);
    })
    .await;
    previewed.press("apply").await.expect(303);
    let spec = stored(&server, "web");
    assert_eq!(spec.replicas(), Some(5));
    let container = spec.task_template.container_spec;
    assert_eq!(container.image, "nginx:2");
    assert_eq!(container.env, ["THEIRS=1"]);

    let form = Form::open(&client, EDIT).await.with(&[("env", "MINE=1")]);
    let previewed = form.next("preview", 200).await;
    update(&server, |spec| {
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["THEIRS=2"]);
    })
    .await;
    let warned = previewed.next("apply", 409).await;
    assert_shows(
        &warned.page,
        &["while you were editing them: Environment.", "− THEIRS=2"],
    );
    let env = || stored(&server, "web").task_template.container_spec.env;
    assert_eq!(env(), ["THEIRS=2"]);
    warned.press("apply").await.expect(303);
    assert_eq!(env(), ["MINE=1"]);
}

#[tokio::test]
async fn routes_from_labels_are_shown_and_neither_repeated_nor_lost() {
    let (server, client) = with_service().await;
    let form = Form::open(&client, EDIT).await;
    assert_eq!(form.fields["routes"], "own.test=80,sticky");
    assert_shows(&form.page, &["A label also defines <code>label.test=80<"]);
    let form = form.with(&[("routes", "LABEL.test=81")]);
    let refused = form.next("preview", 400).await;
    assert_shows(&refused.page, &["a label of the service defines this one"]);
    refused.with(&[("routes", "")]).preview_and_apply().await;
    let routes = stored(&server, "web").routes();
    assert_eq!(routes, ["label.test=80".parse().unwrap()]);
}

#[tokio::test]
async fn a_service_is_created_once_with_every_field() {
    let (server, client) = with_service().await;
    let form = Form::open(&client, CREATE).await.with(&[
        ("name", "shop"),
        ("image", "shop:1"),
        ("replicas", "3"),
        ("command", "serve 'two words'"),
        ("env", "A=1\nB=2"),
        ("routes", "shop.test=8080"),
        ("ports", "9090:90/udp"),
        ("volumes", "orders:/data:ro"),
        ("cpu-limit", "1"),
        ("memory-limit", "1g"),
        ("cpu-reservation", "0.25"),
        ("memory-reservation", "64m"),
    ]);
    let previewed = form.next("preview", 200).await;
    assert_shows(&previewed.page, &["+ orders:/data:ro", "+ 1GiB", "shop.3"]);
    assert_eq!(server.control.state().services().count(), 1);
    for _ in 0..2 {
        let created = previewed.press("apply").await.expect(303);
        assert_follows(&created, "/page/services/shop?follow=service&name=shop&");
    }
    let spec = json!(stored(&server, "shop"));
    let mount = json!({"Type": "volume", "Source": "orders", "Target": "/data", "ReadOnly": true});
    let resources = json!({
        "Limits": {"NanoCPUs": 1_000_000_000, "MemoryBytes": 1 << 30},
        "Reservations": {"NanoCPUs": 250_000_000, "MemoryBytes": 64 << 20},
    });
    for (pointer, expected) in [
        ("/Mode/Replicated/Replicas", json!(3)),
        ("/TaskTemplate/ContainerSpec/Image", json!("shop:1")),
        (
            "/TaskTemplate/ContainerSpec/Args",
            json!(["serve", "two words"]),
        ),
        ("/TaskTemplate/ContainerSpec/Env", json!(["A=1", "B=2"])),
        ("/TaskTemplate/ContainerSpec/Mounts", json!([mount])),
        ("/TaskTemplate/Resources", resources),
        ("/EndpointSpec/Ports/0/PublishedPort", json!(9090)),
        ("/EndpointSpec/Ports/0/Protocol", json!("udp")),
        (
            "/Swarmr/Routes",
            json!([{"Host": "shop.test", "Port": 8080}]),
        ),
    ] {
        assert_eq!(spec.pointer(pointer), Some(&expected), "{pointer}");
    }
}

#[tokio::test]
async fn refused_input_is_kept() {
    let (server, client) = with_service().await;
    let input = [
        ("name", "web"),
        ("image", "shop:1"),
        ("env", "A=1\nB=2"),
        ("volumes", "/etc:/host"),
        ("memory-limit", "lots"),
    ];
    let form = Form::open(&client, CREATE).await.with(&input);
    let refused = form.next("preview", 400).await;
    assert_shows(&refused.page, &["invalid size &quot;lots&quot;"]);
    for (name, value) in input {
        assert_eq!(refused.fields[name], value);
    }
    // The name is taken.
    let refused = refused.with(&[("memory-limit", "")]);
    let refused = refused.next("preview", 409).await;
    assert!(!refused.fields.contains_key("previewed"));
    // An operator may not mount a host path.
    let previewed = refused.with(&[("name", "shop")]).next("preview", 200).await;
    let refused = previewed.next("apply", 403).await;
    assert_eq!(refused.fields["volumes"], "/etc:/host");
    assert_eq!(server.control.state().services().count(), 1);
}

#[tokio::test]
async fn viewers_get_no_forms() {
    let (server, operator) = with_service().await;
    let viewer = UiClient::with_role(&server, "viewer").await;
    let before = stored(&server, "web");
    for (list, path) in [("/page/services", CREATE), ("/page/services/web", EDIT)] {
        assert!(text(&operator.get(list).await).contains(path));
        assert!(!text(&viewer.get(list).await).contains(path));
        viewer.get(path).await.expect(403);
    }
    let form = Form::open(&operator, EDIT).await;
    let mut form = form
        .with(&[("image", "nginx:2")])
        .next("preview", 200)
        .await;
    form.client = &viewer;
    let form = form.with(&[("token", &viewer.token().await)]);
    let refused = text(&form.press("apply").await.expect(403));
    assert_shows(&refused, &["needs the role operator"]);
    assert_eq!(stored(&server, "web"), before);
}

#[tokio::test]
async fn probes_priority_and_budget_are_edited_beside_settings_that_the_form_does_not_show() {
    let pod = Pod::start().await;
    let client = UiClient::with_role(&pod.server, "operator").await;
    let mut expected = stored(&pod.server, "web");
    let form = Form::open(&client, EDIT).await;
    assert_eq!(form.fields["readiness-probe"], "tcp=80");
    let form = form.with(&[("liveness-probe", "ping")]);
    assert_shows(
        &form.next("preview", 400).await.page,
        &["liveness-probe-error"],
    );
    let form = form.with(&[
        ("readiness-probe", ""),
        ("liveness-probe", "http=80/alive"),
        ("priority", "7"),
        ("max-unavailable", "50%"),
    ]);
    form.preview_and_apply().await;
    let extension = expected.swarmr.as_mut().unwrap();
    let options = extension.container.as_mut().unwrap();
    options.readiness_probe = None;
    options.liveness_probe = Some("http=80/alive".parse().unwrap());
    extension.priority = 7;
    let budget = extension.disruption_budget.get_or_insert_default();
    budget.max_unavailable = Some("50%".parse().unwrap());
    assert_eq!(stored(&pod.server, "web"), expected);
}

#[tokio::test]
async fn secrets_configs_and_networks_are_attached_and_detached() {
    let (server, client) = with_service().await;
    let before = stored(&server, "web");
    create(&client, "secret", "key", "x").await.expect(303);
    create(&client, "config", "motd", "y").await.expect(303);
    let network = json!({"Name": "back", "Driver": "overlay"});
    server.post("/networks/create", &network).await.expect(201);
    let attached = [
        ("secrets", "source=key,target=password,uid=33,mode=0400"),
        ("configs", "motd"),
        ("networks", "name=back,alias=api"),
    ];
    let form = Form::open(&client, EDIT).await;
    assert_shows(&form.page, &["Available: key<", "Available: back<"]);
    form.with(&attached).preview_and_apply().await;
    let spec = stored(&server, "web");
    let files: Vec<_> = spec
        .files()
        .map(|it| (it.path(), it.uid, it.mode))
        .collect();
    let expected = [
        ("/run/secrets/password".to_owned(), 33, 0o400),
        ("/motd".to_owned(), 0, 0o444),
    ];
    assert_eq!(files, expected);
    let back = server.control.state().find_network("back").unwrap().id;
    assert_eq!(spec.networks()[0].target, back.to_string());
    assert_eq!(spec.networks()[0].aliases, ["api"]);

    let form = Form::open(&client, EDIT).await;
    for (name, text) in attached {
        assert_eq!(form.fields[name], text);
    }
    let detached = attached.map(|(name, _)| (name, ""));
    form.with(&detached).preview_and_apply().await;
    assert_eq!(stored(&server, "web"), before);
}
