//! Performs each action with the command line on one cluster, and in the web UI on another. Both must report
//! the expected verdict, and leave the same state. Every form that is accepted is submitted twice.
//! Each of the UI's actions needs a success and a failure in [`GROUPS`].

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarmr_api_types::operation::Operation;
use swarmr_protocol::image::HeldImage;
use swarmr_ui::{ACTIONS, action_of};
use tempfile::TempDir;
use testhosts::{Local, LocalNode, Output, eventually};

use super::ui_client::{UiClient, assert_shows, form, text};
use crate::api::harness::{self, Recorded, Server};
use crate::cluster::drills::{backed_up, checked_by};
use crate::cluster::helpers::{self, WAIT_LIMIT, cluster, list};
use crate::cluster::project_commands::in_project;
use crate::cluster::volumes::two_named_nodes;

type Fields = &'static [(&'static str, &'static str)];

const GROUPS: &[&[Case]] = &[
    SERVICES,
    UPDATES,
    JOBS,
    STACKS,
    REDEPLOYMENTS,
    FAILED_RESTORE,
    SECRETS,
    MOVES,
    CANCELLATIONS,
    FAILOVERS,
    BACKUPS,
    NODES,
    ACCESS,
    OBJECTS,
    MOCKED,
];
const DEPLOY: &str = "/page/stacks/deploy";
const APPLY: (&str, &str) = ("do", "apply");
const PLAN: (&str, &str) = ("do", "plan");
const RELEASE: (&str, &str) = ("do", "deploy");

/// One action. `{snapshot}` and `{backup}` stand for IDs, `{port}` for the manager's, and a field's `@FILE` for that file.
#[derive(Clone, Copy)]
struct Case {
    /// Steps for both clusters; see [`Site::prepare`].
    before: &'static [&'static str],
    command: &'static str,
    page: &'static str,
    /// What the user enters and presses on that page, and on each that follows.
    forms: &'static [Fields],
    succeeds: bool,
    /// What the last page must say.
    shows: &'static [&'static str],
    /// Whether the next page follows this action, and not the one that it has cancelled.
    is_followed: bool,
    /// Steps that must succeed on both clusters afterwards.
    leaves: &'static [&'static str],
}

const fn succeeds(command: &'static str, page: &'static str) -> Case {
    Case {
        before: &[],
        command,
        page,
        forms: &[&[]],
        succeeds: true,
        shows: &[],
        is_followed: true,
        leaves: &[],
    }
}

const fn fails(command: &'static str, page: &'static str) -> Case {
    Case {
        succeeds: false,
        ..succeeds(command, page)
    }
}

impl Case {
    const fn after(self, before: &'static [&'static str]) -> Self {
        Self { before, ..self }
    }

    const fn with(self, forms: &'static [Fields]) -> Self {
        Self { forms, ..self }
    }

    const fn showing(self, shows: &'static [&'static str]) -> Self {
        Self { shows, ..self }
    }

    const fn unfollowed(self) -> Self {
        Self {
            is_followed: false,
            ..self
        }
    }

    const fn leaving(self, leaves: &'static [&'static str]) -> Self {
        Self { leaves, ..self }
    }
}

/// A cluster, and the directory in which its commands run.
struct Site {
    local: Local,
    folder: TempDir,
}

