//! Tests `client create --stack`, `SWARMR_CREDENTIALS` and `stack rm --volumes`.

use std::fs;
use std::process::Command;

use anyhow::ensure;
use tempfile::TempDir;
use testhosts::{Hosts, Local, Output, Setup, eventually};

use super::backups::{read_row, row};
use super::helpers::{WAIT_LIMIT, cluster, containers_created_total, run};

const FILE: &str = "
services:
  web: {build: ., secrets: [key]}
  db: {image: 'db:1', volumes: ['data:/data']}
volumes: {data: }
secrets: {key: {content: hush}}
";

struct Project {
    local: Local,
    directory: TempDir,
}

impl Project {
    fn new(file: &str, stacks: &[&str]) -> Self {
        let project = Self {
            local: cluster(1, 1).unwrap(),
            directory: tempfile::tempdir().unwrap(),
        };
        let path = project.directory.path().join("compose.yaml");
        fs::write(&path, file).unwrap();
        fs::write(path.with_file_name("Dockerfile"), "FROM python\n").unwrap();
        // The node's own port is UDP, so the same number is free for TCP.
        let address = project.local[0].address();
        let port = address.rsplit_once(':').unwrap().1;
        project.admin(&format!("update --api-port {port}"));
        for stack in stacks {
            let path = path.display();
            project.admin(&format!("stack deploy --build -c {path} {stack}"));
        }
        project
    }

    fn admin(&self, line: &str) -> String {
        run(&self.local[0], line)
    }

    fn try_admin(&self, line: &str) -> Output {
        let words = Vec::from_iter(line.split(' '));
        self.local[0].swarmr(&words).unwrap()
    }

    fn client(&self, credentials: &str, line: &str) -> Output {
        let mut command = Command::new("timeout");
        command
            .args(["--signal=KILL", "120", env!("CARGO_BIN_EXE_swarmr")])
            .args(line.split(' '))
            .current_dir(&self.directory)
            .env("SWARMR_SOCKET", self.local[0].socket())
            .env("SWARMR_CREDENTIALS", credentials);
        Output::of(&mut command).unwrap()
    }

    fn wait_for_volumes(&self, expected: &str) {
        eventually("the volumes are listed", WAIT_LIMIT, || {
            let names = self.admin("volume ls -q").replace('\n', " ");
            ensure!(names == expected, "{names}");
            Ok(())
        })
        .unwrap();
    }
}

#[track_caller]
fn assert_fails(output: &Output, code: i32, reason: &str) {
    assert_eq!(output.code, Some(code), "{output}");
    assert!(output.stderr.contains(reason), "{output}");
}

#[test]
fn a_running_stack_is_given_to_a_client_that_reaches_no_other() {
    let project = Project::new(FILE, &["shop", "shop-eu"]);
    fs::write(row(&project.local[0], "shop_data"), "orders").unwrap();
    let database = project.admin("service ps -q shop_db");
    let containers = containers_created_total(&project.local[0]).unwrap();
    let line = project.admin("client create ci --stack shop");
    let value = line.strip_prefix("SWARMR_CREDENTIALS=").unwrap();
    for credentials in [line.as_str(), value] {
        let names = project.client(credentials, "service ls --format {{.Name}}");
        assert_eq!(names.ok().unwrap(), "shop_db\nshop_web");
    }
    for (command, code) in [
        ("stack deploy --build shop-eu", 5),
        ("stack deploy --build new", 5),
        ("service update -d --publish-add 8080:80 shop_web", 4),
        ("service rm shop-eu_web", 3),
        ("secret inspect shop-eu_key", 3),
        ("volume inspect shop-eu_data", 3),
        ("client create second --stack shop-eu", 5),
        ("namespace create shop-eu --adopt", 5),
    ] {
        assert_fails(&project.client(value, command), code, "");
    }
    let now = containers_created_total(&project.local[0]).unwrap();
    assert_eq!(now, containers);

    for command in ["stack deploy --build shop", "stack rollback shop"] {
        project.client(value, command).ok().unwrap();
    }
    assert_eq!(project.admin("service ps -q shop_db"), database);
    let removed = project.client(value, "stack rm --volumes shop shop-eu");
    assert!(removed.stdout.contains("volume shop_data"), "{removed}");
    assert_eq!(project.admin("stack ls --format {{.Name}}"), "shop-eu");
    project.wait_for_volumes("shop-eu_data");
    let undeleted = project.client(value, "volume undelete shop_data");
    undeleted.ok().unwrap();
    assert_eq!(read_row(&project.local[0], "shop_data"), "orders");

    let renewed = project.admin("client create renewed --stack shop");
    project.admin("client rm ci");
    project.client(&renewed, "stack ls").ok().unwrap();
    assert_fails(&project.client(value, "stack ls"), 5, "no longer valid");
    assert_fails(&project.client("", "stack ls"), 2, "is empty");
    assert_fails(&project.client(&value[..99], "stack ls"), 2, "whole line");
}

