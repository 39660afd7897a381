use catga_fuzz::Choices;

use super::Json;
use crate::SqlValue;

fn any_value(choices: &mut Choices<'_>, depth: usize) -> SqlValue {
    match choices.below(6) {
        0 => SqlValue::Bool(choices.flip()),
        1 => SqlValue::Integer(choices.number() as i64),
        2 => SqlValue::Real(choices.number() as i64 as f64 / 7.0),
        3 => SqlValue::Text(choices.text(12)),
        4 if depth < 4 => {
            SqlValue::List((0..choices.below(4)).map(|_| any_value(choices, depth + 1)).collect())
        }
        _ => SqlValue::Null,
    }
}

fn parsed(value: SqlValue) -> Json {
    match value {
        SqlValue::List(items) => Json::Array(items.into_iter().map(parsed).collect()),
        scalar => Json::Scalar(scalar),
    }
}

#[test]
fn json_is_parsed_as_it_was_written_or_rejected() {
    catga_fuzz::target!(10_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let key = choices.text(8);
        let value = any_value(&mut choices, 0);
        let key_json = SqlValue::Text(key.clone()).to_json().expect("a text");
        let text = format!("{{{key_json} : {}}}", value.to_json().expect("it has no bytes"));
        assert_eq!(
            Json::parse(&text, 0).ok(),
            Some(Json::Object(vec![(key, parsed(value))])),
            "{text}"
        );

        let cut = text.floor_char_boundary(choices.below(text.len()));
        assert!(Json::parse(&text[..cut], 0).is_err(), "{text} up to byte {cut}");
        let mut changed = text.into_bytes();
        choices.change(&mut changed);
        let _ = Json::parse(&String::from_utf8_lossy(&changed), 0);
    });
}
