//! A table of changes. Each has differences exactly if a real value is refused or loses a part.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::num::NonZeroU32;

use catga::{MessagePack, Private, Timestamp};
use catga_vocabulary::{Format, Shape, Wire};
use serde::Serialize;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{Json, differences, encoded, wire};

/// The scalars of a value, without the names of its fields.
fn scalars(value: &impl Serialize) -> Vec<String> {
    let mut unseen = vec![serde_json::to_value(value).expect("JSON can write it")];
    let mut scalars = Vec::new();
    while let Some(value) = unseen.pop() {
        match value {
            Value::Null => {}
            Value::Array(items) => unseen.extend(items),
            Value::Object(entries) => unseen.extend(entries.into_values()),
            other => scalars.push(other.to_string().trim_end_matches(".0").to_owned()),
        }
    }
    scalars
}

#[track_caller]
fn check_in<F: Format, Old: Wire, New: Wire>(value: &Value, expected: &[&str]) {
    let (old, new) = (Shape::of::<F, Old>(), Shape::of::<F, New>());
    let context = format!("{}: {old} as {new}", F::NAME);
    assert_eq!(differences(&new, &old, &[]), expected, "{context}");

    let value: Old = serde_json::from_value(value.clone()).expect("a value of the old type");
    let payload = encoded::<F>(&value);
    assert_eq!(old.unread::<F>(&payload, &[]), None, "{context}");
    let read = F::decode::<New>(&payload).ok().map(|read| scalars(&read));
    let is_whole = read.is_some_and(|read| scalars(&value).iter().all(|it| read.contains(it)));
    assert_eq!(is_whole, expected.is_empty(), "{context}");

    let gone = expected.iter().filter(|it| it.contains("Gone") || it.contains("Renamed"));
    let gone: Vec<_> = gone.filter_map(|it| Some(it.split_once(' ')?.1)).collect();
    let unread = new.unread::<F>(&payload, &[]);
    if gone.is_empty() {
        assert!(unread.is_none() || !is_whole, "{context}: {unread:?}");
        return;
    }
    if F::decode::<New>(&payload).is_ok() {
        assert!(unread.as_deref().is_some_and(|it| gone.contains(&it)), "{context}: {unread:?}");
    }
    assert_eq!(new.unread::<F>(&payload, &gone), None, "{context}");
    let left = differences(&new, &old, &gone);
    assert!(left.iter().all(|it| it.starts_with("FieldRequired")), "{context}: {left:?}");
}

/// Checks in both formats that `New` has these differences to `Old`, which has written `value`.
#[track_caller]
fn check<Old: Wire, New: Wire>(value: Value, expected: &[&str]) {
    check_in::<MessagePack, Old, New>(&value, expected);
    check_in::<Json, Old, New>(&value, expected);
}

const CHANGED: &[&str] = &["TypeChanged"];
const UUID: &str = "018f0000-0000-7000-8000-0000000000ff";

wire! {
    struct Paid { cents: u32, bonus: Option<u32> }
    struct Cents(u32);
}

fn paid() -> Value {
    json!({ "cents": 5, "bonus": 7 })
}

#[test]
fn scalars_may_only_grow() {
    check::<u32, u64>(json!(u32::MAX), &[]);
    check::<u64, u128>(json!(u64::MAX), &[]);
    check::<u32, i64>(json!(u32::MAX), &[]);
    check::<u32, f64>(json!(u32::MAX), &[]);
    check::<f32, f64>(json!(0.5), &[]);
    check::<NonZeroU32, usize>(json!(3), &[]);
    check::<char, String>(json!("é"), &[]);
    check::<u64, u32>(json!(u64::MAX), CHANGED);
    check::<u32, i32>(json!(u32::MAX), CHANGED);
    check::<i8, u64>(json!(-1), CHANGED);
    check::<u64, f64>(json!(u64::MAX), CHANGED);
    check::<f64, f32>(json!(0.123_456_789_123), CHANGED);
    check::<u32, String>(json!(1), CHANGED);
    check::<bool, u8>(json!(true), CHANGED);
}

