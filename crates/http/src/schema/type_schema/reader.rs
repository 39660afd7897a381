//! A deserializer that leads a type along a path, notes what it asks for at the end, and then fails.

use std::any::type_name;
use std::fmt;

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, Visitor};

use super::probe::{Form, Notes, Seen, Step};

const NIL_UUID: &str = "00000000-0000-0000-0000-000000000000";

#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    /// None beside the path, where it makes up a value: for an earlier item of a tuple, or the key of a map.
    path: Option<&'a [Step]>,
    notes: &'a Notes,
    rust: Option<&'static str>,
    is_optional: bool,
}

/// Ends the reading. It has the name of a field if that was missing.
#[derive(Debug, thiserror::Error)]
#[error("the type is only inspected for OpenAPI")]
pub(super) struct Stop(Option<&'static str>);

/// The items, the entries or the variant of a value.
struct Parts<'a> {
    /// Reads the part that `step` names.
    reader: Reader<'a>,
    /// None if all parts are made up.
    step: Option<&'a Step>,
    given: usize,
    /// How many parts it has.
    count: usize,
    /// The variant of an enum that is made up.
    first_variant: &'static str,
}

impl de::Error for Stop {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self(None)
    }

    fn missing_field(field: &'static str) -> Self {
        Self(Some(field))
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(path: &'a [Step], notes: &'a Notes) -> Self {
        Self { path: Some(path), notes, rust: None, is_optional: false }
    }

    pub(super) fn read<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self.of_type(type_name::<S::Value>()))
    }

    fn of_type(self, rust: &'static str) -> Self {
        // All fields with `deserialize_with` have one name.
        Self {
            rust: Some(rust).filter(|rust| !rust.contains("::__DeserializeWith")),
            is_optional: false,
            ..self
        }
    }

    fn spend(self) -> Result<(), Stop> {
        let left = self.notes.reads_left.get().checked_sub(1).ok_or(Stop(None))?;
        self.notes.reads_left.set(left);
        Ok(())
    }

    /// Stops at the end of the path. `visited` is the type that the visitor makes.
    fn enter(self, form: Form, visited: &'static str) -> Result<Parts<'a>, Stop> {
        self.spend()?;
        let (step, path) = match self.path {
            None => (None, None),
            Some([step, rest @ ..]) => (Some(step), Some(rest)),
            Some([]) => {
                let rust = self.rust.unwrap_or(visited);
                let is_optional = self.is_optional;
                self.notes.seen.set(Some(Seen { rust, is_optional, form }));
                return Err(Stop(None));
            }
        };
        let count = match (step, form) {
            (Some(Step::Item(index)), Form::List | Form::Tuple(_)) => index + 1,
            (Some(Step::Field(_)), Form::Struct(_) | Form::Map)
            | (Some(Step::MapKey | Step::MapValue), Form::Map)
            | (Some(Step::Variant(_)), Form::Enum(_)) => 1,
            (Some(Step::Only(fields)), Form::Struct(_)) => fields.len(),
            (Some(_), _) => return Err(Stop(None)),
            (None, Form::Tuple(count)) => count,
            (None, Form::Struct(fields)) => fields.len(),
            (None, _) => 0,
        };
        let first_variant = if let Form::Enum([first, ..]) = form { *first } else { "" };
        Ok(Parts { reader: Self { path, ..self }, step, given: 0, count, first_variant })
    }

    fn beside_path(self) -> Self {
        Self { path: None, ..self }
    }
}

