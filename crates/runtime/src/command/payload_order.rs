//! Hashes the order of the elements within a command, which [`Format::digest`](catga_vocabulary::Format::digest) ignores.
//!
//! The digest is a hash of the payload that helps to recognize a retry. It must ignore order, since a `HashSet` may be
//! encoded in another order each time. But then the tuples `("ann", "bob")` and `("bob", "ann")` get the same digest
//! too, and a different command could pass for a retry. The hashes in this file tell the two apart. They are computed
//! from the Rust value, since an encoded payload does not say whether a sequence is a tuple or a set.
//!
//! The hashes are stored, and must never change. Like the digest, they ignore what a release may change without
//! changing the payload's meaning: the width of numbers, the order of fields and variants, `Option` and newtypes.
//!
//! Sagas compare their inputs and steps by those hashes. A command with a `Tx` has one hash of its whole value instead,
//! the [`command_hash`].
//!
//! [`walk`] has the serializer that computes them. `has_empty_some` uses it too, to find a `Some` that a payload cannot
//! tell from `None`.

mod walk;

use prost::Message;
use serde::Serialize;

use self::walk::{Stop, Walk};

/// Two hashes that tell apart values with the same digest, by the order of their elements.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct PayloadOrder {
    /// Depends on the order within tuples, arrays and lists of bytes. See [`tuple_order`].
    #[prost(fixed64, tag = "1")]
    pub(crate) tuples: u64,
    /// Also depends on the order within lists, such as a `Vec`. A difference here does not prove that the commands
    /// differ: a program may collect a list from a `HashSet`, in another order each time.
    #[prost(fixed64, tag = "2")]
    pub(crate) lists: u64,
}

impl PayloadOrder {
    pub(crate) fn of<T: Serialize>(value: &T) -> Self {
        let tuples = tuple_order(value);
        let lists = value.serialize(Walk::HashLists).unwrap_or(0);
        Self { tuples, lists }
    }
}

/// A hash that depends on the order within tuples, arrays and lists of bytes; zero if `value` contains none of these.
pub(crate) fn tuple_order<T: Serialize>(value: &T) -> u64 {
    // Most commands have no tuple. So look for one first, in a cheap walk that hashes nothing.
    match value.serialize(Walk::FindTuple) {
        Ok(_) => 0,
        Err(Stop) => value.serialize(Walk::HashTuples).unwrap_or(0),
    }
}

/// Like [`tuple_order`], but the hash also depends on the order within lists. For a value without a list, both
/// functions return the same hash.
pub(crate) fn list_order<T: Serialize>(value: &T) -> u64 {
    match value.serialize(Walk::FindTupleOrList) {
        Ok(_) => 0,
        Err(Stop) => value.serialize(Walk::HashLists).unwrap_or(0),
    }
}

/// A hash of the command `name` with this `value`, in which the order within sets and maps does not count. A field that
/// is `None` counts as absent, so a new optional field changes no hash. `None` if the value cannot be serialized.
pub(crate) fn command_hash<T: Serialize>(name: &str, value: &T) -> Option<u64> {
    let hash = value.serialize(Walk::HashCommand).ok()?;
    Some(Walk::HashCommand.named(name, hash))
}

/// True if equal values may be encoded differently, since `value` may contain a `HashSet` or a `HashMap`.
pub(crate) fn has_unordered_data<T: Serialize>(value: &T) -> bool {
    value.serialize(Walk::FindUnordered).is_err()
}

/// True if `value` contains a `Some` with nothing in it, such as `Some(None)` or `Some(())`. In a payload, that looks
/// the same as `None`.
pub(crate) fn has_empty_some<T: Serialize>(value: &T) -> bool {
    value.serialize(Walk::FindEmptySome).is_err()
}

/// True if two order hashes, such as those of [`tuple_order`], prove that their payloads differ. Zero proves nothing,
/// since a record without an order hash reads as zero.
pub(crate) const fn tuples_differ(one: u64, other: u64) -> bool {
    one != other && one != 0 && other != 0
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet, VecDeque};

    use super::*;

    #[test]
    fn only_tuples_arrays_and_bytes_have_a_tuple_order() {
        assert!(tuples_differ(tuple_order(&("a", "b")), tuple_order(&("b", "a"))));
        assert!(tuples_differ(tuple_order(&[1.5, 2.5]), tuple_order(&[2.5, 1.5])));
        assert!(tuples_differ(tuple_order(&vec![1_u8, 2]), tuple_order(&vec![2_u8, 1])));
        assert_eq!(tuple_order(&vec![1, 2]), 0);
        assert_eq!(tuple_order(&HashSet::from([1_u8, 2])), 0);
    }

    fn hash(value: impl Serialize) -> u64 {
        command_hash("pay", &value).expect("it is serialized")
    }

    #[derive(Serialize)]
    struct Noted<T> {
        note: T,
    }

    #[derive(Serialize)]
    struct Empty {}

    #[test]
    fn only_a_field_that_is_none_counts_as_absent() {
        #[derive(Serialize)]
        struct Flattened {
            #[serde(flatten)]
            noted: Noted<Option<u8>>,
        }
        assert_eq!(hash(Noted { note: None::<u8> }), hash(Empty {}));
        assert_eq!(hash(Flattened { noted: Noted { note: None } }), hash(Empty {}));

        assert_ne!(hash(Noted { note: Some(None::<u8>) }), hash(Empty {}));
        assert_ne!(hash(Noted { note: serde_json::Value::Null }), hash(Empty {}));
        assert_ne!(hash(HashMap::from([("note", None::<u8>)])), hash(Empty {}));
    }

    #[test]
    fn values_of_different_kinds_have_different_command_hashes() {
        let texts = ["null", "true", "1", "1.0", r#""1""#, "[]", "{}", "[1]", "[1,2]", "[2,1]"];
        let values = texts.map(|text| text.parse::<serde_json::Value>().expect("JSON"));
        assert_eq!(HashSet::from(values.map(hash)).len(), texts.len());
    }

    #[test]
    fn only_sets_and_maps_are_unordered_data() {
        assert!(!has_unordered_data(&(vec![1, 2], HashSet::from([1]), Noted { note: 1 })));
        assert!(has_unordered_data(&vec![HashSet::from([1, 2])]));
        assert!(has_unordered_data(&HashMap::from([(1, 1), (2, 2)])));
    }

    #[test]
    fn lists_have_an_order_and_sets_and_maps_have_none() {
        let order = PayloadOrder::of(&vec![1, 2]);
        assert_ne!(order, PayloadOrder::of(&vec![2, 1]));
        assert_eq!(order, PayloadOrder::of(&VecDeque::from([1, 2])));
        assert_eq!(order, PayloadOrder::of(&Box::<[u64]>::from([1, 2])));
        let sets = || -> HashMap<u8, HashSet<_>> {
            (0..9).map(|key| (key, (0..key).map(|item| (key, item)).collect())).collect()
        };
        assert_eq!(PayloadOrder::of(&sets()), PayloadOrder::of(&sets()));
    }
}
