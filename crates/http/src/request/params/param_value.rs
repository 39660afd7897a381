use std::borrow::Cow;

use serde::de::value::{BorrowedStrDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{self, IntoDeserializer, Unexpected, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::Error;

use crate::request::fields::{Fields, Shape, UNKNOWN};

/// The name and the text of a field in the path or the query string.
pub(crate) type Param<'a> = (Cow<'a, str>, Cow<'a, str>);

/// Deserializes a message from parameters.
pub(crate) struct ParamsDeserializer<I>(pub(crate) I);

/// The value of a parameter, deserialized as the type of its field.
#[derive(Clone, Copy)]
pub(crate) struct ParamValue<'p> {
    texts: Texts<'p>,
    shape: ShapeSource<'p>,
}

#[derive(Clone, Copy)]
enum Texts<'p> {
    /// The value of a field that the server leaves empty. No client can send it.
    Null,
    One(&'p str),
    /// One text for each item of a list.
    All(&'p [Param<'p>]),
}

/// Where to look up the shape. The lookup is lazy, since most types do not need it.
#[derive(Clone, Copy)]
enum ShapeSource<'p> {
    Field(&'p Fields, &'p str),
    Item(&'p Shape),
}

impl<'p> ParamValue<'p> {
    pub(crate) const NULL: Self = Self { texts: Texts::Null, shape: ShapeSource::Item(UNKNOWN) };

    pub(crate) fn one(fields: &'p Fields, name: &'p str, text: &'p str) -> Self {
        Self { texts: Texts::One(text), shape: ShapeSource::Field(fields, name) }
    }

    /// The value of a list, or of a repeated field. Empty `texts` mean an empty list.
    pub(crate) fn all(fields: &'p Fields, name: &'p str, texts: &'p [Param<'p>]) -> Self {
        Self { texts: Texts::All(texts), shape: ShapeSource::Field(fields, name) }
    }

    fn shape(self) -> &'p Shape {
        match self.shape {
            ShapeSource::Field(fields, name) => fields.shape(name),
            ShapeSource::Item(shape) => shape,
        }
    }

    /// Returns the single text. Identical repetitions are allowed.
    fn text(self) -> Result<&'p str, Error> {
        match self.texts {
            Texts::One(text) => Ok(text),
            Texts::Null | Texts::All([]) => Err(de::Error::custom("is required")),
            Texts::All([(_, first), more @ ..]) => {
                match more.iter().find(|(_, text)| text != first) {
                    None => Ok(first),
                    Some((_, other)) => {
                        let twice = format!("is given twice, as `{first}` and as `{other}`");
                        Err(de::Error::custom(twice))
                    }
                }
            }
        }
    }

    /// The text, if it is a JSON object or list and the field may contain an object.
    fn json(self) -> Option<&'p str> {
        let text = self.text().ok().filter(|text| text.trim_start().starts_with(['{', '[']))?;
        self.shape().is_json().then_some(text)
    }

    fn items(self) -> impl Iterator<Item = Self> {
        let shape = ShapeSource::Item(self.shape().items.as_deref().unwrap_or(UNKNOWN));
        let (one, all): (_, &[Param<'p>]) = match self.texts {
            Texts::Null => (None, &[]),
            Texts::One(text) => (Some(text), &[]),
            Texts::All(texts) => (None, texts),
        };
        let texts = one.into_iter().chain(all.iter().map(|(_, text)| &**text));
        texts.map(move |text| Self { texts: Texts::One(text), shape })
    }

    /// True for the server's null, and for `null` in a field that is given as JSON.
    fn is_null(self) -> bool {
        let is_null = match self.texts {
            Texts::Null => return true,
            Texts::One(text) => text == "null",
            Texts::All(texts) => matches!(texts, [(_, text)] if text == "null"),
        };
        is_null && self.shape().is_json()
    }
}

impl<'de, I> Deserializer<'de> for ParamsDeserializer<I>
where
    I: Iterator<Item = (&'de str, ParamValue<'de>)>,
{
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(self.0.map(lend_name)))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

/// Saves a copy of the name. A closure would be another type for each visitor.
fn lend_name<T>((name, value): (&str, T)) -> (BorrowedStrDeserializer<'_, Error>, T) {
    (BorrowedStrDeserializer::new(name), value)
}

impl<'de> IntoDeserializer<'de, Error> for ParamValue<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! parsed {
    ($($method:ident => $visit:ident, $what:literal $(, not $wrong:path)?;)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let text = self.text()?;
            match text.trim().parse() {
                Ok(value) $(if !$wrong(value))? => visitor.$visit(value),
                _ => Err(de::Error::invalid_type(Unexpected::Str(text), &$what)),
            }
        })*
    };
}

/// Deserializes a value that is given as JSON. It reads bytes as a body does, so that both share their code.
macro_rules! from_json {
    ($text:expr, $method:ident($($argument:expr),*)) => {{
        let mut json = serde_json::Deserializer::from_slice($text.as_bytes());
        let value = json.$method($($argument),*)?;
        json.end().map(|()| value)
    }};
}

