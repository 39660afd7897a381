//! Compares what a type reads with what it writes for the same values.

use std::collections::BTreeSet;

use crate::shape::feed::Root;
use crate::shape::graph::{Graph, ListKind, Node, Variant};
use crate::shape::value::Value;
use crate::shape::walk::{Sight, Sighting, walk};

/// Lets `root` read and write each of `values`, and marks its fields and variants by that. Returns the written names
/// that the type may read, although it has not listed them.
pub(super) fn mark(graph: &mut Graph, root: Root, node: usize, values: &[Value]) -> Vec<String> {
    let is_text = root.is_text();
    let mut read = BTreeSet::new();
    let mut written = BTreeSet::new();
    let mut sets = Vec::new();
    let key = |seen: Sighting<'_>| (seen.sight, seen.node, seen.name.to_owned());
    for value in values {
        let Some(rewritten) = root.rewrite(value, is_text) else { continue };
        let before = walk(graph, node, value);
        let after = walk(graph, node, &rewritten);
        sets.extend(merged_lists(&before, &after));
        read.extend(before.into_iter().filter(|seen| seen.sight == Sight::Variant).map(key));
        written.extend(after.into_iter().map(key));
    }
    graph.lists.extend(sets.into_iter().map(|list| (list, ListKind::Set)));
    for (_, node, name) in read.difference(&written) {
        if let Node::Enum(form) = &mut graph.nodes[*node] {
            for variant in &mut form.variants {
                variant.is_alias |= variant.name == *name;
            }
        }
    }
    let opaque = graph.nodes.len();
    graph.nodes.push(Node::Opaque);
    let mut unlisted = Vec::new();
    for (sight, node, name) in written {
        let node = &mut graph.nodes[node];
        if node.is_open() && matches!(sight, Sight::Unknown | Sight::UnknownNil | Sight::Rest) {
            unlisted.push(name.clone());
        }
        match (sight, node) {
            (Sight::Unknown | Sight::UnknownNil, Node::Struct(structure)) => {
                structure.ignored.insert(name);
            }
            (Sight::Unknown, Node::Enum(form)) => {
                form.variants.push(Variant { name, node: opaque, is_alias: false });
            }
            (Sight::Absent, Node::Struct(structure)) => {
                for field in &mut structure.fields {
                    field.is_omitted |= field.name == name;
                }
            }
            _ => {}
        }
    }
    unlisted
}

/// The lists that have read an item twice, and written it once.
fn merged_lists(read: &[Sighting<'_>], written: &[Sighting<'_>]) -> Vec<usize> {
    let is_written = |list, items| {
        written.iter().any(|seen| seen.node == list && seen.sight == Sight::Items(items))
    };
    let pairs = read.iter().filter(|seen| seen.sight == Sight::Items(2)).map(|seen| seen.node);
    pairs.filter(|list| is_written(*list, 1) && !is_written(*list, 2)).collect()
}
