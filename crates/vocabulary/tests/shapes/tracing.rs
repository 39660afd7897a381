//! What the tracer makes of one type.

use std::collections::BTreeMap;
use std::process::Command;

use catga::{MessagePack, Password, Personal, Timestamp};
use catga_vocabulary::{Decryption, Format, Shape};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{Json, differences, encoded, shape, stored, wire};

wire! {
    struct Order { id: Uuid, at: Timestamp, lines: Vec<Line>, state: State, secret: Password, any: Value }
    struct Line { #[serde(alias = "count")] quantity: u32, note: Option<String>, parts: Vec<Line> }
    enum State { Open, Paid { cents: i64 }, Split(f32, BTreeMap<char, bool>) }
}

#[test]
fn a_shape_is_shown_without_rust_names() {
    assert_eq!(
        shape::<Order>().to_string(),
        "{any: any, at: u64, id: uuid, lines: [{note: text?, parts: …, quantity: u32}], secret: text, \
         state: (Open | Paid {cents: i64} | Split (f32, {[char]: bool}))}"
    );
    assert_eq!(shape::<Order>().fields()[2], ("id".to_owned(), "uuid".to_owned()));
}

#[test]
fn the_stored_form_and_the_id_never_change() {
    wire! { struct Paid { #[serde(alias = "sum")] cents: u64, state: Option<State> } }
    wire! { enum State { Open } }
    let form = r#"{"root":4,"nodes":[{"unsigned":64},"unit",{"enum":{"variants":[{"name":"Open","node":1}]}},{"optional":2},{"struct":{"fields":[{"name":"cents","node":0,"aliases":["sum"],"required":true},{"name":"state","node":3}]}}]}"#;
    assert_eq!(String::from_utf8_lossy(&encoded::<Json>(&shape::<Paid>())), form);
    assert_eq!(Json::decode::<Shape>(form.as_bytes()), Ok(shape::<Paid>()));
    assert_eq!(shape::<Paid>().id(), xxhash_rust::xxh3::xxh3_64(form.as_bytes()));
}

#[test]
fn order_and_wrappers_do_not_change_the_id() {
    wire! {
        struct Other { state: Box<Status>, any: Value, lines: Vec<Line>, secret: String, at: u64, id: Id }
        struct Id(Uuid);
        enum Status { Split(f32, BTreeMap<char, bool>), Paid { cents: i64 }, Open }
    }
    assert_eq!(shape::<Other>().id(), stored(&shape::<Order>()).id());
    assert_ne!(shape::<Status>().id(), shape::<Option<Status>>().id());
}

#[test]
fn the_content_of_personal_data_is_compared() {
    wire! {
        struct Address { street: String, floor: Option<u8> }
        struct Renamed { street: String, storey: Option<u8> }
        struct Moved<T> { to: T, when: u8 }
        #[serde(tag = "type")] enum Tagged<T> { Moved(Moved<T>) }
    }
    // A request is being read, in which personal data is refused.
    let old = Decryption::refuse_in(shape::<Moved<Personal<Address>>>);
    let found = shape::<Moved<Personal<Renamed>>>().differences(&old, &[]);
    assert_eq!((&*found[0].path, found[0].new_name.as_deref()), ("to.floor", Some("storey")));
    assert_eq!(differences(&shape::<Moved<Address>>(), &old, &[]), ["TypeChanged to"]);
    let (old, new) = (shape::<Tagged<Personal<Address>>>(), shape::<Tagged<Personal<Renamed>>>());
    assert_eq!(differences(&new, &old, &[]), ["FieldRenamed Moved.to.floor"]);
}

#[derive(serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String")]
struct Iban(String);

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with("DE") { Ok(Self(text)) } else { Err("no IBAN") }
    }
}

#[test]
fn a_type_that_refuses_all_made_up_values_hides_no_other_field() {
    wire! {
        struct Old { iban: Iban, cents: u32, note: Option<u8> }
        struct New { #[serde(alias = "iban")] account: Iban, cents: u16 }
    }
    let found = differences(&shape::<New>(), &shape::<Old>(), &[]);
    assert_eq!(found, ["TypeChanged cents", "FieldGone note"]);
}

#[test]
fn a_panic_at_a_made_up_value_is_not_printed() {
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(from = "String")]
    struct Brittle(u8);

    impl From<String> for Brittle {
        fn from(text: String) -> Self {
            Self(text.strip_prefix('#').expect("made up").len() as u8)
        }
    }

    wire! { struct Holder { brittle: Brittle, after: u8 } }
    if std::env::var_os("TRACES_A_PANIC").is_some() {
        assert_eq!(shape::<Holder>().to_string(), "{after: u8, brittle: text}");
        panic!("a real one");
    }
    let output = Command::new(std::env::current_exe().expect("it has a path"))
        .args(["--nocapture", "a_panic_at_a_made_up_value"])
        .env("TRACES_A_PANIC", "1")
        .output()
        .expect("it starts");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(printed.contains("a real one") && !printed.contains("made up"), "{printed}");
}

#[test]
fn types_without_an_end_are_traced() {
    wire! {
        struct Nest(Vec<Nest>);
        struct Chain(Option<Box<Chain>>);
        enum Plain { Not(Box<Plain>), And(Box<Plain>, Box<Plain>), Leaf }
        #[serde(tag = "op")] enum Tagged { Not { of: Box<Tagged> }, All { of: Vec<Tagged> }, Leaf { id: u8 } }
        #[serde(untagged)] enum Any { List(Vec<Any>), Map(BTreeMap<String, Any>), Number(u8) }
    }
    assert_eq!(shape::<Tagged>().to_string(), "(All {of: [any]} | Leaf {id: u8} | Not {of: any})");
    assert_eq!(shape::<Any>().to_string(), "any");
    for traced in [shape::<Nest>(), shape::<Chain>(), shape::<Plain>()] {
        assert_eq!(differences(&traced, &shape::<Any>(), &[]), [""; 0]);
    }
}

#[test]
fn a_field_without_a_value_is_not_unread() {
    let unread =
        |value| shape::<Line>().unread::<MessagePack>(&encoded::<MessagePack>(&value), &[]);
    assert_eq!(unread(json!({ "count": 1, "new": null })), None);
    assert_eq!(unread(json!({ "count": 1, "new": 0 })).as_deref(), Some("new"));
}

#[test]
fn json_does_not_read_message_pack() {
    assert_eq!(differences(&Shape::of::<Json, Line>(), &shape::<Line>(), &[]), ["TypeChanged"]);
    assert_eq!(differences(&shape::<Line>(), &Shape::of::<Json, Line>(), &[]), [""; 0]);
}
