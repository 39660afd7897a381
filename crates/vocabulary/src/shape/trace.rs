//! Traces a type. It reads made-up values that have a hole, and its error at the hole says what it expects there.
//!
//! A part whose type serde names is asked by itself, and only once. A part in serde's buffer is asked within the value
//! that surrounds it. What the type writes for the made-up values tells the names that it does not list.

mod written;

use std::any::TypeId;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use super::feed::{ENUM, Reader, Root};
use super::graph::{Enum, Field, Graph, ListKind, Node, Struct, Variant};
use super::reading::{Complaint, Names, Reading, Wanted};
use super::value::{Entry, Value};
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
    matches!(hole.causes(), [Complaint::Wants(wanted)] if names_unit(&wanted.text))
}

fn first_fit(at: Place<'_>, values: impl IntoIterator<Item = Value>) -> Option<Value> {
    values.into_iter().find(|value| at(value.clone()).fits())
}

/// The last one is a time in milliseconds.
const INTEGERS: [u64; 6] = [1, 0, 18, 100, 2026, 1_800_000_000_000];

/// Texts that the usual checked types accept.
const TEXTS: [&str; 17] = [
    "a",
    "1",
    "a@example.com",
    "https://example.com/",
    "00000000-0000-4000-8000-000000000000",
    "00000000000040008000000000000000",
    "01ARZ3NDEKTSV4RRFFQ69G5FAV",
    "2026-01-01",
    "2026-01-01T00:00:00Z",
    "2026-01-01T00:00:00",
    "00:00:00",
    "127.0.0.1",
    "127.0.0.1:80",
    "+12025550100",
    "US",
    "USD",
    "abcdefghijkl",
];

fn integers() -> impl Iterator<Item = Value> {
    INTEGERS.into_iter().map(Value::Integer)
}

fn texts() -> impl Iterator<Item = Value> {
    TEXTS.into_iter().map(Value::text)
}

fn names_unit(words: &str) -> bool {
    words == "unit" || words.starts_with("unit struct ") || words.starts_with("unit variant ")
}

/// The number with these words, such as `u32` or `a nonzero i8`.
fn number(words: &str) -> Option<Node> {
    let (letter, bits) = words.trim_start_matches("a nonzero ").split_at_checked(1)?;
    let bits = if bits == "size" { 64 } else { bits.parse().ok()? };
    match letter {
        "u" => Some(Node::Unsigned(bits)),
        "i" => Some(Node::Signed(bits)),
        "f" => Some(Node::Float(bits)),
        _ => None,
    }
}

// Tells the kind of a scalar by the words of its visitor, and finds a value that it accepts.
impl Tracer {
    fn scalar(&mut self, at: Place<'_>, words: &str) -> Traced {
        if let Some(number) = number(words) {
            return self.leaf(number, first_fit(at, integers()));
        }
        let (node, sample) = match words {
            "a boolean" => (Node::Bool, first_fit(at, [Value::Bool])),
            "a character" => (Node::Char, first_fit(at, texts())),
            "a string" => (Node::Text, first_fit(at, texts())),
            "a 16 byte array" => (Node::Uuid, first_fit(at, [Value::Bytes])),
            // Serde's buffer claims to be human-readable, but has the bytes that the format has written.
            "a formatted UUID string" if !self.is_text => (Node::Uuid, first_fit(at, texts())),
            "byte array" => return self.bytes(at),
            _ if names_unit(words) => (Node::Unit, None),
            _ => return self.by_samples(at),
        };
        self.leaf(node, sample)
    }

    /// The formats read bytes as a list of numbers, and the reverse.
    fn bytes(&mut self, at: Place<'_>) -> Traced {
        let byte = self.push(Node::Unsigned(8));
        let kind = if at(Value::NO_NAME).fits() { ListKind::Bytes } else { ListKind::Plain };
        let node = self.push_list(byte, kind);
        Traced { node, sample: first_fit(at, [Value::Bytes]), shown: Vec::new() }
    }

