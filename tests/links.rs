//! Checks the relative links, images and anchors of all Markdown files. Links to other sites are not
//! followed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag, TagEnd};

/// Returns a parser with the extensions that GitHub enables.
fn parser(markdown: &str) -> Parser<'_> {
    let options = Options::ENABLE_TABLES
        | Options::ENABLE_FOOTNOTES
        | Options::ENABLE_STRIKETHROUGH
        | Options::ENABLE_TASKLISTS;
    Parser::new_ext(markdown, options)
}

/// Returns the anchor that GitHub derives from the text of a heading.
fn slug(heading: &str) -> String {
    heading
        .to_lowercase()
        .replace(' ', "-")
        .chars()
        .filter(|&character| character.is_alphanumeric() || matches!(character, '-' | '_'))
        .collect()
}

/// Returns the anchors of all headings. Repeated headings get the suffixes `-1`, `-2` and so on.
fn anchors(markdown: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut heading = String::new();
    for event in parser(markdown) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading.push_str(&text),
            Event::End(TagEnd::Heading(_)) => {
                let base = slug(&heading);
                let mut anchor = base.clone();
                let mut repetition = 0;
                while !anchors.insert(anchor) {
                    repetition += 1;
                    anchor = format!("{base}-{repetition}");
                }
            }
            _ => {}
        }
    }
    anchors
}

/// Returns the line number and the destination of each link and image that has no URL scheme.
fn local_links(markdown: &str) -> Vec<(usize, String)> {
    let mut links = Vec::new();
    for (event, range) in parser(markdown).into_offset_iter() {
        let Event::Start(
            Tag::Link {
                link_type,
                dest_url,
                ..
            }
            | Tag::Image {
                link_type,
                dest_url,
                ..
            },
        ) = event
        else {
            continue;
        };
        let is_external = link_type == LinkType::Email
            || dest_url.starts_with("mailto:")
            || dest_url.contains("://");
        if !is_external {
            let line = markdown[..range.start].matches('\n').count() + 1;
            links.push((line, dest_url.into_string()));
        }
    }
    links
}

/// Returns why a link in the file `page` is broken, or `None` if it works.
fn link_problem(root: &Path, page: &Path, link: &str) -> Option<&'static str> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() {
        page.to_owned()
    } else if let Some(from_root) = path.strip_prefix('/') {
        root.join(from_root)
    } else {
        page.parent().unwrap().join(path)
    };
    let Ok(target) = target.canonicalize() else {
        return Some("no such file");
    };
    if !target.starts_with(root) {
        return Some("outside the repository");
    }
    if anchor.is_empty() {
        return None;
    }
    let has_anchor =
        is_markdown(&target) && anchors(&fs::read_to_string(target).unwrap()).contains(anchor);
    (!has_anchor).then_some("no such heading")
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// Returns the Markdown files below `directory`, without build output and Git's own files.
fn markdown_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let entry = entry.unwrap();
        let path = entry.path();
        if entry.file_type().unwrap().is_dir() {
            if !path.ends_with("target") && !path.ends_with(".git") {
                files.extend(markdown_files(&path));
            }
        } else if is_markdown(&path) {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// Describes each broken link in the Markdown files below `root`.
fn broken_links(root: &Path) -> Vec<String> {
    let root = root.canonicalize().unwrap();
    let pages = markdown_files(&root);
    assert!(!pages.is_empty(), "no Markdown in {}", root.display());
    let mut broken = Vec::new();
    for page in pages {
        let name = page.strip_prefix(&root).unwrap().display();
        for (line, link) in local_links(&fs::read_to_string(&page).unwrap()) {
            if let Some(problem) = link_problem(&root, &page, &link) {
                broken.push(format!("{name}:{line}: {link}: {problem}"));
            }
        }
    }
    broken
}

#[test]
fn the_manual_has_no_broken_links() {
    let broken = broken_links(Path::new(env!("CARGO_MANIFEST_DIR")));
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn broken_links_images_and_anchors_are_reported() {
    let readme = "\
# Title
[works](docs/guide.md#usage), [works](#title), [works](docs), [external](https://example.com/a#b)
[missing file](docs/missing.md)
![missing image](missing.png)
[missing heading](docs/guide.md#retention)
[missing heading on this page](#usage)
[comment in a code block](docs/guide.md#comment)
[outside](..)
[by reference][name] and `[not a link](missing.md)`

[name]: gone.md
";
    let guide = "\
## Usage
[works](../README.md#title), [works](/README.md), [wrong directory](README.md)
```sh
# Comment
```
";
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("docs")).unwrap();
    fs::write(root.path().join("README.md"), readme).unwrap();
    fs::write(root.path().join("docs/guide.md"), guide).unwrap();
    assert_eq!(
        broken_links(root.path()),
        [
            "README.md:3: docs/missing.md: no such file",
            "README.md:4: missing.png: no such file",
            "README.md:5: docs/guide.md#retention: no such heading",
            "README.md:6: #usage: no such heading",
            "README.md:7: docs/guide.md#comment: no such heading",
            "README.md:8: ..: outside the repository",
            "README.md:9: gone.md: no such file",
            "docs/guide.md:2: README.md: no such file",
        ]
    );
}

#[test]
fn anchors_follow_the_rules_of_github() {
    let markdown = "\
# Logs, commands & ports
## `init --force` and *snake_case*
## [Größe](other.md) 1.5
## Limits
## Limits
## Limits
";
    let expected = [
        "logs-commands--ports",
        "init---force-and-snake_case",
        "größe-15",
        "limits",
        "limits-1",
        "limits-2",
    ];
    assert_eq!(anchors(markdown), expected.map(String::from).into());
}