#[test]
fn a_client_gets_no_stack_that_was_not_named() {
    let project = Project::new(FILE, &["my_shop", "my_blog"]);
    let refused = project.try_admin("client create ci --stack my_shop");
    assert_fails(&refused, 4, "add --stack my_blog");
    let refused = project.try_admin("client create ci --stack Default");
    assert_fails(&refused, 2, "all of namespace default");
    assert_eq!(project.admin("namespace ls -q"), "default");
    project.admin("client create ci --stack my_shop --stack my_blog");
}

#[test]
fn only_the_stacks_own_volumes_are_removed() {
    let file = "
services:
  db: {image: 'db:1', volumes: ['data:/a', 'named:/b', 'outside:/c']}
volumes: {data: , named: {name: common}, outside: {name: shop_outside, external: true}}
";
    let project = Project::new(file, &["shop", "shop_two"]);
    project.wait_for_volumes("common shop_data shop_outside shop_two_data");
    assert_fails(&project.try_admin("stack rm --volumes"), 2, "STACK");
    assert_fails(&project.try_admin("stack rm -E a shop"), 2, "either");
    assert_fails(&project.try_admin("stack rm -d -v shop"), 2, "--detach");
    project.admin("stack rm shop_two");
    project.admin("stack rm --volumes shop");
    project.wait_for_volumes("common shop_outside shop_two_data");
    // As after an interruption, no service names the volume any more.
    project.admin("stack rm --volumes shop_two");
    project.wait_for_volumes("common shop_outside");
}

#[test]
fn credentials_work_while_the_manager_that_made_them_is_cut_off_or_down() -> anyhow::Result<()> {
    let hosts = Hosts::new(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr")))?;
    hosts.each(|host| host.start_fake_daemon(&[]))?;
    let (first, runner) = (&hosts[0], &hosts[2]);
    let address = first.address();
    let init = format!("swarmr init --advertise-addr {address}");
    first.sh(&init)?.ok()?;
    let token = first.sh("swarmr join-token -q manager")?.ok()?;
    for host in hosts.iter().skip(1) {
        let join = ["join", "--token", &token, &format!("{address}:2377")];
        host.swarmr(&join)?.ok()?;
    }
    eventually("all managers vote", WAIT_LIMIT, || {
        let states = first.sh("swarmr node ls --format {{.ManagerStatus}}")?;
        ensure!(states.stdout.matches("Reachable").count() == 2, "{states}");
        Ok(())
    })?;
    let credentials = first.sh("swarmr client create ci --stack shop")?.ok()?;

    first
        .sh("iptables -I INPUT -p udp -j DROP && iptables -I OUTPUT -p udp -j DROP")?
        .ok()?;
    eventually("the others have a leader", WAIT_LIMIT, || {
        runner.sh("swarmr service ls")?.ok()
    })?;
    runner
        .sh(&format!("{credentials} swarmr service ls"))?
        .ok()?;

    first.link_down()?;
    let create = "swarmr service create --detach --no-resolve-image --name shop_web web:1";
    runner.sh(&format!("{credentials} {create}"))?.ok()?;
    let chosen = format!("SWARMR_HOST=tcp://{}:1", hosts[1].address());
    let refused = runner.sh(&format!("{credentials} {chosen} swarmr service ls"))?;
    ensure!(!refused.succeeded(), "{refused}");
    Ok(())
}
