//! `rollback --data`, `stack restore`, `stack snapshot` and `deploy --data-from`, on two nodes.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tempfile::TempDir;
use testhosts::{Local, Output, eventually};

use super::backups::{ON_REQUEST, Offsite, wait_for_first_backup};
use super::helpers::{WAIT_LIMIT, image, run, running, tasks, text};
use super::project_commands::in_project;
use super::volumes::two_named_nodes;

/// The project `shop`, whose `db` writes to a volume on n1, and whose `web` writes to one on another node.
struct Shop {
    local: Local,
    directory: TempDir,
}

impl Shop {
    /// Deploys version 1, and writes "1" to its volumes.
    fn start() -> Result<Self> {
        let shop = Self {
            local: two_named_nodes(),
            directory: tempfile::tempdir()?,
        };
        shop.edit(1, "once:1")?;
        shop.ok("deploy")?;
        eventually("both nodes list their volume", WAIT_LIMIT, || {
            shop.write("shop", "1")?;
            let listed = shop.ok("volume ls -q")?;
            ensure!(listed.contains("shop_rows") && listed.contains("shop_uploads"));
            Ok(())
        })?;
        Ok(shop)
    }

    fn edit(&self, version: u8, scrub: &str) -> Result<()> {
        let deploy = |constraint: &str| json!({"update_config": {"monitor": "100ms"}, "placement": {"constraints": [constraint]}});
        let file = json!({"name": "shop", "volumes": {"rows": {}, "uploads": {}}, "services": {
            "db": {"image": "db:1", "volumes": ["rows:/data"], "deploy": deploy("node.hostname==n1")},
            "migrate": {"image": format!("once:{version}"), "restart": "no", "depends_on": ["db"]},
            "scrub": {"image": scrub, "restart": "no", "depends_on": ["db"], "x-swarmr": {"on_copy": true}},
            "web": {
                "image": format!("web:{version}"), "volumes": ["uploads:/data"], "deploy": deploy("node.hostname!=n1"),
                "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            },
        }});
        let path = self.directory.path().join("compose.yaml");
        Ok(fs::write(path, file.to_string())?)
    }

    /// Deploys version 2, and writes "2".
    fn upgrade(&self) -> Result<()> {
        self.edit(2, "once:1")?;
        self.ok("deploy")?;
        self.write("shop", "2")
    }

    fn swarmr(&self, line: &str) -> Result<Output> {
        in_project(&self.local[0], self.directory.path(), line)
    }

    /// Returns all that a command which succeeds has printed.
    fn ok(&self, line: &str) -> Result<String> {
        let output = self.swarmr(line)?;
        ensure!(output.succeeded(), "{line}: {output}");
        Ok(output.stdout + &output.stderr)
    }

    fn refused(&self, line: &str, code: i32, reason: &str) -> Result<()> {
        let output = self.swarmr(line)?;
        let is_expected = output.code == Some(code) && output.stderr.contains(reason);
        ensure!(is_expected, "{line}: {output}");
        Ok(())
    }

    fn files(&self, stack: &str) -> [PathBuf; 2] {
        [(0, "rows"), (1, "uploads")].map(|(node, volume)| {
            let path = format!("fake-volumes/{stack}_{volume}/_data/file");
            self.local[node].state_dir().join(path)
        })
    }

    fn write(&self, stack: &str, content: &str) -> Result<()> {
        for file in self.files(stack) {
            fs::write(file, content)?;
        }
        Ok(())
    }

    /// Checks the content of both volumes, and that `web` runs this version.
    fn expect(&self, stack: &str, content: &str, version: u8) -> Result<()> {
        for file in self.files(stack) {
            let found = fs::read_to_string(&file)?;
            ensure!(found == content, "{} has {found}", file.display());
        }
        let web = running(&self.local[0].api(), &format!("{stack}_web"))?;
        let images = Vec::from_iter(web.iter().map(image));
        let expected = format!("web:{version}");
        ensure!(
            matches!(&images[..], [only] if only.starts_with(&expected)),
            "{images:?}"
        );
        Ok(())
    }

    /// Returns the IDs of a job's tasks that have completed.
    fn runs(&self, job: &str) -> Result<BTreeSet<String>> {
        let mut all = tasks(&self.local[0].api(), job)?;
        all.retain(|task| text(task, "/Status/State") == "complete");
        Ok(all.iter().map(|task| text(task, "/ID")).collect())
    }

    fn snapshots(&self) -> String {
        let line = "stack snapshot ls --format {{.Cause}}/{{.Release}} shop";
        run(&self.local[0], line)
    }
}

fn undo_command(printed: &str) -> Result<String> {
    let mut lines = printed.lines();
    let command = lines.find_map(|it| it.strip_prefix("To undo this, run: swarmr "));
    let command = command.with_context(|| printed.to_owned())?;
    Ok(format!("{command} --yes"))
}

#[test]
fn a_rollback_takes_code_and_data_back_and_one_command_undoes_it() -> Result<()> {
    let shop = Shop::start()?;
    shop.refused("rollback --data --yes", 3, "took no snapshot")?;
    shop.upgrade()?;
    let migrations = shop.runs("shop_migrate")?;

    let plan = shop.ok("rollback --data --dry-run")?;
    for part in ["lose what was written since", "shop_rows, shop_uploads"] {
        assert!(plan.contains(part), "{plan}");
    }
    shop.refused("rollback --data", 4, "--yes")?;
    shop.expect("shop", "2", 2)?;

    let printed = shop.ok("rollback --data --yes")?;
    shop.expect("shop", "1", 1)?;
    assert_eq!(
        shop.snapshots(),
        "replaced by a restore/2\nbefore a release/1"
    );
    shop.refused("rollback --data --yes", 3, "took no snapshot")?;

    shop.ok(&undo_command(&printed)?)?;
    shop.expect("shop", "2", 2)?;
    assert!(shop.runs("shop_migrate")?.is_subset(&migrations));
    Ok(())
}

#[test]
fn going_forward_runs_the_migration_only_if_a_restore_has_undone_it() -> Result<()> {
    let shop = Shop::start()?;
    shop.upgrade()?;
    let new_runs_going_forward = || -> Result<usize> {
        let before = shop.runs("shop_migrate")?;
        shop.ok("rollback --to 2")?;
        Ok(shop.runs("shop_migrate")?.difference(&before).count())
    };
    shop.ok("rollback --data --yes")?;
    assert_eq!(new_runs_going_forward()?, 1);
    shop.ok("rollback --to 1")?;
    assert_eq!(new_runs_going_forward()?, 0);
    shop.expect("shop", "1", 2)
}

#[test]
fn a_restore_that_changes_no_spec_undoes_the_migration_too() -> Result<()> {
    let shop = Shop::start()?;
    shop.upgrade()?;
    shop.ok("rollback --to 1")?;
    shop.ok("rollback --data --to 1 --yes")?;
    let before = shop.runs("shop_migrate")?;
    shop.ok("rollback --to 2")?;
    assert_eq!(shop.runs("shop_migrate")?.difference(&before).count(), 1);
    shop.expect("shop", "1", 2)
}

#[test]
fn a_skipped_migration_runs_only_on_data_from_before_the_release_that_ran_it() -> Result<()> {
    let shop = Shop::start()?;
    let older = run(&shop.local[0], "stack snapshot create shop");
    shop.upgrade()?;
    shop.ok("rollback")?;
    let newer = run(&shop.local[0], "stack snapshot create shop");

    let plan = |id: &str| {
        shop.ok(&format!(
            "stack restore shop --id {id} --code current --dry-run"
        ))
    };
    let skips = plan(&newer)?;
    assert!(skips.contains("a rollback has skipped it"), "{skips}");
    let repeats = plan(&older)?;
    assert!(
        repeats.contains("run on the data: shop_migrate"),
        "{repeats}"
    );
    Ok(())
}

#[test]
fn a_restore_leaves_the_volume_of_another_stack_alone() -> Result<()> {
    let shop = Shop::start()?;
    let file = json!({
        "name": "reports",
        "volumes": {"own": {}, "rows": {"external": true, "name": "shop_rows"}},
        "services": {"web": {"image": "web:1", "volumes": ["own:/own", "rows:/rows"], "deploy": {"update_config": {"monitor": "100ms"}}}},
    });
    fs::write(shop.directory.path().join("compose.yaml"), file.to_string())?;
    shop.ok("deploy")?;
    eventually("the node lists the volume", WAIT_LIMIT, || {
        ensure!(shop.ok("volume ls -q")?.contains("reports_own"));
        Ok(())
    })?;
    shop.ok("stack snapshot create reports")?;
    shop.write("shop", "later")?;

    let printed = shop.ok("stack restore reports --yes")?;
    assert!(printed.contains("belong to another stack"), "{printed}");

    shop.ok("stack snapshot create shop")?;
    let plan = shop.ok("stack restore shop --dry-run")?;
    let loss = "service reports_web is not of this stack, but also loses";
    assert!(plan.contains(loss), "{plan}");
    shop.expect("shop", "later", 1)
}

fn declare_new_volume(shop: &Shop, definition: serde_json::Value) -> Result<()> {
    let path = shop.directory.path().join("compose.yaml");
    let mut file: serde_json::Value = serde_json::from_str(&fs::read_to_string(&path)?)?;
    file["volumes"]["converted"] = definition;
    file["services"]["web"]["volumes"] = json!(["uploads:/data", "converted:/new"]);
    Ok(fs::write(&path, file.to_string())?)
}

fn shop_with_undone_volume() -> Result<Shop> {
    let shop = Shop::start()?;
    shop.edit(2, "once:1")?;
    declare_new_volume(&shop, json!({}))?;
    shop.ok("deploy")?;
    eventually("the node lists the volume", WAIT_LIMIT, || {
        ensure!(shop.ok("volume ls -q")?.contains("shop_converted"));
        Ok(())
    })?;

    let printed = shop.ok("rollback --data --yes")?;
    assert!(printed.contains("volume shop_converted"), "{printed}");
    Ok(shop)
}

#[test]
fn a_volume_that_an_undone_release_added_is_kept_if_it_is_declared_external() -> Result<()> {
    let shop = shop_with_undone_volume()?;
    shop.refused("deploy", 4, "`external: true`")?;
    declare_new_volume(&shop, json!({"external": true, "name": "shop_converted"}))?;
    shop.ok("deploy")?;
    declare_new_volume(&shop, json!({}))?;
    shop.ok("deploy")?;
    shop.expect("shop", "1", 2)
}

#[test]
fn a_volume_that_an_undone_release_added_is_not_used_again() -> Result<()> {
    let shop = shop_with_undone_volume()?;
    for line in ["deploy", "rollback --to 2"] {
        shop.refused(line, 4, "swarmr volume rm shop_converted")?;
    }
    eventually("the volume is removed", WAIT_LIMIT, || {
        shop.ok("volume rm shop_converted")
    })?;
    eventually("the release is accepted", WAIT_LIMIT, || shop.ok("deploy"))?;
    shop.expect("shop", "1", 2)
}

#[test]
fn a_restore_keeps_the_image_that_a_service_update_gave_to_a_writer() -> Result<()> {
    let shop = Shop::start()?;
    shop.ok("service update --detach=false --image web:2 shop_web")?;
    shop.ok("stack snapshot create shop")?;
    shop.write("shop", "later")?;
    shop.ok("stack restore shop --yes")?;
    shop.expect("shop", "1", 2)
}

#[test]
fn extended_failed_releases_in_a_row_keep_the_snapshot_before_the_first() -> Result<()> {
    let shop = Shop::start()?;
    let path = shop.directory.path().join("compose.yaml");
    let fail = || {
        shop.edit(2, "once:1")?;
        let file = fs::read_to_string(&path)?.replace("once:2", "broken:1");
        fs::write(&path, file)?;
        let failed = shop.swarmr("deploy")?;
        ensure!(!failed.succeeded(), "{failed}");
        shop.write("shop", "damaged")
    };
    let choose = |which: &str| {
        let refused = shop.swarmr("rollback --data --yes")?;
        ensure!(refused.code == Some(4), "{refused}");
        let mut choices = refused.stderr.split("`swarmr ");
        let choice = choices.find(|it| it.contains(&format!("before the {which} attempt")));
        let choice = choice.and_then(|it| it.split_once('`'));
        let (command, _) = choice.with_context(|| refused.to_string())?;
        shop.ok(&format!("{command} --yes"))
    };
    for _ in 0..6 {
        fail()?;
    }
    shop.refused(
        "rollback --data --to 1 --yes",
        4,
        "before the first attempt",
    )?;
    shop.refused(
        "stack restore shop --yes",
        3,
        "is the newest, but was taken after",
    )?;
    choose("first")?;
    shop.expect("shop", "1", 1)?;

    // A restore ends the row.
    shop.write("shop", "later")?;
    fail()?;
    shop.ok("rollback --data --yes")?;
    shop.expect("shop", "later", 1)?;

    // What was written since a failure need not be lost.
    fail()?;
    shop.write("shop", "newest")?;
    shop.upgrade()?;
    // A success ends the time in which the data belongs to no release.
    shop.ok("stack snapshot create shop")?;
    let plan = shop.ok("stack restore shop --dry-run")?;
    assert!(!plan.contains("half migrated"), "{plan}");
    choose("last")?;
    shop.expect("shop", "newest", 1)
}

#[test]
fn a_drain_preview_looks_past_the_migration_that_an_update_awaits() -> Result<()> {
    let shop = Shop::start()?;
    let deploy = |web: &str, job: &str, flags: &str| {
        let on = |constraint: &str| json!({"update_config": {"monitor": "100ms"}, "placement": {"constraints": [constraint]}});
        let after = json!({"migrate": {"condition": "service_completed_successfully"}});
        let file = json!({"name": "blog", "services": {
            "migrate": {"image": job, "restart": "no", "deploy": on("node.hostname!=n1")},
            "web": {"image": web, "depends_on": after, "deploy": {"replicas": 2, "update_config": {"monitor": "100ms"}}},
            "pinned": {"image": web, "depends_on": after, "deploy": on("node.hostname==n1")},
        }});
        fs::write(shop.directory.path().join("compose.yaml"), file.to_string())?;
        shop.ok(&format!("deploy{flags}"))
    };
    deploy("web:1", "once:1", "")?;
    deploy("web:2", "completes-after-600:1", " --detach=true")?;
    let preview = shop.ok("node drain --dry-run n1")?;
    let mut lines = preview.lines();
    let web = lines.find(|it| it.starts_with("blog_web."));
    assert!(web.is_some_and(|it| it.contains(" moves to ")), "{preview}");
    assert!(
        preview.contains("blog_pinned.1 stays: cannot leave"),
        "{preview}"
    );
    Ok(())
}

#[test]
fn a_restore_runs_the_migrations_only_if_it_keeps_the_current_release() -> Result<()> {
    let shop = Shop::start()?;
    shop.refused("stack restore shop --yes", 3, "has no snapshot")?;
    let id = run(&shop.local[0], "stack snapshot create shop");
    assert!(run(&shop.local[0], "audit").contains("stack snapshot create"));
    shop.write("shop", "later")?;
    shop.upgrade()?;
    shop.refused("stack restore shop --time 48h --yes", 3, "as old as")?;
    shop.refused("stack restore shop --id nothing --yes", 3, "no snapshot")?;

    let before = shop.runs("shop_migrate")?;
    shop.ok(&format!(
        "stack restore shop --id {id} --code current --yes"
    ))?;
    shop.expect("shop", "1", 2)?;
    let after = shop.runs("shop_migrate")?;
    assert_eq!(after.difference(&before).count(), 1);

    // What the restore has replaced is newer, but only its ID selects it.
    shop.ok("stack restore shop --time 1ms --yes")?;
    shop.expect("shop", "later", 1)?;
    assert!(shop.runs("shop_migrate")?.is_subset(&after));
    Ok(())
}

#[test]
fn a_copy_is_prepared_before_its_servers_start_and_leaves_production_alone() -> Result<()> {
    let shop = Shop::start()?;
    let copy = "deploy -E staging --data-from production --yes";
    let api = shop.local[0].api();
    let servers = running(&api, "shop_db")?;
    shop.refused("deploy --data-from staging --yes", 2, "never replaces")?;
    shop.refused("deploy -E staging --data-from qa --yes", 3, "not deployed")?;

    shop.ok(copy)?;
    shop.expect("shop-staging", "1", 1)?;
    let scrubs = shop.runs("shop-staging_scrub")?;
    assert_eq!(scrubs.len(), 1);

    shop.write("shop-staging", "staging")?;
    shop.edit(1, "once:2")?;
    shop.ok("deploy -E staging")?;
    shop.expect("shop-staging", "staging", 1)?;
    assert_eq!(shop.runs("shop-staging_scrub")?, scrubs);

    shop.edit(1, "broken:1")?;
    let failed = shop.swarmr(copy)?;
    assert!(!failed.succeeded(), "{failed}");
    assert!(failed.stderr.contains("stay stopped"), "{failed}");
    assert!(running(&api, "shop-staging_web")?.is_empty());
    shop.edit(2, "once:1")?;
    for line in [
        "service start shop-staging_web",
        "service create -d --name report --mount src=shop-staging_rows,dst=/data db:1",
        "stack snapshot create shop-staging",
        "deploy -E staging",
        "deploy -E staging --dry-run",
    ] {
        let refused = shop.swarmr(line)?;
        assert!(!refused.succeeded(), "{refused}");
        assert!(refused.stderr.contains("have not prepared"), "{refused}");
    }

    // Nothing can bring the unprepared data back, and the servers start by themselves.
    let printed = shop.ok(copy)?;
    assert!(!printed.contains("To undo this"), "{printed}");
    shop.expect("shop-staging", "1", 2)?;
    shop.ok("stack snapshot create shop-staging")?;

    shop.expect("shop", "1", 1)?;
    assert_eq!(running(&api, "shop_db")?[0]["ID"], servers[0]["ID"]);
    assert!(!shop.ok("service ls")?.contains("shop_scrub"));
    Ok(())
}

#[test]
fn an_unprepared_copy_cannot_be_undeleted() -> Result<()> {
    let shop = Shop::start()?;
    shop.edit(1, "broken:1")?;
    let failed = shop.swarmr("deploy -E staging --data-from production --yes")?;
    assert!(failed.stderr.contains("stay stopped"), "{failed}");
    shop.ok("stack rm shop-staging")?;
    eventually("the volume is removed", WAIT_LIMIT, || {
        shop.ok("volume rm shop-staging_rows")
    })?;
    eventually("the undelete is refused", WAIT_LIMIT, || {
        let refused = shop.swarmr("volume undelete shop-staging_rows")?;
        assert!(!refused.succeeded(), "{refused}");
        ensure!(refused.stderr.contains("have not prepared"), "{refused}");
        Ok(())
    })
}

#[test]
fn a_client_copies_only_a_stack_that_an_admin_has_granted() -> Result<()> {
    let shop = Shop::start()?;
    let manager = &shop.local[0];
    // The node's own port is UDP, so the same number is free for TCP.
    let address = manager.address();
    let (_, port) = address.rsplit_once(':').context("no port")?;
    run(manager, &format!("update --api-port {port}"));
    let credentials = run(manager, "client create previews --stack previews");
    let as_preview = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_swarmr"));
        command
            .args(line.split(' '))
            .current_dir(&shop.directory)
            .env("SWARMR_SOCKET", manager.socket())
            .env("SWARMR_CREDENTIALS", &credentials);
        Output::of(&mut command)
    };
    let copy = "-n previews deploy -E preview-1 --data-from production --yes";
    let refused = as_preview(copy)?;
    assert_eq!(refused.code, Some(3), "{refused}");
    assert!(refused.stderr.contains("--copy-source"), "{refused}");
    assert_eq!(shop.snapshots(), "");