impl Site {
    fn new(local: Local, files: &[(&str, String)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (name, content) in files {
            fs::write(folder.path().join(name), content).unwrap();
        }
        Self { local, folder }
    }

    fn swarmr(&self, line: &str) -> Result<Output> {
        in_project(&self.local[0], self.folder.path(), &self.fill(line))
    }

    fn fill(&self, text: &str) -> String {
        if let Some(name) = text.strip_prefix('@') {
            return fs::read_to_string(self.folder.path().join(name)).unwrap();
        }
        let address = self.local[0].address();
        let mut text = text.replace("{port}", address.rsplit(':').next().unwrap());
        for (placeholder, path) in [
            ("{snapshot}", "/swarmr/v1/stacks/shop/snapshots"),
            ("{backup}", "/swarmr/v1/volumes/shop_data/backups"),
        ] {
            if text.contains(placeholder) {
                let first = &self.list(path)[0];
                text = text.replace(placeholder, first["ID"].as_str().unwrap());
            }
        }
        text
    }

    /// Runs a command, or one of these:
    /// - `write VOLUME TEXT`, and `read VOLUME TEXT`, which requires that text
    /// - `copy FILE FILE`
    /// - `lose N` for a node's index
    /// - `hold CALL` for a call of the fake engine, until the next `hold`
    /// - `managers N` and `operations ended`, which wait for that
    /// - `until COMMAND => OUTPUT`
    fn prepare(&self, step: &str) {
        let result = match step.split_once(' ').unwrap_or((step, "")) {
            ("write", rest) => eventually(step, WAIT_LIMIT, || {
                let (volume, content) = rest.split_once(' ').unwrap();
                Ok(fs::write(
                    self.row(volume).context("no node has it")?,
                    content,
                )?)
            }),
            ("read", rest) => eventually(step, WAIT_LIMIT, || {
                let (volume, expected) = rest.split_once(' ').unwrap();
                let found = fs::read_to_string(self.row(volume).context("no node has it")?)?;
                ensure!(found == expected, "{found}");
                Ok(())
            }),
            ("copy", rest) => {
                let (from, to) = rest.split_once(' ').unwrap();
                let folder = self.folder.path();
                fs::copy(folder.join(from), folder.join(to))
                    .map(drop)
                    .context("cannot copy")
            }
            ("hold", call) => self.local.iter().try_for_each(|node| {
                fs::write(node.state_dir().join("fake-engine.held"), call).context("cannot hold")
            }),
            ("managers", count) => {
                let all = Vec::from_iter(self.local.iter());
                helpers::settled(&all[..count.parse::<usize>().unwrap()], all.len())
            }
            ("operations", "ended") => eventually(step, WAIT_LIMIT, || {
                let all = self.local[0].api().get("/swarmr/v1/volume-operations")?;
                let all: Vec<Operation> = serde_json::from_value(all)?;
                ensure!(all.iter().all(Operation::has_ended), "{all:?}");
                Ok(())
            }),
            ("lose", index) => self.local[index.parse::<usize>().unwrap()].kill(),
            ("until", rest) => eventually(step, WAIT_LIMIT, || {
                let (command, expected) = rest.split_once(" => ").unwrap_or((rest, ""));
                let output = self.swarmr(command)?.ok()?;
                ensure!(output.contains(expected), "{output}");
                Ok(())
            }),
            _ => self.swarmr(step).and_then(Output::ok).map(drop),
        };
        self.local.explain(result).unwrap();
    }

    /// Returns the file `row` of a volume, on the first node that has the volume.
    fn row(&self, volume: &str) -> Option<PathBuf> {
        let mut all = self.local.iter().map(|node| data(node, volume));
        all.find(|it| it.exists()).map(|it| it.join("row"))
    }

    /// A stack that does not exist has no list.
    fn list(&self, path: &str) -> Vec<Value> {
        list(&self.local[0].api(), path).unwrap_or_default()
    }

    /// Returns the join tokens and the root CA.
    fn credentials(&self) -> [String; 3] {
        let swarm = self.local[0].api().get("/swarm").unwrap();
        [
            "/JoinTokens/Worker",
            "/JoinTokens/Manager",
            "/TLSInfo/TrustRoot",
        ]
        .map(|at| helpers::text(&swarm, at))
    }

    /// Returns what an action can change, without IDs and times. Credentials are random, so it only says
    /// which differ from the `former` ones.
    fn state(&self, former: &[String; 3]) -> Value {
        let rotated = Vec::from_iter(
            self.credentials()
                .iter()
                .zip(former)
                .map(|(new, old)| new != old),
        );
        let pick = |path: &str, pointers: &[&str]| {
            let row = |it: &Value| {
                json!(Vec::from_iter(pointers.iter().map(|at| it.pointer(at)))).to_string()
            };
            let mut rows = Vec::from_iter(self.list(path).iter().map(row));
            rows.sort();
            rows
        };
        let service = [
            "/Spec/Name",
            "/Spec/Mode",
            "/Spec/TaskTemplate/ContainerSpec/Image",
            "/Spec/TaskTemplate/ContainerSpec/Env",
            "/Spec/TaskTemplate/ContainerSpec/Secrets/0/SecretName",
            "/Spec/TaskTemplate/ForceUpdate",
            "/UpdateStatus/State",
            "/JobStatus/JobIteration",
            "/ServiceStatus/RunningTasks",
            "/Swarmr",
        ];
        let rows = self.local.iter().flat_map(|node| {
            ["data", "shop_data"]
                .map(|volume| fs::read_to_string(data(node, volume).join("row")).ok())
        });
        let volumes = self.local[0].api().get("/swarmr/v1/volumes").unwrap();
        let volumes = volumes["Volumes"].as_array().into_iter().flatten();
        json!({
            "services": pick("/services?status=true", &service),
            "secrets": pick("/secrets", &["/Spec/Name", "/Swarmr"]),
            "nodes": pick("/nodes", &["/Description/Hostname", "/Spec/Availability", "/Spec/Role"]),
            "rotated": rotated,
            "configs": pick("/configs", &["/Spec/Name"]),
            "networks": pick("/networks", &["/Name"]),
            "tokens": pick("/swarmr/v1/tokens", &["/Label"]),
            "clients": pick("/swarmr/v1/clients", &["/Name"]),
            "namespaces": pick("/swarmr/v1/namespaces", &["/Spec/Name", "/Spec/Quota"]),
            "selectors": pick("/swarmr/v1/selector-services", &["/Spec/Name", "/Spec/Selector"]),
            "policies": pick("/swarmr/v1/network-policies", &["/Spec/Name", "/Spec/Selector", "/Spec/Ingress"]),
            "releases": pick("/swarmr/v1/stacks/shop/releases", &["/Release", "/Status", "/Rollback", "/RollbackTo"]),
            "snapshots": pick("/swarmr/v1/stacks/shop/snapshots", &["/Cause", "/Release"]),
            "operations": pick("/swarmr/v1/volume-operations", &["/ID", "/Kind", "/Phase"]),
            "maintenance": self.local[0].api().get("/swarmr/v1/stacks/shop").unwrap()["Maintenance"],
            "volumes": Vec::from_iter(volumes.map(|it| json!([it["Name"], it["Node"]]))),
            "rows": Vec::from_iter(rows),
        })
    }
}

/// Returns whether the web UI reports a success, and the page that does. `fill` replaces placeholders.
async fn perform(client: &UiClient, case: &Case, fill: impl Fn(&str) -> String) -> (bool, String) {
    let target = fill(case.page);
    let mut response = client.get(&target).await;
    let mut submitted = String::new();
    for entered in case.forms {
        if response.status != 200 {
            break;
        }
        let page = text(&response);
        let entered = entered
            .iter()
            .map(|(name, value)| ((*name).to_owned(), fill(value)));
        let all = Vec::from_iter(
            entered
                .chain(hidden_fields(&page))
                .chain(other_files(&page)),
        );
        submitted = form(&Vec::from_iter(
            all.iter()
                .map(|(name, value)| (name.as_str(), value.as_str())),
        ));
        response = client.post(&target, &submitted).await;
    }
    if response.headers.contains_key("content-disposition") {
        return (true, String::from_utf8_lossy(&response.body).into_owned());
    }
    if response.status != 303 {
        let page = text(&response);
        let is_refused = response.status.is_client_error() || response.status == 503;
        assert!(is_refused, "{}: {page}", case.page);
        return (false, page);
    }
    let (verdict, page) = if case.is_followed {
        client.verdict(&response).await
    } else {
        ("succeeded".to_owned(), String::new())
    };
    assert_ne!(verdict, "unknown", "{page}");
    let again = client.post(&target, &submitted).await.expect(303);
    assert_eq!(again.headers["location"], response.headers["location"]);
    (verdict == "succeeded", page)
}

/// Returns the files of Redeploy after the first, which a browser submits as they are.
fn other_files(page: &str) -> Vec<(String, String)> {
    let files = (1..).map_while(|index| {
        let (_, area) = page.split_once(&format!("<textarea id=\"file{index}\""))?;
        let (content, _) = area.split_once(">\n")?.1.split_once("</textarea>")?;
        let content = content.replace("&quot;", "\"").replace("&lt;", "<");
        let content = content.replace("&gt;", ">").replace("&amp;", "&");
        Some((format!("file{index}"), content))
    });
    files.collect()
}

fn data(node: &LocalNode, volume: &str) -> PathBuf {
    node.state_dir()
        .join(format!("fake-volumes/{volume}/_data"))
}

fn hidden_fields(page: &str) -> Vec<(String, String)> {
    let inputs = page.split("<input type=\"hidden\" name=\"").skip(1);
    let fields = inputs.map(|input| {
        let (name, rest) = input.split_once("\" value=\"").unwrap();
        (name.to_owned(), rest.split('"').next().unwrap().to_owned())
    });
    fields.collect()
}

async fn compare([by_command, by_page]: &[Site; 2], role: &str, cases: &[Case]) {
    let client = UiClient::on_as(&by_page.local[0], role).await;
    for case in cases {
        for site in [by_command, by_page] {
            for step in case.before {
                site.prepare(step);
            }
        }
        let former = [by_command, by_page].map(Site::credentials);
        let output = by_command.swarmr(case.command).unwrap();
        assert_eq!(output.succeeded(), case.succeeds, "{output}");
        assert_ne!(output.code, Some(2), "its usage is wrong: {output}");
        let (has_succeeded, page) = perform(&client, case, |it| by_page.fill(it)).await;
        assert_eq!(has_succeeded, case.succeeds, "{}: {page}", case.page);
        assert_shows(&page, case.shows);
        for step in case.leaves {
            by_command.prepare(step);
            by_page.prepare(step);
        }
        let same = eventually(case.command, WAIT_LIMIT, || {
            let (expected, found) = (by_command.state(&former[0]), by_page.state(&former[1]));
            ensure!(
                expected == found,
                "the command left {expected:#}, and the web UI {found:#}"
            );
            Ok(())
        });
        same.unwrap();
    }
}

fn single(files: &[(&str, String)]) -> [Site; 2] {
    [(); 2].map(|()| Site::new(cluster(1, 1).unwrap(), files))
}

fn pair(files: &[(&str, String)]) -> [Site; 2] {
    [(); 2].map(|()| Site::new(two_named_nodes(), files))
}

const WEB: &str = "service create -q --name web --update-monitor 500ms --rollback-monitor 100ms \
        --update-failure-action rollback web:1";
const EDIT: &str = "/page/services/web/edit";
const CREATE_API: &[Fields] = &[
    &[("name", "api"), ("image", "api:1"), ("replicas", "2")],
    &[
        ("name", "api"),
        ("image", "api:1"),
        ("replicas", "2"),
        APPLY,
    ],
];
const SERVICES: &[Case] = &[
    succeeds("service update -q --image web:2 web", EDIT)
        .with(&[&[("image", "web:2")], &[("image", "web:2"), APPLY]])
        .after(&[WEB]),
    fails("service update -q --image broken:1 web", EDIT)
        .with(&[&[("image", "broken:1")], &[("image", "broken:1"), APPLY]])
        .showing(&["service rolled back"]),
    succeeds(
        "service rollback -q --to-revision 1 web",
        "/page/services/web/rollback?revision=1",
    ),
    fails(
        "service rollback -q --to-revision 99 web",
        "/page/services/web/rollback?revision=99",
    ),
    succeeds(
        "service scale -q web=2",
        "/page/services/web/scale?replicas=2",
    ),
    fails("service pause web", "/page/services/web/pause"),
    fails("service promote -q web", "/page/services/web/promote"),
    succeeds("service stop web", "/page/services/web/stop"),
    succeeds("service start -q web", "/page/services/web/start"),
    succeeds("service rm web", "/page/services/web/remove"),
    fails("service rm web", "/page/services/web/remove"),
    succeeds(
        "service create -q --name api --replicas 2 api:1",
        "/page/new/service",
    )
    .with(CREATE_API),
    fails(
        "service create -q --name api --replicas 2 api:1",
        "/page/new/service",
    )
    .with(CREATE_API),
    fails("service start -q web", "/page/services/web/start"),
];

#[tokio::test]
async fn extended_services_change_alike() {
    compare(&single(&[]), "operator", SERVICES).await;
}

const JOBS: &[Case] = &[
        succeeds("service run-now -q report", "/page/services/report/run")
            .after(&["service create -q --name report --mode replicated-job once:1"]),
        fails("service run-now -q import", "/page/services/import/run")
            .after(&[
                "service create -d --name import --mode replicated-job --restart-condition none broken:1",
                "until service ps import => Failed",
            ])
            .showing(&["did not succeed"]),
        fails("service scale -q worker=1", "/page/services/worker/scale?replicas=1")
            .after(&["service create -d --name worker --replicas 0 --restart-condition none broken:1"])
            .showing(&["a task has failed"]),
        succeeds("service restart -q web", "/page/services/web/restart")
            .after(&["service create -q --name web --update-monitor 100ms web:1"]),
        fails("service restart -q report", "/page/services/report/restart"),
        fails("service stop report", "/page/services/report/stop"),
];

#[tokio::test]
async fn jobs_and_tasks_that_exit_are_judged_alike() {
    compare(&single(&[]), "operator", JOBS).await;
}

/// Returns the stack `shop`: a server with a volume, and its migration.
fn shop(web: &str, migration: &str) -> String {
    let policy = json!({"monitor": "300ms", "failure_action": "rollback"});
    let web = json!({
        "image": web, "volumes": ["data:/data"],
        "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
        "deploy": {"update_config": policy, "rollback_config": {"monitor": "100ms"}},
    });
    let migrate = json!({"image": migration, "deploy": {"mode": "replicated-job", "restart_policy": {"condition": "none"}}});
    json!({"services": {"web": web, "migrate": migrate}, "volumes": {"data": {}}}).to_string()
}

const STACKS: &[Case] = &[
    succeeds("stack deploy -q -c 2.yml shop", DEPLOY)
        .with(&[
            &[("stack", "shop"), ("file", "@2.yml"), PLAN],
            &[("stack", "shop"), ("file", "@2.yml"), RELEASE],
        ])
        .after(&[
            "stack deploy -q -c 1.yml shop",
            "write shop_data first",
            "until stack snapshot create shop",
        ]),
    succeeds(
        "stack restore -q --yes --id {snapshot} shop",
        "/page/stacks/shop/restore?id={snapshot}",
    )
    .after(&[
        "write shop_data second",
        "until stack restore --dry-run --id {snapshot} shop",
    ])
    .showing(&["is kept as snapshot", "Undo it"]),
    fails(
        "stack restore -q --yes --id ffffffffff shop",
        "/page/stacks/shop/restore?id=ffffffffff",
    ),
    succeeds(
        "stack rollback -q --to 2 shop",
        "/page/stacks/shop/releases/2/rollback",
    ),
    fails(
        "stack rollback -q --to 99 shop",
        "/page/stacks/shop/releases/99/rollback",
    ),
    fails("stack deploy -q -c 3.yml shop", DEPLOY)
        .with(&[
            &[("stack", "shop"), ("file", "@3.yml"), PLAN],
            &[("stack", "shop"), ("file", "@3.yml"), RELEASE],
        ])
        .showing(&["rolled back: service shop_web"]),
    succeeds(
        "stack maintenance on shop",
        "/page/stacks/shop/begin-maintenance",
    )
    .showing(&[
        "<dt>Serving</dt><dd><a href=\"/page/stacks/shop/releases/4\">",
        "Release 5 failed",
        "replaced by a restore",
        "Roll back to 1",
        "End maintenance",
    ]),
    succeeds(
        "stack maintenance off shop",
        "/page/stacks/shop/end-maintenance",
    ),
    fails(
        "stack maintenance on other",
        "/page/stacks/other/begin-maintenance",
    ),
    succeeds("stack rm shop", "/page/stacks/shop/remove"),
];

#[tokio::test]
async fn extended_stacks_are_released_and_restored_alike() {
    let files = [
        ("1.yml", shop("web:1", "once:1")),
        ("2.yml", shop("web:2", "once:2")),
        ("3.yml", shop("broken:3", "once:2")),
    ];
    compare(&single(&files), "operator", STACKS).await;
}

const ROTATE: &str = "/page/secrets/shop_key/rotate";
const SECRETS: &[Case] = &[
    succeeds("secret update key second", ROTATE)
        .with(&[&[("content", "@second")]])
        .after(&["node pause n2", "stack deploy -q -c compose.yaml shop"])
        .showing(&["Skipped by a rollback or a rotation"]),
    // The task with the new value can only start where it crashes.
    fails("secret update key third", ROTATE)
        .with(&[&[("content", "@third")]])
        .after(&["node activate n2", "node pause n1"])
        .showing(&["The secret keeps its earlier value"]),
    succeeds("secret update unused third", "/page/secrets/unused/rotate")
        .with(&[&[("content", "@third")]])
        .after(&["secret create unused first"])
        .showing(&["No running service mounts it"]),
    fails("secret rm shop_key", "/page/secrets/shop_key/remove"),
    succeeds("secret rm unused", "/page/secrets/unused/remove"),
    fails("stack rm shop", "/page/stacks/shop/remove")
        .after(&["service create -d --name guest --replicas 0 --secret shop_key web:1"])
        .showing(&["guest"]),
];

#[tokio::test]
async fn extended_secrets_are_rotated_alike() {
    let policy = json!({"monitor": "500ms", "order": "start-first", "failure_action": "rollback"});
    let project = json!({"name": "shop", "secrets": {"key": {"file": "first"}}, "services": {
        "web": {"image": "crashes-on-n2:1", "secrets": ["key"],
            "deploy": {"update_config": policy, "rollback_config": {"monitor": "100ms", "order": "start-first"}}},
        "seed": {"image": "once:1", "secrets": ["key"], "restart": "no"},
    }});
    let mut files = Vec::from(["first", "second", "third"].map(|it| (it, it.to_owned())));
    files.push(("compose.yaml", project.to_string()));
    compare(&pair(&files), "operator", SECRETS).await;
}

const DB: &str =
    "service create -q --name db --update-monitor 100ms --mount src=data,dst=/data db:1";

const MOVES: &[Case] = &[
    succeeds("node pause n2", "/page/nodes/n2/pause"),
    succeeds("node activate n2", "/page/nodes/n2/activate").after(&[
        DB,
        "service create -q --name picky --update-monitor 500ms --restart-delay 100ms \
             --mount src=other,dst=/data crashes-on-n2:1",
        "write data first",
    ]),
    succeeds("volume move -q data n2", "/page/volumes/data/move?node=n2")
        .showing(&["Move of data"]),
    fails(
        "volume move -q other n2",
        "/page/volumes/other/move?node=n2",
    ),
    fails("node drain -q --wait n2", "/page/nodes/n2/drain")
        .showing(&["whose data is on its disk"]),
    succeeds("node drain -q --wait n2", "/page/nodes/n2/drain")
        .after(&["node activate n2", "service rm db"]),
    fails("node pause n9", "/page/nodes/n9/pause"),
    fails("node activate n9", "/page/nodes/n9/activate"),
];

#[tokio::test]
async fn extended_volumes_move_and_nodes_drain_alike() {
    compare(&pair(&[]), "operator", MOVES).await;
}

const FAIL_OVER: &str = "volume failover -q --yes data";
const FAILOVER_PAGE: &str = "/page/volumes/data/failover";
const FAILOVERS: &[Case] = &[
    fails(FAIL_OVER, FAILOVER_PAGE).after(&[
        "node pause n1",
        DB,
        "node activate n1",
        "write data first",
        "volume update data --replicate every=1h",
        "until volume sync -q data",
    ]),
    succeeds(FAIL_OVER, FAILOVER_PAGE).after(&["lose 1", "until node ls => Down"]),
];

#[tokio::test]
async fn extended_volumes_fail_over_alike() {
    compare(&pair(&[]), "operator", FAILOVERS).await;
}

const BACK_UP: &str = "/page/volumes/shop_data/backups";
const BACKUPS: &[Case] = &[
    succeeds(
        "volume restore --stop --force --from offsite --id {backup} shop_data",
        "/page/volumes/shop_data/restore?from=offsite&id={backup}",
    )
    .after(&["write shop_data second"])
    .showing(&["is kept as snapshot"]),
    fails(
        "volume restore --stop --force --from offsite --id ffffffff shop_data",
        "/page/volumes/shop_data/restore?from=offsite&id=ffffffff",
    ),
    succeeds("backup run -q shop_data", BACK_UP),
    fails("backup run -q shop_data", BACK_UP).after(&["volume update shop_data --backup off"]),
    succeeds(
        "volume backup -o data.tar shop_data",
        "/page/volumes/shop_data/backup",
    )
    .showing(&["first"]),
    fails(
        "volume backup -o data.tar other",
        "/page/volumes/other/backup",
    ),
];

#[tokio::test]
async fn extended_volumes_are_backed_up_and_restored_alike() {
    let sites = single(&[]);
    let _destinations = sites
        .each_ref()
        .map(|site| backed_up(&site.local, checked_by(&["true"])).unwrap());
    compare(&sites, "operator", BACKUPS).await;
}

const UPDATES: &[Case] = &[
    succeeds("service pause web", "/page/services/web/pause").after(&[
        "service create -q --name web --replicas 2 --update-monitor 100ms web:1",
        "hold start web:2",
        "service update -d --image web:2 web",
        "until service ps web => web:2",
    ]),
    succeeds("service resume -q web", "/page/services/web/resume").after(&["hold nothing"]),
    fails("service resume -q web", "/page/services/web/resume"),
    succeeds("service promote -q web", "/page/services/web/promote")
        .after(&["service update -q --image web:3 --update-steps 1,100% web"]),
];

#[tokio::test]
async fn extended_updates_are_steered_alike() {
    compare(&single(&[]), "operator", UPDATES).await;
}

const REDEPLOY: &str = "/page/stacks/deploy?stack=shop";
const VARIABLES: &str = "/page/stacks/deploy?stack=shop&only=variables";
const REDEPLOYMENTS: &[Case] = &[
    // The new service has the env file of the other.
    succeeds("deploy", REDEPLOY)
        .with(&[&[("file", "@2.yml"), PLAN], &[("file", "@2.yml"), RELEASE]])
        .after(&["deploy", "copy 2.yml compose.yaml"])
        .leaving(&["until service inspect shop_worker => LEVEL=info"]),
    fails("deploy", REDEPLOY)
        .with(&[
            &[
                ("file", "@3.yml"),
                ("value-B", "new"),
                ("value-KEY", "second"),
                PLAN,
            ],
            &[
                ("file", "@3.yml"),
                ("value-B", "new"),
                ("value-KEY", "second"),
                RELEASE,
            ],
        ])
        .after(&["copy 3.yml compose.yaml", "copy new.env .env"]),
    // A new service has the secret that serves, and not that of the failed release.
    succeeds("deploy", REDEPLOY)
        .with(&[&[("file", "@4.yml"), PLAN], &[("file", "@4.yml"), RELEASE]])
        .after(&["copy 4.yml compose.yaml", "copy old.env .env"]),
    // The files of the failed release come with its variable and its secret.
    succeeds("deploy", "/page/stacks/deploy?stack=shop&release=3")
        .with(&[&[("file", "@4.yml"), PLAN], &[("file", "@4.yml"), RELEASE]])
        .after(&["copy new.env .env"])
        .leaving(&["until service inspect shop_web => NAME=x-y-new"]),
    succeeds("stack set -q shop TAG=2", VARIABLES)
        .with(&[&[("value-TAG", "2"), PLAN], &[("value-TAG", "2"), RELEASE]])
        .leaving(&["until service ls => web:2"]),
    fails("stack set -q shop TAG=broken", VARIABLES).with(&[
        &[("value-TAG", "broken"), PLAN],
        &[("value-TAG", "broken"), RELEASE],
    ]),
];

#[tokio::test]
async fn extended_projects_are_deployed_again_alike() {
    let service = |image: &str| {
        json!({
            "image": image, "env_file": "web.env", "environment": {"NAME": "${A}-${B}"}, "secrets": ["key"],
            "deploy": {"update_config": {"monitor": "300ms"}, "rollback_config": {"monitor": "100ms"}},
        })
    };
    let project = |services: Value| {
        let mut file = json!({"name": "shop", "secrets": {"key": {"environment": "KEY"}}});
        file["services"] = services;
        format!("{file:#}")
    };
    let with_worker =
        |image: &str| project(json!({"web": service("web:${TAG}"), "worker": service(image)}));
    let variables = |b: &str, key: &str| format!("A=x-y\nB={b}\nKEY={key}\nTAG=1\n");
    let files = [
        (
            "compose.yaml",
            project(json!({"web": service("web:${TAG}")})),
        ),
        ("2.yml", with_worker("worker:1")),
        ("3.yml", with_worker("broken:1")),
        (
            "4.yml",
            project(
                json!({"web": service("web:${TAG}"), "worker": service("worker:1"), "mail": service("mail:1")}),
            ),
        ),
        ("web.env", "LEVEL=info\n".to_owned()),
        (".env", variables("z", "first")),
        ("old.env", variables("z", "first")),
        ("new.env", variables("new", "second")),
    ];
    compare(&single(&files), "operator", REDEPLOYMENTS).await;
}

/// The migration can only run again where it crashes.
const FAILED_RESTORE: &[Case] = &[fails(
    "stack restore -q --yes --code current --id {snapshot} shop",
    "/page/stacks/shop/restore?code=current&id={snapshot}",
)
.with(&[&[("code", "current")]])
.after(&[
    "node update --label-add jobs=yes n1",
    "stack deploy -q -c 1.yml shop",
    "write shop_data first",
    "until stack snapshot create shop",
    "stack deploy -q -c 2.yml shop",
    "node update --label-rm jobs n1",
    "node update --label-add jobs=yes n2",
    "write shop_data second",
    "until stack restore --dry-run --code current --id {snapshot} shop",
])
.showing(&["shop_migrate", "is kept as snapshot", "Undo it"])
.leaving(&["read shop_data first"])];

#[tokio::test]
async fn extended_a_restore_fails_alike_after_it_has_replaced_the_data() {
    let placed = |web: &str, migration: &str| {
        let mut stack: Value = serde_json::from_str(&shop(web, migration)).unwrap();
        for (service, constraint) in [
            ("web", "node.hostname==n1"),
            ("migrate", "node.labels.jobs==yes"),
        ] {
            stack["services"][service]["deploy"]["placement"] =
                json!({"constraints": [constraint]});
        }
        stack.to_string()
    };
    let files = [
        ("1.yml", placed("web:1", "once:1")),
        ("2.yml", placed("web:2", "once-crashes-on-n2:2")),
    ];
    compare(&pair(&files), "operator", FAILED_RESTORE).await;
}

/// A move cannot finish while its task does not stop.
const HELD_MOVE: &[&str] = &["hold stop db:1", "volume move -d data n2"];
const STAYED: &[&str] = &[
    "hold nothing",
    "operations ended",
    "until service ls => 1/1",
    "read data first",
];
const CANCELLATIONS: &[Case] = &[
    fails("operation cancel 99", "/page/operations/99/cancel").after(&[
        "node pause n2",
        DB,
        "node activate n2",
        "write data first",
    ]),
    succeeds("operation cancel 1", "/page/operations/1/cancel")
        .after(HELD_MOVE)
        .unfollowed()
        .leaving(STAYED),
    succeeds(
        "volume move --cancel data",
        "/page/volumes/data/cancel-move",
    )
    .after(HELD_MOVE)
    .leaving(STAYED),
    fails(
        "volume move --cancel other",
        "/page/volumes/other/cancel-move",
    ),
];

#[tokio::test]
async fn extended_moves_are_cancelled_alike() {
    compare(&pair(&[]), "operator", CANCELLATIONS).await;
}

const NODES: &[Case] = &[
    fails("node demote n1", "/page/nodes/n1/demote"),
    fails("node promote n9", "/page/nodes/n9/promote"),
    succeeds("node promote n2", "/page/nodes/n2/promote").leaving(&["managers 2"]),
    fails("node rm n2", "/page/nodes/n2/remove"),
    succeeds("node demote n2", "/page/nodes/n2/demote").leaving(&["managers 1"]),
    fails("node rm n2", "/page/nodes/n2/remove"),
    succeeds("node rm n2", "/page/nodes/n2/remove").after(&["lose 1", "until node ls => Down"]),
];

#[tokio::test]
async fn extended_nodes_change_their_roles_and_leave_alike() {
    compare(&pair(&[]), "admin", NODES).await;
}

const ACCESS: &[Case] = &[
    succeeds("join-token --rotate worker", "/page/access/worker/rotate"),
    succeeds("join-token --rotate manager", "/page/access/manager/rotate"),
    succeeds("ca --rotate -q", "/page/access/root/rotate")
        .showing(&["The join tokens have changed"]),
    succeeds("token rm spare", "/page/tokens/spare/remove")
        .after(&["token create --role worker --label spare"]),
    fails("token rm spare", "/page/tokens/spare/remove"),
    succeeds("client rm ci", "/page/clients/ci/remove")
        .after(&["update --api-port {port}", "client create --role viewer ci"]),
    fails("client rm ci", "/page/clients/ci/remove"),
];

#[tokio::test]
async fn extended_credentials_are_rotated_and_revoked_alike() {
    compare(&single(&[]), "admin", ACCESS).await;
}

#[tokio::test]
async fn extended_an_aborted_rotation_of_the_root_is_no_success() {
    let site = Site::new(two_named_nodes(), &[]);
    // A node that is down keeps the rotation from completing.
    site.prepare("lose 1");
    site.prepare("until node ls => Down");
    let former = site.credentials();
    let client = UiClient::on_as(&site.local[0], "admin").await;
    let token = format!("token={}", client.token().await);
    let begun = client
        .post("/page/access/root/rotate", &token)
        .await
        .expect(303);
    let pending = client
        .get(begun.headers["location"].to_str().unwrap())
        .await;
    assert_shows(
        &text(&pending),
        &["data-verdict=\"in progress\"", "n2: is down"],
    );
    site.prepare("until ca --abort");
    assert_eq!(client.verdict(&begun).await.0, "failed");

    let output = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| site.swarmr("ca --rotate -q"));
        site.prepare("until ca --abort");
        waiting.join().unwrap().unwrap()
    });
    assert!(
        !output.succeeded() && output.stderr.contains("aborted"),
        "{output}"
    );
    assert_eq!(site.credentials(), former);
}

