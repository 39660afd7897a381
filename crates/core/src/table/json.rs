//! Parses and writes JSON, in which SQL carries lists and objects. This crate depends on no format, and needs only
//! this much of one.

#[cfg(test)]
mod fuzz;

use std::fmt::{self, Write};

use crate::SqlValue;

/// A parsed JSON value.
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
#[derive(Debug, PartialEq, Eq)]
pub(super) enum JsonError {
    /// The text is invalid near this byte.
    Invalid(usize),
    TooDeep,
}

impl fmt::Display for JsonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(at) => write!(f, "its text is not valid JSON at byte {at}"),
            Self::TooDeep => write!(f, "its JSON is nested more than {} deep", Json::DEPTH_MAX),
        }
    }
}

impl Json {
    /// The most arrays and objects within each other. Parsing and reading are recursive, so this limits the stack.
    pub(super) const DEPTH_MAX: usize = 128;

    /// Parses `text`, which is itself within `depth` arrays or objects.
    pub(super) fn parse(text: &str, depth: usize) -> Result<Self, JsonError> {
        let mut parser = Parser { text, at: 0 };
        let json = parser.value(depth)?;
        parser.skip_blanks();
        if parser.at < text.len() {
            return Err(parser.invalid());
        }
        Ok(json)
    }
}

struct Parser<'a> {
    text: &'a str,
    /// The next byte. It is always the beginning of a character, or the end.
    at: usize,
}

impl<'a> Parser<'a> {
    fn value(&mut self, depth: usize) -> Result<Json, JsonError> {
        self.skip_blanks();
        if self.rest().starts_with(['[', '{']) && depth >= Json::DEPTH_MAX {
            return Err(JsonError::TooDeep);
        }
        if self.take("[") {
            let mut items = Vec::new();
            while self.has_next("]", items.is_empty())? {
                items.push(self.value(depth + 1)?);
            }
            Ok(Json::Array(items))
        } else if self.take("{") {
            let mut entries = Vec::new();
            while self.has_next("}", entries.is_empty())? {
                let key = self.string()?;
                self.require(":")?;
                entries.push((key, self.value(depth + 1)?));
            }
            Ok(Json::Object(entries))
        } else if self.rest().starts_with('"') {
            Ok(Json::Scalar(SqlValue::Text(self.string()?)))
        } else if self.take("null") {
            Ok(Json::Scalar(SqlValue::Null))
        } else if self.take("true") {
            Ok(Json::Scalar(SqlValue::Bool(true)))
        } else if self.take("false") {
            Ok(Json::Scalar(SqlValue::Bool(false)))
        } else {
            self.number()
        }
    }

    /// Takes the `end` of an array or an object, or the comma before its next item.
    fn has_next(&mut self, end: &str, is_first: bool) -> Result<bool, JsonError> {
        self.skip_blanks();
        if self.take(end) {
            return Ok(false);
        }
        if !is_first {
            self.require(",")?;
        }
        Ok(true)
    }

    fn number(&mut self) -> Result<Json, JsonError> {
        let start = self.at;
        self.take("-");
        if !self.take("0") {
            self.digits()?;
        }
        if self.take(".") {
            self.digits()?;
        }
        if self.take("e") || self.take("E") {
            if !self.take("+") {
                self.take("-");
            }
            self.digits()?;
        }

        let number = &self.text[start..self.at];
        if let Ok(integer) = number.parse() {
            return Ok(Json::Scalar(SqlValue::Integer(integer)));
        }
        if let Ok(large) = number.parse() {
            return Ok(Json::Large(large));
        }
        let real = number.parse().map_err(|_| JsonError::Invalid(start))?;
        Ok(Json::Scalar(SqlValue::Real(real)))
    }

    fn digits(&mut self) -> Result<(), JsonError> {
        let count = self.rest().bytes().take_while(u8::is_ascii_digit).count();
        if count == 0 {
            return Err(self.invalid());
        }
        self.at += count;
        Ok(())
    }

    fn string(&mut self) -> Result<String, JsonError> {
        self.require("\"")?;
        let mut string = String::new();
        loop {
            let plain = self.rest().bytes().take_while(|byte| !needs_escape(*byte)).count();
            string.push_str(&self.rest()[..plain]);
            self.at += plain;
            if self.take("\"") {
                return Ok(string);
            }
            string.push(self.escaped().ok_or_else(|| self.invalid())?);
        }
    }

    /// Takes an escape such as `\n`, and returns its character.
    fn escaped(&mut self) -> Option<char> {
        let character = match self.rest().strip_prefix('\\')?.bytes().next()? {
            b'u' => return self.code_point(),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            same @ (b'"' | b'\\' | b'/') => char::from(same),
            _ => return None,
        };
        self.at += 2;
        Some(character)
    }

    /// Takes an escape such as `\u00fc`, or the two of a surrogate pair.
    fn code_point(&mut self) -> Option<char> {
        let first = self.code_unit()?;
        if let Some(character) = char::from_u32(first.into()) {
            return Some(character);
        }
        char::decode_utf16([first, self.code_unit()?]).next()?.ok()
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest().strip_prefix("\\u")?.get(..4)?;
        let bytes = crate::hex::decode(digits)?.try_into().ok()?;
        self.at += 6;
        Some(u16::from_be_bytes(bytes))
    }

    fn require(&mut self, sign: &str) -> Result<(), JsonError> {
        self.skip_blanks();
        if self.take(sign) { Ok(()) } else { Err(self.invalid()) }
    }

    fn take(&mut self, word: &str) -> bool {
        let is_next = self.rest().starts_with(word);
        if is_next {
            self.at += word.len();
        }
        is_next
    }

    fn skip_blanks(&mut self) {
        self.at += self.rest().bytes().take_while(|byte| b" \t\r\n".contains(byte)).count();
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn invalid(&self) -> JsonError {
        JsonError::Invalid(self.at)
    }
}

fn needs_escape(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\' | ..b' ')
}

/// Appends `value` to `json`. Fails for what JSON cannot express: bytes, and numbers that are not finite.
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
        let text = r#" ["\u00fc\ud83c\udf75\n\/", -7, 18446744073709551615, 1.5E+2] "#;
        let items = vec![
            Json::Scalar(SqlValue::Text("ü🍵\n/".to_owned())),
            Json::Scalar(SqlValue::Integer(-7)),
            Json::Large(u64::MAX),
            Json::Scalar(SqlValue::Real(150.0)),
        ];
        assert_eq!(Json::parse(text, 0), Ok(Json::Array(items)));
    }

    #[test]
    fn invalid_json_is_rejected() {
        let texts =
            ["", "[1,]", "[,1]", "[1 2]", "[01]", "[1.]", "[1] x", "{a}", "{\"a\"}", "[\"\n\"]"];
        for text in texts.into_iter().chain([r#""\ud83c""#, r#""\u+123""#, r#""\ü""#, "\"a"]) {
            assert!(matches!(Json::parse(text, 0), Err(JsonError::Invalid(_))), "{text}");
        }
        assert_eq!(Json::parse(&"[".repeat(100_000), 0), Err(JsonError::TooDeep));
    }
}
