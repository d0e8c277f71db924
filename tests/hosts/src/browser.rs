//! A headless browser, driven through the WebDriver protocol (JSON over HTTP).

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value, json};
use tempfile::TempDir;

use crate::http::Connection;
use crate::local::LocalNode;
use crate::wait::eventually;

/// Timeout for one driver command, long enough for a slow machine.
const DEADLINE: Duration = Duration::from_secs(120);
/// Timeout for a page to show the expected content.
const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// One browser window, closed on drop. `tests/page/prepare browser` installs its dependencies.
#[derive(Debug)]
pub struct Browser {
    driver: Driver,
    /// `/session/ID`
    session: String,
    _profile: TempDir,
}

#[derive(Debug)]
struct Driver {
    process: Child,
    /// Kept open, so that the driver can continue writing to it.
    stdout: BufReader<ChildStdout>,
    port: u16,
}

impl Browser {
    /// WebDriver's code for the Enter key.
    pub const ENTER: &str = "\u{e007}";

    /// Opens a window with a fresh profile. `logs` names the logs to record, which slows each page
    /// down: `browser` for [`Self::console_errors`], and `performance` for [`Self::requested_urls`].
    pub fn open(logs: &[&str]) -> Result<Self> {
        Self::open_with(logs, Ipv4Addr::LOCALHOST, None)
    }

    /// Like [`Self::open`]. Names under `.test` resolve to `test_names`. The browser presents the
    /// certificate in `client`, a directory from `swarmr client create`, to every server that asks.
    pub fn open_with(logs: &[&str], test_names: Ipv4Addr, client: Option<&Path>) -> Result<Self> {
        let profile = tempfile::tempdir()?;
        if let Some(client) = client {
            import_certificate(client, profile.path())?;
        }
        let driver = Driver::start(client.map(|_| profile.path()))?;
        let folder = format!("--user-data-dir={}", profile.path().display());
        let names = format!("--host-resolver-rules=MAP *.test {test_names}");
        let any_server = json!({"*,*": {"setting": {"filters": [{}]}}});
        let options = json!({
            "args": [
                "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
                "--no-first-run", "--no-proxy-server", "--window-size=1280,1000", folder, names,
            ],
            "prefs": {"profile.content_settings.exceptions.auto_select_certificate": any_server},
        });
        let logs = logs.iter().map(|log| ((*log).to_owned(), json!("ALL")));
        let logs: Map<String, Value> = logs.collect();
        let capabilities = json!({"capabilities": {"alwaysMatch": {
            // The server uses the cluster's own root, which no browser trusts.
            "acceptInsecureCerts": true,
            "goog:chromeOptions": options,
            "goog:loggingPrefs": logs,
        }}});
        let opened = driver.send("POST", "/session", &capabilities)?;
        let id = opened["sessionId"].as_str().context("no session")?;
        Ok(Self {
            session: format!("/session/{id}"),
            driver,
            _profile: profile,
        })
    }

    /// Signs in to a manager's web UI with a login link of that scheme (`http://`). Returns the
    /// UI's base URL.
    pub fn sign_in(&self, manager: &LocalNode, scheme: &str) -> Result<String> {
        let links = manager.swarmr(&["ui"])?.ok()?;
        let link = links.lines().find(|link| link.starts_with(scheme));
        let link = link.with_context(|| format!("no {scheme} among {links}"))?;
        self.goto(link)?;
        // The button has the focus.
        self.press(Self::ENTER)?;
        self.wait_for_text("Signed in as admin")?;
        let (base, _) = link.split_once("/login").context("an odd link")?;
        Ok(base.to_owned())
    }

    pub fn goto(&self, url: &str) -> Result<()> {
        self.post("/url", &json!({"url": url})).map(drop)
    }

    /// Waits until `text` is on the page.
    pub fn wait_for_text(&self, text: &str) -> Result<()> {
        eventually(&format!("{text:?} is seen"), WAIT_LIMIT, || {
            let page = self.run("return document.body.innerText")?;
            let page = page.as_str().unwrap_or_default();
            ensure!(page.contains(text), "{page}");
            Ok(())
        })
    }

    /// Runs a script and returns its result.
    pub fn run(&self, script: &str) -> Result<Value> {
        self.post("/execute/sync", &json!({"script": script, "args": []}))
    }

    /// Runs an asynchronous script and returns the value that it passes to its only argument, a
    /// callback.
    pub fn run_async(&self, script: &str) -> Result<Value> {
        self.post("/execute/async", &json!({"script": script, "args": []}))
    }

    /// Disables the cache, so that every page loads all its files as on a first visit.
    pub fn disable_cache(&self) -> Result<()> {
        self.execute_cdp("Network.enable", &json!({}))?;
        self.execute_cdp("Network.setCacheDisabled", &json!({"cacheDisabled": true}))
    }

