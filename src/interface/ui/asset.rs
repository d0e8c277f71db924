//! Static assets embedded in the binary: style sheets, scripts and an icon.

use hyper::Response;
use hyper::header::{CACHE_CONTROL, HeaderValue};
use swarmr_http_server::{Body, whole};

use crate::parts::path;
use crate::reply;

pub(crate) struct Asset {
    name: &'static str,
    content_type: &'static str,
    text: &'static str,
}

const CSS: &str = "text/css; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

pub(crate) static STYLE: Asset = Asset {
    name: "page.css",
    content_type: CSS,
    text: include_str!("assets/page.css"),
};

pub(crate) static SCRIPT: Asset = Asset {
    name: "page.js",
    content_type: JAVASCRIPT,
    text: include_str!("assets/page.js"),
};

pub(crate) static ICON: Asset = Asset {
    name: "icon.svg",
    content_type: "image/svg+xml",
    text: include_str!("assets/icon.svg"),
};

/// Appends new lines to lists of logs and events.
pub(crate) static FEED: Asset = Asset {
    name: "feed.js",
    content_type: JAVASCRIPT,
    text: include_str!("assets/feed.js"),
};

/// Validates a Compose file while the user types.
pub(crate) static COMPOSE: Asset = Asset {
    name: "compose.js",
    content_type: JAVASCRIPT,
    text: include_str!("assets/compose.js"),
};

/// Sets up the terminal on the shell page.
pub(crate) static SHELL: Asset = Asset {
    name: "shell.js",
    content_type: JAVASCRIPT,
    text: include_str!("assets/shell.js"),
};

/// The terminal: `@xterm/xterm` 6.0.0, unmodified. Its MIT licence is in the same directory.
pub(crate) static TERMINAL: Asset = Asset {
    name: "xterm.mjs",
    content_type: JAVASCRIPT,
    text: include_str!("assets/xterm/xterm.mjs"),
};

pub(crate) static TERMINAL_STYLE: Asset = Asset {
    name: "xterm.css",
    content_type: CSS,
    text: include_str!("assets/xterm/xterm.css"),
};

impl Asset {
    /// Returns the asset's URL. It contains a hash of the content, so browsers may cache it
    /// indefinitely.
    pub(crate) fn href(&self) -> String {
        format!("{}?{:016x}", path(&[self.name]), digest(self.text))
    }

    pub(crate) fn answer(&self) -> Response<Body> {
        let mut response = reply::plain(self.content_type, whole(self.text));
        let cache_control = HeaderValue::from_static("max-age=31536000, immutable");
        response.headers_mut().insert(CACHE_CONTROL, cache_control);
        response
    }
}

pub(crate) fn find(name: &str) -> Option<&'static Asset> {
    let all = [
        &STYLE,
        &SCRIPT,
        &ICON,
        &FEED,
        &COMPOSE,
        &SHELL,
        &TERMINAL,
        &TERMINAL_STYLE,
    ];
    all.into_iter().find(|asset| asset.name == name)
}

/// FNV-1a. Collision resistance is not needed here.
fn digest(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |digest, byte| {
        (digest ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
