//! Converts a deployed stack again, for a caller that has only what its release has kept. What came from
//! other files stays as that release had it, as long as the reference to it is unchanged.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::namespace::qualify;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{ContainerSpec, ServiceSpec, image};

use crate::application::Application;
use crate::convert::{self, Stack, StackFile};
use crate::file_set::{FileSet, Files};
use crate::finding::Findings;
use crate::inputs::{entries, named_items, paths_of};
use crate::load::{self, Project, Request};
use crate::node::{Entry, Node, Value, path};
use crate::variables::Variables;
use crate::{IndexedServices, Outcome, REDACTED_VARIABLE, finish, selection, yaml};

/// A placeholder for the inline content of a secret, which a release does not store.
const REDACTED: &str = "(the content of this secret is not stored)";

impl Variables {
    /// Lets the files of a release load, so that [`convert_again`] can keep their inline secrets.
    pub fn allow_redacted_secrets(&mut self) {
        self.0
            .insert(REDACTED_VARIABLE.to_owned(), REDACTED.to_owned());
    }
}

/// A stack as it is deployed.
#[derive(Debug, Clone, Default)]
pub struct Deployed {
    /// The files that its release has kept.
    pub files: Files,
    /// The shell's variables of that release. `None` if it has kept no inputs.
    pub variables: Option<Variables>,
    /// Whether the cluster has undone the release, and with it the new content of its secrets and configs.
    pub was_rolled_back: bool,
    /// The specs of the release.
    pub services: Vec<ServiceSpec>,
    /// The arguments of [`Stack::qualify`].
    pub namespace: String,
    pub shared_networks: Vec<String>,
}

/// The result of [`convert_again`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Redeployment {
    /// Already in its namespace.
    pub stack: Stack,
    /// One sentence for each thing that stays as it is deployed.
    pub kept: Vec<String>,
}

/// Converts `files`, which are edited versions of those in `deployed`.
pub fn convert_again(
    request: &Request,
    files: &Files,
    deployed: &Deployed,
) -> Outcome<Redeployment> {
    finish(files, |file_set, findings| {
        convert_files(request, file_set, findings, deployed)
    })
}

fn convert_files(
    request: &Request,
    file_set: &FileSet<'_>,
    findings: &Findings,
    deployed: &Deployed,
) -> Redeployment {
    let (mut project, sources) = load::load_with_sources(request, file_set, findings);
    if file_set.has_pending_reads() {
        return Redeployment::default();
    }
    let old_files = FileSet::new(&deployed.files);
    let mut old_request = request.clone();
    if let Some(variables) = &deployed.variables {
        old_request.environment = variables.clone();
    }
    let (before, old_sources) =
        load::load_with_sources(&old_request, &old_files, &Findings::default());
    let new_mounts = &sources.relative_mounts - &old_sources.relative_mounts;
    refuse_mounts(&project.tree, &new_mounts, findings);
    let mut kept = Vec::new();
    keep_pairs(
        &mut project.tree,
        &before.tree,
        &request.name,
        deployed,
        &mut kept,
    );
    let mut kept_files = Vec::new();
    for kind in [FileKind::Secret, FileKind::Config] {
        let names = make_external(&mut project, &before, kind, &request.name, deployed);
        let names = names.iter().map(|name| qualify(&deployed.namespace, name));
        kept_files.push((kind, Vec::from_iter(names)));
    }
    let selected = project.tree.take(selection::KEY);
    let application = Application::of_release(request, deployed);
    let written = project.tree.clone();
    if let Some(application) = &application {
        application.set_defaults(&mut project.tree, &sources, request, findings);
    }
    let mut stack = convert::convert(&request.name, project, file_set, findings);
    if let Some(application) = &application {
        application.check(&stack, &written, findings);
    }
    stack.qualify(&deployed.namespace, &deployed.shared_networks);
    if let Some(list) = selected {
        let names = selection::names(&list);
        if let Err(message) = stack.select(&names, &deployed.services) {
            findings.error(&list.place, selection::KEY, message);
        } else if !stack.unselected.is_empty() {
            kept.push(format!(
                "the services that {} do not need stay as they are, because of {}",
                names.join(", "),
                selection::KEY
            ));
        }
    }
    for (kind, names) in kept_files {
        for name in keep_files(&mut stack, kind, &names, &deployed.services) {
            kept.push(format!("{} {name} keeps its deployed content", kind.word()));
        }
    }
    keep_built_images(&mut stack, &deployed.services);
    Redeployment { stack, kept }
}

