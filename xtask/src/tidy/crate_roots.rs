//! Checks that each `lib.rs` contains only documentation, modules and re-exports.

use proc_macro2::{Group, TokenTree};

use super::{
    files::RustFile,
    finding::Finding,
    items::{Item, is_punct, items, words},
};

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    rust.iter().filter(|rust| rust.file.path.ends_with("src/lib.rs")).flat_map(of).collect()
}

fn of(rust: &RustFile<'_>) -> Vec<Finding> {
    let path = &rust.file.path;
    let items = items(rust.tokens.clone());
    // Functions of procedural macros must be in `lib.rs` and need their imports.
    let macros = items.iter().any(is_procedural_macro);
    let faults = items.iter().filter_map(|item| fault(item, macros));
    faults.map(|(line, what, remedy)| Finding::error(path, line, what, remedy)).collect()
}

/// Line, error and remedy.
type Fault = (usize, String, &'static str);

fn fault(item: &Item, macros: bool) -> Option<Fault> {
    let line = item.first_line();
    match item.keyword().as_str() {
        "mod" => {
            item.body().and_then(|body| items(body).iter().find_map(|item| fault(item, macros)))
        }
        "extern" => None,
        "use" if !item.is_public() && !macros => Some((
            line,
            "`lib.rs` contains a private import".to_owned(),
            "move the code that needs it into a module",
        )),
        "use" if item.is_public() && exports_all(item) => {
            Some((line, "`lib.rs` contains a glob re-export".to_owned(), "list the exported items"))
        }
        "use" => None,
        _ if is_procedural_macro(item) || is_doctest(item) => None,
        word => Some((line, format!("`lib.rs` contains code (`{word}`)"), "move it into a module")),
    }
}

fn exports_all(item: &Item) -> bool {
    let star = |tree: &TokenTree| match tree {
        TokenTree::Group(group) => group.stream().into_iter().any(|tree| is_punct(&tree, '*')),
        tree => is_punct(tree, '*'),
    };
    item.tokens.iter().any(star)
}

fn is_procedural_macro(item: &Item) -> bool {
    item.attributes.iter().any(|attribute| first_word(attribute).starts_with("proc_macro"))
}

/// An item whose documentation examples are tested, such as the README's.
fn is_doctest(item: &Item) -> bool {
    item.attributes.iter().any(|it| words(it.stream()) == ["cfg", "doctest"])
}

fn first_word(attribute: &Group) -> String {
    words(attribute.stream()).into_iter().next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{super::files, *};
    use crate::tidy::files::File;

    fn found(text: &str) -> Vec<String> {
        let files = [File::new("crates/a/src/lib.rs", text)];
        check(&files::rust(&files).0).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn modules_and_reexports_are_allowed() {
        let text = "//! Doc.\n#![forbid(unsafe_code)]\n\nextern crate self as catga;\n\nmod a;\n\
                    #[cfg(test)]\nmod tests;\n\n/// Doc.\npub mod prelude {\n    pub use crate::a::B;\n}\n\
                    #[doc(hidden)]\npub use self::a::{C, D as E};\n\
                    #[cfg(doctest)]\n#[doc = \"\"]\nstruct Readme;\n";
        assert_eq!(found(text), [""; 0]);
    }

    #[test]
    fn code_in_lib_is_reported() {
        for code in [
            "struct A;",
            "pub fn f() {}",
            "macro_rules! m { () => {} }",
            "m!();",
            "m! {}",
            "const A: u8 = 1;",
            "impl A {}",
            "use a::B;",
            "pub use a::*;",
            "pub use a::{b::*};",
            "mod a { fn f() {} }",
        ] {
            let found = found(&format!("//! Doc.\nmod b;\n{code}\n"));
            assert_eq!(found.len(), 1, "{code}");
            assert!(found[0].starts_with("crates/a/src/lib.rs:3: "), "{found:?}");
        }
    }

    #[test]
    fn functions_of_procedural_macros_are_allowed() {
        let text = "use proc_macro::TokenStream;\n\n/// Doc.\n#[proc_macro_derive(Event)]\n\
                    pub fn event(input: TokenStream) -> TokenStream { f(input) }\n";
        assert_eq!(found(text), [""; 0]);
        assert_eq!(found(&format!("{text}fn f() {{}}\n")).len(), 1);
    }

    #[test]
    fn other_files_may_contain_code() {
        let files = [File::new("crates/a/src/b.rs", "fn f() {}")];
        assert_eq!(check(&files::rust(&files).0), []);
    }
}
