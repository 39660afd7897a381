//! Traces a struct. Serde lists its fields, unless it is buffered or has a `flatten`. Then a required field is named
//! when it is missing, and another one when it is given twice, by its index or by a guessed name.

use super::{Place, Traced, Tracer};
use crate::shape::graph::{Field, Node, Struct};
use crate::shape::reading::{Complaint, Names, Reading};
use crate::shape::value::{Entry, Value};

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

pub(super) fn twice(reading: &Reading) -> Option<&'static str> {
    reading.complaints.iter().find_map(|complaint| match complaint {
        Complaint::Twice(name) => Some(*name),
        _ => None,
    })
}

impl Tracer {
    /// Traces a struct, or an enum with a `tag`, into `node`.
    pub(super) fn structure(
        &mut self,
        at: Place<'_>,
        listed: Option<Names>,
        node: usize,
    ) -> Traced {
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
