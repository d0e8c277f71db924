//! Data commands in a project's directory.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use testhosts::eventually;

use super::helpers::{WAIT_LIMIT, cluster};
use super::project_commands::in_project;

const COMPOSE_FILE: &str = "
name: shop
services:
  db:
    image: 'db:1'
    volumes: ['data:/data', 'files:/files']
    deploy: {update_config: {monitor: 100ms}}
volumes: {data: {}, files: {name: uploads}}
";

#[test]
fn data_commands_take_short_names_and_stay_in_their_environment() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(node, folder.path(), line);
    let root = |name: &str| node.state_dir().join(format!("fake-volumes/{name}/_data"));
    fs::write(folder.path().join("compose.yaml"), COMPOSE_FILE)?;
    swarmr("stack deploy -c compose.yaml shop")?.ok()?;
    let name_of = |name: &str| swarmr(&format!("volume inspect -f {{{{.Name}}}} {name}"));
    eventually("the volumes are listed", WAIT_LIMIT, || {
        ensure!(
            name_of("data files")?
                .ok()?
                .lines()
                .eq(["shop_data", "uploads"])
        );
        Ok(())
    })?;

    fs::write(root("shop_data").join("row"), "first")?;
    swarmr("volume backup data --pause -o data.tar")?.ok()?;
    for name in ["data", "files"] {
        swarmr(&format!("volume restore -E staging {name} -i data.tar"))?.ok()?;
        let restored = root(&format!("shop-staging_{name}")).join("row");
        assert_eq!(fs::read_to_string(restored)?, "first");
    }
    let listed = swarmr("volume ls -q -E staging")?.ok()?;
    assert!(
        listed
            .lines()
            .eq(["shop-staging_data", "shop-staging_files"]),
        "{listed}"
    );
    for line in [
        "volume rm -E staging shop_data",
        "volume -E staging restore uploads --stop --force -i data.tar",
    ] {
        let refused = swarmr(line)?;
        assert!(
            refused.code == Some(3) && refused.stderr.contains("stack shop-staging"),
            "{refused}"
        );
    }
    assert_eq!(swarmr("volume restore -E staging --lost")?.code, Some(2));

    // A name that the project does not know is a full name, and so is that of a volume which exists.
    swarmr("volume restore copy -i data.tar")?.ok()?;
    assert!(root("copy").exists() && !root("data").exists());
    let archive = folder.path().join("data.tar");
    let restore = format!("volume restore data -i {}", archive.display());
    in_project(node, tempfile::tempdir()?.path(), &restore)?.ok()?;
    let literal = name_of("data")?;
    assert!(literal.stderr.contains("shop_data"), "{literal}");
    assert_eq!(literal.ok()?.trim(), "data");
    Ok(())
}

#[test]
fn an_archive_in_a_top_folder_is_restored_only_as_the_user_chooses() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let restore = |flags: &str| {
        in_project(
            node,
            folder.path(),
            &format!("volume restore rows -i x.tar {flags}"),
        )
    };
    fs::create_dir_all(folder.path().join("backup/data"))?;
    fs::write(folder.path().join("backup/data/row"), "first")?;
    let mut tar = Command::new("tar");
    tar.current_dir(folder.path())
        .args(["-cf", "x.tar", "backup"]);
    ensure!(tar.status()?.success());
    let root = node.state_dir().join("fake-volumes/rows/_data");

    let refused = restore("--force")?;
    assert!(
        !refused.succeeded() && refused.stderr.contains("--strip-components 2"),
        "{refused}"
    );
    assert!(!root.exists());
    restore("--strip-components 2")?.ok()?;
    assert_eq!(fs::read_to_string(root.join("row"))?, "first");
    Ok(())
}
