//! Webhooks that send e-mail, with aiosmtpd on a test host. The daemon has the fake engine.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Fixture, Host, Hosts, Output, Setup, assert_cases, eventually, unpack_package};

use super::WAIT_LIMIT;

const FOLDER: &str = "/run/mail";
const ADDRESSES: &str = "from=swarmr@shop.test&to=a@shop.test,b@shop.test";
const LOGIN: &str = "ops@shop.test@127.0.0.1";

type Check = (&'static str, fn(&MailHost) -> Result<()>);

#[test]
fn events_are_sent_through_a_mail_server() {
    let checks: [Check; 4] = [
        (
            "no_login_without_verified_tls",
            no_login_without_verified_tls,
        ),
        ("each_kind_of_connection", each_kind_of_connection),
        ("refused_recipients", refused_recipients),
        (
            "retry_with_a_corrected_password",
            retry_with_a_corrected_password,
        ),
    ];
    assert_cases(MailHost::new, checks);
}

struct MailHost(Hosts);

impl Fixture for MailHost {
    fn logs(&self) -> String {
        self.0.logs()
    }
}

impl MailHost {
    fn new() -> Result<Self> {
        let this = Self(Hosts::new(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr")))?);
        let host = this.host();
        for folder in [this.file("")?, this.file("untrusted")?] {
            let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
            fs::create_dir_all(&folder)?;
            fs::write(folder.join("cert.pem"), issued.cert.pem())?;
            fs::write(folder.join("key.pem"), issued.signing_key.serialize_pem())?;
        }
        fs::write(this.file("server.py")?, include_str!("mail_server.py"))?;
        let mut modules = Vec::new();
        for package in ["python3-aiosmtpd", "python3-attr", "python3-public"] {
            let folder = unpack_package(package)?.join("usr/lib/python3/dist-packages");
            modules.push(folder.display().to_string());
        }
        let modules = modules.join(":");
        let script =
            format!("PYTHONPATH={modules} exec /usr/bin/python3 -B {FOLDER}/server.py {FOLDER}");
        host.launch("mail", &["sh".to_owned(), "-c".to_owned(), script])?;
        host.start_fake_daemon_with_variable(&format!("SSL_CERT_FILE={FOLDER}/cert.pem"))?;
        host.sh(
            "swarmr init --api-port 2376 && echo 'correct horse' | swarmr secret create password -",
        )?
        .ok()?;
        eventually("the mail server listens", WAIT_LIMIT, || {
            Ok(fs::metadata(this.file("ready")?)?)
        })?;
        Ok(this)
    }

    fn host(&self) -> &Host {
        &self.0[0]
    }

    fn file(&self, name: &str) -> Result<PathBuf> {
        self.host().path(&format!("{FOLDER}/{name}"))
    }

    /// Creates a webhook, tests it and removes it.
    fn test(&self, url: &str) -> Result<Output> {
        let login = if url.contains(LOGIN) {
            "--authorization-secret password"
        } else {
            ""
        };
        let host = self.host();
        host.sh(&format!("swarmr webhook create mail '{url}' {login}"))?
            .ok()?;
        let tested = host.sh("swarmr webhook test mail");
        host.sh("swarmr webhook rm mail")?.ok()?;
        tested
    }

    /// Removes and returns the messages that have arrived.
    fn take_mail(&self) -> Result<Vec<String>> {
        let mut all = Vec::new();
        for entry in fs::read_dir(self.file("mail/new")?)? {
            let path = entry?.path();
            // Undoes the line breaks of quoted-printable text.
            all.push(
                fs::read_to_string(&path)?
                    .replace('\r', "")
                    .replace("=\n", ""),
            );
            fs::remove_file(path)?;
        }
        Ok(all)
    }
}

fn no_login_without_verified_tls(server: &MailHost) -> Result<()> {
    for (port, reason) in [(25, "STARTTLS"), (588, "certificate")] {
        let tested = server.test(&format!("smtp://{LOGIN}:{port}?{ADDRESSES}"))?;
        ensure!(
            !tested.succeeded() && tested.stderr.contains(reason),
            "{tested}"
        );
    }
    ensure!(!server.file("logins")?.exists() && server.take_mail()?.is_empty());
    Ok(())
}

fn each_kind_of_connection(server: &MailHost) -> Result<()> {
    for url in [
        format!("smtp://{LOGIN}?{ADDRESSES}"),
        format!("smtps://{LOGIN}?{ADDRESSES}"),
        format!("smtp://127.0.0.1?{ADDRESSES}&tls=none"),
    ] {
        server.test(&url)?.ok()?;
        let mail = server.take_mail()?;
        let headers = [
            "Subject: [swarmr] webhook mail: test",
            "X-RcptTo: a@shop.test, b@shop.test",
        ];
        ensure!(
            mail.len() == 1 && headers.iter().all(|it| mail[0].contains(it)),
            "{url}: {mail:?}"
        );
    }
    Ok(())
}

fn refused_recipients(server: &MailHost) -> Result<()> {
    for (others, count) in [(",b@shop.test", 1), ("", 0)] {
        let to = format!("gone@shop.test,full@shop.test{others}");
        let tested = server.test(&format!(
            "smtp://127.0.0.1?from=a@shop.test&to={to}&tls=none"
        ))?;
        let names = ["gone@shop.test", "550", "full@shop.test", "452"];
        ensure!(
            !tested.succeeded() && names.iter().all(|it| tested.stderr.contains(it)),
            "{tested}"
        );
        let mail = server.take_mail()?;
        ensure!(
            mail.len() == count && mail.iter().all(|it| it.contains("X-RcptTo: b@shop.test\n")),
            "{mail:?}"
        );
    }
    Ok(())
}

fn retry_with_a_corrected_password(server: &MailHost) -> Result<()> {
    let host = server.host();
    let script = format!(
        "echo wrong-word | swarmr secret create late - &&
         swarmr webhook create team 'smtp://{LOGIN}?{ADDRESSES}' --authorization-secret late"
    );
    host.sh(&script)?.ok()?;
    let tested = host.sh("swarmr webhook test team")?;
    ensure!(
        tested.stderr.contains("535") && !tested.stderr.contains("wrong-word"),
        "{tested}"
    );

    let logins = || Ok::<_, anyhow::Error>(fs::read(server.file("logins")?)?.len());
    let before = logins()?;
    let job = "swarmr service create -d --no-resolve-image --name report --mode replicated-job \
               --restart-condition none broken:1";
    host.sh(job)?.ok()?;
    eventually("a delivery is tried", WAIT_LIMIT, || {
        (logins()? > before).then_some(()).context("no login")
    })?;
    host.sh("echo 'correct horse' | swarmr secret update late -")?
        .ok()?;
    let mail = eventually("the message arrives", WAIT_LIMIT, || {
        server.take_mail()?.pop().context("no mail")
    })?;
    let link = format!("https://{}:2376/page/services/report", host.address());
    for part in [
        "Subject: [swarmr] Run 0 of job report failed",
        "By: uid:0",
        "Cause: ",
        &link,
    ] {
        ensure!(mail.contains(part), "no {part:?} in {mail}");
    }
    Ok(())
}
