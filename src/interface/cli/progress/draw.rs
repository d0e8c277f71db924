//! Draws progress on standard error: animated bars on a terminal, otherwise one line per change.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};

use super::Line;
use crate::output::escape_controls;

const BAR_WIDTH: u64 = 50;
/// Maximum line width. Longer lines would wrap and misalign the next redraw.
const LINE_WIDTH: usize = 79;
/// Length of the longest state name, used to align the bars.
const STATE_WIDTH: usize = 9;

/// Redraws the progress lines in place after each poll.
#[derive(Debug)]
pub(crate) struct ProgressRenderer {
    mode: Mode,
    /// Number of lines on the screen.
    painted: usize,
    /// The last text printed for each line ID, when the output is not a terminal.
    printed: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Silent,
    Live,
    Plain,
}

impl ProgressRenderer {
    pub(crate) fn new(quiet: bool) -> Self {
        Self {
            mode: match (quiet, std::io::stderr().is_terminal()) {
                (true, _) => Mode::Silent,
                (false, true) => Mode::Live,
                (false, false) => Mode::Plain,
            },
            painted: 0,
            printed: BTreeMap::new(),
        }
    }

    pub(crate) fn paint(&mut self, lines: &[Line]) {
        let text = match self.mode {
            Mode::Silent => return,
            Mode::Live => self.live(lines),
            Mode::Plain => self.plain(lines),
        };
        // Progress is informational, so write errors are ignored.
        let mut err = std::io::stderr().lock();
        drop(err.write_all(text.as_bytes()).and_then(|()| err.flush()));
    }

    fn live(&mut self, lines: &[Line]) -> String {
        let mut text = String::new();
        if self.painted > 0 {
            text.push_str(&format!("\x1b[{}A", self.painted));
        }
        for line in lines {
            text.push_str(&format!(
                "\r\x1b[K{}\n",
                truncate_line(&escape_controls(&format_line(line)))
            ));
        }
        // Erase the leftover lines, and leave the cursor below the last current line.
        let stale_lines = self.painted.saturating_sub(lines.len());
        if stale_lines > 0 {
            text.push_str(&"\r\x1b[K\n".repeat(stale_lines));
            text.push_str(&format!("\x1b[{stale_lines}A"));
        }
        self.painted = lines.len();
        text
    }

    /// Returns only the lines that changed, omitting tasks that are progressing normally.
    fn plain(&mut self, lines: &[Line]) -> String {
        let mut text = String::new();
        for line in lines {
            if line.bar.is_some() || line.text.is_empty() {
                continue;
            }
            // Print a countdown only once.
            let key = line.text.split(|next: char| next.is_ascii_digit()).next();
            let key = if line.id == "verify" {
                key.unwrap_or_default().to_owned()
            } else {
                line.text.clone()
            };
            if self.printed.get(&line.id) != Some(&key) {
                text.push_str(&escape_controls(&format_line(line)));
                text.push('\n');
                self.printed.insert(line.id.clone(), key);
            }
        }
        text
    }
}

fn format_line(line: &Line) -> String {
    match line.bar {
        None => format!("{}: {}", line.id, line.text),
        Some((reached, total)) => {
            let filled = (BAR_WIDTH * reached / total.max(1)).min(BAR_WIDTH);
            let width = usize::try_from(BAR_WIDTH).unwrap_or(0);
            let bar = match filled {
                0 => String::new(),
                filled => "=".repeat(usize::try_from(filled).unwrap_or(0) - 1) + ">",
            };
            format!("{}: {:STATE_WIDTH$} [{bar:width$}]", line.id, line.text)
        }
    }
}

fn truncate_line(text: &str) -> String {
    // A single overlong word must still be cut, or the line would wrap.
    crate::output::truncate_words(text, LINE_WIDTH)
        .chars()
        .take(LINE_WIDTH)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(id: &str, text: &str, bar: Option<(u64, u64)>) -> Line {
        Line {
            id: id.into(),
            text: text.into(),
            bar,
        }
    }

    fn renderer(mode: Mode) -> ProgressRenderer {
        ProgressRenderer {
            mode,
            painted: 0,
            printed: BTreeMap::new(),
        }
    }

    #[test]
    fn live_mode_redraws_task_bars_in_place() {
        let mut renderer = renderer(Mode::Live);
        let lines = [
            line("overall progress", "0 out of 1 tasks", None),
            line("1/1", "preparing", Some((6, 9))),
        ];
        let bar = format!("{}>{}", "=".repeat(32), " ".repeat(17));
        assert_eq!(
            renderer.live(&lines),
            format!("\r\x1b[Koverall progress: 0 out of 1 tasks\n\r\x1b[K1/1: preparing [{bar}]\n")
        );
        assert_eq!(
            renderer.live(&lines[..1]),
            "\x1b[2A\r\x1b[Koverall progress: 0 out of 1 tasks\n\r\x1b[K\n\x1b[1A"
        );
        let full = format_line(&line("1/1", "running", Some((9, 9))));
        assert_eq!(full, format!("1/1: running   [{}>]", "=".repeat(49)));
        assert_eq!(truncate_line(&"x".repeat(200)).len(), LINE_WIDTH);
    }

    #[test]
    fn plain_mode_prints_each_change_once() {
        let mut renderer = renderer(Mode::Plain);
        let first = [
            line("overall progress", "0 out of 1 tasks", None),
            line("1/1", "preparing", Some((6, 9))),
            line("verify", "Waiting 5 seconds to verify", None),
        ];
        assert_eq!(
            renderer.plain(&first),
            "overall progress: 0 out of 1 tasks\nverify: Waiting 5 seconds to verify\n"
        );
        let second = [
            line("overall progress", "0 out of 1 tasks", None),
            line("1/1", "no suitable node", None),
            line("verify", "Waiting 4 seconds to verify", None),
        ];
        assert_eq!(renderer.plain(&second), "1/1: no suitable node\n");
        assert_eq!(
            renderer.plain(&[line("verify", "Service web converged", None)]),
            "verify: Service web converged\n"
        );
    }

    #[test]
    fn an_error_cannot_add_lines_or_move_the_cursor() {
        let lines = [line("a\r", "b\n\x1b[2A", None)];
        assert_eq!(
            renderer(Mode::Live).live(&lines),
            "\r\x1b[Ka\\r: b\\n\\u{1b}[2A\n"
        );
        assert_eq!(
            renderer(Mode::Plain).plain(&lines),
            "a\\r: b\\n\\u{1b}[2A\n"
        );
    }
}
