//! Goes through a value as a type of some shape would read it.

use std::collections::BTreeSet;

use super::graph::{Enum, Graph, ListKind, Node, Struct, joined};
use super::value::{Entry, Value};

/// Far beyond what the formats decode. It ends the cycles of a damaged graph.
const DEPTH_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sight {
    /// A field or a variant that the type does not know.
    Unknown,
    /// Such a field without a value.
    UnknownNil,
    /// A key that no field reads, but a flattened map.
    Rest,
    /// A variant that it knows.
    Variant,
    /// A field that the value lacks.
    Absent,
    /// A list of so many items.
    Items(usize),
    /// A list with duplicates, which a set reads.
    Merged,
}

/// A field or a variant of the struct or the enum `node`, or the list `node`.
pub(super) struct Sighting<'a> {
    pub(super) sight: Sight,
    pub(super) node: usize,
    pub(super) name: &'a str,
    /// Only of what is unknown or merged.
    path: String,
}

pub(super) fn walk<'a>(graph: &'a Graph, node: usize, value: &'a Value) -> Vec<Sighting<'a>> {
    let mut walk = Walk { graph, sightings: Vec::new(), names: Vec::new(), entered: Vec::new() };
    walk.value(node, value, &[]);
    walk.sightings
}

/// The first path within `value` that has one of `sights`, and for which `counts` is true.
pub(super) fn first_path(
    graph: &Graph,
    value: &Value,
    sights: &[Sight],
    counts: &dyn Fn(&str) -> bool,
) -> Option<String> {
    let mut sightings = walk(graph, graph.root, value).into_iter();
    let first = sightings.find(|seen| sights.contains(&seen.sight) && counts(&seen.path))?;
    Some(first.path)
}

struct Walk<'a> {
    graph: &'a Graph,
    sightings: Vec<Sighting<'a>>,
    /// The fields and variants that lead to the current value.
    names: Vec<&'a str>,
    /// The nodes that lead to it, each with the number of names before it.
    entered: Vec<(usize, usize)>,
}

impl<'a> Walk<'a> {
    /// Returns false if the type would refuse the value. `tags` are the keys that a surrounding enum has read.
    fn value(&mut self, node: usize, value: &'a Value, tags: &[&str]) -> bool {
        if self.entered.len() == DEPTH_MAX {
            return true;
        }
        // Within itself a type has its outer path, so that one `retired` counts at each level.
        let outer = self.entered.iter().find(|(entered, _)| *entered == node);
        let length = outer.map_or(self.names.len(), |(_, names)| self.names.len().min(*names));
        let inner_names = self.names.split_off(length);
        self.entered.push((node, length));
        let fits = self.entered_value(node, value, tags);
        self.entered.pop();
        self.names.extend(inner_names);
        fits
    }

    fn entered_value(&mut self, node: usize, value: &'a Value, tags: &[&str]) -> bool {
        let graph = self.graph;
        let mut fits = true;
        match (graph.node(node), value) {
            (Node::Opaque, _) | (Node::Optional(_) | Node::Unit, Value::Nil) => {}
            (Node::Optional(inner), _) => fits = self.value(*inner, value, tags),
            (Node::List(item), Value::List(values)) => {
                self.see(Sight::Items(values.len()), node, "");
                if graph.is_list_of(node, ListKind::Set) && has_duplicates(values) {
                    self.see(Sight::Merged, node, "");
                }
                for value in values {
                    fits &= self.value(*item, value, &[]);
                }
            }
            (Node::List(_), Value::Text(_)) => fits = graph.is_list_of(node, ListKind::Bytes),
            (Node::Tuple(items), Value::List(values)) => {
                fits = items.len() == values.len();
                for (item, value) in items.iter().zip(values) {
                    fits &= self.value(*item, value, &[]);
                }
            }
            (Node::Map(_, item), Value::Map(entries)) => {
                for (_, value) in entries {
                    fits &= self.value(*item, value, &[]);
                }
            }
            (Node::Struct(structure), Value::Map(entries)) => {
                fits = self.fields(node, structure, entries, tags);
            }
            (Node::Enum(form), _) => fits = self.variant(node, form, value, tags),
            (Node::Untagged(variants), _) => {
                let before = self.sightings.len();
                fits = variants.iter().any(|variant| {
                    let fits = self.value(*variant, value, tags);
                    if !fits {
                        self.sightings.truncate(before);
                    }
                    fits
                });
            }
            (Node::Personal(_), _) => fits = matches!(value, Value::Map(_)),
            (Node::Text | Node::Char, _) => fits = matches!(value, Value::Text(_)),
            (Node::Uuid, Value::Text(_)) => {}
            (Node::Struct(_) | Node::Map(..) | Node::Tuple(_) | Node::Unit, _) => fits = false,
            _ => {
                fits = matches!(
                    value,
                    Value::Other(_) | Value::Bool | Value::Integer(_) | Value::Bytes
                )
            }
        }
        fits
    }

