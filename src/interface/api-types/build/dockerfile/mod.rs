//! Finds the images that a Dockerfile reads. The client orders builds by them, and the builder pins
//! them. Also finds what it takes from its context, and where it puts that.
//! Reporting mistakes in the file is left to the engine.

mod expand;
mod instructions;
mod reads;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

use swarmr_spec::image;

use self::expand::expand;
use self::instructions::{Word, instructions};
pub use self::reads::{ContextPath, ContextReads};
use super::BuildRequest;

/// The place where `FROM`, `COPY --from` or `RUN --mount` names an image or an additional context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// In the form of [`context_name`], with its arguments expanded.
    pub name: String,
    span: Range<usize>,
}

/// What a Dockerfile needs from outside itself.
#[derive(Debug, Default)]
pub struct Inputs {
    /// The references of the target and of the stages that it uses, in the order of the file.
    pub references: Vec<Reference>,
    /// The stages whose place an additional context takes.
    pub replaced_stages: Vec<String>,
    /// Those of the target and of the stages that it uses.
    pub reads: ContextReads,
}

struct Stage {
    name: Option<String>,
    base: Word,
    /// What its instructions copy from or mount.
    sources: Vec<Word>,
    reads: ContextReads,
}

/// Returns the form in which BuildKit compares the names of images and additional contexts.
pub fn context_name(name: &str) -> String {
    if name.contains('@') {
        return name.to_owned();
    }
    let name = image::familiar(name);
    name.strip_suffix(":latest").unwrap_or(&name).to_owned()
}

impl Inputs {
    /// `architecture` is the builder's, as images name it.
    pub fn of(dockerfile: &[u8], request: &BuildRequest, architecture: &str) -> Self {
        let stages = stages(dockerfile, request, architecture);
        let numbered = stages.iter().enumerate();
        let by_name: BTreeMap<&str, usize> = numbered
            .filter_map(|(index, stage)| Some((stage.name.as_deref()?, index)))
            .collect();
        let find = |name: &str| by_name.get(name.to_lowercase().as_str()).copied();
        let target = find(&request.target).or(stages.len().checked_sub(1));

        let mut inputs = Self::default();
        let mut pending = Vec::from_iter(target);
        let mut seen = BTreeSet::new();
        while let Some(index) = pending.pop() {
            let Some(stage) = stages.get(index).filter(|_| seen.insert(index)) else {
                continue;
            };
            if let Some(name) = &stage.name
                && request.contexts.contains_key(name)
            {
                inputs.replaced_stages.push(name.clone());
                continue;
            }
            inputs.reads.extend(&stage.reads);
            match find(&stage.base.text).filter(|base| *base < index) {
                Some(base) => pending.push(base),
                None => inputs.add(&stage.base),
            }
            for source in &stage.sources {
                match source.text.parse().ok().or_else(|| find(&source.text)) {
                    Some(source) => pending.push(source),
                    None => inputs.add(source),
                }
            }
        }
        inputs.references.sort_by_key(|it| it.span.start);
        inputs
    }

    fn add(&mut self, word: &Word) {
        if word.text != "scratch" && image::check_reference(&word.text).is_ok() {
            self.references.push(Reference {
                name: context_name(&word.text),
                span: word.span.clone(),
            });
        }
    }

    /// Returns the Dockerfile from which these were read, with `images` in place of their keys.
    pub fn substitute(&self, dockerfile: &[u8], images: &BTreeMap<String, String>) -> Vec<u8> {
        let mut result = Vec::new();
        let mut copied = 0;
        for reference in &self.references {
            if let Some(image) = images.get(&reference.name) {
                result.extend_from_slice(&dockerfile[copied..reference.span.start]);
                result.extend_from_slice(image.as_bytes());
                copied = reference.span.end;
            }
        }
        result.extend_from_slice(&dockerfile[copied..]);
        result
    }
}

