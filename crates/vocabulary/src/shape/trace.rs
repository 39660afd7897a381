//! Traces a type. It reads made-up values that have a hole, and its error at the hole says what it expects there.
//!
//! A part whose type serde names is asked by itself, and only once. A part in serde's buffer is asked within the value
//! that surrounds it. What the type writes for the made-up values tells the names that it does not list.

mod enums;
mod scalars;
mod structs;
mod written;

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};

use super::feed::{ENUM, Reader, Root};
use super::graph::{Graph, ListKind, Node};
use super::reading::{Complaint, Reading, Wanted};
use super::value::Value;
use crate::Decryption;

/// Beyond so many parts of one type, or so deep, all is opaque.
const PARTS_MAX: usize = 50_000;
const DEPTH_MAX: usize = 48;

/// How often a type is traced. Each time may show a further level of optional fields beside a `flatten`.
const ROUNDS_MAX: usize = 6;

/// Lets the type read a value at one place within it.
type Place<'a> = &'a dyn Fn(Value) -> Reading;

/// Traces `root`. Where serde lists no fields or variants, it asks for each of `names`.
pub(super) fn graph_of(root: Root, mut names: BTreeSet<String>) -> Graph {
    names.extend(root.unlisted.iter().map(|name| (*name).to_owned()));
    let trace = || {
        let mut rounds = 1;
        loop {
            let mut tracer = Tracer { names: names.clone(), ..Tracer::default() };
            let node = tracer.root(root);
            let mut graph = Graph {
                is_text: root.is_text(),
                root: node,
                nodes: tracer.nodes,
                lists: tracer.lists,
            };
            for (root, node, values) in &tracer.roots {
                names.extend(written::mark(&mut graph, *root, *node, values));
            }
            if names.len() == tracer.names.len() || rounds == ROUNDS_MAX {
                return graph.sorted();
            }
            rounds += 1;
        }
    };
    // A made-up `Personal` comes from no caller, whatever this thread is reading.
    Decryption::watch_in(trace).0
}

/// One part of a type.
#[derive(Clone, Default)]
struct Traced {
    node: usize,
    /// A small value that it accepts.
    sample: Option<Value>,
    /// Values that together have each struct, variant and list within it.
    shown: Vec<Value>,
}

/// Identifies a type.
#[derive(Clone, PartialEq)]
enum Key {
    /// The type or its visitor, and whether the format is human-readable.
    Type(TypeId, bool),
    /// Its words in serde's buffer, which another type may have too.
    Words(String),
}

#[derive(Default)]
struct Tracer {
    names: BTreeSet<String>,
    is_text: bool,
    nodes: Vec<Node>,
    lists: BTreeMap<usize, ListKind>,
    /// The types that are traced already or now, with their node and sample.
    known: Vec<(Key, usize, Option<Value>)>,
    /// The types that are asked by themselves now.
    readers: Vec<TypeId>,
    /// The whole type and the content of each `Personal`, with its node and what it shows.
    roots: Vec<(Root, usize, Vec<Value>)>,
    parts: usize,
    depth: usize,
}

impl Tracer {
    fn root(&mut self, root: Root) -> usize {
        let outer = std::mem::replace(&mut self.is_text, root.is_text());
        let traced = self.by_itself(root.reader);
        self.is_text = outer;
        self.roots.push((root, traced.node, traced.shown));
        traced.node
    }

    fn by_itself(&mut self, reader: Reader) -> Traced {
        let is_text = self.is_text;
        let key = Key::Type(reader.id, is_text);
        if let Some(known) = self.known(&key) {
            return known;
        }
        // The second time leads to a struct or an enum that is known, unless the type has none.
        if self.readers.iter().filter(|id| **id == reader.id).count() == 2 {
            return self.opaque();
        }
        self.readers.push(reader.id);
        let traced = self.part(&|value| reader.read(&value, is_text));
        self.readers.pop();
        // Within itself, a type has no sample yet.
        if traced.sample.is_some() {
            self.known.push((key, traced.node, traced.sample.clone()));
        }
        traced
    }