    run(manager, "namespace update previews --copy-source shop");
    as_preview(copy)?.ok()?;
    shop.expect("previews_shop-preview-1", "1", 1)?;
    assert!(run(manager, "audit").contains("stack snapshot copy"));
    assert!(!as_preview("service ls")?.ok()?.contains(" shop_db"));

    run(manager, "namespace update previews --copy-source-rm shop");
    assert_eq!(as_preview(copy)?.code, Some(3));
    Ok(())
}

#[test]
fn a_copy_needs_a_job_or_a_declaration_and_its_volumes_are_the_stacks_own() -> Result<()> {
    let shop = Shop::start()?;
    let path = shop.directory.path().join("compose.yaml");
    let mut file: serde_json::Value = serde_json::from_str(&fs::read_to_string(&path)?)?;
    let services = file["services"].as_object_mut().context("no services")?;
    services.remove("scrub");
    fs::write(&path, file.to_string())?;
    let copy = "deploy -E staging --data-from production --yes";
    shop.refused(copy, 4, "on_copy: none")?;
    assert_eq!(shop.snapshots(), "");

    file["x-swarmr"] = json!({"on_copy": "none"});
    fs::write(&path, file.to_string())?;
    shop.ok(copy)?;
    shop.expect("shop-staging", "1", 1)?;

    shop.ok("service create -d --name report --mount src=shop-staging_rows,dst=/data db:1")?;
    shop.refused(copy, 4, "service report is not of this stack")?;
    shop.ok("service rm report")?;

    // Without its services, only their label shows whose the volumes are.
    shop.ok("stack rm --detach=false shop-staging")?;
    eventually("the volumes are removed", WAIT_LIMIT, || {
        shop.swarmr("stack rm --volumes shop-staging")?;
        ensure!(!shop.ok("volume ls -q")?.contains("shop-staging_"));
        Ok(())
    })
}