impl<'de> Deserializer<'de> for ParamValue<'de> {
    type Error = Error;

    /// For types that accept any value, such as flattened structs: the schema decides what the text
    /// becomes.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_null() {
            return visitor.visit_unit();
        }
        let shape = self.shape();
        if !shape.is_list()
            && let Some(text) = self.json()
        {
            return from_json!(text, deserialize_any(visitor));
        }
        if shape.is_list() || matches!(self.texts, Texts::All(texts) if texts.len() != 1) {
            return self.deserialize_seq(visitor);
        }
        let text = self.text()?;
        let plain = text.trim();
        if shape.integer {
            if let Ok(value) = plain.parse() {
                return visitor.visit_u64(value);
            }
            if let Ok(value) = plain.parse() {
                return visitor.visit_i64(value);
            }
        }
        if shape.number
            && let Ok(value) = plain.parse()
            && !f64::is_nan(value)
        {
            return visitor.visit_f64(value);
        }
        match boolean(plain) {
            Some(value) if shape.boolean => visitor.visit_bool(value),
            _ => visitor.visit_str(text),
        }
    }

    parsed! {
        deserialize_i8 => visit_i8, "a whole number from -128 to 127";
        deserialize_i16 => visit_i16, "a whole number from -32768 to 32767";
        deserialize_i32 => visit_i32, "a whole number of 32 bits";
        deserialize_i64 => visit_i64, "a whole number of 64 bits";
        deserialize_i128 => visit_i128, "a whole number of 128 bits";
        deserialize_u8 => visit_u8, "a whole number from 0 to 255";
        deserialize_u16 => visit_u16, "a whole number from 0 to 65535";
        deserialize_u32 => visit_u32, "a whole number of 32 bits, not negative";
        deserialize_u64 => visit_u64, "a whole number of 64 bits, not negative";
        deserialize_u128 => visit_u128, "a whole number of 128 bits, not negative";
        // JavaScript writes `NaN` for a failed conversion, and no comparison in a handler would catch it.
        deserialize_f32 => visit_f32, "a number", not f32::is_nan;
        deserialize_f64 => visit_f64, "a number", not f64::is_nan;
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let text = self.text()?;
        match boolean(text.trim()) {
            Some(value) => visitor.visit_bool(value),
            None => Err(de::Error::invalid_type(Unexpected::Str(text), &"`true` or `false`")),
        }
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        // In JSON, a variant without fields has quotes.
        let quoted =
            || self.text().ok().filter(|text| text.starts_with('"') && self.shape().is_json());
        match self.json().or_else(quoted) {
            Some(text) => from_json!(text, deserialize_enum(name, variants, visitor)),
            None => visitor.visit_enum(IntoDeserializer::<Error>::into_deserializer(self.text()?)),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if let Some(text) = self.json().filter(|text| text.trim_start().starts_with('[')) {
            return from_json!(text, deserialize_seq(visitor));
        }
        // Fails if a tuple has more items than fields.
        SeqDeserializer::new(self.items()).deserialize_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bytes byte_buf unit unit_struct map struct identifier
    }
}

/// Ignores the case, because some libraries write `True`.
fn boolean(text: &str) -> Option<bool> {
    let is = |word| text.eq_ignore_ascii_case(word);
    if is("true") { Some(true) } else { is("false").then_some(false) }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Page {
        customer_id: Id,
        limit: Option<u32>,
        newest_first: bool,
        sort: Sort,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Id(String);

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Sort {
        Price,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Ping;

    fn read<T: de::DeserializeOwned>(params: &[(&'static str, &'static str)]) -> Result<T, String> {
        let fields = Fields::default();
        let values =
            params.iter().map(|(name, text)| (*name, ParamValue::one(&fields, name, text)));
        T::deserialize(ParamsDeserializer(values)).map_err(|error| error.to_string())
    }

    #[test]
    fn texts_are_converted_to_the_types_of_their_fields() {
        let page =
            [("customerId", "7"), ("newestFirst", "true"), ("sort", "price"), ("limit", "5")];
        let expected = Page {
            customer_id: Id("7".to_owned()),
            limit: Some(5),
            newest_first: true,
            sort: Sort::Price,
        };
        assert_eq!(read::<Page>(&page), Ok(expected));
        assert_eq!(read::<Ping>(&[]), Ok(Ping));
        assert_eq!(
            read::<Page>(&[("limit", "-1")]),
            Err("invalid type: string \"-1\", expected a whole number of 32 bits, not negative"
                .to_owned())
        );
        assert_eq!(read::<Page>(&[]), Err("missing field `customerId`".to_owned()));
    }

    #[test]
    fn a_tuple_takes_no_more_items_than_it_has_fields() {
        let fields = Fields::default();
        let texts = ["1", "2", "3"].map(|text| ("r".into(), text.into()));
        let pair = |texts| <(u8, u8)>::deserialize(ParamValue::all(&fields, "r", texts)).ok();
        assert_eq!((pair(&texts[..2]), pair(&texts)), (Some((1, 2)), None));
    }

    #[test]
    fn nan_is_rejected() {
        #[derive(Debug, PartialEq, Deserialize)]
        struct Withdraw {
            amount: f64,
            #[serde(default)]
            share: f32,
        }
        let withdraw = Withdraw { amount: -7.5, share: 0.5 };
        assert_eq!(read::<Withdraw>(&[("amount", "-7.5"), ("share", "0.5")]), Ok(withdraw));
        for wrong in [&[("amount", "NaN")][..], &[("amount", "1"), ("share", "nan")]] {
            let why = read::<Withdraw>(wrong).expect_err("it is no number");
            assert!(why.ends_with("expected a number"), "{why}");
        }
    }
}