#[test]
fn a_uuid_is_text_only_in_json() {
    check_in::<Json, Uuid, String>(&json!(UUID), &[]);
    check_in::<MessagePack, Uuid, String>(&json!(UUID), CHANGED);
    check_in::<MessagePack, String, Uuid>(&json!(UUID), CHANGED);
}

#[test]
fn wrappers_and_collections_may_be_exchanged() {
    check::<u32, Option<u32>>(json!(1), &[]);
    check::<u32, Cents>(json!(1), &[]);
    check::<Cents, Box<u64>>(json!(1), &[]);
    check::<Paid, Private<Paid>>(paid(), &[]);
    check::<(), Option<Paid>>(json!(null), &[]);
    check::<BTreeSet<u32>, Vec<u64>>(json!([1, 2]), &[]);
    check::<[u8; 3], Vec<u8>>(json!([1, 2, 3]), &[]);
    check::<HashMap<u8, u8>, BTreeMap<u16, Cents>>(json!({ "1": 2 }), &[]);
    check::<(u8, String), (u16, Option<String>)>(json!([1, "a"]), &[]);
    check::<Option<u32>, u32>(json!(null), CHANGED);
    check::<u32, Vec<u32>>(json!(1), CHANGED);
    check::<(u8, u8), (u8, u8, u8)>(json!([1, 2]), CHANGED);
    check::<BTreeMap<String, u64>, BTreeMap<String, u8>>(json!({ "a": 300 }), CHANGED);
    check::<(), Paid>(json!(null), CHANGED);
}