    /// A type with words of its own is text if it accepts nothing else.
    fn by_samples(&mut self, at: Place<'_>) -> Traced {
        if let Some(other) = first_fit(at, others()) {
            return self.leaf(Node::Opaque, Some(other));
        }
        let text = first_fit(at, texts());
        self.leaf(if text.is_some() { Node::Text } else { Node::Opaque }, text)
    }

    fn unknown(&mut self, at: Place<'_>) -> Traced {
        self.leaf(Node::Opaque, first_fit(at, texts().chain(others())))
    }
}

fn others() -> impl Iterator<Item = Value> {
    integers().chain([Value::Bool])
}

const FIELDS_MAX: u64 = 1024;

/// The fields of one struct, as far as they are known.
struct Fields<'a> {
    at: Place<'a>,
    is_listed: bool,
    found: Vec<(Field, Traced)>,
    /// A value for each required field.
    required: Vec<Entry>,
    /// A value for each field that a flattened `Option` needs.
    needed: Vec<Entry>,
}

/// How the search for the required fields has ended.
#[derive(Clone, Copy, PartialEq)]
enum Completion {
    Complete,
    /// A field or the whole refuses all made-up values.
    Stuck,
    /// Several types have complained, as the variants of a flattened `untagged` enum do.
    Unclear,
    /// The other fields depend on the variant that this one names.
    Tag(&'static str),
}

impl Fields<'_> {
    fn read(&self, more: &[Entry]) -> Reading {
        (self.at)(Value::Map([&self.required[..], more].concat()))
    }

    fn read_one(&self, key: &Value, value: Value) -> Reading {
        self.read(&[(key.clone(), value)])
    }

    /// The written name of the field that reads `key`.
    fn name_of(&self, key: &Value, traced: &Traced) -> Option<&'static str> {
        let entry = (key.clone(), traced.sample.clone()?);
        twice(&self.read(&[entry.clone(), entry]))
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.found.iter().position(|(field, _)| field.reads(name))
    }

    fn push(&mut self, name: &str, traced: Traced) -> usize {
        let field = Field { name: name.to_owned(), node: traced.node, ..Field::default() };
        self.found.push((field, traced));
        self.found.len() - 1
    }

    fn set_name(&mut self, index: usize, name: &str) {
        let field = &mut self.found[index].0;
        if let Some(name) = field.aliases.take(name) {
            let alias = std::mem::replace(&mut field.name, name);
            field.aliases.insert(alias);
        }
    }

    /// The values that have this struct, and all that is within it.
    fn shown(&self) -> Vec<Value> {
        let mut shown = vec![Value::Map(self.required.clone())];
        let given = [&self.required[..], &self.needed].concat();
        if !self.needed.is_empty() {
            shown.push(Value::Map(given.clone()));
        }
        for (field, traced) in &self.found {
            for value in &traced.shown {
                let mut entries = given.clone();
                entries.retain(|(key, _)| key.as_text() != Some(field.name.as_str()));
                entries.push((Value::owned_text(&field.name), value.clone()));
                shown.push(Value::Map(entries));
            }
        }
        shown
    }
}

fn twice(reading: &Reading) -> Option<&'static str> {
    reading.complaints.iter().find_map(|complaint| match complaint {
        Complaint::Twice(name) => Some(*name),
        _ => None,
    })
}

