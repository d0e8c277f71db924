//! Tests signing in through an OpenID Connect provider. `tests/real/oidc` has a real one.

mod provider;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Local, LocalNode, Output, eventually};

use self::provider::{CLIENT_SECRET, Fault, Provider, REFRESH_TOKEN, new_key};
use super::helpers::{WAIT_LIMIT, cluster, leader, list, others, run, text};
use super::users::{Browser, Page, create, read_events_until};

const OIDC: &str = "/swarmr/v1/oidc";
const ALICE: &str = "alice@example.com (operator)";

fn set_up(managers: usize) -> Result<(Local, Provider, Browser)> {
    let local = cluster(managers, managers)?;
    let provider = Provider::start()?;
    let issuer = provider.server().issuer.clone();
    let groups = json!([{"Group": "ops", "Role": "operator"}]);
    let spec = json!({"Issuer": issuer, "ClientID": "swarmr", "Groups": groups});
    let settings = json!({"Spec": spec, "ClientSecret": CLIENT_SECRET});
    local[0].api().post(OIDC, &settings)?;
    let browser = Browser::on_loopback(&local[0], 1)?;
    Ok((local, provider, browser))
}

/// Returns the browser with the first cookie that `page` sets.
fn after(browser: &Browser, page: &Page) -> Result<Browser> {
    let mut browser = browser.clone();
    browser.headers = format!("Cookie: {}\r\n", page.between("set-cookie: ", ";")?);
    Ok(browser)
}

/// Returns a browser on its way back from the provider, and its destination.
fn begin(browser: &Browser, provider: &Provider, query: &str) -> Result<(Browser, String)> {
    let page = browser
        .get(&format!("/page/login/oidc?{query}"))?
        .expect(303)?;
    let back = provider.authorize(page.between("location: ", "\r")?);
    Ok((after(browser, &page)?, back))
}

fn attempt(browser: &Browser, provider: &Provider, query: &str) -> Result<Page> {
    let (browser, back) = begin(browser, provider, query)?;
    browser.get(&back)
}

fn sign_in(browser: &Browser, provider: &Provider) -> Result<Browser> {
    let page = attempt(browser, provider, "next=%2Fpage%2Fnodes")?.expect(200)?;
    assert_eq!(page.between("refresh: ", "\r")?, "0; url=/page/nodes");
    let signed_in = after(browser, &page)?;
    assert_eq!(signed_in.signed_in_as()?, ALICE);
    Ok(signed_in)
}

fn assert_refused(page: Page, status: u16, phrase: &str) -> Result<()> {
    let page = page.expect(status)?;
    let why = page.between("Cannot sign in: ", "</p>")?;
    ensure!(why.contains(phrase), "no {phrase:?} in {why:?}");
    ensure!(
        page.between("swarmr-user-", "=").is_err(),
        "a session has begun"
    );
    Ok(())
}

fn actions(node: &LocalNode, by: &str) -> Result<Vec<String>> {
    let records = list(&node.api(), &format!("/swarmr/v1/audit?by={by}"))?;
    Ok(records.iter().map(|it| text(it, "/Action")).collect())
}

#[test]
fn only_a_fresh_valid_token_of_a_mapped_group_signs_in() -> Result<()> {
    let (local, provider, browser) = set_up(1)?;
    sign_in(&browser, &provider)?;
    for (fault, phrase) in [
        (Fault::Replayed, "nonce mismatch"),
        (Fault::Expired, "ID token expired"),
        (Fault::WrongKey, "Signature verification failed"),
        (Fault::Unsigned, "Signature verification failed"),
        (Fault::WrongAudience, "Invalid audiences"),
        (Fault::WrongIssuer, "Invalid issuer"),
        (Fault::NoRefreshToken, "no refresh token"),
    ] {
        provider.server().fault = Some(fault);
        assert_refused(attempt(&browser, &provider, "consent=1")?, 403, phrase)?;
    }
    let again = attempt(&browser, &provider, "next=a")?.expect(303)?;
    let expected = "/page/login/oidc?next=a&consent=1";
    assert_eq!(again.between("location: ", "\r")?, expected);
    provider.server().fault = None;

    // A code works once, and only in the browser that asked for it.
    let (first, back) = begin(&browser, &provider, "")?;
    let (second, other_back) = begin(&browser, &provider, "")?;
    assert_refused(browser.get(&back)?, 403, "another browser")?;
    assert_refused(second.get(&back)?, 403, "another browser")?;
    let (code, _) = other_back.split_once('&').unwrap();
    let (_, state) = back.split_once('&').unwrap();
    assert_refused(first.get(&format!("{code}&{state}"))?, 403, "invalid_grant")?;
    first.get(&back)?.expect(200)?;
    assert_refused(first.get(&back)?, 403, "invalid_grant")?;

    provider.server().key = new_key();
    let signed_in = sign_in(&browser, &provider)?;
    provider.server().groups = Some(vec!["staff"]);
    assert_refused(
        attempt(&browser, &provider, "")?,
        403,
        "no group with a role",
    )?;

    let page = signed_in.get("/page")?;
    let form = format!("token={}", page.between("name=\"token\" value=\"", "\"")?);
    signed_in.send("POST", "/page/logout", &form)?.expect(303)?;
    signed_in.get("/page")?.expect(401)?;
    let node = &local[0];
    let done = actions(node, "oidc:alice%40example.com")?;
    assert_eq!(done, ["sign-in", "sign-in", "sign-in", "sign-out"]);
    let shown = [
        run(node, "oidc inspect"),
        run(node, "audit"),
        node.log(usize::MAX),
    ]
    .concat();
    assert!(shown.contains("\"HasClientSecret\": true"));
    assert!(!shown.contains(CLIENT_SECRET) && !shown.contains(REFRESH_TOKEN));
    Ok(())
}

