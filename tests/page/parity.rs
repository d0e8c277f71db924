//! Performs each action with the command line on one cluster, and in the web UI on another. Both must report
//! the expected verdict, and leave the same state. Every form that is accepted is submitted twice.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use testhosts::{Local, LocalNode, Output, eventually};

use super::ui_client::{UiClient, assert_shows, form, text};
use crate::cluster::drills::{backed_up, checked_by};
use crate::cluster::helpers::{self, WAIT_LIMIT, cluster, list};
use crate::cluster::project_commands::in_project;
use crate::cluster::volumes::two_named_nodes;

type Fields = &'static [(&'static str, &'static str)];

/// One action. `{snapshot}` and `{backup}` stand for IDs, and a field's `@FILE` for that file.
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
}

const fn succeeds(command: &'static str, page: &'static str) -> Case {
    Case {
        before: &[],
        command,
        page,
        forms: &[&[]],
        succeeds: true,
        shows: &[],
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
        let mut text = text.to_owned();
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

    /// Runs a command, or `write VOLUME TEXT`, `lose N` for a node's index, or `until COMMAND => OUTPUT`.
    fn prepare(&self, step: &str) {
        let result = match step.split_once(' ').unwrap() {
            ("write", rest) => eventually(step, WAIT_LIMIT, || {
                let (volume, content) = rest.split_once(' ').unwrap();
                Ok(fs::write(
                    self.row(volume).context("no node has it")?,
                    content,
                )?)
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

    /// Returns what an action can change, without IDs and times.
    fn state(&self) -> Value {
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
            "nodes": pick("/nodes", &["/Description/Hostname", "/Spec/Availability"]),
            "releases": pick("/swarmr/v1/stacks/shop/releases", &["/Release", "/Status", "/Rollback", "/RollbackTo"]),
            "snapshots": pick("/swarmr/v1/stacks/shop/snapshots", &["/Cause", "/Release"]),
            "operations": pick("/swarmr/v1/volume-operations", &["/ID", "/Kind", "/Phase"]),
            "maintenance": self.local[0].api().get("/swarmr/v1/stacks/shop").unwrap()["Maintenance"],
            "volumes": Vec::from_iter(volumes.map(|it| json!([it["Name"], it["Node"]]))),
            "rows": Vec::from_iter(rows),
        })
    }

    /// Returns whether the web UI reports a success, and the page that does.
    async fn perform(&self, client: &UiClient, case: &Case) -> (bool, String) {
        let target = self.fill(case.page);
        let mut response = client.get(&target).await;
        let mut submitted = String::new();
        for entered in case.forms {
            if response.status != 200 {
                break;
            }
            let entered = entered
                .iter()
                .map(|(name, value)| ((*name).to_owned(), self.fill(value)));
            let all = Vec::from_iter(entered.chain(hidden_fields(&text(&response))));
            submitted = form(&Vec::from_iter(
                all.iter()
                    .map(|(name, value)| (name.as_str(), value.as_str())),
            ));
            response = client.post(&target, &submitted).await;
        }
        if response.status != 303 {
            let page = text(&response);
            assert!(response.status.is_client_error(), "{}: {page}", case.page);
            return (false, page);
        }
        let (verdict, page) = client.verdict(&response).await;
        assert_ne!(verdict, "unknown", "{page}");
        let again = client.post(&target, &submitted).await.expect(303);
        assert_eq!(again.headers["location"], response.headers["location"]);
        (verdict == "succeeded", page)
    }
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

async fn compare(by_command: &Site, by_page: &Site, cases: &[Case]) {
    let client = UiClient::on(&by_page.local[0]).await;
    for case in cases {
        for site in [by_command, by_page] {
            for step in case.before {
                site.prepare(step);
            }
        }
        let output = by_command.swarmr(case.command).unwrap();
        assert_eq!(output.succeeded(), case.succeeds, "{output}");
        assert_ne!(output.code, Some(2), "its usage is wrong: {output}");
        let (has_succeeded, page) = by_page.perform(&client, case).await;
        assert_eq!(has_succeeded, case.succeeds, "{}: {page}", case.page);
        assert_shows(&page, case.shows);
        let same = eventually(case.command, WAIT_LIMIT, || {
            let (expected, found) = (by_command.state(), by_page.state());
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

#[tokio::test]
async fn services_change_alike() {
    const WEB: &str = "service create -q --name web --update-monitor 500ms --rollback-monitor 100ms \
        --update-failure-action rollback web:1";
    const EDIT: &str = "/page/services/web/edit";
    let cases = [
        succeeds("service update -q --image web:2 web", EDIT)
            .with(&[
                &[("image", "web:2")],
                &[("image", "web:2"), ("do", "apply")],
            ])
            .after(&[WEB]),
        fails("service update -q --image broken:1 web", EDIT)
            .with(&[
                &[("image", "broken:1")],
                &[("image", "broken:1"), ("do", "apply")],
            ])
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
    ];
    let [by_command, by_page] = single(&[]);
    compare(&by_command, &by_page, &cases).await;
}

#[tokio::test]
async fn jobs_and_tasks_that_exit_are_judged_alike() {
    let cases = [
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
    ];
    let [by_command, by_page] = single(&[]);
    compare(&by_command, &by_page, &cases).await;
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

#[tokio::test]
async fn stacks_are_released_and_restored_alike() {
    const DEPLOY: &str = "/page/stacks/deploy";
    let cases = [
        succeeds("stack deploy -q -c 2.yml shop", DEPLOY)
            .with(&[
                &[("stack", "shop"), ("file", "@2.yml"), ("do", "plan")],
                &[("stack", "shop"), ("file", "@2.yml"), ("do", "deploy")],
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
                &[("stack", "shop"), ("file", "@3.yml"), ("do", "plan")],
                &[("stack", "shop"), ("file", "@3.yml"), ("do", "deploy")],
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
    let files = [
        ("1.yml", shop("web:1", "once:1")),
        ("2.yml", shop("web:2", "once:2")),
        ("3.yml", shop("broken:3", "once:2")),
    ];
    let [by_command, by_page] = single(&files);
    compare(&by_command, &by_page, &cases).await;
}

#[tokio::test]
async fn secrets_are_rotated_alike() {
    const ROTATE: &str = "/page/secrets/shop_key/rotate";
    let cases = [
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
    ];
    let policy = json!({"monitor": "500ms", "order": "start-first", "failure_action": "rollback"});
    let project = json!({"name": "shop", "secrets": {"key": {"file": "first"}}, "services": {
        "web": {"image": "crashes-on-n2:1", "secrets": ["key"],
            "deploy": {"update_config": policy, "rollback_config": {"monitor": "100ms", "order": "start-first"}}},
        "seed": {"image": "once:1", "secrets": ["key"], "restart": "no"},
    }});
    let mut files = Vec::from(["first", "second", "third"].map(|it| (it, it.to_owned())));
    files.push(("compose.yaml", project.to_string()));
    let [by_command, by_page] = pair(&files);
    compare(&by_command, &by_page, &cases).await;
}

const DB: &str =
    "service create -q --name db --update-monitor 100ms --mount src=data,dst=/data db:1";

#[tokio::test]
async fn volumes_move_and_nodes_drain_alike() {
    let cases = [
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
    ];
    let [by_command, by_page] = pair(&[]);
    compare(&by_command, &by_page, &cases).await;
}

#[tokio::test]
async fn extended_volumes_fail_over_alike() {
    const COMMAND: &str = "volume failover -q --yes data";
    const PAGE: &str = "/page/volumes/data/failover";
    let cases = [
        fails(COMMAND, PAGE).after(&[
            "node pause n1",
            DB,
            "node activate n1",
            "write data first",
            "volume update data --replicate every=1h",
            "until volume sync -q data",
        ]),
        succeeds(COMMAND, PAGE).after(&["lose 1", "until node ls => Down"]),
    ];
    let [by_command, by_page] = pair(&[]);
    compare(&by_command, &by_page, &cases).await;
}

#[tokio::test]
async fn extended_volumes_are_backed_up_and_restored_alike() {
    const BACK_UP: &str = "/page/volumes/shop_data/backups";
    let cases = [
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
    ];
    let sites = single(&[]);
    let _destinations = sites
        .each_ref()
        .map(|site| backed_up(&site.local, checked_by(&["true"])).unwrap());
    compare(&sites[0], &sites[1], &cases).await;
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
