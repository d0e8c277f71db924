//! Evaluates the syntax tree of a template.

use std::ops::Range;

use crate::parse::{Base, Branch, Command, MAX_DEPTH, Node, Operand, Pipeline, Tree};
use crate::{Environment, Error, Fault, FaultKind, Limits, Value, functions};

pub(crate) fn render(
    tree: &Tree,
    data: &Value,
    environment: Environment<'_>,
) -> Result<String, Error> {
    let mut evaluator = Evaluator {
        tree,
        environment,
        left: environment.limits,
        output: String::new(),
        variables: vec![("", data.clone())],
        action: 0..0,
        depth: 0,
    };
    match evaluator.block(&tree.main, data) {
        Ok(_) => Ok(evaluator.output),
        Err(fault) => Err(fault.at(&evaluator.action)),
    }
}

/// The control flow after a list of nodes: proceed, or `break` or `continue` the enclosing loop.
#[derive(PartialEq, Eq)]
enum Flow {
    Next,
    Break,
    Continue,
}

struct Evaluator<'a> {
    tree: &'a Tree,
    environment: Environment<'a>,
    left: Limits,
    output: String,
    /// The variables in scope, innermost last. The first is `$`, the template's top-level data.
    variables: Vec<(&'a str, Value)>,
    /// Byte range of the action being evaluated, for error positions.
    action: Range<usize>,
    depth: usize,
}

fn spend(left: &mut usize, amount: usize, limit: usize, unit: &str) -> Result<(), Fault> {
    let exceeded =
        || FaultKind::Limit.with(format!("the template exceeds the limit of {limit} {unit}"));
    *left = left.checked_sub(amount).ok_or_else(exceeded)?;
    Ok(())
}

impl<'a> Evaluator<'a> {
    fn step(&mut self, count: usize) -> Result<(), Fault> {
        spend(
            &mut self.left.steps,
            count,
            self.environment.limits.steps,
            "steps",
        )
    }

    fn work(&mut self, bytes: usize) -> Result<(), Fault> {
        spend(
            &mut self.left.work_bytes,
            bytes,
            self.environment.limits.work_bytes,
            "bytes of text",
        )
    }

    fn write(&mut self, text: &str) -> Result<(), Fault> {
        let limit = self.environment.limits.output_bytes;
        spend(
            &mut self.left.output_bytes,
            text.len(),
            limit,
            "bytes of output",
        )?;
        self.output.push_str(text);
        Ok(())
    }

