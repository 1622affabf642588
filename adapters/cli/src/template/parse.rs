//! Parses a template into nodes.

use super::{TemplateError, invalid};
use serde_json::Value;
use std::iter::Peekable;
use std::str::Chars;
use std::vec::IntoIter;

/// Parsing and rendering are recursive, and their depth is at most the number of tokens.
const MAX_TOKENS: usize = 500;

#[derive(Clone, Debug)]
pub(super) enum Node {
    Text(String),
    Print(Expression),
    /// `$name := …`.
    Define(String, Expression),
    /// `if`, or `with`, which also sets the dot.
    If {
        condition: Expression,
        is_with: bool,
        then: Vec<Node>,
        otherwise: Vec<Node>,
    },
    Range {
        names: Vec<String>,
        items: Expression,
        body: Vec<Node>,
        otherwise: Vec<Node>,
    },
}

#[derive(Clone, Debug)]
pub(super) enum Expression {
    Literal(Value),
    Dot,
    /// The labels of the item, for `.Label`.
    Labels,
    Variable(String),
    /// A value, and the fields to follow from it.
    Path(Box<Expression>, Vec<String>),
    Call(String, Vec<Expression>),
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    /// Text outside of an action.
    Text(String),
    Word(String),
    Literal(Value),
    /// One of `(`, `|` and `,`.
    Symbol(char),
    /// `)`, with the path that follows it.
    Close(String),
    /// `}}`.
    End,
}

/// Returns a template's nodes, and the first field of each path.
pub(super) fn parse(source: &str) -> Result<(Vec<Node>, Vec<String>), TemplateError> {
    let mut parser = Parser { tokens: tokens(source)?.into_iter().peekable(), fields: Vec::new() };
    let nodes = parser.nodes()?;
    match parser.tokens.next() {
        None => Ok((nodes, parser.fields)),
        Some(_) => invalid("there is an {{end}} or {{else}} without a block"),
    }
}

fn tokens(mut rest: &str) -> Result<Vec<Token>, TemplateError> {
    let mut tokens = Vec::new();
    while let Some((text, action)) = rest.split_once("{{") {
        let trimmed = action.strip_prefix("- ");
        tokens.push(Token::Text(if trimmed.is_some() { text.trim_end() } else { text }.to_owned()));
        rest = action_tokens(trimmed.unwrap_or(action), &mut tokens)?;
    }
    tokens.push(Token::Text(rest.to_owned()));
    if tokens.len() > MAX_TOKENS { invalid(format!("it has more than {MAX_TOKENS} parts")) } else { Ok(tokens) }
}

/// Adds the tokens of one action, and returns the text after it.
fn action_tokens<'a>(mut rest: &'a str, tokens: &mut Vec<Token>) -> Result<&'a str, TemplateError> {
    let is_comment = rest.starts_with("/*");
    if is_comment {
        rest = rest.split_once("*/").map_or("", |(_, after)| after);
    }
    loop {
        rest = rest.trim_start();
        if let Some(after) = rest.strip_prefix("}}").or_else(|| rest.strip_prefix("-}}").map(str::trim_start)) {
            tokens.extend((!is_comment).then_some(Token::End));
            return Ok(after);
        }
        let (token, after) = match rest.chars().next() {
            None | Some('}') => return invalid("an action is not closed with }}"),
            Some(symbol @ ('(' | '|' | ',')) => (Token::Symbol(symbol), &rest[1..]),
            Some(quote @ ('"' | '`')) => string(&rest[1..], quote)?,
            Some(')') => {
                let (path, after) = word(&rest[1..]);
                (Token::Close(path.to_owned()), after)
            }
            Some(_) => {
                let (word, after) = word(rest);
                (serde_json::from_str(word).map_or_else(|_| Token::Word(word.to_owned()), Token::Literal), after)
            }
        };
        tokens.push(token);
        rest = after;
    }
}

fn word(text: &str) -> (&str, &str) {
    text.split_at(text.find(|char: char| char.is_whitespace() || "()|,}\"`".contains(char)).unwrap_or(text.len()))
}

/// Reads a string whose opening quote has been removed.
fn string(text: &str, quote: char) -> Result<(Token, &str), TemplateError> {
    let mut value = String::new();
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            _ if char == quote => return Ok((Token::Literal(value.into()), chars.as_str())),
            '\\' if quote == '"' => {
                let Some(escaped) = escape(&mut chars) else {
                    return invalid("a string has an unknown escape, or one for a byte that is not ASCII");
                };
                value.push(escaped);
            }
            _ => value.push(char),
        }
    }
    invalid("a string is not closed")
}

/// Reads what follows a backslash in a Go string.
fn escape(chars: &mut Chars<'_>) -> Option<char> {
    let rest = chars.as_str();
    let (digits, radix, max) = match chars.next()? {
        'x' => (rest.get(1..3)?, 16, 0x7f),
        'u' => (rest.get(1..5)?, 16, u32::MAX),
        'U' => (rest.get(1..9)?, 16, u32::MAX),
        '0'..='7' => (rest.get(..3)?, 8, 0x7f),
        letter => return "abfnrtv\\\"".find(letter).map(|at| char::from(b"\x07\x08\x0c\n\r\t\x0b\\\""[at])),
    };
    *chars = rest[digits.len() + usize::from(radix == 16)..].chars();
    char::from_u32(u32::from_str_radix(digits, radix).ok().filter(|code| *code <= max)?)
}