#[test]
fn fields_of_a_struct() {
    wire! {
        struct Reordered { bonus: Option<u32>, cents: u32 }
        struct Grown { cents: u64, bonus: Option<u32>, note: Option<String>, #[serde(default)] tip: u8 }
        #[derive(Default)] #[serde(default)] struct Defaulted { cents: u32, bonus: Option<u32>, tip: u8 }
        struct Renamed { #[serde(rename = "cents")] amount: u32, #[serde(alias = "bonus")] tip: Option<u32> }
        struct Aliased { #[serde(alias = "cents", alias = "a")] sum: u32, bonus: Option<u32> }
        struct Dropped { cents: u32 }
        struct Lost { cents: u32, extra: Option<u32> }
        struct Missed { amount: u32, bonus: Option<u32> }
        struct Needy { cents: u32, bonus: Option<u32>, id: Uuid, at: Timestamp }
        #[serde(deny_unknown_fields)] struct Strict { cents: u32 }
        struct Terse { #[serde(default, skip_serializing_if = "Vec::is_empty")] notes: Vec<u8> }
        struct Full { notes: Vec<u8> }
    }
    check::<Paid, Reordered>(paid(), &[]);
    check::<Paid, Grown>(paid(), &[]);
    check::<Paid, Defaulted>(paid(), &[]);
    check::<Paid, Renamed>(paid(), &[]);
    check::<Paid, Aliased>(paid(), &[]);
    check::<Paid, Dropped>(paid(), &["FieldGone bonus"]);
    check::<Paid, Lost>(paid(), &["FieldRenamed bonus"]);
    check::<Paid, Missed>(paid(), &["FieldGone cents", "FieldRequired amount"]);
    check::<Paid, Needy>(paid(), &["FieldRequired at", "FieldRequired id"]);
    check::<Paid, Strict>(paid(), &["TypeChanged bonus"]);
    check::<Terse, Full>(json!({}), &["FieldRequired notes"]);
    // An alias is never written.
    check::<Renamed, Paid>(paid(), &["FieldRenamed tip"]);
    check::<Aliased, Paid>(paid(), &["FieldGone sum", "FieldRequired cents"]);
}

#[test]
fn nested_and_recursive_types() {
    wire! {
        struct Dropped { cents: u32 }
        struct Order<T> { lines: Vec<Option<T>>, by_name: BTreeMap<String, (u8, T)> }
        struct Tree { note: Option<u8>, children: Vec<Tree>, next: Option<Box<Tree>> }
        struct Bare { children: Vec<Bare>, next: Option<Box<Bare>> }
    }
    let gone = ["FieldGone by_name.bonus", "FieldGone lines.bonus"];
    check::<Order<Paid>, Order<Dropped>>(json!({ "lines": [paid()], "by_name": {} }), &gone);
    check::<Order<Paid>, Order<Dropped>>(
        json!({ "lines": [], "by_name": { "a": [1, paid()] } }),
        &gone,
    );
    let deep = json!({ "children": [{ "children": [], "next": { "note": 3, "children": [] } }] });
    check::<Tree, Bare>(deep.clone(), &["FieldGone note"]);
    check::<Bare, Tree>(deep, &[]);
}

/// The same changes of an enum in one of serde's forms. `$card` and `$cash` are values in that form.
macro_rules! check_enum {
    ([$($form:meta)?], $card:expr, $cash:expr) => {{
        wire! {
            $(#[$form])? enum Old { Card { id: Uuid, note: Option<String> }, Cash(Paid), Free }
            $(#[$form])? enum Grown { Gift, Free, Cash(Paid), Card { note: Option<String>, id: Uuid, #[serde(default)] tip: u8 } }
            $(#[$form])? enum Aliased { Card { id: Uuid, #[serde(alias = "note")] text: Option<String> }, Cash(Paid), Free }
            $(#[$form])? enum Lost { Card { id: Uuid, text: Option<String> }, Cash(Paid), Free }
            $(#[$form])? enum Needy { Card { id: Uuid, note: Option<String>, tip: u8 }, Cash(Paid), Free }
            $(#[$form])? enum Fewer { Card { id: Uuid, note: Option<String> }, Free }
            $(#[$form])? enum Renamed { Card { id: Uuid, note: Option<String> }, #[serde(alias = "Cash")] Coins(Paid), Free }
            struct Flat<T> { #[serde(flatten)] inner: T }
            struct Holder<T> { payment: T }
        }
        check::<Old, Grown>($card, &[]);
        check::<Old, Aliased>($card, &[]);
        check::<Old, Lost>($card, &["FieldRenamed Card.note"]);
        check::<Old, Needy>($card, &["FieldRequired Card.tip"]);
        check::<Old, Fewer>($cash, &["VariantGone Cash"]);
        check::<Renamed, Old>($cash, &["VariantGone Coins"]);
        assert_eq!(differences(&crate::shape::<Renamed>(), &crate::shape::<Old>(), &[]), [""; 0]);
        // In serde's buffer.
        let held = || json!({ "payment": $card });
        check::<Holder<Old>, Flat<Holder<Aliased>>>(held(), &[]);
        check::<Flat<Holder<Old>>, Holder<Grown>>(held(), &[]);
        check::<Flat<Holder<Old>>, Flat<Holder<Lost>>>(held(), &["FieldRenamed payment.Card.note"]);
    }};
}

#[test]
fn a_plain_enum() {
    check_enum!([], json!({ "Card": { "id": UUID, "note": "n" } }), json!({ "Cash": paid() }));
}

#[test]
fn an_enum_with_a_tag() {
    check_enum!(
        [serde(tag = "type")],
        json!({ "type": "Card", "id": UUID, "note": "n" }),
        json!({ "type": "Cash", "cents": 5 })
    );
}

#[test]
fn an_enum_with_a_tag_and_content() {
    check_enum!(
        [serde(tag = "t", content = "c")],
        json!({ "t": "Card", "c": { "id": UUID, "note": "n" } }),
        json!({ "t": "Cash", "c": paid() })
    );
}

#[test]
fn a_variant_is_gone_also_if_other_reads_it() {
    wire! {
        enum State { Open, Closed }
        enum Fewer { Open, #[serde(other)] Unknown }
        #[serde(tag = "type")] enum Tagged { Open { note: Option<u8> }, Closed, #[serde(other)] Unknown }
        #[serde(tag = "type")] enum FewerTagged { Open { note: Option<u8> }, #[serde(other)] Unknown }
        #[serde(tag = "type")] enum Bare { Open {}, Closed, #[serde(other)] Unknown }
        #[serde(tag = "kind")] enum OtherTag { Open { note: Option<u8> }, Closed, Unknown }
    }
    check::<State, Fewer>(json!("Closed"), &["VariantGone Closed"]);
    check::<State, String>(json!("Closed"), &[]);
    check::<String, State>(json!("any"), CHANGED);
    check::<Tagged, FewerTagged>(json!({ "type": "Closed" }), &["VariantGone Closed"]);
    check::<FewerTagged, Tagged>(json!({ "type": "Unknown" }), &[]);
    check::<Tagged, Bare>(json!({ "type": "Open", "note": 1 }), &["FieldGone Open.note"]);
    check::<Tagged, OtherTag>(json!({ "type": "Closed" }), CHANGED);
}

#[test]
fn a_unit_variant_gets_no_optional_content() {
    wire! {
        enum State { Open, Closed }
        enum Reasoned { Open, Closed(Option<String>) }
    }
    check::<State, Reasoned>(json!("Closed"), &["TypeChanged Closed"]);
}

#[test]
fn an_untagged_enum() {
    wire! {
        struct Lost { cents: u32, extra: Option<u32> }
        struct Aliased { cents: u32, #[serde(alias = "bonus")] extra: Option<u32> }
        #[serde(untagged)] enum Either<A, B> { One(A), Other(B) }
    }
    check::<Paid, Either<String, Paid>>(paid(), &[]);
    check::<Either<String, Paid>, Either<Aliased, String>>(paid(), &[]);
    check::<Either<String, Paid>, Either<String, Lost>>(paid(), &["FieldRenamed bonus"]);
    check::<Either<String, Paid>, Either<String, u8>>(paid(), CHANGED);
    check::<Either<String, Paid>, String>(paid(), CHANGED);
    check::<Paid, Either<u8, Either<String, Paid>>>(paid(), &[]);
}

#[test]
fn a_struct_with_flatten() {
    wire! {
        struct Plain { id: Uuid, at: Timestamp, note: Option<u8>, cents: u32, bonus: Option<u32> }
        struct Flat<T> { id: Uuid, at: Timestamp, note: Option<u8>, #[serde(flatten)] inner: T }
        struct Lost { cents: u32, extra: Option<u32> }
        struct Aliased { #[serde(alias = "cents")] sum: u32, #[serde(alias = "bonus")] extra: Option<u32> }
        struct Terse { cents: u32, #[serde(skip_serializing_if = "Option::is_none")] bonus: Option<u32> }
        struct NoNote { id: Uuid, at: Timestamp, #[serde(flatten)] inner: Paid }
        #[serde(tag = "type")] enum Tagged<T> { Cash(T), Free }
    }
    let at = "2026-01-01T00:00:00Z";
    let value =
        || json!({ "id": UUID, "at": at, "note": 9, "cents": 5, "bonus": 7, "type": "Cash" });
    check::<Plain, Flat<Paid>>(value(), &[]);
    check::<Flat<Paid>, Plain>(value(), &[]);
    check::<Plain, Flat<Aliased>>(value(), &[]);
    check::<Plain, Flat<Terse>>(value(), &[]);
    check::<Plain, Flat<Option<Paid>>>(value(), &[]);
    check::<Plain, Flat<BTreeMap<String, Option<u64>>>>(value(), &[]);
    check::<Flat<Paid>, Flat<Lost>>(value(), &["FieldRenamed bonus"]);
    check::<Flat<Option<Paid>>, Flat<Option<Lost>>>(value(), &["FieldRenamed bonus"]);
    check::<Flat<Option<Paid>>, Flat<Option<Aliased>>>(value(), &[]);
    check::<Flat<Paid>, NoNote>(value(), &["FieldGone note"]);
    check::<Flat<Tagged<Paid>>, Flat<Tagged<Aliased>>>(value(), &[]);
    check::<Flat<Tagged<Paid>>, Flat<Tagged<Lost>>>(value(), &["FieldRenamed Cash.bonus"]);
}

#[test]
fn a_key_that_a_type_writes_and_never_reads_is_not_unread() {
    wire! {
        #[serde(tag = "type")] struct Labelled { cents: u32, #[serde(skip_deserializing)] cache: u8 }
    }
    check::<Labelled, Labelled>(json!({ "cents": 5 }), &[]);
}