    /// Runs `inner` in a nested scope, and drops the variables that it declared afterwards.
    fn scoped<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T, Fault>) -> Result<T, Fault> {
        // The parser limits nested blocks, but not recursion through `{{template}}` calls.
        if self.depth > 2 * MAX_DEPTH {
            return Err(FaultKind::Limit.with("template calls are nested too deeply"));
        }
        let declared = self.variables.len();
        self.depth += 1;
        let result = inner(self);
        self.depth -= 1;
        self.variables.truncate(declared);
        result
    }

    fn block(&mut self, nodes: &'a [Node], dot: &Value) -> Result<Flow, Fault> {
        for node in nodes {
            let flow = self.node(node, dot)?;
            if flow != Flow::Next {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    fn node(&mut self, node: &'a Node, dot: &Value) -> Result<Flow, Fault> {
        self.step(1)?;
        match node {
            Node::Text(text) => self.write(text)?,
            Node::Print(pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                if pipeline.variables.is_empty() {
                    self.write(&value.to_string())?;
                }
            }
            Node::Choice {
                branches,
                otherwise,
            } => return self.scoped(|it| it.choice(branches, otherwise, dot)),
            Node::Range {
                over,
                body,
                otherwise,
            } => return self.scoped(|it| it.range(over, body, otherwise, dot)),
            Node::Template { name, data } => {
                let data = self.pipeline(data, dot)?;
                let unknown =
                    || FaultKind::Unknown.with(format!("template {name:?} is not defined"));
                let nodes = self.tree.named.get(name).ok_or_else(unknown)?;
                let outer = std::mem::replace(&mut self.variables, vec![("", data.clone())]);
                self.scoped(|it| it.block(nodes, &data))?;
                self.variables = outer;
            }
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
        }
        Ok(Flow::Next)
    }

    fn choice(
        &mut self,
        branches: &'a [Branch],
        otherwise: &'a [Node],
        dot: &Value,
    ) -> Result<Flow, Fault> {
        for branch in branches {
            let value = self.pipeline(&branch.condition, dot)?;
            if value.is_true() {
                return self.block(&branch.body, if branch.sets_dot { &value } else { dot });
            }
        }
        self.block(otherwise, dot)
    }

    fn range(
        &mut self,
        over: &'a Pipeline,
        body: &'a [Node],
        otherwise: &'a [Node],
        dot: &Value,
    ) -> Result<Flow, Fault> {
        let collection = self.pipeline(over, dot)?;
        let items: Box<dyn Iterator<Item = (Value, Value)>> = match collection.plain() {
            Value::Missing | Value::Nil => Box::new(std::iter::empty()),
            Value::List(items) => Box::new((0_usize..).map(Value::from).zip(items.iter().cloned())),
            Value::Map(map) => Box::new(
                map.entries
                    .iter()
                    .map(|(key, it)| (key.as_str().into(), it.clone())),
            ),
            Value::Int(count) => Box::new((0..*count).map(|it| (Value::Int(it), Value::Int(it)))),
            other => {
                return Err(FaultKind::Arguments
                    .with(format!("range can't iterate over a {}", other.type_name())));
            }
        };
        let mut items = items.peekable();
        if items.peek().is_none() {
            return self.block(otherwise, dot);
        }
        let declared = self.variables.len();
        for (key, item) in items {
            self.step(1)?;
            for (name, value) in over.variables.iter().rev().zip([item.clone(), key]) {
                *self.variable(name)? = value;
            }
            let flow = self.block(body, &item)?;
            self.variables.truncate(declared);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::Next)
    }

    fn pipeline(&mut self, pipeline: &'a Pipeline, dot: &Value) -> Result<Value, Fault> {
        self.action = pipeline.action.clone();
        let mut piped = None;
        for command in &pipeline.commands {
            piped = Some(self.command(command, dot, piped)?);
        }
        let value = piped.unwrap_or(Value::Missing);
        for name in &pipeline.variables {
            if pipeline.declares {
                self.variables.push((name, value.clone()))
            } else {
                *self.variable(name)? = value.clone();
            }
        }
        Ok(value)
    }

    fn command(
        &mut self,
        command: &'a Command,
        dot: &Value,
        piped: Option<Value>,
    ) -> Result<Value, Fault> {
        // `and` and `or` short-circuit, so `and .A .A.B` does not evaluate `.A.B` if `.A` is nil.
        let decides = match &command.head.base {
            Base::Function(name) if name == "and" || name == "or" => Some(name == "or"),
            _ => None,
        };
        let mut arguments = Vec::new();
        for argument in &command.arguments {
            let value = self.operand(argument, dot, &[])?;
            if decides == Some(value.is_true()) {
                return Ok(value);
            }
            arguments.push(value);
        }
        arguments.extend(piped);
        self.operand(&command.head, dot, &arguments)
    }

    /// Evaluates an operand such as `.A.B`. Any `arguments` are passed to its last element, which
    /// must be a function or a method.
    fn operand(
        &mut self,
        operand: &'a Operand,
        dot: &Value,
        arguments: &[Value],
    ) -> Result<Value, Fault> {
        self.step(1 + operand.fields.len())?;
        let mut arguments = Some(arguments);
        let mut arguments_if = |is_last: bool| arguments.take_if(|_| is_last).unwrap_or_default();
        let mut value = match &operand.base {
            Base::Dot => dot.clone(),
            Base::Variable(name) => self.variable(name)?.clone(),
            Base::Literal(literal) => {
                let value = Value::from(literal);
                self.work(value.size())?;
                value
            }
            Base::Pipeline(pipeline) => self.pipeline(pipeline, dot)?,
            Base::Function(name) => self.call(name, arguments_if(operand.fields.is_empty()))?,
        };
        for (index, name) in operand.fields.iter().enumerate() {
            value = match value.field(name)? {
                Value::Method(method) => method(arguments_if(index + 1 == operand.fields.len()))?,
                field => field,
            };
        }
        match arguments {
            None | Some([]) => Ok(value),
            Some(_) => {
                Err(FaultKind::Arguments.with("only a function can take arguments or follow |"))
            }
        }
    }

    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, Fault> {
        // These functions do not copy or scan their arguments, so they use none of `work_bytes`.
        let selects = matches!(name, "and" | "or" | "not" | "len" | "index");
        for argument in arguments.iter().filter(|_| !selects) {
            self.work(argument.size())?;
        }
        let value = match (self.environment.call)(name, arguments) {
            Some(result) => result?,
            None => functions::call(name, arguments, self.left.work_bytes)?,
        };
        if !selects {
            self.work(value.size())?;
        }
        Ok(value)
    }

    fn variable(&mut self, name: &str) -> Result<&mut Value, Fault> {
        self.step(self.variables.len() / 16)?;
        let found = self
            .variables
            .iter_mut()
            .rev()
            .find(|(known, _)| *known == name);
        let unknown = || FaultKind::Unknown.with(format!("undefined variable ${name}"));
        found.map(|(_, value)| value).ok_or_else(unknown)
    }
}