struct Parser {
    tokens: Peekable<IntoIter<Token>>,
    fields: Vec<String>,
}

impl Parser {
    /// Parses nodes up to an `end`, an `else` or the end of the template.
    fn nodes(&mut self) -> Result<Vec<Node>, TemplateError> {
        let mut nodes = Vec::new();
        loop {
            match self.tokens.peek().cloned() {
                None => return Ok(nodes),
                Some(Token::Word(word)) if word == "end" || word == "else" => return Ok(nodes),
                Some(Token::Text(text)) => {
                    self.tokens.next();
                    nodes.push(Node::Text(text));
                }
                Some(_) => nodes.push(self.action()?),
            }
        }
    }

    fn takes(&mut self, word: &str) -> bool {
        self.tokens.next_if(|token| matches!(token, Token::Word(own) if own == word)).is_some()
    }

    fn action(&mut self) -> Result<Node, TemplateError> {
        for keyword in ["if", "with"] {
            if self.takes(keyword) {
                let condition = self.last_pipeline()?;
                let [then, otherwise] = self.branches()?;
                return Ok(Node::If { condition, is_with: keyword == "with", then, otherwise });
            }
        }
        let is_range = self.takes("range");
        let mut names = self.declarations();
        let value = self.last_pipeline()?;
        if is_range {
            let [body, otherwise] = self.branches()?;
            return Ok(Node::Range { names, items: value, body, otherwise });
        }
        Ok(match names.pop() {
            Some(name) => Node::Define(name, value),
            None => Node::Print(value),
        })
    }

    /// Parses `$a :=` or `$a, $b :=`, if that comes next.
    fn declarations(&mut self) -> Vec<String> {
        let mut ahead = self.tokens.clone();
        let mut names = Vec::new();
        while let Some(token) = ahead.next() {
            match token {
                Token::Word(word) if word == ":=" => {
                    self.tokens = ahead;
                    return names;
                }
                Token::Word(word) if word.starts_with('$') => names.push(word),
                Token::Symbol(',') => {}
                _ => break,
            }
        }
        Vec::new()
    }

    /// Parses the body of a block and its `else` branch, including the `end`.
    fn branches(&mut self) -> Result<[Vec<Node>; 2], TemplateError> {
        let body = self.nodes()?;
        let mut otherwise = Vec::new();
        if self.takes("else") {
            // `else if` shares its `end` with the first `if`.
            if self.tokens.next_if_eq(&Token::End).is_none() {
                return Ok([body, vec![self.action()?]]);
            }
            otherwise = self.nodes()?;
        }
        if self.takes("end") && self.tokens.next() == Some(Token::End) {
            Ok([body, otherwise])
        } else {
            invalid("a block has no {{end}}")
        }
    }

    /// Parses a pipeline that ends its action.
    fn last_pipeline(&mut self) -> Result<Expression, TemplateError> {
        let value = self.pipeline()?;
        if self.tokens.next() == Some(Token::End) { Ok(value) } else { invalid("an action has too many values") }
    }

    fn pipeline(&mut self) -> Result<Expression, TemplateError> {
        let mut value = self.command()?;
        while self.tokens.next_if_eq(&Token::Symbol('|')).is_some() {
            let Expression::Call(name, mut arguments) = self.command()? else {
                return invalid("only a function can follow a |");
            };
            arguments.push(value);
            value = Expression::Call(name, arguments);
        }
        Ok(value)
    }

    fn command(&mut self) -> Result<Expression, TemplateError> {
        // `.Label "NAME"` is the only method in Docker's templates.
        let (name, mut arguments) = match self.tokens.peek().cloned() {
            Some(Token::Word(word)) if word == ".Label" => ("label".to_owned(), vec![Expression::Labels]),
            Some(Token::Word(word)) if !word.starts_with(['.', '$']) => (word, Vec::new()),
            _ => return self.operand(),
        };
        self.tokens.next();
        while matches!(self.tokens.peek(), Some(Token::Word(_) | Token::Literal(_) | Token::Symbol('('))) {
            arguments.push(self.operand()?);
        }
        Ok(Expression::Call(name, arguments))
    }

    fn operand(&mut self) -> Result<Expression, TemplateError> {
        match self.tokens.next() {
            Some(Token::Literal(value)) => Ok(Expression::Literal(value)),
            Some(Token::Word(word)) if word.starts_with('.') => Ok(self.path(Expression::Dot, &word)),
            Some(Token::Word(word)) if word.starts_with('$') => {
                let (name, path) = word.split_once('.').unwrap_or((&word, ""));
                Ok(self.path(Expression::Variable(name.to_owned()), path))
            }
            Some(Token::Word(word)) if word == "nil" => Ok(Expression::Literal(Value::Null)),
            Some(Token::Symbol('(')) => {
                let inner = self.pipeline()?;
                match self.tokens.next() {
                    Some(Token::Close(path)) => Ok(self.path(inner, &path)),
                    _ => invalid("a parenthesis is not closed"),
                }
            }
            _ => invalid("an action has no value"),
        }
    }

    fn path(&mut self, base: Expression, path: &str) -> Expression {
        let names: Vec<String> = path.split('.').filter(|name| !name.is_empty()).map(str::to_owned).collect();
        self.fields.extend(names.first().cloned());
        Expression::Path(Box::new(base), names)
    }
}
