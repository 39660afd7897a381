//! Warns where it is unclear what owns a job: a type with methods in many files, or a parent module without a summary.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::TokenTree;

use super::{
    files::RustFile,
    finding::Finding,
    items::{Item, is_ident, is_punct, items},
};

const FILES_MAX: usize = 5;

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let (mut findings, mut types) = (Vec::new(), BTreeMap::<_, BTreeSet<_>>::new());
    for rust in rust.iter().filter(|rust| !rust.file.is_test()) {
        let path = rust.file.path.as_str();
        let in_library = path.split_once("/src/").filter(|_| path.starts_with("crates/"));
        let Some((package, _)) = in_library else { continue };
        let items = items(rust.tokens.clone());
        for name in items.iter().filter_map(type_with_methods) {
            types.entry((package, name)).or_default().insert(path);
        }
        let is_child =
            |it: &Item| it.keyword() == "mod" && it.body().is_none() && !it.is_test_module();
        if items.iter().any(is_child) && !rust.file.text.starts_with("//!") {
            let remedy = "begin it with `//!`: what it does, and which child does what";
            findings.push(Finding::warning(path, 1, "a parent module has no summary", remedy));
        }
    }
    for ((_, name), files) in types.iter().filter(|(_, files)| files.len() > FILES_MAX) {
        let what = format!("`{name}` has methods in {} files, over {FILES_MAX}", files.len());
        findings
            .extend(files.first().map(|it| Finding::warning(it, 1, what, "split it by its state")));
    }
    findings
}

/// The type of an `impl` block that implements no trait.
fn type_with_methods(item: &Item) -> Option<String> {
    let mut depth = 0;
    let mut outside_generics =
        item.tokens.iter().take_while(|it| !is_ident(it, "where")).filter(|tree| {
            depth += i32::from(is_punct(tree, '<')) - i32::from(is_punct(tree, '>'));
            depth == 0 && matches!(tree, TokenTree::Ident(_))
        });
    match [(); 3].map(|()| outside_generics.next()) {
        [Some(keyword), Some(name), None] if is_ident(keyword, "impl") => Some(name.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::files::{self, File};
    use super::*;

    fn warnings(count: usize, text: &str) -> usize {
        let file = |number| File::new(&format!("crates/a/src/f{number}.rs"), text);
        check(&files::rust(&(0..count).map(file).collect::<Vec<_>>()).0).len()
    }

    #[test]
    fn a_type_has_methods_in_at_most_five_files() {
        for text in ["impl Node {} impl Node {}", "impl<B: Into<C>> Builder<B> where B: Send {}"] {
            assert_eq!([5, 6].map(|count| warnings(count, text)), [0, 1], "{text}");
        }
        assert_eq!(warnings(6, "impl<T> Debug for Node<T> {}"), 0);
    }

    #[test]
    fn a_parent_module_has_a_summary() {
        assert_eq!(warnings(1, "mod a;"), 1);
        assert_eq!(warnings(1, "//! Owns a.\nmod a;"), 0);
        assert_eq!(warnings(1, "#[cfg(test)]\nmod tests;"), 0);
    }
}