    fn fields(
        &mut self,
        node: usize,
        structure: &'a Struct,
        entries: &'a [Entry],
        tags: &[&str],
    ) -> bool {
        let mut fits = true;
        for (key, value) in entries {
            let Some(name) = key.as_text().filter(|name| !tags.contains(name)) else { continue };
            if let Some(field) = structure.field(name) {
                fits &= self.part(&field.name, field.node, value, &[]);
            } else if let Some(rest) = structure.rest {
                self.see(Sight::Rest, node, name);
                fits &= self.value(rest, value, &[]);
            } else if !structure.ignored.contains(name) {
                let is_nil = matches!(value, Value::Nil);
                self.see(if is_nil { Sight::UnknownNil } else { Sight::Unknown }, node, name);
                fits &= !structure.denies_unknown;
            }
        }
        for field in &structure.fields {
            let is_its = |(key, _): &Entry| key.as_text().is_some_and(|name| field.reads(name));
            if !entries.iter().any(is_its) {
                self.see(Sight::Absent, node, &field.name);
                fits &= !field.is_required;
            }
        }
        fits
    }

    fn variant(&mut self, node: usize, form: &'a Enum, value: &'a Value, tags: &[&str]) -> bool {
        let get = |key: &str| match value {
            Value::Map(entries) => {
                entries.iter().find(|(name, _)| name.as_text() == Some(key)).map(|(_, value)| value)
            }
            _ => None,
        };
        let (name, content) = match (&form.tag, &form.content, value) {
            (Some(tag), Some(content), _) => (get(tag), get(content)),
            (Some(tag), None, _) => (get(tag), Some(value)),
            (None, _, Value::Map(entries)) if entries.len() == 1 => {
                (Some(&entries[0].0), Some(&entries[0].1))
            }
            _ => (Some(value), None),
        };
        let Some(name) = name.and_then(Value::as_text) else { return false };
        let Some(variant) = form.variant(name) else {
            self.see(Sight::Unknown, node, name);
            return false;
        };
        self.see(Sight::Variant, node, name);
        let mut inner_tags = Vec::new();
        if form.content.is_none()
            && let Some(tag) = &form.tag
        {
            inner_tags.extend(tags.iter().copied().chain([tag.as_str()]));
        }
        content.is_none_or(|content| self.part(name, variant.node, content, &inner_tags))
    }

    fn part(&mut self, name: &'a str, node: usize, value: &'a Value, tags: &[&str]) -> bool {
        self.names.push(name);
        let fits = self.value(node, value, tags);
        self.names.pop();
        fits
    }

    fn see(&mut self, sight: Sight, node: usize, name: &'a str) {
        let path = match sight {
            Sight::Unknown => joined(&self.names.join("."), name),
            Sight::Merged => self.names.join("."),
            _ => String::new(),
        };
        self.sightings.push(Sighting { sight, node, name, path });
    }
}

fn has_duplicates(values: &[Value]) -> bool {
    let mut seen = BTreeSet::new();
    !values.iter().all(|value| seen.insert(value))
}
