//! Compares what a type reads with what it writes for the same values.

use std::collections::BTreeSet;

use crate::shape::feed::Root;
use crate::shape::graph::{Graph, Node, Variant};
use crate::shape::value::Value;
use crate::shape::walk::{Sight, Sighting, walk};

/// Lets `root` read and write each of `values`, and marks its fields and variants by that. Returns the written names
/// that the type may read, although it has not listed them.
pub(super) fn mark(graph: &mut Graph, root: Root, node: usize, values: &[Value]) -> Vec<String> {
    let is_text = root.is_text();
    let mut read = BTreeSet::new();
    let mut written = BTreeSet::new();
    let key = |it: Sighting<'_>| (it.sight, it.node, it.name.to_owned());
    for value in values {
        let Some(rewritten) = root.rewrite(value, is_text) else { continue };
        let variants = walk(graph, node, value).into_iter().filter(|it| it.sight == Sight::Variant);
        read.extend(variants.map(key));
        written.extend(walk(graph, node, &rewritten).into_iter().map(key));
    }
    for (_, node, name) in read.difference(&written) {
        if let Node::Enum(form) = &mut graph.nodes[*node] {
            let aliases = form.variants.iter_mut().filter(|variant| variant.name == *name);
            aliases.for_each(|variant| variant.is_alias = true);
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
                let absent = structure.fields.iter_mut().filter(|field| field.name == name);
                absent.for_each(|field| field.is_omitted = true);
            }
            _ => {}
        }
    }
    unlisted
}
