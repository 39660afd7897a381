//! Values whose type serde does not name, as in a flattened struct or an enum with a `tag`.
//!
//! serde buffers these values, and checks them later. So the section is read again once an error has named the type.

use serde::de::Expected;

use crate::entry::SettingKey;

/// What the readings of one section have learned about its untyped values.
#[derive(Clone, Default)]
pub(crate) struct UntypedValues {
    /// The keys of the values in this reading.
    pub(super) keys: Vec<SettingKey>,
    /// The texts in this reading, with their addresses. An error has no key, and two settings may have equal texts.
    pub(super) texts: Vec<(UntypedText, usize)>,
    pub(super) types: Vec<(UntypedText, ValueType)>,
    /// The key whose value is replaced by one that no field accepts.
    pub(super) probe: Option<SettingKey>,
}

#[derive(Clone, PartialEq)]
pub(super) struct UntypedText {
    pub(super) key: SettingKey,
    pub(super) is_item: bool,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ValueType {
    Bool,
    Signed,
    Unsigned,
    Float,
    Time,
    List,
}

impl ValueType {
    /// The type that an error of serde names.
    pub(super) fn of(expected: &dyn Expected) -> Option<Self> {
        Some(match expected.to_string().trim_start_matches("a nonzero ") {
            "a boolean" => Self::Bool,
            "i8" | "i16" | "i32" | "i64" | "isize" => Self::Signed,
            "u8" | "u16" | "u32" | "u64" | "usize" => Self::Unsigned,
            "f32" | "f64" => Self::Float,
            "struct Duration" => Self::Time,
            "a sequence" => Self::List,
            _ => return None,
        })
    }
}

impl UntypedValues {
    pub(super) fn type_of(&self, text: &UntypedText) -> Option<ValueType> {
        self.types.iter().find(|(known, _)| known == text).map(|(_, wanted)| *wanted)
    }

    /// Notes the type of the text at `address`.
    pub(super) fn learn(&mut self, address: usize, wanted: ValueType) {
        let Some((text, _)) = self.texts.iter().rfind(|(_, known)| *known == address) else {
            return;
        };
        // An item has no commas left, so it would be a list of itself.
        if self.type_of(text).is_none() && !(text.is_item && wanted == ValueType::List) {
            self.types.push((text.clone(), wanted));
        }
    }
}
