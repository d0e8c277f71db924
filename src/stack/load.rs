//! From files to one tree: variables, `include`, `extends`, several files over each other, profiles.

mod extends;
mod include;

use std::cell::Cell;
use std::collections::BTreeSet;

use super::dotenv;
use super::finding::Findings;
use super::forms::{self, Folder};
use super::merge::{clean, merge};
use super::node::{Entry, Node, Place, Value};
use super::shelf::Shelf;
use super::variables::Variables;
use super::yaml;

/// Most bytes of all files with their variables. One may be named again and again, also by those that it names.
const MOST_BYTES: usize = 64 << 20;
/// What a file counts at least.
const LEAST_BYTES: usize = 16 << 10;
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// What is asked for.
#[derive(Debug, Clone)]
pub struct Request {
    /// The stack's name.
    pub name: String,
    /// Later ones go over earlier ones.
    pub files: Vec<String>,
    /// Where relative paths begin.
    pub folder: Folder,
    /// Files of variables; where none is named, `.env` if it is there.
    pub env_files: Vec<String>,
    /// The caller's, which go over those of files.
    pub environment: Variables,
    pub profiles: BTreeSet<String>,
    /// Whether variables are put in.
    pub expands: bool,
}

/// One tree out of all files.
#[derive(Debug)]
pub(super) struct Project {
    pub tree: Node,
    pub variables: Variables,
    /// Services that no asked-for profile has.
    pub left_out: BTreeSet<String>,
}

struct Loader<'a> {
    request: &'a Request,
    shelf: &'a Shelf<'a>,
    findings: &'a Findings,
    /// What is left of `MOST_BYTES`.
    room: Cell<usize>,
}

/// Files that are read together: where their paths begin and what their variables stand for.
struct Setting {
    folder: Folder,
    variables: Variables,
    /// The files that include these, or take services from them.
    within: Vec<String>,
}

/// Loads everything; what is wrong is in `findings`, what is missing on `shelf`.
pub(super) fn load(request: &Request, shelf: &Shelf<'_>, findings: &Findings) -> Project {
    let loader = Loader::new(request, shelf, findings);
    let nowhere = start_of("command line");
    let setting = Setting {
        folder: request.folder.clone(),
        variables: loader.variables(),
        within: Vec::new(),
    };
    let mut tree = loader.files(&request.files, &setting, &nowhere);
    clean(&mut tree);
    let mut profiles = request.profiles.clone();
    if profiles.is_empty() {
        profiles.extend(setting.variables.list("COMPOSE_PROFILES", ","));
    }
    let left_out = leave_out(&mut tree, &profiles);
    Project {
        tree,
        variables: setting.variables,
        left_out,
    }
}

/// The variables that the request's Compose files are interpolated with.
pub(super) fn variables(request: &Request, shelf: &Shelf<'_>, findings: &Findings) -> Variables {
    Loader::new(request, shelf, findings).variables()
}

fn start_of(file: &str) -> Place {
    Place {
        file: file.into(),
        line: 1,
    }
}

impl<'a> Loader<'a> {
    const fn new(request: &'a Request, shelf: &'a Shelf<'a>, findings: &'a Findings) -> Self {
        Self {
            request,
            shelf,
            findings,
            room: Cell::new(MOST_BYTES),
        }
    }

    fn variables(&self) -> Variables {
        let request = self.request;
        let mut variables = request.environment.clone();
        let name = [("COMPOSE_PROJECT_NAME".to_owned(), request.name.clone())];
        variables.fill_in(&name.into());
        self.with_env_files(
            &request.folder,
            variables,
            &request.env_files,
            &start_of("command line"),
        )
    }

    /// Whether so many more bytes may be read.
    fn has_room(&self, bytes: usize, place: &Place) -> bool {
        let left = self.room.get().saturating_sub(bytes.max(LEAST_BYTES));
        self.room.set(left);
        if left == 0 {
            let message = format!(
                "the files have more than {MOST_BYTES} bytes together, each counted as often as it is named"
            );
            self.findings.error(place, "", message);
        }
        left > 0
    }