    /// Presses keys in sequence.
    pub fn press(&self, keys: &str) -> Result<()> {
        let strokes = keys.chars().flat_map(|key| {
            ["keyDown", "keyUp"].map(|kind| json!({"type": kind, "value": key.to_string()}))
        });
        let strokes: Vec<Value> = strokes.collect();
        let keyboard = json!({"type": "key", "id": "keyboard", "actions": strokes});
        self.post("/actions", &json!({"actions": [keyboard]}))
            .map(drop)
    }

    /// Sets the preferred colour scheme to `dark` or `light`.
    pub fn set_color_scheme(&self, scheme: &str) -> Result<()> {
        let feature = json!({"name": "prefers-color-scheme", "value": scheme});
        self.execute_cdp(
            "Emulation.setEmulatedMedia",
            &json!({"features": [feature]}),
        )
    }

    /// Sets the size of the viewport.
    pub fn resize(&self, width: u32, height: u32) -> Result<()> {
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.execute_cdp("Emulation.setDeviceMetricsOverride", &size)
    }

    /// Returns a screenshot as a base64-encoded PNG.
    pub fn screenshot(&self) -> Result<String> {
        let path = self.path("/screenshot");
        let picture = self.driver.send("GET", &path, &Value::Null)?;
        Ok(picture.as_str().context("no picture")?.to_owned())
    }

    /// Returns the console's errors and warnings since the last call.
    pub fn console_errors(&self) -> Result<Vec<String>> {
        let log = self.log("browser")?;
        let console_errors = log.iter().filter(|entry| {
            let level = entry["level"].as_str().unwrap_or_default();
            matches!(level, "SEVERE" | "WARNING")
        });
        Ok(console_errors.map(|it| it["message"].to_string()).collect())
    }

    /// Returns the URLs that pages have requested since the last call.
    pub fn requested_urls(&self) -> Result<Vec<String>> {
        let log = self.log("performance")?;
        let mut request = Vec::new();
        for entry in log {
            let message = entry["message"].as_str().unwrap_or_default();
            let event: Value = serde_json::from_str(message)?;
            if event["message"]["method"] == "Network.requestWillBeSent" {
                let url = &event["message"]["params"]["request"]["url"];
                request.push(url.as_str().unwrap_or_default().to_owned());
            }
        }
        Ok(request)
    }

    fn log(&self, kind: &str) -> Result<Vec<Value>> {
        let log = self.post("/se/log", &json!({"type": kind}))?;
        Ok(log.as_array().context("no log")?.clone())
    }

    fn execute_cdp(&self, command: &str, parameters: &Value) -> Result<()> {
        let request = json!({"cmd": command, "params": parameters});
        self.post("/goog/cdp/execute", &request).map(drop)
    }

    fn path(&self, command: &str) -> String {
        format!("{}{command}", self.session)
    }

    fn post(&self, command: &str, body: &Value) -> Result<Value> {
        self.driver.send("POST", &self.path(command), body)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The driver closes the browser that it started.
        let _ = self.driver.send("DELETE", &self.session, &Value::Null);
    }
}

/// Puts a client's certificate and key into the database that the browser reads under `home`.
fn import_certificate(client: &Path, home: &Path) -> Result<()> {
    let script = r#"mkdir -p .pki/nssdb && certutil -N -d sql:.pki/nssdb --empty-password &&
        openssl pkcs12 -export -in "$0/cert.pem" -inkey "$0/key.pem" -out client.p12 -passout pass: &&
        pk12util -i client.p12 -d sql:.pki/nssdb -W ''"#;
    let mut shell = Command::new("sh");
    let output = shell
        .args(["-c", script])
        .arg(client)
        .current_dir(home)
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

impl Driver {
    fn start(home: Option<&Path>) -> Result<Self> {
        let mut process = Command::new("chromedriver")
            .envs(home.map(|home| ("HOME", home)))
            .arg("--port=0")
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .context("start chromedriver")?;
        let output = process.stdout.take().context("no output")?;
        let mut driver = Self {
            process,
            stdout: BufReader::new(output),
            port: 0,
        };
        let mut line = String::new();
        while driver.port == 0 {
            line.clear();
            let length = driver.stdout.read_line(&mut line)?;
            ensure!(length > 0, "chromedriver exited immediately");
            let port = line.split_once("successfully on port ");
            let port = port.map(|(_, port)| port.trim().trim_end_matches('.'));
            driver.port = port.map_or(Ok(0), str::parse)?;
        }
        Ok(driver)
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let host = format!("127.0.0.1:{}", self.port);
        let stream = TcpStream::connect(&host)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        let body = match body {
            Value::Null => String::new(),
            body => body.to_string(),
        };
        let mut connection = Connection::new(stream, &host);
        let reply = connection.send(method, path, "application/json", body.as_bytes())?;
        let response = reply.json().with_context(|| format!("{method} {path}"))?;
        Ok(response["value"].clone())
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
