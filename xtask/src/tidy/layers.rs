//! Checks that each layer of a crate imports only the layers before it.

use std::collections::BTreeMap;
use std::path::Path;

use proc_macro2::{TokenStream, TokenTree};

use super::{
    files::RustFile,
    finding::Finding,
    items::{is_ident, is_punct, items, words},
};

const RUNTIME: &str = "crates/runtime/src/";
const RUNTIME_LAYERS: &[&str] = &[
    "base",
    "retry",
    "command",
    "history",
    "read_models",
    "subscribers",
    "scheduler",
    "outside",
    "calls",
    "leases",
    "sagas",
    "jobs",
    "maintenance",
    "applications",
    "dead_letters",
    "node",
];

/// The features that run scheduled work import none of [`READERS`], so that each group can change without the other.
const SCHEDULED_WORK: &[&str] = &["scheduler", "outside", "calls", "leases", "sagas", "jobs"];
const READERS: &[&str] = &["history", "read_models", "subscribers"];

/// The modules of the runtime that may import `node`, because they use a whole node as a program does. For example,
/// an export sends the commands of another application to its node, and a singleton is given a `Node`.
const USERS_OF_NODE: &[&str] =
    &["applications", "dead_letters", "history/event_lines", "leases/singleton"];

const HTTP: &str = "crates/http/src/";
const HTTP_LAYERS: &[&str] = &[
    "base",
    "response",
    "schema",
    "request",
    "connections",
    "auth",
    "error",
    "observer",
    "openapi",
    "admin",
    "calls",
    "routes",
    "server",
];

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let mut findings = check_crate(rust, RUNTIME, RUNTIME_LAYERS);
    findings.extend(check_crate(rust, HTTP, HTTP_LAYERS));
    findings
}

