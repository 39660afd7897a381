//! Parses and writes JSON, in which SQL carries lists and objects.

#[cfg(test)]
mod fuzz;

use std::fmt::{self, Write};

use serde::de::{Deserializer, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::SqlValue;

/// A parsed JSON value. Unlike `serde_json::Value`, it keeps the order in which a query has put the keys of an object.
#[derive(Debug, PartialEq)]
pub(super) enum Json {
    /// Null, a boolean, a number or a text.
    Scalar(SqlValue),
    /// A whole number above `i64::MAX`.
    Large(u64),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
}

/// Why a text cannot be parsed.
#[derive(Debug)]
pub(super) enum JsonError {
    Invalid(serde_json::Error),
    TooDeep,
}

impl From<serde_json::Error> for JsonError {
    fn from(error: serde_json::Error) -> Self {
        Self::Invalid(error)
    }
}

impl fmt::Display for JsonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(error) => write!(f, "its text is not valid JSON: {error}"),
            Self::TooDeep => write!(f, "its JSON is nested more than {} deep", Json::DEPTH_MAX),
        }
    }
}

impl Json {
    /// The most arrays and objects within each other. Parsing and reading are recursive, so this limits the stack.
    pub(super) const DEPTH_MAX: usize = 128;

    /// Parses `text`, which is itself within `depth` arrays or objects.
    pub(super) fn parse(text: &str, depth: usize) -> Result<Self, JsonError> {
        let text = serde_json::from_str::<&RawValue>(text)?.get();
        if text.starts_with(['[', '{']) && depth >= Self::DEPTH_MAX {
            return Err(JsonError::TooDeep);
        }
        let child = |raw: &RawValue| Self::parse(raw.get(), depth + 1);
        Ok(match text.as_bytes() {
            [b'[', ..] => {
                let items: Vec<&RawValue> = serde_json::from_str(text)?;
                Self::Array(items.into_iter().map(child).collect::<Result<_, _>>()?)
            }
            [b'{', ..] => {
                let entries = serde_json::Deserializer::from_str(text).deserialize_map(Entries)?;
                let entries = entries.into_iter().map(|(key, raw)| Ok((key, child(raw)?)));
                Self::Object(entries.collect::<Result<_, JsonError>>()?)
            }
            [b'"', ..] => Self::Scalar(SqlValue::Text(serde_json::from_str(text)?)),
            b"null" => Self::Scalar(SqlValue::Null),
            b"true" | b"false" => Self::Scalar(SqlValue::Bool(text == "true")),
            _ => Self::number(text)?,
        })
    }

    /// serde_json would reject `9e999`, which SQLite writes for infinity.
    fn number(text: &str) -> serde_json::Result<Self> {
        if let Ok(integer) = text.parse() {
            return Ok(Self::Scalar(SqlValue::Integer(integer)));
        }
        if let Ok(large) = text.parse() {
            return Ok(Self::Large(large));
        }
        let real = text.parse().map_err(serde_json::Error::custom)?;
        Ok(Self::Scalar(SqlValue::Real(real)))
    }
}

/// Splits an object into its entries.
struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

/// Appends `value` to `json`. Fails for what JSON cannot express: bytes, and numbers that are not finite.
///
/// Tables in SQLite store this text, and queries compare it. So it must stay the same, whereas serde_json would write a
/// line feed as `\n` and not as `\u000a`.
pub(super) fn write(json: &mut String, value: &SqlValue) -> fmt::Result {
    match value {
        SqlValue::Blob(_) => Err(fmt::Error),
        SqlValue::Real(real) if !real.is_finite() => Err(fmt::Error),
        SqlValue::Null | SqlValue::Bool(_) | SqlValue::Integer(_) | SqlValue::Real(_) => {
            write!(json, "{value}")
        }
        SqlValue::Uuid(id) => write!(json, "\"{id}\""),
        SqlValue::Timestamp(time) => write!(json, "\"{time}\""),
        SqlValue::Text(text) => write_string(json, text),
        SqlValue::List(items) => {
            json.push('[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    json.push(',');
                }
                write(json, item)?;
            }
            json.write_char(']')
        }
    }
}

fn write_string(json: &mut String, text: &str) -> fmt::Result {
    json.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => write!(json, "\\{character}")?,
            ..' ' => write!(json, "\\u{:04x}", u32::from(character))?,
            _ => json.push(character),
        }
    }
    json.write_char('"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_and_numbers_keep_their_values() {
        let text = r#" ["\u00fc\ud83c\udf75\n\/", -7, 18446744073709551615, 1.5E+2, 9e999] "#;
        let items = vec![
            Json::Scalar(SqlValue::Text("ü🍵\n/".to_owned())),
            Json::Scalar(SqlValue::Integer(-7)),
            Json::Large(u64::MAX),
            Json::Scalar(SqlValue::Real(150.0)),
            Json::Scalar(SqlValue::Real(f64::INFINITY)),
        ];
        assert_eq!(Json::parse(text, 0).ok(), Some(Json::Array(items)));
    }

    #[test]
    fn keys_keep_their_order() {
        let null = |key: &str| (key.to_owned(), Json::Scalar(SqlValue::Null));
        let parsed = Json::parse(r#"{"b": null, "a": null}"#, 0).ok();
        assert_eq!(parsed, Some(Json::Object(vec![null("b"), null("a")])));
    }

    #[test]
    fn invalid_json_is_rejected() {
        let texts =
            ["", "[1,]", "[,1]", "[1 2]", "[01]", "[1.]", "[1] x", "{a}", "{\"a\"}", "[\"\n\"]"];
        for text in texts.into_iter().chain([r#""\ud83c""#, r#""\u+123""#, r#""\ü""#, "\"a"]) {
            assert!(matches!(Json::parse(text, 0), Err(JsonError::Invalid(_))), "{text}");
        }
        let deep = "[".repeat(1000) + &"]".repeat(1000);
        assert!(matches!(Json::parse(&deep, 0), Err(JsonError::TooDeep)));
    }
}