    fn known(&self, key: &Key) -> Option<Traced> {
        let (_, node, sample) = self.known.iter().find(|(known, ..)| known == key)?;
        Some(Traced { node: *node, sample: sample.clone(), shown: Vec::new() })
    }

    fn part(&mut self, at: Place<'_>) -> Traced {
        self.part_after(at, &at(Value::Hole))
    }

    /// As [`part`](Self::part), after the reading of the hole.
    fn part_after(&mut self, at: Place<'_>, hole: &Reading) -> Traced {
        if let Some(reader) = hole.inner {
            return self.by_itself(reader);
        }
        self.parts += 1;
        if self.parts > PARTS_MAX || self.depth == DEPTH_MAX {
            return self.opaque();
        }
        self.depth += 1;
        let mut traced = match hole.causes() {
            [Complaint::Wants(wanted)] => self.wanted(at, wanted),
            [Complaint::Personal(content)] => self.personal(*content),
            [tried @ .., Complaint::NoVariant] if tried.iter().all(Complaint::is_at_hole) => {
                self.untagged(at, tried.len())
            }
            _ => self.unknown(at),
        };
        self.depth -= 1;
        let nil = at(Value::Nil);
        // A check of what surrounds it may refuse what the part has accepted.
        let is_optional = nil.fits() || matches!(nil.first(), Some(Complaint::Refused));
        if is_optional && !is_unit(hole) && !self.is_opaque(traced.node) {
            traced.node = self.push(Node::Optional(traced.node));
        }
        if nil.fits() && !matches!(nil.first(), Some(Complaint::Misfit)) {
            traced.sample = Some(Value::Nil);
        }
        traced
    }

    fn wanted(&mut self, at: Place<'_>, wanted: &Wanted) -> Traced {
        let text = wanted.text.as_str();
        let begins = |words: &[&str]| words.iter().any(|word| text.starts_with(word));
        let key = match wanted.listed {
            Some((visitor, _)) => Key::Type(visitor, self.is_text),
            None => Key::Words(text.to_owned()),
        };
        let names = wanted.listed.map(|(_, names)| names);
        if text == ENUM {
            return self.plain_enum(at, wanted);
        }
        if begins(&["adjacently tagged enum "]) {
            return self.once(key, &|tracer, node| tracer.adjacent_enum(at, node));
        }
        if names.is_some() || begins(&["struct ", "internally tagged enum "]) {
            return self.once(key, &|tracer, node| tracer.structure(at, names, node));
        }
        if begins(&["a tuple of size ", "an array of length ", "tuple struct ", "tuple variant "]) {
            return self.tuple(at);
        }
        match text {
            "a sequence" | "a set" => self.list(at),
            "a map" => self.map(at),
            _ => self.scalar(at, text),
        }
    }

    /// Traces a struct or an enum into a new node, unless it is known.
    fn once(&mut self, key: Key, trace: &dyn Fn(&mut Self, usize) -> Traced) -> Traced {
        let is_exact = matches!(key, Key::Type(..));
        if let Some(known) = self.known(&key) {
            return if is_exact { known } else { Traced { sample: known.sample, ..self.opaque() } };
        }
        let node = self.push(Node::Opaque);
        self.known.push((key, node, None));
        let traced = trace(self, node);
        self.offer_sample(node, traced.sample.as_ref());
        if !is_exact {
            self.known.retain(|(key, known, _)| *known != node || matches!(key, Key::Type(..)));
        }
        traced
    }

    /// Lets the later parts of a type that contains itself use `sample`.
    fn offer_sample(&mut self, node: usize, sample: Option<&Value>) {
        let known = self.known.iter_mut().find(|(_, known, _)| *known == node);
        if let Some((_, _, known @ None)) = known {
            *known = sample.cloned();
        }
    }

