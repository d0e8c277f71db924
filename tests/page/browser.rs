//! The test browser, which checks pages for accessibility and saves screenshots.

use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use testhosts::Host;

const LOGS: &[&str] = &["browser", "performance"];

/// One browser window, which closes when this is dropped.
pub(crate) struct Browser {
    window: testhosts::Browser,
    /// The source of axe-core.
    axe: String,
}

impl Deref for Browser {
    type Target = testhosts::Browser;

    fn deref(&self) -> &Self::Target {
        &self.window
    }
}

impl Browser {
    pub(crate) fn open() -> Result<Self> {
        let axe = prepare()?;
        let window = testhosts::Browser::open(LOGS)?;
        Ok(Self { window, axe })
    }

    /// Runs `work` with a browser in a test host's network, for which names under `.test` are that
    /// host. `client` is the directory of a certificate for it to present.
    pub(crate) fn on_host(
        host: &Host,
        client: Option<&Path>,
        work: impl FnOnce(&Self) -> Result<()> + Send,
    ) -> Result<()> {
        let axe = prepare()?;
        let address = host.address();
        host.inside(move || {
            let window = testhosts::Browser::open_with(LOGS, address, client)?;
            work(&Self { window, axe })
        })
    }

    /// Saves a screenshot and returns its path.
    pub(crate) fn save_screenshot(&self, name: &str) -> Result<PathBuf> {
        let png = STANDARD.decode(self.screenshot()?)?;
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("page");
        fs::create_dir_all(&folder)?;
        let path = folder.join(format!("{name}.png"));
        fs::write(&path, png)?;
        Ok(path)
    }

    /// Returns the accessibility violations that axe-core detects, such as in names, roles, order
    /// and contrast.
    pub(crate) fn accessibility_violations(&self) -> Result<Vec<String>> {
        self.run(&self.axe)?;
        let script = "const done = arguments[0];
            const tell = (found) => found.violations.flatMap((rule) =>
                rule.nodes.map((node) => `${rule.id}: ${node.html}: ${node.failureSummary}`));
            axe.run().then((found) => done(tell(found)), (error) => done([String(error)]));";
        let found = self.run_async(script)?;
        let found = found.as_array().context("no answer of axe-core")?;
        Ok(found.iter().map(Value::to_string).collect())
    }
}

/// Installs what is missing, and returns the source of axe-core.
fn prepare() -> Result<String> {
    let prepare = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/page/prepare");
    let prepared = Command::new(prepare).stderr(Stdio::inherit()).output()?;
    ensure!(prepared.status.success(), "{prepare} failed");
    let axe = String::from_utf8(prepared.stdout)?;
    Ok(fs::read_to_string(axe.trim())?)
}