const NEW_FILE: &[Fields] = &[&[("name", "site"), ("content", "@content")]];
const NEW_NAMESPACE: &[Fields] = &[&[("name", "team"), APPLY]];
const NEW_SELECTOR: &[Fields] = &[&[
    ("name", "web"),
    ("selector", "app=web"),
    ("network", "front"),
    APPLY,
]];
const NEW_POLICY: &[Fields] = &[&[
    ("name", "db"),
    ("selector", "app=db"),
    ("ingress", "none"),
    APPLY,
]];
const SELECTOR: &str = "selector create --selector app=web --network front web";
const POLICY: &str = "network policy create --selector app=db --deny-ingress db";
const OBJECTS: &[Case] = &[
    succeeds("secret create site content", "/page/new/secret").with(NEW_FILE),
    fails("secret create site content", "/page/new/secret").with(NEW_FILE),
    succeeds("config create site content", "/page/new/config").with(NEW_FILE),
    fails("config create site content", "/page/new/config").with(NEW_FILE),
    succeeds("config rm site", "/page/configs/site/remove"),
    fails("config rm site", "/page/configs/site/remove"),
    succeeds("namespace create team", "/page/new/namespaces").with(NEW_NAMESPACE),
    fails("namespace create team", "/page/new/namespaces").with(NEW_NAMESPACE),
    succeeds(
        "namespace update --quota services=3 team",
        "/page/namespaces/team/edit",
    )
    .with(&[&[("quota", "services=3"), APPLY]]),
    fails("namespace rm team", "/page/namespaces/team/remove")
        .after(&["secret create team_key content"]),
    succeeds("namespace rm team", "/page/namespaces/team/remove").after(&["secret rm team_key"]),
    fails(
        "namespace update --quota services=3 team",
        "/page/namespaces/team/edit",
    ),
    fails(SELECTOR, "/page/new/selector-services").with(NEW_SELECTOR),
    succeeds(SELECTOR, "/page/new/selector-services")
        .with(NEW_SELECTOR)
        .after(&["network create --driver overlay front"]),
    succeeds(
        "selector update --selector app=api web",
        "/page/selector-services/web/edit",
    )
    .with(&[&[("selector", "app=api"), APPLY]]),
    succeeds("selector rm web", "/page/selector-services/web/remove"),
    fails("selector rm web", "/page/selector-services/web/remove"),
    fails(
        "selector update --selector app=api web",
        "/page/selector-services/web/edit",
    ),
    fails("network rm front", "/page/networks/front/remove")
        .after(&["service create -d --name api --replicas 0 --network front api:1"]),
    succeeds("network rm front", "/page/networks/front/remove").after(&["service rm api"]),
    succeeds(POLICY, "/page/new/network-policies").with(NEW_POLICY),
    fails(POLICY, "/page/new/network-policies").with(NEW_POLICY),
    succeeds(
        "network policy update --selector app=api db",
        "/page/network-policies/db/edit",
    )
    .with(&[&[("selector", "app=api"), ("ingress", "none"), APPLY]]),
    succeeds("network policy rm db", "/page/network-policies/db/remove"),
    fails("network policy rm db", "/page/network-policies/db/remove"),
    fails(
        "network policy update --selector app=api db",
        "/page/network-policies/db/edit",
    ),
];