// Traces a struct. Serde lists its fields, unless it is buffered or has a `flatten`. Then a required field is named
// when it is missing, and another one when it is given twice, by its index or by a guessed name.
impl Tracer {
    /// Traces a struct, or an enum with a `tag`, into `node`.
    fn structure(&mut self, at: Place<'_>, listed: Option<Names>, node: usize) -> Traced {
        let is_listed = listed.is_some();
        let mut fields =
            Fields { at, is_listed, found: Vec::new(), required: Vec::new(), needed: Vec::new() };
        self.add_listed(&mut fields, listed.unwrap_or_default());
        let completion = self.add_required(&mut fields);
        if let Completion::Tag(tag) = completion {
            let at_tag = |name| fields.read_one(&Value::text(tag), name);
            return self.tagged_enum(at, tag, &at_tag, node);
        }
        let at_other = |value| fields.read_one(&Value::NO_NAME, value);
        let other = at_other(Value::Hole);
        let mut structure = Struct {
            denies_unknown: matches!(other.first(), Some(Complaint::UnknownField)),
            is_open: !is_listed,
            ..Struct::default()
        };
        if !is_listed {
            let has_rest = other.has_reached_hole();
            structure.rest = has_rest.then(|| self.part_after(&at_other, &other).node);
            let is_plain = !has_rest && fields.read(&[]).causes().len() <= 1;
            let is_indexed = is_plain && self.add_indexed(&mut fields);
            if !has_rest && !is_indexed {
                self.add_needed(&mut fields);
            }
            self.add_guessed(&mut fields, has_rest);
            // A flattened part gets its keys only if the parts before it are complete.
            if completion != Completion::Complete && !is_indexed {
                structure.rest = Some(self.opaque().node);
            }
        }
        let shown = if completion == Completion::Complete { fields.shown() } else { Vec::new() };
        structure.fields = fields.found.into_iter().map(|(field, _)| field).collect();
        self.nodes[node] = Node::Struct(structure);
        Traced { node, sample: shown.first().cloned(), shown }
    }

    fn field(&mut self, fields: &Fields<'_>, key: &Value, hole: &Reading) -> Traced {
        self.part_after(&|value| fields.read_one(key, value), hole)
    }

    /// Adds the fields with these names, among which are their aliases.
    fn add_listed(&mut self, fields: &mut Fields<'_>, names: Names) {
        let mut numbers = Vec::new();
        for &name in names {
            let key = Value::text(name);
            let hole = fields.read_one(&key, Value::Hole);
            let same =
                numbers.iter().position(|number| hole.field.is_some() && *number == hole.field);
            let Some(index) = same else {
                let traced = self.field(fields, &key, &hole);
                fields.push(name, traced);
                numbers.push(hole.field);
                continue;
            };
            fields.found[index].0.aliases.insert(name.to_owned());
            if let Some(name) = fields.name_of(&key, &fields.found[index].1) {
                fields.set_name(index, name);
            }
        }
    }

    /// Adds a value for each field that the struct misses. In serde's buffer, a surrounding struct may miss one too.
    fn add_required(&mut self, fields: &mut Fields<'_>) -> Completion {
        loop {
            let reading = fields.read(&[]);
            let name = match reading.causes() {
                _ if reading.is_accepted => return Completion::Complete,
                [Complaint::Lacks(name)] => *name,
                [Complaint::Length] => return Completion::Complete,
                [] | [_] => return Completion::Stuck,
                _ => return Completion::Unclear,
            };
            let key = Value::text(name);
            let known = fields.position(name);
            if let Some(index) = known.filter(|index| fields.found[*index].0.is_required) {
                // Another struct misses it. So it is not known that this one does, or even has it.
                fields.found[index].0.is_required = false;
                if twice(&fields.read_one(&key, Value::Hole)).is_none() {
                    fields.found.remove(index);
                }
                return Completion::Complete;
            }
            let index = match known {
                Some(index) => index,
                None => {
                    let hole = fields.read_one(&key, Value::Hole);
                    match hole.first() {
                        Some(Complaint::Wants(wanted)) if wanted.text == "variant identifier" => {
                            return Completion::Tag(name);
                        }
                        _ if !hole.has_reached_hole() => return Completion::Complete,
                        _ => {}
                    }
                    let traced = self.field(fields, &key, &hole);
                    fields.push(name, traced)
                }
            };
            fields.set_name(index, name);
            let (field, traced) = &mut fields.found[index];
            // Without a value, the aliases of an unlisted field are not found.
            field.is_required = fields.is_listed || traced.sample.is_some();
            let Some(sample) = traced.sample.clone() else { return Completion::Stuck };
            fields.required.push((key, sample));
        }
    }

    /// Adds the fields that serde reads by their index. Returns false if it reads none, as with a `flatten`.
    fn add_indexed(&mut self, fields: &mut Fields<'_>) -> bool {
        let count = (0..FIELDS_MAX)
            .take_while(|index| self.add_optional(fields, &Value::Integer(*index), None))
            .count();
        count > 0
    }