#[test]
fn extended_removal_at_the_provider_ends_open_streams_on_every_manager() -> Result<()> {
    let (local, provider, browser) = set_up(2)?;
    provider.server().lifetime = 20;
    for groups in [None, Some(vec!["staff"])] {
        provider.server().groups = Some(vec!["ops"]);
        let signed_in = sign_in(&browser, &provider)?;
        let other = Browser::on_loopback(&local[1], 1)?.with_cookie_of(&signed_in);
        let live = other.open("GET", "/page/live?of=%2Fpage%2Fnodes", "")?;
        let mut live = BufReader::new(live);
        read_events_until(&mut live, "event: part")?;
        // The removal is then noticed with a replaced refresh token.
        let before = provider.server().refreshes;
        provider.server().key = new_key();
        eventually("the session is renewed", WAIT_LIMIT, || {
            ensure!(provider.server().refreshes > before);
            Ok(())
        })?;
        assert_eq!(other.signed_in_as()?, ALICE);
        provider.server().groups = groups;
        read_events_until(&mut live, "event: over")?;
        signed_in.get("/page")?.expect(401)?;
    }
    assert_eq!(actions(&local[0], "oidc")?, ["session revoke"; 2]);
    Ok(())
}

#[test]
fn a_hanging_provider_ends_access_but_a_link_still_works() -> Result<()> {
    let (local, provider, browser) = set_up(1)?;
    let node = &local[0];
    create(node, "bob", "admin")?;
    let mut bob = browser.clone();
    bob.sign_in("bob")?;
    provider.server().lifetime = 10;
    let alice = sign_in(&browser, &provider)?;
    provider.server().fault = Some(Fault::Hangs);

    let issuer = provider.server().issuer.clone();
    let set = format!("oidc set {issuer} --client-id swarmr --group ops=operator --required");
    run(node, &set);
    let form = bob.get("/page")?.expect(401)?;
    assert!(form.between("type=\"password\"", ">").is_err());
    form.between("/page/login/oidc?next=", "\"")?;
    bob.clone().sign_in("bob").unwrap_err();

    assert_refused(
        browser.get("/page/login/oidc")?,
        503,
        "no response within 10 s",
    )?;
    eventually("access ends", WAIT_LIMIT, || {
        alice.get("/page")?.expect(401)
    })?;
    let links = run(node, "ui");
    let code = links
        .lines()
        .find_map(|it| it.split_once("?code="))
        .unwrap()
        .1;
    let page = browser.send("POST", "/page/login", &format!("code={code}"))?;
    assert!(after(&browser, &page)?.signed_in_as()?.contains("admin"));
    Ok(())
}

#[test]
fn a_name_that_the_provider_has_not_verified_carries_the_subject() -> Result<()> {
    let (local, provider, browser) = set_up(1)?;
    for (fault, name) in [
        (Fault::UnverifiedAddress, "alice@example.com#1234"),
        (Fault::ChosenName, "boss@example.com#1234"),
    ] {
        provider.server().fault = Some(fault);
        let signed_in = after(&browser, &attempt(&browser, &provider, "")?.expect(200)?)?;
        assert_eq!(signed_in.signed_in_as()?, format!("{name} (operator)"));
    }
    assert_eq!(
        actions(&local[0], "oidc:boss%40example.com%231234")?,
        ["sign-in"]
    );
    Ok(())
}

