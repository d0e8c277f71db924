//! The content of the overview, and of the views of a service, routes and a volume.

use std::sync::Arc;

use serde_json::json;
use swarmr_api_types::http_route::CertificateState;
use swarmr_api_types::load::DiskLoad;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{NodeId, ServiceId, Timestamp};
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{Op, State};

use super::fixtures::{apply_to, cluster, route_info};
use super::{PENDING_MESSAGE, ctx, load};
use crate::context::ViewContext;
use crate::layout::parts;
use crate::parts::short_digests;
use crate::view::View;

const HOSTILE: &str = "\"><script>";

fn html(ctx: &ViewContext, view: &View) -> String {
    parts(&view.render(ctx).unwrap()).into_string()
}

/// Asserts that the texts appear in this order.
#[track_caller]
fn assert_shows(page: &str, texts: &[&str]) {
    let mut rest = page;
    for text in texts {
        let found = rest.split_once(text);
        rest = found.unwrap_or_else(|| panic!("no {text:?} in {rest}")).1;
    }
}

/// Adds the service `app`, and its volume `data` on the first node. `text` is in several settings.
fn with_app(text: &str) -> State {
    let mut state = cluster();
    let bind = Op::ChangeVolume {
        name: "data".to_owned(),
        action: VolumeAction::Bind {
            node: NodeId::from_bits(1),
        },
    };
    apply_to(&mut state, bind);
    let spec = json!({"Name": "app", "TaskTemplate": {
        "ContainerSpec": {
            "Image": "app:1",
            "Env": [format!("MODE={text}"), "KEY=a\nb"],
            "Mounts": [{"Type": "volume", "Source": "data", "Target": format!("/{text}"), "ReadOnly": true}],
            "Healthcheck": {"Test": ["CMD", "probe", text], "Interval": 5_000_000_000_u64},
        },
        "Placement": {
            "Constraints": ["node.labels.zone!=live"],
            "Preferences": [{"Spread": {"SpreadDescriptor": format!("node.labels.{text}")}}],
            "MaxReplicas": 2,
        },
        "Resources": {"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 1 << 28}},
    }});
    let create = Op::CreateService {
        id: ServiceId::from_bits(9),
        spec: serde_json::from_value(spec).unwrap(),
        login: None,
    };
    apply_to(&mut state, create);
    state
}

#[test]
fn overview_shows_usage_by_node_and_the_newest_deployments_first() {
    let mut ctx = ctx(cluster());
    let mut report = load();
    let node = &mut report.nodes[0].load;
    node.cores_total = Some(4);
    node.memory_total_bytes = Some(4 << 30);
    let disk = |used: u64| {
        Some(DiskLoad {
            used_bytes: used << 30,
            total_bytes: 100 << 30,
        })
    };
    node.engine_disk = disk(10);
    node.state_disk = disk(95);
    ctx.data.load = Some(Arc::new(Ok(report)));
    assert_shows(
        &html(&ctx, &View::Overview),
        &[
            "Resource usage",
            ">n1<",
            "0.5 of 4 cores",
            " 25% ",
            "1GiB of 4GiB",
            " 95% ",
            "95GiB of 100GiB",
            ">n2</a></div></th><td>-</td><td>-</td><td>-</td>",
            "Recent deployments",
            "<td>db:1</td>",
            "<td>web:1</td>",
        ],
    );
}

#[test]
fn a_firing_alert_is_listed_once_with_its_severity_and_age() {
    let mut state = cluster();
    let mut alert = ctx(cluster()).data.report.alerts.remove(0);
    alert.since = Timestamp(0);
    alert.what = "an older text".to_owned();
    let raise = Op::ChangeAlerts {
        raised: vec![alert],
        ended: Vec::new(),
    };
    apply_to(&mut state, raise);
    let page = html(&ctx(state), &View::Overview);
    let (_, reason) = PENDING_MESSAGE.split_once(": ").unwrap();
    assert_eq!(page.matches(reason).count(), 1, "{page}");
    assert_shows(&page, &["Alerts", reason, "Warning, since ", "2 hours ago"]);
}

#[test]
fn a_service_shows_tasks_then_routes_then_its_settings() {
    let mut ctx = ctx(with_app("live"));
    ctx.data.routes.routes = vec![route_info("shop.test")];
    ctx.role = ClientRole::Viewer;
    let page = html(&ctx, &View::Service("app".to_owned()));
    assert_shows(
        &page,
        &[
            ">Tasks</h2>",
            ">Routes</h2>",
            "href=\"https://shop.test\"",
            ">valid<",
            "<td>40</td><td>2.5%</td><td>24 ms</td>",
            ">Volumes</h2>",
            "<code>/live</code>: volume <a href=\"/page/volumes/data\">data</a> on ",
            ">n1</a>, read-only",
            ">MODE=live</div>",
            ">KEY=<details",
            "</summary>a\\nb</details>",
            "probe live",
            "<dt>Interval</dt><dd>5s</dd>",
            "node.labels.zone!=live",
            "<dt>Most tasks per node</dt><dd>2</dd>",
            "<dt>Limits</dt><dd>0.5 CPUs, 256MiB</dd>",
        ],
    );
    assert!(!page.contains("/edit"), "{page}");
}

#[test]
fn a_host_shows_its_problems_traffic_backends_and_certificate() {
    let mut ctx = ctx(cluster());
    let mut route = route_info("shop.test");
    route.problems.push("Port 443 is taken.".to_owned());
    let certificate = route.certificate.as_mut().unwrap();
    certificate.state = CertificateState::Failing;
    certificate.error = Some("rate limited".to_owned());
    ctx.data.routes.routes = vec![route];
    assert_shows(
        &html(&ctx, &View::Route("shop.test".to_owned())),
        &[
            "Port 443 is taken.",
            "40 per second, 3 in progress",
            "18 ms median, 25 ms p99",
            "port 8080, sticky",
            "web.1</a> on n1",
            "10.0.0.5:8080",
            "rate limited",
            "<span class=\"state bad\">failing</span>",
            "<dt>Renewal</dt><dd>in 4 weeks</dd>",
        ],
    );
}

#[test]
fn a_wildcard_is_not_a_link_to_the_application() {
    let mut ctx = ctx(cluster());
    ctx.data.routes.routes = vec![route_info("*.shop.test")];
    let page = html(&ctx, &View::Routes);
    assert_shows(&page, &["1 route", "href=\"/page/routes/%2A.shop.test\""]);
    assert!(!page.contains("href=\"https:"), "{page}");
}

#[test]
fn missing_hosts_and_volumes_are_reported() {
    let ctx = ctx(cluster());
    for (view, error) in [
        (
            View::Route("a.test".to_owned()),
            "no route has the host a.test",
        ),
        (View::Volume("data".to_owned()), "volume data not found"),
    ] {
        assert_eq!(view.render(&ctx).unwrap_err().to_string(), error);
    }
}

#[test]
fn hostile_settings_and_reports_stay_text() {
    let mut ctx = ctx(with_app(HOSTILE));
    let mut route = route_info(HOSTILE);
    route.path = HOSTILE.to_owned();
    route.problems.push(HOSTILE.to_owned());
    route.targets[0].backends[0].node = HOSTILE.to_owned();
    route.certificate.as_mut().unwrap().error = Some(HOSTILE.to_owned());
    ctx.data.routes.routes = vec![route];
    ctx.data.routes.traffic_error = Some(HOSTILE.to_owned());
    for view in [
        View::Service("app".to_owned()),
        View::Routes,
        View::Route(HOSTILE.to_owned()),
    ] {
        let page = html(&ctx, &view);
        assert!(!page.contains("<script>"), "{page}");
        assert!(page.contains("&quot;&gt;&lt;script&gt;"), "{page}");
    }
}

#[test]
fn digests_are_shortened() {
    let text = format!(
        "image a:1@sha256:{0} to a:2@sha256:{0}, env",
        "ab".repeat(32)
    );
    assert_eq!(
        short_digests(&text),
        "image a:1@abababababab to a:2@abababababab, env"
    );
}
