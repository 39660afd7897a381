//! Reports a `catga::…` path in a guide, an example or the template that rustdoc does not show.
//!
//! For example, `catga::At` compiles, but it is an old path with `#[doc(hidden)]`. A reader who looks it up finds only
//! `catga::history::At`. The rule knows the re-exports and modules of the façade, but not hidden methods or fields.

use std::collections::BTreeSet;

use proc_macro2::TokenStream;

use super::{
    files::{File, RustFile},
    finding::Finding,
    items::{Item, items, words},
};

pub(super) fn check(files: &[File], rust: &[RustFile<'_>]) -> Vec<Finding> {
    let exports = Exports::of_facade(rust);
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| is_for_users(&file.path)) {
        for path in catga_paths(&file.text) {
            if let Some(hidden) = exports.hidden_prefix(&path.segments) {
                let what = format!("`{}` is hidden in rustdoc", hidden.join("::"));
                findings.push(Finding::error(&file.path, path.line, what, exports.remedy(hidden)));
            }
        }
    }
    findings
}

/// Returns true for the files from which users learn and copy.
fn is_for_users(path: &str) -> bool {
    let parts: Vec<_> = path.split('/').collect();
    match parts[..] {
        ["docs", "internals", ..] => false,
        ["README.md"]
        | ["docs", ..]
        | ["examples", _, "src" | "README.md", ..]
        | ["crates", "cli", "template", ..] => true,
        _ => false,
    }
}

/// The paths of the façade's re-exports and modules, each as its segments from `catga` on.
#[derive(Default)]
struct Exports {
    hidden: BTreeSet<Vec<String>>,
    visible: BTreeSet<Vec<String>>,
}

impl Exports {
    fn of_facade(rust: &[RustFile<'_>]) -> Self {
        let mut exports = Self::default();
        for source in rust {
            let Some(module) = facade_module(&source.file.path) else { continue };
            for item in items(source.tokens.clone()).iter().filter(|item| is_exported(item)) {
                let paths =
                    if is_hidden(item) { &mut exports.hidden } else { &mut exports.visible };
                for name in exported_names(item) {
                    let mut path = module.clone();
                    path.push(name);
                    paths.insert(path);
                }
            }
        }
        exports
    }

    /// Returns the start of `path` that is exported only as hidden, such as `catga::At` of `catga::At::Latest`.
    fn hidden_prefix<'a>(&self, path: &'a [String]) -> Option<&'a [String]> {
        let mut prefixes = (1..=path.len()).map(|length| &path[..length]);
        prefixes.find(|prefix| self.hidden.contains(*prefix) && !self.visible.contains(*prefix))
    }

    fn remedy(&self, hidden: &[String]) -> String {
        let is_documented = |path: &&Vec<String>| self.hidden_prefix(path).is_none();
        let same_name = self.visible.iter().filter(|path| path.last() == hidden.last());
        let documented: Vec<_> =
            same_name.filter(is_documented).map(|path| format!("`{}`", path.join("::"))).collect();
        if documented.is_empty() {
            "use a documented item, or document this one in crates/catga".to_owned()
        } else {
            format!("write {}", documented.join(" or "))
        }
    }
}

/// Returns the path of the module in `file`, if that is the root of the façade or one of its top modules.
fn facade_module(file: &str) -> Option<Vec<String>> {
    // The façade re-exports this whole crate as a module.
    if file == "crates/http/src/lib.rs" {
        return Some(vec!["catga".to_owned(), "http".to_owned()]);
    }
    match file.strip_prefix("crates/catga/src/")?.strip_suffix(".rs")? {
        "lib" => Some(vec!["catga".to_owned()]),
        module if module.contains('/') => None,
        module => Some(vec!["catga".to_owned(), module.to_owned()]),
    }
}

/// Returns true for `pub use` and `pub mod`, but not for `pub(crate)`.
fn is_exported(item: &Item) -> bool {
    let after_pub = item.tokens.get(1).map(ToString::to_string);
    item.is_public() && matches!(after_pub.as_deref(), Some("use" | "mod"))
}

fn is_hidden(item: &Item) -> bool {
    item.attributes.iter().any(|attribute| words(attribute.stream()) == ["doc", "hidden"])
}

/// Returns the names that a `pub use` or a `pub mod` adds to its module.
fn exported_names(item: &Item) -> Vec<String> {
    let after_keyword: TokenStream = item.tokens.iter().skip(2).cloned().collect();
    let text = after_keyword.to_string();
    let paths = Reader::new(&text).tree(Vec::new());
    paths.into_iter().filter_map(|mut path| path.alias.or_else(|| path.segments.pop())).collect()
}

/// Returns every path in `text` that begins with `catga`, in code, comments and prose alike.
fn catga_paths(text: &str) -> Vec<Path> {
    let mut paths = Vec::new();
    for (start, _) in text.match_indices("catga::") {
        if !text[..start].ends_with(is_name_character) {
            paths.extend(Reader { text, position: start }.tree(Vec::new()));
        }
    }
    paths
}

/// One path of a tree: `a::{b, c as d}` has the paths `a::b` and `a::c`.
struct Path {
    segments: Vec<String>,
    /// The name after `as`.
    alias: Option<String>,
    /// The line of the last segment.
    line: usize,
}

