//! Refuses three forms in product code that hide a plain binding or an `if`.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{
    files::RustFile,
    finding::Finding,
    items::{braced, is_cfg_test, is_ident, is_punct},
};

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for rust in rust.iter().filter(|rust| rust.file.product_crate().is_some()) {
        scan(&rust.file.path, rust.tokens.clone(), &mut findings);
    }
    findings
}

fn scan(path: &str, tokens: TokenStream, findings: &mut Vec<Finding>) {
    let trees: Vec<_> = tokens.into_iter().collect();
    let mut is_in_test_item = false;
    for (index, tree) in trees.iter().enumerate() {
        let (before, rest) = trees.split_at(index);
        if let [hash, TokenTree::Group(attribute), ..] = rest
            && is_punct(hash, '#')
        {
            is_in_test_item |= is_cfg_test(attribute);
        }
        if is_in_test_item {
            is_in_test_item = !ends_statement(tree);
            continue;
        }
        let mut refuse = |what: &str, remedy: &str| {
            findings.push(Finding::error(path, tree.span().start().line, what, remedy));
        };
        if is_packed_let(rest) || is_packed_assignment(before, rest) {
            refuse("several values are packed only to be unpacked", "write one binding a line");
        } else if is_match_on_bool(rest) {
            refuse("`match` on a bool", "write `if` and `else`");
        } else if is_filter_by_flag(rest) {
            refuse("`filter` ignores its value", "write `if`, a let chain or an early return");
        }
        if let TokenTree::Group(group) = tree {
            scan(path, group.stream(), findings);
        }
    }
}

/// `let (a, b) = (x, y);`, also with a type. An `if let` or a `let … else` does not end with its value.
fn is_packed_let(trees: &[TokenTree]) -> bool {
    let [keyword, pattern, rest @ ..] = trees else { return false };
    if !is_ident(keyword, "let") || !is_list(pattern) {
        return false;
    }
    let mut from_equals = rest.iter().skip_while(|tree| !is_punct(tree, '='));
    from_equals.nth(1).is_some_and(is_list)
        && from_equals.next().is_some_and(|end| is_punct(end, ';'))
}

/// `(a, b) = (x, y)` as a statement, or as the body of an arm or a closure.
fn is_packed_assignment(before: &[TokenTree], trees: &[TokenTree]) -> bool {
    let [places, equals, values, after @ ..] = trees else { return false };
    let precedes =
        |tree: &TokenTree| ends_statement(tree) || is_punct(tree, '>') || is_punct(tree, '|');
    is_punct(equals, '=')
        && is_list(places)
        && is_list(values)
        && before.last().is_none_or(precedes)
        && after.first().is_none_or(|end| is_punct(end, ';') || is_punct(end, ','))
}

fn is_match_on_bool(trees: &[TokenTree]) -> bool {
    let [keyword, rest @ ..] = trees else { return false };
    if is_ident(keyword, "match")
        && let Some(arms) = rest.iter().find_map(braced)
        && let Some(first) = arms.into_iter().next()
    {
        return is_ident(&first, "true") || is_ident(&first, "false");
    }
    false
}

fn is_filter_by_flag(trees: &[TokenTree]) -> bool {
    let [dot, method, TokenTree::Group(arguments), ..] = trees else { return false };
    if !is_punct(dot, '.') || !is_ident(method, "filter") {
        return false;
    }
    let closure = arguments.stream().into_iter().skip_while(|tree| is_ident(tree, "move"));
    closure.take(3).map(|tree| tree.to_string()).eq(["|", "_", "|"])
}

/// Returns true for a tuple or an array that has a comma.
fn is_list(tree: &TokenTree) -> bool {
    let TokenTree::Group(group) = tree else { return false };
    group.delimiter() != Delimiter::Brace
        && group.stream().into_iter().any(|inner| is_punct(&inner, ','))
}

fn ends_statement(tree: &TokenTree) -> bool {
    is_punct(tree, ';') || braced(tree).is_some()
}

#[cfg(test)]
mod tests {
    use super::super::files::{self, File};
    use super::*;

    fn found(path: &str, text: &str) -> Vec<String> {
        let files = [File::new(path, text)];
        check(&files::rust(&files).0).iter().map(Finding::place).collect()
    }

    fn in_function(code: &str) -> Vec<String> {
        found("crates/a/src/b.rs", &format!("fn f() {{\n    {code}\n}}\n"))
    }

    #[test]
    fn each_form_is_refused_at_its_line() {
        for code in [
            "let (a, b) = (x, y);",
            "let (mut a, b): (u8, u8) = (x(1, 2), y);",
            "let [a, b] = [x, y];",
            "(a, self.b) = (x, y);",
            "if c {} [a, b] = [x, y];",
            "match c { A => (a, b) = (x, y), B => {} }",
            "match a.is_empty() { true => 1, false => 2 }",
            "g(match flag { false if c => 1, _ => 2 })",
            "a.filter(|_| flag)",
            "a.filter(move |_| flag).count()",
        ] {
            assert_eq!(in_function(code), ["crates/a/src/b.rs:2"], "{code}");
        }
    }

    #[test]
    fn similar_code_passes() {
        for code in [
            "let (a, b) = pair(x, y);",
            "let pair = (x, y);",
            "let [a, b] = [x, y].map(g);",
            "let (Some(a), Some(b)) = (x, y) else { return };",
            "if let (Some(a), Some(b)) = (x, y) { c = (a, b); }",
            "const A: (u8, u8) = (1, 2);",
            "*cell(1, 2) = (x, y);",
            "(a, b) == (x, y)",
            "match (a, b) { (true, _) => 1, _ => 2 }",
            "match a { Some(_) => true, None => false }",
            "a.filter(|(_, b)| b.is_empty()).map(|_| 1)",
            "g(\"let (a, b) = (x, y);\")",
        ] {
            assert_eq!(in_function(code), [""; 0], "{code}");
        }
    }

    #[test]
    fn only_product_code_is_checked() {
        let code = "fn f() { a.filter(|_| flag) }\n";
        assert_eq!(found("fleet/src/a.rs", code), ["fleet/src/a.rs:1"]);
        for path in ["crates/a/tests/b.rs", "crates/a/src/b/tests.rs", "examples/a/src/b.rs"] {
            assert_eq!(found(path, code), [""; 0], "{path}");
        }
        let after_tests = format!("#[cfg(test)]\nmod tests {{\n{code}}}\n{code}");
        assert_eq!(found("crates/a/src/b.rs", &after_tests), ["crates/a/src/b.rs:5"]);
    }
}