    /// Adds the fields without which a flattened `Option` is none. It names them, although the struct is accepted.
    fn add_needed(&mut self, fields: &mut Fields<'_>) {
        loop {
            let reading = fields.read(&fields.needed);
            let [Complaint::Lacks(name), ..] = reading.complaints[..] else { return };
            let key = Value::text(name);
            if !reading.is_accepted || fields.position(name).is_some() {
                return;
            }
            self.add_optional(fields, &key, Some(name));
            let index = fields.position(name);
            let Some(sample) = index.and_then(|index| fields.found[index].1.sample.clone()) else {
                return;
            };
            fields.needed.push((key, sample));
        }
    }

    fn add_guessed(&mut self, fields: &mut Fields<'_>, has_rest: bool) {
        for name in self.names.clone() {
            if fields.position(&name).is_none() {
                let fallback = (!has_rest).then_some(name.as_str());
                self.add_optional(fields, &Value::owned_text(&name), fallback);
            }
        }
    }

    /// Adds the field or the alias that reads `key`, and returns false if there is none. `fallback` is its name if it
    /// tells none.
    fn add_optional(
        &mut self,
        fields: &mut Fields<'_>,
        key: &Value,
        fallback: Option<&str>,
    ) -> bool {
        let hole = fields.read_one(key, Value::Hole);
        let index = match twice(&hole) {
            Some(name) => fields.position(name),
            None if hole.has_reached_hole() => {
                let traced = self.field(fields, key, &hole);
                let name = fields.name_of(key, &traced).or(fallback);
                name.map(|name| fields.position(name).unwrap_or_else(|| fields.push(name, traced)))
            }
            None => return false,
        };
        if let (Some(index), Some(alias)) = (index, key.as_text()) {
            let field = &mut fields.found[index].0;
            if field.name != alias {
                field.aliases.insert(alias.to_owned());
            }
        }
        true
    }
}

const VARIANTS_MAX: u64 = 1024;

/// The variants of the enum whose name is at this place, with their aliases.
fn listed_variants(at: Place<'_>) -> Option<Names> {
    if let Some(Complaint::Wants(Wanted { listed: Some((_, names)), .. })) = at(Value::Hole).first()
    {
        return Some(*names);
    }
    match at(Value::NO_NAME).first() {
        Some(Complaint::Variants(names)) => Some(*names),
        _ => None,
    }
}

fn keys(names: Names) -> Vec<Value> {
    names.iter().copied().map(Value::text).collect()
}

// Traces an enum in each of serde's four forms.
impl Tracer {
    /// An enum without an attribute.
    fn plain_enum(&mut self, at: Place<'_>, wanted: &Wanted) -> Traced {
        let Some(names) = listed_variants(at) else { return self.unknown(at) };
        let key = match wanted.listed {
            Some((visitor, _)) => Key::Type(visitor, self.is_text),
            None => Key::Words(names.join(" ")),
        };
        let variant = |tracer: &mut Self, name: &Value| {
            let wrap = |content| Value::Map(vec![(name.clone(), content)]);
            tracer.part(&|content| at(wrap(content))).within(&wrap)
        };
        self.once(key, &|tracer, node| {
            tracer.variants(Enum::default(), &keys(names), node, &variant)
        })
    }

    /// An enum with `tag` and `content`.
    fn adjacent_enum(&mut self, at: Place<'_>, node: usize) -> Traced {
        let empty = at(Value::Map(Vec::new()));
        let content = twice(&at(Value::Map(vec![(Value::Integer(1), Value::Nil); 2])));
        let (Some(&Complaint::Lacks(tag)), Some(content)) = (empty.first(), content) else {
            return Traced { node, ..Traced::default() };
        };
        let at_tag = |name| at(Value::Map(vec![(Value::text(tag), name)]));
        let Some(names) = listed_variants(&at_tag) else {
            return Traced { node, ..Traced::default() };
        };
        let variant = |tracer: &mut Self, name: &Value| {
            let wrap = |value| {
                Value::Map(vec![(Value::text(tag), name.clone()), (Value::text(content), value)])
            };
            tracer.part(&|value| at(wrap(value))).within(&wrap)
        };
        let form = Enum {
            tag: Some(tag.to_owned()),
            content: Some(content.to_owned()),
            ..Enum::default()
        };
        self.variants(form, &keys(names), node, &variant)
    }