#[tokio::test]
async fn objects_are_created_edited_and_removed_alike() {
    compare(&single(&[("content", "text".to_owned())]), "admin", OBJECTS).await;
}

/// The fake engine holds no images, and only a lost quorum makes the other actions fail.
const MOCKED: &[Case] = &[
    succeeds("image rm old:1", "/page/images/old:1/remove").after(&["old:1"]),
    fails("image rm used:1", "/page/images/used:1/remove")
        .after(&["used:1"])
        .showing(&["a container has it"]),
    fails("join-token --rotate worker", "/page/access/worker/rotate"),
    fails("join-token --rotate manager", "/page/access/manager/rotate"),
    fails("ca --rotate -q", "/page/access/root/rotate"),
    fails(
        "stack maintenance off shop",
        "/page/stacks/shop/end-maintenance",
    ),
];

/// Gives a manager the images that `before` names, or takes its quorum away if there are none.
fn mock(server: &Server, case: &Case) {
    let images = case.before.iter().map(|name| HeldImage {
        id: format!("sha256:{}", "0a".repeat(32)),
        names: vec![(*name).to_owned()],
        ..HeldImage::default()
    });
    let control = &server.control;
    let node = Recorded::load("api-1.41").node;
    control
        .images
        .lock()
        .unwrap()
        .insert(node, images.collect());
    control
        .faults
        .no_quorum
        .store(case.before.is_empty(), Ordering::Relaxed);
}

