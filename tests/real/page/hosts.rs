//! The web UI in a browser on a test host, with the real programs that a cluster works with: Pebble,
//! MinIO, OpenSSH, restic and kubectl.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, eventually, image_archive, tool};

use super::{ENTER, activate, fill, inspect};
use crate::page::browser::Browser;
use crate::real::disaster::{SECRET_KEY, Storage, write_credentials};
use crate::real::registry::Registry;
use crate::real::routes::acme::start_pebble_with_lifetime;
use crate::real::routes::create_web;
use crate::real::{WAIT_LIMIT, cluster, form, sshd};

const UI_HOST: &str = "admin.acme.test";

fn sh(host: &Host, script: &str) -> Result<String> {
    host.sh(script)?.ok()
}

/// Returns a sign-in link that starts with `start`, once the manager has one.
fn link(manager: &Host, start: &str) -> Result<String> {
    eventually("there is such a link", WAIT_LIMIT, || {
        let links = sh(manager, "swarmr ui")?;
        let link = links.lines().find(|link| link.starts_with(start));
        link.map(str::to_owned).with_context(|| links.clone())
    })
}

/// Signs in with a link that starts with `start`, and runs `work` with the browser and the UI's URL.
fn browse(
    manager: &Host,
    start: &str,
    work: impl FnOnce(&Browser, &str) -> Result<()> + Send,
) -> Result<()> {
    let link = link(manager, start)?;
    Browser::on_host(manager, None, move |browser| {
        browser.goto(&link)?;
        browser.press(ENTER)?;
        browser.wait_for_text("Signed in as admin")?;
        work(browser, link.split_once("/login").context("an odd link")?.0)
    })
}

/// Opens a page, waits for its texts, and checks it at both widths.
fn see(browser: &Browser, name: &str, url: &str, texts: &[&str]) -> Result<()> {
    browser.goto(url)?;
    for text in texts {
        browser.wait_for_text(text)?;
    }
    inspect(browser, name)
}

