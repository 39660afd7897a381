//! The keys of a map are texts in JSON, whatever their type is. `ToSchema` describes them by that type.

use serde_json::Value;

use super::probe::{Form, Probe, Step, with};
use crate::schema::json::{has_type, object};

/// Allows exactly the numbers that the keys of the map at `path` can be.
pub(super) fn bound(schema: &mut Value, probe: Probe, path: &[Step]) {
    if !schema["additionalProperties"].is_object() {
        return;
    }
    let key = probe.at(&with(path, Step::MapKey)).map(|seen| seen.form);
    let Some(Form::Integer { bits, is_signed }) = key else { return };
    let most = u128::MAX >> (128 - bits + u32::from(is_signed));
    let numbers = if is_signed {
        format!("-?({})|-{}", from_one_to(most), most + 1)
    } else {
        from_one_to(most)
    };
    schema["propertyNames"] = object! { "type": "string", "pattern": format!("^(0|{numbers})$") };
}

pub(super) fn describe_as_texts(schema: &mut Value) {
    let Some(keys) = schema.get_mut("propertyNames") else { return };
    if has_type(keys, "boolean") {
        *keys = object! { "type": "string", "enum": ["false", "true"] };
    } else if has_type(keys, "integer") {
        *keys = object! { "type": "string", "pattern": "^(0|-?[1-9][0-9]*)$" };
    } else if has_type(keys, "number") {
        *keys = object! { "type": "string" };
    }
}

/// A regular expression for the numbers up to `most`, which has at least two digits: the shorter ones, those that are
/// lower at one digit, and `most` itself.
fn from_one_to(most: u128) -> String {
    let most = most.to_string();
    let mut choices = vec![format!("[1-9][0-9]{{0,{}}}", most.len() - 2)];
    for (at, digit) in most.bytes().map(|digit| digit - b'0').enumerate() {
        let least = u8::from(at == 0);
        let rest = most.len() - at - 1;
        if digit > least {
            choices.push(format!("{}[{least}-{}][0-9]{{{rest}}}", &most[..at], digit - 1));
        }
    }
    choices.push(most);
    choices.join("|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_split_at_each_digit() {
        let expected = "[1-9][0-9]{0,1}|[1-1][0-9]{2}|2[0-4][0-9]{1}|25[0-4][0-9]{0}|255";
        assert_eq!(from_one_to(255), expected);
    }
}