macro_rules! scalars {
    ($($method:ident: $form:expr => $visit:ident($($value:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            self.enter($form, type_name::<V::Value>())?;
            visitor.$visit($($value)?)
        }
    )*};
}

const fn integer(bits: u32, is_signed: bool) -> Form {
    Form::Integer { bits, is_signed }
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = Stop;

    scalars! {
        deserialize_any: Form::Unknown => visit_unit();
        deserialize_unit: Form::Null => visit_unit();
        deserialize_bool: Form::Boolean => visit_bool(false);
        deserialize_i8: integer(8, true) => visit_u64(1);
        deserialize_i16: integer(16, true) => visit_u64(1);
        deserialize_i32: integer(32, true) => visit_u64(1);
        deserialize_i64: integer(64, true) => visit_u64(1);
        deserialize_i128: integer(128, true) => visit_u64(1);
        deserialize_u8: integer(8, false) => visit_u64(1);
        deserialize_u16: integer(16, false) => visit_u64(1);
        deserialize_u32: integer(32, false) => visit_u64(1);
        deserialize_u64: integer(64, false) => visit_u64(1);
        deserialize_u128: integer(128, false) => visit_u64(1);
        deserialize_f32: Form::Number => visit_f64(1.0);
        deserialize_f64: Form::Number => visit_f64(1.0);
        deserialize_char: Form::Char => visit_char('1');
        deserialize_identifier: Form::Text => visit_u64(0);
        deserialize_bytes: Form::Unknown => visit_bytes(&[]);
        deserialize_byte_buf: Form::Unknown => visit_bytes(&[]);
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        let visited = type_name::<V::Value>();
        self.enter(Form::Text, visited)?;
        visitor.visit_str(if visited.ends_with("::Uuid") { NIL_UUID } else { "1" })
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_str(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
        Err(Stop(None))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.spend()?;
        match self.path {
            Some(_) => visitor.visit_some(Self { is_optional: true, ..self }),
            None => visitor.visit_none(),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.spend()?;
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.enter(Form::List, type_name::<V::Value>())?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.enter(Form::Tuple(count), type_name::<V::Value>())?)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(count, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(self.enter(Form::Map, type_name::<V::Value>())?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let parts = self.enter(Form::Struct(fields), type_name::<V::Value>())?;
        match parts.step {
            // As a list, since the names include aliases, which would repeat a field.
            None => visitor.visit_seq(parts),
            Some(step) => visitor.visit_map(parts).inspect_err(|stop| {
                if let Step::Only(_) = step {
                    self.notes.missing.set(stop.0);
                }
            }),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_enum(self.enter(Form::Enum(variants), type_name::<V::Value>())?)
    }
}

impl<'a> Parts<'a> {
    fn advance(&mut self) -> bool {
        self.given += 1;
        self.given <= self.count
    }

    /// The reader of the current part.
    fn reader(&self) -> Reader<'a> {
        let is_on_path = self.given == self.count && !matches!(self.step, Some(Step::Only(_)));
        if is_on_path { self.reader } else { self.reader.beside_path() }
    }

    /// The name of the current field or variant.
    fn name(&self) -> StrDeserializer<'a, Stop> {
        StrDeserializer::new(match self.step {
            Some(Step::Field(name) | Step::Variant(name)) => name.as_str(),
            Some(Step::Only(fields)) => fields[self.given - 1],
            _ => self.first_variant,
        })
    }
}

impl<'de> de::SeqAccess<'de> for Parts<'_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        if self.advance() { self.reader().read(seed).map(Some) } else { Ok(None) }
    }
}

impl<'de> de::MapAccess<'de> for Parts<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        match (self.advance(), self.step) {
            (false, _) => Ok(None),
            (true, Some(Step::MapKey)) => self.reader.read(seed).map(Some),
            (true, Some(Step::MapValue)) => self.reader.beside_path().read(seed).map(Some),
            (true, _) => seed.deserialize(self.name()).map(Some),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        self.reader().read(seed)
    }
}

impl<'de, 'a> de::EnumAccess<'de> for Parts<'a> {
    type Error = Stop;
    type Variant = Reader<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Reader<'a>), Stop> {
        Ok((seed.deserialize(self.name())?, self.reader.of_type("")))
    }
}

impl<'de> de::VariantAccess<'de> for Reader<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        self.enter(Form::UnitVariant, "").map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        self.read(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_struct("", fields, visitor)
    }
}