    fn list(&mut self, at: Place<'_>) -> Traced {
        let wrap = |item| Value::List(vec![item]);
        let item = self.part(&|item| at(wrap(item)));
        let twice = item.sample.clone().map(|sample| Value::List(vec![sample; 2]));
        let item = item.within(&wrap);
        let sample = first_fit(at, [Value::List(Vec::new())].into_iter().chain(item.sample));

        let mut shown = item.shown;
        if shown.is_empty() {
            // The type may refuse duplicates, and must still show what surrounds the list.
            shown.extend(sample.clone());
        }
        // A set writes only one of them.
        shown.extend(twice);
        let kind = if at(Value::Hole).is_set { ListKind::Set } else { ListKind::Plain };
        Traced { node: self.push_list(item.node, kind), sample, shown }
    }

    fn map(&mut self, at: Place<'_>) -> Traced {
        let key = self.part(&|key| {
            let is_hole = matches!(key, Value::Hole);
            let value = if is_hole { Value::Nil } else { Value::Hole };
            let reading = at(Value::Map(vec![(key, value)]));
            // No value is known yet, so a key counts as accepted if the type goes on to the value.
            if !is_hole && reading.has_reached_hole() {
                return Reading { is_accepted: true, ..Reading::default() };
            }
            reading
        });
        let value = match &key.sample {
            Some(key) => {
                let wrap = |value| Value::Map(vec![(key.clone(), value)]);
                self.part(&|value| at(wrap(value))).within(&wrap)
            }
            None => self.opaque(),
        };
        let sample = first_fit(at, [Value::Map(Vec::new())].into_iter().chain(value.sample));
        Traced { node: self.push(Node::Map(key.node, value.node)), sample, shown: value.shown }
    }

    fn tuple(&mut self, at: Place<'_>) -> Traced {
        let mut samples = Vec::new();
        let mut items = Vec::new();
        loop {
            let next = |item| at(Value::List([&samples[..], &[item]].concat()));
            let hole = next(Value::Hole);
            if !hole.has_reached_hole() {
                break;
            }
            let item = self.part_after(&next, &hole);
            let Some(sample) = item.sample.clone() else { return self.opaque() };
            samples.push(sample);
            items.push(item);
        }
        let mut shown = Vec::new();
        for (index, item) in items.iter().enumerate() {
            for value in &item.shown {
                let mut values = samples.clone();
                values[index] = value.clone();
                shown.push(Value::List(values));
            }
        }
        let node = self.push(Node::Tuple(items.iter().map(|item| item.node).collect()));
        Traced { node, sample: first_fit(at, [Value::List(samples)]), shown }
    }

    fn personal(&mut self, content: Root) -> Traced {
        let content = self.root(content);
        let sample = Value::Map(vec![
            (Value::text("person"), Value::text("a")),
            (Value::text("encrypted"), Value::Bytes),
        ]);
        self.leaf(Node::Personal(content), Some(sample))
    }

    /// A struct or an enum that is being traced has a placeholder, which does not count.
    fn is_opaque(&self, node: usize) -> bool {
        self.nodes[node] == Node::Opaque && self.known.iter().all(|(_, known, _)| *known != node)
    }

    fn opaque(&mut self) -> Traced {
        self.leaf(Node::Opaque, None)
    }

    fn leaf(&mut self, node: Node, sample: Option<Value>) -> Traced {
        Traced { node: self.push(node), sample, shown: Vec::new() }
    }

    fn push_list(&mut self, item: usize, kind: ListKind) -> usize {
        let list = self.push(Node::List(item));
        self.lists.insert(list, kind);
        list
    }

    fn push(&mut self, node: Node) -> usize {
        self.nodes.push(node);
        self.nodes.len() - 1
    }
}

impl Traced {
    /// The same part, with its values wrapped in what surrounds it.
    fn within(self, wrap: &dyn Fn(Value) -> Value) -> Self {
        let shown = self.shown.into_iter().map(wrap).collect();
        Self { node: self.node, sample: self.sample.map(wrap), shown }
    }
}

fn is_unit(hole: &Reading) -> bool {
    matches!(hole.causes(), [Complaint::Wants(wanted)] if scalars::is_unit(&wanted.text))
}

fn first_fit(at: Place<'_>, values: impl IntoIterator<Item = Value>) -> Option<Value> {
    values.into_iter().find(|value| at(value.clone()).fits())
}
