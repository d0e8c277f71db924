//! Measures the first load of each view, with an empty browser cache.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Browser, Local};

use crate::cluster::{LARGE, id};

/// A script that reports when the page's last paint was done and its scripts had run, in
/// milliseconds since the request, and the bytes transferred. Paint entries become available with a
/// short delay.
const PAGE_LOAD_SCRIPT: &str = r#"
const answer = arguments[0];
let painted = 0;
const note = (list) => {
    for (const paint of list.getEntries()) painted = Math.max(painted, paint.startTime);
};
for (const type of ["paint", "largest-contentful-paint"])
    new PerformanceObserver(note).observe({ type, buffered: true });
const tell = () => {
    const [page] = performance.getEntriesByType("navigation");
    if (!painted || !page.loadEventEnd) return setTimeout(tell, 20);
    const files = [page, ...performance.getEntriesByType("resource")];
    const bytes = files.reduce((sum, file) => sum + file.encodedBodySize, 0);
    answer({ ms: Math.max(painted, page.loadEventEnd), bytes, status: page.responseStatus });
};
setTimeout(tell, 100);
"#;

#[derive(Debug, Default)]
pub(crate) struct PageLoads {
    pub(crate) took: Vec<Duration>,
    /// The largest transfer size of one view with all its files.
    pub(crate) max_bytes: f64,
}

/// Loads each view `rounds` times, with a new browser for each round.
pub(crate) fn load(nodes: &Local, rounds: usize) -> Result<PageLoads> {
    let views = [
        ("cluster", String::new()),
        ("services", "/services".to_owned()),
        ("service", format!("/services/{LARGE}")),
        ("nodes", "/nodes".to_owned()),
        ("node", format!("/nodes/{}", id(&nodes[1])?)),
    ];
    let mut page_loads = PageLoads::default();
    for round in 1..=rounds {
        eprintln!("first views, round {round} of {rounds}");
        let browser = Browser::open(&[])?;
        let base = browser.sign_in(&nodes[0], "http://")?;
        browser.disable_cache()?;
        for (name, path) in &views {
            browser.goto(&format!("{base}{path}"))?;
            let seen = browser.run_async(PAGE_LOAD_SCRIPT)?;
            ensure!(seen["status"] == 200, "{name} cannot be seen: {seen}");
            let value = |name: &str| seen[name].as_f64().with_context(|| format!("no {name}"));
            let ms = value("ms")?;
            let bytes = value("bytes")?;
            eprintln!("  {name:<10} {ms:>7.1} ms, {bytes} bytes");
            page_loads.took.push(Duration::from_secs_f64(ms / 1_000.0));
            page_loads.max_bytes = page_loads.max_bytes.max(bytes);
        }
    }
    Ok(page_loads)
}
