//! The paths that instructions take from build contexts, and the commands that may then use them.

use super::context_name;
use super::instructions::Instruction;

/// A source of `COPY`, `ADD` or a bind mount of `RUN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContextPath {
    /// The stage, image or additional context, in the form of [`context_name`]. `None` is the main context.
    pub from: Option<String>,
    /// It may have wildcards. Arguments are not expanded.
    pub pattern: String,
}

#[derive(Debug, Default)]
pub struct ContextReads {
    pub paths: Vec<ContextPath>,
    /// The text of each `RUN`, `CMD` and `ENTRYPOINT`, without flags and here-documents.
    pub commands: Vec<String>,
}

impl ContextReads {
    pub(super) fn add(&mut self, instruction: &Instruction) {
        let operands = Vec::from_iter(instruction.operands().map(|it| it.text));
        match instruction.keyword().as_str() {
            "COPY" | "ADD" => {
                let from = instruction
                    .sources()
                    .first()
                    .map(|it| context_name(&it.text));
                let mut patterns: Vec<String> =
                    serde_json::from_str(&operands.join(" ")).unwrap_or(operands);
                // The last one is the destination.
                patterns.pop();
                self.paths
                    .extend(patterns.iter().map(|pattern| ContextPath {
                        from: from.clone(),
                        pattern: unquoted(pattern),
                    }));
            }
            "RUN" | "CMD" | "ENTRYPOINT" => {
                self.paths
                    .extend(instruction.flags().filter_map(|it| bind_mount(&it.text)));
                self.commands.push(operands.join(" "));
            }
            _ => {}
        }
    }

    pub(super) fn extend(&mut self, other: &Self) {
        self.paths.extend_from_slice(&other.paths);
        self.commands.extend_from_slice(&other.commands);
    }
}

fn bind_mount(flag: &str) -> Option<ContextPath> {
    let fields = unquoted(flag.strip_prefix("--mount=")?);
    let value = |key: &str| {
        let mut pairs = fields.split(',').filter_map(|field| field.split_once('='));
        pairs.find(|pair| pair.0 == key).map(|pair| pair.1)
    };
    if value("type").is_some_and(|kind| kind != "bind") {
        return None;
    }
    Some(ContextPath {
        from: value("from").map(context_name),
        pattern: value("source").or(value("src")).unwrap_or(".").to_owned(),
    })
}

fn unquoted(word: &str) -> String {
    word.replace(['"', '\''], "")
}