    /// `variables`, and below them those of `files`.
    fn with_env_files(
        &self,
        folder: &Folder,
        mut variables: Variables,
        files: &[String],
        place: &Place,
    ) -> Variables {
        let mut found = std::collections::BTreeMap::new();
        let is_disabled = variables
            .get("COMPOSE_DISABLE_ENV_FILE")
            .is_some_and(|it| it == "1" || it.eq_ignore_ascii_case("true"));
        if files.is_empty() && !is_disabled {
            let file = folder.absolute(".env");
            if let Some(bytes) = self.shelf.file_if_there(&file, place, "", self.findings)
                && self.has_room(bytes.len(), place)
            {
                dotenv::read(&file, bytes, &variables, &mut found, self.findings);
            }
        }
        for file in files {
            let file = folder.absolute(file);
            if let Some(bytes) = self.shelf.file(&file, place, "", self.findings)
                && self.has_room(bytes.len(), place)
            {
                dotenv::read(&file, bytes, &variables, &mut found, self.findings);
            }
        }
        variables.fill_in(&found);
        variables
    }

    /// Several files over each other.
    fn files(&self, files: &[String], setting: &Setting, place: &Place) -> Node {
        let mut whole: Option<Node> = None;
        for file in files {
            let mut tree = self.file(file, setting, place);
            self.extend_all(&mut tree, file, setting, whole.as_ref());
            match &mut whole {
                None => whole = Some(tree),
                Some(whole) => merge(whole, tree),
            }
        }
        whole.unwrap_or_else(|| Node::new(place, Value::Map(Vec::new())))
    }

    /// One file, written out, with what it includes; `extends` is as it was.
    fn file(&self, file: &str, setting: &Setting, place: &Place) -> Node {
        let nothing = || Node::new(&start_of(file), Value::Map(Vec::new()));
        let bytes = self.shelf.file(file, place, "", self.findings);
        let Some(bytes) = bytes.filter(|bytes| self.has_room(bytes.len(), place)) else {
            return nothing();
        };
        let documents = yaml::documents(file, bytes).unwrap_or_else(|error| {
            self.findings.error(&error.place, "", error.message);
            Vec::new()
        });
        let documents = documents.into_iter().filter(|tree| self.is_compose(tree));
        let trees = documents.map(|tree| self.document(tree, file, setting));
        let merged = trees.reduce(|mut whole, tree| {
            merge(&mut whole, tree);
            whole
        });
        merged.unwrap_or_else(nothing)
    }

    fn document(&self, mut tree: Node, file: &str, setting: &Setting) -> Node {
        if self.request.expands {
            let mut room = self.room.get();
            for entry in tree.as_map_mut().into_iter().flatten() {
                if !entry.key.starts_with("x-") {
                    let variables = &setting.variables;
                    variables.apply(&mut entry.node, &entry.key, self.findings, &mut room);
                }
            }
            self.room.set(room);
        }
        forms::write_out(&mut tree, &setting.folder, self.findings);
        if let Some(include) = tree.take("include") {
            self.include(&mut tree, &include, file, setting);
        }
        tree
    }

    fn is_compose(&self, tree: &Node) -> bool {
        let Some(entries) = tree.as_map() else {
            let message = format!("want a map with \"services\": got {}", tree.kind());
            self.findings.error(&tree.place, "", message);
            return false;
        };
        let is_service = |entry: &&Entry| {
            !SECTIONS.contains(&entry.key.as_str())
                && !entry.key.starts_with("x-")
                && (entry.node.get("image").is_some() || entry.node.get("build").is_some())
        };
        if tree.get("services").is_none()
            && let Some(service) = entries.iter().find(is_service)
        {
            let message = "services stand below the key \"services\"; without it the file is of Compose's \
                           first version, which is not read any more";
            self.findings.error(&service.place, &service.key, message);
            return false;
        }
        true
    }
}

/// Takes out the services whose profiles nobody asked for.
fn leave_out(tree: &mut Node, profiles: &BTreeSet<String>) -> BTreeSet<String> {
    let mut left_out = BTreeSet::new();
    if let Some(services) = tree.get_mut("services").and_then(Node::as_map_mut) {
        services.retain_mut(|service| {
            let Some(own) = service.node.take("profiles") else {
                return true;
            };
            let Value::List(own) = own.value else {
                return true;
            };
            let asked = |profile: &Node| {
                let name = profile.as_text().unwrap_or_default();
                profiles.contains(name) || profiles.contains("*")
            };
            let stays = own.is_empty() || own.iter().any(asked);
            if !stays {
                left_out.insert(service.key.clone());
            }
            stays
        });
    }
    left_out
}
