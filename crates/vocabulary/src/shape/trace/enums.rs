//! Traces an enum in each of serde's four forms.

use std::cell::Cell;

use super::structs::twice;
use super::{Key, Place, Traced, Tracer};
use crate::shape::graph::{Enum, Node, Variant};
use crate::shape::reading::{Complaint, Names, Reading, Wanted};
use crate::shape::value::Value;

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

impl Tracer {
    /// An enum without an attribute.
    pub(super) fn plain_enum(&mut self, at: Place<'_>, wanted: &Wanted) -> Traced {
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
    pub(super) fn adjacent_enum(&mut self, at: Place<'_>, node: usize) -> Traced {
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
    pub(super) fn tagged_enum(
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
        let Some(names) = names.filter(|_| self.parts <= super::PARTS_MAX) else {
            return Traced { node, ..Traced::default() };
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
    pub(super) fn untagged(&mut self, at: Place<'_>, count: usize) -> Traced {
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