#[tokio::test]
async fn images_are_removed_alike_and_nothing_succeeds_without_a_quorum() {
    let program = Path::new(env!("CARGO_BIN_EXE_swarmr"));
    for case in MOCKED {
        let servers = [(); 2].map(|()| Server::manager());
        for server in &servers {
            server.control.raise_level();
        }
        let client = UiClient::with_role(&servers[1], "admin").await;
        for server in &servers {
            mock(server, case);
        }
        let words = Vec::from_iter(case.command.split(' '));
        let (has_succeeded, _, errors) = harness::run(program, &servers[0], &words).await;
        assert_eq!(has_succeeded, case.succeeds, "{}: {errors}", case.command);
        let (has_succeeded, page) = perform(&client, case, str::to_owned).await;
        assert_eq!(has_succeeded, case.succeeds, "{}: {page}", case.page);
        for output in [&errors, &page] {
            assert_shows(output, case.shows);
            assert!(
                !case.before.is_empty() || output.contains("quorum"),
                "{output}"
            );
        }
        for server in &servers {
            let left = server
                .control
                .images
                .lock()
                .unwrap()
                .values()
                .flatten()
                .count();
            assert_eq!(left, if case.succeeds { 0 } else { case.before.len() });
        }
    }
}

#[test]
fn every_action_of_the_web_ui_has_a_success_and_a_failure() {
    let cases = GROUPS.iter().copied().flatten();
    let covered = Vec::from_iter(cases.map(|case| {
        let path = case.page.split('?').next().unwrap();
        (
            action_of(path).unwrap_or_else(|| panic!("{path} is no action")),
            case.succeeds,
        )
    }));
    let needed = ACTIONS
        .iter()
        .flat_map(|action| [(*action, true), (*action, false)]);
    let missing = Vec::from_iter(needed.filter(|it| !covered.contains(it)));
    assert!(
        missing.is_empty(),
        "these actions lack a case with that verdict: {missing:?}"
    );
}