/// A relative path is one of the user's computer, which the nodes would take for one of their own.
fn refuse_mounts(tree: &Node, relative: &BTreeSet<String>, findings: &Findings) {
    for service in entries(tree, "services") {
        let sources = named_items(&service.node, "volumes", "source");
        if let Some(volumes) = service.node.get("volumes")
            && sources.iter().any(|source| relative.contains(*source))
        {
            let message = "a relative path needs the project's directory. Deploy from there, or use a volume, \
                           a config, or an absolute path on the nodes";
            let key = format!("services.{}.volumes", service.key);
            findings.error(&volumes.place, &key, message);
        }
    }
}

/// A key that names files of `NAME=VALUE` lines.
struct PairFiles {
    key: &'static str,
    /// The key whose pairs override those of the files.
    inline_key: &'static str,
    deployed: fn(&ContainerSpec) -> Vec<(&str, &str)>,
}

const PAIR_FILES: [PairFiles; 2] = [
    PairFiles {
        key: "env_file",
        inline_key: "environment",
        deployed: variables,
    },
    PairFiles {
        key: "label_file",
        inline_key: "labels",
        deployed: labels,
    },
];

fn variables(container: &ContainerSpec) -> Vec<(&str, &str)> {
    let entries = container.env.iter();
    entries.filter_map(|it| it.split_once('=')).collect()
}

fn labels(container: &ContainerSpec) -> Vec<(&str, &str)> {
    let labels = container.labels.iter();
    labels
        .map(|(key, value)| (key.as_str(), value.as_str()))
        .collect()
}

/// Replaces the env and label files that the release has not kept with the deployed pairs.
fn keep_pairs(
    tree: &mut Node,
    before: &Node,
    stack: &str,
    deployed: &Deployed,
    kept: &mut Vec<String>,
) {
    let old_services = before.get("services").map(Node::by_key).unwrap_or_default();
    let specs = IndexedServices::new(&deployed.services);
    let services = tree.get_mut("services").and_then(Node::as_map_mut);
    for service in services.into_iter().flatten() {
        let name = &service.key;
        let Some(old) = old_services.get(name.as_str()) else {
            continue;
        };
        let Some(container) = specs.container(stack, name) else {
            continue;
        };
        for files in &PAIR_FILES {
            let paths = paths_of(&service.node, files.key);
            let is_at_hand = paths.iter().all(|it| deployed.files.contains_key(*it));
            if !is_at_hand && is_unchanged(&service.node, old, files.key) {
                files.replace(&mut service.node, old, container);
                kept.push(format!(
                    "service {name} keeps the deployed values of its {}; override them in \"{}\"",
                    files.key, files.inline_key
                ));
            }
        }
    }
}

impl PairFiles {
    fn replace(&self, service: &mut Node, old: &Node, container: &ContainerSpec) {
        drop(service.take(self.key));
        let place = service.place.clone();
        let inline = service.take(self.inline_key);
        let inline = inline.filter(|it| it.value != Value::Null);
        let mut inline = inline.unwrap_or_else(|| Node::new(&place, Value::Map(Vec::new())));
        if let Some(entries) = inline.as_map_mut() {
            // A pair that was inline before did not come from the files, so it can be removed.
            let old_entries = old.get(self.inline_key).and_then(Node::as_map);
            let written = old_entries.into_iter().flatten().chain(entries.iter());
            let written: BTreeSet<String> = written.map(|it| it.key.clone()).collect();
            for (name, value) in (self.deployed)(container) {
                if !written.contains(name) {
                    entries.push(Entry::new(name, Node::text(&place, value)));
                }
            }
        }
        if let Some(entries) = service.as_map_mut() {
            entries.push(Entry::new(self.inline_key, inline));
        }
    }
}

