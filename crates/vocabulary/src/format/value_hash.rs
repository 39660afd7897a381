//! Compares values by what they pass to serde. A value goes in; a hash comes out, or the name of the field in which
//! two values differ.

mod serializer;

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use self::serializer::hash;

/// Hashes everything that `value` passes to serde. Values of one type that differ in a field, a variant or
/// an `Option` have different hashes, even where a format encodes them alike. None if the value cannot be
/// serialized.
///
/// Hashes are compared within one process and never stored. The order of elements and entries does not
/// count, since a `HashSet` and a `HashMap` have none.
pub(crate) fn value_hash<T: Serialize + ?Sized>(value: &T) -> Option<u64> {
    hash(value, None).ok()
}

/// Names the innermost field of `value` that is missing in `other` or has another value there.
#[cold]
pub(crate) fn changed_field<T: Serialize + ?Sized>(value: &T, other: &T) -> Option<String> {
    Inspection::changed_field(&inspect(value), &inspect(other))
}

/// The names of the fields that `skip_serializing_if` leaves out of `value`.
#[cold]
pub(crate) fn omitted_fields<T: Serialize + ?Sized>(value: &T) -> Option<BTreeSet<&'static str>> {
    Inspection::omitted_fields(&inspect(value))
}

/// The number of single values that a function of `serialize_with` or `with` has written, by the Rust name of serde's
/// wrapper for those of one type. A collection counts as zero, since sorting one loses nothing.
#[cold]
pub(crate) fn converted_fields<T: Serialize + ?Sized>(value: &T) -> BTreeMap<&'static str, usize> {
    let inspection = Inspection::default();
    hash(value, Some(&inspection)).map(|_| inspection.converted.take()).unwrap_or_default()
}

/// True if the type `name` is serde's `wrapper` for a function, with or without generic arguments. For most types the
/// compiler decides that by the end of the name, and no search remains.
#[inline]
pub(crate) fn is_wrapper(name: &str, wrapper: &str) -> bool {
    name.ends_with(wrapper) || (name.ends_with('>') && name.contains(wrapper))
}

/// Serializes a value of any type. Returns false if that fails.
type Inspect<'a> = &'a dyn Fn(&Inspection) -> bool;

fn inspect<T: Serialize + ?Sized>(value: &T) -> impl Fn(&Inspection) -> bool {
    move |inspection| hash(value, Some(inspection)).is_ok()
}

/// The details that the serializer collects besides the hash.
#[derive(Default)]
struct Inspection {
    /// The last string, if there are `fields`: right after a map key was hashed, the key.
    last_text: RefCell<String>,
    /// The name and hash of each field and map entry, inner ones first. None if they are not needed.
    fields: Option<RefCell<Vec<(String, u64)>>>,
    omitted: RefCell<BTreeSet<&'static str>>,
    /// True if the last value that has ended is a sequence, a map or `None`.
    is_after_collection: Cell<bool>,
    converted: RefCell<BTreeMap<&'static str, usize>>,
}

impl Inspection {
    fn of_fields() -> Self {
        Self { fields: Some(RefCell::default()), ..Self::default() }
    }

    fn run(self, value: Inspect<'_>) -> Option<Self> {
        value(&self).then_some(self)
    }

    fn omitted_fields(value: Inspect<'_>) -> Option<BTreeSet<&'static str>> {
        Some(Self::default().run(value)?.omitted.into_inner())
    }

    fn changed_field(value: Inspect<'_>, other: Inspect<'_>) -> Option<String> {
        let others = Self::of_fields().run(other)?.fields?.into_inner();
        let own = Self::of_fields().run(value)?.fields?.into_inner();
        own.into_iter().find(|field| !others.contains(field)).map(|(name, _)| name)
    }

    /// Notes an element of a struct or a tuple, once it is hashed.
    fn add_element<T: ?Sized>(&self) {
        let name = type_name::<T>();
        let is_collection = self.is_after_collection.take();
        if is_wrapper(name, "::__SerializeWith") {
            *self.converted.borrow_mut().entry(name).or_default() += usize::from(!is_collection);
        }
    }

    fn add_field(&self, name: &str, hash: u64) {
        if let Some(fields) = &self.fields {
            fields.borrow_mut().push((name.to_owned(), hash));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use std::collections::{HashMap, HashSet};

    use super::*;

    #[derive(Serialize)]
    enum Shape {
        Point,
        Circle(u32),
        Square(u32),
        Box { width: u32, height: u32 },
        Line(u32, u32),
    }

    #[test]
    fn values_that_differ_have_different_hashes() {
        let all = [
            value_hash(&None::<Option<u32>>),
            value_hash(&Some(None::<u32>)),
            value_hash(&Some(Some(0))),
            value_hash(&Some(())),
            value_hash(&()),
            value_hash(&0_u32),
            value_hash(&0_u64),
            value_hash(&0_i64),
            value_hash(&0_f64),
            value_hash(&u128::from(u64::MAX)),
            value_hash(&u128::MAX),
            value_hash(&""),
            value_hash(&"a"),
            value_hash(&'a'),
            value_hash(&Shape::Point),
            value_hash(&Shape::Circle(1)),
            value_hash(&Shape::Square(1)),
            value_hash(&Shape::Box { width: 1, height: 2 }),
            value_hash(&Shape::Box { width: 2, height: 1 }),
            value_hash(&Shape::Line(1, 2)),
            value_hash(&Shape::Line(2, 1)),
            value_hash(&[0_u32; 0]),
            value_hash(&[0_u32]),
            value_hash(&vec![0_u32]),
            value_hash(&vec![0_u32, 0]),
            value_hash(&BTreeMap::from([(1, 2), (3, 4)])),
            value_hash(&BTreeMap::from([(1, 4), (3, 2)])),
        ];
        let different: HashSet<_> = all.iter().copied().flatten().collect();
        assert_eq!(different.len(), all.len());
    }

    #[test]
    fn untagged_variants_differ_by_the_names_of_their_types() {
        #[derive(Serialize)]
        struct UserId(u32);
        #[derive(Serialize)]
        struct TeamId(u32);
        #[derive(Serialize)]
        struct User {
            id: u32,
        }
        #[derive(Serialize)]
        struct Team {
            id: u32,
        }
        assert_ne!(value_hash(&UserId(1)), value_hash(&TeamId(1)));
        assert_ne!(value_hash(&User { id: 1 }), value_hash(&Team { id: 1 }));
    }

    #[test]
    fn the_innermost_field_that_changed_is_named() {
        #[derive(Serialize)]
        struct Order {
            id: u32,
            #[serde(flatten)]
            more: BTreeMap<&'static str, Option<Option<u32>>>,
            shape: Shape,
        }
        let order = |note, height| {
            let more = BTreeMap::from([("gift", None), ("note", note)]);
            Order { id: 7, more, shape: Shape::Box { width: 1, height } }
        };
        let changed = |note, height| changed_field(&order(Some(None), 2), &order(note, height));
        assert_eq!(changed(Some(None), 2), None);
        assert_eq!(changed(None, 2).as_deref(), Some("note"));
        assert_eq!(changed(Some(None), 3).as_deref(), Some("height"));
    }

    #[test]
    fn equal_sets_and_maps_have_equal_hashes() {
        for _ in 0..10 {
            let one: HashMap<u32, HashSet<u32>> = (0..9).map(|n| (n, (0..n).collect())).collect();
            let other = (0..9).rev().map(|n| (n, (0..n).rev().collect())).collect();
            assert_eq!(value_hash(&one), value_hash::<HashMap<u32, HashSet<u32>>>(&other));
        }
    }
}