#[tokio::test]
async fn a_choice_that_changes_after_its_preview_is_previewed_again() {
    let local = cluster(1, 1).unwrap();
    helpers::run(
        &local[0],
        "service create -q --name web --update-monitor 100ms web:1",
    );
    let client = UiClient::on(&local[0]).await;
    let path = "/page/services/web/scale?replicas=2";
    let page = text(&client.get(path).await.expect(200));
    let hidden = hidden_fields(&page);
    let mut fields = vec![("replicas", "3")];
    fields.extend(
        hidden
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str())),
    );
    let page = text(&client.post(path, &form(&fields)).await.expect(200));
    assert_shows(&page, &["Scale web to 3"]);
    let service = local[0].api().get("/services/web").unwrap();
    assert_eq!(service["Spec"]["Mode"]["Replicated"]["Replicas"], 1);
}

#[tokio::test]
async fn extended_a_confirmation_whose_fields_have_changed_is_previewed_again() {
    let site = Site::new(
        cluster(1, 1).unwrap(),
        &[("1.yml", shop("web:1", "once:1"))],
    );
    for step in [
        "stack deploy -q -c 1.yml shop",
        "write shop_data first",
        "until stack snapshot create shop",
        "until stack restore --dry-run --id {snapshot} shop",
    ] {
        site.prepare(step);
    }
    let client = UiClient::on(&site.local[0]).await;
    let restore = fails("", "/page/stacks/shop/restore?id={snapshot}");
    let cases = [
        restore.with(&[&[("code", "current")]]),
        fails("", DEPLOY).with(&[
            &[("stack", "other"), ("file", "@1.yml"), PLAN],
            &[
                ("stack", "other"),
                ("file", "@1.yml"),
                ("variables", "A=b"),
                RELEASE,
            ],
        ]),
    ];
    for case in &cases {
        let (has_succeeded, page) = perform(&client, case, |it| site.fill(it)).await;
        assert!(!has_succeeded, "{page}");
        assert_shows(&page, &["differ from their preview", "Planned changes"]);
    }
    let previewed_first = restore.with(&[
        &[("code", "current"), ("do", "preview")],
        &[("code", "current")],
    ]);
    let (has_succeeded, page) = perform(&client, &previewed_first, |it| site.fill(it)).await;
    assert!(has_succeeded, "{page}");
}