/// Returns whether both maps have `key`, with the same value.
fn is_unchanged(new: &Node, old: &Node, key: &str) -> bool {
    let values = new.get(key).zip(old.get(key));
    values.is_some_and(|(new, old)| yaml::write(new) == yaml::write(old))
}

/// Declares as external the secrets or configs whose content is not at hand, and those in use whose
/// content is as before, so that a rotation lasts. Returns their names.
fn make_external(
    project: &mut Project,
    before: &Project,
    kind: FileKind,
    stack: &str,
    deployed: &Deployed,
) -> Vec<String> {
    let section = format!("{}s", kind.word());
    let mut names = Vec::new();
    let is_comparable = deployed.variables.is_some() && !deployed.was_rolled_back;
    let in_use = generations_in_use(&deployed.services, kind);
    let old_definitions = before
        .tree
        .get(&section)
        .map(Node::by_key)
        .unwrap_or_default();
    let definitions = project.tree.get_mut(&section).and_then(Node::as_map_mut);
    for entry in definitions.into_iter().flatten() {
        let old = old_definitions.get(entry.key.as_str()).copied();
        let node = &mut entry.node;
        let name = node.get("name").and_then(Node::as_text);
        let name = name.map_or_else(|| format!("{stack}_{}", entry.key), str::to_owned);
        let qualified = qualify(&deployed.namespace, &name);
        let is_kept = |key: &str| old.is_some_and(|old| is_unchanged(node, old, key));
        let at = path(&section, &entry.key);
        let value = project.contents.get(&at);
        let is_as_before = is_comparable
            && old.is_some_and(|old| yaml::write(old) == yaml::write(node))
            && value == before.contents.get(&at)
            && in_use.contains_key(&qualified);
        let content = node.get("content").and_then(Node::as_text);
        // Empty content that was not edited comes from a variable that has no value here.
        let keeps_content = is_kept("content") && (is_as_before || content == Some(""));
        let source = if content == Some(REDACTED) || keeps_content {
            "content"
        } else if is_kept("file") {
            "file"
        } else if is_kept("environment") && (is_as_before || value.is_none()) {
            "environment"
        } else {
            continue;
        };
        drop(node.take(source));
        drop(node.take("name"));
        drop(node.take("external"));
        if let Some(entries) = node.as_map_mut() {
            entries.push(Entry::new("external", Node::plain(&entry.place, "true")));
            entries.push(Entry::new("name", Node::text(&entry.place, name.as_str())));
        }
        names.push(name);
    }
    names
}

/// The object that a secret or config of the files stands for.
struct KeptFile {
    name: String,
    id: Option<FileId>,
}

/// Points the stack at the generations of secrets or configs that its services use, which after a
/// rollback are not the newest ones. Returns those of `names` that the stack refers to at all.
fn keep_files<'a>(
    stack: &mut Stack,
    kind: FileKind,
    names: &'a [String],
    deployed: &[ServiceSpec],
) -> Vec<&'a String> {
    let mut used = BTreeSet::from_iter(references(&stack.services, kind));
    if kind == FileKind::Secret {
        let routes = stack.selector_services.iter().flat_map(|it| &it.routes);
        used.extend(routes.flat_map(HttpRoute::secrets).map(str::to_owned));
    }
    let in_use = generations_in_use(deployed, kind);
    // A rotation skips jobs, so they may still have the version that it has replaced.
    let services = deployed.iter().filter(|spec| !spec.mode.is_job());
    let mut ids = BTreeMap::new();
    for file in services
        .flat_map(ServiceSpec::files)
        .filter(|it| it.kind == kind)
    {
        ids.entry(file.name).or_insert(file.id);
    }
    let mut kept = BTreeMap::new();
    for base in names {
        let name = in_use.get(base).unwrap_or(base).clone();
        let id = ids.get(&name).copied();
        kept.insert(base.as_str(), KeptFile { name, id });
    }
    rename_all(stack, kind, &kept);
    let files = match kind {
        FileKind::Secret => &mut stack.secrets,
        FileKind::Config => &mut stack.configs,
    };
    files.retain_mut(|file| match kept.get(file.name.as_str()) {
        // The deployment looks up its ID.
        Some(KeptFile { name, id: None }) if used.contains(&file.name) => {
            file.name.clone_from(name);
            true
        }
        Some(_) => false,
        None => true,
    });
    names.iter().filter(|name| used.contains(*name)).collect()
}