#[test]
fn extended_a_rollback_of_the_data_is_backed_up() -> Result<()> {
    let shop = Shop::start()?;
    let _offsite = Offsite::create(&shop.local[0]);
    for volume in ["shop_rows", "shop_uploads"] {
        shop.ok(&format!("volume update {volume} --backup {ON_REQUEST}"))?;
        wait_for_first_backup(&shop.local, volume);
    }
    shop.upgrade()?;
    shop.ok("backup run --wait-timeout 100s shop_rows shop_uploads")?;
    shop.ok("rollback --data --yes")?;
    let count = |release: &str| -> Result<usize> {
        let listed = shop.ok("stack snapshot ls --from offsite --format {{.Release}} shop")?;
        Ok(listed.lines().filter(|it| *it == release).count())
    };
    assert_eq!(count("2")?, 1);
    eventually("the rollback has a backup", WAIT_LIMIT, || {
        ensure!(count("3")? == 1);
        Ok(())
    })?;
    shop.write("shop", "later")?;
    shop.ok("stack restore shop --yes")?;
    shop.expect("shop", "1", 1)
}

#[test]
fn extended_the_backups_after_a_restored_one_are_not_the_default() -> Result<()> {
    let shop = Shop::start()?;
    let _offsite = Offsite::create(&shop.local[0]);
    for volume in ["shop_rows", "shop_uploads"] {
        shop.ok(&format!("volume update {volume} --backup {ON_REQUEST}"))?;
        wait_for_first_backup(&shop.local, volume);
    }
    let back_up = || -> Result<String> {
        shop.ok("backup run --wait-timeout 100s shop_rows shop_uploads")?;
        let line = "stack snapshot ls --from offsite --format {{.ID}} shop";
        let listed = run(&shop.local[0], line);
        Ok(listed.lines().next().context("no backup")?.to_owned())
    };
    let older = back_up()?;
    shop.write("shop", "2")?;
    let newer = back_up()?;
    shop.ok(&format!("stack restore shop --id {older} --yes"))?;

    let plan = shop.ok("stack restore shop --dry-run")?;
    assert!(plan.contains(&older), "{plan}");
    let plan = shop.ok("stack restore shop --time 1ms --dry-run")?;
    assert!(plan.contains(&newer), "{plan}");
    Ok(())
}

#[test]
fn extended_a_stack_whose_volume_is_gone_returns_from_its_backups() -> Result<()> {
    let shop = Shop::start()?;
    let manager = &shop.local[0];
    let _offsite = Offsite::create(manager);
    for volume in ["shop_rows", "shop_uploads"] {
        shop.ok(&format!("volume update {volume} --backup {ON_REQUEST}"))?;
        wait_for_first_backup(&shop.local, volume);
    }
    shop.ok("backup run --wait-timeout 100s shop_rows shop_uploads")?;
    shop.edit(2, "once:1")?;
    shop.ok("deploy --no-snapshot")?;
    shop.write("shop", "2")?;
    let worker = &shop.local[1];
    worker.kill()?;
    fs::remove_dir_all(worker.state_dir().join("fake-volumes/shop_uploads"))?;
    worker.start()?;
    eventually("the volume is lost", WAIT_LIMIT, || {
        let status = shop.swarmr("status")?.stdout;
        ensure!(status.contains("has disappeared from node n2"), "{status}");
        Ok(())
    })?;

    let printed = shop.ok("stack restore shop --yes")?;
    assert!(printed.contains("(backup), from offsite"), "{printed}");
    shop.expect("shop", "1", 1)
}
