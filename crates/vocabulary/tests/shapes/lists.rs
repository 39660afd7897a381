//! Sets, bytes, and the structs that serde also reads from a list.

use std::collections::{BTreeSet, HashSet};
use std::ffi::CString;

use catga::{MessagePack, Past};
use catga_vocabulary::{Format, Shape};
use serde::Deserialize;

use crate::{Json, differences, encoded, shape, wire};

const NONE: [&str; 0] = [];

wire! {
    struct Holder<T> { items: T }
    struct Flat<T> { #[serde(flatten)] inner: Holder<T> }
    #[serde(tag = "type")] enum Tagged<T> { Held { items: T } }
    struct Both { list: Vec<u8>, set: BTreeSet<u8> }
}

#[test]
fn a_set_does_not_read_a_list() {
    macro_rules! check {
        ($outer:ident, $path:literal) => {
            let list = shape::<$outer<Option<Vec<String>>>>();
            let set = shape::<$outer<Option<HashSet<String>>>>();
            let sorted = shape::<$outer<Option<BTreeSet<String>>>>();
            assert_eq!(differences(&set, &list, &[]), [concat!("TypeChanged ", $path)]);
            assert_eq!(differences(&set, &list, &[$path]), NONE);
            assert_eq!(differences(&list, &set, &[]), NONE);
            assert_eq!(set.id(), sorted.id());
            assert_ne!(set.id(), list.id());
        };
    }
    check!(Holder, "items");
    check!(Flat, "items");
    check!(Tagged, "Held.items");
    assert_eq!(differences(&shape::<BTreeSet<u8>>(), &shape::<[u8; 2]>(), &[]), ["TypeChanged"]);
    assert_eq!(shape::<Both>().to_string(), "{list: [u8], set: set [u8]}");
}

#[test]
fn a_set_in_a_past_schema_is_seen() {
    #[derive(Past, Deserialize)]
    #[past(name = "held", version = 1)]
    struct Former {
        items: BTreeSet<u8>,
    }
    assert_eq!(
        differences(&Shape::of_past::<Former>(), &shape::<Holder<Vec<u8>>>(), &[]),
        ["TypeChanged items"]
    );
}

#[test]
fn a_list_that_was_stored_without_its_kind_fits_each_kind() {
    let former = r#"{"root":1,"nodes":[{"unsigned":8},{"list":0}]}"#;
    let former: Shape = Json::decode(former.as_bytes()).expect("a shape");
    for (reader, kind) in [
        (shape::<Vec<u8>>(), "plain"),
        (shape::<BTreeSet<u8>>(), "set"),
        (shape::<CString>(), "bytes"),
    ] {
        assert_eq!(differences(&reader, &former, &[]), NONE);
        // Earlier versions of Catga know no further kind of node.
        let form = format!(
            r#"{{"root":1,"nodes":[{{"unsigned":8}},{{"list":0}}],"lists":{{"1":"{kind}"}}}}"#
        );
        assert_eq!(String::from_utf8_lossy(&encoded::<Json>(&reader)), form);
    }
}

#[test]
fn bytes_read_a_text_and_a_list_of_numbers_does_not() {
    fn check<F: Format>() {
        let text = Shape::of::<F, String>();
        let payload = encoded::<F>(&"é");
        assert_eq!(F::decode::<CString>(&payload), Ok(c"é".to_owned()));
        assert_eq!(differences(&Shape::of::<F, CString>(), &text, &[]), NONE);
        assert_eq!(differences(&Shape::of::<F, Vec<u8>>(), &text, &[]), ["TypeChanged"]);
    }
    check::<MessagePack>();
    check::<Json>();
    assert!(MessagePack::decode::<Vec<u8>>(&encoded::<MessagePack>(&"é")).is_err());
}

#[test]
fn a_struct_does_not_replace_a_tuple_since_the_order_of_its_fields_would_count() {
    wire! {
        struct Trip { from: u8, to: u8 }
        struct Reordered { to: u8, from: u8 }
    }
    let payload = encoded::<MessagePack>(&(1, 2));
    assert_eq!(MessagePack::decode::<Trip>(&payload).map(|trip| trip.from), Ok(1));
    assert_eq!(MessagePack::decode::<Reordered>(&payload).map(|trip| trip.from), Ok(2));
    assert_eq!(differences(&shape::<Trip>(), &shape::<(u8, u8)>(), &[]), ["TypeChanged"]);
}

#[test]
fn a_struct_does_not_replace_a_unit_since_few_of_them_read_one() {
    wire! {
        struct Unit;
        struct Defaulted { #[serde(default)] note: u8 }
        struct Optional { note: Option<u8> }
    }
    assert!(MessagePack::decode::<Defaulted>(&encoded::<MessagePack>(&())).is_err());
    assert!(MessagePack::decode::<Optional>(&encoded::<MessagePack>(&Unit)).is_err());
    assert!(Json::decode::<Defaulted>(&encoded::<Json>(&Unit)).is_err());
    assert_eq!(differences(&shape::<Defaulted>(), &shape::<Unit>(), &[]), ["TypeChanged"]);
}
