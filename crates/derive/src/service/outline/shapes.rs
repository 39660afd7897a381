//! Recognizes the expressions that an outline knows.

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::{Expr, ExprMethodCall, Local, Pat, Stmt, Token};

/// A method of `Saga`, and the options of its step in their order.
pub(super) struct Chain<'e> {
    pub(super) kind: &'static str,
    pub(super) first: &'e ExprMethodCall,
    pub(super) options: Vec<&'e ExprMethodCall>,
}

impl<'e> Chain<'e> {
    /// Reads `saga.method(…).option(…)`.
    pub(super) fn of(mut expr: &'e Expr, saga: &str) -> Option<Self> {
        let mut options = Vec::new();
        loop {
            let Expr::MethodCall(call) = expr else { return None };
            let method = call.method.to_string();
            let arguments = call.args.len();
            if variable(&call.receiver).is_some_and(|name| name == saga) {
                let kind = match (method.as_str(), arguments) {
                    ("run", 2) => "call",
                    ("send", 1) => "command",
                    ("next", 1) => "wait",
                    ("sleep" | "sleep_until", 1) => "timer",
                    ("again", 1) => "again",
                    ("keep", 0) => "keep",
                    ("compensate", 1) => "compensate",
                    ("deadline", 1) => "deadline",
                    _ => return None,
                };
                options.reverse();
                return Some(Self { kind, first: call, options });
            }
            match (method.as_str(), arguments) {
                ("named" | "compensate" | "within", 1) | ("detached", 0) => options.push(call),
                _ => return None,
            }
            expr = &call.receiver;
        }
    }

    /// False for the methods that take effect without `.await`.
    pub(super) fn is_future(&self) -> bool {
        !matches!(self.kind, "keep" | "compensate" | "deadline")
    }
}

/// The expression whose result `expr` only passes on, converts or tests.
pub(super) fn inner(expr: &Expr) -> Option<&Expr> {
    Some(match expr {
        Expr::Await(outer) => &outer.base,
        Expr::Try(outer) => &outer.expr,
        Expr::Paren(outer) => &outer.expr,
        Expr::Group(outer) => &outer.expr,
        Expr::Unary(outer) => &outer.expr,
        Expr::Reference(outer) => &outer.expr,
        Expr::Let(outer) => &outer.expr,
        Expr::Field(outer) => &outer.base,
        Expr::Assign(outer) if !has_word(&outer.left, &["await"]) => &outer.right,
        Expr::MethodCall(outer) if !has_word(&outer.args, &["await"]) => &outer.receiver,
        Expr::Call(outer) if outer.args.len() == 1 => {
            let wraps = matches!(function(&outer.func)?.as_str(), "Ok" | "Some" | "pin" | "drop");
            if !wraps {
                return None;
            }
            outer.args.first()?
        }
        _ => return None,
    })
}

/// The name and the arguments of a call of a function or of a macro.
pub(super) fn call(expr: &Expr) -> Option<(String, Vec<Expr>)> {
    match expr {
        Expr::Call(call) => Some((function(&call.func)?, call.args.iter().cloned().collect())),
        Expr::Macro(call) => {
            let name = call.mac.path.segments.last()?.ident.to_string();
            // The arguments of other macros need not be Rust.
            if !matches!(name.as_str(), "join" | "try_join" | "pin") {
                return None;
            }
            let arguments = Punctuated::<Expr, Token![,]>::parse_terminated;
            Some((name, call.mac.parse_body_with(arguments).ok()?.into_iter().collect()))
        }
        _ => None,
    }
}

fn function(expr: &Expr) -> Option<String> {
    let Expr::Path(path) = expr else { return None };
    path.path.segments.last().map(|last| last.ident.to_string())
}

pub(super) fn variable(expr: &Expr) -> Option<String> {
    let Expr::Path(path) = expr else { return None };
    path.path.get_ident().map(ToString::to_string)
}

/// The name and the value of `let name = value;`.
pub(super) fn binding(statement: &Stmt) -> Option<(String, &Expr)> {
    let Stmt::Local(Local { pat: Pat::Ident(name), init: Some(init), .. }) = statement else {
        return None;
    };
    Some((name.ident.to_string(), &init.expr))
}

/// True if one of `words` is among the tokens, at any depth.
pub(super) fn has_word(tokens: impl ToTokens, words: &[&str]) -> bool {
    fn search(tokens: TokenStream, words: &[&str]) -> bool {
        tokens.into_iter().any(|token| match token {
            TokenTree::Ident(word) => words.contains(&word.to_string().as_str()),
            TokenTree::Group(group) => search(group.stream(), words),
            _ => false,
        })
    }
    search(tokens.into_token_stream(), words)
}
