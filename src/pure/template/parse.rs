//! Builds the syntax tree of a template.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::Range;
use std::slice::Iter;

use crate::lex::{Piece, Token};
use crate::literal::Literal;
use crate::{Error, Fault, FaultKind, Syntax, functions};

/// Maximum nesting of blocks and parentheses. It keeps the recursive parser and evaluator from
/// overflowing the stack.
pub(crate) const MAX_DEPTH: usize = 64;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Tree {
    pub(crate) main: Vec<Node>,
    /// The templates declared with `define` or `block`, by name.
    pub(crate) named: BTreeMap<String, Vec<Node>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Node {
    Text(String),
    /// An action that prints the value of its pipeline, unless the pipeline sets a variable.
    Print(Pipeline),
    /// An `if` or `with` block, with one branch for it and one for each `else if` or `else with`.
    Choice {
        branches: Vec<Branch>,
        otherwise: Vec<Self>,
    },
    Range {
        over: Pipeline,
        body: Vec<Self>,
        otherwise: Vec<Self>,
    },
    Template {
        name: String,
        data: Pipeline,
    },
    Break,
    Continue,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Branch {
    pub(crate) condition: Pipeline,
    /// Whether `.` is the condition's value inside the body, as it is for `with`.
    pub(crate) sets_dot: bool,
    pub(crate) body: Vec<Node>,
}

/// Commands joined by `|`. Each receives the result of the previous one as its last argument.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pipeline {
    /// The variables that receive the result. Only `range` can have two: the key and the element.
    pub(crate) variables: Vec<String>,
    /// Whether the variables are declared (`:=`) rather than assigned (`=`).
    pub(crate) declares: bool,
    pub(crate) commands: Vec<Command>,
    pub(crate) action: Range<usize>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Command {
    pub(crate) head: Operand,
    pub(crate) arguments: Vec<Operand>,
}

/// A value and the fields selected from it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Operand {
    pub(crate) base: Base,
    pub(crate) fields: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Base {
    Dot,
    Variable(String),
    Literal(Literal),
    Pipeline(Box<Pipeline>),
    Function(String),
}

pub(crate) fn parse(pieces: &[Piece], syntax: Syntax<'_>) -> Result<Tree, Error> {
    let mut parser = Parser {
        pieces: pieces.iter(),
        syntax,
        named: BTreeMap::new(),
        action: 0..0,
        depth: 0,
        loops: 0,
    };
    let main = parser.nodes().and_then(|(nodes, end)| match end {
        End::Text => Ok(nodes),
        End::Else(_) => Err(invalid("{{else}} without an {{if}}")),
        End::Keyword => Err(invalid("{{end}} without an {{if}} or {{range}}")),
    });
    let main = main.map_err(|fault| fault.at(&parser.action))?;
    Ok(Tree {
        main,
        named: parser.named,
    })
}

fn invalid(message: impl Into<String>) -> Fault {
    FaultKind::Syntax.with(message)
}

/// The terminator of a list of nodes.
enum End<'a> {
    Text,
    Keyword,
    /// An `else` action. Holds the tokens that follow the keyword, as in `else if`.
    Else(&'a [Token]),
}

type Tokens<'a> = Peekable<Iter<'a, Token>>;

struct Parser<'a> {
    pieces: Iter<'a, Piece>,
    syntax: Syntax<'a>,
    named: BTreeMap<String, Vec<Node>>,
    /// Byte range of the action being parsed, for error positions.
    action: Range<usize>,
    depth: usize,
    /// How many `range` bodies enclose the current action.
    loops: usize,
}

impl<'a> Parser<'a> {
    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T, Fault>) -> Result<T, Fault> {
        if self.depth == MAX_DEPTH {
            return Err(invalid(format!(
                "blocks and parentheses are nested more than {MAX_DEPTH} deep"
            )));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn nodes(&mut self) -> Result<(Vec<Node>, End<'a>), Fault> {
        let mut nodes = Vec::new();
        while let Some(piece) = self.pieces.next() {
            let tokens = match piece {
                Piece::Text(text) => {
                    nodes.push(Node::Text(text.clone()));
                    continue;
                }
                Piece::Action(tokens, action) => {
                    self.action = action.clone();
                    tokens.as_slice()
                }
            };
            let (keyword, rest) = match tokens {
                [Token::Word(word), rest @ ..] => (word.as_str(), rest),
                _ => ("", tokens),
            };
            match (keyword, rest) {
                ("end", []) => return Ok((nodes, End::Keyword)),
                ("else", _) => return Ok((nodes, End::Else(rest))),
                ("break" | "continue", []) if self.loops == 0 => {
                    return Err(invalid(format!("{keyword} outside a range")));
                }
                ("break", []) => nodes.push(Node::Break),
                ("continue", []) => nodes.push(Node::Continue),
                ("if" | "with", _) => nodes.push(self.nested(|it| it.choice(keyword, rest))?),
                ("range", _) => nodes.push(self.nested(|it| it.range(rest))?),
                ("define" | "block" | "template", _) => {
                    nodes.extend(self.nested(|it| it.named(keyword, rest))?)
                }
                _ => nodes.push(Node::Print(self.whole(tokens, 1)?)),
            }
        }
        Ok((nodes, End::Text))
    }

    fn choice(&mut self, mut keyword: &'a str, mut head: &'a [Token]) -> Result<Node, Fault> {
        let mut branches = Vec::new();
        loop {
            let condition = self.whole(head, 1)?;
            let (body, end) = self.nodes()?;
            branches.push(Branch {
                condition,
                sets_dot: keyword == "with",
                body,
            });
            match end {
                End::Else([Token::Word(word), rest @ ..]) if word == "if" || word == "with" => {
                    keyword = word;
                    head = rest;
                }
                end => {
                    let otherwise = self.otherwise(keyword, &end)?;
                    return Ok(Node::Choice {
                        branches,
                        otherwise,
                    });
                }
            }
        }
    }

    fn range(&mut self, head: &[Token]) -> Result<Node, Fault> {
        let over = self.whole(head, 2)?;
        self.loops += 1;
        let (body, end) = self.nodes()?;
        self.loops -= 1;
        let otherwise = self.otherwise("range", &end)?;
        Ok(Node::Range {
            over,
            body,
            otherwise,
        })
    }

    /// Parses the `else` part of a block, if it has one. `end` is the terminator of the block's body.
    fn otherwise(&mut self, keyword: &str, end: &End<'_>) -> Result<Vec<Node>, Fault> {
        match end {
            End::Keyword => Ok(Vec::new()),
            End::Else([]) => self.body("else"),
            End::Else(_) => Err(invalid("expected {{else}} or {{else if …}}")),
            End::Text => Err(unended(keyword)),
        }
    }

    fn body(&mut self, keyword: &str) -> Result<Vec<Node>, Fault> {
        match self.nodes()? {
            (nodes, End::Keyword) => Ok(nodes),
            _ => Err(unended(keyword)),
        }
    }

    /// Parses `define` (declares a named template), `template` (calls one) or `block` (does both).
    fn named(&mut self, keyword: &str, head: &[Token]) -> Result<Option<Node>, Fault> {
        let [Token::Literal(Literal::Text(name)), rest @ ..] = head else {
            return Err(invalid(format!("{keyword} needs a name in quotes")));
        };
        let data = match rest {
            [] => self.whole(&[Token::Literal(Literal::Nil)], 0)?,
            _ => self.whole(rest, 0)?,
        };
        if keyword != "template" {
            let loops = std::mem::take(&mut self.loops);
            let body = self.body(keyword)?;
            self.loops = loops;
            self.named.insert(name.clone(), body);
        }
        let name = name.clone();
        Ok((keyword != "define").then_some(Node::Template { name, data }))
    }

    /// Parses `tokens` as one pipeline. Fails if any tokens are left over.
    fn whole(&mut self, tokens: &[Token], max_variables: usize) -> Result<Pipeline, Fault> {
        let mut tokens = tokens.iter().peekable();
        let pipeline = self.pipeline(&mut tokens, max_variables)?;
        match tokens.next() {
            None => Ok(pipeline),
            Some(Token::Close) => Err(invalid("unexpected )")),
            Some(_) => Err(invalid("unexpected comma or assignment")),
        }
    }

    fn pipeline(
        &mut self,
        tokens: &mut Tokens<'_>,
        max_variables: usize,
    ) -> Result<Pipeline, Fault> {
        let mut variables = Vec::new();
        let mut declares = false;
        let mut ahead = tokens.clone();
        let mut names = Vec::new();
        while let Some(Token::Variable(name)) = ahead.next().filter(|_| names.len() < max_variables)
        {
            names.push(name.clone());
            match ahead.next() {
                Some(Token::Comma) => continue,
                Some(sign @ (Token::Declare | Token::Assign)) => {
                    variables = names;
                    declares = *sign == Token::Declare;
                    *tokens = ahead;
                }
                _ => {}
            }
            break;
        }
        let mut commands = vec![self.command(tokens)?];
        while tokens.next_if_eq(&&Token::Pipe).is_some() {
            commands.push(self.command(tokens)?);
        }
        Ok(Pipeline {
            variables,
            declares,
            commands,
            action: self.action.clone(),
        })
    }

    fn command(&mut self, tokens: &mut Tokens<'_>) -> Result<Command, Fault> {
        let head = self
            .operand(tokens)?
            .ok_or_else(|| invalid("a value is missing"))?;
        let mut arguments = Vec::new();
        while let Some(operand) = self.operand(tokens)? {
            arguments.push(operand);
        }
        Ok(Command { head, arguments })
    }

    /// Parses the next operand, or returns `None` if the next token does not start one.
    fn operand(&mut self, tokens: &mut Tokens<'_>) -> Result<Option<Operand>, Fault> {
        let mut fields = Vec::new();
        let base = match tokens.peek() {
            Some(Token::Dot) => Base::Dot,
            Some(Token::Field { name, .. }) => {
                fields.push(name.clone());
                Base::Dot
            }
            Some(Token::Variable(name)) => Base::Variable(name.clone()),
            Some(Token::Literal(literal)) => Base::Literal(literal.clone()),
            Some(Token::Word(word)) => self.function(word)?,
            Some(Token::Open) => {
                tokens.next();
                let inner = self.nested(|it| it.pipeline(tokens, 1))?;
                if tokens.peek() != Some(&&Token::Close) {
                    return Err(invalid("a parenthesis is not closed: expected )"));
                }
                Base::Pipeline(Box::new(inner))
            }
            _ => return Ok(None),
        };
        tokens.next();
        let is_chained = |token: &&Token| {
            matches!(
                token,
                Token::Field {
                    is_chained: true,
                    ..
                }
            )
        };
        while let Some(Token::Field { name, .. }) = tokens.next_if(is_chained) {
            fields.push(name.clone());
        }
        Ok(Some(Operand { base, fields }))
    }

    fn function(&self, name: &str) -> Result<Base, Fault> {
        let known = || {
            functions::NAMES
                .iter()
                .chain(self.syntax.functions)
                .copied()
        };
        if known().any(|known| known == name) {
            Ok(Base::Function(name.to_owned()))
        } else {
            Err(invalid(format!(
                "function {name:?} is not defined: expected one of {}",
                known().collect::<Vec<_>>().join(" ")
            )))
        }
    }
}

fn unended(keyword: &str) -> Fault {
    invalid(format!("{{{{{keyword}}}}} without an {{{{end}}}}"))
}