/// Returns the first generation that services refer to of each secret or config, by the name in the files.
fn generations_in_use(services: &[ServiceSpec], kind: FileKind) -> BTreeMap<String, String> {
    let mut in_use = BTreeMap::new();
    for name in references(services, kind) {
        for base in StackFile::bases(&name) {
            in_use
                .entry(base.to_owned())
                .or_insert_with(|| name.clone());
        }
    }
    in_use
}

/// Returns the names of the secrets or configs that services refer to.
fn references(services: &[ServiceSpec], kind: FileKind) -> Vec<String> {
    let mut names = Vec::new();
    for spec in services {
        let mounted = spec.container_specs().flat_map(|it| it.written_files());
        let mounted = mounted.filter_map(|(_, reference)| kind.name_in(reference));
        names.extend(mounted.map(str::to_owned));
        let values = spec.value_refs().filter(|it| it.kind == kind);
        names.extend(values.map(|it| it.name.clone()));
        if kind == FileKind::Secret {
            let routes = spec.routes();
            names.extend(
                routes
                    .iter()
                    .flat_map(HttpRoute::secrets)
                    .map(str::to_owned),
            );
        }
    }
    names
}

fn rename_all(stack: &mut Stack, kind: FileKind, kept: &BTreeMap<&str, KeptFile>) {
    let of_route = |name: &str| {
        let file = kept.get(name).filter(|_| kind == FileKind::Secret)?;
        Some(file.name.clone())
    };
    for route in stack
        .selector_services
        .iter_mut()
        .flat_map(|it| &mut it.routes)
    {
        route.rename_secrets(of_route);
    }
    for spec in &mut stack.services {
        spec.rename_route_secrets(of_route);
        for reference in spec.value_refs_mut() {
            if reference.kind == kind
                && let Some(file) = kept.get(reference.name.as_str())
            {
                reference.name.clone_from(&file.name);
            }
        }
        for (_, reference) in spec
            .container_specs_mut()
            .flat_map(|it| it.written_files_mut())
        {
            if let Some(file) = kind.name_in(reference).and_then(|name| kept.get(name)) {
                kind.set_name(reference, &file.name);
                kind.set_id(
                    reference,
                    &file.id.map(|it| it.to_string()).unwrap_or_default(),
                );
            }
        }
    }
}

