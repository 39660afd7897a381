use std::str::FromStr;

use catga_host::trimmed;
use serde::de::value::{
    MapAccessDeserializer, MapDeserializer, SeqDeserializer, StringDeserializer,
};
use serde::de::{Deserializer, Visitor};

use super::access::{Child, Children};
use super::untyped::{UntypedText, ValueType};
use super::{Error, SettingDeserializer};
use crate::entry::{SourceEntry, Value, variant_name};
use crate::kind::{SWITCH, TIME, parse_switch};
use crate::reader::FoundValue;
use crate::{file, parse_duration, secret};

macro_rules! integers {
    ($($method:ident $visit:ident $type:ty,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let expected = format!("it must be a whole number from {} to {}", <$type>::MIN, <$type>::MAX);
            visitor.$visit(self.parse(&expected, |text| text.parse().ok())?)
        }
    )*};
}

impl SettingDeserializer<'_, '_> {
    /// Visits a text as a string, unless an earlier reading has learned its type.
    fn untyped_text<'de, V: Visitor<'de>>(
        &mut self,
        is_item: bool,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let text = self.text()?;
        let untyped = UntypedText { key: self.key.clone(), is_item, text: text.clone() };
        match self.reader.untyped.type_of(&untyped) {
            Some(ValueType::Bool) => self.deserialize_bool(visitor),
            Some(ValueType::Signed) => self.deserialize_i64(visitor),
            Some(ValueType::Unsigned) => self.deserialize_u64(visitor),
            Some(ValueType::Float) => self.deserialize_f64(visitor),
            Some(ValueType::Time) => {
                self.deserialize_struct("Duration", &["secs", "nanos"], visitor)
            }
            Some(ValueType::List) => self.deserialize_seq(visitor),
            None => {
                self.reader.untyped.texts.push((untyped, text.as_ptr().addr()));
                visitor.visit_string(text)
            }
        }
    }

    /// The items of the list at this key.
    fn items(&mut self) -> Result<Vec<Child>, Error> {
        if !self.has_value() {
            let mut items = Vec::new();
            for key in self.children().into_iter().filter(|key| index(key).is_some()) {
                items.insert(items.partition_point(|item| index(item) <= index(&key)), key);
            }
            return Ok(items.into_iter().map(Child::at).collect());
        }
        let FoundValue { mut entry, is_hidden } = self.value()?;
        file::parse_array(&mut entry.value).map_err(|why| Error::Invalid(why.to_owned()))?;
        let items = match &entry.value {
            Value::List(items) => items.clone(),
            value => {
                let text = value.text();
                let items = text.split([',', '\n']).map(trimmed).filter(|item| !item.is_empty());
                items.map(|item| Value::Text(item.to_owned())).collect()
            }
        };
        let items = items.into_iter().map(|value| Child {
            found: Some(FoundValue { entry: SourceEntry { value, ..entry.clone() }, is_hidden }),
            ..Child::at(entry.key.clone())
        });
        Ok(items.collect())
    }
}

impl<'de> Deserializer<'de> for &mut SettingDeserializer<'_, '_> {
    type Error = Error;

    integers! {
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_u128 visit_u128 u128,
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
        deserialize_i128 visit_i128 i128,
    }

    serde::forward_to_deserialize_any! { bytes byte_buf unit unit_struct ignored_any }

    /// The type is not known, as in a flattened struct, so the value may be a secret.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.rules.is_secret = true;
        if !self.has_value() {
            let is_list = self.children().contains(&self.key.child("0"));
            return if is_list {
                self.deserialize_seq(visitor)
            } else {
                self.deserialize_map(visitor)
            };
        }
        if self.reader.untyped.probe.as_ref() == Some(&self.key) {
            return visitor.visit_map(MapDeserializer::new([((), ())].into_iter()));
        }
        let is_item = self.found.is_some();
        self.reader.untyped.keys.extend((!is_item).then(|| self.key.clone()));
        match self.value()?.entry.value {
            Value::Text(_) => self.untyped_text(is_item, visitor),
            Value::List(_) => self.deserialize_seq(visitor),
            Value::Literal(text) if text.parse::<bool>().is_ok() => self.deserialize_bool(visitor),
            Value::Literal(text) if text.parse::<i64>().is_ok() => self.deserialize_i64(visitor),
            Value::Literal(_) => self.deserialize_f64(visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.parse(SWITCH, parse_switch)?)
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f32(self.parse("it must be a number from -3.4e38 to 3.4e38", float)?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(self.parse("it must be a number, such as 0.5", float)?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.text()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_set() { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if name == secret::TYPE_NAME {
            self.rules.is_secret = true;
            // An item of a list is listed before its type is known.
            let path = self.key.to_string();
            let listing = &mut self.reader.listing;
            listing
                .iter_mut()
                .filter(|setting| setting.path == path)
                .for_each(crate::ListedSetting::hide);
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let items = self.items()?;
        visitor.visit_seq(Children::new(self.reader, items))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        let items = self.items()?;
        let count = items.len();
        let items = Children::new(self.reader, items);
        if count > len {
            return Err(Error::Invalid(format!("it must have {len} items, and has {count}")));
        }
        visitor.visit_seq(items)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.reject_merged_keys();
        let entries = self.children().into_iter().map(Child::at).collect();
        visitor.visit_map(Children::new(self.reader, entries))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if name == "Duration" && fields == ["secs", "nanos"] {
            let time = self.parse(TIME, parse_duration)?;
            let parts = [time.as_secs(), time.subsec_nanos().into()];
            return visitor.visit_seq(SeqDeserializer::<_, Error>::new(parts.into_iter()));
        }
        let keys: Vec<_> = fields.iter().map(|field| self.key.child(field)).collect();
        let mut set = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            // serde lists aliases as fields, and an alias may differ only in case, `_` or `-`.
            if keys[..index].contains(key) {
                continue;
            }
            let may_be_file = !keys.contains(&key.of_file());
            if SettingDeserializer::new(self.reader, key.clone(), may_be_file).is_set() {
                set.push(Child { may_be_file, ..Child::at(key.clone()) });
            } else {
                self.reader.known.push(key.clone());
                self.reader.known.extend(may_be_file.then(|| key.of_file()));
            }
        }
        visitor.visit_map(Children::new(self.reader, set))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let Some(variant) = self.choose_variant() {
            let name = variant.names.last().map_or("", |name| variant_name(name, variants));
            let variant = vec![Child::at(self.key.child(name))];
            let variant = MapAccessDeserializer::new(Children::new(self.reader, variant));
            return visitor.visit_enum(variant);
        }
        let text = self.text()?;
        visitor.visit_enum(StringDeserializer::new(variant_name(&text, variants).to_owned()))
    }
}

/// The number of an item in an array of tables.
fn index(key: &crate::entry::SettingKey) -> Option<usize> {
    key.names.last()?.parse().ok()
}

/// Rejects NaN, and a number that is too large for `T`. An infinity must be written as `inf`.
fn float<T: FromStr + Copy + Into<f64>>(text: &str) -> Option<T> {
    let number: T = text.parse().ok()?;
    (f64::is_finite(number.into()) || text.contains(['i', 'I'])).then_some(number)
}
