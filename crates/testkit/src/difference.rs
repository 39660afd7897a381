use crate::value::Value;

/// One line for each difference between two values, with its path.
pub(crate) fn differences(expected: &Value, recorded: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    compare("", Some(expected), Some(recorded), &mut lines);
    lines
}

fn compare(
    path: &str,
    expected: Option<&Value>,
    recorded: Option<&Value>,
    lines: &mut Vec<String>,
) {
    match (expected, recorded) {
        (Some(expected), Some(recorded)) if expected == recorded => {}
        (Some(Value::Map(expected)), Some(Value::Map(recorded))) => {
            let new = recorded.iter().filter(|(key, _)| field(expected, key).is_none());
            for (key, _) in expected.iter().chain(new) {
                let expected = field(expected, key);
                let recorded = field(recorded, key);
                compare(&below(path, &key.as_name()), expected, recorded, lines);
            }
        }
        (Some(Value::List(expected)), Some(Value::List(recorded))) => {
            for index in 0..expected.len().max(recorded.len()) {
                let path = format!("{path}[{index}]");
                compare(&path, expected.get(index), recorded.get(index), lines);
            }
        }
        (expected, recorded) => lines.push(format!(
            "{}: expected {}, recorded {}",
            if path.is_empty() { "the payload" } else { path },
            describe(expected),
            describe(recorded)
        )),
    }
}

fn field<'a>(fields: &'a [(Value, Value)], wanted: &Value) -> Option<&'a Value> {
    fields.iter().find(|(key, _)| key == wanted).map(|(_, value)| value)
}

fn below(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

fn describe(value: Option<&Value>) -> String {
    value.map_or_else(|| "nothing".to_owned(), ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(fields: &[(&str, Value)]) -> Value {
        let field =
            |(name, value): &(&str, Value)| (Value::Text((*name).to_owned()), value.clone());
        Value::Map(fields.iter().map(field).collect())
    }

    #[test]
    fn each_difference_has_its_path() {
        let expected = map(&[
            ("a", Value::Integer(1)),
            ("b", map(&[("c", Value::List(vec![Value::Bool(true), Value::Nothing]))])),
        ]);
        let recorded = map(&[
            ("b", map(&[("c", Value::List(vec![Value::Bool(false)]))])),
            ("d", Value::Bytes(vec![1, 0xff])),
        ]);
        assert_eq!(
            differences(&expected, &recorded),
            [
                "a: expected 1, recorded nothing",
                "b.c[0]: expected true, recorded false",
                "b.c[1]: expected null, recorded nothing",
                "d: expected nothing, recorded 0x01ff",
            ]
        );
        assert_eq!(differences(&expected, &expected), [""; 0]);
        assert_eq!(
            differences(&Value::Nothing, &Value::Float(1.0)),
            ["the payload: expected null, recorded 1.0"]
        );
    }
}