/// Keeps a deployment from resolving the name of a built image that the stack already runs, because
/// the name may have moved to a later build.
fn keep_built_images(stack: &mut Stack, deployed: &[ServiceSpec]) {
    let containers = deployed.iter().flat_map(ServiceSpec::container_specs);
    let pinned = containers.filter(|it| it.image.contains('@'));
    let pinned: BTreeSet<String> = pinned.map(|it| image::familiar(&it.image)).collect();
    for build in &mut stack.builds {
        if pinned.contains(&image::familiar(&build.image)) {
            build.is_named = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{Mode, SecretId};

    use super::*;
    use crate::{Content, Folder};

    const FILE: &str = "\
services:
  web:
    image: web:1
    env_file: web.env
    environment: {MODE: live, OLD: '1'}
    secrets: [key]
secrets:
  key: {file: key.txt}
  unused: {file: unused.txt}
";

    fn rename(stack: &mut Stack, kind: FileKind, from: &str, to: &str, id: Option<FileId>) {
        let name = to.to_owned();
        rename_all(stack, kind, &[(from, KeptFile { name, id })].into());
    }

    fn request() -> Request {
        Request {
            name: "s".to_owned(),
            files: vec!["/app/compose.yaml".to_owned()],
            folder: Folder {
                path: "/app".to_owned(),
                home: None,
            },
            env_files: Vec::new(),
            environment: Variables::default(),
            profiles: BTreeSet::new(),
            expands: true,
        }
    }

    fn files(contents: &[(&str, &str)]) -> Files {
        let mut files = Files::from([("/app/.env".to_owned(), Content::Missing)]);
        for (name, text) in contents {
            files.insert(
                format!("/app/{name}"),
                Content::Bytes(text.as_bytes().to_vec()),
            );
        }
        files
    }

    /// Returns `FILE` as deployed, with the second generation of its secret.
    fn deployed() -> Deployed {
        let all = files(&[
            ("compose.yaml", FILE),
            ("web.env", "TOKEN='a $b'\nLEVEL=info\n"),
            ("key.txt", "secret"),
            ("unused.txt", "other"),
        ]);
        let Outcome::Made(mut stack, _) = crate::convert(&request(), &all) else {
            panic!("the file does not convert");
        };
        let id = FileId::Secret(SecretId::from_bits(7));
        rename(&mut stack, FileKind::Secret, "s_key", "s_key.2", Some(id));
        Deployed {
            files: files(&[("compose.yaml", FILE)]),
            services: stack.services,
            ..Deployed::default()
        }
    }

    fn again(file: &str) -> Outcome<Redeployment> {
        convert_again(&request(), &files(&[("compose.yaml", file)]), &deployed())
    }

    #[test]
    fn unchanged_files_give_the_deployed_specs() {
        let Outcome::Made(result, _) = again(FILE) else {
            panic!("{:?}", again(FILE));
        };
        assert_eq!(result.stack.services, deployed().services);
        assert_eq!(result.stack.secrets, []);
        assert_eq!(result.kept.len(), 2, "{:?}", result.kept);
    }

    #[test]
    fn a_job_does_not_bring_back_the_old_version_of_a_rotated_secret() {
        let mut deployed = deployed();
        let mut old = Stack {
            services: deployed.services.clone(),
            ..Stack::default()
        };
        let id = FileId::Secret(SecretId::from_bits(6));
        rename(&mut old, FileKind::Secret, "s_key.2", "s_key.2", Some(id));
        let mut job = old.services.remove(0);
        job.name = "s_migrate".to_owned();
        job.mode = Mode::ReplicatedJob(Default::default());
        deployed.services.insert(0, job);
        let outcome = convert_again(&request(), &files(&[("compose.yaml", FILE)]), &deployed);
        let Outcome::Made(result, _) = outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(result.stack.services[0], deployed.services[1]);
    }

    #[test]
    fn inline_variables_can_be_removed_and_override_kept_ones() {
        let file = FILE.replace("OLD: '1'", "LEVEL: debug");
        let Outcome::Made(result, _) = again(&file) else {
            panic!("{:?}", again(&file));
        };
        assert_eq!(
            result.stack.services[0].task_template.container_spec.env,
            ["LEVEL=debug", "MODE=live", "TOKEN=a $b"]
        );
    }

    #[test]
    fn only_the_deployed_name_of_a_built_image_is_not_resolved() {
        let mut deployed = deployed();
        let container = &mut deployed.services[0].task_template.container_spec;
        container.image = format!("web:1@sha256:{}", "ab".repeat(32));
        for (image, is_resolved) in [("web:1", false), ("web:2", true)] {
            let file = FILE.replace("web:1", &format!("{image}\n    build: ."));
            let outcome = convert_again(&request(), &files(&[("compose.yaml", &file)]), &deployed);
            let Outcome::Made(result, _) = outcome else {
                panic!("{outcome:?}");
            };
            assert_eq!(result.stack.builds[0].is_named, is_resolved, "{image}");
        }
    }

    #[test]
    fn a_changed_reference_needs_its_file() {
        for name in ["web.env", "key.txt"] {
            let wanted = BTreeSet::from(["/app/new".to_owned()]);
            assert_eq!(again(&FILE.replace(name, "new")), Outcome::Wants(wanted));
        }
    }
}
