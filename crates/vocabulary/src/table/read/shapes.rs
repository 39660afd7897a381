//! Tests of rows with lists and parts, whose values are as SQLite returns them.

use std::cell::Cell;
use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use crate::{RowSet, ToSqlValue};

fn result(columns: &[&str], rows: &[&[&dyn ToSqlValue]]) -> RowSet {
    let mut result = RowSet::new(columns.iter().map(|&name| name.to_owned()).collect());
    for row in rows {
        result.push(row.iter().map(|value| value.to_sql_value())).expect("small");
    }
    result
}

fn error<R: DeserializeOwned>(columns: &[&str], row: &[&dyn ToSqlValue]) -> String {
    result(columns, &[row]).read::<R>().err().expect("the row is invalid").to_string()
}

#[derive(Debug, PartialEq, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    part: T,
}

fn parts<T: DeserializeOwned>(result: &RowSet) -> Vec<T> {
    result.read::<Flat<T>>().expect("valid").into_iter().map(|row| row.part).collect()
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Vote {
    count: u8,
    mine: bool,
}

#[test]
fn equal_values_of_a_flattened_part_take_the_types_of_their_fields() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Part {
        text: String,
        count: u8,
        list: Vec<u8>,
        flag: Option<bool>,
        other_flag: bool,
    }
    let rows = result(
        &["text", "count", "list", "flag", "other_flag"],
        &[&[&"[1,1]", &1, &"[1,1]", &None::<u8>, &1], &[&"[]", &0, &"[]", &0, &0]],
    );
    let first =
        Part { text: "[1,1]".into(), count: 1, list: vec![1, 1], flag: None, other_flag: true };
    let second =
        Part { text: "[]".into(), count: 0, list: vec![], flag: Some(false), other_flag: false };
    assert_eq!(parts::<Part>(&rows), [first, second]);
}

#[test]
fn an_optional_flattened_part_is_not_lost_for_its_bool() {
    let rows = result(&["count", "mine"], &[&[&None::<u8>, &None::<u8>], &[&1, &1]]);
    assert_eq!(parts::<Option<Vote>>(&rows), [None, Some(Vote { count: 1, mine: true })]);
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(untagged)]
enum Any {
    Flag(bool),
    List(Vec<u8>),
    Number(i64),
    Text(String),
}

#[test]
fn an_untagged_enum_gets_the_value_as_it_is() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Part {
        number: Any,
        text: Any,
        flag: bool,
        list: Vec<u8>,
    }
    let rows = result(&["number", "text", "flag", "list"], &[&[&1, &"[1]", &1, &"[1]"]]);
    let part = || Part {
        number: Any::Number(1),
        text: Any::Text("[1]".into()),
        flag: true,
        list: vec![1],
    };
    assert_eq!(parts::<Part>(&rows), [part()]);
    assert_eq!(rows.read(), Ok(vec![part()]));
    assert_eq!(result(&["any"], &[&[&1]]).read(), Ok(vec![Any::Number(1)]));
    let rows = result(&["list"], &[&[&"[1,true]"]]);
    assert_eq!(rows.read(), Ok(vec![vec![Any::Number(1), Any::Flag(true)]]));
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Setting {
    Switch { value: bool },
    Level { value: u8 },
    Other { value: Any },
}