#[test]
fn an_error_that_quotes_a_refresh_token_is_not_repeated() -> Result<()> {
    let (local, provider, browser) = set_up(1)?;
    provider.server().lifetime = 15;
    sign_in(&browser, &provider)?;
    provider.server().fault = Some(Fault::Echoes);
    eventually("a renewal fails", WAIT_LIMIT, || {
        ensure!(
            local[0]
                .log(usize::MAX)
                .contains("answered invalid_request")
        );
        Ok(())
    })?;
    let status = local[0].api().get("/swarmr/v1/status")?.to_string();
    assert!(!(status + &local[0].log(usize::MAX)).contains(REFRESH_TOKEN));
    Ok(())
}

#[test]
fn extended_a_new_leader_renews_and_revokes_the_sessions_of_the_old_one() -> Result<()> {
    let (local, provider, browser) = set_up(3)?;
    provider.server().lifetime = 45;
    let signed_in = sign_in(&browser, &provider)?;
    let old = leader(&local)?;
    let survivor = others(&local, old)[0];
    let browser = Browser::on_loopback(survivor, 1)?.with_cookie_of(&signed_in);
    let deadline = || {
        eventually("the session is listed", WAIT_LIMIT, || {
            let deadline = text(&survivor.api().get(OIDC)?, "/Sessions/0/ConfirmedUntil");
            ensure!(!deadline.is_empty());
            Ok(deadline)
        })
    };
    let await_renewal = || {
        let before = deadline()?;
        eventually("the session is renewed", WAIT_LIMIT, || {
            ensure!(deadline()? != before);
            Ok(())
        })
    };
    // The new leader then needs the refresh token that the old one has received.
    await_renewal()?;
    local[old].kill()?;
    await_renewal()?;
    assert_eq!(browser.signed_in_as()?, ALICE);

    provider.server().groups = None;
    eventually("access ends", WAIT_LIMIT, || {
        browser.get("/page")?.expect(401)
    })?;
    assert_eq!(actions(survivor, "oidc")?, ["session revoke"]);
    Ok(())
}

#[test]
fn login_explains_a_remote_browser_and_its_links_end_with_it() -> Result<()> {
    let (local, provider, browser) = set_up(1)?;
    let node = &local[0];
    let address = node.address();
    let (_, api_port) = address.rsplit_once(':').context("no port")?;
    run(node, &format!("update --api-port {api_port}"));
    eventually("the port is open", WAIT_LIMIT, || {
        Ok(TcpStream::connect(&address)?)
    })?;
    let config = tempfile::tempdir()?;
    let swarmr = |words: &str| {
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", "120", env!("CARGO_BIN_EXE_swarmr")]);
        command
            .args(words.split(' '))
            .env_remove("DOCKER_HOST")
            .env("DOCKER_CONFIG", config.path());
        command
    };
    let mut login = swarmr(&format!("login https://{address}"));
    let mut login = login
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut link = String::new();
    BufReader::new(login.stdout.as_mut().context("no output")?).read_line(&mut link)?;
    let (_, query) = link.trim().split_once('?').context("no link")?;
    let page = attempt(&browser, &provider, query)?.expect(200)?;
    let target = page.between("href=\"http://127.0.0.1:", "\"")?;
    let (port, path) = target.split_once('/').context("no path")?;
    let mut back = TcpStream::connect(format!("127.0.0.1:{port}"))?;
    write!(back, "GET /{path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")?;
    back.read_to_end(&mut Vec::new())?;
    let said = String::from_utf8(login.wait_with_output()?.stderr)?;
    for expected in [&*format!("ssh -N -L {port}:127.0.0.1:{port}"), ALICE] {
        assert!(said.contains(expected), "{said}");
    }

    let as_alice =
        |words: &str| Output::of(&mut swarmr(&format!("--context oidc-127.0.0.1 {words}")))?.ok();
    as_alice("ui --role admin").unwrap_err();
    let links = as_alice("ui --role operator")?;
    let code = links
        .lines()
        .find_map(|it| it.split_once("?code="))
        .context("no link")?
        .1;
    let guest = after(
        &browser,
        &browser.send("POST", "/page/login", &format!("code={code}"))?,
    )?;
    guest.get("/page")?.expect(200)?;
    run(node, "client rm oidc:alice@example.com");
    guest.get("/page")?.expect(401)?;
    as_alice("node ls").unwrap_err();
    Ok(())
}