/// Runs a test on a manager and a worker with fake engines. The service `db` has the volume `rows` on
/// the host `holder`.
fn with_database(holder: usize, test: impl FnOnce(&Hosts) -> Result<()>) {
    let hosts = Hosts::new(&Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    let start = || {
        hosts.each(|host| host.start_fake_daemon(&[]))?;
        let manager = &hosts[0];
        let address = manager.address();
        sh(manager, &format!("swarmr init --advertise-addr {address}"))?;
        let token = sh(manager, "swarmr join-token -q worker")?;
        sh(
            &hosts[1],
            &format!("swarmr join --token {token} {address}:2377"),
        )?;
        let bind = format!("swarmr volume bind rows {}", hosts[holder].name());
        eventually("the volume is bound", WAIT_LIMIT, || sh(manager, &bind))?;
        let create = "swarmr service create -q --name db --update-monitor 100ms --mount src=rows,dst=/data db:1";
        sh(manager, create)?;
        let row = hosts[holder].path("/var/lib/swarmr/fake-volumes/rows/_data")?;
        anyhow::Ok(fs::write(row.join("first"), "first")?)
    };
    hosts.explain(start().and_then(|()| test(&hosts))).unwrap();
}

#[test]
fn extended_a_browser_signs_in_at_the_ui_host_and_with_a_certificate() -> Result<()> {
    let hosts = cluster(1)?;
    let node = &hosts[0];
    let address = node.address();
    let (root, _) = start_pebble_with_lifetime(node, Duration::from_secs(7200))?;
    let root = root.display();
    sh(
        node,
        &format!(
            "echo {address} {UI_HOST} >>/etc/hosts && swarmr update --acme-root {root} \
             --acme-directory https://{address}:14000/dir --api-port 2376 --ui-host {UI_HOST}"
        ),
    )?;
    create_web(node, "--route shop.acme.test=80,tls=acme")?;
    hosts.explain(browse(
        node,
        &format!("https://{UI_HOST}"),
        |browser, base| {
            let route = format!("{base}/routes/shop.acme.test");
            see(
                browser,
                "acme-route",
                &route,
                &["Certificate", "valid", "Renewal"],
            )?;
            // A form's origin is the name too.
            browser.goto(&format!("{base}/services/web/stop"))?;
            activate(browser, "Stop web")?;
            eventually("the service stops", WAIT_LIMIT, || {
                ensure!(node.service_containers("web")?.is_empty(), "it runs");
                Ok(())
            })
        },
    ))?;

    sh(
        node,
        "swarmr client create alice --role viewer --output ~/alice",
    )?;
    let client = node.folder().join("home/alice");
    hosts.explain(Browser::on_host(node, Some(&client), |browser| {
        let service = format!("https://{address}:2376/page/services/web");
        see(browser, "certificate", &service, &["Signed in as viewer"])?;
        let buttons = browser.run("return document.querySelector('#actions').innerText.trim()")?;
        ensure!(buttons == "Logs", "{buttons}");
        Ok(())
    }))
}

#[test]
fn extended_backups_in_s3_and_sftp_are_listed_after_their_volume_is_removed() {
    with_database(0, |hosts| {
        let manager = &hosts[0];
        let storage = Storage::new(&hosts[1])?;
        write_credentials(manager, SECRET_KEY)?;
        sshd::prepare_client(manager)?;
        sshd::start(
            &hosts[1],
            "storage",
            manager,
            &["-oSubsystem=sftp internal-sftp"],
        )?;
        let create = "swarmr backup destination create --password-file backup.password";
        for destination in [
            "bucket $LOCATION --access-key-id $ACCESS_KEY_ID --secret-key-file s3.secret",
            "server sftp://root@storage/backups --ssh-key-file .ssh/id_ed25519 --known-hosts-file .ssh/known_hosts",
        ] {
            let script = format!("{}\n{create} {destination}", storage.variables());
            eventually("the destination is created", WAIT_LIMIT, || {
                sh(manager, &script)
            })?;
        }
        browse(manager, "http://", |browser, base| {
            let mut newest = Vec::new();
            for destination in ["bucket", "server"] {
                let ids = sh(
                    manager,
                    &format!(
                        "swarmr volume update rows --backup to={destination},schedule=@yearly,max-pause=20s >&2 && \
                         swarmr backup run --wait-timeout 100s rows >&2 && \
                         swarmr backup ls rows --format '{{{{.ID}}}}'"
                    ),
                )?;
                let id = ids.lines().next_back().and_then(|id| id.get(..8));
                let id = id.context("no backup")?.to_owned();
                let policy = format!("to={destination}");
                let texts = [policy.as_str(), "Stored backups", id.as_str()];
                see(
                    browser,
                    destination,
                    &format!("{base}/volumes/rows"),
                    &texts,
                )?;
                newest.push((destination, id));
            }
            browser.goto(&format!("{base}/events?kind=backup"))?;
            browser.wait_for_text("rows finish")?;

            sh(manager, "swarmr service rm db")?;
            eventually("the volume is removed", WAIT_LIMIT, || {
                sh(manager, "swarmr volume rm rows")
            })?;
            for (destination, id) in newest {
                browser.goto(&format!("{base}/volumes"))?;
                activate(browser, "Backups of removed volumes")?;
                browser.wait_for_text("Destination")?;
                browser.run(&format!(
                    "document.querySelector('[name=from]').value = '{destination}'"
                ))?;
                fill(browser, &[("volume", "rows")])?;
                browser.press(ENTER)?;
                browser.wait_for_text(&id)?;
            }
            inspect(browser, "removed-volume")
        })
    });
}

#[test]
fn extended_a_replica_and_its_failover_are_shown_as_they_happen() {
    with_database(1, |hosts| {
        let manager = &hosts[0];
        let replicate = "swarmr volume update rows --replicate every=1h,copies=1,max-pause=20s";
        eventually("it has a policy", WAIT_LIMIT, || sh(manager, replicate))?;
        sh(manager, "swarmr volume sync --wait-timeout 60s rows")?;
        browse(manager, "http://", |browser, base| {
            let volume = format!("{base}/volumes/rows");
            see(browser, "replica", &volume, &["Replicas", "every=1h", "h1"])?;
            hosts[1].link_down()?;
            eventually("it fails over", WAIT_LIMIT, || {
                sh(manager, "swarmr volume failover --yes --detach rows")
            })?;
            browser.wait_for_text("from h2 to h1")?;
            inspect(browser, "failed-over")?;
            see(
                browser,
                "failover-event",
                &format!("{base}/events"),
                &["rows failover"],
            )
        })
    });
}

#[test]
fn extended_a_kubernetes_deployment_is_shown_and_scaled() {
    with_database(0, |hosts| {
        let manager = &hosts[0];
        symlink(tool("kubectl")?, manager.folder().join("bin/kubectl"))?;
        for script in [
            "swarmr kubeconfig",
            "kubectl create deployment site --image site:1",
        ] {
            eventually(script, WAIT_LIMIT, || sh(manager, script))?;
        }
        let name = eventually("it is a service", WAIT_LIMIT, || {
            sh(
                manager,
                "swarmr service ls --format '{{.Name}}' | grep site",
            )
        })?;
        browse(manager, "http://", |browser, base| {
            let service = format!("{base}/services/{name}");
            see(
                browser,
                "deployment",
                &service,
                &["Kubernetes Deployment site", "1/1"],
            )?;
            browser.goto(&format!("{service}/scale?replicas=3"))?;
            browser.run("document.querySelector('button.main').click()")?;
            eventually("kubectl sees the pods", WAIT_LIMIT, || {
                let get = "kubectl get deployment site -o 'jsonpath={.spec.replicas} {.status.readyReplicas}'";
                let replicas = sh(manager, get)?;
                ensure!(replicas == "3 3", "{replicas}");
                Ok(())
            })
        })
    });
}

#[test]
fn extended_a_service_follows_a_moved_tag_only_on_request() -> Result<()> {
    let hosts = Hosts::new(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr")))?;
    let node = &hosts[0];
    let registry = Registry::start(node, node.address())?;
    let address = format!("{}:{}", node.address(), registry.port);
    node.start_engine_with(&json!({"insecure-registries": [address]}))?;
    node.start_daemon(&[])?;
    form(&hosts)?;
    let login = json!({"Name": address, "Username": "ann", "Password": "correct-horse"});
    node.swarmr_api()?.post("/swarmr/v1/registries", &login)?;
    let archive = image_archive()?;
    registry.publish(&archive, IMAGE_TOOLS, 1)?;
    let create =
        "swarmr service create -q --name app --stop-grace-period 1s --update-monitor 100ms";
    sh(node, &format!("{create} {address}/private:1 /bin/idle"))?;
    let moved = registry.publish(&archive, IMAGE_TOOLS, 2)?;
    hosts.explain(browse(node, "http://", |browser, base| {
        browser.goto(&format!("{base}/services/app/edit"))?;
        activate(browser, "Preview")?;
        browser.wait_for_text("No changes.")?;
        browser.run("document.querySelector('[name=resolve]').click()")?;
        activate(browser, "Preview")?;
        browser.wait_for_text("Apply changes")?;
        inspect(browser, "moved-tag")?;
        activate(browser, "Apply changes")?;
        eventually("the service has the new image", WAIT_LIMIT, || {
            let service = node.swarmr_api()?.get("/services/app")?;
            let image = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].to_string();
            ensure!(image.contains(&moved), "{image}");
            Ok(())
        })
    }))
}

#[test]
fn extended_a_search_finds_a_built_image() -> Result<()> {
    let hosts = cluster(1)?;
    let node = &hosts[0];
    let context = node.folder().join("home/homemade");
    fs::create_dir(&context)?;
    fs::write(
        context.join("Dockerfile"),
        "FROM scratch\nCOPY Dockerfile /\n",
    )?;
    sh(
        node,
        &format!("swarmr build -t homemade:1 {}", context.display()),
    )?;
    hosts.explain(browse(node, "http://", |browser, _| {
        browser.press("/")?;
        browser.press("homemade")?;
        browser.press(ENTER)?;
        browser.wait_for_text("1 image")?;
        browser.wait_for_text("homemade:1")?;
        inspect(browser, "built-image")
    }))
}