#[test]
fn a_row_does_not_take_the_types_of_an_earlier_row() {
    let settings = || {
        [
            Setting::Switch { value: true },
            Setting::Other { value: Any::Number(1) },
            Setting::Level { value: 1 },
        ]
    };
    let rows = result(&["kind", "value"], &[&[&"switch", &1], &[&"other", &1], &[&"level", &1]]);
    assert_eq!(rows.read(), Ok(Vec::from(settings())));
    assert_eq!(parts::<Setting>(&rows), settings());
    assert_eq!(parts::<Option<Setting>>(&rows), settings().map(Some));
    let switch = r#"{"kind":"switch","value":true}"#;
    let rows = result(&["setting"], &[&[&switch], &[&r#"{"kind":"level","value":1}"#]]);
    assert_eq!(rows.read(), Ok(vec![Setting::Switch { value: true }, Setting::Level { value: 1 }]));
}

#[test]
fn a_list_of_variants_is_read_alike_at_any_length() {
    for pairs in [1, 8, 9, 100] {
        let list = |switch: &str| {
            let pair =
                format!(r#"{{"kind":"switch","value":{switch}}},{{"kind":"level","value":1}}"#);
            format!("[{}]", vec![pair; pairs].join(","))
        };
        let pair = |_| [Setting::Switch { value: true }, Setting::Level { value: 1 }];
        let settings: Vec<_> = (0..pairs).flat_map(pair).collect();
        assert_eq!(result(&["items"], &[&[&list("true")]]).read(), Ok(vec![(settings,)]));
        let error = error::<(Vec<Setting>,)>(&["items"], &[&list("1")]);
        assert!(error.starts_with("row 1: column `items`: item 1: "), "{error}");
        assert_eq!(error.matches("json('true')").count(), 1, "{error}");
    }
}

#[test]
fn a_bool_that_is_too_deep_is_an_error_and_no_missing_part() {
    #[derive(Debug, Deserialize)]
    struct Part {
        _tags: Vec<u8>,
        _vote: Vote,
        _flag: bool,
    }
    let vote = r#"{"count":1,"mine":1}"#;
    let columns = ["_tags", "_vote", "_flag"];
    for error in [
        error::<Flat<Part>>(&columns, &[&"[]", &vote, &1]),
        error::<Flat<Option<Part>>>(&columns, &[&"[]", &vote, &1]),
        error::<(Flat<Option<Vote>>,)>(&["_vote"], &[&vote]),
        error::<Option<Flat<Option<Vote>>>>(&["_vote"], &[&vote]),
    ] {
        assert!(error.starts_with("row 1: column `_vote`: "), "{error}");
        assert!(
            error.contains("in place of `flatten`") && error.contains("json('true')"),
            "{error}"
        );
    }
}

#[test]
fn a_text_that_looks_like_json_stays_text_in_an_untagged_enum() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Block {
        List { content: Vec<String> },
        Text { content: String },
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct Post {
        blocks: Vec<Block>,
    }
    for text in ["[draft] tea", "null", "[]"] {
        let rows = result(&["blocks"], &[&[&format!(r#"[{{"content":"{text}"}}]"#)]]);
        let post = || Post { blocks: vec![Block::Text { content: text.to_owned() }] };
        assert_eq!(rows.read(), Ok(vec![post()]));
        assert_eq!(rows.read(), Ok(vec![Flat { part: post() }]));
    }
}

#[test]
fn the_only_column_is_not_lost_for_a_struct_with_defaults() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Prefs {
        theme: Option<String>,
        #[serde(default)]
        mails: bool,
    }
    let json = r#"{"theme":"dark","mails":true}"#;
    let prefs = || Prefs { theme: Some("dark".into()), mails: true };
    let rows = result(&["prefs"], &[&[&json]]);
    assert_eq!(rows.read(), Ok(vec![prefs()]));
    assert_eq!(rows.read(), Ok(vec![(Flat { part: prefs() },)]));
    assert_eq!(rows.read(), Ok(vec![BTreeMap::from([("prefs".to_owned(), json.to_owned())])]));
    assert!(
        error::<Flat<Prefs>>(&["prefs"], &[&json]).contains("column `prefs`: no field reads it")
    );
    assert!(error::<Prefs>(&["max(theme)"], &[&json]).contains("no column is named `theme`"));

    let rows = result(&["theme"], &[&[&json]]);
    let prefs = || Prefs { theme: Some(json.into()), mails: false };
    assert_eq!(rows.read(), Ok(vec![prefs()]));
    assert_eq!(parts::<Prefs>(&rows), [prefs()]);
}

#[test]
fn json_can_be_a_map_an_enum_null_or_the_whole_row() {
    #[derive(Debug, PartialEq, Deserialize)]
    enum Payment {
        Cash,
        Card { saved: bool },
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct Part {
        payment: Payment,
        list: Option<Vec<u8>>,
        text: Option<String>,
    }
    let card = r#"{"Card":{"saved":true}}"#;
    let rows = result(&["payment", "list", "text"], &[&[&card, &"null", &"null"]]);
    let part =
        || Part { payment: Payment::Card { saved: true }, list: None, text: Some("null".into()) };
    assert_eq!(rows.read(), Ok(vec![part()]));
    assert_eq!(parts::<Part>(&rows), [part()]);

    // SQLite quotes JSON that has passed a subquery.
    let rows = result(&["map"], &[&[&r#"{"7":"[\"Cash\"]"}"#]]);
    assert_eq!(rows.read(), Ok(vec![(BTreeMap::from([(7_u32, vec![Payment::Cash])]),)]));
    let rows = result(&["vote"], &[&[&r#"{"count":1,"mine":0}"#]]);
    assert_eq!(rows.read(), Ok(vec![Vote { count: 1, mine: false }]));
}

#[test]
fn an_error_in_a_list_or_a_part_names_the_column() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Part {
        votes: Vec<Vote>,
        id: uuid::Uuid,
        flag: bool,
    }
    let columns = ["flag", "votes", "id"];
    let id = uuid::Uuid::nil().to_string();
    let wrong_item = r#"[{"count":1,"mine":1},{"count":1,"mine":2}]"#;
    assert_eq!(
        error::<Part>(&columns, &[&1, &wrong_item, &id]),
        "row 1: column `votes`: item 2: key `mine`: invalid type: integer `2`, expected a boolean"
    );
    let cases: [([&dyn ToSqlValue; 3], &str); 6] = [
        ([&2, &"[]", &id], "column `flag`: invalid type: integer `2`"),
        ([&1, &wrong_item, &id], "column `votes`: "),
        ([&1, &"[{]", &id], "column `votes`: its text is not valid JSON: "),
        ([&1, &r#"[{"count":1}]"#, &id], "column `votes`: "),
        ([&1, &None::<u8>, &id], "column `votes`: invalid type: "),
        ([&1, &"[]", &"seven"], "column `id`: "),
    ];
    for (row, expected) in cases {
        let of_fields = error::<Part>(&columns, &row);
        assert!(of_fields.starts_with(&format!("row 1: {expected}")), "{of_fields}");
        assert!(result(&columns, &[&row]).read::<Flat<Part>>().is_err(), "{expected}");
    }
    assert_eq!(
        error::<Flat<Part>>(&["flag", "votes"], &[&1, &"[]"]),
        "row 1: missing field `id`; its columns are flag, votes"
    );
}

#[test]
fn a_larger_map_needs_no_more_reads() {
    thread_local!(static READS: Cell<usize> = const { Cell::new(0) });
    struct Counted<T>(T);
    impl<'de, T: Deserialize<'de>> Deserialize<'de> for Counted<T> {
        fn deserialize<D: Deserializer<'de>>(source: D) -> Result<Self, D::Error> {
            READS.set(READS.get() + 1);
            T::deserialize(source).map(Self)
        }
    }
    #[derive(Deserialize)]
    struct Part {
        seen: BTreeMap<String, bool>,
    }
    let reads = |keys: usize, value: &str| {
        let entries: Vec<_> = (0..keys).map(|key| format!(r#""key {key}":{value}"#)).collect();
        let seen = format!("{{{}}}", entries.join(","));
        READS.set(0);
        let read = result(&["seen"], &[&[&seen]]).read::<Counted<Flat<Part>>>();
        let len = read.ok().map(|rows| rows[0].0.part.seen.len());
        (len, READS.get())
    };
    for keys in [1, 128, 1000] {
        assert_eq!(reads(keys, "true"), (Some(keys), 3));
        assert_eq!(reads(keys, "1"), (None, 3));
    }

    READS.set(0);
    result(&["count", "mine"], &[&[&1, &1]]).read::<Counted<Vote>>().expect("valid");
    assert_eq!(READS.get(), 1, "a row without a flattened part needs no probe");
}