/// Returns the directories to which the target's image copies the whole context, as with `COPY . .`.
/// Leaves out those that depend on the working directory of a base image.
pub fn source_directories(dockerfile: &[u8], target: &str) -> Vec<PathBuf> {
    #[derive(Clone, Default)]
    struct Layout {
        working_directory: PathBuf,
        sources: Vec<PathBuf>,
    }

    let mut finished: BTreeMap<String, Layout> = BTreeMap::new();
    let mut name: Option<String> = None;
    let mut layout = Layout::default();
    let target = target.to_lowercase();
    for instruction in instructions(dockerfile) {
        let operands: Vec<String> = instruction.operands().map(|it| it.text).collect();
        match (instruction.keyword().as_str(), operands.as_slice()) {
            ("FROM", _) if name.as_ref() == Some(&target) => break,
            ("FROM", [base, rest @ ..]) => {
                finished.extend(name.take().map(|name| (name, layout.clone())));
                name = rest.last().map(|it| it.to_lowercase());
                let base = finished.get(&base.to_lowercase());
                layout = base.cloned().unwrap_or_default();
            }
            // A variable may stand for an absolute path.
            ("WORKDIR", [path]) if path.starts_with(['$', '"']) => {
                layout.working_directory = PathBuf::new();
            }
            ("WORKDIR", [path]) => layout.working_directory.push(path),
            ("COPY" | "ADD", [source, path])
                if matches!(source.as_str(), "." | "./")
                    && instruction.sources().is_empty()
                    && !path.starts_with(['$', '"']) =>
            {
                let path = layout.working_directory.join(path);
                let is_known = path.has_root() && !path.iter().any(|it| it == "..");
                layout
                    .sources
                    .extend(is_known.then(|| path.components().collect::<PathBuf>()));
            }
            _ => {}
        }
    }
    layout.sources
}

fn stages(dockerfile: &[u8], request: &BuildRequest, architecture: &str) -> Vec<Stage> {
    let mut args = platform_args(request, architecture);
    let mut stages: Vec<Stage> = Vec::new();
    for instruction in instructions(dockerfile) {
        let mut operands = instruction.operands();
        match (instruction.keyword().as_str(), stages.last_mut()) {
            ("FROM", _) => {
                if let Some(mut base) = operands.next() {
                    base.text = expand(&base.text, &args);
                    stages.push(Stage {
                        name: operands.nth(1).map(|it| it.text.to_lowercase()),
                        base,
                        sources: Vec::new(),
                        reads: ContextReads::default(),
                    });
                }
            }
            // `FROM` sees only the arguments that precede all stages.
            ("ARG", None) => {
                for operand in operands {
                    let mut parts = operand.text.splitn(2, '=');
                    let name = parts.next().unwrap_or_default();
                    let default = parts.next().map(|it| expand(it, &args));
                    if let Some(value) = request.args.get(name).cloned().or(default) {
                        args.insert(name.to_owned(), value);
                    }
                }
            }
            (keyword, Some(stage)) => {
                if matches!(keyword, "COPY" | "RUN") {
                    stage.sources.extend(instruction.sources());
                }
                stage.reads.add(&instruction);
            }
            _ => {}
        }
    }
    stages
}

/// Returns the arguments that need no declaration, such as `TARGETARCH`.
fn platform_args(request: &BuildRequest, architecture: &str) -> BTreeMap<String, String> {
    let builder = format!("linux/{architecture}");
    let target = match request.platform.as_str() {
        "" => builder.as_str(),
        platform => platform,
    };
    let mut args = BTreeMap::new();
    for (prefix, platform) in [("BUILD", builder.as_str()), ("TARGET", target)] {
        let values = std::iter::once(platform).chain(platform.split('/'));
        for (suffix, value) in ["PLATFORM", "OS", "ARCH", "VARIANT"].iter().zip(values) {
            let name = format!("{prefix}{suffix}");
            let value = request.args.get(&name).map_or(value, String::as_str);
            args.insert(name, value.to_owned());
        }
    }
    args
}