/// Reads trees of paths from text, because Markdown cannot be split into Rust's tokens.
struct Reader<'a> {
    text: &'a str,
    position: usize,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, position: 0 }
    }

    /// Reads one tree, and returns its paths with `segments` before each.
    fn tree(&mut self, mut segments: Vec<String>) -> Vec<Path> {
        loop {
            if self.take("{") {
                return self.branches(&segments);
            }
            match self.name() {
                // A glob, the `<` of a turbofish, or the `}` after a trailing comma.
                "" => break,
                "self" => {}
                name => segments.push(name.to_owned()),
            }
            if !self.take("::") {
                break;
            }
        }

        let line = self.text[..self.position].matches('\n').count() + 1;
        let alias = self.take("as ").then(|| self.name().to_owned());
        vec![Path { segments, alias, line }]
    }

    /// Reads the trees after a `{`, up to its `}`.
    fn branches(&mut self, segments: &[String]) -> Vec<Path> {
        let mut paths = Vec::new();
        while !self.take("}") {
            paths.extend(self.tree(segments.to_vec()));
            self.take("*");
            if !self.take(",") {
                self.take("}");
                break;
            }
        }
        paths
    }

    /// Consumes `mark` if it comes next.
    fn take(&mut self, mark: &str) -> bool {
        let Some(rest) = self.rest().strip_prefix(mark) else { return false };
        self.position = self.text.len() - rest.len();
        true
    }

    /// Consumes the next name. It is empty if something else comes next.
    fn name(&mut self) -> &'a str {
        let rest = self.rest();
        let after = rest.trim_start_matches(is_name_character);
        self.position = self.text.len() - after.len();
        &rest[..rest.len() - after.len()]
    }

    /// Returns the unread text after white space, and after the `#` that hides a line of a guide's code.
    fn rest(&self) -> &'a str {
        let is_gap = |character: char| character.is_whitespace() || character == '#';
        self.text[self.position..].trim_start_matches(is_gap)
    }
}

fn is_name_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[cfg(test)]
mod tests {
    use super::{super::files, *};

    const ROOT: &str = "pub mod history;\n#[doc(hidden)]\npub mod __private;\n\
                        pub use a::{Node, Both, b::{self as http}};\n\
                        #[doc(hidden)]\npub use crate::history::{At, Both,};\n\
                        #[doc(hidden)]\n#[allow(deprecated)]\npub use a::Node as OwnNode;\n";
    const HISTORY: &str = "pub use a::At;\n#[doc(hidden)]\npub use a::Page;\n";

    fn findings(path: &str, text: &str) -> Vec<Finding> {
        let files = [
            File::new("crates/catga/src/lib.rs", ROOT),
            File::new("crates/catga/src/history.rs", HISTORY),
            File::new("crates/catga/src/__private.rs", "pub use a::OwnNode;"),
            File::new("crates/http/src/lib.rs", "#[doc(hidden)]\npub use a::Access;"),
            File::new(path, text),
        ];
        check(&files, &files::rust(&files).0)
    }

    fn places(path: &str, text: &str) -> Vec<String> {
        findings(path, text).iter().map(Finding::place).collect()
    }

    #[test]
    fn hidden_path_is_reported_at_its_line() {
        for text in [
            "\nuse catga::At;",
            "\nPass `catga::At::Latest`.",
            "\n::catga::__private::check()",
            "\ncatga::history::Page",
            "\ncatga::http::Access",
            "use catga::{\n    At as When,\n    Node,\n};",
            "# use catga::{prelude::*, http::{self, get}, Node as N,\n#     OwnNode};",
            "use catga::{history::{At,},\n    history::{Page}};",
        ] {
            assert_eq!(places("docs/a.md", text), ["docs/a.md:2"], "{text}");
        }
    }

    #[test]
    fn documented_and_foreign_paths_are_allowed() {
        for text in [
            "use catga::{Node, history::{self, At}};",
            "catga::Both",
            "catga::Node::At",
            "catga::Attempt",
            "my_catga::At",
            "`catga::…` and `catga::{` At",
        ] {
            assert_eq!(places("docs/a.md", text), [""; 0], "{text}");
        }
    }

    #[test]
    fn remedy_names_the_documented_path_if_there_is_one() {
        let message = |text: &str| findings("README.md", text)[0].to_string();
        assert_eq!(
            message("catga::At::Latest"),
            "README.md:1: `catga::At` is hidden in rustdoc; write `catga::history::At`"
        );
        assert!(message("catga::OwnNode").ends_with("document this one in crates/catga"));
    }

    #[test]
    fn only_files_for_users_are_checked() {
        let is_checked = |path: &str| !findings(path, "use catga::At;").is_empty();
        for path in [
            "docs/tutorial/code/a.rs",
            "examples/a/README.md",
            "examples/a/src/b/c.rs",
            "crates/cli/template/src/a.rs",
        ] {
            assert!(is_checked(path), "{path}");
        }
        for path in ["docs/internals/a.md", "examples/a/tests/b.rs", "tests/a.rs", "CHANGELOG.md"] {
            assert!(!is_checked(path), "{path}");
        }
    }
}
