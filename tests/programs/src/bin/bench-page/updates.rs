//! Measures how soon an open view shows a change.

use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::http::Api;
use testhosts::{Browser, Local, eventually};

use crate::cluster::{LARGE, LARGE_TASKS, OTHERS, WAIT_LIMIT, create, id};

/// Time for the previous change and its consequences to propagate.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// A script that records when `text` first appears in the page, and returns whether it is already
/// there.
const WATCH_SCRIPT: &str = r#"
window.shown = new Promise((answer) => {
    const look = () => {
        if (!document.body.textContent.includes(text)) return;
        watcher.disconnect();
        answer(Date.now());
    };
    const watcher = new MutationObserver(look);
    watcher.observe(document.body, { childList: true, characterData: true, subtree: true });
});
return document.body.textContent.includes(text);
"#;

/// A view, and the change that it is expected to show.
#[derive(Debug, Clone, Copy)]
enum ViewChange {
    /// The count of services changes. This must come first, because it assumes the initial count.
    Cluster,
    /// A service is added.
    Services,
    /// The number of tasks changes.
    Service,
    /// A label changes.
    Node,
}

impl ViewChange {
    const ALL: [Self; 4] = [Self::Cluster, Self::Services, Self::Service, Self::Node];

    fn path(self, node: &str) -> String {
        match self {
            Self::Cluster => String::new(),
            Self::Services => "/services".to_owned(),
            Self::Service => format!("/services/{LARGE}"),
            Self::Node => format!("/nodes/{node}"),
        }
    }

    /// Returns the text that appears only after the change.
    fn text(self, change: u64) -> String {
        match self {
            Self::Cluster => format!("of {} services", 1 + OTHERS + change),
            Self::Services => format!("fresh-{change}"),
            Self::Service => format!("/{}", LARGE_TASKS + change),
            Self::Node => format!("fresh={change}"),
        }
    }

    /// Makes the change and returns when the API has acknowledged it.
    fn change(self, api: &Api, node: &str, change: u64) -> Result<()> {
        match self {
            Self::Cluster => create(api, &format!("more-{change}"), 1),
            Self::Services => create(api, &format!("fresh-{change}"), 1),
            Self::Service => update(api, &format!("/services/{LARGE}"), |spec| {
                spec["Mode"]["Replicated"]["Replicas"] = json!(LARGE_TASKS + change);
            }),
            Self::Node => update(api, &format!("/nodes/{node}"), |spec| {
                spec["Labels"]["fresh"] = json!(change.to_string());
            }),
        }
    }
}

/// Opens each view and makes `changes` changes in sequence. Returns how long each took to appear.
pub(crate) fn follow(nodes: &Local, changes: usize) -> Result<Vec<Duration>> {
    let api = nodes[0].api();
    let node = id(&nodes[1])?;
    let browser = Browser::open(&[])?;
    let base = browser.sign_in(&nodes[0], "http://")?;
    let mut took = Vec::new();
    for view in ViewChange::ALL {
        eprintln!("{changes} changes while a browser shows: {view:?}");
        browser.goto(&format!("{base}{}", view.path(&node)))?;
        for change in (1..).take(changes) {
            thread::sleep(SETTLE_TIME);
            let text = view.text(change);
            let is_visible =
                browser.run(&format!("const text = {};{WATCH_SCRIPT}", json!(text)))?;
            ensure!(is_visible == false, "{text:?} is seen before it is true");
            view.change(&api, &node, change)?;
            let changed_at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
            let shown = browser.run_async("window.shown.then(arguments[0])")?;
            let shown_ms = shown.as_f64().context("no time")?;
            // The change may appear before the API's response has been read.
            let time = Duration::from_secs_f64(shown_ms / 1_000.0).saturating_sub(changed_at);
            eprintln!("  {} ms", time.as_millis());
            took.push(time);
        }
    }
    Ok(took)
}

/// Updates an object's spec. On a version conflict, reads it again and retries.
fn update(api: &Api, path: &str, change: impl Fn(&mut Value)) -> Result<()> {
    eventually("the change is accepted", WAIT_LIMIT, || {
        let mut object = api.get(path)?;
        change(&mut object["Spec"]);
        let version = &object["Version"]["Index"];
        let target = format!("{path}/update?version={version}");
        api.post(&target, &object["Spec"]).map(drop)
    })
}
