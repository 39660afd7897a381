//! Reports where it is unclear what owns a job: a type with methods in many files, or a parent module without a summary.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::TokenTree;

use super::{
    files::RustFile,
    finding::Finding,
    items::{Item, is_ident, is_punct, items},
};

const FILES_MAX: usize = 3;

/// What one crate has under the name of a type.
#[derive(Default)]
struct Named<'a> {
    definitions: usize,
    files_with_methods: BTreeSet<&'a str>,
}

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut types = BTreeMap::<_, Named<'_>>::new();
    for rust in rust {
        let Some(folder) = rust.file.product_crate() else { continue };
        let path = rust.file.path.as_str();
        let items = items(rust.tokens.clone());
        for name in items.iter().filter_map(defined_type) {
            types.entry((folder, name)).or_default().definitions += 1;
        }
        for name in items.iter().filter_map(type_with_methods) {
            types.entry((folder, name)).or_default().files_with_methods.insert(path);
        }
        let is_child = |item: &Item| {
            item.keyword() == "mod" && item.body().is_none() && !item.is_test_module()
        };
        if items.iter().any(is_child) && !rust.file.text.starts_with("//!") {
            let remedy = "begin it with `//!`: what it does, and which child does what";
            findings.push(Finding::warning(path, 1, "a parent module has no summary", remedy));
        }
    }
    for ((_, name), named) in types {
        let files = Vec::from_iter(named.files_with_methods);
        // Tokens do not show to which of several types with one name an `impl` belongs.
        let files_max = FILES_MAX * named.definitions.max(1);
        if files.len() > files_max {
            let what =
                format!("`{name}` has methods in over {files_max} files: {}", files.join(", "));
            let remedy = "merge the files, or give one of its jobs a type of its own";
            findings.push(Finding::error(files[0], 1, what, remedy));
        }
    }
    findings
}

fn defined_type(item: &Item) -> Option<String> {
    let keyword = item.keyword();
    if !["struct", "enum", "union"].contains(&keyword.as_str()) {
        return None;
    }
    item.tokens.iter().skip_while(|tree| !is_ident(tree, &keyword)).nth(1).map(ToString::to_string)
}

/// The type of an `impl` block that implements no trait, without its path.
fn type_with_methods(item: &Item) -> Option<String> {
    if item.keyword() != "impl" {
        return None;
    }
    let mut name = None;
    let mut depth = 0;
    for (before, tree) in item.tokens.iter().zip(&item.tokens[1..]) {
        let closes = is_punct(tree, '>') && !is_punct(before, '-');
        depth += i32::from(is_punct(tree, '<')) - i32::from(closes);
        match tree {
            TokenTree::Ident(word) if depth == 0 && word == "for" => return None,
            TokenTree::Ident(word) if depth == 0 && word == "where" => break,
            TokenTree::Ident(word) if depth == 0 => name = Some(word.to_string()),
            _ => {}
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::super::files::{self, File};
    use super::*;

    /// The findings in a crate of `count` files with this text.
    fn found(count: usize, text: &str) -> Vec<Finding> {
        let file = |number| File::new(&format!("crates/a/src/f{number}.rs"), text);
        check(&files::rust(&(0..count).map(file).collect::<Vec<_>>()).0)
    }

    #[test]
    fn a_type_has_methods_in_at_most_three_files() {
        for text in [
            "impl Node {} impl Node {}",
            "impl crate::Node {}",
            "impl<B: Into<C>> Builder<B> where B: Send {}",
            "impl<F: for<'a> Fn(&'a u8) -> u8> Map<F> {}",
        ] {
            assert_eq!(found(3, text), [], "{text}");
            assert!(matches!(&found(4, text)[..], [only] if only.is_error()), "{text}");
        }
        assert_eq!(found(4, "impl<T> Debug for Node<T> {}"), []);
    }

    #[test]
    fn types_that_share_a_name_have_three_files_each() {
        assert_eq!(found(4, "pub(super) struct Reader; impl Reader {}"), []);
        let file = |number| {
            let text = if number < 2 { "struct Reader; impl Reader {}" } else { "impl Reader {}" };
            File::new(&format!("crates/a/src/f{number}.rs"), text)
        };
        for (count, findings) in [(6, 0), (7, 1)] {
            let all: Vec<_> = (0..count).map(file).collect();
            assert_eq!(check(&files::rust(&all).0).len(), findings);
        }
    }

    #[test]
    fn a_parent_module_has_a_summary() {
        assert_eq!(found(1, "mod a;").len(), 1);
        assert_eq!(found(1, "//! Owns a.\nmod a;").len(), 0);
        assert_eq!(found(1, "#[cfg(test)]\nmod tests;").len(), 0);
    }
}