    /// An enum with a `tag`, or a struct that flattens one. `at_tag` is the place of the name of the variant.
    fn tagged_enum(
        &mut self,
        at: Place<'_>,
        tag: &'static str,
        at_tag: Place<'_>,
        node: usize,
    ) -> Traced {
        let listed = listed_variants(at_tag).map(keys);
        let form = Enum { tag: Some(tag.to_owned()), is_open: listed.is_none(), ..Enum::default() };
        let names = listed.or_else(|| self.variants_beside_other(at_tag));
        self.parts += 1;
        let names = match names {
            Some(names) if self.parts <= PARTS_MAX => names,
            _ => return Traced { node, ..Traced::default() },
        };
        let variant = |tracer: &mut Self, name: &Value| {
            let wrap = |fields| match fields {
                Value::Map(mut entries) => {
                    entries.insert(0, (Value::text(tag), name.clone()));
                    Value::Map(entries)
                }
                other => other,
            };
            let node = tracer.push(Node::Opaque);
            tracer.structure(&|fields| at(wrap(fields)), None, node).within(&wrap)
        };
        self.variants(form, &names, node, &variant)
    }

    /// With `#[serde(other)]`, no error lists the variants. Their indexes make the type write their names, for which the
    /// next round asks.
    fn variants_beside_other(&self, at_tag: Place<'_>) -> Option<Vec<Value>> {
        let other = at_tag(Value::NO_NAME).variant?;
        let is_own =
            |name: &Value| at_tag(name.clone()).variant.is_some_and(|variant| variant != other);
        let mut names: Vec<_> = (0..VARIANTS_MAX).map(Value::Integer).take_while(is_own).collect();
        names.push(Value::Integer(names.len() as u64));
        names.extend(self.names.iter().map(|name| Value::owned_text(name)).filter(is_own));
        Some(names)
    }

    /// Traces each variant with `variant`, and the enum into `node`.
    fn variants(
        &mut self,
        mut form: Enum,
        names: &[Value],
        node: usize,
        variant: &dyn Fn(&mut Self, &Value) -> Traced,
    ) -> Traced {
        let mut whole = Traced { node, ..Traced::default() };
        for name in names {
            let traced = variant(self, name);
            self.offer_sample(node, traced.sample.as_ref());
            if let Some(name) = name.as_text() {
                let name = name.to_owned();
                form.variants.push(Variant { name, node: traced.node, is_alias: false });
            }
            if traced.shown.is_empty() {
                whole.shown.extend(traced.sample.clone());
            }
            whole.shown.extend(traced.shown);
            whole.sample = whole.sample.or(traced.sample);
        }
        self.nodes[node] = Node::Enum(form);
        whole
    }

    /// An `untagged` enum tries its `count` variants in order, and each one that fails makes one complaint.
    fn untagged(&mut self, at: Place<'_>, count: usize) -> Traced {
        // With more complaints it is not known whose they are.
        let is_unclear = Cell::new(false);
        let mut variants = Vec::new();
        for index in 0..count {
            variants.push(self.part(&|value| {
                let mut reading = at(value);
                let complaints = reading.causes().len();
                is_unclear.set(is_unclear.get() || complaints > count + 1);
                if is_unclear.get() {
                    return Reading::default();
                }
                let is_accepted = reading.is_accepted && complaints == index;
                let complaints = reading.complaints.drain(..).skip(index).take(1).collect();
                Reading { complaints, is_accepted, ..Reading::default() }
            }));
        }
        // A later variant would add complaints to those of what surrounds it.
        let sample = variants.first().and_then(|first| first.sample.clone());
        if is_unclear.get() {
            return self.leaf(Node::Opaque, sample);
        }
        let node = self.push(Node::Untagged(variants.iter().map(|variant| variant.node).collect()));
        Traced {
            node,
            sample,
            shown: variants.into_iter().flat_map(|variant| variant.shown).collect(),
        }
    }
}
