//! Compares the shape of a reader with that of a writer. The rules are those by which MessagePack and JSON decode.

use super::graph::{Enum, Field, Graph, ListKind, Node, Struct, joined};

/// The most pairs of parts that are compared, and their deepest nesting. A damaged graph may have no end of them.
const PAIRS_MAX: usize = 200_000;
const DEPTH_MAX: usize = 256;

/// One thing that a type would misread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The fields and variants that lead to it, separated by dots. Empty for the whole value.
    pub path: String,
    /// What has changed there.
    pub kind: DifferenceKind,
    /// For a field or a variant that is gone: one that is new beside it, and may need an `alias`.
    pub new_name: Option<String>,
}

/// The kind of a [`Difference`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DifferenceKind {
    /// The reader drops the field.
    FieldGone,
    /// The reader drops the field, and has a new optional one, which gets its default.
    FieldRenamed,
    /// The reader needs a field that is not always written.
    FieldRequired,
    /// The reader refuses the variant, or reads it as its `#[serde(other)]`.
    VariantGone,
    /// The reader refuses some values, or changes them.
    TypeChanged,
}

pub(super) fn between(reader: &Graph, written: &Graph, retired: &[&str]) -> Vec<Difference> {
    let mut comparison =
        Comparison { reader, written, retired, found: Vec::new(), entered: Vec::new(), pairs: 0 };
    // MessagePack also reads JSON, but JSON reads no bytes.
    if reader.is_text && !written.is_text {
        comparison.add("", DifferenceKind::TypeChanged, None);
    } else {
        comparison.compare(reader.root, written.root, "");
    }
    comparison.found
}

/// True if the struct `reader` is sure to refuse each value of the struct `written`.
pub(super) fn refuses_all(reader: &Graph, written: &Graph) -> bool {
    let Node::Struct(own) = reader.node(reader.root) else { return false };
    let Node::Struct(other) = written.node(written.root) else { return false };
    let is_number =
        |node: &Node| matches!(node, Node::Unsigned(_) | Node::Signed(_) | Node::Float(_));
    let is_unmet = |field: &Field| {
        let Some(source) = other.fields.iter().find(|source| field.reads(&source.name)) else {
            return other.rest.is_none() && !other.ignored.iter().any(|name| field.reads(name));
        };
        let wanted = reader.node(field.node);
        let given = written.node(source.node);
        (is_number(wanted) && *given == Node::Text) || (*wanted == Node::Text && is_number(given))
    };
    own.fields.iter().any(|field| field.is_required && is_unmet(field))
}

struct Comparison<'a> {
    reader: &'a Graph,
    written: &'a Graph,
    retired: &'a [&'a str],
    found: Vec<Difference>,
    entered: Vec<(usize, usize)>,
    pairs: usize,
}

