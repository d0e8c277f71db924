//! Checks a template's field names without rendering it.

use crate::parse::{Base, Node, Pipeline};
use crate::{Error, Fault};

/// Checks that each field selected from the top-level data is in `known`. The bodies of `with` and
/// `range` are skipped, because `.` refers to another value there.
pub(crate) fn fields(nodes: &[Node], known: &[&str]) -> Result<(), Error> {
    for node in nodes {
        match node {
            Node::Text(_) | Node::Break | Node::Continue => {}
            Node::Print(data) | Node::Template { data, .. } => pipeline(data, known)?,
            Node::Choice {
                branches,
                otherwise,
            } => {
                for branch in branches {
                    pipeline(&branch.condition, known)?;
                    if !branch.sets_dot {
                        fields(&branch.body, known)?;
                    }
                }
                fields(otherwise, known)?;
            }
            Node::Range {
                over, otherwise, ..
            } => {
                pipeline(over, known)?;
                fields(otherwise, known)?;
            }
        }
    }
    Ok(())
}

fn pipeline(checked: &Pipeline, known: &[&str]) -> Result<(), Error> {
    let commands = checked.commands.iter();
    for operand in commands.flat_map(|it| std::iter::once(&it.head).chain(&it.arguments)) {
        match (&operand.base, operand.fields.first()) {
            (Base::Pipeline(inner), _) => pipeline(inner, known)?,
            (Base::Dot, Some(field)) if !known.contains(&field.as_str()) => {
                return Err(Fault::no_field(field, known.iter().copied()).at(&checked.action));
            }
            _ => {}
        }
    }
    Ok(())
}