fn check_crate(rust: &[RustFile<'_>], source: &str, order: &[&str]) -> Vec<Finding> {
    let root = rust.iter().find(|rust| rust.file.path.strip_prefix(source) == Some("lib.rs"));
    let layers = root.map(|root| layers_of_names(root, order)).unwrap_or_default();
    let mut findings = Vec::new();
    for rust in rust.iter().filter(|rust| !rust.file.is_test()) {
        let path = &rust.file.path;
        let Some(below) = path.strip_prefix(source).filter(|below| *below != "lib.rs") else {
            continue;
        };
        let module = below.trim_end_matches(".rs");
        let folder = module.split('/').next();
        let Some(own) = order.iter().position(|layer| Some(*layer) == folder) else {
            let remedy = format!("move it to one of {}", order.join(", "));
            findings.push(Finding::error(path, 1, "the file belongs to no layer", remedy));
            continue;
        };
        let is_barred = |layer: usize| {
            if order[layer] == "node" && is_user_of_node(module) {
                return false;
            }
            layer > own || (SCHEDULED_WORK.contains(&order[own]) && READERS.contains(&order[layer]))
        };
        let code = items(rust.tokens.clone()).into_iter().filter(|item| !item.is_test_module());
        for name in names_in_root(code.flat_map(|item| item.tokens).collect()) {
            if let Some(&layer) = layers.get(&name.to_string()).filter(|layer| is_barred(**layer)) {
                let what = format!("`{}` imports `{name}` of `{}`", order[own], order[layer]);
                let remedy = "move it to an earlier layer, or let the later layer pass it in";
                findings.push(Finding::error(path, name.span().start().line, what, remedy));
            }
        }
    }
    findings
}

fn is_user_of_node(module: &str) -> bool {
    USERS_OF_NODE.iter().any(|user| Path::new(module).starts_with(user))
}

/// The layer of each name in the root of the crate: of the layers themselves, and of what the root re-exports.
fn layers_of_names(root: &RustFile<'_>, order: &[&str]) -> BTreeMap<String, usize> {
    let mut layers: BTreeMap<_, _> = order.iter().map(ToString::to_string).zip(0..).collect();
    for item in items(root.tokens.clone()).into_iter().filter(|item| item.keyword() == "use") {
        let path = words(item.tokens.into_iter().collect());
        let Some(layer) = path.get(2).and_then(|first| layers.get(first)).copied() else {
            continue;
        };
        for name in &path[3..] {
            layers.entry(name.clone()).or_insert(layer);
        }
    }
    layers
}

/// The names that follow `crate::`, alone or in braces.
fn names_in_root(tokens: TokenStream) -> Vec<TokenTree> {
    let trees = Vec::from_iter(tokens);
    let mut names = Vec::new();
    for index in 0..trees.len() {
        match &trees[index..] {
            [root, colon, _, next, ..] if is_ident(root, "crate") && is_punct(colon, ':') => {
                let TokenTree::Group(list) = next else {
                    names.push(next.clone());
                    continue;
                };
                let list = Vec::from_iter(list.stream());
                let paths = list.split(|tree| is_punct(tree, ','));
                names.extend(paths.filter_map(|path| path.first().cloned()));
            }
            [TokenTree::Group(group), ..] => names.extend(names_in_root(group.stream())),
            _ => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::super::files::{self, File};
    use super::*;

    fn errors(path: &str, text: &str) -> usize {
        let root = "pub use base::limits::Limits; pub use node::{Node, handle::NodeHandle};";
        let files = [("lib.rs", root), (path, text)];
        let files = files.map(|(path, text)| File::new(&[RUNTIME, path].concat(), text));
        check(&files::rust(&files).0).len()
    }

    #[test]
    fn a_later_layer_is_found_by_its_path_and_by_its_public_names() {
        assert_eq!(errors("read_models/a.rs", "use crate::scheduler::Scheduler;"), 1);
        assert_eq!(errors("read_models.rs", "use crate::{Limits, Node, maintenance::a};"), 2);
        assert_eq!(errors("sagas/a/b.rs", "fn f() { g(crate::NodeHandle::new()) }"), 1);
    }

    #[test]
    fn the_scheduler_imports_no_kind_of_work() {
        assert_eq!(errors("scheduler/a.rs", "use crate::{calls::a, sagas::b, jobs::c};"), 3);
    }

    #[test]
    fn jobs_import_no_readers() {
        assert_eq!(errors("sagas/a.rs", "use crate::{command::a, read_models::b};"), 1);
        assert_eq!(errors("maintenance/a.rs", "use crate::{sagas::a, read_models::b};"), 0);
    }

    #[test]
    fn only_the_listed_modules_import_the_node() {
        assert_eq!(errors("leases/singleton.rs", "use crate::Node;"), 0);
        assert_eq!(errors("applications/exports/a.rs", "use crate::node::NodeInner;"), 0);
        assert_eq!(errors("leases/singletons.rs", "use crate::Node;"), 1);
        assert_eq!(errors("leases/singleton.rs", "use crate::sagas::a;"), 1);
    }

    #[test]
    fn earlier_layers_comments_and_tests_are_allowed() {
        assert_eq!(
            errors("read_models/a.rs", "use crate::{Limits, command::a, read_models::b};"),
            0
        );
        assert_eq!(errors("base/a.rs", "/// [`Node`](crate::Node)\npub(crate) fn f() {}"), 0);
        assert_eq!(errors("base/a.rs", "#[cfg(test)] mod tests { use crate::Node; }"), 0);
    }

    #[test]
    fn the_http_crate_has_its_own_order() {
        let files = [("lib.rs", ""), ("auth.rs", "use crate::{request::a, routes::b};")];
        let files = files.map(|(path, text)| File::new(&[HTTP, path].concat(), text));
        assert_eq!(check(&files::rust(&files).0).len(), 1);
    }

    #[test]
    fn each_file_belongs_to_a_layer() {
        assert_eq!(errors("dashboard.rs", ""), 1);
    }
}