impl Comparison<'_> {
    fn compare(&mut self, reader: usize, written: usize, path: &str) {
        self.pairs += 1;
        let is_endless = self.pairs > PAIRS_MAX || self.entered.len() == DEPTH_MAX;
        if is_endless || self.entered.contains(&(reader, written)) {
            return;
        }
        self.entered.push((reader, written));
        if self.merges(reader, written, path) || !self.compare_parts(reader, written, path) {
            self.add(path, DifferenceKind::TypeChanged, None);
        }
        self.entered.pop();
    }

    /// True if a set reads what may have duplicates.
    fn merges(&self, reader: usize, written: usize, path: &str) -> bool {
        let may_repeat = match self.written.node(written) {
            Node::Tuple(items) => items.len() > 1,
            _ => self.written.lists.get(&written).is_some_and(|kind| *kind != ListKind::Set),
        };
        may_repeat && self.reader.is_list_of(reader, ListKind::Set) && !self.retired.contains(&path)
    }

    /// Returns false if the two are of different kinds.
    fn compare_parts(&mut self, reader: usize, written: usize, path: &str) -> bool {
        let reader_graph = self.reader;
        let written_graph = self.written;
        match (reader_graph.node(reader), written_graph.node(written)) {
            (Node::Opaque, _) | (_, Node::Opaque) | (Node::Optional(_), Node::Unit) => {}
            (Node::Optional(reader), Node::Optional(written))
            | (Node::List(reader), Node::List(written))
            | (Node::Personal(reader), Node::Personal(written)) => {
                self.compare(*reader, *written, path);
            }
            (_, Node::Untagged(variants)) => {
                for written in variants {
                    self.compare(reader, *written, path);
                }
            }
            (Node::Optional(reader), _) => self.compare(*reader, written, path),
            (Node::Untagged(variants), _) => return self.untagged(variants, written, path),
            (Node::List(reader), Node::Tuple(items)) => {
                for written in items {
                    self.compare(*reader, *written, path);
                }
            }
            (Node::List(_), Node::Text) => return reader_graph.is_list_of(reader, ListKind::Bytes),
            (Node::Tuple(readers), Node::Tuple(items)) if readers.len() == items.len() => {
                for (reader, written) in readers.iter().zip(items) {
                    self.compare(*reader, *written, path);
                }
            }
            (Node::Map(key, value), Node::Map(written_key, written_value)) => {
                // JSON has only texts as keys.
                if !(written_graph.is_text && *reader_graph.node(*key) == Node::Text) {
                    self.compare(*key, *written_key, path);
                }
                self.compare(*value, *written_value, path);
            }
            (Node::Map(key, value), Node::Struct(written))
                if *reader_graph.node(*key) == Node::Text =>
            {
                for field in &written.fields {
                    self.compare(*value, field.node, &joined(path, &field.name));
                }
            }
            (Node::Struct(reader), Node::Struct(written)) => self.fields(reader, written, path),
            (Node::Enum(reader), Node::Enum(written)) => {
                return self.variants(reader, written, path);
            }
            // A field has become the tag of an enum, or the reverse. Which fields go with which value is not known.
            (Node::Enum(Enum { tag: Some(tag), .. }), Node::Struct(other))
            | (Node::Struct(other), Node::Enum(Enum { tag: Some(tag), .. })) => {
                return other.field(tag).is_some() || other.ignored.contains(tag);
            }
            (Node::Text, Node::Enum(written @ Enum { tag: None, .. })) => {
                return written
                    .written()
                    .all(|variant| *written_graph.node(variant.node) == Node::Unit);
            }
            (Node::Uuid, Node::Text) => return written_graph.is_text,
            (reader, written) => return holds(reader, written),
        }
        true
    }

    fn fields(&mut self, reader: &Struct, written: &Struct, path: &str) {
        // Below a renamed field, a path has the new name, as in `unread`.
        let outer = path;
        let source = |field: &Field| written.fields.iter().find(|source| field.reads(&source.name));
        let is_new = |field: &&Field| {
            source(field).is_none() && !written.ignored.iter().any(|name| field.reads(name))
        };
        for field in &written.fields {
            let path = joined(path, &field.name);
            if let Some(known) = reader.field(&field.name) {
                self.compare(known.node, field.node, &joined(outer, &known.name));
            } else if let Some(rest) = reader.rest {
                self.compare(rest, field.node, &path);
            } else if reader.denies_unknown {
                self.add(&path, DifferenceKind::TypeChanged, None);
            } else if !reader.ignored.contains(&field.name) {
                let new: Vec<_> = reader.fields.iter().filter(is_new).collect();
                self.gone(field, &new, &path);
            }
        }
        match (reader.rest, written.rest) {
            (_, Some(rest)) if *self.written.node(rest) == Node::Opaque => return,
            (Some(reader), Some(written)) => self.compare(reader, written, path),
            (None, Some(_)) => self.add(path, DifferenceKind::TypeChanged, None),
            (_, None) => {}
        }
        for field in reader.fields.iter().filter(|field| field.is_required) {
            let is_omitted =
                source(field).is_some_and(|source| source.is_omitted && !source.is_required);
            if is_new(&field) || is_omitted {
                self.add(&joined(path, &field.name), DifferenceKind::FieldRequired, None);
            }
        }
    }

    /// Notes that `field` is dropped, while the fields `new` get no value.
    fn gone(&mut self, field: &Field, new: &[&Field], path: &str) {
        if self.retired.contains(&path) {
            return;
        }
        let has_optional = new.iter().any(|added| !added.is_required);
        let kind =
            if has_optional { DifferenceKind::FieldRenamed } else { DifferenceKind::FieldGone };
        let alike = new.iter().find(|added| self.trial(added.node, field.node, path).is_empty());
        self.add(path, kind, alike.or(new.first()).map(|added| added.name.clone()));
    }

    fn variants(&mut self, reader: &Enum, written: &Enum, path: &str) -> bool {
        if (&reader.tag, &reader.content) != (&written.tag, &written.content) {
            return false;
        }
        for variant in written.written() {
            let path = joined(path, &variant.name);
            if let Some(known) = reader.variant(&variant.name) {
                // Without a tag, a unit variant is only a name. Serde reads no content from that, not even `None`.
                let is_name =
                    written.tag.is_none() && *self.written.node(variant.node) == Node::Unit;
                if is_name && matches!(self.reader.node(known.node), Node::Optional(_)) {
                    self.add(&path, DifferenceKind::TypeChanged, None);
                } else {
                    self.compare(known.node, variant.node, &path);
                }
            } else if !self.retired.contains(&path.as_str()) {
                let new = reader.written().find(|own| written.variant(&own.name).is_none());
                self.add(&path, DifferenceKind::VariantGone, new.map(|added| added.name.clone()));
            }
        }
        true
    }

    /// The first variant that decodes a value gets it, even if it drops a field.
    fn untagged(&mut self, variants: &[usize], written: usize, path: &str) -> bool {
        let drops = |difference: &Difference| {
            matches!(difference.kind, DifferenceKind::FieldGone | DifferenceKind::FieldRenamed)
        };
        let mut trials = Vec::new();
        for variant in variants {
            let found = self.trial(*variant, written, path);
            if found.iter().all(drops) {
                self.found.extend(found);
                return true;
            }
            trials.push(found);
        }
        let is_of_kind =
            |found: &Vec<Difference>| found.iter().all(|difference| difference.path != path);
        let nearest = trials.into_iter().filter(is_of_kind).min_by_key(Vec::len);
        nearest.map(|found| self.found.extend(found)).is_some()
    }

    /// The differences of one pair, which are not kept.
    fn trial(&mut self, reader: usize, written: usize, path: &str) -> Vec<Difference> {
        let before = std::mem::take(&mut self.found);
        self.compare(reader, written, path);
        std::mem::replace(&mut self.found, before)
    }

    fn add(&mut self, path: &str, kind: DifferenceKind, new_name: Option<String>) {
        let difference = Difference { path: path.to_owned(), kind, new_name };
        if self.found.last() != Some(&difference) {
            self.found.push(difference);
        }
    }
}

/// True if the scalar `reader` reads each value of `written` exactly.
fn holds(reader: &Node, written: &Node) -> bool {
    match (reader, written) {
        (Node::Unsigned(reader), Node::Unsigned(written))
        | (Node::Signed(reader), Node::Signed(written))
        | (Node::Float(reader), Node::Float(written)) => reader >= written,
        (Node::Signed(reader), Node::Unsigned(written)) => reader > written,
        (Node::Float(reader), Node::Signed(written) | Node::Unsigned(written)) => {
            reader / 2 >= *written
        }
        (Node::Text, Node::Char) => true,
        (Node::Unit | Node::Bool | Node::Char | Node::Text | Node::Uuid, _) => reader == written,
        _ => false,
    }
}
